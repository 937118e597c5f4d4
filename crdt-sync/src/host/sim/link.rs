//! One link of a simulated host. The [`policy`] module makes all decisions.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::Duration;

use crdt_core::codec::Wire;

use super::disk::CLUSTER;
use super::effects::run;
use super::host::{Host, host_name};
use crate::host::proto::deletion::Tombstones;
use crate::host::proto::digest::Digest;
use crate::host::proto::multidoc::backlog::Backlog;
use crate::host::proto::multidoc::deletion;
use crate::host::proto::multidoc::mux::{CloseReason, Mux, SubstreamParams};
use crate::host::proto::multidoc::output::take_turn;
use crate::host::proto::multidoc::policy::{self, Action, LinkContext, Metadata, RESUME_AFTER, RETRY_AFTER};
use crate::host::proto::replica_hosts::context::HostContext;
use crate::host::proto::tasks::effects::HostEffects;
use crate::host::proto::tasks::links::apply_metadata;
use crate::proto::machine::Machine;
use crate::proto::names::{Key, key_of};
use crate::proto::{Now, PeerError, PeerId};

/// The channels of a link. Membership frames and document frames can overtake each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stream {
    Roster,
    Datagram,
    Documents,
}

pub(super) struct Link {
    /// The name of the peer.
    pub(crate) name: String,
    /// The id of the peer in the root engine.
    pub(crate) peer: PeerId,
    pub(super) is_root_ready: bool,
    pub(super) mux: Mux<PeerId>,
    pub(super) backlog: Backlog,
    /// Frames that an engine has produced, waiting to be sent.
    outbox: VecDeque<(Stream, Vec<u8>)>,
    /// The number of a *sync* request whose response waits for the next commit.
    pub(super) pending_sync: Option<u64>,
    /// Whether the peer has restricted this host to read-only access.
    is_read_only: bool,
    resume_at: Option<Duration>,
    /// The documents to reopen after an error, each with its retry time.
    retries: Vec<(Duration, String)>,
}

pub(super) struct HostLink<'a, T: Wire> {
    pub(super) host: &'a mut Host<T>,
    pub(super) to: usize,
}

impl<T: Wire> Host<T> {
    pub(super) fn on_connected(&mut self, to: usize, dialled: bool) {
        let name = host_name(to);
        let peer = self.new_peer();
        let mut backlog = self.disconnected.remove(&to).unwrap_or_default();
        backlog.restart();
        let link = Link {
            name: name.clone(),
            peer,
            is_root_ready: false,
            mux: Mux::new(dialled, self.settings.keeps_all, self.config.max_frame),
            backlog,
            outbox: VecDeque::new(),
            pending_sync: None,
            is_read_only: false,
            resume_at: None,
            retries: Vec::new(),
        };
        let activity = link.mux.activity.clone();
        self.links.insert(to, link);
        if self.is_clustered() {
            self.input_root(|root, now| {
                root.connected(peer, &name, now);
                root.measure_link(peer, activity);
            });
            self.review();
        }
    }

    pub(super) fn on_disconnected(&mut self, to: usize) {
        let Some(mut link) = self.links.remove(&to) else { return };
        for peer in link.mux.reset() {
            self.disconnect(peer);
        }
        if self.is_clustered() {
            self.input_root(|root, now| root.disconnected(link.peer, now));
            self.disconnected.insert(to, link.backlog);
            self.tasks.needs_review = true;
            self.poll_soon();
        }
    }

    /// Returns the next frame for another host.
    pub(super) fn next_frame(&mut self, to: usize, budget: usize) -> Option<(Stream, Vec<u8>)> {
        let now = self.now;
        loop {
            let link = self.links.get_mut(&to)?;
            if let Some(frame) = link.outbox.pop_front() {
                link.mux.activity.sent.add(frame.1.len(), || now.mono);
                return Some(frame);
            }
            if std::mem::take(&mut link.is_root_ready) {
                let frames = std::iter::from_fn(|| self.root.poll_transmit(link.peer, budget, now));
                link.outbox.extend(frames.map(|frame| (Stream::Roster, frame)));
                if let Some(datagram) = self.root.poll_datagram(link.peer, now) {
                    link.outbox.push_back((Stream::Datagram, datagram));
                }
                self.root_due = self.root.poll_timeout();
                continue;
            }
            let mut frames = VecDeque::new();
            let has_turn = take_turn(&mut self.link_context(to), budget, |frame| {
                frames.push_back((Stream::Documents, frame));
            });
            if !has_turn {
                return None;
            }
            self.link_context(to).link().outbox = frames;
        }
    }

    fn disconnect(&mut self, peer: PeerId) {
        if let Some((_, name)) = self.substreams.remove(&peer) {
            self.input(&name, |machine, now| machine.disconnected(peer, now));
        }
    }

    fn new_peer(&mut self) -> PeerId {
        self.next_peer += 1;
        PeerId(self.next_peer)
    }
}

impl<T: Wire> HostLink<'_, T> {
    pub(super) fn link(&mut self) -> &mut Link {
        self.host.links.get_mut(&self.to).expect("a context exists only for a link")
    }

    /// Returns whether this host's placement assigns a name to the peer.
    pub(super) fn peer_holds(&self, name: &str) -> bool {
        self.host.settings.placement.holds(&self.host.links[&self.to].name, name)
    }

    /// Processes a frame of the peer.
    pub(super) fn handle(&mut self, stream: Stream, frame: &[u8]) {
        let peer = self.link().peer;
        let now = self.now();
        self.link().mux.activity.received.add(frame.len(), || now);
        let result = match stream {
            Stream::Roster => self.host.input_root(|root, now| root.handle_frame(peer, frame, now)),
            Stream::Datagram => self.host.input_root(|root, now| root.handle_datagram(peer, frame, now)),
            Stream::Documents => policy::handle(self, frame).and_then(|action| self.perform(action)),
        };
        if let Err(PeerError::OutdatedStore { is_ours }) = result {
            self.host.outdated = Some(if is_ours { self.host.settings.index } else { self.to });
            return self.host.closed.push(self.to);
        }
        assert!(result.is_ok(), "{} refuses a frame of host {}: {result:?}", self.host.name, self.to);
        self.host.tasks.needs_review |= stream != Stream::Datagram;
        self.host.poll_soon();
    }

    fn perform(&mut self, action: Action<'_, PeerId>) -> Result<(), PeerError> {
        let now = self.host.now.mono;
        match action {
            Action::Nothing => {}
            Action::Attach(name, remote_params) => self.attach(&name, remote_params),
            Action::Deliver(peer, payload) => {
                let Some((_, name)) = self.host.substreams.get(&peer).cloned() else { return Ok(()) };
                self.host.confirmations += u64::from(payload.is_confirmation());
                let result = self.host.input(&name, |machine, now| payload.deliver(machine, peer, now));
                assert!(matches!(result, None | Some(Ok(()))), "a frame about {name} is refused: {result:?}");
            }
            Action::Resume => _ = self.link().resume_at.get_or_insert(now + RESUME_AFTER),
            Action::Retry(name, _) => self.link().retries.push((now + RETRY_AFTER, name.to_string())),
            Action::Request(..) | Action::Response(..) => unreachable!("simulated hosts run no program"),
            Action::Sync(number) => self.host.sync(self.to, number),
            Action::Apply(Metadata::Horizon(_) | Metadata::Members(_) | Metadata::Note(_))
                if !self.host.is_clustered() => {}
            Action::Apply(news) => run(apply_metadata(self.host, &self.to, &news))?,
        }
        Ok(())
    }

    /// Runs the timers of the link.
    pub(super) fn tick(&mut self) {
        let now = self.host.now.mono;
        let link = self.link();
        if link.resume_at.take_if(|at| *at <= now).is_some() {
            link.mux.resume();
        }
        let due: Vec<_> = link.retries.extract_if(.., |(at, _)| *at <= now).collect();
        for (_, name) in due {
            policy::open(self, &name);
        }
        policy::tick(self);
    }

    pub(super) fn track(&mut self, name: &str, new_updates: u64) {
        let peer = self.link().mux.engine(name).copied();
        let measured = peer.and_then(|peer| self.host.engine(name)?.sync_status(peer, self.host.now.mono));
        if let Some(peer) = peer {
            self.track_store(name, peer);
        }
        policy::track(self, name, new_updates, measured);
    }

    /// Records whether the peer has stored a document durably.
    fn track_store(&mut self, name: &str, peer: PeerId) {
        if let Some(is_stored) =
            self.host.engine(name).and_then(|engine| engine.has_stored(peer, engine.vector()))
        {
            let key = self.key_of(name);
            self.link().backlog.set_stored(key, is_stored);
        }
    }

    fn attach(&mut self, name: &str, remote_params: SubstreamParams) {
        let host = &*self.host;
        let key = self.key_of(name);
        let link = &host.links[&self.to];
        if !host.completeness.allows_substream(&link.name, &link.mux.notes, name, host.has(name)) {
            let now = host.now.mono;
            self.link().backlog.forget(&key, now);
            self.link().mux.close(name, CloseReason::Absent);
            return;
        }
        if !deletion::has_same_deletions(self, name, remote_params) {
            return deletion::decline(self, name);
        }
        if let Err(reason) = run(self.host.find_or_load(name)) {
            self.link().mux.close(name, reason);
            return;
        }
        let peer = self.host.new_peer();
        let Some(params) = self.local_params(name) else { return };
        self.link().is_read_only = remote_params.is_read_only;
        if self.link().mux.begin(name, params, peer) {
            self.host.substreams.insert(peer, (self.to, name.to_owned()));
            deletion::on_substream_open(self, name);
            let peer_name = self.link().name.clone();
            let connect = policy::connect(self, name, (peer, &peer_name), params);
            let has_same_role = self.link().mux.peer_keeps_all() == Some(self.host.settings.keeps_all);
            let takes_share = has_same_role && self.peer_holds(name);
            self.host.input(name, |machine, now| {
                connect(machine, now);
                if !takes_share {
                    machine.escrow_mut().withhold_share(peer);
                }
            });
        }
    }

    /// Returns this side's terms for a substream, whether or not the name is placed on the peer.
    fn local_params(&self, name: &str) -> Option<SubstreamParams> {
        let is_used = self.host.is_open(name);
        let deletions = self.host.tombstones.record(&self.key_of(name)).deletions_hash();
        let is_read_only = self.host.settings.readers.contains(&self.to);
        self.host.has(name).then_some(SubstreamParams { is_used, is_struct: true, is_read_only, deletions })
    }

    /// Returns the state hash for anti-entropy. It is inverted until the state is durable, because a peer treats an
    /// equal hash as proof of a stored copy.
    fn compared_hash(&self, name: &str) -> Option<u64> {
        match self.host.engine(name) {
            Some(engine) if !engine.is_stored() => Some(!engine.state_hash()),
            _ => self.state_hash_of(name),
        }
    }

    /// Closes the substream of a document, as if the engine had rejected a frame.
    pub(super) fn reject(&mut self, name: &str) -> bool {
        let reason = CloseReason::Fault("a simulated fault");
        let Some(peer) = self.link().mux.release(name, reason) else { return false };
        self.host.disconnect(peer);
        true
    }
}

impl<T: Wire> LinkContext for HostLink<'_, T> {
    type Peer = PeerId;

    fn mux<R>(&mut self, change: impl FnOnce(&mut Mux<PeerId>) -> R) -> R {
        change(&mut self.link().mux)
    }

    fn backlog<R>(&mut self, change: impl FnOnce(&mut Backlog) -> R) -> R {
        change(&mut self.link().backlog)
    }

    fn tombstones<R>(&self, read: impl FnOnce(&Tombstones) -> R) -> R {
        read(&self.host.tombstones)
    }

    fn may_see(&self, name: &str) -> bool {
        self.peer_holds(name)
    }

    fn any_other(&mut self, name: &str, test: impl Fn(&Mux<Self::Peer>, &Backlog) -> bool) -> bool {
        let mut others = self.host.links.iter().filter(|(to, _)| **to != self.to).map(|(_, link)| link);
        others.any(|link| {
            self.host.settings.placement.holds(&link.name, name) && test(&link.mux, &link.backlog)
        })
    }

    fn now(&self) -> Duration {
        self.host.now.mono
    }

    fn wall_ms(&self) -> u64 {
        self.host.now.wall_ms
    }

    fn key_of(&self, name: &str) -> Key {
        key_of(CLUSTER, name)
    }

    fn name_of(&self, key: &Key) -> Option<String> {
        self.host.keys.get(key).cloned()
    }

    fn digests(&self, keys: RangeInclusive<Key>) -> Vec<Digest> {
        let visible = self.host.keys.range(keys).filter(|(_, name)| self.may_see(name));
        visible.filter_map(|(key, name)| Some((*key, self.compared_hash(name)?))).collect()
    }

    fn params(&self, name: &str) -> Option<SubstreamParams> {
        let params = self.local_params(name)?;
        self.may_see(name).then_some(params)
    }

    fn state_hash_of(&self, name: &str) -> Option<u64> {
        self.host.state_hash_of(name)
    }

    fn loaded(&self) -> Vec<String> {
        self.host.loaded.keys().cloned().collect()
    }

    fn watch(&mut self, name: &str) {
        if let Some(loaded) = self.host.loaded.get_mut(name) {
            loaded.is_quiet = true;
        }
    }

    fn output<R>(
        &mut self,
        peer: &PeerId,
        take: impl FnOnce(&mut Machine, PeerId, Now) -> Option<R>,
    ) -> Option<R> {
        let loaded = self.host.loaded.get_mut(&self.host.substreams.get(peer)?.1)?;
        let output = take(loaded.machine.erased_mut(), *peer, self.host.now);
        loaded.due = loaded.machine.erased().poll_timeout();
        output
    }

    fn detach(&mut self, peer: PeerId) -> bool {
        if let Some((_, name)) = self.host.substreams.get(&peer).cloned() {
            self.track_store(&name, peer);
        }
        self.host.disconnect(peer);
        self.host.settings.readers.contains(&self.to) || self.link().is_read_only
    }

    fn review_host(&mut self) {
        if self.host.is_clustered() {
            self.host.review();
        }
    }

    fn confirm(&mut self, name: &str, state: u64) {
        self.host.track(name);
        if self.host.engine(name).is_none_or(|engine| engine.state_hash() == state) {
            let key = self.key_of(name);
            let now = self.host.now.mono;
            self.link().backlog.mark_equal(&key, now);
        }
    }
}
