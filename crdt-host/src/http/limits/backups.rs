//! The limit for concurrent backups.

use std::path::Path;
use std::sync::Arc;

use tokio::sync::Semaphore;

/// Admits one backup at a time, because each keeps old pages of the store from being reused.
#[derive(Debug)]
pub struct Backups {
    pub(crate) permit: Arc<Semaphore>,
}

impl Backups {
    /// Creates the limit. The data directory is unused, because backups are streamed.
    #[must_use]
    pub fn new(_dir: &Path) -> Self {
        Self { permit: Arc::new(Semaphore::new(1)) }
    }
}
