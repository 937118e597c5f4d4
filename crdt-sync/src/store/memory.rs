//! A store in memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::changes::{ChangeKind, FeedEvent, InMemory, StoredChanges};
use super::{DeletionBatch, DocumentInfo, NamedBatch, Store, StoreError, TombstoneRow};
use crate::proto::{Batch, Stored};

/// Keeps all data in memory. Clones share it, so a new node can start with the data of an earlier one. The
/// node does not acknowledge updates as durable.
#[derive(Clone, Debug, Default)]
pub struct MemoryStore(Arc<Mutex<Content>>);

/// The content of a store in memory.
#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    /// The document without a name.
    pub(super) root: Stored,
    /// The last member list.
    pub(super) members: Vec<u8>,
    /// The named documents.
    pub(super) named: BTreeMap<String, Named>,
    tombstones: BTreeMap<[u8; 16], Vec<u8>>,
    /// The change feed. `None` until it is first read.
    changes: Option<InMemory>,
}

/// A named document: its metadata, its content, and its latest membership list.
#[derive(Clone, Debug, Default)]
pub(super) struct Named {
    info: DocumentInfo,
    stored: Stored,
    members: Vec<u8>,
}

impl Content {
    /// Applies a batch of the document without a name.
    pub(super) fn commit(&mut self, batch: &Batch) {
        self.root.apply(batch);
        if let Some(members) = &batch.members {
            self.members.clone_from(members);
        }
    }

    pub(super) fn documents(&self) -> BTreeMap<String, DocumentInfo> {
        self.named.iter().map(|(name, named)| (name.clone(), named.info)).collect()
    }

    pub(super) fn load(&self, name: &str) -> Stored {
        self.named.get(name).map(|named| named.stored.clone()).unwrap_or_default()
    }

    pub(super) fn members_of(&self, name: &str) -> Vec<u8> {
        self.named.get(name).map(|named| named.members.clone()).unwrap_or_default()
    }

    pub(super) fn tombstones(&self) -> Vec<TombstoneRow> {
        self.tombstones.clone().into_iter().collect()
    }

    fn record<'a>(&mut self, events: impl IntoIterator<Item = (&'a str, FeedEvent)>) {
        if let Some(changes) = &mut self.changes {
            changes.record(events);
        }
    }

    pub(super) fn delete(&mut self, batch: &DeletionBatch) {
        self.record(FeedEvent::from_deletions(batch));
        for name in &batch.documents {
            self.named.remove(name);
        }
        for (key, bytes) in &batch.tombstones {
            match bytes {
                Some(bytes) => self.tombstones.insert(*key, bytes.clone()),
                None => self.tombstones.remove(key),
            };
        }
    }

    pub(super) fn apply(&mut self, documents: &[NamedBatch]) {
        self.record(FeedEvent::from_batches(documents));
        for document in documents {
            let named = self.named.entry(document.name.clone()).or_default();
            named.info = document.info;
            named.stored.apply(&document.batch);
            if let Some(members) = &document.batch.members {
                named.members.clone_from(members);
            }
        }
    }
}

impl MemoryStore {
    fn content(&self) -> MutexGuard<'_, Content> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Store for MemoryStore {
    fn place(&self) -> String {
        "memory".to_owned()
    }

    fn load(&mut self) -> Result<Stored, StoreError> {
        Ok(self.content().root.clone())
    }

    fn members(&mut self) -> Result<Vec<u8>, StoreError> {
        Ok(self.content().members.clone())
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError> {
        self.content().commit(batch);
        Ok(())
    }

    fn is_volatile(&self) -> bool {
        true
    }

    fn documents(&mut self) -> Result<Option<BTreeMap<String, DocumentInfo>>, StoreError> {
        Ok(Some(self.content().documents()))
    }

    fn load_document(&mut self, name: &str) -> Result<Stored, StoreError> {
        Ok(self.content().load(name))
    }

    fn document_members(&mut self, name: &str) -> Result<Vec<u8>, StoreError> {
        Ok(self.content().members_of(name))
    }

    fn commit_documents(&mut self, documents: &[NamedBatch]) -> Result<(), StoreError> {
        self.content().apply(documents);
        Ok(())
    }

    fn tombstones(&mut self) -> Result<Option<Vec<TombstoneRow>>, StoreError> {
        Ok(Some(self.content().tombstones()))
    }

    fn commit_deletions(&mut self, batch: &DeletionBatch) -> Result<(), StoreError> {
        self.content().delete(batch);
        Ok(())
    }

    fn forget_document(&mut self, name: &str) -> Result<(), StoreError> {
        let mut content = self.content();
        content.named.remove(name);
        content.record([(name, FeedEvent::Removal(ChangeKind::Dropped))]);
        Ok(())
    }

    fn changes(
        &mut self,
        incarnation: u64,
        after: u64,
        limit: usize,
    ) -> Result<Option<StoredChanges>, StoreError> {
        let Content { named, changes, .. } = &mut *self.content();
        let changes = changes.get_or_insert_with(|| {
            let mut changes = InMemory::default();
            changes.record(named.keys().map(|name| (name.as_str(), FeedEvent::Content)));
            changes
        });
        Ok(Some(changes.read(incarnation, after, limit)))
    }

    fn last_change(&self) -> u64 {
        self.content().changes.as_ref().map_or(0, InMemory::last)
    }
}
