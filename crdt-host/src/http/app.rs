//! The state that all routes share.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use crdt_core::{Doc, Json};
use tokio::sync::watch;

use super::event_source::Feeds;
use super::floor::Floors;
use super::limits::backups::Backups;
use super::limits::followers::Followers;
use super::limits::heavy;
use super::limits::memory::Budget;
use super::limits::quotas::Quotas;
use super::limits::rate::RateLimiter;
use super::message::conditions::json_at;
use super::message::packed_files::GzipCache;
use super::options::{Limits, Options};
use super::request_metrics::RequestMetrics;
use super::sketch::SketchCache;
use super::users::Users;
use crate::access::User;
use crate::documents::Documents;
use crate::jwt::Verifier;
use crate::placement::PlacementFile;
use crate::prometheus::Figures;
use crate::query::QueryService;
use crate::rules::Rules;

/// The state that all routes share.
#[derive(Debug)]
pub struct App {
    /// The documents of the host.
    pub documents: Documents,
    /// The users, with their tokens.
    pub users: Users,
    /// The rules of the application.
    pub rules: Rules,
    /// The allowed CORS origins, such as `https://app.example.org`.
    pub origins: Vec<String>,
    /// The directory of static files that this host serves, if any.
    pub pages: Option<PathBuf>,
    /// The concurrency limit for backups.
    pub backups: Backups,
    /// The limits for each user.
    pub quotas: Quotas,
    pub(crate) jwt: Option<Verifier>,
    pub(crate) placement: Option<RwLock<PlacementFile>>,
    pub(crate) limits: Limits,
    pub(crate) metrics: Figures,
    pub(crate) requests: RequestMetrics,
    rates: RateLimiter,
    pub(crate) memory: Arc<Budget>,
    /// Rate-limits the warnings about rejected origins, because any web site can trigger them.
    pub(crate) refused_sites: RateLimiter,
    pub(crate) options: Options,
    pub(crate) followers: Arc<Followers>,
    /// Each open connection has a clone, so the count of references gives their number.
    pub(crate) connections: Arc<()>,
    /// Serializes admin commands.
    pub(crate) commands: tokio::sync::Mutex<()>,
    /// The errors of the last reload, by the kind of file.
    pub(crate) reload_errors: Mutex<BTreeMap<&'static str, String>>,
    pub(crate) packed_files: GzipCache,
    pub(crate) feeds: Feeds,
    pub(crate) floors: Floors,
    pub(crate) sketches: SketchCache,
    /// `None` without [`Options::store_file`].
    pub(crate) queries: Option<QueryService>,
    /// The placement generation, which each reload of the placement increments.
    pub(crate) placements: AtomicU64,
    /// The latest placement generation for which the store is known to contain the documents from other hosts.
    pub(crate) stored_placement: AtomicU64,
    /// Signals a reload of the tokens or the placement.
    pub(crate) reloads: watch::Sender<()>,
    /// Ensures that only one socket at a time watches whether the host still accepts writes.
    pub(crate) write_watch: tokio::sync::Mutex<()>,
    /// Becomes true when the host stops.
    stopping: watch::Sender<bool>,
}

impl App {
    /// Creates the state.
    #[must_use]
    pub fn new(
        documents: Documents,
        users: Users,
        origins: Vec<String>,
        pages: Option<PathBuf>,
        backups: Backups,
        limits: Limits,
        metrics: Figures,
    ) -> Self {
        let requests = RequestMetrics::new(&metrics, documents.host().name());
        let followers = Followers::new(limits.followers, matches!(users, Users::File { .. }));
        Self {
            documents,
            users,
            rules: Rules::default(),
            quotas: Quotas::default(),
            jwt: None,
            placement: None,
            origins,
            pages,
            backups,
            limits,
            metrics,
            requests,
            rates: RateLimiter::new(limits.rate),
            memory: Arc::default(),
            refused_sites: RateLimiter::new(1),
            options: Options::default(),
            followers: Arc::new(followers),
            connections: Arc::new(()),
            commands: tokio::sync::Mutex::new(()),
            reload_errors: Mutex::default(),
            packed_files: GzipCache::new(),
            feeds: Feeds::default(),
            floors: Floors::default(),
            sketches: SketchCache::default(),
            queries: None,
            placements: AtomicU64::new(1),
            stored_placement: AtomicU64::new(0),
            reloads: watch::Sender::new(()),
            write_watch: tokio::sync::Mutex::new(()),
            stopping: watch::Sender::new(false),
        }
    }

    /// Replaces the default options.
    #[must_use]
    pub fn with_options(self, options: Options) -> Self {
        let queries = options
            .store_file
            .as_ref()
            .map(|file| QueryService::new(self.documents.host().clone(), file, json_of_document));
        Self { options, queries, ..self }
    }

    /// Charges `cost` requests, possibly a fraction, to the user's rate limit. Returns whether the limit allows them.
    pub(crate) fn admits_request(&self, user: &User, cost: f64) -> bool {
        user.is_unlimited() && !self.options.limits_all_rates
            || self.rates.admits_cost(&user.name, cost, std::time::Instant::now())
    }

    /// Charges completed work to the user's rate limit, as a number of requests.
    pub(crate) fn charge_requests(&self, user: &User, requests: f64) {
        if self.options.limits_all_rates || !user.is_unlimited() {
            self.rates.spend(&user.name, requests, std::time::Instant::now());
        }
    }

    /// Sets the rules of the application.
    #[must_use]
    pub fn with_rules(self, rules: Rules) -> Self {
        Self { rules, ..self }
    }

    /// Accepts signed tokens too. A host with [`Users::Local`] then accepts only those. [`serve`](super::serve) keeps the keys current.
    #[must_use]
    pub fn with_jwt(self, jwt: Verifier) -> Self {
        let users = if matches!(self.users, Users::Local(_)) { Users::without_file() } else { self.users };
        let followers = Arc::new(Followers::new(self.limits.followers, true));
        Self { users, followers, jwt: Some(jwt), ..self }
    }

    /// Sets the limits for each user.
    #[must_use]
    pub fn with_quotas(self, quotas: Quotas) -> Self {
        Self { quotas, ..self }
    }

    /// Redirects requests to the replica hosts of their document. Start the host with the same placement.
    #[must_use]
    pub fn with_placement(self, file: Option<PlacementFile>) -> Self {
        Self { placement: file.map(RwLock::new), ..self }
    }

    /// Reloads the placement, and closes the event streams and browser clients of documents that have moved. Keeps the
    /// old placement on failure.
    ///
    /// # Errors
    /// As [`PlacementFile::load`].
    pub fn reload_placement(&self) -> Result<(), String> {
        let Some(file) = &self.placement else { return Ok(()) };
        let path = file.read().unwrap_or_else(PoisonError::into_inner).path.clone();
        let new = PlacementFile::load(&path)?;
        let mut file = file.write().unwrap_or_else(PoisonError::into_inner);
        self.documents.host().place(new.placement.clone()).map_err(|error| error.to_string())?;
        *file = new;
        self.placements.fetch_add(1, Ordering::SeqCst);
        self.reloads.send_replace(());
        Ok(())
    }

    /// Reloads the JWT secret, and starts to fetch the public keys. Keeps the old keys on failure.
    ///
    /// # Errors
    /// If the file of the secret is invalid.
    pub fn reload_jwt(&self) -> Result<(), String> {
        self.jwt.as_ref().map_or(Ok(()), Verifier::reload)
    }

    /// Reloads the token file. The new permissions also apply to open streams and sockets. Keeps the old tokens on
    /// failure.
    ///
    /// # Errors
    /// As [`Tokens::load`](crate::access::Tokens::load).
    pub fn reload_users(&self) -> Result<(), String> {
        self.users.reload()?;
        self.reloads.send_replace(());
        Ok(())
    }

    /// Records the result of a reload. `/status` shows an error until a later reload succeeds.
    pub fn note_reload(&self, files: &'static str, result: &Result<(), String>) {
        let mut errors = self.reload_errors.lock().unwrap_or_else(PoisonError::into_inner);
        match result {
            Ok(()) => errors.remove(files),
            Err(error) => errors.insert(files, error.clone()),
        };
    }

    /// Waits until the host stops.
    pub(crate) async fn stopped(&self) {
        // The channel cannot close, because `self` owns the sender.
        let _ = self.stopping.subscribe().wait_for(|is_stopping| *is_stopping).await;
    }

    /// Begins a graceful shutdown: `/ready` returns 503, so that load balancers choose other hosts. All other routes
    /// keep working.
    pub fn announce_stop(&self) {
        self.documents.host().announce_stop();
    }

    /// Closes all event streams and sockets for shutdown.
    pub fn stop(&self) {
        self.announce_stop();
        self.stopping.send_replace(true);
    }
}

/// Returns the JSON of a whole document for queries, or `None` if it has no value.
fn json_of_document(doc: &Doc<Json>) -> Option<Vec<u8>> {
    heavy::run(doc.live_len() >= heavy::ENTRIES, || json_at(doc, ""))
}
