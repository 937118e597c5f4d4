//! Charges documents and changes to per-user quotas, and releases the usage of deleted or shrunken documents.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crdt_core::{Doc, Json};
use tokio::time::sleep;

use super::app::App;
use super::limits::heavy;
use super::limits::quotas::{Growth, QuotaExceeded, UserLimits, lock};
use super::message::conditions::json_at;
use crate::access::User;

/// The fixed cost of measuring a document, in bytes of the user's work budget.
const MEASUREMENT_COST: u64 = 128 << 10;
/// The cost of looking up a document name, in the same unit.
const LOOKUP_COST: f64 = 128.0;
/// The minimum interval between two writes of the usage file.
const TICK: Duration = Duration::from_secs(1);
/// The ticks between two searches for documents that have expired, or that other hosts have deleted.
const SWEEP_TICKS: u64 = 30;

/// Keeps a document's usage from being released while a request or a browser client can change the document.
pub(crate) struct UsageGuard {
    app: Arc<App>,
    name: Arc<str>,
    pending_bytes: u64,
}

impl UsageGuard {
    /// Pins the usage of a document. Returns `None` if no user of the host has a limit.
    pub(crate) fn new(app: &Arc<App>, name: &str) -> Option<Self> {
        if app.jwt.is_none() && app.quotas.limits == UserLimits::default() {
            return None;
        }
        let name = Arc::from(name);
        // The row can belong to a deleted document of the same name.
        app.release_if_absent(&name);
        lock(&app.quotas.usage).pin(&name);
        Some(Self { app: app.clone(), name, pending_bytes: 0 })
    }

    /// Charges a new document to `user`. The charge is released if the document is still absent when its last guard
    /// drops.
    pub(crate) fn admit_document(&self, user: &User) -> Result<(), QuotaExceeded> {
        let Self { app, name, .. } = self;
        let Some(limit) = app.quotas.document_limit(user, app.documents.limit()) else { return Ok(()) };
        let create = || lock(&app.quotas.usage).create(name, &user.name, limit);
        if app.documents.host().is_listed(name) || create() {
            return Ok(());
        }
        app.release_all_absent(&user.name);
        if create() { Ok(()) } else { Err(QuotaExceeded::Documents(limit)) }
    }

    /// Charges a request, like [`admit_change`](super::Quotas::admit_change), but recounts the user's bytes before
    /// rejecting it. `replaced` is the JSON Pointer of the value that the request replaces.
    pub(crate) async fn admit_request(
        &mut self,
        user: &User,
        growth: Growth,
        replaced: Option<&str>,
    ) -> Result<(), QuotaExceeded> {
        let Self { app, name, .. } = &*self;
        let admit = |replaces| app.quotas.admit(user, name, growth, replaces, true);
        let mut admitted = admit(0);
        if let Err(QuotaExceeded::Bytes(limit)) = admitted
            && growth.bytes <= limit
        {
            app.recount(&user.name, (limit - growth.bytes) as u64).await;
            admitted = admit(0);
            if let (Err(QuotaExceeded::Bytes(_)), Some(at)) = (admitted, replaced) {
                let size = |doc: &Doc<Json>| json_at(doc, at).map_or(0, |json| json.len() as u64);
                admitted = admit(app.measure_document(&user.name, name, size).await.unwrap_or(0));
            }
        }
        self.pending_bytes += admitted?;
        Ok(())
    }

    /// Charges a change that also removes `freed` bytes. These stay charged until the next measurement, so they offset
    /// only one change.
    #[cfg(feature = "yjs")]
    pub(crate) fn admit_replacement(
        &mut self,
        user: &User,
        growth: Growth,
        freed: usize,
    ) -> Result<(), QuotaExceeded> {
        self.pending_bytes += self.app.quotas.admit(user, &self.name, growth, freed as u64, true)?;
        Ok(())
    }
}

impl Drop for UsageGuard {
    fn drop(&mut self) {
        lock(&self.app.quotas.usage).unpin(&self.name, self.pending_bytes);
        self.app.release_if_absent(&self.name);
    }
}

impl App {
    /// Periodically recounts the usage of users with a blocked browser client, and saves the usage file. Never returns.
    pub(crate) async fn maintain_quotas(self: &Arc<Self>) {
        let mut interval = TICK;
        for tick in 1_u64.. {
            sleep(interval).await;
            let waiting = std::mem::take(&mut *lock(&self.quotas.waiting));
            for (user, target) in waiting {
                self.recount(&user, target).await;
            }
            if tick % SWEEP_TICKS == 0 {
                let names = lock(&self.quotas.usage).names();
                heavy::run(names.len() > heavy::ENTRIES / 4, || {
                    for name in &names {
                        self.release_if_absent(name);
                    }
                });
            }
            let save_start = Instant::now();
            self.save_quotas().await;
            // Spend at most about a tenth of the time on saving, however large the file is.
            interval = TICK.max(save_start.elapsed() * 10);
        }
    }

    pub(crate) async fn save_quotas(self: &Arc<Self>) {
        let app = self.clone();
        // The task logs its error.
        let _ = tokio::task::spawn_blocking(move || app.quotas.save()).await;
    }

    /// Releases the usage of a document that is deleted or has no value.
    fn release_if_absent(&self, name: &Arc<str>) {
        let Some(generation) = lock(&self.quotas.usage).idle_generation(name) else { return };
        let host = self.documents.host();
        let is_listed = host.is_listed(name);
        let exists = is_listed || host.contains(name);
        lock(&self.quotas.usage).release(name, generation, is_listed, exists);
    }

    /// Releases the usage of the user's absent documents. Returns false if the user's work budget is exhausted.
    fn release_all_absent(&self, user: &Arc<str>) -> bool {
        if !self.quotas.effort.admits_cost(user, LOOKUP_COST, Instant::now()) {
            return false;
        }
        let names = lock(&self.quotas.usage).names_of(user);
        self.quotas.effort.spend(user, LOOKUP_COST * names.len() as f64, Instant::now());
        for name in &names {
            self.release_if_absent(name);
        }
        true
    }

    /// Measures the documents of a user until the user has at most `target` bytes.
    async fn recount(&self, user: &Arc<str>, target: u64) {
        if !self.release_all_absent(user) {
            return;
        }
        let names = lock(&self.quotas.usage).unmeasured(user, Instant::now());
        for name in names {
            if lock(&self.quotas.usage).bytes(user) <= target {
                return;
            }
            // The lock of the document keeps changes from adding bytes between the measurement and its use.
            self.measure_document(user, &name, |doc| {
                let size = size_of_document(doc);
                lock(&self.quotas.usage).measure(&name, size, Instant::now());
                size
            })
            .await;
        }
    }

    /// Applies `size` to a document. Returns `None` if the user's work budget is exhausted or the document is
    /// unavailable.
    async fn measure_document(
        &self,
        user: &Arc<str>,
        name: &str,
        size: impl FnOnce(&Doc<Json>) -> u64,
    ) -> Option<u64> {
        if !self.quotas.effort.admits_cost(user, MEASUREMENT_COST as f64, Instant::now()) {
            return None;
        }
        let node = self.documents.find(name).await.ok()??;
        let size = heavy::run(true, || node.read(size)).ok()?;
        self.quotas.effort.spend(user, size as f64, Instant::now());
        Some(size)
    }
}

/// Returns the larger of the JSON size and the encoded size. Either can be too small: JSON omits removed and concurrent
/// values, and the encoding can be compressed.
fn size_of_document(doc: &Doc<Json>) -> u64 {
    let encoded = doc.encode_content().map_or(usize::MAX >> 1, |bytes| bytes.len());
    json_at(doc, "").map_or(0, |json| json.len()).max(encoded) as u64
}
