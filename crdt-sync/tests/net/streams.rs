//! Replication between two nodes over a byte stream that the application provides, such as TCP.

use std::io::ErrorKind;
use std::time::Duration;

use crdt_sync::certs::Ca;
use crdt_sync::pipe::PipeError;
use crdt_sync::{Config, Node};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, duplex};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use crate::net::support::{LIMIT, Set, add, builder, has, loopback, until};

/// Starts a node with its own CA. Its log is so short that a long disconnection requires a state transfer.
async fn node(name: &str) -> Node<Set> {
    let mut config = Config::new("test");
    (config.max_update_bytes, config.log_bytes) = (1024, 1024);
    config.walk_retry = Duration::from_millis(20);
    builder(&Ca::generate("test").unwrap(), name).config(config).start().await.unwrap()
}

async fn tcp() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind(loopback()).await.unwrap();
    let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (near, listener.accept().await.unwrap().0)
}

/// Links two nodes over TCP, until one has sent this many bytes.
async fn link(a: &Node<Set>, b: &Node<Set>, bytes: u64) {
    let ((at_a, left), (at_b, right)) = (tcp().await, tcp().await);
    let proxy = async {
        let ((from_a, mut to_a), (from_b, mut to_b)) = (left.into_split(), right.into_split());
        let (mut from_a, mut from_b) = (from_a.take(bytes), from_b.take(bytes));
        tokio::select! {
            _ = copy(&mut from_a, &mut to_b) => {}
            _ = copy(&mut from_b, &mut to_a) => {}
        }
    };
    let _ = tokio::join!(proxy, a.attach("a user").unwrap().run(at_a), b.attach("server").unwrap().run(at_b));
}

#[tokio::test]
#[cfg(feature = "host")]
async fn all_writes_and_removals_arrive_over_tcp_that_breaks_at_any_byte() {
    let roots = [node("a").await, node("b").await];
    let named = [roots[0].host().open("n").await.unwrap(), roots[1].host().open("n").await.unwrap()];
    for [a, b] in [roots, named] {
        let element = |node: &Node<Set>, round: u64| format!("{} {round:0400}", node.name());
        for round in 0..20 {
            for node in [&a, &b] {
                add(node, &element(node, round));
                node.update(|set| round % 2 == 1 && set.remove(&element(node, round - 1))).unwrap();
            }
            timeout(LIMIT, link(&a, &b, round * round)).await.unwrap();
        }
        let expected = [&a, &b]
            .map(|node| (1..20).step_by(2).map(|round| element(node, round)).collect::<Vec<_>>())
            .concat();
        let is_right = |node: &Node<Set>| node.read(|set| set.sorted().into_iter().eq(&expected)).unwrap();
        tokio::select! {
            () = link(&a, &b, u64::MAX) => panic!("the link has ended"),
            () = until("both have all", || is_right(&a) && is_right(&b)) => {}
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_link_with_tiny_buffers_compares_the_states_and_lasts_until_a_stop() {
    let (a, b) = (node("a").await, node("b").await);
    let (stream_a, stream_b) = duplex(1);
    let at_a = tokio::spawn(a.attach("b").unwrap().run(stream_a));
    let at_b = tokio::spawn(b.attach("a").unwrap().run(stream_b));
    sleep(LIMIT * 3).await;
    assert!(a.status().unwrap().engine.counters.datagrams_in > 0);
    add(&a, "from a");
    add(&b, "from b");
    until("both arrive", || has(&a, "from b") && has(&b, "from a")).await;

    a.shutdown().await;
    assert_eq!(at_a.await.unwrap().unwrap_err().downcast::<PipeError>().unwrap(), PipeError::Stopped);
    assert_eq!(at_b.await.unwrap().unwrap_err().kind(), ErrorKind::ConnectionAborted);
}

#[tokio::test(start_paused = true)]
async fn invalid_bytes_and_timeouts_end_a_link_with_the_matching_error() {
    let a = node("a").await;
    let cases: [(&[u8], _, _); 5] = [
        (b"", true, None),
        (b"GET / HTTP/1.1", false, Some(ErrorKind::InvalidData)),
        (&[9, 0, 0, 0, 1], true, Some(ErrorKind::UnexpectedEof)),
        (&[2, 0, 0, 0, 1, 99], false, Some(ErrorKind::Other)),
        (&[9, 0], false, Some(ErrorKind::TimedOut)),
    ];
    for (bytes, closes, expected) in cases {
        // The hello does not fit, so the node can never finish a write.
        let (local, mut remote) = duplex(16);
        remote.write_all(bytes).await.unwrap();
        if closes {
            remote.shutdown().await.unwrap();
        }
        assert_eq!(a.attach("b").unwrap().run(local).await.err().map(|error| error.kind()), expected);
    }
}
