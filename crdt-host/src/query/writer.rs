//! The task that writes the copy. It follows the feed, and builds indexes.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crdt_core::{Doc, Json};
use crdt_sync::{FeedError, Host};
use tokio::sync::{broadcast, mpsc, oneshot};
use tokio::time::sleep;

use super::copy::{self, CopyFile};
use super::error::{QueryError, blocking};
use super::plan::Index;
use super::readers::{Readers, lock};

/// The interval in which the copy follows the feed between queries.
const TICK: Duration = Duration::from_secs(1);
/// The shortest such interval while a stream is open.
const PACE: Duration = Duration::from_millis(100);
/// Deleted and replaced values stay in the write-ahead log for this time.
const ERASE: Duration = Duration::from_secs(3);
/// The shortest and the longest pause after a failure of the disk. Each attempt can fill the disk again.
const PAUSE: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(60));
/// A page of the feed ends when its values have this many bytes.
const PAGE_BYTES: usize = 4 << 20;
/// The largest value in the copy. SQLite refuses a row of 1 GB.
const MAX_VALUE: usize = 512 << 20;

/// Returns the JSON of a document, if it has a value.
pub(super) type Encode = fn(&Doc<Json>) -> Option<Vec<u8>>;
/// Counts the time of some work for a user. Returns whether the user has rate left.
pub(super) type Charge = Arc<dyn Fn(Duration) -> bool + Send + Sync>;
/// The names in a written page of the feed, or `None` if the whole copy is gone.
pub(crate) type Change = Option<Arc<[String]>>;

/// Work for the writer. It first reads the feed to its end.
pub(super) enum Job {
    Follow,
    Index { index: Index, is_limited: bool, charge: Charge },
    Erase,
}

pub(super) type Order = (Job, oneshot::Sender<Result<(), QueryError>>);

pub(super) struct Writer {
    host: Host,
    encode: Encode,
    readers: Arc<Readers>,
    changes: broadcast::Sender<Change>,
    /// `None` before the first round, and after a failure of the disk.
    copy: Option<CopyFile>,
    /// Whether this task has written the end of the feed to `copy`.
    is_complete: bool,
    /// The time of the first write that the write-ahead log still has.
    written: Option<Instant>,
    /// The last failure of the disk, and the end of the pause after it.
    failure: Option<(QueryError, Instant)>,
}

impl Writer {
    pub(super) fn new(
        host: Host,
        encode: Encode,
        readers: Arc<Readers>,
        changes: broadcast::Sender<Change>,
    ) -> Self {
        Self { host, encode, readers, changes, copy: None, is_complete: false, written: None, failure: None }
    }

    /// Runs until the sender of the orders is dropped. Orders that wait together share one reading of the feed.
    pub(super) async fn run(mut self, mut orders: mpsc::Receiver<Order>) {
        let mut waiting = Vec::new();
        loop {
            let result = self.attempt(Job::Follow).await;
            let (plain, further): (Vec<Order>, _) =
                waiting.drain(..).partition(|(job, _)| matches!(job, Job::Follow));
            for (_, reply) in plain {
                // The query can have ended.
                let _ = reply.send(result.clone());
            }
            for (job, reply) in further.into_iter().filter(|(_, reply)| !reply.is_closed()) {
                let _ = reply.send(self.attempt(job).await);
            }
            if self.written.is_some_and(|first| first.elapsed() >= ERASE) {
                // The next round tries again.
                let _ = self.attempt(Job::Erase).await;
            }
            tokio::select! {
                count = orders.recv_many(&mut waiting, usize::MAX) => if count == 0 { return },
                () = self.pause(), if self.copy.is_some() => {}
            }
        }
    }

    /// Returns when the next round is due.
    fn pause(&self) -> impl Future<Output = ()> + use<> {
        let (host, changes) = (self.host.clone(), self.changes.clone());
        let position = self.copy.as_ref().and_then(|copy| copy.position);
        async move {
            if changes.receiver_count() == 0 {
                return sleep(TICK).await;
            }
            sleep(PACE).await;
            // The round meets an error again.
            let _ = host.feed("").after(position).limit(1).wait(TICK).names().await;
        }
    }

    /// Does a job. After a fault of the file, it removes the file, which then keeps neither space nor deleted values.
    async fn attempt(&mut self, job: Job) -> Result<(), QueryError> {
        if let Some((error, _)) = self.failure.as_ref().filter(|(_, end)| Instant::now() < *end) {
            return Err(error.clone());
        }
        let begun = Instant::now();
        let mut result = self.perform(job).await;
        if let Err(QueryError::Damaged(reason)) = &result {
            tracing::warn!(reason, "making a new copy for queries");
            result = match self.discard().await {
                Ok(()) => self.follow().await,
                failed => failed,
            };
        }
        if let Err(error @ (QueryError::Damaged(reason) | QueryError::Disk(reason))) = &result {
            tracing::warn!(reason, file = %self.readers.file.display(), "cannot keep the copy for queries");
            // The log has the cause already.
            let _ = self.discard().await;
            let pause = (10 * begun.elapsed()).clamp(PAUSE.0, PAUSE.1);
            self.failure = Some((error.clone(), Instant::now() + pause));
        }
        result
    }

    async fn perform(&mut self, job: Job) -> Result<(), QueryError> {
        match job {
            Job::Follow => self.follow().await,
            Job::Erase => {
                if self.with_copy(CopyFile::erase).await? {
                    self.written = None;
                }
                Ok(())
            }
            Job::Index { index, is_limited, charge } => {
                let (begun, uses) = (Instant::now(), lock(&self.readers.uses).clone());
                self.written.get_or_insert(begun);
                let dropped = self.with_copy(move |copy| copy.add_index(&index, is_limited, &uses)).await?;
                lock(&self.readers.uses).retain(|name, _| Some(name) != dropped.as_ref());
                charge(begun.elapsed());
                Ok(())
            }
        }
    }

    /// Reads the feed to its end.
    async fn follow(&mut self) -> Result<(), QueryError> {
        let damage = lock(&self.readers.damage).clone();
        match (self.copy.is_some(), damage) {
            (false, _) => {
                self.copy = Some(self.readers.alone(|readers| CopyFile::open(&readers.file)).await?);
                // A crash can have left a write-ahead log.
                (self.is_complete, self.written) = (false, Some(Instant::now()));
            }
            (_, Some(cause)) => return Err(QueryError::Damaged(cause)),
            _ if !self.readers.file.exists() => {
                return Err(QueryError::Damaged("the file is gone".to_owned()));
            }
            _ => {}
        }
        while self.next_page().await? {}
        Ok(())
    }

    /// Copies one page of the feed. Returns whether more follow.
    async fn next_page(&mut self) -> Result<bool, QueryError> {
        let (encode, mut bytes) = (self.encode, 0);
        let after = self.copy.as_ref().and_then(|copy| copy.position);
        let page = self.host.feed("").after(after).values(move |doc: &Doc<Json>| {
            let json = encode(doc);
            bytes += json.as_ref().map_or(0, Vec::len);
            if bytes < PAGE_BYTES { ControlFlow::Continue(json) } else { ControlFlow::Break(json) }
        });
        let page = page.await.map_err(|error| match error {
            FeedError::Restart => {
                QueryError::Damaged("the copy is from another store, or is too old".to_owned())
            }
            error => QueryError::later(error),
        })?;
        let (position, is_last) = (page.position, !page.has_more);
        if self.is_complete && page.entries.is_empty() && after == Some(position) {
            return Ok(!is_last);
        }
        let names: Arc<[String]> = page.entries.iter().map(|entry| entry.name.clone()).collect();
        let rows: Vec<_> =
            page.entries.into_iter().map(|entry| row(entry.name, entry.value.flatten())).collect();
        self.written.get_or_insert_with(Instant::now);
        self.with_copy(move |copy| copy.write(&rows, position, is_last)).await?;
        self.is_complete |= is_last;
        // There can be no stream.
        let _ = self.changes.send(Some(names));
        Ok(!is_last)
    }

    async fn discard(&mut self) -> Result<(), QueryError> {
        let copy = self.copy.take();
        self.written = None;
        lock(&self.readers.uses).clear();
        // There can be no stream.
        let _ = self.changes.send(None);
        let remove = move |readers: &Readers| {
            drop(copy);
            Ok(copy::remove(&readers.file)?)
        };
        self.readers.alone(remove).await
    }

    async fn with_copy<R: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut CopyFile) -> Result<R, QueryError> + Send + 'static,
    ) -> Result<R, QueryError> {
        let mut copy =
            self.copy.take().ok_or_else(|| QueryError::later("the host has no copy for queries"))?;
        let (result, copy) = blocking(move || Ok((work(&mut copy), copy))).await?;
        self.copy = Some(copy);
        result
    }
}

fn row(name: String, value: Option<Vec<u8>>) -> (String, Option<Vec<u8>>) {
    if value.as_ref().is_some_and(|json| json.len() > MAX_VALUE) {
        tracing::warn!(document = name, "document too large for queries");
        return (name, None);
    }
    (name, value)
}
