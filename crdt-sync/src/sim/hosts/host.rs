//! One simulated host: its documents in memory, those at rest, its disk and its substreams.

use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::Doc;
use crdt_core::codec::Wire;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::link::{Link, LinkPort};
use crate::proto::residence::{Reach, Usage, named_config};
use crate::proto::tombstone::Tombstone;
use crate::proto::tombstones::Tombstones;
use crate::proto::{
    Config, Event, Key, Machine, Next, Now, ParkedWriter, PeerId, RecoverError, Typed, UpdateError, Written,
    deletion, in_frame, key_of, policy,
};
use crate::store::{DeletionBatch, DocumentInfo, FaultyStore, NamedBatch, Store, inherit};

/// The size of a frame if the engine can choose it.
const FRAME: usize = 1_200;
/// How long a document that a program uses may be silent before its substreams end.
const QUIET: Duration = Duration::from_secs(5);

pub(super) struct Host<T: Wire> {
    name: String,
    pub(super) keeps_all: bool,
    pub(super) is_up: bool,
    pub(super) config: Config,
    rng: ChaCha12Rng,
    pub(super) loaded: BTreeMap<String, Loaded<T>>,
    pub(super) evicted: BTreeMap<String, Evicted>,
    disk: FaultyStore,
    pub(super) tombstones: Tombstones,
    /// The names of retired hosts.
    pub(super) retired: Vec<String>,
    /// The substreams with each linked host.
    pub(super) links: BTreeMap<usize, Link>,
    /// The names of all documents.
    pub(super) keys: BTreeMap<Key, String>,
    /// The number of documents that fit into memory.
    pub(super) memory: usize,
    /// The hosts that may only read.
    pub(super) readers: Vec<usize>,
    /// The link and the document of each engine's peer.
    pub(super) substreams: BTreeMap<PeerId, (usize, String)>,
    pub(super) next_peer: u64,
}

pub(super) struct Loaded<T: Wire> {
    pub(super) machine: Machine<Typed<T>>,
    pub(super) is_open: bool,
    /// Whether the next change opens substreams.
    pub(super) is_quiet: bool,
    /// The next timer of the engine.
    due: Option<Duration>,
    /// The number of updates that the backlogs include.
    tracked: u64,
    /// The number of updates and peers, and since when they are the same.
    active: ((u64, usize), Duration),
}

pub(super) struct Evicted {
    pub(super) state: u64,
    parked: Option<ParkedWriter>,
}

impl<T: Wire> Host<T> {
    pub(super) fn new(at: usize, keeps_all: bool, config: Config, seed: u64) -> Self {
        Self {
            name: format!("host-{at}"),
            keeps_all,
            is_up: true,
            config,
            rng: ChaCha12Rng::seed_from_u64(seed),
            loaded: BTreeMap::new(),
            evicted: BTreeMap::new(),
            disk: FaultyStore::default(),
            tombstones: Tombstones::recover(Vec::new(), Duration::MAX).expect("there are no rows"),
            retired: Vec::new(),
            links: BTreeMap::new(),
            keys: BTreeMap::new(),
            memory: usize::MAX,
            readers: Vec::new(),
            substreams: BTreeMap::new(),
            next_peer: 0,
        }
    }

    /// Starts again with the content of the disk.
    pub(super) fn restart(&mut self, seed: u64) {
        let mut disk = std::mem::take(&mut self.disk);
        let mut fresh = Self::new(0, self.keeps_all, self.config.clone(), seed);
        fresh.name.clone_from(&self.name);
        fresh.retired.clone_from(&self.retired);
        fresh.is_up = self.is_up;
        // The state hashes are not known, so they differ from those of all peers.
        let names = disk.documents().ok().flatten().unwrap_or_default().into_keys();
        fresh.evicted =
            names.map(|name| (name, Evicted { state: fresh.rng.random(), parked: None })).collect();
        fresh.keys =
            fresh.evicted.keys().map(|name| (key_of(&self.config.cluster, name), name.clone())).collect();
        let rows = disk.tombstones().ok().flatten().unwrap_or_default();
        fresh.tombstones = Tombstones::recover(rows, Duration::MAX).expect("a disk without faults");
        (fresh.disk, fresh.memory, fresh.readers) = (disk, self.memory, self.readers.clone());
        *self = fresh;
    }

    pub(super) fn linked(&mut self, to: usize, dialled: bool) {
        self.links.insert(to, Link::new(dialled, self.keeps_all, self.config.max_frame));
    }

    pub(super) fn unlinked(&mut self, to: usize, now: Now) {
        let Some(mut link) = self.links.remove(&to) else { return };
        link.mux.unlinked().into_iter().for_each(|peer| self.disconnect(peer, now));
    }

    pub(super) fn disconnect(&mut self, peer: PeerId, now: Now) {
        if let Some((_, name)) = self.substreams.remove(&peer) {
            self.input(&name, |machine| machine.disconnected(peer, now), now);
        }
    }

    pub(super) fn open(&mut self, name: &str, now: Now) -> Result<(), RecoverError> {
        self.load(name, now)?;
        let Some(loaded) = self.loaded.get_mut(name) else { return Ok(()) };
        if !std::mem::replace(&mut loaded.is_open, true) {
            self.each_link(now, |port| policy::open(port, name));
        }
        Ok(())
    }

    pub(super) fn close(&mut self, name: &str) {
        if let Some(loaded) = self.loaded.get_mut(name) {
            loaded.is_open = false;
        }
    }

    pub(super) fn write<R>(
        &mut self,
        name: &str,
        now: Now,
        edit: impl FnOnce(T::Editor<'_>) -> R,
    ) -> Result<Written<R>, super::SimError> {
        self.open(name, now)?;
        let loaded = self.loaded.get_mut(name).ok_or(UpdateError::Frozen)?;
        let written = loaded.machine.update(now, None, edit)?;
        self.input(name, |_| {}, now);
        Ok(written)
    }

    /// Deletes a document. Returns whether this host had it.
    pub(super) fn delete(&mut self, name: &str, now: Now) -> Result<bool, RecoverError> {
        let key = key_of(&self.config.cluster, name);
        if !self.keys.contains_key(&key) {
            return Ok(false);
        }
        self.load(name, now)?;
        self.close(name);
        let copy = self.loaded[name].machine.any().lineage();
        self.edit_tombstone(key, Some(name), now, |record| record.delete(&copy, now.wall_ms));
        Ok(true)
    }

    /// Changes a tombstone, drops the copy that it buries, and tells the peers.
    pub(super) fn edit_tombstone(
        &mut self,
        key: Key,
        name: Option<&str>,
        now: Now,
        edit: impl FnOnce(&mut Tombstone),
    ) {
        let Some(change) = self.tombstones.update(key, edit) else { return };
        let mut batch = DeletionBatch::default();
        batch.tombstones.insert(key, self.tombstones.row(&key));
        if let Some(name) = name {
            self.each_link(now, |port| deletion::interrupt(port, name));
        }
        if let Some(name) = name.filter(|_| self.keys.contains_key(&key)) {
            self.load(name, now).expect("a disk without faults");
            let loaded = &self.loaded[name];
            if change.buries(&loaded.machine.any().lineage(), loaded.is_open) {
                self.loaded.remove(name);
                self.keys.remove(&key);
                batch.documents.insert(name.to_owned());
            }
        }
        self.disk.commit_deletions(&batch).expect("a disk without faults");
        self.each_link(now, |port| deletion::spread(port, key, name, change.has_deletion));
    }

    pub(super) fn doc(&self, name: &str) -> Option<&Doc<T>> {
        self.loaded.get(name).map(|loaded| loaded.machine.doc())
    }

    pub(super) fn names(&self) -> Vec<&str> {
        let mut names: Vec<&str> =
            self.loaded.keys().chain(self.evicted.keys()).map(String::as_str).collect();
        names.sort_unstable();
        names
    }

    pub(super) fn awake(&self) -> usize {
        self.loaded.len()
    }

    /// Moves a document into memory. It is empty if the disk does not have it.
    pub(super) fn load(&mut self, name: &str, now: Now) -> Result<(), RecoverError> {
        if self.loaded.contains_key(name) {
            return Ok(());
        }
        let mut machine =
            Machine::<Typed<T>>::named(named_config(&self.config), self.rng.random(), now, false)?;
        let engine = machine.any_mut();
        let (stored, members) = (self.disk.load_document(name), self.disk.document_members(name));
        engine.recover_from(now, stored.unwrap_or_default())?;
        engine.keep_roster(&self.name, &members.unwrap_or_default(), false, now)?;
        let parked = self.evicted.remove(name).and_then(|evicted| evicted.parked);
        if !parked.is_some_and(|parked| engine.resume(parked)) {
            inherit(engine, &mut self.disk, (name, true), now).expect("a disk without faults");
        }
        self.keys.insert(key_of(&self.config.cluster, name), name.to_owned());
        let (tracked, active) = (engine.vector().len(), ((0, 0), now.mono));
        let loaded = Loaded { machine, is_open: false, is_quiet: true, due: None, tracked, active };
        self.loaded.insert(name.to_owned(), loaded);
        Ok(())
    }

    /// Passes an input to an engine, and performs the actions that it requests.
    pub(super) fn input<R>(
        &mut self,
        name: &str,
        input: impl FnOnce(&mut Machine) -> R,
        now: Now,
    ) -> Option<R> {
        let loaded = self.loaded.get_mut(name)?;
        let machine = loaded.machine.any_mut();
        let result = input(machine);
        let mut is_changed = false;
        while let Some(event) = machine.poll_event() {
            is_changed |= matches!(event, Event::Applied { .. } | Event::WalkMerged { .. });
        }
        let lacks_peers = machine.take_lack_of_peers();
        let missing = machine.take_missing();
        loaded.due = machine.poll_timeout();
        let refused: Vec<_> = std::iter::from_fn(|| machine.poll_refused()).collect();
        assert!(refused.is_empty(), "{} refuses {refused:?}", self.name);
        for peer in machine.ready(now) {
            let Some((to, name)) = self.substreams.get(&peer) else { continue };
            self.links.get_mut(to).into_iter().for_each(|link| link.mux.wake(name));
        }
        let is_linked = |missing: &String| self.links.keys().any(|to| format!("host-{to}") == *missing);
        let seeks_members = !missing.is_empty() && missing.iter().all(is_linked);
        match Reach::of(is_changed && std::mem::take(&mut loaded.is_quiet), seeks_members, lacks_peers) {
            Reach::Nobody => {}
            Reach::Holders => self.each_link(now, |port| policy::changed(port, name)),
            Reach::Everybody => self.each_link(now, |port| policy::open(port, name)),
        }
        Some(result)
    }

    /// Returns the frames that this host sends to another one now.
    pub(super) fn frames(&mut self, to: usize, now: Now) -> Vec<Vec<u8>> {
        let mut frames = Vec::new();
        while let Some(next) = self.links.get_mut(&to).and_then(|link| link.mux.next()) {
            match next {
                Next::Frame(frame) => frames.push(frame),
                Next::Tombstone(key) => {
                    frames.push(deletion::report(&LinkPort { host: self, to, now }, key, None).into_frame());
                }
                Next::Engine(number, peer) => {
                    let Some((_, name)) = self.substreams.get(&peer) else { continue };
                    let Some(loaded) = self.loaded.get_mut(name) else { continue };
                    let machine = loaded.machine.any_mut();
                    while let Some(frame) = machine.poll_transmit(peer, FRAME, now) {
                        frames.push(in_frame(number, &frame, false));
                    }
                    let datagram = machine.poll_datagram(peer, now);
                    loaded.due = machine.poll_timeout();
                    frames.extend(datagram.map(|datagram| in_frame(number, &datagram, true)));
                }
            }
        }
        frames
    }

    /// Returns the next time at which an engine needs a call.
    pub(super) fn due(&self) -> Option<Duration> {
        self.loaded.values().filter_map(|loaded| loaded.due).min()
    }

    pub(super) fn timeout(&mut self, now: Now) {
        let is_due = |loaded: &Loaded<T>| loaded.due.is_some_and(|due| due <= now.mono);
        let due: Vec<String> =
            self.loaded.iter().filter(|(_, loaded)| is_due(loaded)).map(|(name, _)| name.clone()).collect();
        for name in due {
            self.input(&name, |machine| machine.handle_timeout(now), now);
        }
    }

    /// Writes all documents to the disk, ends silent substreams, and moves unused documents out of memory.
    pub(super) fn sweep(&mut self, now: Now) {
        let names: Vec<String> = self.loaded.keys().cloned().collect();
        for name in names {
            self.save(&name, now);
            self.track(&name, now);
            self.evict_if_idle(&name, now);
        }
        self.each_link(now, |port| port.tick());
    }

    fn save(&mut self, name: &str, now: Now) {
        while let Some(Some(mut batch)) = self.input(name, Machine::poll_persist, now) {
            self.input(name, |machine| while machine.extend_persist(&mut batch) {}, now);
            let batch = NamedBatch::new(name, DocumentInfo::new(0, true), batch);
            self.disk.commit_documents(&[batch]).expect("a disk without faults");
            self.input(name, |machine| machine.persisted(now), now);
        }
    }

    fn evict_if_idle(&mut self, name: &str, now: Now) {
        let retired = self.retired.clone();
        if self.loaded.get(name).is_some_and(|loaded| loaded.machine.any().lacks_retired(&retired)) {
            self.input(name, |machine| machine.retire_all(&retired, now), now);
        }
        if self.loaded.get(name).is_some_and(|loaded| loaded.machine.any().needs_keepers()) {
            self.input(name, |machine| machine.set_keepers(Vec::new(), now), now);
        }
        let Some(loaded) = self.loaded.get_mut(name) else { return };
        let peers = self.substreams.values().filter(|(_, of)| of == name).count();
        let activity = (loaded.machine.any().vector().len(), peers);
        if loaded.active.0 != activity {
            loaded.active = (activity, now.mono);
        }
        let idle = now.mono - loaded.active.1;
        let state = loaded.machine.any().state_hash();
        let is_stored = loaded.machine.any().is_stored_everywhere();
        let is_settled = peers > 0 && loaded.machine.any().is_settled();
        let (is_held, is_full) = (loaded.is_open || peers > 0, self.is_full());
        let usage = Usage {
            idle,
            rest_after: QUIET,
            was_visited: false,
            is_held,
            is_settled,
            is_stored,
            is_only_copy: false,
            is_full,
        };
        self.each_link(now, |port| {
            if usage.closes(port.link().mux.is_used(name)) {
                policy::close_idle(port, name, state);
            }
        });
        let Some(loaded) = self.loaded.get_mut(name) else { return };
        if usage.evicts() && loaded.machine.any().can_evict() {
            let parked = loaded.machine.any_mut().park_writer();
            self.evicted.insert(name.to_owned(), Evicted { state, parked });
            self.loaded.remove(name);
        }
    }

    /// Adds the new updates of a loaded document to the backlogs.
    pub(super) fn track(&mut self, name: &str, now: Now) {
        let Some(loaded) = self.loaded.get_mut(name) else { return };
        let updates = loaded.machine.any().vector().len();
        let news = updates - std::mem::replace(&mut loaded.tracked, updates);
        self.each_link(now, |port| port.track(name, news));
    }

    pub(super) fn is_full(&self) -> bool {
        self.loaded.len() > self.memory
    }

    fn each_link(&mut self, now: Now, mut each: impl FnMut(&mut LinkPort<'_, T>)) {
        let links: Vec<usize> = self.links.keys().copied().collect();
        for to in links {
            each(&mut LinkPort { host: self, to, now });
        }
    }
}
