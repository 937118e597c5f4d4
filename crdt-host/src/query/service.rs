//! Runs a query: catches up with the change feed, acquires a permit, searches, and builds an index if the scan is long.

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use crdt_sync::Host;
use tokio::sync::{broadcast, mpsc, oneshot};
use tokio::time::timeout;

use super::answer::Answer;
use super::copy::{FILE_NAME, Priority};
use super::error::{QueryError, blocking};
use super::readers::{Readers, lock};
use super::search::{FEW_ROWS, Found, Search};
use super::syntax::Query;
use super::writer::{Change, Charge, Encode, Job, Order, Writer};
use crate::access::User;

/// The timeout for each wait: for the copy, for an index, and for a permit.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long a graceful shutdown waits for the last changes to reach the copy.
const CLOSING: Duration = Duration::from_secs(2);
/// The capacity of the writer's job queue. If it is full, queries wait.
const ORDERS: usize = 1024;
/// A live query that lags by more feed pages than this runs again unconditionally.
const CHANGES: usize = 16;

/// The query service of a host. Unless a copy already exists, the writer task starts with the first query.
#[derive(Debug)]
pub(crate) struct Queries {
    host: Host,
    encode: Encode,
    readers: Arc<Readers>,
    changes: broadcast::Sender<Change>,
    writer: OnceLock<mpsc::Sender<Order>>,
}

/// The user of a query.
#[derive(Clone)]
pub(crate) struct Asker {
    pub(crate) user: Arc<User>,
    /// Whether per-user quotas apply.
    pub(crate) is_limited: bool,
    pub(crate) charge: Charge,
}

impl Queries {
    pub(crate) fn new(host: Host, store_file: &Path, encode: Encode) -> Self {
        let readers = Arc::new(Readers::new(store_file.with_file_name(FILE_NAME)));
        Self { host, encode, readers, changes: broadcast::Sender::new(CHANGES), writer: OnceLock::new() }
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
            let _ = timeout(CLOSING, self.order(Job::Erase, "")).await;
        }
    }

    /// Returns the changes of the copy from now on.
    pub(crate) fn subscribe(&self) -> broadcast::Receiver<Change> {
        self.changes.subscribe()
    }

    /// Runs a query, whose result includes all changes that are in the store now. It skips the prefixes in `excluded`,
    /// which must be sorted and must not contain each other.
    pub(crate) async fn ask(
        &self,
        query: &Arc<Query>,
        other_parts: &[String],
        asker: &Asker,
    ) -> Result<Answer, QueryError> {
        self.readers.register(query);
        match self.attempt(query, other_parts, asker).await {
            // Retry once. The writer rebuilds the copy first.
            Err(QueryError::Damaged(_)) => self.attempt(query, other_parts, asker).await,
            result => result,
        }
    }

    async fn attempt(
        &self,
        query: &Arc<Query>,
        other_parts: &[String],
        asker: &Asker,
    ) -> Result<Answer, QueryError> {
        self.order(Job::Follow, "the host still fills its copy for queries").await?;
        let priorities: &[_] =
            if asker.is_limited { &[Priority::Limited] } else { &[Priority::Normal, Priority::Urgent] };
        let mut priorities = priorities.iter();
        let mut is_first = true;
        loop {
            match self.search(query, other_parts, asker, is_first).await? {
                Found::Answer(answer) => return Ok(answer),
                Found::Needs(index) => {
                    let priority = *priorities.next().ok_or(QueryError::TooSlow)?;
                    let job = Job::Index { index, priority, charge: asker.charge.clone() };
                    self.order(job, "the host builds an index for this query").await?;
                    is_first = false;
                }
            }
        }
    }

    async fn search(
        &self,
        query: &Arc<Query>,
        other_parts: &[String],
        asker: &Asker,
        is_first: bool,
    ) -> Result<Found, QueryError> {
        let turn = timeout(PATIENCE, self.readers.turn(&asker.user.name)).await;
        let turn = turn.map_err(|_| QueryError::later("other queries keep this host busy"))??;
        // Recheck the rate limit, because the user's earlier queries may have been charged during the wait.
        if is_first && !(asker.charge)(Duration::ZERO) {
            return Err(QueryError::TooFast);
        }
        let query = query.clone();
        let asker = asker.clone();
        let host = self.host.clone();
        let readers = self.readers.clone();
        let other_parts = other_parts.to_vec();
        // Charge inside the blocking task, so that the work counts even if the client disconnects.
        blocking(move || {
            let begun = Instant::now();
            let found = turn.read(|connection| {
                let search = Search::new(connection, &query, &other_parts, &host, &asker.user);
                let rows = if is_first { FEW_ROWS } else { usize::MAX };
                search.run(rows, |index| _ = lock(&readers.uses).insert(index.to_owned(), begun))
            });
            (asker.charge)(begun.elapsed());
            found
        })
        .await
    }

    async fn order(&self, job: Job, if_late: &str) -> Result<(), QueryError> {
        let (reply, result) = oneshot::channel();
        let done = async {
            self.writer().send((job, reply)).await.map_err(QueryError::later)?;
            result.await.map_err(QueryError::later)?
        };
        timeout(PATIENCE, done).await.map_err(|_| QueryError::later(if_late))?
    }

    fn writer(&self) -> &mpsc::Sender<Order> {
        self.writer.get_or_init(|| {
            let (sender, orders) = mpsc::channel(ORDERS);
            let writer =
                Writer::new(self.host.clone(), self.encode, self.readers.clone(), self.changes.clone());
            tokio::spawn(writer.run(orders));
            sender
        })
    }
}
