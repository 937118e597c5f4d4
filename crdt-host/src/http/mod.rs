//! The HTTP interface.
//!
//! Each file has the routes of one topic. [`App`] is the state that they share.

mod backup;
mod call;
mod connections;
mod difference;
mod document;
mod events;
mod files;
mod guard;
mod monitoring;
mod operation;
mod problem;
mod rate;
mod replica;

use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use axum::Router;
use axum::middleware::from_fn_with_state;
use axum::routing::get;
use tokio::sync::{Semaphore, watch};

pub use backup::Backups;
pub use connections::serve;
pub use guard::Caller;
pub use problem::Problem;

use crate::access::{Right, Tokens, User};
use crate::documents::Documents;
use crate::figures::Figures;
use rate::Rates;

/// The limits of the HTTP interface. Requests beyond them are refused with a text that names the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The largest body of a request in bytes.
    pub request_bytes: usize,
    /// The number of requests that a user can send in a second, on average over ten seconds.
    pub rate: u32,
    /// The number of open connections.
    pub connections: usize,
    /// The number of event streams.
    pub followers: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { request_bytes: 1 << 20, rate: 200, connections: 2048, followers: 1024 }
    }
}

/// The users of the interface.
#[derive(Debug)]
pub enum Users {
    /// Every program on this machine may do everything. The interface listens on a loopback address only.
    Local(Arc<User>),
    /// Each request needs a token of this file.
    File {
        /// The path of the file.
        path: PathBuf,
        /// Its current content.
        tokens: RwLock<Tokens>,
    },
}

impl Users {
    /// Reads the token file again. Keeps the old tokens if that fails.
    fn reload(&self) -> Result<(), String> {
        if let Self::File { path, tokens } = self {
            let new = Tokens::load(path)?;
            *tokens.write().unwrap_or_else(PoisonError::into_inner) = new;
        }
        Ok(())
    }

    /// Returns the user of a token.
    #[must_use]
    pub fn find(&self, token: Option<&str>) -> Option<Arc<User>> {
        match self {
            Self::Local(user) => Some(user.clone()),
            Self::File { tokens, .. } => read(tokens).user(token?),
        }
    }

    /// Returns the current right of a user.
    fn right(&self, user: &User, document: &str) -> Right {
        match self {
            Self::Local(user) => user.right(document),
            Self::File { tokens, .. } => {
                read(tokens).renewed(user).map_or(Right::None, |user| user.right(document))
            }
        }
    }
}

fn read(tokens: &RwLock<Tokens>) -> RwLockReadGuard<'_, Tokens> {
    tokens.read().unwrap_or_else(PoisonError::into_inner)
}

/// The state that all routes share.
#[derive(Debug)]
pub struct App {
    /// The documents of the host.
    pub documents: Documents,
    /// The users, with their tokens.
    pub users: Users,
    /// Other web sites whose pages may send requests, such as `https://app.example.org`.
    pub origins: Vec<String>,
    /// The folder of the web site that this host serves, if there is one.
    pub pages: Option<PathBuf>,
    /// The place for backups.
    pub backups: Backups,
    limits: Limits,
    metrics: Figures,
    rates: Rates,
    followers: Arc<Semaphore>,
    values: events::Values,
    /// Signals that the tokens were read again.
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
        Self {
            documents,
            users,
            origins,
            pages,
            backups,
            limits,
            metrics,
            rates: Rates::new(limits.rate),
            followers: Arc::new(Semaphore::new(limits.followers)),
            values: events::Values::default(),
            reloads: watch::Sender::new(()),
            stopping: watch::Sender::new(false),
        }
    }

    /// Reads the token file again. Open streams and sockets follow the new rights. Keeps the old tokens if that fails.
    ///
    /// # Errors
    /// As [`Tokens::load`].
    pub fn reload_users(&self) -> Result<(), String> {
        self.users.reload()?;
        self.reloads.send_replace(());
        Ok(())
    }

    /// Waits until the user has another right to a document. Rights above `most` are equal.
    async fn right_changes(&self, user: &User, document: &str, most: Right) {
        let mut reloads = self.reloads.subscribe();
        while self.users.right(user, document).min(most) == user.right(document).min(most) {
            // The channel cannot close, because `self` owns the sender.
            let _ = reloads.changed().await;
        }
    }

    /// Ends all event streams and waits for running requests, when the host stops.
    pub fn stop(&self) {
        self.stopping.send_replace(true);
    }
}

/// Returns all routes.
pub fn router(app: Arc<App>) -> Router {
    let document = get(document::read)
        .put(document::replace)
        .patch(document::patch)
        .post(document::operate)
        .delete(document::remove);
    Router::new()
        .route("/documents", get(monitoring::documents))
        .route("/documents/{*name}", document)
        .route("/events/{*name}", get(events::follow))
        .route("/replicas/{*name}", get(replica::attach))
        .route("/ready", get(monitoring::ready))
        .route("/status", get(monitoring::status))
        .route("/metrics", get(monitoring::metrics))
        .route("/backup", get(backup::send))
        .route("/", get(files::index))
        .route("/{*file}", get(files::send))
        .method_not_allowed_fallback(monitoring::method)
        .layer(from_fn_with_state(app.clone(), guard::check_site))
        .with_state(app)
}
