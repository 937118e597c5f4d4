//! Client presence: short values that are never persisted, and that expire unless refreshed.
//!
//! Only a client's host writes its record, and republishes it every [`REFRESH`]. Other hosts keep the highest version
//! for [`LIFETIME`], and forward it. A record without a value means that the client has left.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::Instant;

/// How often a host republishes the records of its clients.
pub(in crate::net) const REFRESH: Duration = Duration::from_secs(3);
/// A record expires after this time without a newer version.
const LIFETIME: Duration = Duration::from_secs(10);
/// The memory budget for all records, in bytes.
const MAX_BYTES: usize = 64 << 20;
/// The approximate size of a record in bytes, excluding its strings.
const OVERHEAD: usize = 256;

/// The presence of one client in one document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::net) struct Record {
    pub(in crate::net) document: String,
    pub(in crate::net) id: u64,
    pub(in crate::net) version: u64,
    pub(in crate::net) user: String,
    pub(in crate::net) value: Option<String>,
}

impl Record {
    pub(in crate::net) fn bytes(&self) -> usize {
        OVERHEAD + self.document.len() + self.user.len() + self.value.as_ref().map_or(0, String::len)
    }
}

/// The sender of a record and its connected peers. This host need not forward the record to them.
pub(in crate::net) type CoveredPeers = Arc<[String]>;

struct Entry {
    record: Arc<Record>,
    /// `None` for a local client.
    covered: Option<CoveredPeers>,
    received_at: Instant,
    /// The entry's key in [`Table::changes`].
    change: u64,
    /// The value of `change` when the record's value last changed. A refresh does not advance it.
    value_change: u64,
}

/// The clients of one document.
#[derive(Default)]
struct Room {
    entries: BTreeMap<u64, Entry>,
    changed: watch::Sender<()>,
}

/// The presence in all documents of a host.
#[derive(Default)]
pub(in crate::net) struct Presences {
    table: Mutex<Table>,
}

#[derive(Default)]
pub(in crate::net) struct Table {
    rooms: BTreeMap<String, Room>,
    /// All records in arrival order. Each link needs only a cursor into this map.
    changes: BTreeMap<u64, (Arc<Record>, Option<CoveredPeers>)>,
    last_change: u64,
    bytes: usize,
    changed: watch::Sender<()>,
}

impl Presences {
    pub(in crate::net) fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }
}

impl Table {
    /// Publishes a new version of a local client's record. Returns `false` if the table is full.
    pub(in crate::net) fn publish(&mut self, record: Record, now: Instant) -> bool {
        self.insert(Record { version: self.last_change + 1, ..record }, None, now)
    }

    /// Adds a record, unless it is stale or the table is full. Returns whether it was added.
    pub(in crate::net) fn insert(
        &mut self,
        record: Record,
        covered: Option<CoveredPeers>,
        now: Instant,
    ) -> bool {
        let old = self.rooms.get(&record.document).and_then(|room| room.entries.get(&record.id));
        let bytes = self.bytes + record.bytes() - old.map_or(0, |old| old.record.bytes());
        let is_outdated = old.is_some_and(|old| old.record.version >= record.version);
        // A peer must not overwrite a local client's record.
        let overwrites_local = covered.is_some() && old.is_some_and(|old| old.covered.is_none());
        if bytes > MAX_BYTES || is_outdated || overwrites_local {
            return false;
        }
        self.bytes = bytes;
        self.last_change += 1;
        let change = self.last_change;
        let value_change =
            old.filter(|old| old.record.value == record.value).map_or(change, |old| old.value_change);
        let record = Arc::new(record);
        self.changes.insert(change, (record.clone(), covered.clone()));
        let room = self.rooms.entry(record.document.clone()).or_default();
        if let Some(old) =
            room.entries.insert(record.id, Entry { record, covered, received_at: now, change, value_change })
        {
            self.changes.remove(&old.change);
        }
        if value_change == change {
            room.changed.send_replace(());
        }
        self.changed.send_replace(());
        true
    }

    /// Republishes the records of local clients, and removes expired records.
    pub(in crate::net) fn refresh(&mut self, now: Instant) {
        let mut due = Vec::new();
        for room in self.rooms.values_mut() {
            let before = room.entries.len();
            room.entries.retain(|_, entry| {
                let is_present_here = entry.covered.is_none() && entry.record.value.is_some();
                let age = now.saturating_duration_since(entry.received_at);
                if is_present_here && age >= REFRESH {
                    due.push(Record::clone(&entry.record));
                }
                let keep = is_present_here || age < LIFETIME;
                if !keep {
                    self.changes.remove(&entry.change);
                    self.bytes -= entry.record.bytes();
                }
                keep
            });
            if room.entries.len() < before {
                room.changed.send_replace(());
            }
        }
        self.rooms.retain(|_, room| !room.is_unused());
        for record in due {
            self.publish(record, now);
        }
    }

    pub(in crate::net) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Returns the signal for new records.
    pub(in crate::net) fn watch(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Returns the next record that `peer` may lack, and advances `position` past it.
    pub(in crate::net) fn next_for(&self, peer: &str, position: &mut u64) -> Option<Arc<Record>> {
        for (change, (record, covered)) in self.changes.range(*position + 1..) {
            *position = *change;
            if !covered.iter().flat_map(|names| names.iter()).any(|name| name == peer) {
                return Some(record.clone());
            }
        }
        None
    }

    /// Returns the signal for new values in a document. Call [`leave`](Self::leave) after dropping it.
    pub(in crate::net) fn enter(&mut self, document: &str) -> watch::Receiver<()> {
        self.rooms.entry(document.to_owned()).or_default().changed.subscribe()
    }

    pub(in crate::net) fn leave(&mut self, document: &str) {
        if self.rooms.get(document).is_some_and(Room::is_unused) {
            self.rooms.remove(document);
        }
    }

    /// Returns the records with a value in a document. The number beside a record changes with its value.
    pub(in crate::net) fn present(&self, document: &str) -> impl Iterator<Item = (u64, &Arc<Record>)> {
        let entries = self.rooms.get(document).into_iter().flat_map(|room| room.entries.values());
        entries.filter(|entry| entry.record.value.is_some()).map(|entry| (entry.value_change, &entry.record))
    }
}

impl Room {
    fn is_unused(&self) -> bool {
        self.entries.is_empty() && self.changed.receiver_count() == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::env;

    fn record(id: u64, version: u64, value: Option<&str>) -> Record {
        Record { document: "d".into(), id, version, user: "ann".into(), value: value.map(str::to_owned) }
    }

    fn values(table: &Table) -> Vec<&str> {
        table.present("d").filter_map(|(_, record)| record.value.as_deref()).collect()
    }

    #[test]
    fn remote_records_expire_and_local_records_refresh() {
        let (mut table, now) = (Table::default(), env::instant());
        table.publish(record(1, 0, Some("here")), now);
        table.insert(record(2, 5, Some("there")), Some(["oslo".to_owned()].into()), now);
        assert!(!table.insert(record(2, 4, Some("older")), Some([].into()), now));
        assert_eq!(values(&table), ["here", "there"]);
        let mut position = 0;
        assert_eq!(table.next_for("oslo", &mut position).map(|record| record.id), Some(1));
        assert_eq!(table.next_for("oslo", &mut position), None);

        table.refresh(now + LIFETIME);
        assert_eq!(values(&table), ["here"]);
        assert_eq!(table.next_for("oslo", &mut position).map(|record| record.version), Some(3));
        table.publish(record(1, 0, None), now + LIFETIME);
        table.refresh(now + 2 * LIFETIME);
        assert!(table.is_empty() && table.rooms.is_empty() && table.bytes == 0);
    }

    #[test]
    fn a_full_table_accepts_only_records_that_fit() {
        let (mut table, now) = (Table::default(), env::instant());
        let large = "x".repeat(MAX_BYTES / 4);
        let accepted = [1, 2, 3, 4].map(|id| table.publish(record(id, 0, Some(&large)), now));
        assert_eq!(accepted, [true, true, true, false]);
        assert!(table.publish(record(1, 0, None), now) && table.publish(record(4, 0, Some(&large)), now));
    }
}
