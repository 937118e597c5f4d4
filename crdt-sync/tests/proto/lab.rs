//! A test harness in which the test delivers, delays or loses each frame.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use crdt_core::codec::Wire;
use crdt_core::{Dot, OrSet};
use crdt_sync::proto::{Config, Engine, Event, Now, PeerError, PeerId, Stored, WalkOutcome, WalkRole};
use crdt_sync::store::{FaultyStore, Store};

/// The default frame budget in bytes.
pub(crate) const BUDGET: usize = 16 * 1024;

/// Several engines and their links. Frames move only if a test calls for it.
pub(crate) struct Lab<T: Wire> {
    pub(crate) now: Now,
    pub(crate) engines: Vec<(&'static str, Engine<T>)>,
    pub(crate) budget: usize,
    links: BTreeMap<(&'static str, &'static str), PeerId>,
    /// Frames in flight, by (from, to).
    wires: BTreeMap<(&'static str, &'static str), VecDeque<Vec<u8>>>,
    /// The last number used for a seed or a peer id.
    serial: u64,
}

pub(crate) type SetLab = Lab<OrSet<u64>>;

/// Returns a configuration without a relay delay, because most tests let no time pass.
pub(crate) fn config() -> Config {
    let mut config = Config::new("lab");
    config.relay_delay = Duration::ZERO;
    config
}

/// Returns [`config`] for a node with this name.
pub(crate) fn named(name: &str) -> Config {
    let mut config = config();
    name.clone_into(&mut config.name);
    config
}

/// Returns a configuration with a log for about ten small updates, and with one entry in each chunk of a
/// state transfer.
pub(crate) fn short_log() -> Config {
    let mut config = config();
    (config.max_update_bytes, config.log_bytes) = (1024, 1024);
    config.walk_entries = 1;
    config
}

/// Returns a store that has these pieces of a snapshot as the fragment of an unfinished state transfer.
pub(crate) fn as_fragment(mut state: Vec<Vec<u8>>) -> Stored {
    // The header ends with the number of updates, the version vector and an empty fragment vector. Swap the two
    // vectors.
    let end = 2 + config().cluster.len();
    state[0][end] = 0;
    state[0][end + 1..].rotate_right(1);
    Stored { state, ..Stored::default() }
}

impl<T: Wire> Lab<T> {
    pub(crate) fn new(names: &[&'static str], config: &Config) -> Self {
        let mut lab = Self {
            now: Now { mono: Duration::ZERO, wall_ms: 1_700_000_000_000 },
            engines: Vec::new(),
            budget: BUDGET,
            links: BTreeMap::new(),
            wires: BTreeMap::new(),
            serial: 0,
        };
        names.iter().for_each(|name| lab.start(name, config));
        lab
    }

    /// Starts a node without stored data. Each incarnation has its own seed.
    pub(crate) fn start(&mut self, name: &'static str, config: &Config) {
        let seed = self.restart(name);
        let engine = Engine::new(config.clone(), seed, self.now).expect("a configuration that works");
        self.engines.push((name, engine));
    }

    /// Starts a node with the content of a disk.
    pub(crate) fn start_from(&mut self, name: &'static str, config: &Config, disk: &FaultyStore) {
        self.recover(name, config, &disk.content());
    }

    pub(crate) fn recover(&mut self, name: &'static str, config: &Config, stored: &Stored) {
        let seed = self.restart(name);
        let engine = Engine::recover(config.clone(), seed, self.now, stored).expect("a good disk");
        self.engines.push((name, engine));
    }

    /// Writes all pending batches of a node to a disk.
    pub(crate) fn persist(&mut self, name: &str, disk: &FaultyStore) {
        let now = self.now;
        let mut disk = disk.clone();
        while let Some(batch) = self.engine(name).poll_persist() {
            disk.commit(&batch).expect("a good disk");
            self.engine(name).persisted(now);
        }
    }

    /// Stops the node if it is running. Returns the seed for its next incarnation.
    fn restart(&mut self, name: &'static str) -> [u8; 32] {
        self.stop(name);
        self.serial += 1;
        let mut seed = [0; 32];
        seed[..8].copy_from_slice(&self.serial.to_le_bytes());
        seed
    }

    /// Stops a node. Its links close, and its memory is lost.
    pub(crate) fn stop(&mut self, name: &'static str) {
        let others: Vec<_> = self.links.keys().filter(|(a, _)| *a == name).map(|(_, b)| *b).collect();
        others.into_iter().for_each(|other| self.disconnect(name, other));
        self.engines.retain(|(other, _)| *other != name);
    }

    pub(crate) fn engine(&mut self, name: &str) -> &mut Engine<T> {
        let engine = self.engines.iter_mut().find(|(other, _)| *other == name);
        &mut engine.expect("a node of this name").1
    }

    pub(crate) fn peer(&self, at: &'static str, other: &'static str) -> PeerId {
        self.links[&(at, other)]
    }

    /// Connects two nodes and lets them exchange their hellos.
    pub(crate) fn link(&mut self, a: &'static str, b: &'static str) {
        self.connect(a, b);
        for (from, to) in [(a, b), (b, a)] {
            self.enqueue(from, to, 1);
        }
        for (from, to) in [(a, b), (b, a)] {
            self.deliver(from, to, 1);
        }
    }

    /// Connects two nodes.
    pub(crate) fn connect(&mut self, a: &'static str, b: &'static str) {
        let now = self.now;
        for (local, remote) in [(a, b), (b, a)] {
            self.serial += 1;
            let peer = PeerId(self.serial);
            self.links.insert((local, remote), peer);
            self.engine(local).connected(peer, remote, now);
        }
    }

    /// Connects a client replica with write permission.
    pub(crate) fn attach(&mut self, client: &'static str, node: &'static str) {
        self.serial += 1;
        let peer = PeerId(self.serial);
        let now = self.now;
        self.links.extend([((client, node), peer), ((node, client), peer)]);
        self.engine(node).connected_guest(peer, client, true, now);
        self.engine(client).connected(peer, node, now);
    }

    /// Closes a link. Both sides notice at once, and frames in flight are lost.
    pub(crate) fn disconnect(&mut self, a: &'static str, b: &'static str) {
        let now = self.now;
        for (local, remote) in [(a, b), (b, a)] {
            self.wires.remove(&(local, remote));
            let peer = self.links.remove(&(local, remote)).expect("they are linked");
            self.engine(local).disconnected(peer, now);
        }
    }

    /// Takes up to `frames` frames from a node and puts them on the wire. Returns how many there were.
    pub(crate) fn enqueue(&mut self, from: &'static str, to: &'static str, frames: usize) -> usize {
        let (peer, now, budget) = (self.peer(from, to), self.now, self.budget);
        for taken in 0..frames {
            let Some(frame) = self.engine(from).poll_transmit(peer, budget, now) else { return taken };
            self.wires.entry((from, to)).or_default().push_back(frame);
        }
        frames
    }

    /// Delivers up to `frames` frames from the wire. Returns how many there were.
    pub(crate) fn deliver(&mut self, from: &'static str, to: &'static str, frames: usize) -> usize {
        let (peer, now) = (self.peer(to, from), self.now);
        for passed in 0..frames {
            let Some(frame) = self.wires.entry((from, to)).or_default().pop_front() else { return passed };
            self.engine(to).handle_frame(peer, &frame, now).expect("an honest frame");
        }
        frames
    }

    /// Sends and delivers one frame. Returns whether there was one.
    pub(crate) fn send_one(&mut self, from: &'static str, to: &'static str) -> bool {
        self.enqueue(from, to, 1) == 1 && self.deliver(from, to, 1) == 1
    }

    /// Sends and delivers one frame of about `budget` bytes. Returns its length.
    pub(crate) fn send(&mut self, from: &'static str, to: &'static str, budget: usize) -> usize {
        let (peer, now) = (self.peer(from, to), self.now);
        let Some(frame) = self.engine(from).poll_transmit(peer, budget, now) else { return 0 };
        self.inject(from, to, &frame).expect("an honest frame");
        frame.len()
    }

    /// Loses the next frame from a node. Returns its bytes.
    pub(crate) fn lose(&mut self, from: &'static str, to: &'static str) -> Vec<u8> {
        self.enqueue(from, to, 1);
        self.dequeue(from, to)
    }

    /// Removes the next frame from the wire and returns it.
    pub(crate) fn dequeue(&mut self, from: &'static str, to: &'static str) -> Vec<u8> {
        self.wires.entry((from, to)).or_default().pop_front().expect("a frame on the wire")
    }

    /// Loses all frames on the wire from a node.
    pub(crate) fn drop_wire(&mut self, from: &'static str, to: &'static str) {
        self.wires.remove(&(from, to));
    }

    /// Delivers any bytes to a node, as a frame from another node.
    pub(crate) fn inject(
        &mut self,
        from: &'static str,
        to: &'static str,
        frame: &[u8],
    ) -> Result<(), PeerError> {
        let (peer, now) = (self.peer(to, from), self.now);
        self.engine(to).handle_frame(peer, frame, now)
    }

    /// Delivers one frame in each direction between two nodes, repeatedly, until `done` returns true.
    pub(crate) fn until(
        &mut self,
        a: &'static str,
        b: &'static str,
        mut done: impl FnMut(&mut Self) -> bool,
    ) {
        for _ in 0..1_000 {
            if done(self) {
                return;
            }
            let (sent, received) = (self.send_one(a, b), self.send_one(b, a));
            assert!(sent || received || done(self), "nothing more is said");
        }
        unreachable!("it never happens");
    }

    /// Delivers frames until this many further chunks of a state transfer are pending.
    pub(crate) fn deliver_chunks(&mut self, donor: &'static str, receiver: &'static str, chunks: usize) {
        for _ in 0..chunks {
            let before = self.pending_bytes(receiver);
            self.until(donor, receiver, |lab| lab.pending_bytes(receiver) > before);
        }
    }

    pub(crate) fn pending_bytes(&mut self, name: &str) -> usize {
        let limits = self.engine(name).status().limits;
        limits.iter().find(|line| line.limit == "max_pending_bytes").expect("each limit is listed").used
    }

    /// Delivers all frames until no node has more to send. No time passes.
    pub(crate) fn settle(&mut self) {
        for _ in 0..10_000 {
            let pairs: Vec<_> = self.links.keys().copied().collect();
            let mut quiet = true;
            for (from, to) in pairs {
                quiet &= !self.send_one(from, to) & !self.datagram(from, to);
            }
            if quiet {
                return;
            }
        }
        unreachable!("the nodes talk for ever");
    }

    /// Sends and delivers one datagram. Returns whether there was one.
    pub(crate) fn datagram(&mut self, from: &'static str, to: &'static str) -> bool {
        let (sender, receiver, now) = (self.peer(from, to), self.peer(to, from), self.now);
        let Some(bytes) = self.engine(from).poll_datagram(sender, now) else { return false };
        self.engine(to).handle_datagram(receiver, &bytes, now).expect("an honest datagram");
        true
    }

    /// Advances time and fires each engine's timers when they are due. All frames arrive.
    pub(crate) fn run_for(&mut self, duration: Duration) {
        let end = self.now.mono + duration;
        self.settle();
        while let Some(due) = self.next_timeout().filter(|due| *due <= end) {
            self.now = self.now.after(due.saturating_sub(self.now.mono));
            self.fire_timers();
            self.settle();
        }
        self.now = self.now.after(end.saturating_sub(self.now.mono));
        self.fire_timers();
        self.settle();
    }

    /// Lets time pass without any delivery.
    pub(crate) fn wait(&mut self, duration: Duration) {
        self.now = self.now.after(duration);
        self.fire_timers();
    }

    pub(crate) fn next_timeout(&self) -> Option<Duration> {
        self.engines.iter().filter_map(|(_, engine)| engine.poll_timeout()).min()
    }

    fn fire_timers(&mut self) {
        let now = self.now;
        for (_, engine) in &mut self.engines {
            if engine.poll_timeout().is_some_and(|due| due <= now.mono) {
                engine.handle_timeout(now);
                let due = engine.poll_timeout();
                assert!(due.is_none_or(|due| due > now.mono), "a timer that never lets the driver sleep");
            }
        }
    }

    pub(crate) fn events(&mut self, name: &str) -> Vec<Event> {
        let engine = self.engine(name);
        std::iter::from_fn(|| engine.poll_event()).collect()
    }

    /// Takes the events of a node, and returns the outcomes of its state transfers in this role.
    pub(crate) fn outcomes(&mut self, name: &str, wanted: WalkRole) -> Vec<WalkOutcome> {
        let outcome = |event: Event| match event {
            Event::WalkFinished { role, outcome, .. } if role == wanted => Some(outcome),
            _ => None,
        };
        self.events(name).into_iter().filter_map(outcome).collect()
    }
}

impl SetLab {
    /// Returns three nodes in a line. `a` and `c` get each other's updates through `b`.
    pub(crate) fn line(config: &Config) -> Self {
        let mut lab = Self::new(&["a", "b", "c"], config);
        lab.link("a", "b");
        lab.link("b", "c");
        lab.settle();
        lab
    }

    pub(crate) fn insert(&mut self, name: &str, element: u64) -> Dot {
        let now = self.now;
        let written = self.engine(name).update(now, |set| set.insert(element)).expect("a small write");
        written.update.expect("an insertion changes something")
    }

    pub(crate) fn insert_all(&mut self, name: &str, elements: Range<u64>) {
        for element in elements {
            self.insert(name, element);
        }
    }

    pub(crate) fn remove_all(&mut self, name: &str, elements: Range<u64>) {
        for element in elements {
            self.remove(name, element);
        }
    }

    /// Makes 20 writes. A short log cannot keep all of them.
    pub(crate) fn fill(&mut self, name: &str) {
        self.insert_all(name, 100..120);
    }

    /// Starts a filled donor, and a node with the store that version 0.1.4 wrote after three of its chunks.
    pub(crate) fn start_with_fragment(&mut self, name: &'static str, donor: &'static str) {
        self.recover(donor, &short_log(), &Stored::default());
        self.fill(donor);
        let batch = self.engine(donor).poll_persist().expect("a new store needs a snapshot");
        let mut state = batch.snapshot.expect("this is that snapshot").pieces;
        state.truncate(4);
        self.recover(name, &short_log(), &as_fragment(state));
    }

    pub(crate) fn contains(&mut self, name: &str, element: u64) -> bool {
        self.engine(name).doc().contains(&element)
    }

    pub(crate) fn remove(&mut self, name: &str, element: u64) -> Dot {
        let now = self.now;
        let written = self.engine(name).update(now, |set| set.remove(&element)).expect("a small write");
        assert!(written.value, "{element} is there");
        written.update.expect("a removal changes something")
    }

    pub(crate) fn elements(&mut self, name: &str) -> Vec<u64> {
        self.engine(name).doc().sorted().into_iter().copied().collect()
    }
}
