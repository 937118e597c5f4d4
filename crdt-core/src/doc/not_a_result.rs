//! The bound that keeps a failed closure from committing its changes.

/// Any type except `Result`. It bounds the return value of a closure whose changes are always committed.
///
/// An `Err` would look like a cancelled edit, so such a closure does not compile. The compiler reports that "type
/// annotations" are needed, but the fix is to call [`try_update`](crate::Doc::try_update).
///
/// ```compile_fail,E0283
/// # use crdt_core::{BoundedCounter, Doc, Replica};
/// # let (mut me, mut stock) = (Replica::random(), Doc::<BoundedCounter>::new());
/// let _ = stock.update(&mut me, |stock| stock.sub(1));
/// ```
///
/// If the other changes must stay after an error, handle the error in the closure.
///
/// ```
/// # use crdt_core::{BoundedCounter, Doc, Replica};
/// # let (mut me, mut stock) = (Replica::random(), Doc::<BoundedCounter>::new());
/// assert!(stock.try_update(&mut me, |stock| stock.sub(1)).is_err());
/// let _ = stock.update(&mut me, |stock| stock.sub(1).is_ok());
/// ```
///
/// The compiler infers `M`. A function that is generic over the return value needs no bound. To extend the check to its
/// own callers, it can declare `R: NotAResult<M>` too.
pub trait NotAResult<M> {}

// Rust has no negative bounds. A `Result` matches both implementations, so its `M` is ambiguous.
impl<R> NotAResult<()> for R {}
impl<R, E> NotAResult<UseTryUpdateIfTheClosureReturnsAResult> for Result<R, E> {}

/// The compiler prints this name, even if it cannot show the source of the bound.
#[derive(Debug)]
pub enum UseTryUpdateIfTheClosureReturnsAResult {}

/// The siblings of `Doc::update` reject a `Result` too. Each example fails only because it lacks `is_ok`.
///
/// ```
/// # use crdt_core::{BoundedCounter, Doc, Fork, Replica, UndoLog, codec, inspect::Journal};
/// # let (mut me, mut doc) = (Replica::random(), Doc::<BoundedCounter>::new());
/// let _ = doc.update_observed(&mut me, &doc.observe(), |stock| stock.sub(1).is_ok());
/// let _ = Fork::of(&doc).update(|stock| stock.sub(1).is_ok());
/// let _ = UndoLog::new().update(&mut doc, &mut me, |stock| stock.sub(1).is_ok());
/// let _ = Journal::default().update(&mut doc, &mut me, |stock| stock.sub(1).is_ok());
/// let _ = codec::checked_update(&mut doc, &mut me, |stock| stock.sub(1).is_ok());
/// ```
/// ```compile_fail,E0283
/// # use crdt_core::{BoundedCounter, Doc, Replica};
/// # let (mut me, mut doc) = (Replica::random(), Doc::<BoundedCounter>::new());
/// let _ = doc.update_observed(&mut me, &doc.observe(), |stock| stock.sub(1));
/// ```
/// ```compile_fail,E0283
/// # use crdt_core::{BoundedCounter, Doc, Replica, Fork};
/// # let (mut me, mut doc) = (Replica::random(), Doc::<BoundedCounter>::new());
/// let _ = Fork::of(&doc).update(|stock| stock.sub(1));
/// ```
/// ```compile_fail,E0283
/// # use crdt_core::{BoundedCounter, Doc, Replica, UndoLog};
/// # let (mut me, mut doc) = (Replica::random(), Doc::<BoundedCounter>::new());
/// let _ = UndoLog::new().update(&mut doc, &mut me, |stock| stock.sub(1));
/// ```
/// ```compile_fail,E0283
/// # use crdt_core::{BoundedCounter, Doc, Replica, inspect::Journal};
/// # let (mut me, mut doc) = (Replica::random(), Doc::<BoundedCounter>::new());
/// let _ = Journal::default().update(&mut doc, &mut me, |stock| stock.sub(1));
/// ```
/// ```compile_fail,E0283
/// # use crdt_core::{BoundedCounter, Doc, Replica, codec};
/// # let (mut me, mut doc) = (Replica::random(), Doc::<BoundedCounter>::new());
/// let _ = codec::checked_update(&mut doc, &mut me, |stock| stock.sub(1));
/// ```
/// A generic caller compiles, and so does a closure that never returns.
/// ```no_run
/// # use crdt_core::{Doc, GCounter, Replica, editor::GCounterEditor};
/// fn write<R>(doc: &mut Doc<GCounter>, edit: impl FnOnce(GCounterEditor<'_>) -> R) {
///     let _ = doc.update(&mut Replica::random(), edit);
///     let _ = doc.update(&mut Replica::random(), |_| panic!("no value"));
///     let _ = doc.update(&mut Replica::random(), |_| -> ! { std::process::exit(1) });
///     let _ = doc.update(&mut Replica::random(), |_| 7);
/// }
/// ```
#[cfg(doctest)]
struct Siblings;
