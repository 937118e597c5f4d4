//! Runs a query: catches up with the change feed, acquires a permit, searches, and builds an index if the scan is long.

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use crdt_sync::Host;
use tokio::sync::{broadcast, mpsc, oneshot};
use tokio::time::timeout;

use super::copy::{FILE_NAME, Priority};
use super::error::{QueryError, blocking};
use super::readers::{ReaderPool, lock};
use super::response::QueryResult;
use super::search::{INDEX_THRESHOLD, Search, SearchOutcome};
use super::syntax::Query;
use super::writer::{Change, Charge, Encode, Job, JobRequest, Writer};
use crate::access::User;

/// The timeout for each wait: for the copy, for an index, and for a permit.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a graceful shutdown waits for the last changes to reach the copy.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// The capacity of the writer's job queue. If it is full, queries wait.
const JOB_QUEUE_LEN: usize = 1024;
/// A live query that lags by more feed pages than this runs again unconditionally.
const CHANGE_QUEUE_LEN: usize = 16;

/// The query service of a host. Unless a copy already exists, the writer task starts with the first query.
#[derive(Debug)]
pub(crate) struct QueryService {
    host: Host,
    encode: Encode,
    readers: Arc<ReaderPool>,
    changes: broadcast::Sender<Change>,
    writer: OnceLock<mpsc::Sender<JobRequest>>,
}

/// The user of a query.
#[derive(Clone)]
pub(crate) struct Requester {
    pub(crate) user: Arc<User>,
    /// Whether per-user quotas apply.
    pub(crate) is_limited: bool,
    pub(crate) charge: Charge,
}

impl QueryService {
    pub(crate) fn new(host: Host, store_file: &Path, encode: Encode) -> Self {
        let readers = Arc::new(ReaderPool::new(store_file.with_file_name(FILE_NAME)));
        Self {
            host,
            encode,
            readers,
            changes: broadcast::Sender::new(CHANGE_QUEUE_LEN),
            writer: OnceLock::new(),
        }
    }

    /// Starts the writer if a copy exists from before the restart, so that deletions reach it.
    pub(crate) fn resume(&self) {
        if self.readers.file.exists() {
            self.writer();
        }
    }

    /// Lets the last deletions reach the copy.
    pub(crate) async fn close(&self) {
        if self.writer.get().is_some() && self.readers.file.exists() {
            // After a timeout, the writer catches up at the next start.
            let _ = timeout(SHUTDOWN_TIMEOUT, self.submit(Job::TruncateWal, "")).await;
        }
    }

    /// Returns the changes of the copy from now on.
    pub(crate) fn subscribe(&self) -> broadcast::Receiver<Change> {
        self.changes.subscribe()
    }

    /// Runs a query, whose result includes all changes that are in the store now. It skips the prefixes in `excluded`,
    /// which must be sorted and must not contain each other.
    pub(crate) async fn run(
        &self,
        query: &Arc<Query>,
        excluded: &[String],
        requester: &Requester,
    ) -> Result<QueryResult, QueryError> {
        self.readers.register(query);
        match self.attempt(query, excluded, requester).await {
            // Retry once. The writer rebuilds the copy first.
            Err(QueryError::Damaged(_)) => self.attempt(query, excluded, requester).await,
            result => result,
        }
    }

    async fn attempt(
        &self,
        query: &Arc<Query>,
        excluded: &[String],
        requester: &Requester,
    ) -> Result<QueryResult, QueryError> {
        self.submit(Job::CatchUp, "the host is still building its query database").await?;
        let priorities: &[_] =
            if requester.is_limited { &[Priority::Limited] } else { &[Priority::Normal, Priority::Urgent] };
        let mut priorities = priorities.iter();
        let mut is_first = true;
        loop {
            match self.search(query, excluded, requester, is_first).await? {
                SearchOutcome::Answer(result) => return Ok(result),
                SearchOutcome::NeedsIndex(index) => {
                    let priority = *priorities.next().ok_or(QueryError::TimedOut)?;
                    let job = Job::Index { index, priority, charge: requester.charge.clone() };
                    self.submit(job, "the host is building an index for this query").await?;
                    is_first = false;
                }
            }
        }
    }

    async fn search(
        &self,
        query: &Arc<Query>,
        excluded: &[String],
        requester: &Requester,
        is_first: bool,
    ) -> Result<SearchOutcome, QueryError> {
        let permit = timeout(WAIT_TIMEOUT, self.readers.acquire(&requester.user.name)).await;
        let permit = permit.map_err(|_| QueryError::transient("other queries keep this host busy"))??;
        // Recheck the rate limit, because the user's earlier queries may have been charged during the wait.
        if is_first && !(requester.charge)(Duration::ZERO) {
            return Err(QueryError::RateLimited);
        }
        let query = query.clone();
        let requester = requester.clone();
        let host = self.host.clone();
        let readers = self.readers.clone();
        let excluded = excluded.to_vec();
        // Charge inside the blocking task, so that the work counts even if the client disconnects.
        blocking(move || {
            let start = Instant::now();
            let outcome = permit.read(|connection| {
                let search = Search::new(connection, &query, &excluded, &host, &requester.user);
                let rows = if is_first { INDEX_THRESHOLD } else { usize::MAX };
                search.run(rows, |index| _ = lock(&readers.last_used).insert(index.to_owned(), start))
            });
            (requester.charge)(start.elapsed());
            outcome
        })
        .await
    }

    async fn submit(&self, job: Job, timeout_message: &str) -> Result<(), QueryError> {
        let (reply, result) = oneshot::channel();
        let done = async {
            self.writer().send((job, reply)).await.map_err(QueryError::transient)?;
            result.await.map_err(QueryError::transient)?
        };
        timeout(WAIT_TIMEOUT, done).await.map_err(|_| QueryError::transient(timeout_message))?
    }

    fn writer(&self) -> &mpsc::Sender<JobRequest> {
        self.writer.get_or_init(|| {
            let (sender, jobs) = mpsc::channel(JOB_QUEUE_LEN);
            let writer =
                Writer::new(self.host.clone(), self.encode, self.readers.clone(), self.changes.clone());
            tokio::spawn(writer.run(jobs));
            sender
        })
    }
}
