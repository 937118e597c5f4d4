//! The types that a node can replicate, and their shared engine.

use crdt_core::codec::Wire;
use parking_lot::RwLock;

use crate::proto::document::Document;
use crate::proto::machine::Machine;

/// A type that a node can replicate: any type that can be encoded and shared between threads.
///
/// All such types implement this trait. It is a short name for bounds on four types.
pub trait Replicated: Wire<Entry: Send + Sync, Slot: Send + Sync> + Send + Sync {}

impl<T: Wire<Entry: Send + Sync, Slot: Send + Sync> + Send + Sync> Replicated for T {}

/// A document's engine, shared by all tasks. A panic in a user's closure cannot corrupt it, because edits are staged in
/// a scratch buffer.
pub(crate) type SharedMachine<D = dyn Document + Send + Sync> = RwLock<Machine<D>>;
