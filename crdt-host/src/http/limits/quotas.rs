//! Per-user quotas.
//!
//! A document is charged to its creator. A user's bytes in a document are the sum of that user's changes, capped at the
//! document's size. The host measures that size only when a user reaches the quota.

use std::collections::HashMap;
use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use super::rate::RateLimiter;
use super::usage::Usage;
use crate::access::User;
use crate::file::replace;

/// By default, a JWT user gets a tenth of the host's documents and follower slots.
const DEFAULT_SHARE_DIVISOR: usize = 10;
const DEFAULT_MAX_BYTES: usize = 100 << 20;
const DEFAULT_CHANGE_RATE: u32 = 100;
/// The work budget: how many bytes of documents the host measures per user and second.
const MEASUREMENT_RATE: u32 = 4 << 20;

/// Per-user quotas, which apply to all users without the permission `unlimited` or `admin`. If a quota is `None`, users
/// of the token file are unlimited, and JWT users get the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserLimits {
    /// The documents that the user has created. Default a tenth of the host's limit.
    pub documents: Option<usize>,
    /// The bytes of the user in all documents. Default 100 MiB.
    pub bytes: Option<usize>,
    /// Event streams and browser clients. Defaults to a tenth of the host's limit.
    pub sockets: Option<usize>,
    /// Changes per second, on average over ten seconds. Default 100.
    pub changes: Option<u32>,
}

/// The limits for each user, and the usage so far.
#[derive(Debug)]
pub struct Quotas {
    pub(crate) limits: UserLimits,
    /// Overrides the default document quota.
    default_documents: Option<usize>,
    /// The file that persists the usage across restarts.
    file: Option<PathBuf>,
    pub(crate) usage: Mutex<Usage>,
    pub(crate) changes: RateLimiter,
    /// Rate-limits the measurement work that each user can cause.
    pub(crate) effort: RateLimiter,
    /// The users with a browser client blocked by the byte quota, and the usage at which the blocked change would fit.
    pub(crate) waiting: Mutex<HashMap<Arc<str>, u64>>,
    /// Serializes writes of the file. The value is true if the last write failed.
    saving: Mutex<bool>,
}

/// The quota that a change would exceed, with its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QuotaExceeded {
    Documents(usize),
    Bytes(usize),
    Changes(u32),
}

/// The size of a request in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Growth {
    /// The body, which must fit.
    pub(crate) bytes: usize,
    /// Bytes that are charged but need not fit: an upper bound on the data that the request copies, or the key of a
    /// removal.
    pub(crate) deferred: usize,
}

impl Default for Quotas {
    fn default() -> Self {
        Self::new(UserLimits::default(), None, Usage::default())
    }
}

impl Quotas {
    /// Reads the usage from a file, which need not exist. [`serve`](crate::http::serve) writes it about once a second.
    ///
    /// # Errors
    /// If the file cannot be read or is invalid.
    pub fn load(limits: UserLimits, file: &Path) -> Result<Self, String> {
        let stored = match std::fs::read(file) {
            Ok(json) => serde_json::from_slice(&json).map_err(|error| error.to_string()),
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                Ok(Vec::new())
            }
            Err(error) => Err(error.to_string()),
        };
        let stored = stored.map_err(|error| {
            format!(
                "cannot read {}: {error}; without this file, the usage of all users starts at zero",
                file.display()
            )
        })?;
        Ok(Self::new(limits, Some(file.to_owned()), Usage::restore(stored)))
    }

    /// Sets the default of [`UserLimits::documents`].
    #[must_use]
    pub fn default_documents(self, limit: usize) -> Self {
        Self { default_documents: Some(limit), ..self }
    }

    fn new(limits: UserLimits, file: Option<PathBuf>, usage: Usage) -> Self {
        Self {
            limits,
            default_documents: None,
            file,
            usage: Mutex::new(usage),
            changes: RateLimiter::new(limits.changes.unwrap_or(DEFAULT_CHANGE_RATE)),
            effort: RateLimiter::new(MEASUREMENT_RATE),
            waiting: Mutex::default(),
            saving: Mutex::default(),
        }
    }

    /// Charges a browser client's change that adds `bytes`. A pure removal has 0 bytes, and is always admitted. The
    /// call never waits, so it can run under the document's lock.
    ///
    /// # Errors
    /// If the change is beyond a limit. The text names the limit and its option. The same change can fit later.
    pub fn admit_change(&self, user: &User, document: &str, bytes: usize) -> Result<(), String> {
        let admitted = self.admit(user, &document.into(), Growth { bytes, deferred: 0 }, 0, false);
        if let Err(QuotaExceeded::Bytes(max_bytes)) = admitted
            && bytes <= max_bytes
        {
            lock(&self.waiting).insert(user.name.clone(), (max_bytes - bytes) as u64);
        }
        admitted.map(drop).map_err(|exceeded| exceeded.to_string())
    }

    /// Returns the user's quota of event streams and browser clients.
    pub(crate) fn socket_limit(&self, user: &User, host_limit: usize) -> Option<usize> {
        effective_limit(user, self.limits.sockets, host_limit.div_ceil(DEFAULT_SHARE_DIVISOR))
    }

    /// Returns the number of documents that the user may create.
    pub(crate) fn document_limit(&self, user: &User, host_limit: usize) -> Option<usize> {
        effective_limit(
            user,
            self.limits.documents,
            self.default_documents.unwrap_or(host_limit.div_ceil(DEFAULT_SHARE_DIVISOR)),
        )
    }

    /// Checks and charges a change. It `replaces` a value of this size. Returns the charged bytes.
    pub(crate) fn admit(
        &self,
        user: &User,
        name: &Arc<str>,
        Growth { bytes, deferred }: Growth,
        replaces: u64,
        is_pending: bool,
    ) -> Result<u64, QuotaExceeded> {
        let max_bytes = effective_limit(user, self.limits.bytes, DEFAULT_MAX_BYTES);
        let rate = effective_limit(user, self.limits.changes, DEFAULT_CHANGE_RATE);
        if max_bytes.is_none() && rate.is_none() {
            return Ok(0);
        }
        let mut usage = lock(&self.usage);
        if bytes > 0 {
            let used = usage.bytes(&user.name).saturating_sub(replaces.min(usage.bytes_in(name, &user.name)));
            if let Some(most) = max_bytes.filter(|most| used.saturating_add(bytes as u64) > *most as u64) {
                return Err(QuotaExceeded::Bytes(most));
            }
            if let Some(rate) = rate
                && !self.changes.admits(&user.name, Instant::now())
            {
                return Err(QuotaExceeded::Changes(rate));
            }
        }
        let charged = if max_bytes.is_some() { bytes.saturating_add(deferred) as u64 } else { 0 };
        usage.charge(name, &user.name, charged, is_pending);
        Ok(charged)
    }

    /// Writes the file if the usage has changed.
    pub(crate) fn save(&self) {
        let mut has_failed = lock(&self.saving);
        let Some(file) = &self.file else { return };
        let Some(rows) = lock(&self.usage).take_unsaved() else { return };
        let written = serde_json::to_vec(&rows).map_err(Into::into).and_then(|json| replace(file, &json));
        if let Err(error) = &written {
            lock(&self.usage).mark_unsaved();
            if !*has_failed {
                tracing::warn!(
                    %error,
                    file = %file.display(),
                    hint = "quota usage is not saved; check the free space in the data directory",
                    "cannot store the usage of users"
                );
            }
        }
        *has_failed = written.is_err();
    }
}

impl fmt::Display for QuotaExceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Documents(max) => {
                write!(f, "you have reached your limit of {max} documents (--max-user-documents); delete one")
            }
            Self::Bytes(max) => {
                write!(
                    f,
                    "the change exceeds your limit of {max} bytes (--max-user-bytes); delete or remove data"
                )
            }
            Self::Changes(max) => {
                write!(
                    f,
                    "rate limit exceeded: you may make {max} changes per second (--max-user-changes); try again later"
                )
            }
        }
    }
}

/// Returns the limit of a user, from the value of its option and its default.
fn effective_limit<T>(user: &User, option: Option<T>, default: T) -> Option<T> {
    if user.is_unlimited() {
        return None;
    }
    option.or_else(|| user.has_jwt().then_some(default))
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::{Credential, Rights};

    #[test]
    fn a_client_at_its_quota_can_remove_and_waits_for_a_recount() {
        let limits = UserLimits { bytes: Some(100), ..UserLimits::default() };
        let quotas = Quotas::new(limits, None, Usage::default());
        let [ann, bob] =
            ["ann", "bob"].map(|name| User::new(name, Credential::Listed([0; 32]), Rights::default()));
        assert_eq!(quotas.admit_change(&ann, "a", 70), Ok(()));
        assert!(quotas.admit_change(&ann, "b", 31).unwrap_err().contains("--max-user-bytes"));
        assert_eq!(*lock(&quotas.waiting), HashMap::from([("ann".into(), 69)]));
        for (user, bytes) in [(&ann, 30), (&ann, 0), (&bob, 100), (&User::local(), 1000)] {
            assert_eq!(quotas.admit_change(user, "a", bytes), Ok(()), "{}", user.name);
        }
    }
}
