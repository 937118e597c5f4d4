//! No write of a node or an engine accepts a closure that returns a `Result`. Each example fails only because it lacks
//! `is_ok`.
//!
//! ```
//! # use crdt_core::{BoundedCounter, Observed, UndoLog};
//! # use crdt_sync::{Node, proto::{Engine, Now}};
//! fn sell(node: &Node<BoundedCounter>, engine: &mut Engine<BoundedCounter>, seen: &Observed) {
//!     let _ = node.update(|stock| stock.sub(1).is_ok());
//!     let _ = node.update_observed(seen, |stock| stock.sub(1).is_ok());
//!     let _ = node.update_undoable(&mut UndoLog::new(), |stock| stock.sub(1).is_ok());
//!     let _ = engine.update(Now::default(), |stock| stock.sub(1).is_ok());
//!     let _ = engine.update_observed(Now::default(), seen, |stock| stock.sub(1).is_ok());
//!     let _ = engine.update_undoable(Now::default(), &mut UndoLog::new(), |stock| stock.sub(1).is_ok());
//! }
//! ```
//! ```compile_fail,E0283
//! # use crdt_core::{BoundedCounter, Observed, UndoLog};
//! # use crdt_sync::{Node, proto::{Engine, Now}};
//! fn sell(node: &Node<BoundedCounter>) {
//!     let _ = node.update(|stock| stock.sub(1));
//! }
//! ```
//! ```compile_fail,E0283
//! # use crdt_core::{BoundedCounter, Observed, UndoLog};
//! # use crdt_sync::{Node, proto::{Engine, Now}};
//! fn sell(node: &Node<BoundedCounter>, seen: &Observed) {
//!     let _ = node.update_observed(seen, |stock| stock.sub(1));
//! }
//! ```
//! ```compile_fail,E0283
//! # use crdt_core::{BoundedCounter, Observed, UndoLog};
//! # use crdt_sync::{Node, proto::{Engine, Now}};
//! fn sell(node: &Node<BoundedCounter>) {
//!     let _ = node.update_undoable(&mut UndoLog::new(), |stock| stock.sub(1));
//! }
//! ```
//! ```compile_fail,E0283
//! # use crdt_core::{BoundedCounter, Observed, UndoLog};
//! # use crdt_sync::{Node, proto::{Engine, Now}};
//! fn sell(engine: &mut Engine<BoundedCounter>) {
//!     let _ = engine.update(Now::default(), |stock| stock.sub(1));
//! }
//! ```
//! ```compile_fail,E0283
//! # use crdt_core::{BoundedCounter, Observed, UndoLog};
//! # use crdt_sync::{Node, proto::{Engine, Now}};
//! fn sell(engine: &mut Engine<BoundedCounter>, seen: &Observed) {
//!     let _ = engine.update_observed(Now::default(), seen, |stock| stock.sub(1));
//! }
//! ```
//! ```compile_fail,E0283
//! # use crdt_core::{BoundedCounter, Observed, UndoLog};
//! # use crdt_sync::{Node, proto::{Engine, Now}};
//! fn sell(engine: &mut Engine<BoundedCounter>) {
//!     let _ = engine.update_undoable(Now::default(), &mut UndoLog::new(), |stock| stock.sub(1));
//! }
//! ```
