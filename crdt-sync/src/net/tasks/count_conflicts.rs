//! Counts the open conflicts of resting documents that no program has opened.
//!
//! Only a type can tell which entries conflict. So the task reads a copy of the stored document with the type that the
//! program has named. The document itself stays at rest.

use std::sync::Arc;

use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::net::document::typed::Make;
use crate::net::env;
use crate::net::hub::Hub;
use crate::proto::Machine;
use crate::proto::residence::named_config;

/// The pause after a document, as a multiple of the time for its count.
const PAUSE: u32 = 9;

/// Counts each document after the start, and again whenever it has left memory.
pub(in crate::net) async fn count_conflicts(hub: Arc<Hub>, make: Make) {
    loop {
        while let Some((key, name, info)) = hub.documents.next_uncounted() {
            let begun = env::instant();
            // A document of another type has no conflicts of this one.
            let open = count(&hub, name, info.is_struct, make).await.unwrap_or(0);
            hub.documents.counted(key, info, open);
            sleep(begun.elapsed() * PAUSE).await;
        }
        hub.documents.has_uncounted.notified().await;
    }
}

async fn count(hub: &Hub, name: String, is_struct: bool, make: Make) -> Option<usize> {
    let (config, now) = (hub.read(|engine| named_config(engine.config())), hub.now());
    let copy = make(&name, config, now).ok().filter(|copy| copy.loaded.is_struct == is_struct)?;
    let stored = hub.store_of(&name).with(move |store| store.load_document(&name)).await?.ok()?;
    let search = move || {
        Machine::recover_from(&mut *copy.loaded.engine.write(), now, stored).ok()?;
        copy.loaded.conflicts.search();
        copy.typed.examine_conflicts();
        Some(copy.loaded.conflicts.counts().open)
    };
    spawn_blocking(search).await.ok()?
}
