//! Hosts with stores, and the links between them.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crdt_core::Json;
use crdt_sync::proto::{Config, Engine, Event, Now, PeerId, Stored};

pub(super) const CLUSTER: &str = "shop";
pub(super) const NAMES: [&str; 4] = ["a", "b", "c", "d"];
/// The preferred message size in bytes.
pub(super) const MESSAGE_BYTES: usize = 1200;

/// The id of a link, and the messages in flight in one direction.
type Link = (PeerId, VecDeque<Vec<u8>>);

#[derive(Clone, Default)]
pub(super) struct Disk {
    stored: Stored,
    roster: Vec<u8>,
    /// Whether the store is empty or a copy, and still lacks the data of the other hosts.
    pub(super) may_be_incomplete: bool,
}

pub(super) struct Host {
    pub(super) engine: Engine<Json>,
    pub(super) disk: Disk,
    pub(super) backup: Disk,
    pub(super) is_disk_blocked: bool,
}

pub(super) struct Cluster {
    pub(super) hosts: Vec<Host>,
    pub(super) now: Now,
    /// The users named in all `Voided` events.
    pub(super) voided: Vec<String>,
    /// The last messages between hosts.
    pub(super) recent: VecDeque<Vec<u8>>,
    /// The links, keyed by sender and receiver.
    links: BTreeMap<(usize, usize), Link>,
    /// Whether logs and chunks are so short that state transfers are frequent and take many messages.
    is_small: bool,
    last_id: u64,
}

impl Cluster {
    /// Starts hosts that know each other.
    pub(super) fn new(hosts: usize, is_small: bool) -> Self {
        let now = Now { mono: Duration::ZERO, wall_ms: 1_800_000_000_000 };
        let (voided, recent, links) = Default::default();
        let mut cluster = Self { hosts: Vec::new(), now, voided, recent, links, is_small, last_id: 0 };
        (0..hosts).for_each(|_| cluster.add_host(Disk::default()));
        cluster.link_all();
        while cluster.deliver_all() {}
        cluster.hosts.iter_mut().for_each(|host| host.backup = host.disk.clone());
        cluster
    }

    pub(super) fn new_link(&mut self) -> PeerId {
        self.last_id += 1;
        PeerId(self.last_id)
    }

    pub(super) fn seed(&mut self) -> [u8; 32] {
        let mut seed = [0; 32];
        seed[..8].copy_from_slice(&self.new_link().0.to_le_bytes());
        seed
    }

    pub(super) fn add_host(&mut self, disk: Disk) {
        let engine = self.load(self.hosts.len(), &disk);
        self.hosts.push(Host { engine, disk, backup: Disk::default(), is_disk_blocked: false });
    }

    pub(super) fn load(&mut self, host: usize, disk: &Disk) -> Engine<Json> {
        let mut config = Config::new(CLUSTER);
        config.name = NAMES[host].to_owned();
        if self.is_small {
            (config.max_update_bytes, config.log_bytes, config.store_log_bytes) = (4096, 4096, 1024);
            (config.batch_bytes, config.walk_entries) = (64, 2);
        }
        let mut engine = Engine::recover(config, self.seed(), self.now, &disk.stored).unwrap();
        engine.recall(&disk.roster).unwrap();
        if disk.may_be_incomplete {
            engine.lose_certainty();
        }
        engine
    }

    /// Starts a host again from its disk, without links.
    pub(super) fn restart(&mut self, host: usize) {
        (0..self.hosts.len()).for_each(|other| self.partition(host, other));
        let disk = self.hosts[host].disk.clone();
        (self.hosts[host].engine, self.hosts[host].is_disk_blocked) = (self.load(host, &disk), false);
    }

    pub(super) fn link(&mut self, one: usize, other: usize) {
        if one == other || self.links.contains_key(&(one, other)) {
            return;
        }
        let link = self.new_link();
        for (from, to) in [(one, other), (other, one)] {
            self.hosts[from].engine.connected(link, NAMES[to], self.now);
            self.links.insert((from, to), (link, VecDeque::new()));
        }
    }

    pub(super) fn link_all(&mut self) {
        for one in 0..self.hosts.len() {
            (0..one).for_each(|other| self.link(one, other));
        }
    }

    pub(super) fn partition(&mut self, one: usize, other: usize) {
        for (from, to) in [(one, other), (other, one)] {
            if let Some((link, _)) = self.links.remove(&(from, to)) {
                self.hosts[from].engine.disconnected(link, self.now);
            }
        }
    }

    /// Queues all messages from one host to another, and delivers at most `limit`. Returns whether any was delivered.
    pub(super) fn deliver(&mut self, from: usize, to: usize, limit: usize) -> bool {
        let Some((link, queue)) = self.links.get_mut(&(from, to)) else { return false };
        queue.extend(std::iter::from_fn(|| {
            self.hosts[from].engine.poll_message(*link, MESSAGE_BYTES, self.now)
        }));
        let count = limit.min(queue.len());
        for message in queue.drain(..count) {
            self.hosts[to].engine.handle_message(*link, &message, self.now).unwrap();
            self.recent.truncate(15);
            self.recent.push_front(message);
        }
        count > 0
    }

    /// Lets each host store its data and send its messages. Returns whether a message has arrived.
    pub(super) fn deliver_all(&mut self) -> bool {
        (0..self.hosts.len()).for_each(|host| self.save(host));
        let links: Vec<_> = self.links.keys().copied().collect();
        links.into_iter().fold(false, |is_busy, (from, to)| self.deliver(from, to, usize::MAX) | is_busy)
    }

    pub(super) fn save(&mut self, host: usize) {
        let Host { engine, disk, is_disk_blocked, .. } = &mut self.hosts[host];
        while !*is_disk_blocked && let Some(batch) = engine.poll_persist() {
            disk.stored.apply(&batch);
            disk.roster = batch.members.unwrap_or(std::mem::take(&mut disk.roster));
            engine.persisted(self.now);
        }
        disk.may_be_incomplete &= !(engine.check_sure() && engine.is_stored());
        while let Some(event) = engine.poll_event() {
            if let Event::Voided { users, .. } = event {
                self.voided.extend(users);
            }
        }
    }

    /// Advances the clock. Returns the links that the hosts have closed, including those of clients.
    pub(super) fn wait(&mut self, time: Duration) -> Vec<PeerId> {
        self.now = self.now.after(time);
        let mut ended = Vec::new();
        for host in &mut self.hosts {
            host.engine.handle_timeout(self.now);
            ended.extend(std::iter::from_fn(|| host.engine.poll_refused()).map(|(link, _)| link));
        }
        let closed = self.links.iter().filter(|(_, (link, _))| ended.contains(link)).map(|(ends, _)| *ends);
        closed.collect::<Vec<_>>().into_iter().for_each(|(one, other)| self.partition(one, other));
        ended
    }
}
