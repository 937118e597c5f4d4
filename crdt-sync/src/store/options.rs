//! Settings of a store in a file.

use std::path::Path;
use std::time::Duration;

use redb::{Builder, Database};

use super::backup::import_in_place;
use super::database_file::OpenDatabase;
use super::file::{self, FileKind};
use super::watched_file::WatchedFile;
use super::{RedbStore, StoreError, StoreFault};

/// Settings of a [`RedbStore`], from [`RedbStore::options`].
///
/// ```
/// use crdt_sync::store::RedbStore;
/// use std::time::Duration;
///
/// # let path = std::env::temp_dir().join(format!("crdt-sync-options-{}.redb", std::process::id()));
/// // A crash of the machine loses 10 seconds of updates at most, and peers usually have these.
/// let store = RedbStore::options().longest_wait(Duration::from_secs(10)).open(&path)?;
/// # drop(store);
/// # std::fs::remove_file(path).ok();
/// # Ok::<(), crdt_sync::store::StoreError>(())
/// ```
#[derive(Clone, Debug)]
#[must_use = "options do nothing until a store is opened"]
pub struct RedbOptions {
    longest_wait: Duration,
    cache_bytes: usize,
    is_moved: bool,
    has_clones: bool,
    /// `None` selects the default, which is off only for a simulated disk.
    has_journal: Option<bool>,
}

impl Default for RedbOptions {
    fn default() -> Self {
        Self {
            longest_wait: DEFAULT_COMMIT_DELAY,
            cache_bytes: CACHE_BYTES,
            is_moved: false,
            has_clones: false,
            has_journal: None,
        }
    }
}

const DEFAULT_COMMIT_DELAY: Duration = Duration::from_secs(2);

/// A small cache is enough: startup reads the file once, and a commit touches only a few pages.
const CACHE_BYTES: usize = 8 << 20;

impl RedbOptions {
    /// Sets the group commit delay: how long a node may batch updates before it commits them. Default: two seconds.
    ///
    /// Each commit writes about 30 kB, even for small updates, so a longer delay reduces write amplification. A crash
    /// can lose the updates of this period, unless a peer has them. Zero commits as often as the disk allows.
    ///
    /// The delay adds no latency for callers. [`durable`](crate::Node::durable) and [`shutdown`](crate::Node::shutdown)
    /// start a commit immediately, and [`replicated`](crate::Node::replicated) starts one on each linked peer. A full
    /// batch or a sale from a [`BoundedCounter`](crdt_core::BoundedCounter) also starts a commit. While a peer that
    /// requests no commits is linked, such as a directly driven [`Engine`](crate::proto::Engine),
    /// remote updates are committed immediately.
    #[doc(alias = "commit_interval")]
    pub fn longest_wait(mut self, wait: Duration) -> Self {
        self.longest_wait = wait;
        self
    }

    /// Sets the size of the page cache. Default: 8 MiB. A larger cache helps only compaction.
    pub fn cache_bytes(mut self, bytes: usize) -> Self {
        self.cache_bytes = bytes;
        self
    }

    /// Declares that this file is a copy whose original will never run again. Default: `false`.
    ///
    /// A copy normally inherits no escrow rights of a [`BoundedCounter`](crdt_core::BoundedCounter), because the
    /// original may still spend them. With this setting it takes them over. If the original has sold or transferred
    /// anything since the copy was made, units can be sold twice until the node has received the newer updates from a
    /// peer.
    ///
    /// A store detects `cp`, `rsync` and restored backups. A clone of the whole disk is detected when both nodes are
    /// linked to one cluster: see [`Reason::StoreCloned`](crate::Reason::StoreCloned).
    pub fn moved(mut self, moved: bool) -> Self {
        self.is_moved = moved;
        self
    }

    /// Declares that several machines can start from clones of this disk, such as snapshots of a virtual machine.
    /// Default: `false`.
    ///
    /// No incarnation then inherits escrow rights of a [`BoundedCounter`](crdt_core::BoundedCounter), so clones cannot
    /// sell the same units. A node transfers its rights to a peer in a graceful shutdown. A crash loses them.
    pub fn cloned_disks(mut self, cloned: bool) -> Self {
        self.has_clones = cloned;
        self
    }

    /// Commits to a write-ahead log while commits are frequent. Default: `true`.
    ///
    /// Commits are frequent if callers often await [`durable`](crate::Node::durable) or [`replicated`](crate::Node::replicated). Such a
    /// commit is as durable as a transaction, but takes one sync instead of two, and far fewer bytes. The log is the file
    /// `NAME.journal`. It is checkpointed into the store every second, and removed when commits become rare or the store
    /// closes. Your own driver of an `Engine`, or a wrapper of the store, must call
    /// [`checkpoint`](super::Store::checkpoint) for that.
    ///
    /// After a crash, keep the two files together. A store always replays its journal, regardless of this setting, and
    /// fails to open if the journal is missing. An older release that cannot replay it rejects the file, until this
    /// version has opened and closed it: versions up to 0.1.1, and those up to 0.1.8 if the journal
    /// covers the document of [`Node::builder`](crate::Node::builder).
    #[doc(alias = "wal")]
    pub fn journal(mut self, journal: bool) -> Self {
        self.has_journal = Some(journal);
        self
    }

    /// Opens or creates the file, like [`RedbStore::open`].
    ///
    /// # Errors
    ///
    /// If the file is in use, damaged or not a store, or if the disk fails. The file is unchanged.
    pub fn open(self, path: impl AsRef<Path>) -> Result<RedbStore, StoreError> {
        let path = &file::absolute(path.as_ref());
        prepare(path).map_err(|fault| StoreError::new(path.display().to_string(), fault))?;
        self.open_existing(path)
    }

    /// Opens a simulated disk, like [`RedbStore::with_backend`]. It has a journal only after
    /// [`journal(true)`](Self::journal), because that is a real file beside the file `name`.
    ///
    /// # Errors
    ///
    /// See [`open`](Self::open).
    #[doc(hidden)]
    #[cfg(feature = "sim")]
    pub fn open_with_backend<B: redb::StorageBackend>(
        mut self,
        name: impl AsRef<Path>,
        backend: impl Fn() -> B + Send + 'static,
    ) -> Result<RedbStore, StoreError> {
        self.has_journal.get_or_insert(false);
        let options = self.clone();
        let open = move |_: &Path| {
            Ok(OpenDatabase { database: options.database().create_with_backend(backend())?, file: None })
        };
        RedbStore::open_with(name.as_ref(), self, Box::new(open))
    }

    pub(super) fn open_existing(self, path: &Path) -> Result<RedbStore, StoreError> {
        let options = self.clone();
        let open = move |path: &Path| {
            let file = WatchedFile::open(path)?;
            Ok(OpenDatabase {
                database: options.database().create_with_backend(file.clone())?,
                file: Some(file),
            })
        };
        RedbStore::open_with(path, self, Box::new(open))
    }

    pub(super) fn commit_delay(&self) -> Duration {
        self.longest_wait
    }

    pub(super) fn is_moved(&self) -> bool {
        self.is_moved
    }

    pub(super) fn has_journal(&self) -> bool {
        self.has_journal.unwrap_or(true)
    }

    pub(super) fn has_clones(&self) -> bool {
        self.has_clones
    }

    /// Returns a database builder that verifies the file on every open. By default, redb does so only after a crash.
    pub(super) fn database(&self) -> Builder {
        let mut builder = Database::builder();
        builder.set_cache_size(self.cache_bytes).set_check_integrity_on_open(true);
        builder
    }
}

/// Ensures that `path` is a database. Creates one if the file is missing or empty, and imports a backup in place.
fn prepare(path: &Path) -> Result<(), StoreFault> {
    match FileKind::from_path(path).map_err(|error| StoreFault::from(&error))? {
        FileKind::Empty => file::create_empty(path),
        FileKind::Backup => import_in_place(path),
        // The process that created the file may have crashed before it synced the directory.
        FileKind::Other => file::sync_directory(path).map_err(|error| (&error).into()),
    }
}
