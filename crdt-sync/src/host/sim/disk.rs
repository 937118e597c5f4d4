//! The disk of a simulated host.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use crdt_core::Doc;
use crdt_core::codec::Wire;

use crate::host::proto::deletion::tombstone::{NEVER, Tombstone};
use crate::host::proto::multidoc::eviction::named_config;
use crate::proto::document::Typed;
use crate::proto::machine::Machine;
use crate::proto::membership::roster::stored::disown_roster;
use crate::proto::names::key_of;
use crate::proto::{Batch, Config, Now};
use crate::store::{DeletionBatch, DocumentInfo, FaultyStore, NamedBatch, Store, TombstoneRow};

pub(super) const CLUSTER: &str = "simulated";
pub(super) const NO_DISK_FAULTS: &str = "a disk without faults";

/// The disk of one of the [`Hosts`](super::Hosts), or a backup. A clone is a backup, and inherits no escrow rights.
pub struct HostDisk<T> {
    pub(super) store: FaultyStore,
    /// Whether a host has recorded that this disk is complete. A copy does not inherit the flag.
    pub(super) is_confirmed: bool,
    value: PhantomData<fn() -> T>,
}

/// The deletions and the expiry time of a name. Times are Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NameRecord {
    /// The times of the deletions whose tombstone remains, in order.
    pub deletions: Vec<u64>,
    /// The expiry time, if one was set. It is `u64::MAX` for a document that was set to never expire.
    pub deadline_ms: Option<u64>,
}

impl NameRecord {
    pub(super) fn from_tombstone(record: &Tombstone) -> Self {
        let deadline_ms =
            record.has_expiry().then(|| record.deadline().filter(|at| *at < NEVER).unwrap_or(u64::MAX));
        Self { deletions: record.stamps().collect(), deadline_ms }
    }
}

impl<T> Clone for HostDisk<T> {
    fn clone(&self) -> Self {
        Self { store: self.store.as_of(0), is_confirmed: false, value: PhantomData }
    }
}

impl<T> fmt::Debug for HostDisk<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HostDisk").field("commits", &self.store.commits()).finish_non_exhaustive()
    }
}

impl<T: Wire> HostDisk<T> {
    pub(super) fn empty() -> Self {
        Self { store: FaultyStore::default(), is_confirmed: false, value: PhantomData }
    }

    /// Returns another handle to the same disk, for a restart.
    pub(super) fn shared(&self) -> Self {
        Self { store: self.store.clone(), ..*self }
    }

    pub(super) fn documents(&self) -> BTreeMap<String, DocumentInfo> {
        self.store.clone().documents().expect(NO_DISK_FAULTS).unwrap_or_default()
    }

    pub(super) fn tombstone_rows(&self) -> Vec<TombstoneRow> {
        self.store.clone().tombstones().expect(NO_DISK_FAULTS).unwrap_or_default()
    }

    /// Reads a stored document. Returns `None` if it is missing or unreadable.
    pub fn read<R>(&self, name: &str, read: impl FnOnce(&Doc<T>) -> R) -> Option<R> {
        if !self.documents().contains_key(name) {
            return None;
        }
        let config = named_config(&Config::new(CLUSTER));
        let now = Now::default();
        let mut machine = Machine::<Typed<T>>::named(config, [0; 32], now, false).ok()?;
        machine.erased_mut().recover_from(now, self.store.clone().load_document(name).ok()?).ok()?;
        Some(read(machine.doc()))
    }

    /// Returns the stored deletions and the expiry time of a name.
    #[must_use]
    pub fn record(&self, name: &str) -> NameRecord {
        let key = key_of(CLUSTER, name);
        let row = self.tombstone_rows().into_iter().find(|(other, _)| *other == key);
        NameRecord::from_tombstone(
            &row.and_then(|(_, bytes)| Tombstone::decode(&bytes).ok()).unwrap_or_default(),
        )
    }

    /// Returns the documents without the identity and the age of their host, as `crdt-host restore --as-new` does.
    #[must_use]
    pub fn as_new(&self) -> Self {
        let mut copy = self.clone();
        let documents = self.documents();
        let mut rows = DeletionBatch::default();
        for (key, _) in self.tombstone_rows() {
            let has_document = documents.keys().any(|name| key_of(CLUSTER, name) == key);
            if !has_document {
                rows.tombstones.insert(key, None);
            }
        }
        copy.store.commit_deletions(&rows).expect(NO_DISK_FAULTS);
        let members_batch = |members| Batch { members: Some(members), ..Batch::default() };
        let root = disown_roster(&[], "").expect("an empty roster is valid");
        copy.store.commit(&members_batch(root)).expect(NO_DISK_FAULTS);
        for (name, info) in documents {
            let stored = copy.store.document_members(&name).expect(NO_DISK_FAULTS);
            let members = disown_roster(&stored, &name).unwrap_or_default();
            copy.store
                .commit_documents(&[NamedBatch::new(name, info, members_batch(members))])
                .expect(NO_DISK_FAULTS);
        }
        copy
    }
}
