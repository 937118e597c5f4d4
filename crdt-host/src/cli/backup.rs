//! The commands for the store: backup, restore and compact.

use std::fs::File;
use std::io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
use std::io::Write;
use std::path::{Path, PathBuf};

use axum::http::{Method, header};
use crdt_sync::store::{PartFile, RedbStore, StoreError, StoreFault, StoreFile};
use futures_util::StreamExt;
use tokio::time::timeout;

use super::progress::Progress;
use super::settings::Settings;
use super::{block_on, error_text, megabytes, pluralize, print, remote};

/// Backs up a stopped host. Never modifies its store or overwrites a file.
pub(crate) fn copy(settings: &Settings, to: &Path) -> Result<(), String> {
    let in_use_hint = "get a copy from it with `crdt-host backup --url URL FILE`, or from URL/backup";
    let backup = StoreFile::open(existing_store(settings)?)
        .map_err(|error| explain(&error, in_use_hint))?
        .into_backup();
    let mut progress = Progress::new("copied", backup.size().map_err(error_text)?);
    backup.save(to, move |done| progress.show(done)).map_err(error_text)?;
    print(&format!("{}: {}\n", to.display(), verify(to)?))
}

/// Backs up a running host. The file appears only after it is complete and verified. Returns the names of any
/// unresponsive members.
pub(crate) fn download(settings: &Settings, to: &Path) -> Result<Option<String>, String> {
    if to.symlink_metadata().is_ok() {
        return Err(format!("{} exists already; choose a new file name for the backup", to.display()));
    }
    let part = PartFile::create(to).map_err(|error| format!("cannot write {}: {error}", to.display()))?;
    let failed = |error| format!("no backup was made: {error}");
    let unresponsive = block_on(receive(settings, &part.file)).map_err(failed)?;
    let content = verify(&part.path).map_err(failed)?;
    part.finish().map_err(error_text).map_err(failed)?;
    if settings.is_forced {
        eprintln!("crdt-host: warning: a forced backup can lack documents, changes and deletions");
    }
    print(&format!("{}: {content}\n", to.display())).map(|()| unresponsive)
}

/// Streams the backup into `file`. Returns the members that did not respond to the host.
async fn receive(settings: &Settings, mut file: &File) -> Result<Option<String>, String> {
    let path = if settings.is_forced { "/backup?force=true" } else { "/backup" };
    let response = remote::request(settings, Method::GET, path, remote::IDLE_TIMEOUT).await?;
    let unresponsive = response
        .headers()
        .get("crdt-silent")
        .map(|names| String::from_utf8_lossy(names.as_bytes()).into_owned());
    let size =
        response.headers().get(header::CONTENT_LENGTH).and_then(|size| size.to_str().ok()?.parse().ok());
    let mut progress = size.map(|size| Progress::new("received", size));
    let mut chunks = response.into_body().into_data_stream();
    let mut received_bytes = 0;
    let stalled = "the host stopped sending; check its log and the connection, and try again";
    while let Some(part) = timeout(remote::IDLE_TIMEOUT, chunks.next()).await.map_err(|_| stalled)? {
        let part = part.map_err(|error| format!("the transfer was interrupted: {error}"))?;
        file.write_all(&part).map_err(error_text)?;
        received_bytes += part.len() as u64;
        if let Some(progress) = &mut progress {
            progress.show(received_bytes);
        }
    }
    Ok(unresponsive)
}

/// Creates the store of a data directory from a backup. Never replaces an existing store.
pub(crate) fn restore(settings: &Settings, from: &Path, prefixes: &[String]) -> Result<(), String> {
    let store = settings.store_file();
    if store.metadata().is_ok_and(|file| file.len() > 0) {
        return Err(format!("{} exists; stop the host and move this file away first", store.display()));
    }
    let unreadable = |error| format!("cannot read {}: {error}", from.display());
    let file = File::open(from).map_err(unreadable)?;
    let mut progress = Progress::new("restored", file.metadata().map_err(unreadable)?.len());
    settings.make_data_dir()?;
    if settings.is_new {
        let prefixes: Vec<&str> = prefixes.iter().map(String::as_str).collect();
        StoreFile::open(from)
            .and_then(|file| file.into_backup().restore_as_new(&store, &prefixes))
            .map_err(error_text)?;
        eprintln!(
            "crdt-host: warning: documents that were deleted after this backup can return on all hosts"
        );
    } else {
        RedbStore::restore(file, &store, move |done| progress.show(done)).map_err(error_text)?;
    }
    print(&format!("{}: {}\n", store.display(), verify(&store)?))
}

/// Compacts the store of a stopped host, and removes the SQLite copy that serves queries.
pub(crate) fn compact(settings: &Settings) -> Result<(), String> {
    let store = existing_store(settings)?;
    let file_bytes = store.metadata().map_err(error_text)?.len();
    let sizes = RedbStore::compact_file(&store).map_err(|error| explain_compaction(&error, file_bytes))?;
    crdt_host::remove_query_copy(&store)
        .map_err(|error| format!("cannot remove the query database: {error}"))?;
    print(&format!(
        "{}: {} before, {} now\n",
        store.display(),
        megabytes(sizes.before),
        megabytes(sizes.after)
    ))
}

/// Verifies all documents of a store or a backup, read-only. Returns a summary with their count.
pub(crate) fn verify(file: &Path) -> Result<String, String> {
    let mut opened = StoreFile::open(file).map_err(error_text)?;
    if opened.lacks_writes() {
        return Err(format!(
            "the journal of {} is empty or cut short, so the last writes before a crash may be lost",
            file.display()
        ));
    }
    let documents = opened.check().map_err(error_text)?;
    let mut damaged =
        documents.iter().filter_map(|document| Some((&document.name, document.damage.as_ref()?)));
    if let Some((name, damage)) = damaged.next() {
        return Err(format!(
            "{} has {}, such as {name:?}: {damage}",
            file.display(),
            pluralize(1 + damaged.count(), "damaged document")
        ));
    }
    let named = documents.iter().filter(|document| !document.name.is_empty()).count();
    Ok(format!("{}, all readable", pluralize(named, "document")))
}

fn existing_store(settings: &Settings) -> Result<PathBuf, String> {
    let store = settings.store_file();
    if store.exists() {
        Ok(store)
    } else {
        Err(format!("there is no {}; set --data to the host's data directory", store.display()))
    }
}

fn explain(error: &StoreError, if_running: &str) -> String {
    if error.fault == StoreFault::InUse {
        format!("the host is running; {if_running}")
    } else {
        error.to_string()
    }
}

fn explain_compaction(error: &StoreError, file_bytes: u64) -> String {
    if !matches!(error.fault, StoreFault::Disk { kind: StorageFull | QuotaExceeded | FileTooLarge, .. }) {
        return explain(error, "stop it first");
    }
    // The erasure writes a second copy of the documents, which are no larger than their file.
    let needed = megabytes(file_bytes.next_multiple_of(1_000_000));
    format!(
        "{error}; no data is lost, but the erasure is incomplete, so removed values can remain; the command \
         needs up to {needed} of free space, so free that and run it again"
    )
}
