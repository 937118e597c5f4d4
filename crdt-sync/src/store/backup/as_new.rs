//! Builds the store of a new host from the documents of a backup.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::iter;
use std::path::Path;

use super::Backup;
use super::restore::{create, import};
use crate::proto::Stored;
use crate::proto::membership::roster::stored::disown_roster;
use crate::proto::names::{Key, key_of};
use crate::store::entry::Entry;
use crate::store::{StoreError, StoreFault};

impl Backup {
    /// Creates a store file with the documents and their expiry times, but without the identity and age of the old
    /// store. If `prefixes` is not empty, only matching documents are restored.
    ///
    /// Peers accept this store even if the backup is older than their tombstones, or from a retired member. So **documents
    /// that were deleted after the backup can return.** Prefer [`RedbStore::restore`](crate::store::RedbStore::restore).
    ///
    /// The call only reads the backup, and the new store has no addresses of members. So it also serves to inspect a
    /// backup: start a node on it without peers, and with a new secret, as the example of `Node::back_up` does.
    ///
    /// ```
    /// use crdt_sync::store::{RedbStore, StoreFile};
    ///
    /// # let dir = std::env::temp_dir().join(format!("crdt-sync-as-new-{}", std::process::id()));
    /// # std::fs::create_dir_all(&dir)?;
    /// # drop(RedbStore::open(dir.join("old.redb"))?);
    /// let backup = || StoreFile::open(dir.join("old.redb")).map(StoreFile::into_backup);
    /// assert!(backup()?.restore_as_new(dir.join("new.redb"), &["eu/"]).is_err(), "no document has this prefix");
    /// backup()?.restore_as_new(dir.join("new.redb"), &[])?;
    /// # std::fs::remove_dir_all(&dir)?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`RedbStore::restore`](crate::store::RedbStore::restore). [`StoreFault::Disk`] with [`ErrorKind::NotFound`] if a
    /// prefix matches no document. No new file is left.
    pub fn restore_as_new(self, path: impl AsRef<Path>, prefixes: &[&str]) -> Result<(), StoreError> {
        self.restore_new_at(path.as_ref(), prefixes)
    }

    fn restore_new_at(&self, path: &Path, prefixes: &[&str]) -> Result<(), StoreError> {
        let keys = self.tombstone_keys(prefixes).map_err(|fault| StoreError::new(&self.location, fault))?;
        let result = create(path, &mut |_, new| {
            let mut document = String::new();
            let keys = &keys;
            let entries = self.source.entries().filter_map(move |entry| {
                entry.and_then(|entry| select(entry, &mut document, prefixes, keys)).transpose()
            });
            // The roster of the unnamed document marks the store as new, and a backup can lack that roster.
            let mark = disown_roster(&[], "").map(Entry::Members).map_err(bad_backup);
            import(Box::new(iter::once(mark).chain(entries)), new)
        });
        result.map_err(|fault| StoreError::new(path.display().to_string(), fault))
    }

    /// Returns the tombstone keys of the selected documents.
    fn tombstone_keys(&self, prefixes: &[&str]) -> Result<BTreeSet<Key>, StoreFault> {
        let mut names = Vec::new();
        let mut cluster = None;
        for entry in self.source.entries() {
            match entry? {
                Entry::Document { name, .. } if !name.is_empty() && matches_prefix(&name, prefixes) => {
                    names.push(name)
                }
                Entry::Piece(header) if cluster.is_none() => {
                    cluster =
                        Stored { state: vec![header], ..Stored::default() }.cluster().map_err(bad_backup)?;
                }
                _ => {}
            }
        }
        if let Some(unused) =
            prefixes.iter().find(|prefix| !names.iter().any(|name| name.starts_with(**prefix)))
        {
            let reason = format!("no document name begins with {unused:?}");
            return Err(StoreFault::Disk { kind: ErrorKind::NotFound, reason });
        }
        Ok(cluster.iter().flat_map(|cluster| names.iter().map(|name| key_of(cluster, name))).collect())
    }
}

/// Filters and rewrites an entry for the new store. `document` tracks the name of the current document.
fn select(
    entry: Entry,
    document: &mut String,
    prefixes: &[&str],
    keys: &BTreeSet<Key>,
) -> Result<Option<Entry>, StoreFault> {
    let keep = match &entry {
        Entry::Document { name, .. } => {
            document.clone_from(name);
            // Each store has the document without a name.
            matches_prefix(name, prefixes) || name.is_empty()
        }
        Entry::Members(roster) if matches_prefix(document, prefixes) => {
            return Ok(Some(Entry::Members(disown_roster(roster, document).map_err(bad_backup)?)));
        }
        Entry::Members(_) => false,
        Entry::Piece(_) | Entry::Record(_) => matches_prefix(document, prefixes),
        // The host uses these rows to find documents with bounded counters. They grant no escrow rights.
        Entry::Incarnation { document, .. } => matches_prefix(document, prefixes),
        // Drop the other rows: the age of the store, its placements, and old expiry times that could delete newer
        // documents.
        Entry::Tombstone((key, _)) => keys.contains(key),
    };
    Ok(keep.then_some(entry))
}

fn matches_prefix(name: &str, prefixes: &[&str]) -> bool {
    prefixes.is_empty() || prefixes.iter().any(|prefix| name.starts_with(prefix))
}

fn bad_backup(error: impl ToString) -> StoreFault {
    StoreFault::BadBackup { reason: error.to_string() }
}
