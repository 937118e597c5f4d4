//! The pool of read connections, which limits concurrent queries and shares them fairly among users.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use rusqlite::Connection;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::copy::{self, LastUsed};
use super::error::{QueryError, blocking};
use super::syntax::Query;

/// The connection pool, with the state that queries share with the writer.
#[derive(Debug)]
pub(super) struct ReaderPool {
    pub(super) file: PathBuf,
    pub(super) last_used: Mutex<LastUsed>,
    /// Corruption that a query has found. The writer then rebuilds the copy.
    pub(super) corruption: Mutex<Option<String>>,
    /// A query lives as long as its request or its stream.
    running: Mutex<Vec<Weak<Query>>>,
    idle: Mutex<Vec<Connection>>,
    /// The maximum number of concurrent queries.
    concurrency: u32,
    permits: Arc<Semaphore>,
    /// Per-user semaphores. At most `concurrency` queries of one user compete for `permits`, so that one user cannot
    /// starve others.
    queues: Mutex<HashMap<Arc<str>, Weak<Semaphore>>>,
}

/// A permit to run one query.
#[derive(Debug)]
pub(super) struct ReadPermit {
    readers: Arc<ReaderPool>,
    _permits: [OwnedSemaphorePermit; 2],
}

impl ReaderPool {
    pub(super) fn new(file: PathBuf) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let count = (cores / 2).max(1);
        Self {
            file,
            last_used: Mutex::default(),
            corruption: Mutex::default(),
            running: Mutex::default(),
            idle: Mutex::default(),
            concurrency: count as u32,
            permits: Arc::new(Semaphore::new(count)),
            queues: Mutex::default(),
        }
    }

    /// Makes the writer keep all values of the query's prefix in the copy, from its next round on.
    pub(super) fn register(&self, query: &Arc<Query>) {
        let mut running = lock(&self.running);
        let query = Arc::downgrade(query);
        running.retain(|other| other.strong_count() > 0 && !other.ptr_eq(&query));
        running.push(query);
    }

    pub(super) fn wanted_prefixes(&self) -> Vec<String> {
        lock(&self.running).iter().filter_map(|query| Some(query.upgrade()?.prefix.clone())).collect()
    }

    pub(super) async fn acquire(self: &Arc<Self>, user: &Arc<str>) -> Result<ReadPermit, QueryError> {
        let per_user = self.queue(user).acquire_owned().await.map_err(QueryError::transient)?;
        let shared = self.permits.clone().acquire_owned().await.map_err(QueryError::transient)?;
        Ok(ReadPermit { readers: self.clone(), _permits: [per_user, shared] })
    }

    /// Waits for running queries, closes all read connections, and runs `work` with exclusive access to the file.
    pub(super) async fn exclusively<R: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<R, QueryError> + Send + 'static,
    ) -> Result<R, QueryError> {
        let _all = self.permits.acquire_many(self.concurrency).await.map_err(QueryError::transient)?;
        let this = self.clone();
        blocking(move || {
            lock(&this.idle).clear();
            lock(&this.corruption).take();
            work(&this)
        })
        .await
    }

    fn queue(&self, user: &Arc<str>) -> Arc<Semaphore> {
        let mut queues = lock(&self.queues);
        queues.get(user).and_then(Weak::upgrade).unwrap_or_else(|| {
            let queue = Arc::new(Semaphore::new(self.concurrency as usize));
            queues.retain(|_, queue| queue.strong_count() > 0);
            queues.insert(user.clone(), Arc::downgrade(&queue));
            queue
        })
    }
}

impl ReadPermit {
    /// Runs `work` with a pooled connection. Blocks on disk I/O.
    pub(super) fn read<R>(
        &self,
        work: impl FnOnce(&Connection) -> Result<R, QueryError>,
    ) -> Result<R, QueryError> {
        let readers = &self.readers;
        let idle = lock(&readers.idle).pop();
        let result = idle.map_or_else(|| copy::connect(&readers.file), Ok).and_then(|connection| {
            let result = work(&connection);
            lock(&readers.idle).push(connection);
            result
        });
        if let Err(QueryError::Damaged(cause)) = &result {
            *lock(&readers.corruption) = Some(cause.clone());
        }
        result
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
