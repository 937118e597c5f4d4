//! The steps of a query: the feed, a turn, the search, and an index if the search is long.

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

/// The longest wait for the copy, for an index, and for a turn.
const PATIENCE: Duration = Duration::from_secs(10);
/// The time for the last changes when the host stops.
const CLOSING: Duration = Duration::from_secs(2);
/// Further orders wait in their queries.
const ORDERS: usize = 1024;
/// A stream that is more pages behind repeats its query.
const CHANGES: usize = 16;

/// The queries of a host. Without a file, there is no task until the first query.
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
    /// Whether the limits for each user apply.
    pub(crate) is_limited: bool,
    pub(crate) charge: Charge,
}

impl Queries {
    pub(crate) fn new(host: Host, store_file: &Path, encode: Encode) -> Self {
        let readers = Arc::new(Readers::new(store_file.with_file_name(FILE_NAME)));
        Self { host, encode, readers, changes: broadcast::Sender::new(CHANGES), writer: OnceLock::new() }
    }

    /// Continues the copy of an earlier start, so that deletions reach it.
    pub(crate) fn resume(&self) {
        if self.readers.file.exists() {
            self.writer();
        }
    }

    /// Lets the last deletions reach the copy.
    pub(crate) async fn close(&self) {
        if self.writer.get().is_some() && self.readers.file.exists() {
            // The next start continues.
            let _ = timeout(CLOSING, self.order(Job::Erase, "")).await;
        }
    }

    /// Returns the changes of the copy from now on.
    pub(crate) fn subscribe(&self) -> broadcast::Receiver<Change> {
        self.changes.subscribe()
    }

    /// Returns an answer that has all changes that are in the store now. It leaves out the prefixes `other_parts`,
    /// which must be sorted and must not include each other.
    pub(crate) async fn ask(
        &self,
        query: &Arc<Query>,
        other_parts: &[String],
        asker: &Asker,
    ) -> Result<Answer, QueryError> {
        self.readers.register(query);
        match self.attempt(query, other_parts, asker).await {
            // The writer replaces the file first.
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
        // Earlier queries of the user can have ended meanwhile.
        if is_first && !(asker.charge)(Duration::ZERO) {
            return Err(QueryError::TooFast);
        }
        let query = query.clone();
        let asker = asker.clone();
        let host = self.host.clone();
        let readers = self.readers.clone();
        let other_parts = other_parts.to_vec();
        // This work counts also if the client has left.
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
