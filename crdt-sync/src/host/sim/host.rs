//! One simulated host: its loaded and evicted documents, its tombstones and its timers.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use crdt_core::Doc;
use crdt_core::codec::Wire;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::cluster::{HostEvent, HostsConfig};
use super::disk::{CLUSTER, HostDisk, NO_DISK_FAULTS};
use super::duties::BackgroundTasks;
use super::effects::{IN_MEMORY, is_shared, run};
use super::link::{HostLink, Link};
use crate::host::proto::deletion::Tombstones;
use crate::host::proto::multidoc::backlog::Backlog;
use crate::host::proto::multidoc::eviction::{
    OfferScope, SWEEP_INTERVAL, Usage, named_config, needs_peers_at_once,
};
use crate::host::proto::multidoc::policy;
use crate::host::proto::replica_hosts::completeness::Completeness;
use crate::host::proto::tasks::drain::Drain;
use crate::host::proto::tasks::effects::HostEffects;
use crate::host::proto::tasks::expiry::ExpiredNameWait;
use crate::host::proto::tasks::moves::MoveTask;
use crate::host::proto::tasks::stock::Reclaim;
use crate::host::proto::tasks::{deletions, idle};
use crate::proto::document::{EmptyDocument, Typed};
use crate::proto::machine::Machine;
use crate::proto::machine::named_documents::unloading::ParkedWriter;
use crate::proto::membership::name_set::NameSet;
use crate::proto::names::{Key, key_of};
use crate::proto::{Config, Event, Now, PeerId, Placement, UpdateError};
use crate::sim::error::SimError;
use crate::store::{DeletionBatch, DocumentInfo, NamedBatch, Store, inherit};

/// The wall-clock time at the start of the simulation, in Unix milliseconds.
pub(super) const EPOCH_MS: u64 = 1_700_000_000_000;
/// The sweep interval of a cluster host. Commits have a separate timer.
const TICK: Duration = Duration::from_secs(1);
/// The maximum commit delay in milliseconds, for urgent and for ordinary commits.
const COMMIT_DELAY_MS: (u64, u64) = (30, 250);

/// The state that survives a restart, apart from the disk.
#[derive(Clone)]
pub(super) struct Settings {
    pub(super) index: usize,
    pub(crate) keeps_all: bool,
    /// The configured peers of a cluster host. `None` for a plain host, which only exchanges documents.
    pub(super) peers: Option<Vec<usize>>,
    pub(crate) placement: Placement,
    pub(super) keep_tombstones: Duration,
    rest_after: Duration,
    batch_bytes: usize,
    store_log_bytes: usize,
    pub(super) clock_skew_ms: i64,
    /// Whether the disk was replaced, so that the host must rejoin its cluster.
    pub(super) is_replaced: bool,
    /// The names of retired hosts.
    pub(super) retired: NameSet,
    /// The number of documents that fit into memory.
    pub(super) max_loaded: usize,
    /// The hosts that may only read.
    pub(super) readers: Vec<usize>,
}

pub(super) struct Host<T: Wire> {
    pub(super) settings: Settings,
    pub(super) name: String,
    pub(super) config: Config,
    pub(super) is_up: bool,
    rng: ChaCha12Rng,
    /// The simulation time at which this incarnation started.
    started: Duration,
    /// The host's local clock.
    pub(super) now: Now,
    /// The engine without a document, which maintains the membership list.
    pub(super) root: Root,
    pub(super) loaded: BTreeMap<String, LoadedDocument<T>>,
    pub(super) evicted: BTreeMap<String, EvictedDocument>,
    /// The names of all documents.
    pub(super) keys: BTreeMap<Key, String>,
    pub(super) tombstones: Tombstones,
    pub(super) completeness: Completeness,
    pub(super) disk: HostDisk<T>,
    /// The tombstones and removals that wait for the next commit.
    pub(super) unsaved: DeletionBatch,
    pub(super) links: BTreeMap<usize, Link>,
    /// The backlogs of disconnected peers.
    pub(super) disconnected: BTreeMap<usize, Backlog>,
    /// The link and the document of each engine's peer.
    pub(super) substreams: BTreeMap<PeerId, (usize, String)>,
    pub(super) next_peer: u64,
    /// The number of mesh confirmations that its documents have received.
    pub(super) confirmations: u64,
    pub(super) tasks: BackgroundTasks,
    /// The tasks that pin documents in memory, each with its start time.
    pub(super) reclaim: Option<(Reclaim<Self>, Duration)>,
    pub(super) drain: Option<(Drain<Self>, Duration)>,
    pub(super) reuses: BTreeMap<String, (ExpiredNameWait<Self>, Duration)>,
    /// The placement task. `None` while it is being polled.
    pub(super) moves: Option<MoveTask<Self>>,
    /// The last removed document, for an event.
    pub(super) removed: Option<LoadedDocument<T>>,
    /// The next timer, in the time of the simulation.
    pub(super) due: Option<Duration>,
    pub(super) root_due: Option<Duration>,
    sweep_at: Duration,
    commit_at: Option<Duration>,
    /// Events for the simulator to collect.
    pub(super) events: Vec<HostEvent<T>>,
    /// The peers whose links the simulator must close.
    pub(super) closed: Vec<usize>,
    /// The host whose outdated store caused those links to close.
    pub(super) outdated: Option<usize>,
}

/// The root engine as a concrete type. With a `Box<Machine>`, the hosts would not be `Send` and `Sync`.
pub(super) struct Root(Machine<EmptyDocument>);

impl Deref for Root {
    type Target = Machine;

    fn deref(&self) -> &Machine {
        &self.0
    }
}

impl DerefMut for Root {
    fn deref_mut(&mut self) -> &mut Machine {
        &mut self.0
    }
}

pub(super) struct LoadedDocument<T: Wire> {
    pub(super) machine: Machine<Typed<T>>,
    /// The document's name. A task pins the document in memory by holding a clone.
    pub(super) guard: Arc<str>,
    pub(super) is_open: bool,
    /// Whether the next change opens substreams.
    pub(super) is_quiet: bool,
    /// The next timer of the engine.
    pub(super) due: Option<Duration>,
    /// The number of times that an application has opened the document.
    pub(super) open_count: u64,
    /// The number of updates that the backlogs include.
    tracked_updates: u64,
    /// The counts of updates, peers and opens, and the time at which they last changed.
    last_activity: ((u64, usize, u64), Duration),
}

pub(super) struct EvictedDocument {
    pub(super) state: u64,
    parked: Option<ParkedWriter>,
}

pub(super) fn host_name(index: usize) -> String {
    format!("host-{index}")
}

impl Settings {
    pub(super) fn plain(index: usize, keeps_all: bool) -> Self {
        Self {
            keeps_all,
            peers: None,
            keep_tombstones: Duration::MAX,
            ..Self::clustered(index, &HostsConfig::new(0))
        }
    }

    pub(super) fn clustered(index: usize, config: &HostsConfig) -> Self {
        Self {
            index,
            keeps_all: true,
            peers: Some((0..config.hosts).filter(|peer| *peer != index).collect()),
            placement: config.placement.clone(),
            keep_tombstones: config.keep_tombstones,
            rest_after: config.rest_after,
            batch_bytes: config.batch_bytes,
            store_log_bytes: config.store_log_bytes,
            clock_skew_ms: 0,
            is_replaced: false,
            retired: NameSet::default(),
            max_loaded: usize::MAX,
            readers: Vec::new(),
        }
    }
}

/// Lifecycle.
impl<T: Wire> Host<T> {
    /// Starts with the content of a disk, at this time of the simulation.
    pub(super) fn start(
        settings: Settings,
        disk: HostDisk<T>,
        time: Duration,
        seed: u64,
    ) -> Result<Self, SimError> {
        let name = host_name(settings.index);
        let mut rng = ChaCha12Rng::seed_from_u64(seed);
        let Settings { batch_bytes, store_log_bytes, .. } = settings;
        let config = Config { name: name.clone(), batch_bytes, store_log_bytes, ..Config::new(CLUSTER) };
        let mut root = Root(Machine::without_document(config.clone(), rng.random(), Now::default())?);
        root.restore_roster(&disk.store.clone().members().expect(NO_DISK_FAULTS))?;
        let mut host = Self {
            name,
            config,
            is_up: true,
            started: time,
            now: Now::default(),
            root,
            loaded: BTreeMap::new(),
            evicted: BTreeMap::new(),
            keys: BTreeMap::new(),
            tombstones: Tombstones::default(),
            completeness: Completeness::default(),
            disk,
            unsaved: DeletionBatch::default(),
            links: BTreeMap::new(),
            disconnected: BTreeMap::new(),
            confirmations: 0,
            substreams: BTreeMap::new(),
            next_peer: 0,
            tasks: BackgroundTasks::default(),
            reclaim: None,
            drain: None,
            reuses: BTreeMap::new(),
            moves: None,
            removed: None,
            due: None,
            root_due: None,
            sweep_at: if settings.peers.is_some() { TICK.mul_f32(rng.random()) } else { SWEEP_INTERVAL },
            commit_at: None,
            events: Vec::new(),
            closed: Vec::new(),
            outdated: None,
            settings,
            rng,
        };
        host.set_time(time);
        host.read_disk();
        host.set_timer();
        Ok(host)
    }

    /// Replaces everything in memory by the content of the disk.
    fn read_disk(&mut self) {
        self.loaded.clear();
        self.substreams.clear();
        self.unsaved = DeletionBatch::default();
        self.links.clear();
        self.evicted.clear();
        for (name, info) in self.disk.documents() {
            // A state hash that is not known must differ from those of all peers.
            let state = if info.state == 0 { self.rng.random() } else { info.state };
            self.evicted.insert(name, EvictedDocument { state, parked: None });
        }
        self.keys = self.evicted.keys().map(|name| (key_of(CLUSTER, name), name.clone())).collect();
        self.recover();
    }

    /// Crashes the host. Reads then return the content of its disk.
    pub(super) fn crash(&mut self) {
        self.read_disk();
        self.is_up = false;
        self.due = None;
    }

    pub(super) fn retire(&mut self, other: usize) {
        let name = host_name(other);
        // This fails harmlessly if the two hosts have never met, because the membership list then lacks the name.
        let _ = self.input_root(|root, now| root.retire(&name, now));
        self.settings.retired.insert(&name);
        self.tasks.needs_review = true;
    }

    pub(super) fn accepts_links(&self) -> bool {
        self.is_up && !self.settings.retired.contains(&self.name) && !self.is_stopping()
    }

    pub(super) fn is_clustered(&self) -> bool {
        self.settings.peers.is_some()
    }

    pub(super) fn set_time(&mut self, time: Duration) {
        let wall_ms = (EPOCH_MS + time.as_millis() as u64).saturating_add_signed(self.settings.clock_skew_ms);
        self.now = Now { mono: time - self.started, wall_ms };
    }

    pub(super) fn set_timer(&mut self) {
        if !self.is_up {
            self.due = None;
            return;
        }
        let engines = self.loaded.values().filter_map(|loaded| loaded.due);
        let others = [self.root_due, self.commit_at, self.tasks.due, Some(self.sweep_at)];
        self.due = engines.chain(others.into_iter().flatten()).min().map(|due| self.started + due);
    }

    pub(super) fn handle_timeout(&mut self) {
        let now = self.now;
        let is_due = |due: Option<Duration>| due.is_some_and(|due| due <= now.mono);
        if is_due(self.root_due) {
            self.input_root(Machine::handle_timeout);
        }
        let due = self.loaded.iter().filter(|(_, loaded)| is_due(loaded.due));
        for name in due.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.input(&name, Machine::handle_timeout);
        }
        let is_sweep_due = self.sweep_at <= now.mono;
        if is_due(self.commit_at) || is_sweep_due && !self.is_clustered() {
            self.commit();
        }
        if is_sweep_due {
            self.sweep_at = now.mono + if self.is_clustered() { TICK } else { SWEEP_INTERVAL };
            self.sweep();
        }
        if is_due(self.tasks.due) {
            self.poll();
        }
    }

    /// Closes idle substreams, and evicts idle documents.
    fn sweep(&mut self) {
        if self.is_clustered() {
            self.tick();
        }
        for document in &self.loaded() {
            self.evict_if_idle(document);
        }
        self.each_link(|link| link.tick());
    }
}

/// The links.
impl<T: Wire> Host<T> {
    pub(super) fn link_context(&mut self, to: usize) -> HostLink<'_, T> {
        HostLink { host: self, to }
    }

    pub(super) fn each_link(&mut self, mut each: impl FnMut(&mut HostLink<'_, T>)) {
        let mut from = 0;
        while let Some((&to, _)) = self.links.range(from..).next() {
            each(&mut self.link_context(to));
            from = to + 1;
        }
    }

    /// Opens substreams for a document with all peers that may see it.
    pub(super) fn open_substreams(&mut self, name: &str) {
        self.each_link(|link| policy::open(link, name));
    }

    /// Passes an input to the root engine, which handles membership.
    pub(super) fn input_root<R>(&mut self, input: impl FnOnce(&mut Machine, Now) -> R) -> R {
        let result = input(&mut self.root, self.now);
        if !self.is_clustered() {
            return result;
        }
        while self.root.poll_event().is_some() {}
        let rejected = self.root.poll_refused();
        assert!(rejected.is_none(), "{} refuses {rejected:?}", self.name);
        let ready = self.root.ready(self.now);
        for link in self.links.values_mut() {
            link.is_root_ready |= ready.contains(&link.peer);
        }
        self.root_due = self.root.poll_timeout();
        if !self.root.is_roster_stored() {
            self.commit_soon(true);
        }
        result
    }
}

/// The documents.
impl<T: Wire> Host<T> {
    pub(super) fn open(&mut self, name: &str) -> Result<(), SimError> {
        if !self.is_up {
            return Err(SimError::Down { node: self.settings.index });
        }
        self.load(name)?;
        if !self.completeness.holds(name)
            && let Some(moves) = &mut self.moves
        {
            // The real driver would reject the creation of a document that is placed elsewhere.
            moves.leaving.entry(name.to_owned()).or_default();
        }
        let is_clustered = self.is_clustered();
        let Some(loaded) = self.loaded.get_mut(name) else { return Ok(()) };
        if !std::mem::replace(&mut loaded.is_open, true) {
            loaded.open_count += u64::from(is_clustered);
            let is_first_use = loaded.open_count <= 1;
            if is_first_use && needs_peers_at_once(loaded.machine.erased()) {
                self.open_substreams(name);
            } else if is_first_use {
                self.each_link(|link| policy::open_for_use(link, name));
            }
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
        write: impl FnOnce(&mut Machine<Typed<T>>, Now) -> R,
    ) -> Result<R, SimError> {
        self.open(name)?;
        let written = write(&mut self.loaded.get_mut(name).ok_or(UpdateError::Frozen)?.machine, self.now);
        self.input(name, |_, _| {});
        Ok(written)
    }

    pub(super) fn doc(&self, name: &str) -> Option<&Doc<T>> {
        self.loaded.get(name).map(|loaded| loaded.machine.doc())
    }

    pub(super) fn engine(&self, name: &str) -> Option<&Machine> {
        self.loaded.get(name).map(|loaded| loaded.machine.erased())
    }

    pub(super) fn is_open(&self, name: &str) -> bool {
        self.loaded.get(name).is_some_and(|loaded| loaded.is_open)
    }

    pub(super) fn names(&self) -> Vec<&str> {
        let mut names: Vec<&str> = self.keys.values().map(String::as_str).collect();
        names.sort_unstable();
        names
    }

    pub(super) fn is_full(&self) -> bool {
        self.loaded.len() > self.settings.max_loaded
    }

    /// Loads a document. It is empty if the disk does not have it.
    pub(super) fn load(&mut self, name: &str) -> Result<Arc<str>, SimError> {
        if let Some(document) = self.find(name) {
            return Ok(document);
        }
        if self.unsaved.documents.contains(name) {
            self.commit_deletions();
        }
        let now = self.now;
        let store = &mut self.disk.store;
        let mut machine =
            Machine::<Typed<T>>::named(named_config(&self.config), self.rng.random(), now, false)?;
        let engine = machine.erased_mut();
        engine.recover_from(now, store.load_document(name).expect(NO_DISK_FAULTS))?;
        engine.keep_roster(&self.name, &store.document_members(name).expect(NO_DISK_FAULTS), false, now)?;
        let parked = self.evicted.remove(name).and_then(|evicted| evicted.parked);
        if !parked.is_some_and(|parked| engine.resume(parked)) {
            inherit(engine, store, (name, true), now).expect(NO_DISK_FAULTS);
        }
        self.keys.insert(key_of(CLUSTER, name), name.to_owned());
        let tracked_updates = engine.vector().len();
        let last_activity = ((0, 0, 0), now.mono);
        let guard = Arc::from(name);
        let loaded = LoadedDocument {
            machine,
            guard,
            is_open: false,
            is_quiet: true,
            due: None,
            open_count: 0,
            tracked_updates,
            last_activity,
        };
        self.loaded.insert(name.to_owned(), loaded);
        let is_stopping = self.is_stopping();
        self.input(name, |engine, now| {
            if engine.escrow().moves_rights() {
                engine.escrow_mut().count_stranded(now);
            }
            if is_stopping {
                engine.escrow_mut().begin_shutdown(now);
            }
        });
        Ok(self.loaded[name].guard.clone())
    }

    /// Passes an input to an engine, and performs the actions that it requests.
    pub(super) fn input<R>(&mut self, name: &str, input: impl FnOnce(&mut Machine, Now) -> R) -> Option<R> {
        let loaded = self.loaded.get_mut(name)?;
        let now = self.now;
        let machine = loaded.machine.erased_mut();
        let result = input(machine, now);
        let mut is_changed = false;
        while let Some(event) = machine.poll_event() {
            is_changed |= matches!(event, Event::Applied { .. } | Event::WalkMerged { .. });
        }
        let lacks_peers = machine.escrow_mut().take_needs_peers();
        let missing = machine.take_missing();
        let rejected = machine.poll_refused();
        let store = machine.wants_store();
        assert!(rejected.is_none(), "{} refuses {rejected:?}", self.name);
        for peer in machine.ready(now) {
            let Some((to, name)) = self.substreams.get(&peer) else { continue };
            if let Some(link) = self.links.get_mut(to) {
                link.mux.wake(name);
            }
        }
        loaded.due = machine.poll_timeout();
        let seeks_members = !missing.is_empty()
            && missing.iter().all(|member| self.links.values().any(|link| link.name == *member));
        match OfferScope::new(is_changed && std::mem::take(&mut loaded.is_quiet), seeks_members, lacks_peers)
        {
            OfferScope::Nobody => {}
            OfferScope::Holders => self.each_link(|link| policy::on_change(link, name)),
            OfferScope::Everybody => self.open_substreams(name),
        }
        if let Some(is_urgent) = store {
            self.commit_soon(is_urgent);
        }
        Some(result)
    }

    /// Adds the new updates of a loaded document to the backlogs.
    pub(super) fn track(&mut self, name: &str) {
        let Some(loaded) = self.loaded.get_mut(name) else { return };
        let updates = loaded.machine.erased().vector().len();
        let new_updates = updates - std::mem::replace(&mut loaded.tracked_updates, updates);
        self.each_link(|link| link.track(name, new_updates));
        if new_updates == 0 {
            return;
        }
        for (peer, backlog) in &mut self.disconnected {
            if self.settings.placement.holds(&host_name(*peer), name) {
                backlog.record_updates(key_of(CLUSTER, name), new_updates, self.now.mono);
            }
        }
    }

    fn evict_if_idle(&mut self, document: &Arc<str>) {
        let name = &**document;
        if !self.is_clustered() && self.engine(name).is_some_and(Machine::needs_replica_hosts) {
            // A plain host knows only the members that have exchanged the document.
            self.input(name, |machine, now| machine.set_replica_hosts(Vec::new(), now));
        }
        let (usage, _) = idle::sweep(self, document, |host| host.usage(name));
        let Some(engine) = self.loaded.get_mut(name).map(|loaded| loaded.machine.erased_mut()) else {
            return;
        };
        if usage.evicts() && engine.can_evict() {
            self.evicted.insert(
                name.to_owned(),
                EvictedDocument { state: engine.state_hash(), parked: engine.park_writer() },
            );
            self.loaded.remove(name);
        }
    }

    fn usage(&mut self, name: &str) -> Usage {
        let is_full = self.is_full();
        let loaded = self.loaded.get_mut(name).expect(IN_MEMORY);
        let engine = loaded.machine.erased();
        let peers = self.substreams.values().filter(|(_, document)| document == name).count();
        let activity = (engine.vector().len(), peers, loaded.open_count);
        if loaded.last_activity.0 != activity {
            loaded.last_activity = (activity, self.now.mono);
        }
        Usage {
            idle: self.now.mono - loaded.last_activity.1,
            evict_after: self.settings.rest_after,
            was_accessed: loaded.open_count > 0,
            was_used_once: false,
            has_handles: loaded.is_open || is_shared(&loaded.guard),
            has_peers: peers > 0,
            is_settled: peers > 0 && engine.is_settled(),
            is_stored: engine.is_stored_everywhere(),
            is_only_copy: false,
            has_pending_chunks: engine.has_pending_chunks(),
            is_full,
        }
    }

    /// Deletes a document. Returns whether this host had it.
    pub(super) fn delete(&mut self, name: &str) -> Result<bool, SimError> {
        Ok(self.is_up && run(deletions::delete(self, &(), name, |_, _| true))?)
    }
}

/// The commits.
impl<T: Wire> Host<T> {
    /// Queues a tombstone row for the next commit.
    pub(super) fn save(&mut self, key: Key) {
        self.unsaved.tombstones.insert(key, self.tombstones.row(&key));
        if self.is_clustered() { self.commit_soon(false) } else { self.commit_deletions() }
    }

    pub(super) fn commit_soon(&mut self, is_urgent: bool) {
        let max_delay_ms = if is_urgent { COMMIT_DELAY_MS.0 } else { COMMIT_DELAY_MS.1 };
        let latest = self.now.mono + Duration::from_millis(max_delay_ms);
        if self.is_clustered() && self.commit_at.is_none_or(|at| at > latest) {
            self.commit_at =
                Some(self.now.mono + Duration::from_millis(self.rng.random_range(1..=max_delay_ms)));
        }
    }

    pub(super) fn commit(&mut self) {
        self.respond_to_syncs();
        self.commit_deletions();
        if let Some(batch) = self.root.poll_roster()
            && self.is_clustered()
        {
            self.disk.store.commit(&batch).expect(NO_DISK_FAULTS);
            self.input_root(Machine::persisted);
        }
        for name in self.loaded.keys().cloned().collect::<Vec<_>>() {
            self.commit_document(&name);
        }
        self.commit_at = None;
        self.tasks.needs_review |= !self.tasks.review.is_confirmed;
        self.poll_soon();
    }

    pub(super) fn commit_deletions(&mut self) {
        let batch = std::mem::take(&mut self.unsaved);
        if !batch.tombstones.is_empty() {
            self.disk.store.commit_deletions(&batch).expect(NO_DISK_FAULTS);
        }
    }

    fn commit_document(&mut self, name: &str) {
        let mut store = self.disk.store.clone();
        if self.engine(name).is_some_and(|engine| engine.escrow().needs_id_registration()) {
            self.input(name, |engine, now| {
                inherit(engine, &mut store, (name, true), now).expect(NO_DISK_FAULTS)
            });
        }
        while let Some(engine) = self.loaded.get_mut(name).map(|loaded| loaded.machine.erased_mut())
            && let Some(mut batch) = engine.poll_persist()
        {
            while engine.extend_persist(&mut batch) {}
            let info = DocumentInfo::new(engine.hash_in_flight().unwrap_or(0), true);
            store.commit_documents(&[NamedBatch::new(name, info, batch)]).expect(NO_DISK_FAULTS);
            self.input(name, Machine::persisted);
        }
    }
}
