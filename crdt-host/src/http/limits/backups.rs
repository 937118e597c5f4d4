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
    /// Takes the data directory. Backups are streamed, so they write nothing to it.
    #[must_use]
    pub fn new(_dir: &Path) -> Self {
        Self { permit: Arc::new(Semaphore::new(1)) }
    }
}
