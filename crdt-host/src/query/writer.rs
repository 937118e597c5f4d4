//! The task that writes the copy. It follows the feed, and builds indexes.

use std::collections::BTreeSet;
use std::mem::take;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crdt_core::{Doc, Json};
use crdt_sync::Host;
use crdt_sync::host::{Feed, FeedError, FeedPosition};
use tokio::sync::{broadcast, mpsc, oneshot};
use tokio::time::sleep;

use super::copy::{self, CopyFile, Priority, Values};
use super::error::{QueryError, blocking};
use super::plan::Index;
use super::readers::{ReaderPool, lock};
use super::stale::StaleTracker;

/// How often the writer polls the feed between queries.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum interval between two polls while a live query is open.
const LIVE_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Deleted and replaced values stay in the write-ahead log for this time.
const WAL_RETENTION: Duration = Duration::from_secs(3);
/// The bounds of the backoff after a disk failure. Each retry can fill the disk again.
const MIN_BACKOFF: Duration = Duration::from_secs(2);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// A page of the feed ends when its values have this many bytes.
const PAGE_BYTES: usize = 4 << 20;
/// The largest value in the copy. SQLite rejects a row of 1 GB.
const MAX_VALUE_BYTES: usize = 512 << 20;

/// Returns the JSON of a document, if it has a value.
pub(super) type Encode = fn(&Doc<Json>) -> Option<Vec<u8>>;
/// Charges run time to a user's rate limit. Returns whether the user is still within the limit.
pub(super) type Charge = Arc<dyn Fn(Duration) -> bool + Send + Sync>;
/// The names in a written page of the feed, or `None` if the whole copy is gone.
pub(crate) type Change = Option<Arc<[String]>>;

/// Work for the writer, which always catches up with the feed first.
pub(super) enum Job {
    CatchUp,
    Index { index: Index, priority: Priority, charge: Charge },
    TruncateWal,
}

pub(super) type JobRequest = (Job, oneshot::Sender<Result<(), QueryError>>);

pub(super) struct Writer {
    host: Host,
    encode: Encode,
    readers: Arc<ReaderPool>,
    changes: broadcast::Sender<Change>,
    /// `None` before the first round, and after a failure of the disk.
    copy: Option<CopyFile>,
    stale: StaleTracker,
    /// Whether this task has written the end of the feed to `copy`.
    is_complete: bool,
    /// The time of the first write that the write-ahead log still has.
    wal_dirty_since: Option<Instant>,
    /// The last disk failure, and the end of its backoff.
    failure: Option<(QueryError, Instant)>,
}

impl Writer {
    pub(super) fn new(
        host: Host,
        encode: Encode,
        readers: Arc<ReaderPool>,
        changes: broadcast::Sender<Change>,
    ) -> Self {
        Self {
            host,
            encode,
            readers,
            changes,
            copy: None,
            stale: StaleTracker::default(),
            is_complete: false,
            wal_dirty_since: None,
            failure: None,
        }
    }

    /// Runs until the job sender is dropped. Jobs that are queued together share one pass over the feed.
    pub(super) async fn run(mut self, mut jobs: mpsc::Receiver<JobRequest>) {
        let mut waiting = Vec::new();
        loop {
            let result = self.attempt(Job::CatchUp).await;
            let (catch_ups, others): (Vec<JobRequest>, _) =
                waiting.drain(..).partition(|(job, _)| matches!(job, Job::CatchUp));
            for (_, reply) in catch_ups {
                // The query may have been cancelled.
                let _ = reply.send(result.clone());
            }
            for (job, reply) in others.into_iter().filter(|(_, reply)| !reply.is_closed()) {
                let _ = reply.send(self.attempt(job).await);
            }
            if self.wal_dirty_since.is_some_and(|first| first.elapsed() >= WAL_RETENTION) {
                // The next round tries again.
                let _ = self.attempt(Job::TruncateWal).await;
            }
            tokio::select! {
                count = jobs.recv_many(&mut waiting, usize::MAX) => if count == 0 { return },
                () = self.next_round(), if self.copy.is_some() => {}
            }
        }
    }

    /// Waits until the next round is due.
    fn next_round(&self) -> impl Future<Output = ()> + use<> {
        let host = self.host.clone();
        let changes = self.changes.clone();
        let position = self.copy.as_ref().and_then(|copy| copy.position);
        async move {
            if changes.receiver_count() == 0 {
                return sleep(POLL_INTERVAL).await;
            }
            sleep(LIVE_POLL_INTERVAL).await;
            // An error will recur in the round, which handles it.
            let _ = host.feed("").after(position).limit(1).wait(POLL_INTERVAL).names().await;
        }
    }

    /// Runs a job. After corruption or a disk error, removes the file, so that it retains neither disk space nor
    /// deleted values.
    async fn attempt(&mut self, job: Job) -> Result<(), QueryError> {
        if let Some((error, _)) = self.failure.as_ref().filter(|(_, end)| Instant::now() < *end) {
            return Err(error.clone());
        }
        let start = Instant::now();
        let mut result = self.perform(job).await;
        if let Err(QueryError::Damaged(reason)) = &result {
            tracing::warn!(
                reason,
                hint = "queries wait while their database is rebuilt; this is expected after a restore",
                "making a new copy for queries"
            );
            result = match self.discard().await {
                Ok(()) => self.catch_up().await,
                failed => failed,
            };
        }
        if let Err(error @ (QueryError::Damaged(reason) | QueryError::Disk(reason))) = &result {
            tracing::warn!(
                reason,
                file = %self.readers.file.display(),
                hint = "queries fail until their database can be written; check the free disk space",
                "cannot keep the copy for queries"
            );
            // The cause is already logged.
            let _ = self.discard().await;
            let backoff = (10 * start.elapsed()).clamp(MIN_BACKOFF, MAX_BACKOFF);
            self.failure = Some((error.clone(), Instant::now() + backoff));
        }
        result
    }

    async fn perform(&mut self, job: Job) -> Result<(), QueryError> {
        match job {
            Job::CatchUp => self.catch_up().await,
            Job::TruncateWal => {
                if self.with_copy(CopyFile::truncate_wal).await? {
                    self.wal_dirty_since = None;
                }
                Ok(())
            }
            Job::Index { index, priority, charge } => {
                let start = Instant::now();
                let uses = lock(&self.readers.last_used).clone();
                self.wal_dirty_since.get_or_insert(start);
                let dropped = self.with_copy(move |copy| copy.add_index(&index, priority, &uses)).await?;
                lock(&self.readers.last_used).retain(|name, _| Some(name) != dropped.as_ref());
                charge(start.elapsed());
                Ok(())
            }
        }
    }

    /// Reads the feed to its end, and copies the stale documents that a query needs.
    async fn catch_up(&mut self) -> Result<(), QueryError> {
        let corruption = lock(&self.readers.corruption).clone();
        match (self.copy.is_some(), corruption) {
            (false, _) => {
                self.copy = Some(self.readers.exclusively(|readers| CopyFile::open(&readers.file)).await?);
                self.stale = StaleTracker::new(self.with_copy(CopyFile::stale_names).await?);
                // A crash can have left a write-ahead log.
                self.is_complete = false;
                self.wal_dirty_since = Some(Instant::now());
            }
            (_, Some(cause)) => return Err(QueryError::Damaged(cause)),
            _ if !self.readers.file.exists() => {
                return Err(QueryError::Damaged("the query database file was removed".to_owned()));
            }
            _ => {}
        }
        self.stale.set_wanted(self.readers.wanted_prefixes());
        while self.next_page().await? {}
        while let Some((names, before)) = self.stale.needed() {
            self.refresh(&names, before).await?;
        }
        Ok(())
    }

    /// Copies one page of the feed. Returns whether more follow.
    async fn next_page(&mut self) -> Result<bool, QueryError> {
        let after = self.copy.as_ref().and_then(|copy| copy.position);
        let host = &self.host;
        let stale = &self.stale;
        let skipped = Mutex::new(BTreeSet::new());
        let is_copied = |name: &str| {
            let can_wait = stale.may_skip(name) && host.contains(name);
            if can_wait {
                lock(&skipped).insert(name.to_owned());
            }
            !can_wait
        };
        let page = read_page(host.feed("").after(after).filter(&is_copied), self.encode).await;
        let (values, position, is_last) = page.map_err(|error| match error {
            FeedError::Restart => {
                QueryError::Damaged("the query database is from another store, or is too old".to_owned())
            }
            error => QueryError::transient(error),
        })?;
        if self.is_complete && values.is_empty() && after == Some(position) {
            return Ok(!is_last);
        }
        let names: Arc<[String]> = values.iter().map(|(name, _)| name.clone()).collect();
        let skipped = take(&mut *lock(&skipped));
        self.write(values, skipped, Some((position, is_last))).await?;
        self.is_complete |= is_last;
        // Fails only if no live query is subscribed.
        let _ = self.changes.send(Some(names));
        Ok(!is_last)
    }

    /// Reads the changes of stale documents again. One that changes meanwhile can stay stale.
    async fn refresh(
        &mut self,
        names: &BTreeSet<String>,
        mut after: Option<FeedPosition>,
    ) -> Result<(), QueryError> {
        let gone = Mutex::new(names.clone());
        let is_stale = |name: &str| lock(&gone).remove(name) || names.contains(name);
        loop {
            let (values, position, is_last) =
                match read_page(self.host.feed("").after(after).filter(&is_stale), self.encode).await {
                    Err(FeedError::Restart) if after.is_some() => {
                        after = None;
                        continue;
                    }
                    page => page.map_err(QueryError::transient)?,
                };
            self.write(values, BTreeSet::new(), None).await?;
            if is_last {
                break;
            }
            after = Some(position);
        }
        let gone = lock(&gone).iter().map(|name| (name.clone(), None)).collect();
        self.write(gone, BTreeSet::new(), None).await
    }

    async fn write(
        &mut self,
        values: Values,
        skipped: BTreeSet<String>,
        end: Option<(FeedPosition, bool)>,
    ) -> Result<(), QueryError> {
        let before = self.copy.as_ref().and_then(|copy| copy.position);
        self.wal_dirty_since.get_or_insert_with(Instant::now);
        let write = move |copy: &mut CopyFile| copy.write(&values, &skipped, end).map(|()| (values, skipped));
        let (values, skipped) = self.with_copy(write).await?;
        for (name, json) in &values {
            self.stale.note_copied(name, json.as_ref().map_or(0, Vec::len));
        }
        for name in &skipped {
            self.stale.note_skipped(name, before);
        }
        Ok(())
    }

    async fn discard(&mut self) -> Result<(), QueryError> {
        let copy = self.copy.take();
        self.wal_dirty_since = None;
        lock(&self.readers.last_used).clear();
        // Fails only if no live query is subscribed.
        let _ = self.changes.send(None);
        let remove = move |readers: &ReaderPool| {
            drop(copy);
            Ok(copy::remove(&readers.file)?)
        };
        self.readers.exclusively(remove).await
    }

    async fn with_copy<R: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut CopyFile) -> Result<R, QueryError> + Send + 'static,
    ) -> Result<R, QueryError> {
        let mut copy =
            self.copy.take().ok_or_else(|| QueryError::transient("the host has no query database"))?;
        let (result, copy) = blocking(move || Ok((work(&mut copy), copy))).await?;
        self.copy = Some(copy);
        result
    }
}

/// Returns the values of a page, the position after it, and whether it is the last one.
async fn read_page(feed: Feed<'_>, encode: Encode) -> Result<(Values, FeedPosition, bool), FeedError> {
    let mut bytes = 0;
    let page = feed.values(move |doc: &Doc<Json>| {
        let json = encode(doc);
        bytes += json.as_ref().map_or(0, Vec::len);
        if bytes < PAGE_BYTES { ControlFlow::Continue(json) } else { ControlFlow::Break(json) }
    });
    let page = page.await?;
    let values = page.entries.into_iter().map(|entry| row(entry.name, entry.value.flatten()));
    Ok((values.collect(), page.position, !page.has_more))
}

fn row(name: String, value: Option<Vec<u8>>) -> (String, Option<Vec<u8>>) {
    if value.as_ref().is_some_and(|json| json.len() > MAX_VALUE_BYTES) {
        tracing::warn!(
            document = name,
            hint = "queries skip this document; split it",
            "document too large for queries"
        );
        return (name, None);
    }
    (name, value)
}
