//! Copies of the data of a stopped host.

use std::fs;
use std::path::Path;

use crdt_sync::store::{RedbStore, Store, StoreFault};

/// Copies the documents of a host that does not run, and checks the copy. Overwrites no file.
pub(crate) fn copy(data: &Path, to: &Path) -> Result<(), String> {
    // The open store keeps a host from starting during the copy.
    let mut store = RedbStore::open(data.join("documents.redb")).map_err(|error| match error.fault {
        StoreFault::InUse => {
            "the host runs; get a copy from it with `curl -fo FILE ADDRESS/backup`".to_owned()
        }
        _ => error.to_string(),
    })?;
    store.copy_to(to).map_err(|error| error.to_string())?;
    let checked = RedbStore::open(to).map(drop);
    checked.map_err(|error| {
        // The error below is the one that counts.
        let _ = fs::remove_file(to);
        format!("the copy is damaged: {error}")
    })
}
