//! Caches the keys that verify tokens, and refreshes them. A *fetch* loads the JWKS from its file or URL.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jsonwebtoken::Algorithm;
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::{Instant, timeout};

use super::key::{Key, KeyParser};
use super::source::{Source, read_file};

/// A token without `kid` is tried with each key, so their number has a limit.
const MAX_KEYS: usize = 100;
/// The interval between two fetches of the JWKS. A revoked key stays valid for up to this long.
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);
/// The backoff after a failed fetch, and after one that a token has triggered. Anybody can send a token with an unknown
/// key, so without this rate limit a client could make the host flood the identity provider.
const FETCH_BACKOFF: Duration = Duration::from_secs(5);

/// The keys of the secret's file and of the JWKS.
#[derive(Debug)]
pub(super) struct Keyring {
    secret_file: Option<PathBuf>,
    source: Option<Source>,
    algorithm: Option<Algorithm>,
    /// Receivers are notified only when the keys change, not when the error does.
    pub(super) keys: watch::Sender<Keys>,
    /// Serializes fetches. The value is the earliest time at which a token may trigger the next one.
    fetch_lock: Arc<Mutex<Instant>>,
    reload: Notify,
}

/// The last valid keys.
#[derive(Clone, Debug, Default)]
pub(super) struct Keys {
    secret: Option<Key>,
    /// `None` until the first successful fetch.
    jwks: Option<Vec<Key>>,
    /// Whether the last fetch gave a JWKS.
    is_current: bool,
    /// The error of the last fetch of the JWKS.
    error: Option<String>,
}

impl Keys {
    pub(super) fn iter(&self) -> impl Iterator<Item = &Key> {
        self.secret.iter().chain(self.jwks.iter().flatten())
    }

    pub(super) fn count(&self) -> usize {
        self.iter().count()
    }

    /// Returns the reason why the host may reject valid tokens.
    pub(super) fn error(&self) -> Option<String> {
        let has_none = self.jwks.is_some() && self.count() == 0;
        if self.error.is_none() && has_none {
            return Some("the JWKS has no key".to_owned());
        }
        self.error.clone()
    }

    /// Replaces the keys from the JWKS. `skipped` is the reason why the first unusable entry was left out of `set`.
    fn replace_jwks(&mut self, set: Vec<Key>, skipped: Option<String>) -> Result<(), String> {
        if set.len() > MAX_KEYS {
            // Accept no new keys from an oversized JWKS, but still apply its revocations.
            if let Some(old) = &mut self.jwks {
                old.retain(|old| set.iter().any(|key| key.hash == old.hash));
            }
            self.is_current = false;
            return Err(format!("the JWKS has {} keys, and the limit is {MAX_KEYS}", set.len()));
        }
        let is_empty = set.is_empty();
        let was_empty = self.jwks.replace(set).is_some_and(|old| old.is_empty());
        match skipped {
            Some(reason) if is_empty => return Err(format!("the JWKS has no usable key; {reason}")),
            None if is_empty && !was_empty => tracing::warn!("the JWKS of --jwt-keys has no key"),
            _ => {}
        }
        Ok(())
    }
}

impl Keyring {
    /// Loads the key files. A URL is fetched later, so that the host can start while the identity provider is down.
    pub(super) fn load(
        secret_file: Option<PathBuf>,
        source: Option<Source>,
        algorithm: Option<Algorithm>,
    ) -> Result<Self, String> {
        let fetch_lock = Arc::new(Mutex::new(Instant::now()));
        let keyring = Self {
            secret_file,
            source,
            algorithm,
            keys: watch::Sender::default(),
            fetch_lock,
            reload: Notify::new(),
        };
        keyring.read_secret()?;
        if let Some(Source::File(path)) = &keyring.source {
            keyring.install_jwks(read_file(path)).map_err(|error| format!("--jwt-keys {error}"))?;
        }
        Ok(keyring)
    }

    /// Reloads the secret, and makes [`maintain`](Self::maintain) fetch the JWKS.
    pub(super) fn reload(&self) -> Result<(), String> {
        self.reload.notify_one();
        self.read_secret()
    }

    /// Fetches the JWKS periodically and on each reload. Never returns.
    pub(super) async fn maintain(&self) {
        loop {
            let delay = if self.refresh().await.is_ok() { REFRESH_INTERVAL } else { FETCH_BACKOFF };
            // Both results lead to the next fetch.
            let _ = timeout(delay, self.reload.notified()).await;
        }
    }

    /// Fetches the JWKS now. Keeps the old keys if the source gives no JWKS.
    pub(super) async fn refresh(&self) -> Result<(), String> {
        let mut next_allowed = self.fetch_lock.lock().await;
        let result = self.fetch_jwks().await;
        if result.is_err() {
            *next_allowed = Instant::now() + FETCH_BACKOFF;
        }
        result
    }

    /// Fetches the JWKS for a token with an unknown key, at most once per `FETCH_BACKOFF`. Waits for any fetch in
    /// progress.
    pub(super) async fn refresh_for_unknown_key(self: &Arc<Self>) {
        // Subscribe before locking, to notice if the fetch in progress brings new keys.
        let keys = self.keys.subscribe();
        let mut next_allowed = self.fetch_lock.clone().lock_owned().await;
        if self.source.is_none() || keys.has_changed().unwrap_or(false) || Instant::now() < *next_allowed {
            return;
        }
        let keyring = self.clone();
        // Spawn a task, so that a disconnecting client does not cancel the fetch for all others.
        let fetch_task = tokio::spawn(async move {
            let result = keyring.fetch_jwks().await;
            *next_allowed = Instant::now() + FETCH_BACKOFF;
            result
        });
        // `fetch_jwks` has already recorded and logged any error.
        let _ = fetch_task.await;
    }

    /// Returns whether the JWKS may contain keys that the host has failed to fetch.
    pub(super) fn is_stale(&self) -> bool {
        self.source.is_some() && !self.keys.borrow().is_current
    }

    fn read_secret(&self) -> Result<(), String> {
        let Some(path) = &self.secret_file else { return Ok(()) };
        let parser = KeyParser { algorithm: self.algorithm, is_public: false };
        // Keep the path out of this error, because the operator may have passed the secret itself by mistake.
        let file =
            read_file(path).map_err(|error| format!("cannot read the file of --jwt-secret-file: {error}"))?;
        let secret = parser
            .parse_secret_file(&file)
            .map_err(|error| format!("--jwt-secret-file {}: {error}", path.display()))?;
        self.keys.send_modify(|keys| keys.secret = Some(secret));
        Ok(())
    }

    async fn fetch_jwks(&self) -> Result<(), String> {
        let Some(source) = &self.source else { return Ok(()) };
        let result = self.install_jwks(source.fetch().await);
        let error = result.clone().err();
        self.keys.send_if_modified(|keys| {
            match &error {
                _ if keys.error == error => {}
                Some(error) => tracing::warn!(
                    error,
                    hint = "check the JWT key options with `crdt-host doctor`",
                    "cannot read the keys for signed tokens"
                ),
                None => tracing::info!("read the keys for signed tokens again"),
            }
            keys.error = error;
            false
        });
        result
    }

    /// Installs the keys of a fetched JWKS. A key that it no longer lists is revoked, even if the result is an error.
    fn install_jwks(&self, content: Result<Vec<u8>, String>) -> Result<(), String> {
        let Some(source) = &self.source else { return Ok(()) };
        let parser = KeyParser { algorithm: self.algorithm, is_public: matches!(source, Source::Url { .. }) };
        let parsed = content.and_then(|json| parser.parse_jwks(&json));
        let mut result = Ok(());
        self.keys.send_if_modified(|keys| {
            keys.is_current = parsed.is_ok();
            let hashes = |keys: &Keys| keys.iter().map(|key| key.hash).collect::<Vec<_>>();
            let before = hashes(keys);
            result = parsed.and_then(|(set, skipped)| keys.replace_jwks(set, skipped));
            hashes(keys) != before
        });
        result.map_err(|error| format!("{source}: {error}"))
    }
}
