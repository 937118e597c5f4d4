//! Nodes on loopback, and helpers that wait with a deadline.
//!
//! A busy machine can stop a thread for seconds. A test with a shorter time limit runs on a paused clock: see [`pace`].

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use crdt_core::OrSet;
#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::certs::Ca;
use crdt_sync::status::KnownPeer;
use crdt_sync::{
    Builder, Identity, LinkError, NetConfig, Node, Notice, Readiness, Reason, StartError, Subscription,
};
use rand::rngs::ChaCha8Rng;
use rand::{Rng, SeedableRng};

pub(crate) type Set = OrSet<String>;

/// The time limit for every wait in a test. It is much longer than any step takes, even on a busy machine.
pub(crate) const LIMIT: Duration = Duration::from_secs(45);

pub(crate) fn loopback() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 0))
}

/// Returns an address for a node that starts later, or more than once. Start it with [`start_when_free`].
///
/// The port is below the ephemeral range. A TCP listener on the same port number reserves it against other tests and
/// other runs, until the process exits.
pub(crate) fn reserved() -> SocketAddr {
    static CLAIMS: Mutex<Vec<TcpListener>> = Mutex::new(Vec::new());
    for port in 20_000..32_000 {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        if let Ok(claim) = TcpListener::bind(address)
            && UdpSocket::bind(address).is_ok()
        {
            CLAIMS.lock().unwrap().push(claim);
            return address;
        }
    }
    unreachable!("all ports are taken")
}

/// Starts a node as soon as its port is free. A node that was dropped releases its port a moment later.
pub(crate) async fn start_when_free(builder: &(dyn Fn() -> Builder<Set> + Sync)) -> Node<Set> {
    let started = async {
        loop {
            match builder().start().await {
                Err(StartError::Listen { .. }) => tokio::time::sleep(Duration::from_millis(10)).await,
                started => return started.expect("a node starts on loopback"),
            }
        }
    };
    tokio::time::timeout(LIMIT, started).await.expect("the port is still taken")
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// An executor without timers or threads.
pub(crate) fn block_on<F: Future>(future: F) -> F::Output {
    let (waker, mut future) = (Waker::from(Arc::new(Unpark(thread::current()))), pin!(future));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(result) => return result,
            Poll::Pending => thread::park(),
        }
    }
}

/// Returns a runtime with one worker, or a single-threaded one.
pub(crate) fn runtime(has_workers: bool) -> tokio::runtime::Runtime {
    use tokio::runtime::Builder;
    let mut runtime = if has_workers { Builder::new_multi_thread() } else { Builder::new_current_thread() };
    runtime.worker_threads(1).enable_all().build().unwrap()
}

/// Advances the clock of a `#[tokio::test(start_paused = true)]` in steps of one millisecond.
///
/// Nodes and QUIC read this clock. It moves only when no task has work, so the load of the machine does not change
/// any duration. Without the steps, it would jump to the next timeout while a packet is on its way.
pub(crate) fn pace() -> tokio::task::AbortHandle {
    tokio::spawn(async {
        loop {
            tokio::time::sleep(Duration::from_millis(1)).await;
            // Gives the operating system time to deliver the packets of this step.
            thread::sleep(Duration::from_micros(100));
        }
    })
    .abort_handle()
}

/// Returns the names of the readiness reasons, except `ClockStepped`. A node reports that one if the paused clock
/// stands still for a minute of real time.
pub(crate) fn reason_names(readiness: &Readiness) -> Vec<&'static str> {
    let reasons = readiness.reasons.iter().filter(|reason| !matches!(reason, Reason::ClockStepped { .. }));
    reasons.map(Reason::name).collect()
}

/// Returns settings with a short dial backoff, so that tests are fast. The timeouts outlast the stalls of a busy
/// machine.
pub(crate) fn fast_net() -> NetConfig {
    let mut net = NetConfig::default();
    net.dial_backoff_min = Duration::from_millis(20);
    net.dial_backoff_max = Duration::from_millis(200);
    net.drain_timeout = LIMIT / 3;
    net.keep_alive = Duration::from_millis(500);
    // The tests decide which nodes are linked.
    net.dial_members = false;
    net
}

/// Settings with which a silent connection ends after two seconds.
pub(crate) fn short_idle_net() -> NetConfig {
    let mut net = fast_net();
    net.idle_timeout = Duration::from_secs(2);
    net
}

/// Returns a builder for a node with the settings of [`fast_net`].
pub(crate) fn builder(ca: &Ca, name: &str) -> Builder<Set> {
    Node::builder().listen(loopback()).identity(ca.issue(name).expect("a name")).net(fast_net())
}

pub(crate) async fn start(identity: Identity, listen: SocketAddr, peers: &[SocketAddr]) -> Node<Set> {
    let builder = Node::builder().listen(listen).identity(identity).peers(peers).net(fast_net());
    builder.start().await.expect("a node starts on loopback")
}

/// Starts nodes with these names. Each dials all nodes that were started before it.
pub(crate) async fn cluster(names: &[&str]) -> Vec<Node<Set>> {
    let ca = Ca::generate("test").expect("a name");
    let mut nodes: Vec<Node<Set>> = Vec::new();
    for name in names {
        let peers: Vec<SocketAddr> = nodes.iter().map(Node::local_addr).collect();
        nodes.push(start(ca.issue(name).expect("a name"), loopback(), &peers).await);
    }
    for node in &nodes {
        until("all are linked", || peers(node) == names.len() - 1).await;
    }
    nodes
}

/// Starts a node on its own runtime, at a [`reserved`] address. Dropping the runtime simulates a crash, because the
/// node sends no close frame.
pub(crate) fn start_killable(
    identity: Identity,
    peer: SocketAddr,
    net: NetConfig,
) -> (tokio::runtime::Runtime, Node<Set>) {
    let runtime = runtime(true);
    let node =
        Node::builder().listen(reserved()).identity(identity).peers([peer]).net(net).on_current_runtime();
    let node = runtime.spawn(async move { node.start().await.expect("a node starts on loopback") });
    let node = tokio::task::block_in_place(|| runtime.block_on(node)).unwrap();
    (runtime, node)
}

/// Returns the status of the peer with this name.
pub(crate) fn known_peer(node: &Node<Set>, name: &str) -> Option<KnownPeer> {
    let peers = node.status().expect("not from within").peers;
    peers.into_iter().find(|peer| peer.name.as_deref() == Some(name))
}

/// Waits until the node rejects a peer or is rejected by one. Returns the peer's name and address, and the error.
pub(crate) async fn next_rejection(notices: &mut Subscription<Set>) -> (String, SocketAddr, LinkError) {
    let next = async {
        loop {
            let notice = notices.next().await.expect("the node lives");
            if let Notice::Refused { name, address, error } = notice {
                return (name, address, error);
            }
        }
    };
    tokio::time::timeout(LIMIT, next).await.expect("nobody is refused")
}

/// Returns the number of peers that have sent a hello.
pub(crate) fn peers(node: &Node<Set>) -> usize {
    let status = node.status().expect("not from within");
    let live = |peer: &&crdt_sync::proto::PeerStatus| peer.state != crdt_sync::proto::PeerState::Greeting;
    status.engine.peers.iter().filter(live).count()
}

/// Returns random ASCII text that is sent uncompressed. Each byte has seven random bits, so compression would save too
/// little.
pub(crate) fn noise(seed: usize, len: usize) -> String {
    let mut bytes = vec![0; len];
    ChaCha8Rng::seed_from_u64(seed as u64).fill_bytes(&mut bytes);
    for byte in &mut bytes {
        *byte &= 0x7f;
    }
    String::from_utf8(bytes).expect("ASCII")
}

pub(crate) fn add(node: &Node<Set>, element: &str) -> crdt_sync::proto::Token {
    node.update(|set| set.insert(element.to_owned())).expect("a small update").token
}

pub(crate) fn has(node: &Node<Set>, element: &str) -> bool {
    node.read(|set| set.contains(element)).expect("not from within")
}

/// Writes an element, and waits until a peer has stored it.
#[cfg(feature = "host")]
pub(crate) async fn share(host: &Host, name: &str, element: &str) {
    let node = host.open::<Set>(name).await.expect("a document that opens");
    node.replicated(&add(&node, element), 1, LIMIT).await.expect("a peer with a store");
}

/// Waits until the condition holds.
pub(crate) async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    wait(what, &mut condition).await;
}

/// A separate function, so that it is compiled once and not for every condition.
async fn wait(what: &str, condition: &mut dyn FnMut() -> bool) {
    let poll = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    assert!(tokio::time::timeout(LIMIT, poll).await.is_ok(), "in vain: {what}");
}
