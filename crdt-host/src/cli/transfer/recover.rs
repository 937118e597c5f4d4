//! The command `recover`. It opens the backup as a private host, and copies its values with ordinary writes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crdt_core::Json;
use crdt_core::json::Value;
use crdt_host::documents::Documents;
use crdt_host::figures::Figures;
use crdt_host::health::one_line;
use crdt_host::http::{self, App, Backups, Options};
use crdt_host::signals::{Signal, Signals};
use crdt_sync::store::{DeletionBatch, MemoryStore, RedbStore, Store, StoreFile};
use crdt_sync::{Host, Identity};

use super::client::{BATCH_ITEMS, CaughtUp, Client, FetchedDocument};
use super::record::{Fields, Kinds, Record, to_raw, unquoted};
use super::stocks::CounterReconciler;
use super::write::{self, Outcome, Write};
use crate::cli::settings::{DEFAULT_CLUSTER, Settings};
use crate::cli::{error_text, pluralize, print};

/// A Yjs update without content, in base64.
const EMPTY_UPDATE: &str = "AAA=";

/// The documents of a backup that the patterns match.
struct Selection {
    names: Vec<String>,
    /// The matching documents that cannot be read, each with the reason.
    unreadable: Vec<(String, String)>,
    /// Expiry times in Unix seconds, by document name.
    expiry_times: BTreeMap<String, u64>,
}

struct Recovery<'a> {
    backup: Client,
    /// Reads the backup with deleted Yjs content garbage-collected. Only the cluster knows whether it keeps that
    /// content.
    compacted: Client,
    cluster: Client,
    should_write: bool,
    prefix: &'a str,
    /// The names given exactly, not by prefix. Skipping one of them is a failure.
    exact_names: BTreeSet<&'a str>,
    /// The id field declarations of `--kinds`.
    ids: Kinds,
    /// The pointers in `ids` that have not matched a list yet.
    unused: BTreeSet<String>,
    /// Makes the idempotency keys unique to this run, because a document can need the same recovery twice.
    run_id: String,
    totals: Totals,
}

#[derive(Default)]
struct Totals {
    missing: usize,
    different: usize,
    equal: usize,
    left_out: usize,
    written: usize,
    failed: usize,
}

/// Lists the documents that differ from a backup. With `--write`, restores their old values.
pub(crate) fn run(settings: &Settings, file: &Path, patterns: &[String]) -> Result<(), String> {
    let runtime = tokio::runtime::Runtime::new().map_err(error_text)?;
    let signals = runtime.block_on(async { Signals::new() }).map_err(error_text)?;
    let dir = tempfile::Builder::new().prefix("crdt-recover-").tempdir();
    let dir = dir.map_err(|error| format!("cannot create a directory in TMPDIR: {error}"))?;
    // No option or variable applies to the private host, so it has no peers.
    let private = Settings { data: dir.path().join("data"), ..Settings::default() };
    private.make_data_dir()?;
    runtime.spawn(clean_up_on_signal(signals, dir.path().to_owned()));
    let totals = runtime.block_on(async {
        let mut cluster = Client::new(settings, None);
        cluster.check_ready().await?;
        let (host, selection) = open(&private, file, patterns).await?;
        let ids = id_fields(&settings.transfer.kinds);
        let exact = patterns.iter().map(|pattern| parse_pattern(pattern)).filter(|(_, is_exact)| *is_exact);
        let recovery = Recovery {
            backup: in_process_client(&host, private.clone(), true)?,
            compacted: in_process_client(&host, private, false)?,
            cluster,
            should_write: settings.transfer.writes,
            prefix: &settings.prefix,
            exact_names: exact.map(|(name, _)| name).collect(),
            unused: ids.keys().cloned().collect(),
            ids,
            run_id: Identity::new_secret(),
            totals: Totals::default(),
        };
        let totals = recovery.run(&selection).await;
        host.shutdown().await;
        totals
    });
    // The store must be closed before its directory is removed.
    drop(runtime);
    let Totals { missing, different, equal, left_out, written, failed } = totals?;
    let result = match settings.transfer.writes {
        true => format!("{written} written, {failed} failed"),
        false => "nothing is written without --write".to_owned(),
    };
    let rest = if left_out == 0 { String::new() } else { format!("; {left_out} left out") };
    print(&format!("{missing} missing, {different} different, {equal} equal; {result}{rest}\n"))?;
    if failed == 0 {
        Ok(())
    } else {
        Err(format!("{} could not be recovered", pluralize(failed, "document")))
    }
}

/// Keeps only the declarations of id fields. Any other kind could turn an old number into spendable escrow rights.
fn id_fields(declared: &Kinds) -> Kinds {
    let (ids, others): (Kinds, Kinds) = declared.clone().into_iter().partition(|(_, kind)| kind.is_object());
    for pointer in others.keys() {
        eprintln!(
            "crdt-host: warning: ignoring --kinds for {pointer:?}; \
             recover uses that option only for the id fields of lists"
        );
    }
    ids
}

/// Returns the longest common prefix of the names, or `None` if there are none.
fn common_prefix(names: &[String]) -> Option<&str> {
    let first = names.iter().min()?;
    let last = names.iter().max()?;
    let shared = first.chars().zip(last.chars()).take_while(|(one, other)| one == other);
    Some(&first[..shared.map(|(letter, _)| letter.len_utf8()).sum()])
}

/// On a termination signal, removes the temporary copy of the backup and exits. Runs as a separate task, because
/// reading a backup blocks the main one.
async fn clean_up_on_signal(mut signals: Signals, dir: PathBuf) {
    while signals.next().await == Signal::HangUp {}
    // The store can add a file during the first attempt.
    match std::fs::remove_dir_all(&dir).or_else(|_| std::fs::remove_dir_all(&dir)) {
        Ok(()) => eprintln!("crdt-host: interrupted; run the command again to resume the recovery"),
        Err(error) => eprintln!("crdt-host: interrupted; cannot remove {}: {error}", dir.display()),
    }
    std::process::exit(1);
}

/// Returns the name or prefix in a pattern, and whether it must match exactly.
fn parse_pattern(pattern: &str) -> (&str, bool) {
    match (pattern.strip_prefix("exact:"), pattern.strip_suffix('*')) {
        (None, Some(start)) => (start, false),
        (name, _) => (name.unwrap_or(pattern), true),
    }
}

/// Starts a private host with the selected documents of a backup, without their expiry times.
async fn open(private: &Settings, file: &Path, patterns: &[String]) -> Result<(Host, Selection), String> {
    let path = private.store_file();
    let prefixes: Vec<_> = patterns.iter().map(|pattern| parse_pattern(pattern).0).collect();
    let backup = StoreFile::open(file).map_err(error_text)?.into_backup();
    eprintln!("reading {}", file.display());
    backup.restore_as_new(&path, &prefixes).map_err(error_text)?;
    let documents = StoreFile::open(&path).and_then(|mut store| store.check()).map_err(error_text)?;
    let cluster = documents
        .iter()
        .find_map(|document| document.cluster.clone())
        .unwrap_or_else(|| DEFAULT_CLUSTER.to_owned());
    let identity =
        || Identity::from_secret(&cluster, "recovery", &Identity::new_secret()).map_err(error_text);
    if let Some(pattern) =
        patterns.iter().find(|pattern| !documents.iter().any(|found| matches(pattern, &found.name)))
    {
        return Err(format!("the backup has no document {pattern:?}; a prefix ends with `*`"));
    }
    let mut names = Vec::from_iter(documents.into_iter().map(|document| document.name));
    names.retain(|name| patterns.iter().any(|pattern| matches(pattern, name)));
    names.sort();
    let expiry_times = take_expiry_times(private, identity()?, &names).await?;
    let builder = private.builder(identity()?)?.listen(private.listen);
    let host =
        builder.store(RedbStore::open(&path).map_err(error_text)?).start().await.map_err(error_text)?;
    let mut selection = Selection { names: Vec::new(), unreadable: Vec::new(), expiry_times };
    for name in names {
        match host.open_draft::<Json>(&name).await {
            Ok(_) => selection.names.push(name),
            Err(_) if name.is_empty() => {
                selection.unreadable.push((name, "the document has no name".to_owned()))
            }
            Err(error) => selection.unreadable.push((name, format!("cannot read it as JSON: {error}"))),
        }
    }
    Ok((host, selection))
}

/// Removes the expiry times from the private store, and returns them. Otherwise the private host would delete documents
/// whose TTL the cluster has since extended.
async fn take_expiry_times(
    private: &Settings,
    identity: Identity,
    names: &[String],
) -> Result<BTreeMap<String, u64>, String> {
    let mut store = RedbStore::open(private.store_file()).map_err(error_text)?;
    store.load().map_err(error_text)?;
    let rows = store.tombstones().map_err(error_text)?.unwrap_or_default();
    let mut batch = DeletionBatch::default();
    batch.tombstones = rows.iter().map(|(key, _)| (*key, None)).collect();
    store.commit_deletions(&batch).map_err(error_text)?;
    // Only a host can decode tombstones. This one has no documents and never prunes tombstones, so it changes none.
    let mut only_rows = MemoryStore::default();
    batch.tombstones = rows.into_iter().map(|(key, row)| (key, Some(row))).collect();
    only_rows.commit_deletions(&batch).map_err(error_text)?;
    let mut settings = private.clone();
    settings.net.keep_tombstones = Duration::from_secs(u32::MAX.into());
    let host = settings
        .builder(identity)?
        .listen(private.listen)
        .store(only_rows)
        .start()
        .await
        .map_err(error_text)?;
    let deadlines =
        names.iter().filter_map(|name| Some((name.clone(), unix_seconds(host.expires_at(name)?)))).collect();
    host.shutdown().await;
    Ok(deadlines)
}

fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

/// Returns a client that calls the host's router in-process, so that no port exposes the backup.
fn in_process_client(host: &Host, mut settings: Settings, keeps_removed: bool) -> Result<Client, String> {
    if cfg!(feature = "yjs") {
        // Only the cluster knows which names are Yjs documents.
        settings.yjs = vec!["*".to_owned()];
        if keeps_removed {
            settings.yjs_keep_removed.push("*".to_owned());
        }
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

impl Recovery<'_> {
    /// Waits until the replica hosts of these documents have their peers' changes. A document that is still in flight
    /// would count as missing, and its old value would be merged into the current one.
    async fn catch_up(&mut self, names: &[String]) -> Result<(), String> {
        let targets: Vec<String> = names.iter().map(|name| format!("{}{name}", self.prefix)).collect();
        let Some(prefix) = common_prefix(&targets) else { return Ok(()) };
        let CaughtUp { unresponsive: silent, remote_prefixes: elsewhere } =
            self.cluster.catch_up(prefix).await?;
        let mut unresponsive = BTreeSet::from_iter(silent);
        for part in elsewhere.iter().filter(|part| targets.iter().any(|name| name.starts_with(*part))) {
            unresponsive.extend(self.cluster.catch_up(part).await?.unresponsive);
        }
        for names in unresponsive {
            eprintln!(
                "crdt-host: warning: no answer from {names}; a document that only they have counts as missing"
            );
        }
        Ok(())
    }

    async fn run(mut self, selection: &Selection) -> Result<Totals, String> {
        for (name, reason) in &selection.unreadable {
            self.skip(name, reason, !name.is_empty())?;
        }
        self.catch_up(&selection.names).await?;
        let mut planned = Vec::new();
        let mut names = &selection.names[..];
        while !names.is_empty() {
            let old = self.backup.read_complete(names).await?;
            let targets =
                Vec::from_iter(names[..old.len()].iter().map(|name| format!("{}{name}", self.prefix)));
            let present = self.cluster.read_batch(&targets).await?;
            let read;
            (read, names) = names.split_at(present.len());
            for ((name, old), present) in read.iter().zip(old).zip(present) {
                let Some(FetchedDocument { mut record, .. }) = old else {
                    self.skip(name, "the backup has no value for it", false)?;
                    continue;
                };
                // An existing document keeps its expiry time, because the old one could undo an extension.
                if present.is_none()
                    && let Some(deadline) = selection.expiry_times.get(name)
                {
                    record.expires = self.expiry_for_missing(name, *deadline).await?;
                }
                if record.expires.is_some_and(|deadline| deadline <= unix_seconds(SystemTime::now())) {
                    self.skip(name, "it has expired", false)?;
                    continue;
                }
                record.name.insert_str(0, self.prefix);
                if self.plan(&mut record, present.as_ref()).await? && self.should_write {
                    planned.push((record, present.map(|found| found.etag)));
                }
            }
        }
        for pointer in &self.unused {
            eprintln!("crdt-host: warning: --kinds names {pointer:?}, but no document has a list there");
        }
        self.write(planned).await?;
        Ok(self.totals)
    }

    fn skip(&mut self, name: &str, reason: &str, is_failure: bool) -> Result<(), String> {
        self.totals.left_out += 1;
        self.totals.failed += usize::from(is_failure || self.exact_names.contains(name));
        let name = if name.is_empty() { "\"\"" } else { name };
        print(&format!("left out {}\n", one_line(&format!("{name}: {reason}"))))
    }

    /// Returns the expiry time for a missing document. A copy under `--prefix` inherits it from its original if that
    /// still exists. Otherwise `old` applies.
    async fn expiry_for_missing(&mut self, name: &str, old: u64) -> Result<Option<u64>, String> {
        if self.prefix.is_empty() {
            return Ok(Some(old));
        }
        let original = self.cluster.read_batch(&[name.to_owned()]).await?.pop().flatten();
        Ok(original.map_or(Some(old), |found| found.record.expires))
    }

    /// Prints the plan for a document, and turns `old` into the record to write. Returns whether a write is needed.
    async fn plan(&mut self, old: &mut Record, present: Option<&FetchedDocument>) -> Result<bool, String> {
        let name = one_line(&old.name);
        if let Some(FetchedDocument { is_yjs: true, record, .. }) = present {
            if record.content() == old.content() || self.has_same_yjs(old).await? {
                self.totals.equal += 1;
                return Ok(false);
            }
            let cause =
                "cannot roll back an existing Yjs document; write a copy under a new name with --prefix";
            return self.reject(&name, cause).map(|()| false);
        }
        let parse = |record: &Record| serde_json::from_str::<Value>(record.content()).map_err(error_text);
        let root = parse(old)?;
        let current = present.map(|found| parse(&found.record)).transpose()?;
        let none = Kinds::new();
        let mut stocks = CounterReconciler {
            root: &root,
            old_kinds: &mut old.kinds,
            current_kinds: present.map_or(&none, |found| &found.record.kinds),
            ids: &self.ids,
            unused: &mut self.unused,
            notes: String::new(),
            ambiguity: None,
        };
        let mut value = root.clone();
        stocks.reconcile(&mut value, "", current.as_ref().map(|now| (now, String::new())));
        if let Some(cause) = stocks.ambiguity {
            return self.reject(&name, &cause).map(|()| false);
        }
        let has_kinds = stocks.old_kinds.iter().all(|(at, kind)| stocks.current_kinds.get(at) == Some(kind));
        let (state, count, needs_write) = match current {
            None => ("missing", &mut self.totals.missing, true),
            Some(now) if now == value && has_kinds => ("equal", &mut self.totals.equal, false),
            Some(_) => ("different", &mut self.totals.different, true),
        };
        *count += 1;
        if needs_write || !stocks.notes.is_empty() {
            print(&format!("{state} {name}\n{}", stocks.notes))?;
        }
        old.value = Some(to_raw(&value));
        Ok(needs_write)
    }

    /// Reports a document that differs, but cannot be recovered.
    fn reject(&mut self, name: &str, cause: &str) -> Result<(), String> {
        self.totals.different += 1;
        self.totals.failed += usize::from(self.should_write);
        print(&format!("different {name}\n  {}\n", one_line(cause)))
    }

    /// Returns the Yjs update of the backup for a record, which can have a new name.
    async fn old_yjs(&mut self, record: &Record, is_compacted: bool) -> Result<Option<Record>, String> {
        let original = Record { name: record.name[self.prefix.len()..].to_owned(), ..Record::default() };
        let source = if is_compacted { &mut self.compacted } else { &mut self.backup };
        let found = source.read_yjs(&original).await?;
        Ok(found.map(|found| Record { name: record.name.clone(), expires: record.expires, ..found }))
    }

    /// Returns whether a value has the stored parts of a Yjs document. Their keys have 12 characters.
    async fn is_yjs(&mut self, old: &Record) -> Result<bool, String> {
        let fields: Fields<'_> = serde_json::from_str(old.content()).unwrap_or_default();
        let Some((_, part)) = fields.iter().find(|(key, _)| key.len() == 12) else { return Ok(false) };
        let update = self.old_yjs(old, false).await?.and_then(|record| record.yjs);
        Ok(update.is_some_and(|update| update != EMPTY_UPDATE || update == unquoted(part)))
    }

    async fn has_same_yjs(&mut self, old: &Record) -> Result<bool, String> {
        let update = |found: Option<Record>| found.and_then(|record| record.yjs);
        let present = update(self.cluster.read_yjs(old).await?);
        Ok(self.is_yjs(old).await?
            && (present == update(self.old_yjs(old, false).await?)
                || present == update(self.old_yjs(old, true).await?)))
    }

    async fn write(&mut self, planned: Vec<(Record, Option<String>)>) -> Result<(), String> {
        let mut json = Vec::new();
        for (record, etag) in planned {
            // If `--yjs` does not cover the new name, the host would mistake the stored parts for JSON.
            if !self.prefix.is_empty() && self.is_yjs(&record).await? {
                self.finish(&record, Outcome::NeedsYjs).await?;
            } else {
                json.push((record, etag));
            }
        }
        for batch in json.chunks(BATCH_ITEMS) {
            let writes = batch
                .iter()
                .map(|(record, etag)| Write::new(record, &self.ids, &self.run_id, etag.as_deref()));
            let writes = writes.collect::<Result<Vec<_>, _>>()?;
            for ((record, _), outcome) in batch.iter().zip(write::send(&mut self.cluster, &writes).await?) {
                self.finish(record, outcome).await?;
            }
        }
        Ok(())
    }

    async fn finish(&mut self, record: &Record, mut outcome: Outcome) -> Result<(), String> {
        if matches!(outcome, Outcome::NeedsYjs) && self.is_yjs(record).await? {
            for is_compacted in [false, true] {
                let Some(record) = self.old_yjs(record, is_compacted).await? else { break };
                let write = Write::new(&record, &Kinds::new(), &self.run_id, None)?;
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
            Outcome::Conflict => {
                "somebody has changed the document meanwhile; run the command again".to_owned()
            }
            Outcome::Expired => "the document has expired".to_owned(),
            Outcome::NeedsYjs => {
                "the host's --yjs option reserves this name for a Yjs document, but the backup has JSON"
                    .to_owned()
            }
            Outcome::Rejected(cause) | Outcome::TooLarge(cause) | Outcome::Full(cause) => cause,
        };
        self.totals.failed += 1;
        eprintln!("{}", one_line(&format!("{}: {cause}", record.name)));
        Ok(())
    }
}

/// Returns whether a pattern names a document, exactly or by a prefix.
fn matches(pattern: &str, name: &str) -> bool {
    match parse_pattern(pattern) {
        (whole, true) => name == whole,
        (start, false) => name.starts_with(start),
    }
}
