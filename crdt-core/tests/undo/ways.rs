//! A user who writes and undoes in one of the ways that the API offers.
#![expect(clippy::unwrap_used, reason = "the helpers of a test fail like the test")]

use std::convert::Infallible;

use crdt_core::codec::Wire;
use crdt_core::{Delta, Doc, Replica, UndoLog, UndoStep};

use super::replica_at;

/// The pair of methods that undo and redo.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Calls {
    Undo,
    UndoIn,
    UndoBy,
}

/// The API through which a program records and undoes its steps.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Way {
    /// `UndoLog::update` and `UndoLog::undo`.
    Update,
    /// `UndoLog::record`, with `UndoStep::observe`.
    Observed(Calls),
    /// `UndoLog::record` alone.
    Unobserved(Calls),
}

pub(super) const WAYS: [Way; 7] = [
    Way::Update,
    Way::Observed(Calls::Undo),
    Way::Observed(Calls::UndoIn),
    Way::Observed(Calls::UndoBy),
    Way::Unobserved(Calls::Undo),
    Way::Unobserved(Calls::UndoIn),
    Way::Unobserved(Calls::UndoBy),
];

/// A document whose edits are staged and merged outside the undo log.
pub(super) struct Engine<T: Wire> {
    pub(super) doc: Doc<T>,
    pub(super) me: Replica,
    /// All updates so far.
    pub(super) sent: Vec<Delta<T>>,
    way: Way,
}

impl<T: Wire> Engine<T> {
    fn write(&mut self, edit: &dyn Fn(T::Editor<'_>)) -> Result<UndoStep<T>, Infallible> {
        let ((), change) = self.doc.stage(&mut self.me, |editor| {
            edit(editor);
            Ok::<_, Infallible>(())
        })?;
        let mut step = UndoStep::new(&self.doc, &change);
        self.merge(change);
        if matches!(self.way, Way::Observed(_)) {
            step.observe(&self.doc);
        }
        Ok(step)
    }

    /// Merges a local update.
    pub(super) fn merge(&mut self, delta: Delta<T>) {
        self.doc.merge(delta.clone());
        self.sent.push(delta);
    }
}

pub(super) struct User<T: Wire> {
    pub(super) engine: Engine<T>,
    pub(super) log: UndoLog<T>,
}

impl<T: Wire> User<T> {
    pub(super) fn new(id: u128, way: Way) -> Self {
        let engine = Engine { doc: Doc::default(), me: replica_at(id, 1000), sent: Vec::new(), way };
        Self { engine, log: UndoLog::new() }
    }

    /// Returns whether the edit has added or removed an entry.
    pub(super) fn edit(&mut self, edit: &dyn Fn(T::Editor<'_>)) -> bool {
        let Self { engine, log } = self;
        let live = engine.doc.live_len();
        if engine.way == Way::Update {
            engine.sent.push(log.update(&mut engine.doc, &mut engine.me, edit));
        } else {
            log.record(engine.write(edit).unwrap());
        }
        !engine.sent.last().unwrap().entries().is_empty() || engine.doc.live_len() != live
    }

    /// Undoes or redoes. Returns whether there was a step to apply.
    pub(super) fn turn(&mut self, is_undo: bool) -> bool {
        let Self { engine, log } = self;
        let calls =
            if let Way::Observed(calls) | Way::Unobserved(calls) = engine.way { calls } else { Calls::Undo };
        match (calls, is_undo) {
            (Calls::Undo, _) => {
                let turn = if is_undo { UndoLog::undo } else { UndoLog::redo };
                turn(log, &mut engine.doc, &mut engine.me).map(|delta| engine.sent.push(delta)).is_some()
            }
            (Calls::UndoIn, true) => log.undo_in(engine, |engine| &engine.doc, Engine::write).unwrap(),
            (Calls::UndoIn, false) => log.redo_in(engine, |engine| &engine.doc, Engine::write).unwrap(),
            (Calls::UndoBy, true) => log.undo_by(|edit| engine.write(edit)).unwrap(),
            (Calls::UndoBy, false) => log.redo_by(|edit| engine.write(edit)).unwrap(),
        }
    }

    /// Returns whether the log predicts that [`undo_or_redo`](Self::undo_or_redo) has an effect.
    pub(super) fn would_turn(&self, is_undo: bool) -> bool {
        let would = if is_undo { UndoLog::would_undo } else { UndoLog::would_redo };
        would(&self.log, &self.engine.doc, self.engine.me.id())
    }

    /// Loads the document and the log from bytes, and takes a new replica id.
    pub(super) fn restart(&mut self, id: u128, millis: u64) {
        let saved = rmp_serde::to_vec(&(&self.engine.doc, &self.log)).unwrap();
        (self.engine.doc, self.log) = rmp_serde::from_slice(&saved).unwrap();
        self.engine.me = replica_at(id, millis);
    }

    /// Garbage-collects tombstones: all of them, or only those that a node collects.
    pub(super) fn collect(&mut self, is_all: bool) {
        let (doc, stable) = (&self.engine.doc, self.engine.doc.context());
        let freed = if is_all {
            doc.collect_tombstones(&stable)
        } else {
            doc.collect_removed_keys(&stable, usize::MAX)
        };
        self.engine.merge(freed);
    }
}
