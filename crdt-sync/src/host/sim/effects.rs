//! Implements `HostEffects`: the memory and disk operations that the background tasks in `host::proto` request.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use crdt_core::Doc;
use crdt_core::codec::{Limits, Wire};

use super::cluster::HostEvent;
use super::disk::NO_DISK_FAULTS;
use super::host::{Host, host_name};
use crate::host::proto::multidoc::backlog::Backlog;
use crate::host::proto::multidoc::eviction::{Capacity, admit};
use crate::host::proto::multidoc::mux::CloseReason;
use crate::host::proto::multidoc::policy::LinkContext;
use crate::host::proto::replica_hosts::completeness::HISTORY_KEY;
use crate::host::proto::replica_hosts::context::HostContext;
use crate::host::proto::replica_hosts::lookup::is_awaited;
use crate::host::proto::tasks::effects::{HostEffects, Outcome};
use crate::proto::machine::Machine;
use crate::proto::membership::name_set::NameSet;
use crate::proto::names::Key;
use crate::proto::{Now, Placement, Token, drain};
use crate::sim::error::SimError;
use crate::store::Store;

pub(super) const IN_MEMORY: &str = "a document in use stays in memory";

/// Runs one step of a background task to completion. Simulated effects never suspend, so one poll is enough.
pub(super) fn run<R>(task: impl Future<Output = R>) -> R {
    match std::pin::pin!(task).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => unreachable!("no simulated effect waits"),
    }
}

/// Returns whether anything other than the host and the caller holds the document's guard.
pub(super) fn is_shared(document: &Arc<str>) -> bool {
    Arc::strong_count(document) > 2
}

impl<T: Wire> HostEffects for Host<T> {
    type Document = Arc<str>;
    type Link = usize;
    type Lock = ();
    type Error = SimError;

    fn is_stopping(&self) -> bool {
        self.tasks.is_stopping
    }

    fn report(&mut self, outcome: Outcome<'_, SimError>) {
        let host = self.settings.index;
        match outcome {
            Outcome::Expired((name, had_document)) => {
                let removed = if had_document { self.removed.take() } else { None };
                let bytes = removed.and_then(|loaded| loaded.machine.doc().encode().ok());
                let doc =
                    bytes.and_then(|bytes| Doc::decode(&bytes, &Limits::TRUSTED).ok()).unwrap_or_default();
                let stamp = self.tombstones.record(&self.key_of(name)).latest();
                let name = name.to_owned();
                self.events.push(HostEvent::Expired { host, name, doc: Box::new(doc), stamp });
            }
            Outcome::Purged => self.events.push(HostEvent::Purged { host }),
            Outcome::NotLoaded(name, error) => unreachable!("{NO_DISK_FAULTS} has lost {name}: {error}"),
            Outcome::Leaving(..) => {}
        }
    }

    async fn lock(&self) {}

    fn retired(&self) -> Arc<NameSet> {
        Arc::new(self.settings.retired.clone())
    }

    fn may_see(&self, peer: &str, name: &str) -> bool {
        self.settings.placement.holds(peer, name)
    }

    fn may_delete(&self, peer: &str, name: Option<&str>) -> bool {
        self.may_write(peer, name.unwrap_or_default())
    }

    fn links(&self) -> Vec<usize> {
        self.links.keys().copied().collect()
    }

    fn peer<'a>(&'a self, link: &'a usize) -> &'a String {
        &self.links[link].name
    }

    fn link_context<'a>(&'a mut self, link: &'a usize) -> impl LinkContext {
        Host::link_context(self, *link)
    }

    fn each_disconnected(&mut self, mut each: impl FnMut(&Self, &String, &mut Backlog)) {
        let mut absent = std::mem::take(&mut self.disconnected);
        for (peer, backlog) in &mut absent {
            each(self, &host_name(*peer), backlog);
        }
        self.disconnected = absent;
    }

    fn names(&self) -> Vec<String> {
        self.keys.values().cloned().collect()
    }

    fn loaded(&self) -> Vec<Arc<str>> {
        self.loaded.values().map(|loaded| loaded.guard.clone()).collect()
    }

    fn find(&self, name: &str) -> Option<Arc<str>> {
        self.loaded.get(name).map(|loaded| loaded.guard.clone())
    }

    async fn find_or_load(&mut self, name: &str) -> Result<Arc<str>, CloseReason<'static>> {
        if !self.loaded.contains_key(name) {
            let keeps_all = self.settings.keeps_all && self.completeness.holds(name);
            let is_full = self.is_full() && !is_awaited(self, name);
            admit(self.has(name), Capacity { keeps_all, documents: self.keys.len(), is_full })?;
        }
        Ok(self.load(name).expect(NO_DISK_FAULTS))
    }

    async fn load_locked(&mut self, _: &Self::Lock, name: &str) -> Result<Arc<str>, SimError> {
        self.load(name)
    }

    fn is_deleted(&self, document: &Arc<str>) -> bool {
        self.find(document).is_none_or(|present| !Arc::ptr_eq(&present, document))
    }

    fn read<R>(&self, document: &Arc<str>, read: impl FnOnce(&Machine) -> R) -> R {
        read(self.engine(document).expect(IN_MEMORY))
    }

    fn drive<R>(&mut self, document: &Arc<str>, input: impl FnOnce(&mut Machine, Now) -> R) -> R {
        self.input(document, input).expect(IN_MEMORY)
    }

    fn track(&mut self, document: &Arc<str>) {
        Host::track(self, document);
    }

    fn open_count(&self, document: &Arc<str>) -> Option<u64> {
        self.loaded.get(&**document).filter(|loaded| !loaded.is_open).map(|loaded| loaded.open_count)
    }

    fn bury(&self, document: &Arc<str>, test: impl FnOnce(&Machine, bool) -> bool) -> bool {
        self.read(document, |engine| test(engine, self.is_open(document)))
    }

    fn remove(&mut self, name: &str) -> bool {
        self.removed = self.loaded.remove(name);
        self.evicted.remove(name);
        self.keys.remove(&self.key_of(name)).is_some()
    }

    async fn forget(
        &mut self,
        document: Arc<str>,
        _: (u64, &Arc<Placement>),
        test: &(dyn Fn(&Machine) -> bool + Sync),
    ) -> Result<(), Arc<str>> {
        if is_shared(&document) || !self.read(&document, test) {
            return Err(document);
        }
        let key = self.key_of(&document);
        let backlogs =
            self.links.values_mut().map(|link| &mut link.backlog).chain(self.disconnected.values_mut());
        for backlog in backlogs {
            backlog.forget(&key, self.now.mono);
        }
        self.remove(&document);
        self.disk.store.forget_document(&document).expect(NO_DISK_FAULTS);
        self.events.push(HostEvent::HandedOver { host: self.settings.index, name: document.to_string() });
        Ok(())
    }

    fn save_tombstone(&mut self, key: Key, name: Option<&str>, is_dropped: bool) {
        if is_dropped {
            self.unsaved.documents.extend(name.map(str::to_owned));
        }
        self.save(key);
    }

    fn save_history(&mut self, row: Option<Vec<u8>>) {
        self.unsaved.tombstones.insert(HISTORY_KEY, row);
    }

    async fn stored(&self, document: &Arc<str>, token: &Token) -> bool {
        self.read(document, |engine| engine.covers_durably(token))
    }

    async fn flushed(&self, document: &Arc<str>) -> bool {
        self.read(document, drain::is_flushed)
    }

    async fn stored_with_rights(&mut self) -> Result<Vec<String>, SimError> {
        Ok(self.disk.store.documents_with_starts().expect(NO_DISK_FAULTS))
    }

    async fn commit_tombstones(&mut self) -> bool {
        self.commit_deletions();
        true
    }

    async fn confirm_store(&mut self) -> bool {
        self.disk.is_confirmed = true;
        true
    }
}
