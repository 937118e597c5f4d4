//! Implements `HostContext`, the view of a host and all its links on which `host::proto` decides.

use std::time::Duration;

use crdt_core::codec::Wire;

use super::disk::{CLUSTER, NO_DISK_FAULTS};
use super::host::{Host, host_name};
use crate::host::proto::deletion::{HEADER_KEY, Tombstones};
use crate::host::proto::multidoc::backlog::Backlog;
use crate::host::proto::replica_hosts::completeness::{Completeness, HISTORY_KEY, Startup};
use crate::host::proto::replica_hosts::context::{HostContext, LinkParts};
use crate::host::proto::tasks::moves::MoveTask;
use crate::proto::machine::Machine;
use crate::proto::membership::roster::stored::ReadinessMark;
use crate::proto::names::{Key, key_of};
use crate::proto::readiness::dials::DialStatus;
use crate::proto::readiness::origin::StoreOrigin;
use crate::proto::readiness::status_note::JoinBlocker;
use crate::proto::{Now, PeerId};

/// How long a host waits after startup for the first link to each configured peer.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

impl<T: Wire> Host<T> {
    /// Loads the tombstones, and determines whether the data on disk is known to be complete.
    pub(super) fn recover(&mut self) {
        let mut rows = self.disk.tombstone_rows();
        let history = rows.iter().position(|(key, _)| *key == HISTORY_KEY).map(|at| rows.swap_remove(at).1);
        let history = history.unwrap_or_default();
        self.tombstones = Tombstones::recover(rows, self.settings.keep_tombstones).expect(NO_DISK_FAULTS);
        let is_confirmed = self.disk.is_confirmed && !self.keys.is_empty();
        if is_confirmed {
            self.tombstones.host_record_mut().mark_complete();
        }
        let mark = self.root.readiness_mark();
        self.completeness = Completeness::new(Startup {
            name: &self.name,
            keeps_all: self.settings.keeps_all,
            decides_creations: self.settings.keeps_all,
            placement: self.settings.placement.clone(),
            history: Some(&history),
            origin: StoreOrigin {
                is_empty: self.keys.is_empty(),
                is_confirmed,
                is_copy: mark == Some(ReadinessMark::Complete) && !self.disk.is_confirmed,
                was_confirmed: self.tombstones.host_record().was_complete(),
                is_joining: self.tombstones.host_record().is_joining(),
                awaits_updates: false,
                mark,
                must_join: self.settings.is_replaced,
                has_peers: self.settings.peers.as_ref().is_some_and(|peers| !peers.is_empty()),
            },
            ..Startup::default()
        });
        self.moves = Some(MoveTask::new(history));
        self.root.set_complete(is_confirmed);
        if self.completeness.bootstrap.is_new() {
            self.root.set_readiness_mark(ReadinessMark::Waiting);
        }
        self.tasks.review.is_confirmed = is_confirmed;
    }
}

impl<T: Wire> HostContext for Host<T> {
    type Peer = PeerId;

    fn now(&self) -> Now {
        self.now
    }

    fn completeness<R>(&mut self, change: impl FnOnce(&mut Completeness) -> R) -> R {
        change(&mut self.completeness)
    }

    fn tombstones<R>(&mut self, change: impl FnOnce(&mut Tombstones) -> R) -> R {
        let result = change(&mut self.tombstones);
        if self.tombstones.take_header_change(self.settings.keeps_all) {
            self.save(HEADER_KEY);
        }
        result
    }

    fn root<R>(&self, read: impl FnOnce(&Machine) -> R) -> R {
        read(&self.root)
    }

    fn root_input(&mut self, input: impl FnOnce(&mut Machine, Now)) {
        self.input_root(input);
    }

    fn input<R>(&mut self, name: &str, input: impl FnOnce(&mut Machine, Now) -> R) -> Option<R> {
        Host::input(self, name, input)
    }

    fn each_link(&mut self, mut each: impl FnMut(LinkParts<'_, PeerId>)) {
        for link in self.links.values_mut() {
            each(LinkParts {
                id: link.peer.0,
                name: &link.name,
                mux: &mut link.mux,
                backlog: &mut link.backlog,
            });
        }
    }

    fn each_lost_link(&mut self, mut each: impl FnMut(&str, &mut Backlog)) {
        for (peer, backlog) in &mut self.disconnected {
            each(&host_name(*peer), backlog);
        }
    }

    fn open_substreams(&mut self, name: &str) {
        Host::open_substreams(self, name);
    }

    fn dialling(&self) -> DialStatus {
        let peers = self.settings.peers.as_deref().unwrap_or_default();
        let unreached =
            peers.iter().filter(|at| !self.links.contains_key(at) && !self.disconnected.contains_key(at));
        let awaits_addresses = self.completeness.bootstrap.is_new()
            && self.completeness.lacks_donor()
            && peers.iter().any(|at| !self.links.contains_key(at));
        DialStatus {
            unreached: unreached.copied().map(host_name).collect(),
            unlinked: self.disconnected.keys().copied().map(host_name).collect(),
            awaits_addresses,
            may_reach_addresses: false,
            blocker: if awaits_addresses { JoinBlocker::Address } else { JoinBlocker::None },
            lists_itself: false,
            awaits_root: false,
            awaits_peers: self.now.mono < HANDSHAKE_TIMEOUT && self.links.len() < peers.len(),
            is_rejected: self.tasks.is_rejected,
        }
    }

    fn may_write(&self, member: &str, _: &str) -> bool {
        self.settings.readers.iter().all(|reader| host_name(*reader) != member)
    }

    fn key_of(&self, name: &str) -> Key {
        key_of(CLUSTER, name)
    }

    fn name_of(&self, key: &Key) -> Option<String> {
        self.keys.get(key).cloned()
    }

    fn has(&self, name: &str) -> bool {
        self.loaded.contains_key(name) || self.evicted.contains_key(name)
    }

    fn state_hash_of(&self, name: &str) -> Option<u64> {
        self.engine(name).map(Machine::state_hash).or_else(|| Some(self.evicted.get(name)?.state))
    }

    fn document_count(&self) -> usize {
        self.keys.len()
    }
}
