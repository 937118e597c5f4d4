//! The settings of the HTTP interface.

use std::path::PathBuf;
use std::time::Duration;

use crdt_sync::Config;

use crate::access::Names;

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

/// The trust in pages that may write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Guests {
    /// A page writes like a host. A modified one can damage its document on all hosts, and no rule applies to it.
    Open,
    /// The host checks each change. Pages of version 0.1.1 can only read.
    Checked,
}

/// Further settings of the HTTP interface, for [`App::with_options`](super::App::with_options).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The commit for requests that choose none. Default [`Commit::Now`].
    pub commit: Commit,
    /// Whether a host without tokens answers requests from a proxy. The proxy must then check the users. Default no.
    pub trusts_proxy: bool,
    /// How long [`serve`](super::serve) waits for running requests when it stops. Default 10 s.
    pub last_requests: Duration,
    /// The configuration of the host. The first change of a document is checked against its limits.
    pub config: Config,
    /// The file of the store, for the metric of its size. Queries need it, and keep their copy beside it. Default none.
    pub store_file: Option<PathBuf>,
    /// The file that keeps revoked names for the next start: see [`revoked_in`](super::revoked_in). Default none.
    pub revoked_file: Option<PathBuf>,
    /// The trust in pages. Default [`Guests::Open`]. Rules and limits apply only to the changes of checked ones.
    pub guests: Guests,
    /// The bytes that the checked pages of one user may have in one document. Default 16 MiB.
    pub guest_quota: u64,
    /// Whether [`Limits::rate`] also binds users with the right `unlimited` or `admin`. Default yes.
    pub limits_all_rates: bool,
    /// How long a document keeps an idempotency key. Default 10 minutes.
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
