//! Implements `HostEffects`, which provides I/O and locking to the sans-I/O duties in `host::proto`.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::OwnedMutexGuard;
use tokio::time::sleep;

use super::{documents, persist};
use crate::host::net::error::OpenError;
use crate::host::proto::multidoc::backlog::Backlog;
use crate::host::proto::multidoc::eviction::named_config;
use crate::host::proto::multidoc::mux::{CloseReason, SubstreamParams};
use crate::host::proto::multidoc::policy::LinkContext;
use crate::host::proto::replica_hosts::completeness::HISTORY_KEY;
use crate::host::proto::tasks::effects::{HostEffects, Outcome};
use crate::net::document::guard::DocumentGuard;
use crate::net::document::loaded::Loaded;
use crate::net::document::store::is_volatile;
use crate::net::hub::Hub;
use crate::net::link::connection::Link;
use crate::net::seam::HostLayer;
use crate::net::status::store_health::Health;
use crate::net::status::warnings::Warning;
use crate::net::tasks::shutdown::survivors;
use crate::net::tasks::wait::POLL_INTERVAL;
use crate::proto::machine::Machine;
use crate::proto::membership::name_set::NameSet;
use crate::proto::names::Key;
use crate::proto::readiness::TICK;
use crate::proto::{Now, Placement, Token};

/// How many times to try removing a document while other tasks release it.
const REMOVE_ATTEMPTS: usize = 10;

/// The handle through which duties access the host.
pub(crate) struct Driver(pub(crate) Arc<Hub>);

impl Deref for Driver {
    type Target = Hub;

    fn deref(&self) -> &Hub {
        &self.0
    }
}

impl AsRef<str> for DocumentGuard {
    fn as_ref(&self) -> &str {
        &self.name
    }
}

impl HostEffects for Driver {
    type Document = DocumentGuard;
    type Link = Arc<Link>;
    type Lock = OwnedMutexGuard<()>;
    type Error = OpenError;

    fn is_stopping(&self) -> bool {
        self.0.is_stopped()
    }

    fn report(&mut self, outcome: Outcome<'_, OpenError>) {
        match outcome {
            Outcome::NotLoaded(document, error) if !self.is_stopping() => {
                self.log_not_loaded(document, &error)
            }
            Outcome::Leaving(count, awaited) => {
                *self.host.placement.awaited_hosts.lock() = awaited;
                self.host.placement.pending_handoffs.store(count, Ordering::Relaxed);
            }
            _ => {}
        }
    }

    async fn lock(&self) -> Self::Lock {
        self.host.documents.loading.clone().lock_owned().await
    }

    fn retired(&self) -> Arc<NameSet> {
        self.0.read(Machine::retired)
    }

    fn may_see(&self, peer: &str, name: &str) -> bool {
        self.0.may_see(peer, name)
    }

    fn may_delete(&self, peer: &str, name: Option<&str>) -> bool {
        self.0.may_delete(peer, name)
    }

    fn links(&self) -> Vec<Arc<Link>> {
        self.live_links()
    }

    fn peer<'a>(&'a self, link: &'a Arc<Link>) -> &'a String {
        &link.name
    }

    fn link_context<'a>(&'a mut self, link: &'a Arc<Link>) -> impl LinkContext {
        self.0.link_context(link)
    }

    fn each_disconnected(&mut self, mut each: impl FnMut(&Self, &String, &mut Backlog)) {
        for (peer, backlog) in self.host.offline_backlogs.lock().iter_mut() {
            each(self, peer, backlog);
        }
    }

    async fn unresponsive_peers(&self, limit: Duration) -> Vec<String> {
        survivors::unresponsive_peers(self, limit).await
    }

    fn names(&self) -> Vec<String> {
        self.host.documents.names()
    }

    fn loaded(&self) -> Vec<DocumentGuard> {
        self.0.loaded()
    }

    fn find(&self, name: &str) -> Option<DocumentGuard> {
        if name.is_empty() { Some(DocumentGuard::new(self.root.clone())) } else { self.0.find(name) }
    }

    async fn find_or_load(&mut self, name: &str) -> Result<DocumentGuard, CloseReason<'static>> {
        let exists = || self.host.documents.contains(&self.key_of(name));
        documents::find_or_load(&self.0, name, SubstreamParams::default(), exists).await
    }

    async fn load_locked(&mut self, _: &Self::Lock, name: &str) -> Result<DocumentGuard, OpenError> {
        match self.0.find(name) {
            Some(document) => Ok(document),
            None => documents::load_any(&self.0, name, false).await,
        }
    }

    fn may_match(&self, name: &str, fits: fn(&Machine) -> bool) -> bool {
        let key = self.key_of(name);
        let config = self.0.read(|engine| named_config(engine.config()));
        self.host.documents.factory_for(&key, true)(name, config, self.now())
            .is_ok_and(|empty| empty.loaded.read(fits))
    }

    fn is_deleted(&self, document: &DocumentGuard) -> bool {
        document.is_deleted()
    }

    fn read<R>(&self, document: &DocumentGuard, read: impl FnOnce(&Machine) -> R) -> R {
        document.read(read)
    }

    fn drive<R>(&mut self, document: &DocumentGuard, input: impl FnOnce(&mut Machine, Now) -> R) -> R {
        document.input(self, input)
    }

    fn track(&mut self, document: &DocumentGuard) {
        self.0.track(document);
    }

    fn open_count(&self, document: &DocumentGuard) -> Option<u64> {
        let open_count = document.open_count();
        (!document.has_handles()).then_some(open_count)
    }

    fn suspend(&self, document: &DocumentGuard) {
        document.named.is_suspended.store(true, Ordering::SeqCst);
    }

    fn bury(&self, document: &DocumentGuard, test: impl FnOnce(&Machine, bool) -> bool) -> bool {
        let engine = document.write_lock(&document.engine);
        if test(&*engine, document.has_handles() || document.named.is_draft.load(Ordering::Acquire)) {
            document.mark_deleted();
        }
        document.named.is_suspended.store(false, Ordering::SeqCst);
        document.is_deleted()
    }

    fn remove(&mut self, name: &str) -> bool {
        self.host.documents.remove(&self.key_of(name)) == Some(true)
    }

    async fn forget_volatile(&self, name: &str) {
        if is_volatile(name) {
            let name = name.to_owned();
            self.host.volatile_store.with(move |store| store.forget_document(&name)).await;
        }
    }

    async fn forget(
        &mut self,
        document: DocumentGuard,
        (opened, placement): (u64, &Arc<Placement>),
        test: &(dyn Fn(&Machine) -> bool + Sync),
    ) -> Result<(), DocumentGuard> {
        let name = document.name.clone();
        let loaded = Arc::clone(&document);
        let is_same = |current: &Loaded| {
            std::ptr::eq(current, &raw const *loaded)
                && current.open_count() == opened
                && self.host.placement.is_current(placement)
                && current.try_read(Duration::ZERO, test) == Some(true)
        };
        drop(document);
        for _ in 0..REMOVE_ATTEMPTS {
            if self.host.documents.remove_unused(&self.key_of(&name), is_same) {
                self.host.documents.has_forgotten.store(true, Ordering::SeqCst);
                self.stop_replicating(&name);
                match self.store_of(&name).with(move |store| store.forget_document(&name)).await {
                    // The next incarnation finds the document, and hands it off again.
                    Some(Err(error)) => {
                        if let Some(count) = self.warnings.admit(Warning::DocumentNotRemoved, ()) {
                            tracing::warn!(
                                document = loaded.name,
                                %error,
                                count,
                                hint = "check the disk; no data is lost",
                                "document not removed from the store"
                            );
                        }
                    }
                    _ => _ = self.host.tombstones.removed.fetch_add(1, Ordering::Relaxed),
                }
                return Ok(());
            }
            sleep(POLL_INTERVAL / 10).await;
        }
        Err(DocumentGuard::new(loaded))
    }

    fn save_tombstone(&mut self, key: Key, name: Option<&str>, is_dropped: bool) {
        match name.filter(|name| !is_volatile(name)) {
            Some(name) if !is_dropped => self.host.tombstones.save_deadline(key, name),
            removed => self.host.tombstones.save(key, removed),
        }
        self.host.dirty.wake();
    }

    fn save_history(&mut self, row: Option<Vec<u8>>) {
        self.host.tombstones.unsaved().tombstones.insert(HISTORY_KEY, row);
    }

    async fn has_untyped_rights(&self, name: &str) -> bool {
        documents::has_untyped_rights(self, name).await
    }

    async fn stored(&self, document: &DocumentGuard, token: &Token) -> bool {
        let is_stored = |engine: &Machine| engine.durable().is_none() || engine.covers_durably(token);
        document.wait(self, TICK, is_stored).await == Ok(true)
    }

    async fn flushed(&self, document: &DocumentGuard) -> bool {
        document.wait_flushed(self).await;
        true
    }

    async fn stored_with_rights(&mut self) -> Result<Vec<String>, OpenError> {
        let stored = self.store_handle.with(|store| store.documents_with_starts()).await;
        stored.unwrap_or(Ok(Vec::new())).map_err(OpenError::Store)
    }

    async fn commit_tombstones(&mut self) -> bool {
        persist::deletions::write(&self.0).await.is_ok()
    }

    async fn confirm_store(&mut self) -> bool {
        matches!(self.store_health.health(), Health::Healthy)
            && self.store_handle.with(|store| store.confirm().is_ok()).await == Some(true)
    }
}
