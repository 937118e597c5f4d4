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
pub(crate) struct Conditions {
    /// The fraction of lost packets, from 0 to 1.
    pub(crate) loss_rate: f64,
    /// The fraction of packets that arrive twice.
    pub(crate) duplicate_rate: f64,
    /// The fraction of packets that are some milliseconds late.
    pub(crate) reorder_rate: f64,
    /// The maximum packet length. Longer packets are dropped.
    pub(crate) mtu: usize,
    /// Whether all packets from the dialling node are dropped.
    pub(crate) drop_upstream: bool,
    /// Whether all packets to the dialling node are dropped.
    pub(crate) drop_downstream: bool,
    /// All packets to the dialling node are lost after this many bytes.
    pub(crate) downstream_budget: u64,
    /// The bandwidth in each direction. Excess packets are queued.
    pub(crate) bytes_per_second: f64,
    /// A packet that would be queued for longer than this is dropped.
    pub(crate) max_queue_delay: Duration,
    /// The one-way latency, which does not reorder packets.
    pub(crate) latency: Duration,
}

/// A network without faults, latency or a bandwidth limit.
pub(crate) const IDEAL: Conditions = Conditions {
    loss_rate: 0.0,
    duplicate_rate: 0.0,
    reorder_rate: 0.0,
    mtu: usize::MAX,
    drop_upstream: false,
    drop_downstream: false,
    downstream_budget: u64::MAX,
    bytes_per_second: f64::INFINITY,
    max_queue_delay: Duration::from_millis(100),
    latency: Duration::ZERO,
};

/// A delayed packet, and the time of its arrival.
struct DelayedPacket {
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
    delay_queues: [mpsc::UnboundedSender<DelayedPacket>; 2],
    /// Notified when the socket towards the server must be replaced.
    rebind: Notify,
}

struct State {
    server: SocketAddr,
    conditions: Conditions,
    rng: SimRng,
    /// The time at which each direction finishes sending its queued packets.
    busy_until: [Instant; 2],
    longest_seen: usize,
    /// Bytes received in each direction.
    bytes_seen: [u64; 2],
}

/// The direction of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    Upstream,
    Downstream,
}

impl Proxy {
    pub(crate) async fn start(server: SocketAddr, seed: u64) -> Self {
        let front = Arc::new(UdpSocket::bind(loopback()).await.unwrap());
        let address = front.local_addr().unwrap();
        let (rng, now) = (SimRng::seed_from_u64(seed), Instant::now());
        let state = State {
            server,
            conditions: IDEAL,
            rng,
            busy_until: [now; 2],
            longest_seen: 0,
            bytes_seen: [0; 2],
        };
        let delay_queues = [(); 2].map(|()| {
            let (sender, receiver) = mpsc::unbounded_channel();
            tokio::spawn(deliver_delayed(receiver));
            sender
        });
        let network = Arc::new(Network { state: Mutex::new(state), delay_queues, rebind: Notify::new() });
        tokio::spawn(network.clone().run(front));
        Self { address, network }
    }

    pub(crate) fn set_conditions(&self, weather: Conditions) {
        self.network.state().conditions = weather;
    }

    /// Forwards all further packets to `server`.
    pub(crate) fn redirect(&self, server: SocketAddr) {
        self.network.state().server = server;
    }

    /// Simulates NAT rebinding: the server sees the dialling node at a new address.
    pub(crate) fn rebind(&self) {
        self.network.rebind.notify_one();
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
                    self.forward(Direction::Upstream, &there[..len], &behind, server);
                },
                came = behind.recv_from(&mut back) => if let (Ok((len, _)), Some(client)) = (came, client) {
                    self.forward(Direction::Downstream, &back[..len], &front, client);
                },
                () = self.rebind.notified() => {
                    behind = Arc::new(UdpSocket::bind(loopback()).await.unwrap());
                }
            }
        }
    }

    fn forward(&self, direction: Direction, packet: &[u8], socket: &Arc<UdpSocket>, to: SocketAddr) {
        let (deliveries, latency) = {
            let mut state = self.state();
            (state.plan_deliveries(direction, packet.len()), state.conditions.latency)
        };
        for (wait, late) in deliveries {
            let (socket, packet) = (socket.clone(), packet.to_vec());
            let delay = latency + wait + late;
            if !latency.is_zero() && late.is_zero() {
                let _ = self.delay_queues[direction as usize].send(DelayedPacket {
                    due: Instant::now() + delay,
                    packet,
                    socket,
                    to,
                });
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

async fn deliver_delayed(mut queue: mpsc::UnboundedReceiver<DelayedPacket>) {
    while let Some(DelayedPacket { due, packet, socket, to }) = queue.recv().await {
        tokio::time::sleep_until(due).await;
        let _ = socket.send_to(&packet, to).await;
    }
}

impl State {
    /// Returns the queueing delay and the reordering delay of each delivery of a packet. A dropped packet has no
    /// delivery, and a duplicated one has two.
    fn plan_deliveries(&mut self, direction: Direction, len: usize) -> Vec<(Duration, Duration)> {
        let Conditions {
            loss_rate: lost,
            duplicate_rate: doubled,
            reorder_rate: late,
            mtu: longest,
            drop_upstream: cut_there,
            drop_downstream: cut_back,
            bytes_per_second,
            ..
        } = self.conditions;
        self.longest_seen = self.longest_seen.max(len);
        self.bytes_seen[direction as usize] += len as u64;
        let cut_back =
            cut_back || self.bytes_seen[Direction::Downstream as usize] > self.conditions.downstream_budget;
        let is_blocked = if direction == Direction::Upstream { cut_there } else { cut_back };
        if is_blocked || len > longest || self.rng.random_bool(lost) {
            return Vec::new();
        }
        let Some(wait) = self.enqueue(direction, len as f64 / bytes_per_second) else { return Vec::new() };
        let copies = 1 + u64::from(self.rng.random_bool(doubled));
        let mut delay = || match self.rng.random_bool(late) {
            true => Duration::from_millis(self.rng.random_range(1..20)),
            false => Duration::ZERO,
        };
        (0..copies).map(|_| (wait, delay())).collect()
    }

    /// Returns the delay until all earlier packets have passed, or `None` if too many wait.
    fn enqueue(&mut self, direction: Direction, seconds: f64) -> Option<Duration> {
        let (now, free) = (Instant::now(), &mut self.busy_until[direction as usize]);
        let begin = now.max(*free);
        let wait = begin - now;
        if wait > self.conditions.max_queue_delay {
            return None;
        }
        *free = begin + Duration::from_secs_f64(seconds);
        Some(wait)
    }
}
