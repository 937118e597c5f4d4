//! Reads copies of resting documents from the store. The documents themselves stay at rest.

use std::sync::Arc;

use crate::net::document::store::is_volatile;
use crate::net::document::typed::{AnyDocument, Make};
use crate::net::env::Boxed;
use crate::net::hub::Hub;
use crate::proto::Stored;
use crate::proto::machine::Machine;
use crate::proto::multidoc::eviction::named_config;
use crate::store::{DocumentInfo, Store};

/// One turn at the store reads documents until they have this many bytes.
pub(super) const COPY_BYTES: usize = 256 << 10;

/// The stored bytes of a document, and its description at the time of the read.
pub(in crate::net) struct Content {
    pub(in crate::net) name: String,
    info: DocumentInfo,
    stored: Stored,
    members: Vec<u8>,
}

/// Returns the contents of the first names, at least one. `None` is a document that is not at rest, or cannot be read.
#[inline(never)]
pub(in crate::net) fn contents(hub: &Hub, names: Vec<String>) -> Boxed<'_, Vec<Option<Content>>> {
    hub.boxed(async move {
        let resting: Vec<_> = names.into_iter().map(|name| find_in_store(hub, name)).collect();
        let nothing: Vec<_> = resting.iter().map(|_| None).collect();
        if resting.iter().all(Option::is_none) {
            return nothing;
        }
        hub.store_handle.with(move |store| load(store, resting)).await.unwrap_or(nothing)
    })
}

/// Returns the name and the description of a document, if it rests in the host's store.
fn find_in_store(hub: &Hub, name: String) -> Option<(String, DocumentInfo)> {
    let info = hub.documents.at_rest(&hub.key_of(&name))?;
    // The other store has the volatile documents.
    (!is_volatile(&name)).then_some((name, info))
}

fn load(store: &mut dyn Store, resting: Vec<Option<(String, DocumentInfo)>>) -> Vec<Option<Content>> {
    let mut contents = Vec::new();
    let mut bytes = 0;
    for document in resting {
        let content = document.and_then(|(name, info)| {
            let stored = store.load_document(&name).ok()?;
            let members = store.document_members(&name).ok()?;
            Some(Content { name, info, stored, members })
        });
        bytes += content.as_ref().map_or(0, Content::bytes);
        contents.push(content);
        if bytes > COPY_BYTES {
            break;
        }
    }
    contents
}

/// Returns the size of the pieces and the records.
pub(super) fn bytes_of(stored: &Stored) -> usize {
    let records = stored.records.iter().map(|record| record.bytes.len());
    stored.state.iter().map(Vec::len).chain(records).sum()
}

impl Content {
    pub(in crate::net) fn bytes(&self) -> usize {
        bytes_of(&self.stored)
    }

    /// Returns a private document, or `None` in each case that needs the document itself or an error message.
    pub(in crate::net) fn decode(self, hub: &Hub, make: Make) -> Option<Arc<dyn AnyDocument>> {
        hub.check_running().ok()?;
        let key = hub.key_of(&self.name);
        // After a change or a deletion, the bytes are outdated, or those of an unfinished commit or of another document.
        if hub.documents.at_rest(&key) != Some(self.info) || hub.is_expired(&key) {
            return None;
        }
        let now = hub.now();
        let copy = make(&self.name, hub.read(|engine| named_config(engine.config())), now).ok()?;
        let engine: &mut Machine = &mut *copy.loaded.engine.write();
        engine.recover_from(now, self.stored).ok()?;
        // The roster has the recorded type.
        engine.keep_roster(&hub.name, &self.members, copy.is_untyped, now).ok()?;
        (!engine.has_old_fragment()).then_some(copy.typed)
    }
}
