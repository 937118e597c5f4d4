//! A UDP proxy that injects loss, duplication, reordering, latency and bandwidth limits between two nodes.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crdt_sync::sim::SimRng;
use rand::{RngExt, SeedableRng};
use tokio::net::UdpSocket;
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

use crate::net::support::loopback;

/// The simulated network conditions. They apply in both directions, unless a field names one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Weather {
    /// The fraction of lost packets, from 0 to 1.
    pub(crate) lost: f64,
    /// The fraction of packets that arrive twice.
    pub(crate) doubled: f64,
    /// The fraction of packets that are some milliseconds late.
    pub(crate) late: f64,
    /// The maximum packet length. Longer packets are dropped.
    pub(crate) longest: usize,
    /// Whether all packets from the dialling node are dropped.
    pub(crate) cut_there: bool,
    /// Whether all packets to the dialling node are dropped.
    pub(crate) cut_back: bool,
    /// All packets to the dialling node are lost after this many bytes.
    pub(crate) bytes_back: u64,
    /// The bandwidth in each direction. Excess packets are queued.
    pub(crate) bytes_per_second: f64,
    /// A packet that would be queued for longer than this is dropped.
    pub(crate) queue: Duration,
    /// The one-way latency, which does not reorder packets.
    pub(crate) distance: Duration,
}

/// A network without faults, latency or a bandwidth limit.
pub(crate) const FAIR: Weather = Weather {
    lost: 0.0,
    doubled: 0.0,
    late: 0.0,
    longest: usize::MAX,
    cut_there: false,
    cut_back: false,
    bytes_back: u64::MAX,
    bytes_per_second: f64::INFINITY,
    queue: Duration::from_millis(100),
    distance: Duration::ZERO,
};

/// A delayed packet, and the time of its arrival.
struct Far {
    due: Instant,
    packet: Vec<u8>,
    socket: Arc<UdpSocket>,
    to: SocketAddr,
}

/// Forwards packets between one node that dials `address` and the node behind it.
pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    network: Arc<Network>,
}

struct Network {
    state: Mutex<State>,
    far: [mpsc::UnboundedSender<Far>; 2],
    /// Notified when the socket towards the server must be replaced.
    moved: Notify,
}

struct State {
    server: SocketAddr,
    weather: Weather,
    rng: SimRng,
    /// The time at which each direction finishes sending its queued packets.
    free: [Instant; 2],
    longest_seen: usize,
    /// Bytes received in each direction.
    bytes_seen: [u64; 2],
}

/// The direction of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    There,
    Back,
}

impl Proxy {
    pub(crate) async fn before(server: SocketAddr, seed: u64) -> Self {
        let front = Arc::new(UdpSocket::bind(loopback()).await.unwrap());
        let address = front.local_addr().unwrap();
        let (rng, now) = (SimRng::seed_from_u64(seed), Instant::now());
        let state = State { server, weather: FAIR, rng, free: [now; 2], longest_seen: 0, bytes_seen: [0; 2] };
        let far = [(); 2].map(|()| {
            let (far, arriving) = mpsc::unbounded_channel();
            tokio::spawn(arrive(arriving));
            far
        });
        let network = Arc::new(Network { state: Mutex::new(state), far, moved: Notify::new() });
        tokio::spawn(network.clone().run(front));
        Self { address, network }
    }

    pub(crate) fn weather(&self, weather: Weather) {
        self.network.state().weather = weather;
    }

    /// Forwards all further packets to `server`.
    pub(crate) fn lead_to(&self, server: SocketAddr) {
        self.network.state().server = server;
    }

    /// Simulates NAT rebinding: the server sees the dialling node at a new address.
    pub(crate) fn rebind(&self) {
        self.network.moved.notify_one();
    }

    /// Returns the length of the longest packet.
    pub(crate) fn longest_seen(&self) -> usize {
        self.network.state().longest_seen
    }

    /// Returns the bytes of all packets so far: to the server, and from it.
    pub(crate) fn bytes_seen(&self) -> [u64; 2] {
        self.network.state().bytes_seen
    }
}

impl Network {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    async fn run(self: Arc<Self>, front: Arc<UdpSocket>) {
        let mut client = None;
        let (mut there, mut back) = ([0; 2048], [0; 2048]);
        let mut behind = Arc::new(UdpSocket::bind(loopback()).await.unwrap());
        loop {
            tokio::select! {
                came = front.recv_from(&mut there) => if let Ok((len, from)) = came {
                    client = Some(from);
                    let server = self.state().server;
                    self.pass(Way::There, &there[..len], &behind, server);
                },
                came = behind.recv_from(&mut back) => if let (Ok((len, _)), Some(client)) = (came, client) {
                    self.pass(Way::Back, &back[..len], &front, client);
                },
                () = self.moved.notified() => {
                    behind = Arc::new(UdpSocket::bind(loopback()).await.unwrap());
                }
            }
        }
    }

    fn pass(&self, way: Way, packet: &[u8], socket: &Arc<UdpSocket>, to: SocketAddr) {
        let (fate, distance) = {
            let mut state = self.state();
            (state.fate(way, packet.len()), state.weather.distance)
        };
        for (wait, late) in fate {
            let (socket, packet) = (socket.clone(), packet.to_vec());
            let delay = distance + wait + late;
            if !distance.is_zero() && late.is_zero() {
                let _ = self.far[way as usize].send(Far { due: Instant::now() + delay, packet, socket, to });
                continue;
            }
            if delay.is_zero() {
                // If the buffer is full, the packet is lost like others.
                let _ = socket.try_send_to(&packet, to);
            } else {
                tokio::spawn(async move {
                    tokio::time::sleep(delay).await;
                    let _ = socket.send_to(&packet, to).await;
                });
            }
        }
    }
}

async fn arrive(mut arriving: mpsc::UnboundedReceiver<Far>) {
    while let Some(Far { due, packet, socket, to }) = arriving.recv().await {
        tokio::time::sleep_until(due).await;
        let _ = socket.send_to(&packet, to).await;
    }
}

impl State {
    /// Returns the queueing delay and the reordering delay of each delivery of a packet. A dropped packet has no
    /// delivery, and a duplicated one has two.
    fn fate(&mut self, way: Way, len: usize) -> Vec<(Duration, Duration)> {
        let Weather { lost, doubled, late, longest, cut_there, cut_back, bytes_per_second, .. } =
            self.weather;
        self.longest_seen = self.longest_seen.max(len);
        self.bytes_seen[way as usize] += len as u64;
        let cut_back = cut_back || self.bytes_seen[Way::Back as usize] > self.weather.bytes_back;
        let cut = if way == Way::There { cut_there } else { cut_back };
        if cut || len > longest || self.rng.random_bool(lost) {
            return Vec::new();
        }
        let Some(wait) = self.queue(way, len as f64 / bytes_per_second) else { return Vec::new() };
        let copies = 1 + u64::from(self.rng.random_bool(doubled));
        let mut delay = || match self.rng.random_bool(late) {
            true => Duration::from_millis(self.rng.random_range(1..20)),
            false => Duration::ZERO,
        };
        (0..copies).map(|_| (wait, delay())).collect()
    }

    /// Returns the delay until all earlier packets have passed, or `None` if too many wait.
    fn queue(&mut self, way: Way, seconds: f64) -> Option<Duration> {
        let (now, free) = (Instant::now(), &mut self.free[way as usize]);
        let begin = now.max(*free);
        let wait = begin - now;
        if wait > self.weather.queue {
            return None;
        }
        *free = begin + Duration::from_secs_f64(seconds);
        Some(wait)
    }
}
