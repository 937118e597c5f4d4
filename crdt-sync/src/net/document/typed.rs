//! A loaded document with its type.

use std::any::{Any, TypeId};
use std::sync::Arc;

use super::jobs::Jobs;
use super::loaded::Loaded;
use crate::net::env;
use crate::net::replicated::{Replicated, SharedMachine};
use crate::net::status::conflicts::{ConflictLog, inspect_batch};
use crate::proto::document::untyped::{UntypedBytes, UntypedStruct};
use crate::proto::document::{Follower, Typed};
use crate::proto::machine::Machine;
use crate::proto::{Config, ConfigError, Now};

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

/// The registry's entry for a loaded named document.
pub(crate) struct Entry {
    pub(crate) loaded: Arc<Loaded>,
    pub(crate) typed: Arc<dyn AnyDocument>,
    pub(crate) make: DocumentFactory,
    /// Whether the type is not known.
    pub(crate) is_untyped: bool,
}

/// Calls back with whether a document has a value, under its engine's lock. Does nothing for a document of another
/// type.
pub(crate) type ValueCheck = Box<dyn Fn(&dyn AnyDocument, &mut dyn FnMut(bool)) + Send + Sync>;

/// Creates an empty named document of one type.
pub(crate) type DocumentFactory = fn(&str, Config, Now) -> Result<Entry, ConfigError>;

impl<T: Replicated> Document<T> {
    pub(in crate::net) fn new(loaded: Arc<Loaded>, engine: Arc<SharedMachine<Typed<T>>>) -> Arc<Self> {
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
            self.loaded.wake_trigger.fire();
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

pub(crate) fn make<T: Replicated>(name: &str, config: Config, now: Now) -> Result<Entry, ConfigError> {
    let is_opaque = TypeId::of::<T>() == TypeId::of::<UntypedBytes>();
    let is_untyped = is_opaque || TypeId::of::<T>() == TypeId::of::<UntypedStruct>();
    let engine =
        Arc::new(SharedMachine::new(Machine::<Typed<T>>::named(config, env::random(), now, is_opaque)?));
    let loaded = Arc::new(Loaded::new(name, T::IS_STRUCT, engine.clone()));
    Ok(Entry { typed: Document::new(loaded.clone(), engine), loaded, make: make::<T>, is_untyped })
}

pub(crate) fn value_check<T: Replicated>(has_value: fn(&T) -> bool) -> ValueCheck {
    Box::new(move |document, callback| {
        if let Some(document) = (document as &dyn Any).downcast_ref::<Document<T>>() {
            let engine = document.loaded.read_lock(&document.engine);
            callback(has_value(engine.doc()));
        }
    })
}

/// Returns the factory for an untyped document.
pub(crate) fn make_untyped(is_struct: bool) -> DocumentFactory {
    if is_struct { make::<UntypedStruct> } else { make::<UntypedBytes> }
}
