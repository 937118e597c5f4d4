//! The memory and the disk of a host, for the duties in `proto`.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crdt_core::codec::Wire;

use super::disk::FAULTLESS;
use super::host::{Host, name_of_host};
use crate::proto::duties::effects::HostEffects;
use crate::proto::eviction::{Capacity, admit};
use crate::proto::keepers::context::HostContext;
use crate::proto::policy::LinkContext;
use crate::proto::{Backlog, CloseReason, Machine, Now, Token, drain};
use crate::sim::error::SimError;
use crate::store::Store;

pub(super) const IN_MEMORY: &str = "a document in use stays in memory";

/// Runs one poll of a duty.
pub(super) fn run<R>(duty: impl Future<Output = R>) -> R {
    match std::pin::pin!(duty).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => unreachable!("no simulated effect waits"),
    }
}

impl<T: Wire> HostEffects for Host<T> {
    type Document = Arc<str>;
    type Link = usize;
    type Error = SimError;

    fn retired(&self) -> Vec<String> {
        self.settings.retired.clone()
    }

    fn may_see(&self, peer: &str, name: &str) -> bool {
        self.settings.placement.holds(peer, name)
    }

    fn links(&self) -> Vec<usize> {
        self.links.keys().copied().collect()
    }

    fn peer<'a>(&'a self, link: &'a usize) -> &'a String {
        &self.links[link].name
    }

    fn port<'a>(&'a mut self, link: &'a usize) -> impl LinkContext {
        Host::port(self, *link)
    }

    fn each_absent(&mut self, mut each: impl FnMut(&Self, &String, &mut Backlog)) {
        let mut absent = std::mem::take(&mut self.absent);
        absent.iter_mut().for_each(|(peer, backlog)| each(self, &name_of_host(*peer), backlog));
        self.absent = absent;
    }

    async fn silent_peers(&self, _: Duration) -> Vec<String> {
        Vec::new()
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
            let keeps_all = self.settings.keeps_all && self.certainty.holds(name);
            admit(
                self.has(name),
                Capacity { keeps_all, documents: self.keys.len(), is_full: self.is_full() },
            )?;
        }
        Ok(self.load(name).expect(FAULTLESS))
    }

    fn may_fit(&self, _: &str, _: fn(&Machine) -> bool) -> bool {
        true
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

    async fn stored(&self, document: &Arc<str>, token: &Token) -> bool {
        self.read(document, |engine| engine.covers_durably(token))
    }

    async fn flushed(&self, document: &Arc<str>) -> bool {
        self.read(document, drain::is_flushed)
    }

    async fn stored_with_rights(&mut self) -> Result<Vec<String>, SimError> {
        Ok(self.disk.store.documents_with_starts().expect(FAULTLESS))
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
