//! The limits for each user.
//!
//! A document counts for the user who has created it. The bytes of a user in a document are those of the user's changes,
//! but at most the size of the document. The host measures that size only when a user reaches the limit.

use std::collections::HashMap;
use std::fmt;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crdt_core::{Doc, Json};
use tokio::time::sleep;

use super::heavy;
use super::rate::Rates;
use super::usage::Usage;
use crate::access::User;
use crate::http::App;
use crate::http::message::conditions::json_at;

/// The default limits of a user with a signed token: a share of the host's places, bytes, and changes per second.
const SHARE: usize = 10;
const BYTES: usize = 100 << 20;
const CHANGES: u32 = 100;
/// The bytes per second that the host measures for one user, and the cost of a measurement and of a look at a name.
const EFFORT: u32 = 4 << 20;
const MEASUREMENT: u64 = 128 << 10;
const LOOK: f64 = 128.0;
/// The shortest interval between two writes of the file.
const TICK: Duration = Duration::from_secs(1);
/// The ticks between two searches for documents that have expired, or that other hosts have deleted.
const SWEEP: u64 = 30;

/// The limits for each user. A limit applies to all users without the right `unlimited` or `admin`. If it is `None`, users of
/// the token file have none, and users with a signed token have its default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserLimits {
    /// The documents that the user has created. Default a tenth of the host's limit.
    pub documents: Option<usize>,
    /// The bytes of the user in all documents. Default 100 MiB.
    pub bytes: Option<usize>,
    /// Event streams and pages. Default a tenth of the host's limit.
    pub sockets: Option<usize>,
    /// Changes per second, on average over ten seconds. Default 100.
    pub changes: Option<u32>,
}

/// The limits for each user, and the usage so far.
#[derive(Debug)]
pub struct Quotas {
    limits: UserLimits,
    /// The file that keeps the usage for the next start.
    file: Option<PathBuf>,
    usage: Mutex<Usage>,
    changes: Rates,
    effort: Rates,
    /// The users with a page at the limit of bytes, and the sum below which their change fits.
    waiting: Mutex<HashMap<Arc<str>, u64>>,
    /// One write of the file runs at a time. The value tells whether the last one has failed.
    saving: Mutex<bool>,
}

/// A limit that refuses a change, with its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exceeded {
    Documents(usize),
    Bytes(usize),
    Changes(u32),
}

/// The size of a request in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Growth {
    /// The body, which must fit.
    pub(crate) bytes: usize,
    /// The most that the request copies inside the document. It counts until the next measurement.
    pub(crate) copied: usize,
}

/// Keeps the usage of a document while a request or a page can change it.
pub(crate) struct Hold {
    app: Arc<App>,
    name: Arc<str>,
    pending: u64,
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

    fn new(limits: UserLimits, file: Option<PathBuf>, usage: Usage) -> Self {
        Self {
            limits,
            file,
            usage: Mutex::new(usage),
            changes: Rates::new(limits.changes.unwrap_or(CHANGES)),
            effort: Rates::new(EFFORT),
            waiting: Mutex::default(),
            saving: Mutex::default(),
        }
    }

    /// Counts a change of a page that adds `bytes`. A change that only removes has 0 bytes, and is always admitted. The call
    /// waits for nothing, so it can run under the lock of the document.
    ///
    /// # Errors
    /// If the change is beyond a limit. The text names the limit and its option. The same change can fit later.
    pub fn admit_change(&self, user: &User, document: &str, bytes: usize) -> Result<(), String> {
        let admitted = self.admit(user, &document.into(), Growth { bytes, copied: 0 }, 0, false);
        if let Err(Exceeded::Bytes(most)) = admitted
            && bytes <= most
        {
            lock(&self.waiting).insert(user.name.clone(), (most - bytes) as u64);
        }
        admitted.map(drop).map_err(|exceeded| exceeded.to_string())
    }

    /// Returns the number of event streams and pages that a user may have, of `all` places.
    pub(crate) fn sockets(&self, user: &User, all: usize) -> Option<usize> {
        limit(user, self.limits.sockets, all.div_ceil(SHARE))
    }

    /// Checks and charges a change. It `replaces` a value of this size. Returns the charged bytes.
    fn admit(
        &self,
        user: &User,
        name: &Arc<str>,
        Growth { bytes, copied }: Growth,
        replaces: u64,
        is_pending: bool,
    ) -> Result<u64, Exceeded> {
        let most = limit(user, self.limits.bytes, BYTES);
        let rate = limit(user, self.limits.changes, CHANGES);
        if most.is_none() && rate.is_none() {
            return Ok(0);
        }
        let mut usage = lock(&self.usage);
        if bytes > 0 {
            let kept = usage.bytes(&user.name).saturating_sub(replaces.min(usage.bytes_in(name, &user.name)));
            if let Some(most) = most.filter(|most| kept.saturating_add(bytes as u64) > *most as u64) {
                return Err(Exceeded::Bytes(most));
            }
            if let Some(rate) = rate
                && !self.changes.admits(&user.name, Instant::now())
            {
                return Err(Exceeded::Changes(rate));
            }
        }
        let charged = if most.is_some() { bytes.saturating_add(copied) as u64 } else { 0 };
        usage.charge(name, &user.name, charged, is_pending);
        Ok(charged)
    }

    /// Writes the file if the usage has changed.
    fn save(&self) {
        let mut has_failed = lock(&self.saving);
        let Some(file) = &self.file else { return };
        let Some(rows) = lock(&self.usage).take_unsaved() else { return };
        let new = file.with_extension("new");
        let written = std::fs::File::create(&new).and_then(|mut out| {
            out.write_all(&serde_json::to_vec(&rows)?)?;
            out.sync_all()?;
            std::fs::rename(&new, file)
        });
        if let Err(error) = &written {
            lock(&self.usage).mark_unsaved();
            if !*has_failed {
                tracing::warn!(%error, file = %file.display(), "cannot store the usage of users");
            }
        }
        *has_failed = written.is_err();
    }
}

impl fmt::Display for Exceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Documents(most) => {
                write!(
                    f,
                    "you have reached your limit of {most} documents (--max-user-documents); delete one"
                )
            }
            Self::Bytes(most) => {
                write!(
                    f,
                    "the change exceeds your limit of {most} bytes (--max-user-bytes); delete or remove data"
                )
            }
            Self::Changes(most) => {
                write!(f, "you may make {most} changes per second (--max-user-changes); try again later")
            }
        }
    }
}

impl Hold {
    /// Holds a document. Returns `None` if no user of the host has a limit.
    pub(crate) fn new(app: &Arc<App>, name: &str) -> Option<Self> {
        if app.jwt.is_none() && app.quotas.limits == UserLimits::default() {
            return None;
        }
        let name = Arc::from(name);
        // The row can belong to a deleted document of the same name.
        app.settle(&name);
        lock(&app.quotas.usage).hold(&name);
        Some(Self { app: app.clone(), name, pending: 0 })
    }

    /// Counts the document for the user if it is new. It stops counting if it is still absent after the last hold.
    pub(crate) fn admit_document(&self, user: &User) -> Result<(), Exceeded> {
        let Self { app, name, .. } = self;
        let most = limit(user, app.quotas.limits.documents, app.documents.limit().div_ceil(SHARE));
        let Some(most) = most else { return Ok(()) };
        let create = || lock(&app.quotas.usage).create(name, &user.name, most);
        if app.documents.host().is_listed(name) || create() {
            return Ok(());
        }
        app.settle_all_of(&user.name);
        if create() { Ok(()) } else { Err(Exceeded::Documents(most)) }
    }

    /// Counts a request, like [`Quotas::admit_change`]. Before a refusal, it looks for bytes that have become free.
    /// `replaced` is the pointer of the value that the request replaces.
    pub(crate) async fn admit_request(
        &mut self,
        user: &User,
        growth: Growth,
        replaced: Option<&str>,
    ) -> Result<(), Exceeded> {
        let Self { app, name, .. } = &*self;
        let admit = |replaces| app.quotas.admit(user, name, growth, replaces, true);
        let mut admitted = admit(0);
        if let Err(Exceeded::Bytes(most)) = admitted
            && growth.bytes <= most
        {
            app.recount(&user.name, (most - growth.bytes) as u64).await;
            admitted = admit(0);
            if let (Err(Exceeded::Bytes(_)), Some(at)) = (admitted, replaced) {
                let size = |doc: &Doc<Json>| json_at(doc, at).map_or(0, |json| json.len() as u64);
                admitted = admit(app.inspect(&user.name, name, size).await.unwrap_or(0));
            }
        }
        self.pending += admitted?;
        Ok(())
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        lock(&self.app.quotas.usage).unhold(&self.name, self.pending);
        self.app.settle(&self.name);
    }
}

impl App {
    /// Frees usage for pages that wait, and stores it. It never ends.
    pub(crate) async fn maintain_quotas(self: &Arc<Self>) {
        let mut pause = TICK;
        for tick in 1_u64.. {
            sleep(pause).await;
            let waiting = std::mem::take(&mut *lock(&self.quotas.waiting));
            for (user, target) in waiting {
                self.recount(&user, target).await;
            }
            if tick % SWEEP == 0 {
                let names = lock(&self.quotas.usage).names();
                heavy::run(names.len() > heavy::ENTRIES / 4, || {
                    names.iter().for_each(|name| self.settle(name))
                });
            }
            let begun = Instant::now();
            self.save_quotas().await;
            // A large file gets a tenth of the time.
            pause = TICK.max(begun.elapsed() * 10);
        }
    }

    pub(crate) async fn save_quotas(self: &Arc<Self>) {
        let app = self.clone();
        // The task logs its error.
        let _ = tokio::task::spawn_blocking(move || app.quotas.save()).await;
    }

    /// Frees the usage of a document that is deleted or has no value.
    fn settle(&self, name: &Arc<str>) {
        let Some(turn) = lock(&self.quotas.usage).idle_turn(name) else { return };
        let host = self.documents.host();
        let is_listed = host.is_listed(name);
        let exists = is_listed || host.contains(name);
        lock(&self.quotas.usage).release(name, turn, is_listed, exists);
    }

    /// Settles the documents of a user. Returns false if the user has caused too much work for now.
    fn settle_all_of(&self, user: &Arc<str>) -> bool {
        if !self.quotas.effort.admits_share(user, LOOK, Instant::now()) {
            return false;
        }
        let names = lock(&self.quotas.usage).names_of(user);
        self.quotas.effort.spend(user, LOOK * names.len() as f64, Instant::now());
        for name in &names {
            self.settle(name);
        }
        true
    }

    /// Measures the documents of a user until the user has at most `target` bytes.
    async fn recount(&self, user: &Arc<str>, target: u64) {
        if !self.settle_all_of(user) {
            return;
        }
        let names = lock(&self.quotas.usage).unmeasured(user, Instant::now());
        for name in names {
            if lock(&self.quotas.usage).bytes(user) <= target {
                return;
            }
            // The lock of the document keeps changes from adding bytes between the measurement and its use.
            let measure = |doc: &Doc<Json>| {
                let size = size_of_document(doc);
                lock(&self.quotas.usage).measure(&name, size, Instant::now());
                size
            };
            self.inspect(user, &name, measure).await;
        }
    }

    /// Returns a size in a document, unless the user has caused too much work for now.
    async fn inspect(
        &self,
        user: &Arc<str>,
        name: &str,
        size: impl FnOnce(&Doc<Json>) -> u64,
    ) -> Option<u64> {
        if !self.quotas.effort.admits_share(user, MEASUREMENT as f64, Instant::now()) {
            return None;
        }
        let node = self.documents.find(name).await.ok()??;
        let size = heavy::run(true, || node.read(size)).ok()?;
        self.quotas.effort.spend(user, size as f64, Instant::now());
        Some(size)
    }
}

/// Returns the larger of the two sizes. JSON lacks removed and concurrent values, and the encoding can be compressed.
fn size_of_document(doc: &Doc<Json>) -> u64 {
    let encoded = doc.encode().map_or(usize::MAX >> 1, |bytes| bytes.len());
    json_at(doc, "").map_or(0, |json| json.len()).max(encoded) as u64
}

/// Returns the limit of a user, from the value of its option and its default.
fn limit<T>(user: &User, option: Option<T>, default: T) -> Option<T> {
    if user.is_unlimited() {
        return None;
    }
    option.or_else(|| user.is_signed_in().then_some(default))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::{Credential, Rights};

    #[test]
    fn a_page_at_its_limit_can_remove_and_waits_for_a_recount() {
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
