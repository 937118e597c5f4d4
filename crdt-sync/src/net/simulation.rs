//! Runs real nodes and hosts on an in-memory network, in the virtual time of a paused tokio runtime.
//!
//! Only the UDP socket, DNS, the wall clock, randomness and the blocking thread pool are replaced. QUIC, TLS, dialling,
//! readiness and shutdown are the production code. Everything runs on one thread, so thread races stay invisible.
#![expect(clippy::disallowed_methods, reason = "the clock of the runtime is paused")]

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, ErrorKind, IoSliceMut};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use rand::rngs::ChaCha12Rng;
use rand::{Rng, SeedableRng};
use tokio::time::{Instant, Sleep, sleep};

/// The Unix time at the start. It is fixed, because timestamps affect the size of compressed frames.
const START: Duration = Duration::from_secs(1_800_000_000);

thread_local! {
    static CURRENT: RefCell<Option<Simulation>> = const { RefCell::new(None) };
}

type Route = dyn FnMut(SocketAddr, SocketAddr, usize) -> Option<Duration> + Send;

/// The environment of all nodes on one thread.
///
/// **Unstable:** any release can change or remove it. Its randomness is predictable, so use it only in tests. Give each node
/// a specific address and port. Use `Identity::from_secret`, because rustls checks certificates with the real clock.
#[derive(Clone)]
pub struct Simulation(Arc<Mutex<State>>);

struct State {
    rng: ChaCha12Rng,
    started: Instant,
    route: Box<Route>,
    names: BTreeMap<String, Vec<SocketAddr>>,
    clocks_ahead: BTreeMap<String, Duration>,
    inboxes: BTreeMap<SocketAddr, Weak<Mutex<Inbox>>>,
    packets_sent: u64,
}

impl Simulation {
    /// Replaces the environment of this thread. Call it in a paused single-threaded runtime, before any node starts. A
    /// history replays exactly if that runtime has a seed too.
    pub fn install(seed: u64) -> Self {
        let simulation = Self(Arc::new(Mutex::new(State {
            rng: ChaCha12Rng::seed_from_u64(seed),
            started: Instant::now(),
            route: Box::new(|_, _, _| Some(Duration::from_millis(1))),
            names: BTreeMap::new(),
            clocks_ahead: BTreeMap::new(),
            inboxes: BTreeMap::new(),
            packets_sent: 0,
        })));
        CURRENT.set(Some(simulation.clone()));
        simulation
    }

    /// Sets the latency of each packet, by its sender, receiver and length. `None` drops the packet.
    pub fn route(
        &self,
        route: impl FnMut(SocketAddr, SocketAddr, usize) -> Option<Duration> + Send + 'static,
    ) {
        self.0.lock().route = Box::new(route);
    }

    /// Sets the DNS result for a `host:port`.
    pub fn set_addresses(&self, host: &str, addresses: Vec<SocketAddr>) {
        self.0.lock().names.insert(host.to_owned(), addresses);
    }

    /// Sets the clock of the documents of the node with this name ahead of the simulated time.
    pub fn set_clock_ahead(&self, node: &str, ahead: Duration) {
        self.0.lock().clocks_ahead.insert(node.to_owned(), ahead);
    }

    /// Disconnects the socket at this address and frees the address, as the end of its process does.
    pub fn unbind(&self, address: SocketAddr) {
        self.0.lock().inboxes.remove(&address);
    }

    pub(super) fn current() -> Option<Self> {
        // A node can be dropped while its thread ends.
        CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
    }

    pub(super) fn wall(&self) -> SystemTime {
        UNIX_EPOCH + START + self.0.lock().started.elapsed()
    }

    pub(super) fn wall_of(&self, node: &str) -> SystemTime {
        let ahead = self.0.lock().clocks_ahead.get(node).copied();
        self.wall() + ahead.unwrap_or_default()
    }

    pub(super) fn fill(&self, bytes: &mut [u8]) {
        self.0.lock().rng.fill_bytes(bytes);
    }

    pub(super) fn look_up(&self, host: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = host.parse() {
            return Ok(vec![address]);
        }
        self.0.lock().names.get(host).cloned().ok_or(ErrorKind::NotFound.into())
    }

    pub(super) fn bind(&self, address: SocketAddr) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        if address.port() == 0 || address.ip().is_unspecified() {
            return Err(io::Error::other("a simulated node needs a specific address and port"));
        }
        let mut state = self.0.lock();
        if state.inbox(address).is_some() {
            return Err(ErrorKind::AddrInUse.into());
        }
        let timer = Box::pin(sleep(Duration::ZERO));
        let inbox = Arc::new(Mutex::new(Inbox { packets: BTreeMap::new(), timer, reader: None }));
        state.inboxes.insert(address, Arc::downgrade(&inbox));
        Ok(Arc::new(Socket { address, inbox, simulation: self.clone() }))
    }
}

impl fmt::Debug for Simulation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Simulation").finish_non_exhaustive()
    }
}

impl State {
    fn inbox(&self, address: SocketAddr) -> Option<Arc<Mutex<Inbox>>> {
        self.inboxes.get(&address)?.upgrade()
    }
}

#[derive(Debug)]
struct Inbox {
    /// Each packet with its sender, sorted by arrival and then by the order of sending.
    packets: BTreeMap<(Instant, u64), (SocketAddr, Vec<u8>)>,
    timer: Pin<Box<Sleep>>,
    reader: Option<Waker>,
}

#[derive(Debug)]
struct Socket {
    address: SocketAddr,
    inbox: Arc<Mutex<Inbox>>,
    simulation: Simulation,
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let mut state = self.simulation.0.lock();
        let is_bound = state.inbox(self.address).is_some_and(|inbox| Arc::ptr_eq(&inbox, &self.inbox));
        if is_bound
            && let Some(latency) = (state.route)(self.address, transmit.destination, transmit.contents.len())
            && let Some(inbox) = state.inbox(transmit.destination)
        {
            state.packets_sent += 1;
            let arrival = (Instant::now() + latency, state.packets_sent);
            let mut inbox = inbox.lock();
            inbox.packets.insert(arrival, (self.address, transmit.contents.to_vec()));
            if let Some(reader) = inbox.reader.take() {
                reader.wake();
            }
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let inbox = &mut *self.inbox.lock();
        inbox.reader = Some(cx.waker().clone());
        let Some(first) = inbox.packets.first_entry() else { return Poll::Pending };
        let (arrival, _) = *first.key();
        if arrival > Instant::now() {
            inbox.timer.as_mut().reset(arrival);
            ready!(inbox.timer.as_mut().poll(cx));
        }
        let (addr, bytes) = first.remove();
        let len = bytes.len().min(buffers[0].len());
        buffers[0][..len].copy_from_slice(&bytes[..len]);
        meta[0] = RecvMeta { addr, len, stride: len, ..RecvMeta::default() };
        Poll::Ready(Ok(1))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

#[derive(Debug)]
struct AlwaysWritable;

impl UdpPoller for AlwaysWritable {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
