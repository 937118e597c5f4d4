//! Hosts with many documents in virtual time.

mod host;
mod link;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crdt_core::Doc;
use crdt_core::codec::Wire;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use self::host::Host;
use self::link::LinkPort;
use super::error::SimError;
use crate::proto::residence::SWEEP;
use crate::proto::{Config, Now, Written};

/// The time of a frame from one host to another, at least and at most.
const LATENCY: (u64, u64) = (5, 50);

/// Simulates hosts that each have some of many documents, all of one type.
///
/// The links deliver frames in order, and can be cut. Unused documents leave memory, and hosts can crash. The
/// same seed gives the same run.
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
    /// Frames on their way, by the time of their arrival.
    flying: BTreeMap<(Duration, u64), Flying>,
    /// The last arrival in each direction.
    arrivals: BTreeMap<(usize, usize), Duration>,
    next_sweep: Duration,
    frames: u64,
    bytes: u64,
}

struct Flying {
    from: usize,
    to: usize,
    link: u64,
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
        let mut rng = ChaCha12Rng::seed_from_u64(seed);
        let config = Config::new("simulated");
        config.validate()?;
        let host = |at| Host::new(at, keep_all.contains(&at), config.clone(), rng.random());
        Ok(Self {
            now: Duration::ZERO,
            hosts: (0..count).map(host).collect(),
            rng,
            links: BTreeMap::new(),
            last_link: 0,
            flying: BTreeMap::new(),
            arrivals: BTreeMap::new(),
            next_sweep: SWEEP,
            frames: 0,
            bytes: 0,
        })
    }

    /// Links two hosts. The first one dials.
    pub fn link(&mut self, a: usize, b: usize) {
        if a == b || self.is_linked(a, b) || !self.hosts[a].is_up || !self.hosts[b].is_up {
            return;
        }
        self.last_link += 1;
        self.links.insert((a.min(b), a.max(b)), self.last_link);
        self.hosts[a].linked(b, true);
        self.hosts[b].linked(a, false);
        self.send_all();
    }

    /// Cuts a link. Frames on their way are lost.
    pub fn cut(&mut self, a: usize, b: usize) {
        if self.links.remove(&(a.min(b), a.max(b))).is_some() {
            let now = self.time();
            self.hosts[a].unlinked(b, now);
            self.hosts[b].unlinked(a, now);
        }
    }

    /// Returns whether two hosts are linked.
    #[must_use]
    pub fn is_linked(&self, a: usize, b: usize) -> bool {
        self.links.contains_key(&(a.min(b), a.max(b)))
    }

    /// Stops a host at once, and starts it again without links. It loses everything that its disk lacks.
    ///
    /// # Errors
    /// If the host cannot start from its disk.
    pub fn restart(&mut self, host: usize) -> Result<(), SimError> {
        (0..self.hosts.len()).for_each(|other| self.cut(host, other));
        let seed = self.rng.random();
        self.hosts[host].restart(seed);
        Ok(())
    }

    /// Retires a host for good. It has no links from now on, and its rights of bounded counters move to the others.
    pub fn retire(&mut self, host: usize) {
        (0..self.hosts.len()).for_each(|other| self.cut(host, other));
        self.hosts[host].is_up = false;
        self.hosts.iter_mut().for_each(|other| other.retired.push(format!("host-{host}")));
    }

    /// Lets a host decline the documents of its peers while it has more than this many in memory.
    pub fn limit_memory(&mut self, host: usize, documents: usize) {
        self.hosts[host].memory = documents;
    }

    /// Lets a peer read the documents of a host, but not write them. Call it before the two are linked.
    pub fn admit_reader(&mut self, host: usize, peer: usize) {
        self.hosts[host].readers.push(peer);
    }

    /// Ends the exchange of a document with a peer, as after a broken rule. Returns whether there was an exchange.
    pub fn refuse(&mut self, host: usize, peer: usize, name: &str) -> bool {
        let now = self.time();
        let was_open = self.is_linked(host, peer)
            && LinkPort { host: &mut self.hosts[host], to: peer, now }.refuse(name);
        self.send_all();
        was_open
    }

    /// Returns how many documents a host still lacks of those that a peer had when they were linked, and how many the peer
    /// has not confirmed. Returns `None` until the host has compared all documents.
    #[must_use]
    pub fn backlog(&self, host: usize, peer: usize) -> Option<(usize, usize)> {
        let backlog = &self.hosts[host].links.get(&peer)?.backlog;
        backlog.is_compared().then(|| (backlog.missing(), backlog.total(self.now).documents))
    }

    /// Opens a document on a host, as a program does.
    ///
    /// # Errors
    /// If the document cannot be read from the disk.
    pub fn open(&mut self, host: usize, name: &str) -> Result<(), SimError> {
        let now = self.time();
        self.hosts[host].open(name, now)?;
        self.send_all();
        Ok(())
    }

    /// Drops the handle of a document. It leaves memory when all is said.
    pub fn close(&mut self, host: usize, name: &str) {
        self.hosts[host].close(name);
    }

    /// Edits a document, and opens it if necessary.
    ///
    /// # Errors
    /// If the document cannot be read from the disk, or the engine refuses the update.
    pub fn write<R>(
        &mut self,
        host: usize,
        name: &str,
        edit: impl FnOnce(T::Editor<'_>) -> R,
    ) -> Result<Written<R>, SimError> {
        let now = self.time();
        let written = self.hosts[host].write(name, now, edit)?;
        self.send_all();
        Ok(written)
    }

    /// Deletes a document on all hosts, as `Host::delete` does. Returns whether this host had it.
    ///
    /// # Errors
    /// If the document cannot be read from the disk.
    pub fn delete(&mut self, host: usize, name: &str) -> Result<bool, SimError> {
        let now = self.time();
        let was_held = self.hosts[host].delete(name, now)?;
        self.send_all();
        Ok(was_held)
    }

    /// Returns a document that is in memory.
    #[must_use]
    pub fn doc(&self, host: usize, name: &str) -> Option<&Doc<T>> {
        self.hosts[host].doc(name)
    }

    /// Returns the names of all documents on a host, in memory or on its disk.
    #[must_use]
    pub fn names(&self, host: usize) -> Vec<&str> {
        self.hosts[host].names()
    }

    /// Returns how many documents of a host are in memory.
    #[must_use]
    pub fn awake(&self, host: usize) -> usize {
        self.hosts[host].awake()
    }

    /// Returns the number of frames and bytes that all hosts have sent.
    #[must_use]
    pub fn traffic(&self) -> (u64, u64) {
        (self.frames, self.bytes)
    }

    /// Lets this time pass.
    ///
    /// # Panics
    /// If a host refuses a frame of another one.
    pub fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            let arrival = self.flying.first_key_value().map(|((at, _), _)| *at);
            let timer = self.hosts.iter().filter_map(Host::due).min();
            let next = [arrival, timer].into_iter().flatten().chain([self.next_sweep]).min().unwrap_or(end);
            if next > end {
                break;
            }
            self.now = self.now.max(next);
            if arrival == Some(next) {
                self.deliver();
            }
            let (now, sweeps) = (self.time(), self.next_sweep <= self.now);
            for host in &mut self.hosts {
                host.timeout(now);
                if sweeps {
                    host.sweep(now);
                }
            }
            if sweeps {
                self.next_sweep = self.now + SWEEP;
            }
            self.send_all();
        }
        self.now = end;
    }

    fn time(&self) -> Now {
        Now { mono: self.now, wall_ms: 1_700_000_000_000 + self.now.as_millis() as u64 }
    }

    fn deliver(&mut self) {
        let Some((_, Flying { from, to, link, frame })) = self.flying.pop_first() else { return };
        if self.links.get(&(from.min(to), from.max(to))) == Some(&link) {
            let now = self.time();
            LinkPort { host: &mut self.hosts[to], to: from, now }.handle(&frame);
        }
    }

    /// Sends all waiting frames.
    fn send_all(&mut self) {
        let (now, links) = (self.time(), self.links.clone());
        for ((a, b), link) in links {
            for (from, to) in [(a, b), (b, a)] {
                for frame in self.hosts[from].frames(to, now) {
                    (self.frames, self.bytes) = (self.frames + 1, self.bytes + frame.len() as u64);
                    let latency = Duration::from_millis(self.rng.random_range(LATENCY.0..=LATENCY.1));
                    let last = self.arrivals.entry((from, to)).or_default();
                    *last = (self.now + latency).max(*last);
                    self.flying.insert((*last, self.frames), Flying { from, to, link, frame });
                }
            }
        }
    }
}
