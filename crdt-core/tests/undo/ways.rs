//! A user who writes and undoes in one of the ways that the API offers.
#![expect(clippy::unwrap_used, reason = "the helpers of a test fail like the test")]

use std::convert::Infallible;

use crdt_core::codec::Wire;
use crdt_core::inspect::UndoStep;
use crdt_core::{Delta, Doc, Replica, UndoLog};

use super::replica_at;

/// The pair of methods that undo and redo.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum UndoMethod {
    Undo,
    UndoIn,
}

/// The API through which a program records and undoes its steps.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum UndoApi {
    /// `UndoLog::update` and `UndoLog::undo`.
    Update,
    /// `UndoLog::record`, with `UndoStep::observe`.
    Observed(UndoMethod),
    /// `UndoLog::record` alone.
    Unobserved(UndoMethod),
}

pub(super) const UNDO_APIS: [UndoApi; 5] = [
    UndoApi::Update,
    UndoApi::Observed(UndoMethod::Undo),
    UndoApi::Observed(UndoMethod::UndoIn),
    UndoApi::Unobserved(UndoMethod::Undo),
    UndoApi::Unobserved(UndoMethod::UndoIn),
];

/// A document whose edits are staged and merged outside the undo log.
pub(super) struct Engine<T: Wire> {
    pub(super) doc: Doc<T>,
    pub(super) me: Replica,
    /// All updates so far.
    pub(super) sent: Vec<Delta<T>>,
    api: UndoApi,
}

impl<T: Wire> Engine<T> {
    fn write(&mut self, edit: &dyn Fn(T::Editor<'_>)) -> Result<UndoStep<T>, Infallible> {
        let ((), change) = self.doc.stage(&mut self.me, |editor| {
            edit(editor);
            Ok::<_, Infallible>(())
        })?;
        let mut step = UndoStep::new(&self.doc, &change);
        self.merge(change);
        if matches!(self.api, UndoApi::Observed(_)) {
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
    pub(super) fn new(id: u128, api: UndoApi) -> Self {
        let engine = Engine { doc: Doc::default(), me: replica_at(id, 1000), sent: Vec::new(), api };
        Self { engine, log: UndoLog::new() }
    }

    /// Returns whether the edit has added or removed an entry, apart from converting strings to texts.
    pub(super) fn edit(&mut self, edit: &dyn Fn(T::Editor<'_>)) -> bool {
        let Self { engine, log } = self;
        let mut live = engine.doc.live_len();
        if engine.api == UndoApi::Update {
            engine.sent.push(log.update(&mut engine.doc, &mut engine.me, edit));
        } else {
            log.record(engine.write(edit).unwrap());
        }
        let (conversions, own) = engine.sent.last().unwrap().parts();
        for conversion in conversions {
            live += conversion.text.entries().len();
            live -= conversion.removal.dead().len() as usize;
        }
        !own.entries().is_empty() || engine.doc.live_len() != live
    }

    /// Undoes or redoes. Returns whether there was a step to apply.
    pub(super) fn undo_or_redo(&mut self, is_undo: bool) -> bool {
        let Self { engine, log } = self;
        let method = if let UndoApi::Observed(calls) | UndoApi::Unobserved(calls) = engine.api {
            calls
        } else {
            UndoMethod::Undo
        };
        match (method, is_undo) {
            (UndoMethod::Undo, _) => {
                let apply = if is_undo { UndoLog::undo } else { UndoLog::redo };
                apply(log, &mut engine.doc, &mut engine.me).map(|delta| engine.sent.push(delta)).is_some()
            }
            (UndoMethod::UndoIn, true) => log.undo_in(engine, |engine| &engine.doc, Engine::write).unwrap(),
            (UndoMethod::UndoIn, false) => log.redo_in(engine, |engine| &engine.doc, Engine::write).unwrap(),
        }
    }

    /// Returns whether the log predicts that [`undo_or_redo`](Self::undo_or_redo) has an effect.
    pub(super) fn predicts_effect(&self, is_undo: bool) -> bool {
        let predict = if is_undo { UndoLog::would_undo } else { UndoLog::would_redo };
        predict(&self.log, &self.engine.doc, self.engine.me.id())
    }

    /// Loads the document and the log from bytes, and takes a new replica id.
    pub(super) fn restart(&mut self, id: u128, millis: u64) {
        let saved = rmp_serde::to_vec(&(&self.engine.doc, &self.log)).unwrap();
        (self.engine.doc, self.log) = rmp_serde::from_slice(&saved).unwrap();
        self.engine.me = replica_at(id, millis);
    }

    /// Garbage-collects tombstones: all of them, or only those that a node collects.
    pub(super) fn collect_garbage(&mut self, is_all: bool) {
        let (doc, stable) = (&self.engine.doc, self.engine.doc.context());
        let collected = if is_all {
            doc.collect_tombstones(&stable)
        } else {
            doc.collect_removed_keys(&stable, usize::MAX)
        };
        self.engine.merge(collected);
    }
}
