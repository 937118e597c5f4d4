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
            let found = count(&hub, name, info.is_struct, make).await.unwrap_or((0, true));
            hub.documents.counted(key, info, found);
            sleep(begun.elapsed() * PAUSE).await;
        }
        hub.documents.has_uncounted.notified().await;
    }
}

/// Returns the number of open conflicts, and whether the document has a value.
async fn count(hub: &Arc<Hub>, name: String, is_struct: bool, make: Make) -> Option<(usize, bool)> {
    let (config, now) = (hub.read(|engine| named_config(engine.config())), hub.now());
    let copy = make(&name, config, now).ok().filter(|copy| copy.loaded.is_struct == is_struct)?;
    let stored = hub.store_of(&name).with(move |store| store.load_document(&name)).await?.ok()?;
    let hub = hub.clone();
    let search = move || {
        Machine::recover_from(&mut *copy.loaded.engine.write(), now, stored).ok()?;
        copy.loaded.conflicts.search();
        copy.typed.examine_conflicts();
        let mut has_value = true;
        if let Some(check) = hub.documents.value_check.get() {
            check(&*copy.typed, &mut |found| has_value = found);
        }
        Some((copy.loaded.conflicts.counts().open, has_value))
    };
    spawn_blocking(search).await.ok()?
}
