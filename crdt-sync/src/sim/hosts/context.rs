//! Implements `HostContext`, the view of a host and all its links on which `proto` decides.

use std::time::Duration;

use crdt_core::codec::Wire;

use super::disk::{CLUSTER, FAULTLESS};
use super::host::{Host, name_of_host};
use crate::proto::digest::{Key, key_of};
use crate::proto::duties::moves::MoveTask;
use crate::proto::keepers::bootstrap::Origin;
use crate::proto::keepers::completeness::{Completeness, HISTORY, Start};
use crate::proto::keepers::context::{Dialling, HostContext, LinkParts};
use crate::proto::machine::Machine;
use crate::proto::multidoc::backlog::Backlog;
use crate::proto::tombstones::{HEAD, Tombstones};
use crate::proto::{Now, PeerId};

/// How long a host waits after startup for the first link to each configured peer.
pub(super) const HANDSHAKE: Duration = Duration::from_secs(5);

impl<T: Wire> Host<T> {
    /// Loads the tombstones, and determines whether the data on disk is known to be complete.
    pub(super) fn recover(&mut self) {
        let mut rows = self.disk.rows();
        let history = rows.iter().position(|(key, _)| *key == HISTORY).map(|at| rows.swap_remove(at).1);
        let history = history.unwrap_or_default();
        self.tombstones = Tombstones::recover(rows, self.settings.keep_tombstones).expect(FAULTLESS);
        let is_confirmed = self.disk.is_confirmed && !self.keys.is_empty();
        if is_confirmed {
            self.tombstones.host_record_mut().note_sure();
        }
        self.completeness = Completeness::new(Start {
            name: &self.name,
            keeps_all: self.settings.keeps_all,
            placement: self.settings.placement.clone(),
            history: Some(&history),
            origin: Origin {
                is_empty: self.keys.is_empty(),
                is_confirmed,
                was_sure: self.tombstones.host_record().was_sure(),
                is_joining: self.tombstones.host_record().is_joining(),
                must_join: self.settings.is_replaced,
            },
            ..Start::default()
        });
        self.moves = Some(MoveTask::new(history));
        self.root.set_sure(is_confirmed);
        self.duties.review.is_confirmed = is_confirmed;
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
        if self.tombstones.take_head_change(self.settings.keeps_all) {
            self.save(HEAD);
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
        for (peer, backlog) in &mut self.absent {
            each(&name_of_host(*peer), backlog);
        }
    }

    fn offer(&mut self, name: &str) {
        Host::offer(self, name);
    }

    fn dialling(&self) -> Dialling {
        let peers = self.settings.peers.as_deref().unwrap_or_default();
        let unreached =
            peers.iter().filter(|at| !self.links.contains_key(at) && !self.absent.contains_key(at));
        Dialling {
            unreached: unreached.copied().map(name_of_host).collect(),
            unlinked: self.absent.keys().copied().map(name_of_host).collect(),
            awaits_peers: self.now.mono < HANDSHAKE && self.links.len() < peers.len(),
            is_rejected: self.duties.is_rejected,
        }
    }

    fn may_write(&self, member: &str, _: &str) -> bool {
        self.settings.readers.iter().all(|reader| name_of_host(*reader) != member)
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

    fn state_of(&self, name: &str) -> Option<u64> {
        self.engine(name).map(Machine::state_hash).or_else(|| Some(self.evicted.get(name)?.state))
    }

    fn document_count(&self) -> usize {
        self.keys.len()
    }
}
