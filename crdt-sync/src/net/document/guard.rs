//! Keeps a document in memory.

use std::ops::Deref;
use std::sync::Arc;

use super::loaded::Loaded;

/// Pins a document in memory until dropped.
pub(crate) struct DocumentGuard(Arc<Loaded>);

impl DocumentGuard {
    pub(crate) fn new(document: Arc<Loaded>) -> Self {
        document.pin();
        Self(document)
    }

    /// Returns whether both guards refer to the same loaded instance.
    pub(crate) fn ptr_eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Clone for DocumentGuard {
    fn clone(&self) -> Self {
        Self::new(self.0.clone())
    }
}

impl Drop for DocumentGuard {
    fn drop(&mut self) {
        self.0.unpin();
    }
}

impl Deref for DocumentGuard {
    type Target = Arc<Loaded>;

    fn deref(&self) -> &Arc<Loaded> {
        &self.0
    }
}
