//! Simulates hosts with many documents, in virtual time.
//!
//! This file implements the network and the clock. The simulated hosts only perform effects, and `host::proto` makes every
//! decision (I17). A *cluster host* also runs membership, expiry and placement. A *plain host* only exchanges
//! documents.
//!
//! | module | topic |
//! |---|---|
//! | `disk` | the disk of a host, and its commits |
//! | `host` | the documents of one host, and its commits |
//! | `link` | one link of a host |
//! | `context` | the view of a host that `host::proto` decides on |
//! | `effects` | memory and disk operations for the background tasks in `host::proto` |
//! | `duties` | the scheduling of these tasks |
//! | `cluster` | fault injection and operator actions for cluster hosts |
//! | `absence` | per-request checks for unreachable members |

mod absence;
mod cluster;
mod context;
mod disk;
mod duties;
mod effects;
mod host;
mod link;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

use crdt_core::Doc;
use crdt_core::clock::CausalContext;
use crdt_core::codec::Wire;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

pub use self::cluster::{HostEvent, HostsConfig};
pub use self::disk::{HostDisk, NameRecord};
use self::host::{Host, Settings};
use self::link::Stream;
use crate::host::proto::multidoc::policy;
use crate::proto::Written;
use crate::proto::config::FRAME_BYTES;
use crate::sim::error::SimError;
use crate::sim::speed::{LinkSpeed, Queue};

/// The minimum and maximum one-way latency of a link without a configured speed.
const LATENCY_MS: (u64, u64) = (5, 50);
/// The preferred size of a frame on such a link. Even small documents then need several.
const SMALL_FRAME: usize = 1_200;

/// Simulates hosts that each have some of many documents, all of one type.
///
/// Links deliver frames in order, and can be dropped. Idle documents are evicted, and hosts can crash. The same seed
/// gives the same run. [`cluster`](Self::cluster) adds membership, expiry and placement.
///
/// ```
/// use crdt_core::OrSet;
/// use crdt_sync::sim::Hosts;
/// use std::time::Duration;
///
/// // The last host keeps all documents, as a server does.
/// let mut hosts = Hosts::<OrSet<u8>>::new(3, &[2], 7)?;
/// hosts.link(0, 2);
/// hosts.link(1, 2);
/// hosts.write(0, "a", |set| set.insert(1))?;
/// hosts.write(0, "b", |set| set.insert(2))?;
/// hosts.open(1, "b")?;
/// hosts.run_for(Duration::from_secs(5));
/// assert!(hosts.doc(1, "b").is_some_and(|set| set.contains(&2)));
/// assert_eq!((hosts.names(1), hosts.names(2)), (vec!["b"], vec!["a", "b"]));
/// # Ok::<(), crdt_sync::sim::SimError>(())
/// ```
pub struct Hosts<T: Wire> {
    now: Duration,
    rng: ChaCha12Rng,
    hosts: Vec<Host<T>>,
    /// The number of the current link of each pair, the lower host first.
    links: BTreeMap<(usize, usize), u64>,
    last_link: u64,
    /// The frames in flight, by arrival time.
    in_flight: BTreeMap<(Duration, u64), InFlightFrame>,
    /// The latest arrival time per direction and stream, which keeps each stream in order.
    arrivals: BTreeMap<(usize, usize, bool), Duration>,
    /// The send queue of each rate-limited direction, and the time at which a blocked sender resumes.
    queues: BTreeMap<(usize, usize), (Queue, Option<Duration>)>,
    /// The frozen hosts, each with the frames that wait in its socket.
    frozen: BTreeMap<usize, Vec<InFlightFrame>>,
    events: VecDeque<HostEvent<T>>,
    /// The id of the most recent `catch_up` call.
    last_wait: u64,
    frames: u64,
    bytes: u64,
}

struct InFlightFrame {
    from: usize,
    to: usize,
    link: u64,
    stream: Stream,
    frame: Vec<u8>,
}

impl<T: Wire> fmt::Debug for Hosts<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut hosts = f.debug_struct("Hosts");
        hosts.field("now", &self.now).field("hosts", &self.hosts.len()).finish_non_exhaustive()
    }
}

impl<T: Wire> Hosts<T> {
    /// Returns hosts without links. Those in `keep_all` also keep documents that they never opened.
    ///
    /// # Errors
    /// Never with the default configuration of the engine.
    pub fn new(count: usize, keep_all: &[usize], seed: u64) -> Result<Self, SimError> {
        Self::from_settings((0..count).map(|at| Settings::plain(at, keep_all.contains(&at))), seed)
    }

    fn from_settings(settings: impl Iterator<Item = Settings>, seed: u64) -> Result<Self, SimError> {
        let mut rng = ChaCha12Rng::seed_from_u64(seed);
        let hosts =
            settings.map(|settings| Host::start(settings, HostDisk::empty(), Duration::ZERO, rng.random()));
        Ok(Self {
            now: Duration::ZERO,
            hosts: hosts.collect::<Result<_, _>>()?,
            rng,
            links: BTreeMap::new(),
            last_link: 0,
            in_flight: BTreeMap::new(),
            arrivals: BTreeMap::new(),
            queues: BTreeMap::new(),
            frozen: BTreeMap::new(),
            events: VecDeque::new(),
            last_wait: 0,
            frames: 0,
            bytes: 0,
        })
    }

    /// Links two hosts. The first one dials.
    pub fn link(&mut self, a: usize, b: usize) {
        let accepts_links = |at: usize| self.hosts[at].accepts_links() && !self.frozen.contains_key(&at);
        if a == b || self.is_linked(a, b) || !accepts_links(a) || !accepts_links(b) {
            return;
        }
        // A thawed host can still have its side of the last link.
        self.cut(a, b);
        self.last_link += 1;
        self.links.insert((a.min(b), a.max(b)), self.last_link);
        self.drive(a, |host| host.on_connected(b, true));
        self.drive(b, |host| host.on_connected(a, false));
    }

    /// Sets the speed of the current and future links between two hosts. By default, bandwidth is unlimited and latency
    /// is at most 50 ms.
    pub fn set_speed(&mut self, a: usize, b: usize, speed: LinkSpeed) {
        for direction in [(a, b), (b, a)] {
            self.queues.entry(direction).or_insert((Queue::new(speed), None)).0.speed = speed;
        }
    }

    /// Drops a link. Frames in flight are lost.
    #[doc(alias = "disconnect")]
    pub fn cut(&mut self, a: usize, b: usize) {
        let was_linked = self.links.remove(&(a.min(b), a.max(b))).is_some();
        for (at, to) in [(a, b), (b, a)] {
            if (was_linked || self.hosts[at].links.contains_key(&to)) && !self.frozen.contains_key(&at) {
                self.drive(at, |host| host.on_disconnected(to));
            }
        }
    }

    /// Returns whether two hosts are linked.
    #[must_use]
    pub fn is_linked(&self, a: usize, b: usize) -> bool {
        self.links.contains_key(&(a.min(b), a.max(b)))
    }

    /// Crashes a host, and restarts it without links. Data that is not on its disk is lost.
    ///
    /// # Errors
    /// If the host cannot start from its disk.
    pub fn restart(&mut self, host: usize) -> Result<(), SimError> {
        self.crash(host);
        let Host { settings, disk, .. } = &self.hosts[host];
        self.hosts[host] = Host::start(settings.clone(), disk.shared(), self.now, self.rng.random())?;
        Ok(())
    }

    /// Retires a host permanently. It accepts no more links, and its escrow rights move to the other hosts.
    pub fn retire(&mut self, host: usize) {
        for other in 0..self.hosts.len() {
            self.cut(host, other);
        }
        for at in 0..self.hosts.len() {
            self.drive(at, |other| other.retire(host));
        }
    }

    /// Makes a host decline its peers' documents while it has more than this many loaded.
    pub fn limit_memory(&mut self, host: usize, documents: usize) {
        self.hosts[host].settings.max_loaded = documents;
    }

    /// Lets a peer read the documents of a host, but not write them. Call it before the two are linked.
    pub fn admit_reader(&mut self, host: usize, peer: usize) {
        self.hosts[host].settings.readers.push(peer);
    }

    /// Closes a document's substream with a peer, as after a protocol violation. Returns whether one was open.
    #[doc(alias = "reject")]
    pub fn refuse(&mut self, host: usize, peer: usize, name: &str) -> bool {
        self.is_linked(host, peer) && self.drive(host, |host| host.link_context(peer).reject(name))
    }

    /// Returns two counts: the documents that the peer had at connection time and the host still lacks, and those that
    /// the peer has not acknowledged. Returns `None` until the host has compared all documents.
    #[must_use]
    pub fn backlog(&self, host: usize, peer: usize) -> Option<(usize, usize)> {
        let backlog = &self.hosts[host].links.get(&peer)?.backlog;
        backlog.is_compared().then(|| (backlog.missing(), backlog.total(self.now).documents))
    }

    /// Opens a document on a host, as an application does.
    ///
    /// # Errors
    /// If the document cannot be read from the disk.
    pub fn open(&mut self, host: usize, name: &str) -> Result<(), SimError> {
        self.drive(host, |host| host.open(name))
    }

    /// Drops the handle of a document. It is evicted once it is idle and has nothing left to send.
    pub fn close(&mut self, host: usize, name: &str) {
        self.hosts[host].close(name);
    }

    /// Edits a document, and opens it if necessary.
    ///
    /// # Errors
    /// If the document cannot be read from the disk, or the engine rejects the update.
    pub fn write<R>(
        &mut self,
        host: usize,
        name: &str,
        edit: impl FnOnce(T::Editor<'_>) -> R,
    ) -> Result<Written<R>, SimError> {
        self.drive(host, |host| Ok(host.write(name, |machine, now| machine.update(now, None, edit))??))
    }

    /// Requests that the peers store a document immediately, as `Node::replicated` does. Returns how many have stored
    /// its current state.
    pub fn copies(&mut self, host: usize, name: &str) -> usize {
        self.drive(host, |host| {
            host.each_link(|link| {
                policy::open_for_copy(link, name, |link| link.host.engine(name)?.early_data())
            });
            let copies = host.input(name, |engine, now| {
                engine.ask_to_save(&engine.token(), now);
                engine.replicas_covering(&engine.token())
            });
            copies.unwrap_or(0)
        })
    }

    /// Deletes a document on all hosts, as `Host::delete` does. Returns whether this host had it.
    ///
    /// # Errors
    /// If the document cannot be read from the disk.
    pub fn delete(&mut self, host: usize, name: &str) -> Result<bool, SimError> {
        self.drive(host, |host| host.delete(name))
    }

    /// Returns a document that is in memory.
    #[must_use]
    pub fn doc(&self, host: usize, name: &str) -> Option<&Doc<T>> {
        self.hosts[host].doc(name)
    }

    /// Returns the version vector of a document that is in memory.
    #[must_use]
    pub fn vector(&self, host: usize, name: &str) -> Option<&CausalContext> {
        Some(self.hosts[host].engine(name)?.vector())
    }

    /// Returns the names of all documents on a host, in memory or on its disk.
    #[must_use]
    pub fn names(&self, host: usize) -> Vec<&str> {
        self.hosts[host].names()
    }

    /// Returns the number of loaded documents on a host.
    #[must_use]
    #[doc(alias = "loaded")]
    pub fn awake(&self, host: usize) -> usize {
        self.hosts[host].loaded.len()
    }

    /// Returns the number of frames and bytes that all hosts have sent.
    #[must_use]
    pub fn traffic(&self) -> (u64, u64) {
        (self.frames, self.bytes)
    }

    /// Advances the virtual time by `time`.
    ///
    /// # Panics
    /// If a host rejects a frame from another host.
    pub fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        while self.step(end) {}
    }

    /// Delivers the next frame or fires the next timer. If neither is due by `end`, advances [`elapsed`](Self::elapsed)
    /// to `end` and returns `false`.
    ///
    /// # Panics
    /// If a host rejects a frame from another host.
    pub fn step(&mut self, end: Duration) -> bool {
        let arrival = self.in_flight.first_key_value().map(|((at, _), _)| (*at, None));
        let timers = self.hosts.iter().enumerate().filter_map(|(at, host)| Some((host.due?, Some(at))));
        let senders = self.queues.iter().filter_map(|((from, _), (_, due))| Some(((*due)?, Some(*from))));
        let running =
            timers.chain(senders).filter(|(_, host)| host.is_none_or(|at| !self.frozen.contains_key(&at)));
        let next = running.chain(arrival).min().filter(|(at, _)| *at <= end);
        self.now = self.now.max(next.map_or(end, |(at, _)| at));
        match next {
            None => return false,
            Some((_, Some(host))) if !self.hosts[host].is_up => self.drive(host, |_| {}),
            Some((_, Some(host))) => self.drive(host, Host::handle_timeout),
            Some((_, None)) => self.deliver(),
        }
        true
    }

    fn deliver(&mut self) {
        let Some((_, in_flight)) = self.in_flight.pop_first() else { return };
        let InFlightFrame { from, to, link, stream, .. } = in_flight;
        if self.links.get(&(from.min(to), from.max(to))) != Some(&link) {
            return;
        }
        match self.frozen.get_mut(&to) {
            Some(waiting) => waiting.push(in_flight),
            None => self.drive(to, |host| host.link_context(from).handle(stream, &in_flight.frame)),
        }
    }

    /// Passes an input to a host, sends its frames, and ends the links that it has closed.
    fn drive<R>(&mut self, index: usize, input: impl FnOnce(&mut Host<T>) -> R) -> R {
        self.hosts[index].set_time(self.now);
        let result = input(&mut self.hosts[index]);
        for to in 0..self.hosts.len() {
            self.transmit(index, to);
        }
        let host = &mut self.hosts[index];
        host.set_timer();
        self.events.extend(host.events.drain(..));
        let outdated = host.outdated.take();
        let closed = std::mem::take(&mut host.closed);
        if let Some(host) = outdated {
            // Both sides learn why the link was closed.
            self.events.push_back(HostEvent::Refused { host });
            self.hosts[host].completeness.mark_rejected();
            for side in closed.iter().chain([&index]) {
                self.hosts[*side].tasks.is_rejected = true;
            }
        }
        for peer in closed {
            self.cut(index, peer);
        }
        if std::mem::take(&mut self.hosts[index].tasks.has_ended) {
            self.crash(index);
        }
        result
    }

    /// Sends a host's pending frames until the queue of the link is full.
    fn transmit(&mut self, from: usize, to: usize) {
        loop {
            let mut budget = SMALL_FRAME;
            if let Some((queue, due)) = self.queues.get_mut(&(from, to)) {
                budget = FRAME_BYTES;
                *due = queue.full_until(self.now);
                if due.is_some() {
                    return;
                }
            }
            let Some((stream, frame)) = self.hosts[from].next_frame(to, budget) else { return };
            self.send((from, to), stream, frame);
        }
    }

    fn send(&mut self, (from, to): (usize, usize), stream: Stream, frame: Vec<u8>) {
        let Some(&link) = self.links.get(&(from.min(to), from.max(to))) else { return };
        self.frames += 1;
        self.bytes += frame.len() as u64;
        let arrival = match self.queues.get_mut(&(from, to)) {
            Some((queue, _)) => {
                let arrival = queue.push(frame.len(), self.now);
                let round_trip = arrival - self.now + queue.speed.round_trip / 2;
                self.hosts[from].links[&to].mux.activity.set_round_trip(round_trip);
                arrival
            }
            None => self.now + Duration::from_millis(self.rng.random_range(LATENCY_MS.0..=LATENCY_MS.1)),
        };
        let last = self.arrivals.entry((from, to, stream == Stream::Documents)).or_default();
        *last = arrival.max(*last);
        self.in_flight.insert((*last, self.frames), InFlightFrame { from, to, link, stream, frame });
    }
}
