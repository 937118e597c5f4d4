//! A loaded document with its type.

use std::any::{Any, TypeId};
use std::sync::Arc;

use super::jobs::Jobs;
use super::loaded::Loaded;
use crate::net::DocumentLayer;
use crate::net::replicated::{Replicated, SharedMachine};
use crate::net::status::conflicts::{ConflictLog, inspect_batch};
use crate::proto::document::{Follower, Typed};

/// A loaded document with its type.
pub(crate) struct Document<T: Replicated> {
    pub(crate) loaded: Arc<Loaded>,
    /// The same engine as that of `loaded`.
    pub(crate) engine: Arc<SharedMachine<Typed<T>>>,
    /// The most recent conflicts.
    pub(in crate::net) conflict_log: ConflictLog,
    pub(in crate::net) jobs: Jobs<T>,
}

/// A type-erased [`Document`]. Tasks use this trait to avoid monomorphization.
pub(crate) trait AnyDocument: Any + Send + Sync {
    /// Processes one batch of pending conflicts. Returns whether more remain.
    fn examine_conflicts(&self) -> bool;

    /// See [`ConflictLog::park`].
    fn park_conflicts(&self) -> Option<(Box<dyn Any + Send>, usize)>;

    /// See [`ConflictLog::resume`].
    fn resume_conflicts(&self, parked: Box<dyn Any + Send>);
}

impl<T: Replicated> Document<T> {
    pub(crate) fn new(loaded: Arc<Loaded>, engine: Arc<SharedMachine<Typed<T>>>) -> Arc<Self> {
        let conflict_log = ConflictLog::new(TypeId::of::<T>());
        Arc::new(Self { loaded, engine, conflict_log, jobs: Jobs::default() })
    }

    /// Tells a follower of all entries, and of each merge until it is dropped.
    pub(in crate::net) fn add_follower(&self, follower: Arc<dyn Follower<T>>) {
        self.loaded.write_lock(&self.engine).add_follower(&follower);
    }
}

impl<T: Replicated> AnyDocument for Document<T> {
    fn examine_conflicts(&self) -> bool {
        let before = self.loaded.conflicts.counts();
        let has_more = inspect_batch(
            &self.loaded.conflicts,
            self.loaded.read_lock(&self.engine).doc(),
            &self.conflict_log,
        );
        if self.loaded.conflicts.counts() != before {
            self.loaded.named.touch();
        }
        has_more
    }

    fn park_conflicts(&self) -> Option<(Box<dyn Any + Send>, usize)> {
        self.conflict_log.park()
    }

    fn resume_conflicts(&self, parked: Box<dyn Any + Send>) {
        self.conflict_log.resume(parked);
        self.loaded.conflicts.wake();
    }
}
