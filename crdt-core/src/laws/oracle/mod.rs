//! A test oracle: computes expected values from the edits and their happened-before relation alone.

mod models;
mod past;
mod replay;

use alloc::format;

use proptest::prelude::*;

pub use past::{Act, Event, Past};

use super::Histories;
use super::coverage::Coverage;
use super::history::{History, Route, Step};
use super::report::{self, Broken, Trace};
use super::subject::Subject;
use super::world::{Check, Merges, Observer, World};
use crate::clock::Stamp;
use replay::Replay;

/// A type with a specification of its values. The specification is a function of a set of edits and their
/// happened-before relation. (Burckhardt, Gotsman, Yang, Zawirski 2014: replicated data type specifications.)
///
/// The specification uses no dots, deltas or contexts, so it cannot share a bug with the implementation. The types of
/// this crate implement this trait, and can be nested.
///
/// ```
/// use crdt_core::OrMap;
/// use crdt_core::PnCounter;
/// use crdt_core::laws::check_values;
///
/// check_values::<OrMap<String, PnCounter>>()?;
/// # Ok::<(), crdt_core::laws::Broken>(())
/// ```
pub trait Specified: Subject {
    /// Returns the visible value of a replica that has received exactly these edits.
    fn expected(past: &Past<Self::Edit>) -> Self::Shown;

    /// Returns whether the value equals the initial one. An enclosing map then hides its key.
    fn is_absent(past: &Past<Self::Edit>) -> bool {
        Self::expected(past) == Self::expected(&Past::default())
    }

    /// Returns the largest timestamp that the edit's write must exceed. The outer `None` means that the edit makes no
    /// timestamped write.
    ///
    /// `now` is the state that the editor sees, including earlier edits of the same transaction. `base` is
    /// the state at the start of the transaction.
    fn stamped_above(
        edit: &Self::Edit,
        now: &Past<Self::Edit>,
        base: &Past<Self::Edit>,
    ) -> Option<Option<Stamp>> {
        let _ = (edit, now, base);
        None
    }

    /// Generates edits that the specification covers.
    fn specified_edits() -> BoxedStrategy<Self::Edit> {
        Self::edits()
    }
}

/// Checks the value at every replica after every step against [`Specified`].
///
/// Updates are delivered in causal order, though late and possibly twice, because the value is unspecified while a
/// causal dependency is missing. The law [`AnyOrder`](super::Law::AnyOrder) checks that the order does not affect the
/// final state.
///
/// # Errors
/// If a replica's value differs from the specified one. The error has the shortest trace found.
pub fn check_values<S: Specified>() -> Result<Coverage, Broken> {
    Histories::default().check_values::<S>()
}

pub(super) fn check_values_of<S: Specified>(
    merges: Merges<S::Crdt>,
    count: Histories,
) -> Result<Coverage, Broken> {
    report::run::<S>("values are as specified", count, S::specified_edits(), |history, trace, coverage| {
        check_history::<S>(history.clone(), merges, trace, coverage)
    })
}

pub(super) fn check_copies_of<S: Specified>(count: Histories) -> Result<Coverage, Broken> {
    report::run::<S>("one replica edits copies", count, S::specified_edits(), |history, trace, coverage| {
        let mut history = history.clone();
        // The first three replicas share one writer. A fourth keeps a separate one.
        let ids = &mut history.settings.ids;
        for at in 1..ids.len().min(3) {
            ids[at] = ids[0];
        }
        history.steps.extend((0..ids.len()).map(|from| Step::Send { from, hop: 0, route: Route::Bytes }));
        check_history::<S>(history, Merges::REAL, trace, coverage)
    })
}

/// Runs a history with causal delivery, and checks each state against the specification.
fn check_history<S: Specified>(
    mut history: History,
    merges: Merges<S::Crdt>,
    trace: &Trace,
    coverage: &mut Coverage,
) -> Check {
    history.settings.causal = true;
    history.settings.observes_stamps = false;
    let mut world = World::<S>::new(&history.settings, merges, trace);
    let check = world.play(&history, &mut ValueCheck::<S>(Replay::new(&history.settings)));
    coverage.add(&world.coverage);
    check
}

/// Compares the values with the expected ones.
struct ValueCheck<S: Specified>(Replay<S>);

impl<S: Specified> Observer<S> for ValueCheck<S> {
    fn on_step(&mut self, world: &World<'_, S>, at: usize) -> Check {
        self.0.catch_up(&world.updates);
        let node = &world.nodes[at];
        let shown = S::show(&node.doc);
        let expected = S::expected(&self.0.past(node.known));
        if shown != expected {
            return Err(format!("{} shows {shown:?}, and should show {expected:?}", node.name));
        }
        Ok(())
    }
}
