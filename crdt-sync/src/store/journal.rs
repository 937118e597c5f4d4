//! A write-ahead log for the named documents of a [`RedbStore`](super::RedbStore), while commits are frequent.
//!
//! A transaction of the database writes several pages and syncs twice. An entry of the journal is one write and one sync.
//! Each transaction is a *checkpoint*: it stores the batches of the journal, and a new random *epoch*. Only entries of that
//! epoch count, so the journal begins again at its first byte. `docs/store-format.md` has the layout.

mod encoding;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use redb::{Database, Error, ReadableDatabase, WriteTransaction};

use super::faults::reading;
use super::file::{self, FileId, file_at};
use super::root::{FORM, JOURNAL, META, WITH_JOURNAL};
use super::{NamedBatch, StoreFault};

/// The largest size of the file. Commits wait while a checkpoint stores this much.
const MOST_BYTES: usize = 2 << 20;

/// The journal of one store.
pub(super) struct Journal {
    path: PathBuf,
    /// Whether the file can exist, and the database can name it.
    is_open: bool,
    /// `None` after an error, because such a handle can report a false success.
    file: Option<(File, Option<FileId>)>,
    /// `None` while the database may name another epoch, or none.
    epoch: Option<u64>,
    /// The end of the last entry.
    end: usize,
    /// The acknowledged batches that the database lacks, by name.
    batches: BTreeMap<String, Vec<NamedBatch>>,
}

/// The result of [`Journal::recover`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recovered {
    /// The database has all its data.
    Nothing,
    Batches,
    /// The database names a journal that does not exist. It is then like an older copy.
    Missing,
}

impl Journal {
    pub(super) fn beside(store: &Path) -> Self {
        let path = file::beside(&store.canonicalize().unwrap_or_else(|_| store.to_owned()), ".journal");
        Self { path, is_open: false, file: None, epoch: None, end: 0, batches: BTreeMap::new() }
    }

    /// Reads the entries that a crash has left.
    pub(super) fn recover(&mut self, database: &Database) -> Result<Recovered, StoreFault> {
        let read = database.begin_read().map_err(reading)?;
        let Some(meta) = super::entry::table(&read, META)? else { return Ok(Recovered::Nothing) };
        let Some(epoch) = meta.get(JOURNAL).map_err(reading)? else { return Ok(Recovered::Nothing) };
        let mut bytes = Vec::new();
        match File::open(&self.path).and_then(|file| file.take(MOST_BYTES as u64).read_to_end(&mut bytes)) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Recovered::Missing),
            Err(error) => {
                let reason = format!("reading {}: {error}", self.path.display());
                return Err(StoreFault::Disk { kind: error.kind(), reason });
            }
        }
        let batches = encoding::read(&bytes, epoch.value()).map_err(|at| StoreFault::Damaged {
            reason: format!("{} has a wrong entry at byte {at}", self.path.display()),
        })?;
        batches.iter().for_each(|batch| self.keep(batch));
        Ok(Recovered::Batches)
    }

    pub(super) fn is_open(&self) -> bool {
        self.is_open
    }

    /// Returns whether the database lacks a batch of this document, or of any.
    pub(super) fn has(&self, name: Option<&str>) -> bool {
        name.map_or(!self.batches.is_empty(), |name| self.batches.contains_key(name))
    }

    pub(super) fn batches(&self) -> impl Iterator<Item = &NamedBatch> {
        self.batches.values().flatten()
    }

    /// Makes these batches durable. If it returns `false`, they need a transaction.
    pub(super) fn append(&mut self, batches: &[NamedBatch]) -> bool {
        let (Some(epoch), Some((file, id))) = (self.epoch, &mut self.file) else { return false };
        let Some(entry) = encoding::entry(batches, epoch, self.end, MOST_BYTES - self.end) else {
            return false;
        };
        let written = file.seek(SeekFrom::Start(self.end as u64)).and_then(|_| file.write_all(&entry));
        if written.and_then(|()| file.sync_data()).is_err() || file_at(&self.path) != *id {
            (self.file, self.epoch) = (None, None);
            return false;
        }
        self.end += entry.len();
        batches.iter().for_each(|batch| self.keep(batch));
        true
    }

    /// Adds a batch to the others of its document, so that a checkpoint writes less.
    fn keep(&mut self, new: &NamedBatch) {
        let Some(known) = self.batches.get_mut(&new.name) else {
            self.batches.insert(new.name.clone(), vec![new.clone()]);
            return;
        };
        if let Some(keep_from) = new.batch.snapshot.as_ref().and_then(|snapshot| snapshot.keep_from) {
            known.iter_mut().for_each(|old| old.batch.records.retain(|record| record.index >= keep_from));
        }
        match known.last_mut().filter(|_| new.batch.snapshot.is_none()) {
            Some(last) => {
                last.info = new.info;
                last.batch.records.extend_from_slice(&new.batch.records);
                last.batch.members = new.batch.members.clone().or(last.batch.members.take());
            }
            None => known.push(new.clone()),
        }
    }

    /// Ends the epoch before a transaction. Returns the next one if a journal is wanted and possible.
    pub(super) fn begin_checkpoint(&mut self, wanted_for: Option<&Path>) -> Option<u64> {
        self.epoch = None;
        let store = wanted_for?;
        if self.file.is_none() {
            (self.is_open, self.file) = (true, self.open(store).ok());
        }
        // Users choose the bytes of documents. They must not be able to guess the head of an entry.
        self.file.as_ref().map(|_| RandomState::new().hash_one(self.end))
    }

    /// The file keeps its content, because that counts until the transaction has succeeded.
    fn open(&self, store: &Path) -> io::Result<(File, Option<FileId>)> {
        let file = file::private().create(true).truncate(false).open(&self.path)?;
        file.set_permissions(store.metadata()?.permissions())?;
        file.sync_all()?;
        file::sync_directory(&self.path)?;
        let id = file::id(&file.metadata()?);
        Ok((file, id))
    }

    /// Notes that the database has all batches.
    pub(super) fn clear(&mut self) {
        self.batches.clear();
    }

    /// Continues after a transaction with this epoch.
    pub(super) fn end_checkpoint(&mut self, epoch: Option<u64>) {
        self.clear();
        (self.epoch, self.end) = (epoch, 0);
    }

    /// Removes the file. Call it only while the database names no journal.
    pub(super) fn remove(&mut self) {
        (self.is_open, self.file) = (false, None);
        // A file that stays has no effect.
        let _ = fs::remove_file(&self.path);
    }
}

/// Names the journal in a transaction. Programs that know no journal then refuse the file.
pub(super) fn mark(write: &WriteTransaction, epoch: u64) -> Result<(), Error> {
    let mut meta = write.open_table(META)?;
    meta.insert(FORM, WITH_JOURNAL)?;
    meta.insert(JOURNAL, epoch)?;
    Ok(())
}
