//! One simulated host: its documents in memory, those at rest, its disk and its conversations.

use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::Doc;
use crdt_core::codec::Wire;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use crate::proto::{
    CloseReason, Config, Digest, Event, Machine, Mux, MuxEvent, Next, Now, ParkedWriter, PeerId, Range,
    RecoverError, Terms, Typed, UpdateError, Written, compare, in_frame, key_of, plan,
};
use crate::store::{DocumentInfo, FaultyStore, NamedBatch, Store, inherit};

/// The size of a frame if the engine can choose it.
const FRAME: usize = 1_200;
/// How long a document that a program uses may be silent before its conversations end.
const QUIET: Duration = Duration::from_secs(5);
/// The same for a document that was only compared.
const COMPARED_IDLE: Duration = Duration::from_secs(1);

pub(super) struct Host<T: Wire> {
    name: String,
    keeps_all: bool,
    pub(super) is_up: bool,
    config: Config,
    rng: ChaCha12Rng,
    awake: BTreeMap<String, Loaded<T>>,
    resting: BTreeMap<String, Evicted>,
    disk: FaultyStore,
    /// The names of retired hosts.
    pub(super) retired: Vec<String>,
    /// The conversations with each linked host.
    muxes: BTreeMap<usize, Mux<PeerId>>,
    /// The link and the document of each engine's peer.
    substreams: BTreeMap<PeerId, (usize, String)>,
    next_peer: u64,
}

struct Loaded<T: Wire> {
    machine: Machine<Typed<T>>,
    is_open: bool,
    /// Whether the next change opens conversations.
    is_quiet: bool,
    /// The next timer of the engine.
    due: Option<Duration>,
    /// The number of updates and peers, and since when they are the same.
    active: ((u64, usize), Duration),
}

struct Evicted {
    state: u64,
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
            awake: BTreeMap::new(),
            resting: BTreeMap::new(),
            disk: FaultyStore::default(),
            retired: Vec::new(),
            muxes: BTreeMap::new(),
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
        fresh.resting =
            names.map(|name| (name, Evicted { state: fresh.rng.random(), parked: None })).collect();
        fresh.disk = disk;
        *self = fresh;
    }

    pub(super) fn linked(&mut self, to: usize, dialled: bool) {
        self.muxes.insert(to, Mux::new(dialled, self.keeps_all, self.config.max_frame));
    }

    pub(super) fn unlinked(&mut self, to: usize, now: Now) {
        let Some(mut mux) = self.muxes.remove(&to) else { return };
        mux.unlinked().into_iter().for_each(|peer| self.disconnect(peer, now));
    }

    fn disconnect(&mut self, peer: PeerId, now: Now) {
        if let Some((_, name)) = self.substreams.remove(&peer) {
            self.input(&name, |machine| machine.disconnected(peer, now), now);
        }
    }

    pub(super) fn open(&mut self, name: &str, now: Now) -> Result<(), RecoverError> {
        self.load(name, now)?;
        let Some(awake) = self.awake.get_mut(name) else { return Ok(()) };
        if !std::mem::replace(&mut awake.is_open, true) {
            self.each_link(|host, to| host.substream(to, name));
        }
        Ok(())
    }

    pub(super) fn close(&mut self, name: &str) {
        if let Some(awake) = self.awake.get_mut(name) {
            awake.is_open = false;
        }
    }

    pub(super) fn write<R>(
        &mut self,
        name: &str,
        now: Now,
        edit: impl FnOnce(T::Editor<'_>) -> R,
    ) -> Result<Written<R>, super::SimError> {
        self.open(name, now)?;
        let awake = self.awake.get_mut(name).ok_or(UpdateError::Frozen)?;
        let written = awake.machine.update(now, None, edit)?;
        self.input(name, |_| {}, now);
        Ok(written)
    }

    pub(super) fn doc(&self, name: &str) -> Option<&Doc<T>> {
        self.awake.get(name).map(|awake| awake.machine.doc())
    }

    pub(super) fn names(&self) -> Vec<&str> {
        let mut names: Vec<&str> = self.awake.keys().chain(self.resting.keys()).map(String::as_str).collect();
        names.sort_unstable();
        names
    }

    pub(super) fn awake(&self) -> usize {
        self.awake.len()
    }

    /// Moves a document into memory. It is empty if the disk does not have it.
    fn load(&mut self, name: &str, now: Now) -> Result<(), RecoverError> {
        if self.awake.contains_key(name) {
            return Ok(());
        }
        let mut machine = Machine::<Typed<T>>::new(self.config.clone(), self.rng.random(), now)?;
        let engine = machine.any_mut();
        let (stored, members) = (self.disk.load_document(name), self.disk.document_members(name));
        engine.recover_from(now, stored.unwrap_or_default())?;
        engine.keep_roster(&self.name, &members.unwrap_or_default(), false, now)?;
        let parked = self.resting.remove(name).and_then(|resting| resting.parked);
        if !parked.is_some_and(|parked| engine.resume(parked)) {
            inherit(engine, &mut self.disk, (name, true), now).expect("a disk without faults");
        }
        let awake = Loaded { machine, is_open: false, is_quiet: true, due: None, active: ((0, 0), now.mono) };
        self.awake.insert(name.to_owned(), awake);
        Ok(())
    }

    /// Passes an input to an engine, and performs the actions that it requests.
    fn input<R>(&mut self, name: &str, input: impl FnOnce(&mut Machine) -> R, now: Now) -> Option<R> {
        let awake = self.awake.get_mut(name)?;
        let machine = awake.machine.any_mut();
        let result = input(machine);
        let mut is_changed = false;
        while let Some(event) = machine.poll_event() {
            is_changed |= matches!(event, Event::Applied { .. } | Event::WalkMerged { .. });
        }
        is_changed |= machine.take_lack_of_peers();
        let missing = machine.take_missing();
        awake.due = machine.poll_timeout();
        let refused: Vec<_> = std::iter::from_fn(|| machine.poll_refused()).collect();
        assert!(refused.is_empty(), "{} refuses {refused:?}", self.name);
        for peer in machine.ready(now) {
            let Some((to, name)) = self.substreams.get(&peer) else { continue };
            self.muxes.get_mut(to).into_iter().for_each(|mux| mux.wake(name));
        }
        let is_linked = |missing: &String| self.muxes.keys().any(|to| format!("host-{to}") == *missing);
        let seeks_members = !missing.is_empty() && missing.iter().all(is_linked);
        if is_changed && std::mem::take(&mut awake.is_quiet) || seeks_members {
            self.each_link(|host, to| host.tell_change(to, name));
        }
        Some(result)
    }

    fn each_link(&mut self, mut each: impl FnMut(&mut Self, usize)) {
        let links: Vec<usize> = self.muxes.keys().copied().collect();
        links.into_iter().for_each(|to| each(self, to));
    }

    fn terms(&self, name: &str) -> Option<Terms> {
        let is_used = self.awake.get(name).is_some_and(|awake| awake.is_open);
        let is_held = self.awake.contains_key(name) || self.resting.contains_key(name);
        is_held.then_some(Terms { is_used, is_struct: true, is_read_only: false })
    }

    fn substream(&mut self, to: usize, name: &str) {
        if let (Some(terms), Some(mux)) = (self.terms(name), self.muxes.get_mut(&to)) {
            mux.open(name, terms);
        }
    }

    fn tell_change(&mut self, to: usize, name: &str) {
        if let (Some(terms), Some(mux)) = (self.terms(name), self.muxes.get_mut(&to)) {
            mux.changed(name, terms);
        }
    }

    fn digests(&self) -> Vec<Digest> {
        let key = |name: &str| key_of(&self.config.cluster, name);
        let awake = self.awake.iter().map(|(name, awake)| (key(name), awake.machine.any().state_hash()));
        let mut digests: Vec<Digest> =
            awake.chain(self.resting.iter().map(|(name, resting)| (key(name), resting.state))).collect();
        digests.sort_unstable();
        digests
    }

    fn state_of(&self, name: &str) -> Option<u64> {
        let awake = self.awake.get(name).map(|awake| awake.machine.any().state_hash());
        awake.or_else(|| self.resting.get(name).map(|resting| resting.state))
    }

    /// Processes a frame of another host.
    pub(super) fn handle(&mut self, from: usize, frame: &[u8], now: Now) {
        let Some(mux) = self.muxes.get_mut(&from) else { return };
        match mux.handle(frame).expect("hosts keep the rules of a link") {
            MuxEvent::Nothing => {}
            MuxEvent::Greeted => self.greet(from),
            MuxEvent::Ranges(ranges) => {
                let answers = compare(&self.digests(), &ranges);
                self.muxes.get_mut(&from).into_iter().for_each(|mux| mux.answer(answers.clone()));
            }
            MuxEvent::Digests(range, digests) => self.handle_digests(from, range, &digests),
            MuxEvent::Want(keys) => {
                let names: Vec<String> = self.names().into_iter().map(str::to_owned).collect();
                for name in &names {
                    if keys.contains(&key_of(&self.config.cluster, name)) {
                        self.substream(from, name);
                    }
                }
            }
            MuxEvent::Asked(name, _) => self.begin(from, &name, now),
            MuxEvent::Frame(peer, bytes) => {
                self.pass(peer, |machine| machine.handle_frame(peer, bytes, now), now)
            }
            MuxEvent::Long(peer, bytes) => {
                self.pass(peer, |machine| machine.handle_frame(peer, &bytes, now), now)
            }
            MuxEvent::Datagram(peer, bytes) => {
                self.pass(peer, |machine| machine.handle_datagram(peer, bytes, now), now);
            }
            MuxEvent::Ended(name, peer, reason) => {
                peer.into_iter().for_each(|peer| self.disconnect(peer, now));
                self.answer(from, &name, reason);
            }
        }
    }

    fn pass<E: std::fmt::Debug>(
        &mut self,
        peer: PeerId,
        input: impl FnOnce(&mut Machine) -> Result<(), E>,
        now: Now,
    ) {
        let Some((_, name)) = self.substreams.get(&peer).cloned() else { return };
        let taken = self.input(&name, input, now);
        assert!(
            matches!(taken, None | Some(Ok(()))),
            "{} refuses a frame about {name}: {taken:?}",
            self.name
        );
    }

    fn greet(&mut self, to: usize) {
        let digests = self.digests();
        let Some(mux) = self.muxes.get_mut(&to) else { return };
        if !self.keeps_all {
            mux.tell(&digests);
        } else if mux.has_dialled() && mux.peer_keeps_all() == Some(true) {
            mux.compare(Range::ALL.hash(&digests));
        }
        let open = self.awake.iter().filter(|(_, awake)| awake.is_open).map(|(name, _)| name.clone());
        open.collect::<Vec<_>>().iter().for_each(|name| self.substream(to, name));
    }

    fn handle_digests(&mut self, from: usize, range: Option<Range>, theirs: &[Digest]) {
        let plan = plan(&self.digests(), range, theirs);
        let names: Vec<String> = self.names().into_iter().map(str::to_owned).collect();
        for name in &names {
            let key = key_of(&self.config.cluster, name);
            let is_open = plan.open.contains(&key);
            if is_open || plan.same.contains(&key) {
                self.muxes.get_mut(&from).into_iter().for_each(|mux| mux.shares(name));
            }
            if is_open {
                self.substream(from, name);
            }
        }
        if self.keeps_all && !plan.missing.is_empty() {
            self.muxes.get_mut(&from).into_iter().for_each(|mux| mux.want(&plan.missing));
        }
    }

    fn begin(&mut self, from: usize, name: &str, now: Now) {
        let is_held = self.terms(name).is_some() || self.keeps_all;
        let is_loaded = is_held && self.load(name, now).is_ok();
        let (Some(terms), Some(mux)) = (self.terms(name), self.muxes.get_mut(&from)) else {
            self.muxes.get_mut(&from).into_iter().for_each(|mux| _ = mux.close(name, CloseReason::Absent));
            return;
        };
        assert!(is_loaded, "{} cannot load {name}", self.name);
        let peer = PeerId(self.next_peer);
        self.next_peer += 1;
        if mux.begin(name, terms, peer) {
            self.substreams.insert(peer, (from, name.to_owned()));
            let other = format!("host-{from}");
            self.input(name, |machine| machine.connected(peer, &other, now), now);
        }
    }

    fn answer(&mut self, from: usize, name: &str, reason: CloseReason<'_>) {
        let state = self.state_of(name);
        let Some(mux) = self.muxes.get_mut(&from) else { return };
        mux.ended(name, state.map_or(CloseReason::Absent, CloseReason::Idle));
        match (state, reason) {
            (Some(state), CloseReason::Idle(theirs)) if theirs != state => self.substream(from, name),
            _ => self.awake.get_mut(name).into_iter().for_each(|awake| awake.is_quiet = true),
        }
    }

    /// Returns the frames that this host sends to another one now.
    pub(super) fn frames(&mut self, to: usize, now: Now) -> Vec<Vec<u8>> {
        let mut frames = Vec::new();
        while let Some(next) = self.muxes.get_mut(&to).and_then(Mux::next) {
            match next {
                Next::Frame(frame) => frames.push(frame),
                Next::Engine(number, peer) => {
                    let Some((_, name)) = self.substreams.get(&peer) else { continue };
                    let Some(awake) = self.awake.get_mut(name) else { continue };
                    let machine = awake.machine.any_mut();
                    while let Some(frame) = machine.poll_transmit(peer, FRAME, now) {
                        frames.push(in_frame(number, &frame, false));
                    }
                    let datagram = machine.poll_datagram(peer, now);
                    awake.due = machine.poll_timeout();
                    frames.extend(datagram.map(|datagram| in_frame(number, &datagram, true)));
                }
            }
        }
        frames
    }

    /// Returns the next time at which an engine needs a call.
    pub(super) fn due(&self) -> Option<Duration> {
        self.awake.values().filter_map(|awake| awake.due).min()
    }

    pub(super) fn timeout(&mut self, now: Now) {
        let is_due = |awake: &Loaded<T>| awake.due.is_some_and(|due| due <= now.mono);
        let due: Vec<String> =
            self.awake.iter().filter(|(_, awake)| is_due(awake)).map(|(name, _)| name.clone()).collect();
        for name in due {
            self.input(&name, |machine| machine.handle_timeout(now), now);
        }
    }

    /// Writes all documents to the disk, ends silent conversations, and moves unused documents out of memory.
    pub(super) fn sweep(&mut self, now: Now) {
        let names: Vec<String> = self.awake.keys().cloned().collect();
        for name in names {
            self.save(&name, now);
            self.evict_if_idle(&name, now);
        }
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
        if self.awake.get(name).is_some_and(|awake| awake.machine.any().lacks_retired(&retired)) {
            self.input(name, |machine| machine.retire_all(&retired, now), now);
        }
        let Some(awake) = self.awake.get_mut(name) else { return };
        let peers = self.substreams.values().filter(|(_, of)| of == name).count();
        let activity = (awake.machine.any().vector().len(), peers);
        if awake.active.0 != activity {
            awake.active = (activity, now.mono);
        }
        let idle = now.mono - awake.active.1;
        let (state, is_settled) = (awake.machine.any().state_hash(), awake.machine.any().is_settled());
        for mux in self.muxes.values_mut().filter(|_| peers > 0 && is_settled) {
            let patience = if mux.is_used(name) { QUIET } else { COMPARED_IDLE };
            if idle >= patience && mux.close(name, CloseReason::Idle(state)) {
                awake.is_quiet = true;
            }
        }
        if peers == 0 && !awake.is_open && awake.machine.any().can_evict() {
            let parked = awake.machine.any_mut().park_writer();
            self.resting.insert(name.to_owned(), Evicted { state, parked });
            self.awake.remove(name);
        }
    }
}
