//! Client replicas that connect to a node through a `Pipe`, over the application's own transport.

use std::time::Duration;

use crdt_sync::pipe::PipeError;
use crdt_sync::proto::{Config, Engine, Now, PeerError, PeerId};
use crdt_sync::{Node, NodeError, Pipe};

use crate::net::support::{LIMIT, Set, add, cluster, has, until};

/// A browser: an engine without a clock, because no test here needs its timers.
struct Browser {
    engine: Engine<Set>,
    now: Now,
}

impl Browser {
    fn new(seed: u8) -> Self {
        let now = Now { mono: Duration::ZERO, wall_ms: 1_800_000_000_000 };
        Self { engine: Engine::new(Config::new("test"), [seed; 32], now).unwrap(), now }
    }

    fn connect(&mut self, link: PeerId, node: &Node<Set>) {
        self.engine.connected(link, node.name(), self.now);
    }

    fn add(&mut self, element: &str) {
        self.engine.update(self.now, |set| set.insert(element.to_owned())).unwrap();
    }

    /// Sends everything that this replica has to send, and returns the first error of the node.
    async fn send(&mut self, link: PeerId, pipe: &Pipe) -> Result<(), PipeError> {
        while let Some(message) = self.engine.poll_message(link, 1_200, self.now) {
            pipe.take(&message).await?;
        }
        Ok(())
    }

    /// Exchanges messages until the document has this element.
    async fn sync_until(&mut self, element: &str, link: PeerId, pipe: &Pipe) {
        let exchange = async {
            while !self.engine.doc().contains(element) {
                self.send(link, pipe).await.unwrap();
                self.engine.handle_message(link, &pipe.next().await.unwrap(), self.now).unwrap();
            }
            self.send(link, pipe).await.unwrap();
        };
        tokio::time::timeout(LIMIT, exchange).await.expect("the element arrives");
    }
}

const LINK: PeerId = PeerId(0);

#[tokio::test(flavor = "multi_thread")]
async fn a_client_syncs_with_the_cluster_but_does_not_count_towards_replication() {
    let nodes = cluster(&["a", "b"]).await;
    let (mut browser, pipe) = (Browser::new(1), nodes[0].attach("alice").unwrap());
    browser.connect(LINK, &nodes[0]);
    browser.add("from the browser, before it was online");
    add(&nodes[1], "from b");
    browser.sync_until("from b", LINK, &pipe).await;
    until("both nodes have it", || {
        nodes.iter().all(|node| has(node, "from the browser, before it was online"))
    })
    .await;

    let token = add(&nodes[0], "last");
    browser.sync_until("last", LINK, &pipe).await;
    assert!(nodes[0].replicated(&token, 1, LIMIT).await.is_ok());
    assert!(nodes[0].replicated(&token, 2, Duration::from_millis(100)).await.is_err(), "a guest is no copy");
    let status = nodes[0].status().unwrap();
    let names = |lines: &[crdt_sync::proto::PeerStatus]| {
        lines.iter().map(|line| line.name.clone()).collect::<Vec<_>>()
    };
    assert_eq!(
        (names(&status.engine.peers), names(&status.engine.guests)),
        (vec!["b".into()], vec!["alice".into()])
    );
    assert!(status.members.iter().all(|member| member.name == "b"), "{:?}", status.members);

    drop(pipe);
    let status = nodes[0].status().unwrap().engine;
    assert!(status.guests.is_empty() && status.absent.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_client_keeps_its_writes_local_and_is_rejected_if_it_sends_them() {
    let node = cluster(&["a"]).await.remove(0);
    let (read_pipe, write_pipe) = (node.attach_reader("eve").unwrap(), node.attach("bob").unwrap());
    let (mut browser, other) = (Browser::new(1), PeerId(1));
    browser.connect(LINK, &node);
    browser.connect(other, &node);
    browser.add("scribble");
    add(&node, "news");
    browser.sync_until("news", LINK, &read_pipe).await;
    assert!(!has(&node, "scribble"));
    assert_eq!(browser.engine.may_write_at(LINK), Some(false));

    // The replica ignores its access: it sends an update that it made for a link with write access.
    browser.send(other, &write_pipe).await.unwrap();
    browser.engine.handle_message(other, &write_pipe.next().await.unwrap(), browser.now).unwrap();
    let refused = Err(PipeError::Refused(PeerError::ReadOnly));
    assert_eq!(browser.send(other, &read_pipe).await, refused);
    assert!(!has(&node, "scribble"));
    assert_eq!(read_pipe.next().await.map(|_| ()), refused, "the link has ended");
}

#[tokio::test(flavor = "multi_thread")]
async fn pipes_end_with_their_node() {
    let node = cluster(&["a"]).await.remove(0);
    let (mut browser, pipe) = (Browser::new(1), node.attach("alice").unwrap());
    browser.connect(LINK, &node);
    let wait = tokio::spawn(async move {
        loop {
            if let Err(error) = pipe.next().await {
                return error;
            }
        }
    });
    node.shutdown().await;
    assert_eq!(tokio::time::timeout(LIMIT, wait).await.unwrap().unwrap(), PipeError::Stopped);
    assert_eq!(node.attach("late").map(|_| ()), Err(NodeError::Stopped));
}

#[tokio::test(start_paused = true)]
async fn a_state_transfer_outlasts_its_timeout_while_the_transport_reports_progress() {
    let node = cluster(&["a"]).await.remove(0);
    for index in 0..10 {
        add(&node, &index.to_string().repeat(10_000));
    }
    // A new client must not see a removed value, so it gets a state transfer instead of the log.
    node.update(|set| set.remove(&"0".repeat(10_000))).unwrap();
    let (pipe, link, now) = (node.attach("ann").unwrap(), PeerId(0), Now::default());
    let mut client = Engine::<Set>::new(Config::new(node.cluster()), [1; 32], now).unwrap();
    client.connected(link, node.name(), now);
    while !client.covers(&node.token().unwrap()) {
        while let Some(message) = client.poll_message(link, 1_200, now) {
            pipe.take(&message).await.unwrap();
        }
        for _ in 0..3 {
            tokio::time::sleep(Duration::from_secs(4)).await;
            pipe.note_progress();
        }
        client.handle_message(link, &pipe.next().await.unwrap(), now).unwrap();
        assert!(client.status().counters.frames_in < 40, "the transfer has stopped");
    }
    assert_eq!((client.doc().len(), client.status().counters.walks_in), (9, 1));
}
