//! Reads copies of evicted documents from the store, without loading the documents.

use std::sync::Arc;

use crate::host::net::document::factory::DocumentFactory;
use crate::host::proto::multidoc::eviction::named_config;
use crate::net::document::store::is_volatile;
use crate::net::document::typed::AnyDocument;
use crate::net::env::BoxFuture;
use crate::net::hub::Hub;
use crate::proto::Stored;
use crate::proto::machine::Machine;
use crate::store::{DocumentInfo, Store};

/// One store access stops reading documents once they exceed this size.
pub(super) const MAX_READ_BYTES: usize = 256 << 10;

/// A document's stored bytes, and its metadata at the time of the read.
pub(crate) struct Content {
    pub(crate) name: String,
    info: DocumentInfo,
    stored: Stored,
    members: Vec<u8>,
}

/// Reads a non-empty prefix of `names`. An entry is `None` if its document is not evicted or cannot be read.
#[inline(never)]
pub(crate) fn contents(hub: &Hub, names: Vec<String>) -> BoxFuture<'_, Vec<Option<Content>>> {
    hub.boxed(async move {
        let evicted: Vec<_> = names.into_iter().map(|name| find_in_store(hub, name)).collect();
        let all_none: Vec<_> = evicted.iter().map(|_| None).collect();
        if evicted.iter().all(Option::is_none) {
            return all_none;
        }
        hub.store_handle.with(move |store| load(store, evicted)).await.unwrap_or(all_none)
    })
}

/// Returns a document's name and metadata, if it is evicted to the host's main store.
fn find_in_store(hub: &Hub, name: String) -> Option<(String, DocumentInfo)> {
    let info = hub.host.documents.evicted_info(&hub.key_of(&name))?;
    // Volatile documents are in a separate in-memory store.
    (!is_volatile(&name)).then_some((name, info))
}

fn load(store: &mut dyn Store, evicted: Vec<Option<(String, DocumentInfo)>>) -> Vec<Option<Content>> {
    let mut contents = Vec::new();
    let mut bytes = 0;
    for document in evicted {
        let content = document.and_then(|(name, info)| {
            let stored = store.load_document(&name).ok()?;
            let members = store.document_members(&name).ok()?;
            Some(Content { name, info, stored, members })
        });
        bytes += content.as_ref().map_or(0, Content::bytes);
        contents.push(content);
        if bytes > MAX_READ_BYTES {
            break;
        }
    }
    contents
}

/// Returns the total size of the snapshot pieces and log records.
pub(super) fn bytes_of(stored: &Stored) -> usize {
    let records = stored.records.iter().map(|record| record.bytes.len());
    stored.state.iter().map(Vec::len).chain(records).sum()
}

impl Content {
    pub(crate) fn bytes(&self) -> usize {
        bytes_of(&self.stored)
    }

    /// Decodes a private copy. Returns `None` if the copy is stale, partial or unreadable. The caller then opens the
    /// document to get its content or the error.
    pub(crate) fn decode(self, hub: &Hub, make: DocumentFactory) -> Option<Arc<dyn AnyDocument>> {
        hub.check_running().ok()?;
        let key = hub.key_of(&self.name);
        // After a change or deletion, the bytes may be stale, or belong to an unfinished commit or to another document.
        if hub.host.documents.evicted_info(&key) != Some(self.info) || hub.is_expired(&key) {
            return None;
        }
        let now = hub.now();
        let copy = make(&self.name, hub.read(|engine| named_config(engine.config())), now).ok()?;
        let engine: &mut Machine = &mut *copy.loaded.engine.write();
        engine.recover_from(now, self.stored).ok()?;
        // This also checks the type, which is recorded with the membership list.
        engine.keep_roster(&hub.name, &self.members, copy.is_untyped, now).ok()?;
        (!engine.has_old_fragment()).then_some(copy.typed)
    }
}
