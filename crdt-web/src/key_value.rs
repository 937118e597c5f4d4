//! Maps an engine's snapshots and log records to a key-value store, such as IndexedDB.

use std::collections::BinaryHeap;
use std::fmt;

use crdt_core::{Dot, ReplicaId};
use crdt_sync::proto::{Batch, Record, Snapshot, Stored};

/// A key and its value.
pub type Entry = (String, Vec<u8>);

/// One change of the key-value store. All changes of a batch belong to one transaction, in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Removes all keys from the first one, up to but not including the second one.
    Remove(String, String),
    /// Sets the value of a key.
    Put(String, Vec<u8>),
}

/// The key that stores the generation of the current snapshot.
const STATE_KEY: &str = "state";

/// Translates the batches of one engine into changes of a key-value store.
///
/// | key | value |
/// |---|---|
/// | `state` | the generation number of the complete snapshot |
/// | `piece/NUMBER/INDEX` | a chunk of the snapshot with this generation number |
/// | `record/INDEX` | the id and the bytes of an update |
///
/// Numbers are zero-padded, so that keys sort numerically. Each new snapshot gets a higher generation than all earlier
/// ones. An interrupted write can therefore never mix two snapshots.
#[derive(Debug, Default)]
pub(crate) struct Layout {
    /// The generation of the newest snapshot, complete or not.
    generation: u64,
    /// The number of chunks written for that snapshot so far.
    pieces: u64,
}

impl Layout {
    /// Reads the entries of a store, in any order.
    pub(crate) fn load(entries: Vec<Entry>) -> Result<(Self, Stored), DamagedStore> {
        // Heap sort compiles to less WebAssembly code than `slice::sort`.
        let entries = BinaryHeap::from(entries).into_sorted_vec();
        let state = entries.iter().find(|(key, _)| key == STATE_KEY);
        let state = state
            .map(|(key, value)| parse_number(key, std::str::from_utf8(value).unwrap_or_default()))
            .transpose()?;
        let mut layout = Self { generation: state.unwrap_or(0), pieces: 0 };
        let mut stored = Stored::default();
        for (key, value) in entries {
            let mut parts = key.split('/');
            match (parts.next(), parts.next(), parts.next()) {
                (Some("piece"), Some(digits), Some(_)) => {
                    let generation = parse_number(&key, digits)?;
                    // Count incomplete snapshots too, so that their generation is never reused.
                    layout.generation = layout.generation.max(generation);
                    if Some(generation) == state {
                        stored.state.push(value);
                    }
                }
                (Some("record"), Some(index), None) => {
                    let index = parse_number(&key, index)?;
                    stored
                        .records
                        .push(decode_record(index, &value).ok_or(DamagedStore { key: key.clone() })?);
                }
                (Some(STATE_KEY), None, None) => {}
                _ => return Err(DamagedStore { key }),
            }
        }
        Ok((layout, stored))
    }

    /// Returns the changes for this batch.
    pub(crate) fn changes(&mut self, batch: Batch) -> Vec<Change> {
        let mut changes = Vec::new();
        if let Some(snapshot) = batch.snapshot {
            self.save_snapshot(snapshot, &mut changes);
        }
        if let Some(first) = batch.records.first() {
            changes.push(Change::Remove(record_key(first.index), prefix_end("record/")));
        }
        changes.extend(batch.records.iter().map(|record| {
            let mut value = record.number.replica.as_bytes().to_vec();
            value.extend_from_slice(&record.number.seq.to_le_bytes());
            value.extend_from_slice(&record.bytes);
            Change::Put(record_key(record.index), value)
        }));
        changes
    }

    /// Returns the changes that remove all snapshots and records.
    pub(crate) fn clear(&mut self) -> Vec<Change> {
        *self = Self::default();
        let remove_prefix = |prefix: &str| Change::Remove(prefix.to_owned(), prefix_end(prefix));
        vec![remove_prefix("piece/"), remove_prefix("record/"), remove_prefix(STATE_KEY)]
    }

    fn save_snapshot(&mut self, snapshot: Snapshot, changes: &mut Vec<Change>) {
        if snapshot.first {
            self.generation += 1;
            self.pieces = 0;
        }
        for piece in snapshot.pieces {
            changes.push(Change::Put(format!("{}{:010}", piece_prefix(self.generation), self.pieces), piece));
            self.pieces += 1;
        }
        if let Some(keep_from) = snapshot.keep_from {
            // The snapshot is complete. Make it current, and drop older snapshots and the records before `keep_from`.
            changes.push(Change::Put(STATE_KEY.to_owned(), self.generation.to_string().into_bytes()));
            changes.push(Change::Remove("piece/".to_owned(), piece_prefix(self.generation)));
            changes.push(Change::Remove("record/".to_owned(), record_key(keep_from)));
        }
    }
}

fn piece_prefix(generation: u64) -> String {
    format!("piece/{generation:020}/")
}

fn record_key(index: u64) -> String {
    format!("record/{index:020}")
}

/// Returns the first key after all keys with this prefix, which ends with a slash.
fn prefix_end(prefix: &str) -> String {
    // `0` is the next ASCII character after the slash.
    format!("{}0", prefix.trim_end_matches('/'))
}

fn parse_number(key: &str, digits: &str) -> Result<u64, DamagedStore> {
    digits
        .parse()
        .ok()
        .filter(|number| *number <= Dot::MAX_SEQ)
        .ok_or_else(|| DamagedStore { key: key.to_owned() })
}

fn decode_record(index: u64, value: &[u8]) -> Option<Record> {
    let (replica, rest) = value.split_first_chunk::<16>()?;
    let (seq, bytes) = rest.split_first_chunk::<8>()?;
    let number = Dot::new(ReplicaId::from_bytes(*replica), u64::from_le_bytes(*seq));
    if !(1..=Dot::MAX_SEQ).contains(&number.seq) {
        return None;
    }
    Some(Record { index, number, bytes: bytes.into() })
}

/// The local store is corrupt: it has an entry that this crate cannot have written. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedStore {
    /// The key of the entry.
    pub key: String,
}

impl fmt::Display for DamagedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the local store is damaged at {:?}; nothing was changed; to download the document again, delete the local \
             copy with its unsent edits (`forget` in JavaScript)",
            self.key
        )
    }
}

impl std::error::Error for DamagedStore {}
