//! The command `recover`. It opens the backup as a private host, and copies its values with ordinary writes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crdt_core::json::Value;
use crdt_host::documents::Documents;
use crdt_host::figures::Figures;
use crdt_host::health::one_line;
use crdt_host::http::{self, App, Backups, Options};
use crdt_host::signals::{Signal, Signals};
use crdt_sync::store::{RedbStore, StoreFile};
use crdt_sync::{Host, Identity};

use super::client::{BATCH_ITEMS, Client, Found};
use super::record::{Kinds, Record, raw};
use super::stocks::Stocks;
use super::write::{self, Outcome, Write};
use crate::cli::settings::{CLUSTER, Settings};
use crate::cli::{counted, print, text};

struct Recovery {
    backup: Client,
    /// The backup without the removed content of Yjs documents. Only the cluster knows whether it keeps that.
    compacted: Client,
    cluster: Client,
    writes: bool,
    /// Makes the idempotency keys new, because a document can need the same recovery twice.
    run: String,
    totals: Totals,
}

#[derive(Default)]
struct Totals {
    missing: usize,
    different: usize,
    equal: usize,
    written: usize,
    failed: usize,
}

/// Lists the documents that differ from a backup, and with `--write` gives them their old values.
pub(crate) fn run(settings: &Settings, file: &Path, patterns: &[String]) -> Result<(), String> {
    let runtime = tokio::runtime::Runtime::new().map_err(text)?;
    let signals = runtime.block_on(async { Signals::new() }).map_err(text)?;
    let dir = tempfile::Builder::new().prefix("crdt-recover-").tempdir();
    let dir = dir.map_err(|error| format!("cannot make a directory in TMPDIR: {error}"))?;
    // No option or variable applies to the private host, so it has no peers.
    let private = Settings { data: dir.path().join("data"), ..Settings::default() };
    private.make_data_dir()?;
    runtime.spawn(remove_at_signal(signals, dir.path().to_owned()));
    let totals = runtime.block_on(async {
        let mut cluster = Client::new(settings, None);
        cluster.check_ready().await?;
        let (host, names) = open(&private, file, patterns).await?;
        let (backup, compacted) =
            (client_of(&host, private.clone(), true)?, client_of(&host, private, false)?);
        let (writes, run) = (settings.transfer.writes, Identity::new_secret());
        let totals =
            Recovery { backup, compacted, cluster, writes, run, totals: Totals::default() }.run(&names).await;
        host.shutdown().await;
        totals
    });
    // The store must be closed before its directory is removed.
    drop(runtime);
    let Totals { missing, different, equal, written, failed } = totals?;
    let result = match settings.transfer.writes {
        true => format!("{written} written, {failed} failed"),
        false => "nothing is written without --write".to_owned(),
    };
    print(&format!("{missing} missing, {different} different, {equal} equal; {result}\n"))?;
    if failed == 0 { Ok(()) } else { Err(format!("{} could not be recovered", counted(failed, "document"))) }
}

/// Removes the copy of the backup, and exits. It needs its own task, because reading a backup blocks the main one.
async fn remove_at_signal(mut signals: Signals, dir: PathBuf) {
    while signals.next().await == Signal::HangUp {}
    // The store can add a file during the first attempt.
    match std::fs::remove_dir_all(&dir).or_else(|_| std::fs::remove_dir_all(&dir)) {
        Ok(()) => eprintln!("crdt-host: interrupted; a repeat continues the recovery"),
        Err(error) => eprintln!("crdt-host: interrupted; cannot remove {}: {error}", dir.display()),
    }
    std::process::exit(1);
}

/// Returns the beginning of the names that a pattern matches, and whether it is a whole name.
fn parse_pattern(pattern: &str) -> (&str, bool) {
    match (pattern.strip_prefix("exact:"), pattern.strip_suffix('*')) {
        (None, Some(start)) => (start, false),
        (name, _) => (name.unwrap_or(pattern), true),
    }
}

/// Starts a host with the chosen documents of a backup. Also returns their names.
async fn open(private: &Settings, file: &Path, patterns: &[String]) -> Result<(Host, Vec<String>), String> {
    let store = private.store_file();
    let starts: Vec<_> = patterns.iter().map(|pattern| parse_pattern(pattern).0).collect();
    let backup = StoreFile::open(file).map_err(text)?.into_backup();
    eprintln!("reading {}", file.display());
    backup.restore_as_new(&store, &starts).map_err(text)?;
    let documents = StoreFile::open(&store).and_then(|mut store| store.check()).map_err(text)?;
    let cluster = documents.into_iter().find_map(|document| document.cluster);
    let identity =
        Identity::from_secret(cluster.as_deref().unwrap_or(CLUSTER), "recovery", &Identity::new_secret());
    let builder = private.builder(identity.map_err(text)?)?.listen(private.listen);
    let host = builder.store(RedbStore::open(&store).map_err(text)?).start().await.map_err(text)?;
    let mut names = Vec::new();
    for pattern in patterns {
        let (start, is_exact) = parse_pattern(pattern);
        let mut matching = host.documents_after(start, "", host.document_count());
        matching.retain(|name| !is_exact || name == start);
        if matching.is_empty() {
            return Err(format!(
                "the backup has no document {pattern:?}, or it has expired; a prefix ends with `*`"
            ));
        }
        names.append(&mut matching);
    }
    names.sort();
    names.dedup();
    Ok((host, names))
}

/// Returns a client that calls the routes of a host directly, so that no port shows the backup.
fn client_of(host: &Host, mut settings: Settings, keeps_removed: bool) -> Result<Client, String> {
    if cfg!(feature = "yjs") {
        // Only the cluster knows which names are Yjs documents.
        settings.yjs = vec!["*".to_owned()];
        settings.yjs_keep_removed.extend(keeps_removed.then(|| "*".to_owned()));
    }
    settings.limits.rate = u32::MAX;
    let mut options = Options::default();
    options.yjs = settings.yjs()?;
    let documents = Documents::new(host.clone(), usize::MAX);
    let backups = Backups::new(&settings.data);
    let app = App::new(
        documents,
        settings.users()?,
        Vec::new(),
        None,
        backups,
        settings.limits,
        Figures::default(),
    );
    Ok(Client::new(&settings, Some(http::router(Arc::new(app.with_options(options))))))
}

impl Recovery {
    async fn run(mut self, mut names: &[String]) -> Result<Totals, String> {
        let mut planned = Vec::new();
        while !names.is_empty() {
            let old = self.backup.read_whole(names).await?;
            let present = self.cluster.read_first(&names[..old.len()]).await?;
            names = &names[present.len()..];
            for (old, present) in old.into_iter().zip(present) {
                let Some(Found { mut record, .. }) = old else { continue };
                if self.plan(&mut record, present.as_ref()).await? && self.writes {
                    planned.push((record, present.map(|found| found.etag)));
                }
            }
        }
        for batch in planned.chunks(BATCH_ITEMS) {
            let writes = batch
                .iter()
                .map(|(record, etag)| Write::new(record, &Kinds::new(), &self.run, etag.as_deref()));
            let writes = writes.collect::<Result<Vec<_>, _>>()?;
            for ((record, _), outcome) in batch.iter().zip(write::send(&mut self.cluster, &writes).await?) {
                self.finish(record, outcome).await?;
            }
        }
        Ok(self.totals)
    }

    /// Prints the plan for a document, and makes `old` the record to write. Returns whether it needs a write.
    async fn plan(&mut self, old: &mut Record, present: Option<&Found>) -> Result<bool, String> {
        let name = one_line(&old.name);
        if let Some(Found { is_yjs: true, record, .. }) = present {
            if record.content() == old.content() || self.has_same_yjs(old).await? {
                self.totals.equal += 1;
            } else {
                self.totals.different += 1;
                self.totals.failed += usize::from(self.writes);
                print(&format!(
                    "different {name}\n  an old update undoes nothing in a Yjs document; delete the document first\n"
                ))?;
            }
            return Ok(false);
        }
        let parse = |record: &Record| serde_json::from_str::<Value>(record.content()).map_err(text);
        let mut value = parse(old)?;
        let now = present.map(|found| parse(&found.record)).transpose()?;
        let none = Kinds::new();
        let mut stocks = Stocks {
            old: &mut old.kinds,
            present: present.map_or(&none, |found| &found.record.kinds),
            notes: String::new(),
        };
        stocks.keep(&mut value, "", now.as_ref().map(|now| (now, String::new())));
        let has_kinds = stocks.old.iter().all(|(at, kind)| stocks.present.get(at) == Some(kind));
        let (state, count, needs_write) = match now {
            None => ("missing", &mut self.totals.missing, true),
            Some(now) if now == value && has_kinds => ("equal", &mut self.totals.equal, false),
            Some(_) => ("different", &mut self.totals.different, true),
        };
        *count += 1;
        if needs_write || !stocks.notes.is_empty() {
            print(&format!("{state} {name}\n{}", stocks.notes))?;
        }
        old.value = Some(raw(&value));
        if present.is_some() {
            // The old deadline could delete a document whose life was extended.
            old.expires = None;
        }
        Ok(needs_write)
    }

    async fn has_same_yjs(&mut self, old: &Record) -> Result<bool, String> {
        let update = |found: Option<Record>| found.and_then(|record| record.yjs);
        let present = update(self.cluster.read_yjs(old).await?);
        Ok(present == update(self.backup.read_yjs(old).await?)
            || present == update(self.compacted.read_yjs(old).await?))
    }

    async fn finish(&mut self, record: &Record, mut outcome: Outcome) -> Result<(), String> {
        if matches!(outcome, Outcome::NeedsYjs) {
            for source in [&mut self.backup, &mut self.compacted] {
                let Some(record) = source.read_yjs(record).await? else { break };
                let write = Write::new(&record, &Kinds::new(), &self.run, None)?;
                outcome = write::send(&mut self.cluster, &[write]).await?.pop().unwrap_or(outcome);
                if !matches!(outcome, Outcome::TooLarge(_)) {
                    break;
                }
            }
        }
        let cause = match outcome {
            Outcome::Written | Outcome::Repeated => {
                self.totals.written += 1;
                return Ok(());
            }
            Outcome::Taken => "somebody has changed the document meanwhile; run the command again".to_owned(),
            Outcome::Expired => "the document has expired".to_owned(),
            Outcome::NeedsYjs => "cannot read this Yjs document from the backup".to_owned(),
            Outcome::Refused(cause) | Outcome::TooLarge(cause) | Outcome::Full(cause) => cause,
        };
        self.totals.failed += 1;
        eprintln!("{}", one_line(&format!("{}: {cause}", record.name)));
        Ok(())
    }
}
