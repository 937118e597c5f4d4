//! A write-ahead log for a [`RedbStore`](super::RedbStore), while commits are frequent.
//!
//! A database transaction writes several pages and syncs twice, whereas a journal entry needs one write and one sync.
//! Each transaction is a *checkpoint*: it stores the batches of the journal, and a new random *epoch*. Only entries of
//! that epoch are valid, so the journal restarts right after its id. `docs/internals/store-format.md` has the layout.
//!
//! The journal becomes active after eight commits within a second. The file is removed after a second with fewer commits, and at
//! shutdown. Creating and removing it takes six syncs, so a burst of 9 to 13 commits costs up to five more syncs than without a
//! journal. Checkpoints happen each second, at 2 MiB, before a read of the change feed, and with each write that bypasses the journal.
//!
//! A batch of the unnamed document bypasses it if it has snapshot pieces or over 32 KiB of records, which would be written twice.
//! So does a batch without records, so that a host's membership list raises no format version.

mod encoding;
#[cfg(fuzzing)]
pub mod fuzzing;

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use redb::Database;

use super::file::{self, FileId, file_at};
use super::named::JournalBatches;
use super::root::{self, JournalScope};
use super::{NamedBatch, StoreFault};
use crate::proto::Batch;

/// The size of the file. It is fixed, so that truncation can be distinguished from a torn last entry. It also bounds
/// the data that a checkpoint writes while commits wait.
const FILE_BYTES: usize = 2 << 20;
/// The offset of the first entry, which follows the id.
const FIRST_ENTRY: usize = size_of::<u64>();

/// The journal of one store.
pub(super) struct Journal {
    path: PathBuf,
    /// Whether the file may exist and the database may refer to it.
    is_open: bool,
    /// `None` after an error, because a handle can report a false success after a failed sync.
    file: Option<(File, Option<FileId>)>,
    /// Distinguishes this file from the journals of other stores, and from earlier ones of this store.
    id: u64,
    /// `None` while the database may have recorded a different epoch, or none.
    epoch: Option<u64>,
    /// The end of the last entry.
    end: usize,
    /// The documents that the entries of the epoch may have.
    scope: JournalScope,
    /// The acknowledged batches that the database lacks, by name.
    batches: JournalBatches,
    /// The same for the unnamed document, whose entries have no snapshot.
    unnamed: Batch,
}

/// The result of [`Journal::recover`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recovered {
    /// The database has all its data.
    Nothing,
    Batches,
    /// An operator has put an empty file in place of the journal. The database is then like an older copy.
    Discarded,
    /// The end of the file is missing, and may have had further batches. This is like an older copy, too.
    Truncated,
}

impl Journal {
    pub(super) fn for_store(store: &Path) -> Self {
        let path = file::with_suffix(&store.canonicalize().unwrap_or_else(|_| store.to_owned()), ".journal");
        Self {
            path,
            is_open: false,
            file: None,
            id: random(),
            epoch: None,
            end: 0,
            scope: JournalScope::Named,
            batches: JournalBatches::new(),
            unnamed: Batch::default(),
        }
    }

    /// Replays the entries that remain after a crash.
    pub(super) fn recover(&mut self, database: &Database) -> Result<Recovered, StoreFault> {
        let Some((id, epoch, has_fixed_length)) = root::journal(database)? else {
            return Ok(Recovered::Nothing);
        };
        let mut bytes = Vec::new();
        let path = self.path.display();
        let unusable = |kind, cause: String| StoreFault::Disk {
            kind,
            reason: format!(
                "the last writes before a crash are in {path}, which {cause}; restore that journal file, or create \
                 an empty one to discard these writes"
            ),
        };
        let read =
            File::open(&self.path).and_then(|file| file.take(FILE_BYTES as u64).read_to_end(&mut bytes));
        if read.map_err(|error| unusable(error.kind(), format!("cannot be read: {error}")))? == 0 {
            return Ok(Recovered::Discarded);
        }
        if !bytes.starts_with(&id.to_le_bytes()) {
            return Err(unusable(
                ErrorKind::InvalidData,
                "belongs to another store, or to another point in its history".to_owned(),
            ));
        }
        let batches = encoding::read(&bytes, FIRST_ENTRY, epoch)
            .map_err(|at| unusable(ErrorKind::InvalidData, format!("is damaged at byte {at}")))?;
        for batch in &batches {
            self.coalesce(batch);
        }
        self.is_open = true;
        self.id = id;
        Ok(if has_fixed_length && bytes.len() < FILE_BYTES {
            Recovered::Truncated
        } else {
            Recovered::Batches
        })
    }

    /// Makes the recovered entries durable. The last one may be only in the page cache, if its sync never succeeded.
    pub(super) fn sync_again(&self) -> io::Result<()> {
        let mut file = File::options().read(true).write(true).open(&self.path)?;
        let mut bytes = Vec::new();
        (&file).take(FILE_BYTES as u64).read_to_end(&mut bytes)?;
        // A failed sync can mark its pages as clean, so they are written again. The unused end stays a hole, which needs
        // no space. A full copy-on-write file system rejects even that write, and must not prevent startup.
        let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        let _ = file.rewind().and_then(|()| file.write_all(&bytes[..used]));
        file.sync_data()
    }

    pub(super) fn is_open(&self) -> bool {
        self.is_open
    }

    pub(super) fn batches_by_name(&self) -> &JournalBatches {
        &self.batches
    }

    pub(super) fn batches(&self) -> impl Iterator<Item = &NamedBatch> {
        self.batches.values().flatten()
    }

    pub(super) fn unnamed(&self) -> &Batch {
        &self.unnamed
    }

    /// Returns whether the database has all batches.
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty() && self.unnamed.records.is_empty()
    }

    pub(super) fn scope(&self) -> JournalScope {
        self.scope
    }

    /// Admits the unnamed document. The database must record that before the first such entry, so the epoch ends.
    pub(super) fn widen_scope(&mut self) {
        if self.scope == JournalScope::Named {
            self.scope = JournalScope::All;
            self.epoch = None;
        }
    }

    /// Appends and syncs these batches. On `false`, the caller must write them in a transaction instead.
    pub(super) fn append(&mut self, batches: &[NamedBatch]) -> bool {
        let (Some(epoch), Some((file, id))) = (self.epoch, &mut self.file) else { return false };
        debug_assert!(
            self.scope == JournalScope::All || batches.iter().all(|batch| !batch.name.is_empty()),
            "an older release would replay the unnamed document as a named one"
        );
        let Some(entry) = encoding::entry(batches, epoch, self.end, FILE_BYTES - self.end) else {
            return false;
        };
        let written = file.seek(SeekFrom::Start(self.end as u64)).and_then(|_| file.write_all(&entry));
        if written.and_then(|()| file.sync_data()).is_err() || file_at(&self.path) != *id {
            self.file = None;
            self.epoch = None;
            return false;
        }
        self.end += entry.len();
        for batch in batches {
            self.coalesce(batch);
        }
        true
    }

    /// Coalesces a batch with the pending ones of its document, so that a checkpoint writes less.
    fn coalesce(&mut self, new: &NamedBatch) {
        if new.name.is_empty() {
            return extend(&mut self.unnamed, &new.batch);
        }
        let Some(pending) = self.batches.get_mut(&new.name) else {
            self.batches.insert(new.name.clone(), vec![new.clone()]);
            return;
        };
        if let Some(keep_from) = new.batch.snapshot.as_ref().and_then(|snapshot| snapshot.keep_from) {
            for old in pending.iter_mut() {
                old.batch.records.retain(|record| record.index >= keep_from);
            }
        }
        match pending.last_mut() {
            Some(last) if new.batch.snapshot.is_none() => {
                last.info = new.info;
                extend(&mut last.batch, &new.batch);
            }
            _ => pending.push(new.clone()),
        }
    }

    /// Ends the epoch before a transaction. Pass `store_path` to continue journaling. Returns the id and the next epoch
    /// in that case, unless the file cannot be opened.
    pub(super) fn begin_checkpoint(&mut self, store_path: Option<&Path>) -> Option<(u64, u64)> {
        self.epoch = None;
        let store = store_path?;
        if self.file.is_none() {
            self.is_open = true;
            self.file = self.open(store).ok();
        }
        self.file.as_ref().map(|_| (self.id, random()))
    }

    /// Opens or creates the file. A file with the current id keeps its entries, which stay valid until the checkpoint
    /// commits.
    fn open(&mut self, store: &Path) -> io::Result<(File, Option<FileId>)> {
        let mut file = file::private_options().create(true).truncate(false).open(&self.path)?;
        let mut found = Vec::new();
        (&file).take(FIRST_ENTRY as u64).read_to_end(&mut found)?;
        if found != self.id.to_le_bytes() {
            self.id = random();
        }
        file.rewind()?;
        file.write_all(&self.id.to_le_bytes())?;
        file.set_len(FILE_BYTES as u64)?;
        file.set_permissions(store.metadata()?.permissions())?;
        file.sync_all()?;
        file::sync_directory(&self.path)?;
        let id = file::id(&file);
        Ok((file, id))
    }

    /// Discards the pending batches, once the database has them.
    pub(super) fn clear(&mut self) {
        self.batches.clear();
        self.unnamed = Batch::default();
    }

    /// Continues after a transaction with this epoch.
    pub(super) fn end_checkpoint(&mut self, epoch: Option<u64>) {
        self.clear();
        self.epoch = epoch;
        self.end = FIRST_ENTRY;
    }

    /// Removes the file. The database must no longer refer to it.
    pub(super) fn remove(&mut self) {
        self.is_open = false;
        self.scope = JournalScope::Named;
        self.file = None;
        self.id = random();
        // A file that cannot be removed is harmless.
        let _ = fs::remove_file(&self.path);
    }
}

/// Adds the records and the members of a later batch. A batch can be written twice (I20), so each index counts once.
fn extend(pending: &mut Batch, new: &Batch) {
    for record in &new.records {
        match pending.records.binary_search_by_key(&record.index, |old| old.index) {
            Ok(at) => pending.records[at] = record.clone(),
            Err(at) => pending.records.insert(at, record.clone()),
        }
    }
    pending.members = new.members.clone().or(pending.members.take());
}

/// Returns an unpredictable number. Users control document bytes, so they could forge an entry header if they could
/// guess the epoch.
fn random() -> u64 {
    RandomState::new().hash_one(())
}
