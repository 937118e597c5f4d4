//! One link of a simulated host. All decisions are those of the [`policy`].

use std::ops::RangeInclusive;
use std::time::Duration;

use crdt_core::codec::Wire;

use super::host::Host;
use crate::proto::policy::{self, Action, Port, RESUME_AFTER, RETRY_AFTER};
use crate::proto::residence::{Room, admit};
use crate::proto::tombstones::Tombstones;
use crate::proto::{Backlog, CloseReason, Digest, Key, Mux, Now, PeerId, Report, Terms, deletion, key_of};

pub(super) struct Link {
    pub(super) mux: Mux<PeerId>,
    pub(super) backlog: Backlog,
    /// Whether the peer has said that this host may only read.
    is_read_only: bool,
    resume_at: Option<Duration>,
    /// Documents to open again after a fault, and when.
    retries: Vec<(Duration, String)>,
}

pub(super) struct LinkPort<'a, T: Wire> {
    pub(super) host: &'a mut Host<T>,
    pub(super) to: usize,
    pub(super) now: Now,
}

impl Link {
    pub(super) fn new(dialled: bool, keeps_all: bool, max_frame: usize) -> Self {
        let mux = Mux::new(dialled, keeps_all, max_frame);
        Self { mux, backlog: Backlog::default(), is_read_only: false, resume_at: None, retries: Vec::new() }
    }
}

impl<T: Wire> LinkPort<'_, T> {
    pub(super) fn link(&mut self) -> &mut Link {
        self.host.links.get_mut(&self.to).expect("a port exists only for a link")
    }

    /// Processes a frame of the peer.
    pub(super) fn handle(&mut self, frame: &[u8]) {
        let now = self.now;
        match policy::handle(self, frame).expect("hosts keep the rules of a link") {
            Action::Nothing => {}
            Action::Attach(name, theirs) => self.attach(&name, theirs),
            Action::Deliver(peer, payload) => {
                let Some((_, name)) = self.host.substreams.get(&peer).cloned() else { return };
                let taken = self.host.input(&name, |machine| payload.deliver(machine, peer, now), now);
                assert!(matches!(taken, None | Some(Ok(()))), "a frame about {name} is refused: {taken:?}");
            }
            Action::Resume => _ = self.link().resume_at.get_or_insert(now.mono + RESUME_AFTER),
            Action::Retry(name, _) => self.link().retries.push((now.mono + RETRY_AFTER, name.to_string())),
            // All simulated hosts keep tombstones, and store them at once.
            Action::Sync(number) => self.link().mux.answer_sync(number),
            Action::Deletes(_) | Action::Members(_) | Action::Noted(_) => {}
            Action::Merge(theirs) => self.merge(&theirs),
        }
    }

    fn merge(&mut self, theirs: &Report) {
        let may_write = !self.host.readers.contains(&self.to);
        if may_write {
            let name = theirs.name.clone().or_else(|| self.name_of(&theirs.key));
            self.host
                .edit_tombstone(theirs.key, name.as_deref(), self.now, |ours| ours.absorb(&theirs.record));
        }
        deletion::received(self, theirs, may_write);
    }

    /// Runs the timers of the link.
    pub(super) fn tick(&mut self) {
        let now = self.now.mono;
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

    pub(super) fn track(&mut self, name: &str, news: u64) {
        let peer = self.link().mux.engine(name).copied();
        let connected = peer.zip(self.host.loaded.get(name));
        let measured =
            connected.and_then(|(peer, loaded)| loaded.machine.any().standing(peer, self.now.mono));
        policy::track(self, name, news, measured);
    }

    fn attach(&mut self, name: &str, theirs: Terms) {
        if !deletion::agrees(self, name, theirs) {
            return deletion::decline(self, name);
        }
        let (host, now) = (&mut *self.host, self.now);
        if !host.loaded.contains_key(name) {
            let room =
                Room { keeps_all: host.keeps_all, documents: host.keys.len(), is_full: host.is_full() };
            if let Err(reason) = admit(host.evicted.contains_key(name), room) {
                self.link().mux.close(name, reason);
                return;
            }
            host.load(name, now).expect("a disk without faults");
        }
        let peer = PeerId(host.next_peer);
        host.next_peer += 1;
        let Some(terms) = self.terms(name) else { return };
        self.link().is_read_only = theirs.is_read_only;
        if self.link().mux.begin(name, terms, peer) {
            self.host.substreams.insert(peer, (self.to, name.to_owned()));
            let other = format!("host-{}", self.to);
            self.host.input(name, |machine| policy::connect(machine, peer, &other, terms, now), now);
        }
    }

    /// Ends the substream of a document, as after a frame that the engine refuses.
    pub(super) fn refuse(&mut self, name: &str) -> bool {
        let Some(peer) = self.link().mux.release(name, CloseReason::Fault("a simulated fault")) else {
            return false;
        };
        self.host.disconnect(peer, self.now);
        true
    }
}

impl<T: Wire> Port for LinkPort<'_, T> {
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

    fn may_see(&self, _: &str) -> bool {
        true
    }

    fn now(&self) -> Duration {
        self.now.mono
    }

    fn wall_ms(&self) -> u64 {
        self.now.wall_ms
    }

    fn key_of(&self, name: &str) -> Key {
        key_of(&self.host.config.cluster, name)
    }

    fn name_of(&self, key: &Key) -> Option<String> {
        self.host.keys.get(key).cloned()
    }

    fn digests(&self, keys: RangeInclusive<Key>) -> Vec<Digest> {
        self.host.keys.range(keys).filter_map(|(key, name)| Some((*key, self.state_of(name)?))).collect()
    }

    fn terms(&self, name: &str) -> Option<Terms> {
        let loaded = self.host.loaded.get(name);
        let is_used = loaded.is_some_and(|loaded| loaded.is_open);
        let deletions = self.host.tombstones.record(&self.key_of(name)).deletions_hash();
        let terms =
            Terms { is_used, is_struct: true, is_read_only: self.host.readers.contains(&self.to), deletions };
        (loaded.is_some() || self.host.evicted.contains_key(name)).then_some(terms)
    }

    fn state_of(&self, name: &str) -> Option<u64> {
        let loaded = self.host.loaded.get(name).map(|loaded| loaded.machine.any().state_hash());
        loaded.or_else(|| self.host.evicted.get(name).map(|evicted| evicted.state))
    }

    fn loaded(&self) -> Vec<String> {
        self.host.loaded.keys().cloned().collect()
    }

    fn watch(&mut self, name: &str) {
        if let Some(loaded) = self.host.loaded.get_mut(name) {
            loaded.is_quiet = true;
        }
    }

    fn detach(&mut self, peer: PeerId) -> bool {
        self.host.disconnect(peer, self.now);
        self.host.readers.contains(&self.to) || self.link().is_read_only
    }

    fn confirm(&mut self, name: &str, _: u64) {
        self.host.track(name, self.now);
        let (key, now) = (self.key_of(name), self.now.mono);
        self.link().backlog.equal(&key, now);
    }
}
