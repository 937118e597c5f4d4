//! The HTTP interface.
//!
//! Each file has the routes of one topic. [`App`] is the state that they share.

mod auth;
mod event_source;
mod limits;
mod message;
mod request;
mod request_metrics;
mod routes;
mod server;
mod users;
mod write;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::Response;
use axum::routing::{any, get, post};
use crdt_sync::Config;
use tokio::sync::watch;

pub use auth::caller::Caller;
pub use auth::origin::parse_origin;
pub use auth::page_checks::Guests;
pub use limits::quotas::{Quotas, UserLimits};
pub use message::problem::Problem;
pub use routes::admin::revoked_in;
pub use routes::backup::Backups;
pub use server::connections::serve;
pub use users::Users;

use crate::documents::Documents;
use crate::figures::Figures;
use crate::jwt::Verifier;
use crate::placement::PlacementFile;
use crate::rules::Rules;
use auth::origin;
use limits::followers::Followers;
use limits::rate::Rates;
use message::compression;
use routes::{
    admin, backup, batch, description, document, events, feed, files, listing, monitoring, replica,
};

/// The limits of the HTTP interface. Requests beyond them are refused with a text that names the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The largest body of a request in bytes.
    pub request_bytes: usize,
    /// The number of requests that a user can send in a second, on average over ten seconds.
    pub rate: u32,
    /// The number of open connections.
    pub connections: usize,
    /// The number of event streams and pages.
    pub followers: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { request_bytes: 1 << 20, rate: 200, connections: 2048, followers: 1024 }
    }
}

/// The time at which the host commits a change to its store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Commit {
    /// Before the answer.
    Now,
    /// After the answer, together with other changes. A crash can lose the change, unless a peer has it.
    Gathered,
}

/// Further settings of the HTTP interface, for [`App::with_options`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The commit for requests that choose none. Default [`Commit::Now`].
    pub commit: Commit,
    /// Whether a host without tokens answers requests from a proxy. The proxy must then check the users. Default no.
    pub trusts_proxy: bool,
    /// How long [`serve`] waits for running requests when it stops. Default 10 s.
    pub last_requests: Duration,
    /// The configuration of the host. The first change of a document is checked against its limits.
    pub config: Config,
    /// The file of the store, for the metric of its size. Default none.
    pub store_file: Option<PathBuf>,
    /// The file that keeps revoked names for the next start: see [`revoked_in`]. Default none.
    pub revoked_file: Option<PathBuf>,
    /// The trust in pages. Default [`Guests::Open`]. Rules and limits apply only to the changes of checked ones.
    pub guests: Guests,
    /// The bytes that the checked pages of one user may have in one document. Default 16 MiB.
    pub guest_quota: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            commit: Commit::Now,
            trusts_proxy: false,
            last_requests: Duration::from_secs(10),
            config: Config::new("crdt-host"),
            store_file: None,
            revoked_file: None,
            guests: Guests::Open,
            guest_quota: 16 << 20,
        }
    }
}

/// The state that all routes share.
#[derive(Debug)]
pub struct App {
    /// The documents of the host.
    pub documents: Documents,
    /// The users, with their tokens.
    pub users: Users,
    /// The rules of the application.
    pub rules: Rules,
    /// Other web sites whose pages may send requests, such as `https://app.example.org`.
    pub origins: Vec<String>,
    /// The folder of the web site that this host serves, if there is one.
    pub pages: Option<PathBuf>,
    /// The place for backups.
    pub backups: Backups,
    /// The limits for each user.
    pub quotas: Quotas,
    jwt: Option<Verifier>,
    placement: Option<RwLock<PlacementFile>>,
    limits: Limits,
    metrics: Figures,
    traffic: request_metrics::Handles,
    rates: Rates,
    /// Limits the warnings about refused pages, because any web site can cause them.
    refused_sites: Rates,
    options: Options,
    followers: Arc<Followers>,
    /// Each open connection has a clone, so the count of references gives their number.
    connections: Arc<()>,
    /// One command of an administrator runs at a time.
    commands: tokio::sync::Mutex<()>,
    /// The errors of the last reload, by the kind of file.
    reload_errors: Mutex<BTreeMap<&'static str, String>>,
    feeds: event_source::Feeds,
    /// Signals that the tokens or the placement were read again.
    reloads: watch::Sender<()>,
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
        request_metrics::register(&metrics, documents.host().name());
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
            traffic: request_metrics::Handles::default(),
            rates: Rates::new(limits.rate),
            refused_sites: Rates::new(1),
            options: Options::default(),
            followers: Arc::new(followers),
            connections: Arc::new(()),
            commands: tokio::sync::Mutex::new(()),
            reload_errors: Mutex::default(),
            feeds: event_source::Feeds::default(),
            reloads: watch::Sender::new(()),
            stopping: watch::Sender::new(false),
        }
    }

    /// Replaces the default options.
    #[must_use]
    pub fn with_options(self, options: Options) -> Self {
        Self { options, ..self }
    }

    /// Sets the rules of the application.
    #[must_use]
    pub fn with_rules(self, rules: Rules) -> Self {
        Self { rules, ..self }
    }

    /// Accepts signed tokens too. A host with [`Users::Local`] then accepts only those. [`serve`] keeps the keys current.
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

    /// Reads the secret for signed tokens again, and starts to read their public keys. Keeps the old ones if that fails.
    ///
    /// # Errors
    /// If the file of the secret is invalid.
    pub fn reload_jwt(&self) -> Result<(), String> {
        self.jwt.as_ref().map_or(Ok(()), Verifier::reload)
    }

    /// Reads the token file again. Open streams and sockets follow the new rights. Keeps the old tokens if that fails.
    ///
    /// # Errors
    /// As [`Tokens::load`](crate::access::Tokens::load).
    pub fn reload_users(&self) -> Result<(), String> {
        self.users.reload()?;
        self.reloads.send_replace(());
        Ok(())
    }

    /// Notes the result of reading files again. `/status` shows an error until a later reload succeeds.
    pub fn note_reload(&self, files: &'static str, result: &Result<(), String>) {
        let mut errors = self.reload_errors.lock().unwrap_or_else(PoisonError::into_inner);
        match result {
            Ok(()) => errors.remove(files),
            Err(error) => errors.insert(files, error.clone()),
        };
    }

    /// Renews keys and stores the usage of users. It never ends.
    async fn maintain(self: Arc<Self>) {
        let keys = async {
            if let Some(jwt) = &self.jwt {
                jwt.maintain().await;
            }
        };
        tokio::join!(keys, self.maintain_quotas());
    }

    /// Waits until the host stops.
    async fn stopped(&self) {
        // The channel cannot close, because `self` owns the sender.
        let _ = self.stopping.subscribe().wait_for(|is_stopping| *is_stopping).await;
    }

    /// Makes `/ready` answer 503, so that load balancers choose other hosts. All other routes continue.
    pub fn announce_stop(&self) {
        self.documents.host().announce_stop();
    }

    /// Ends all event streams and sockets, when the host stops.
    pub fn stop(&self) {
        self.announce_stop();
        self.stopping.send_replace(true);
    }
}

/// Returns all routes.
pub fn router(app: Arc<App>) -> Router {
    let change = document::change;
    // The answer to a change is too short for compression.
    let read = get(document::read).route_layer(from_fn(compression::compress));
    let document = read.put(change).patch(change).post(change).delete(change);
    Router::new()
        .route("/ready", get(monitoring::ready))
        .route("/live", get(monitoring::live))
        .route("/status", get(monitoring::status))
        .route("/metrics", get(monitoring::metrics))
        .route("/backup", get(backup::send))
        .route("/admin/retire/{name}", post(admin::retire))
        .route("/admin/revoke/{name}", post(admin::revoke))
        .route("/admin/reinstate/{name}", post(admin::reinstate))
        .route("/admin/add-peer/{address}", post(admin::add_peer))
        .route("/admin/remove-peer/{address}", post(admin::remove_peer))
        .route("/admin/cut", post(admin::cut))
        .route("/admin/cut/{name}", post(admin::cut))
        .route("/admin/heal", post(admin::heal))
        .route("/changes/absent", post(feed::absent))
        // Each layer applies to the routes above it.
        .route_layer(from_fn(description::without_parameters))
        .route("/replicas/{*name}", get(replica::attach))
        .route("/documents", get(listing::list))
        .route("/documents/", any(description::no_name))
        .route("/batch", post(batch::perform))
        .route("/changes", get(feed::list))
        .route("/events/{*name}", get(events::follow))
        .route("/openapi.json", get(description::openapi))
        .route_layer(from_fn(compression::compress))
        .route("/documents/{*name}", document)
        .route("/", get(files::send))
        .route("/{*file}", get(files::send))
        .method_not_allowed_fallback(description::no_method)
        .layer(from_fn_with_state(app.clone(), attend))
        .with_state(app)
}

/// Checks and counts each request. One layer does both, because a layer costs several allocations.
async fn attend(State(app): State<Arc<App>>, request: Request, next: Next) -> Response {
    let (method, uri) = (request.method().clone(), request.uri().clone());
    request_metrics::observe(&app, (&method, &uri), pin!(origin::check(&app, request, next))).await
}
