//! Creates named documents, with or without their type.

use std::any::{Any, TypeId};
use std::sync::Arc;

use crate::net::document::loaded::Loaded;
use crate::net::document::typed::{AnyDocument, Document};
use crate::net::env;
use crate::net::replicated::{Replicated, SharedMachine};
use crate::proto::document::Typed;
use crate::proto::document::untyped::{UntypedBytes, UntypedStruct};
use crate::proto::machine::Machine;
use crate::proto::{Config, ConfigError, Now};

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
