//! The settings of the HTTP interface.

use std::path::PathBuf;
use std::time::Duration;

use crdt_sync::Config;

use crate::access::Names;

/// The limits of the HTTP interface. A request that exceeds one is rejected with a message that names the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The largest body of a request in bytes.
    pub request_bytes: usize,
    /// The number of requests that a user can send in a second, on average over ten seconds.
    pub rate: u32,
    /// The number of open connections.
    pub connections: usize,
    /// The number of event streams and browser clients.
    pub followers: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { request_bytes: 1 << 20, rate: 200, connections: 2048, followers: 1024 }
    }
}

/// The time at which the host commits a change to its store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize, serde::Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Commit {
    /// Before the response.
    Now,
    /// After the response, in a group commit. A crash can lose the change, unless a peer has it.
    Gathered,
}

/// Whether the host validates the writes of browser clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias = "client validation")]
pub enum Guests {
    /// Clients are trusted like hosts. No rule applies, and a modified client can damage its document on all hosts.
    Open,
    /// The host validates each change.
    Checked,
}

/// Further settings of the HTTP interface, for [`App::with_options`](super::App::with_options).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The commit mode for requests that specify none. Default [`Commit::Now`].
    pub commit: Commit,
    /// Whether a host without tokens serves proxied requests. The proxy must then authenticate users. Default `false`.
    pub trusts_proxy: bool,
    /// How long [`serve`](super::serve) drains in-flight requests during a graceful shutdown. Default 10 s.
    #[doc(alias = "drain timeout")]
    pub last_requests: Duration,
    /// The configuration of the host. The first change of a document is checked against its limits.
    pub config: Config,
    /// The file of the store, for the metric of its size. Queries need it, and keep their copy beside it. Default none.
    pub store_file: Option<PathBuf>,
    /// The file that persists revoked names across restarts: see [`revoked_in`](super::revoked_in). Default none.
    pub revoked_file: Option<PathBuf>,
    /// Whether browser clients are validated. Default [`Guests::Open`]. Rules and default limits apply only to
    /// validated clients. An explicit [limit](super::UserLimits) on bytes or changes turns validation on.
    pub guests: Guests,
    /// The byte quota of one user's validated clients in one document. Default 16 MiB.
    pub guest_quota: u64,
    /// Whether [`Limits::rate`] also applies to users with the permission `unlimited` or `admin`. Default `true`.
    pub limits_all_rates: bool,
    /// How long a document keeps an idempotency key with `Prefer: key=short`. Default 10 minutes.
    pub keep_keys: Duration,
    /// The Yjs documents. Default none.
    #[doc(hidden)]
    pub yjs: YjsOptions,
}

/// The options `--yjs`, `--yjs-keep-removed` and `--max-yjs-bytes`.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct YjsOptions {
    pub names: Names,
    pub keep_removed: Names,
    pub max_bytes: Option<usize>,
}

#[cfg(feature = "yjs")]
impl Options {
    /// A whole Yjs document must fit into one update, in base64.
    pub(crate) fn max_yjs_bytes(&self) -> usize {
        self.yjs.max_bytes.unwrap_or(8 << 20).min(self.config.max_update_bytes / 2)
    }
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
            limits_all_rates: true,
            keep_keys: Duration::from_secs(600),
            yjs: YjsOptions::default(),
        }
    }
}
