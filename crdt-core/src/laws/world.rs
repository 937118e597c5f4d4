//! Simulated replicas that execute a history.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::convert::Infallible;

use super::coverage::{Case, Coverage};
use super::history::{ErasedEdit, History, Route, SeededRng, Settings, Step};
use super::report::Trace;
use super::subject::Subject;
use crate::clock::{Clock, Hlc};
use crate::doc::{Delta, Doc, Past, Walk};
use crate::dot::{Dot, ReplicaId};
use crate::replica::Replica;
use crate::view::Crdt;

/// The result of a check. An error describes the violation.
pub(super) type Check = Result<(), String>;

pub(super) type DocOf<S> = Doc<<S as Subject>::Crdt>;
pub(super) type DeltaOf<S> = Delta<<S as Subject>::Crdt>;

/// The merge functions under test. The mutation tests substitute broken ones.
pub(super) struct Merges<T: Crdt> {
    pub(super) merge: fn(&mut Doc<T>, Delta<T>) -> bool,
    pub(super) merge_from: fn(&mut Doc<T>, &Doc<T>) -> bool,
}

impl<T: Crdt> Merges<T> {
    pub(super) const REAL: Self = Self { merge: Doc::merge, merge_from: Doc::merge_from };
}

impl<T: Crdt> Clone for Merges<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T: Crdt> Copy for Merges<T> {}

/// A bitset of update indices.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) struct UpdateSet(u64);

impl UpdateSet {
    pub(super) fn contains(self, update: usize) -> bool {
        self.0 >> update & 1 == 1
    }

    fn insert(&mut self, update: usize) {
        self.0 |= 1 << update;
    }

    fn difference(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns the updates in ascending order, which is also a causal order.
    pub(super) fn iter(self) -> impl Iterator<Item = usize> {
        (0..64).filter(move |update| self.contains(*update))
    }
}

/// One simulated replica.
pub(super) struct Node<T: Crdt> {
    pub(super) name: char,
    pub(super) doc: Doc<T>,
    /// The updates that this replica has applied.
    pub(super) known: UpdateSet,
    /// Whether the causal context had a gap when coverage was last counted.
    pub(super) has_gap: bool,
    /// The number of live dots that had a sibling from another replica at that time.
    pub(super) siblings: usize,
}

/// One transaction and its delta.
pub(super) struct Update<S: Subject> {
    pub(super) writer: usize,
    pub(super) edits: Vec<S::Edit>,
    pub(super) delta: DeltaOf<S>,
    /// The causal dependencies: the updates that the writer had seen.
    pub(super) causes: UpdateSet,
}

/// Receives the events of a history, so that a law can check them.
pub(super) trait Observer<S: Subject> {
    /// Called after an edit, with the state before it, its update, and the state after it.
    fn on_edit(&mut self, _: &DocOf<S>, _: &Update<S>, _: &DocOf<S>) -> Check {
        Ok(())
    }

    /// Called after a replica has merged one more chunk of a state transfer.
    fn on_chunk(&mut self, _: &TransferState<'_, S>) -> Check {
        Ok(())
    }

    /// Called after a change at a replica, when no state transfer is in progress.
    fn on_step(&mut self, _: &World<'_, S>, _at: usize) -> Check {
        Ok(())
    }
}

impl<S: Subject> Observer<S> for () {}

/// The receiver's states during a state transfer.
pub(super) struct TransferState<'a, S: Subject> {
    pub(super) before: &'a DocOf<S>,
    /// The receiver's state before the transfer, merged with the donor's state at its start.
    pub(super) expected: &'a DocOf<S>,
    pub(super) current: &'a DocOf<S>,
    pub(super) complete: bool,
}

/// The replicas and updates of one history.
pub(super) struct World<'a, S: Subject> {
    pub(super) settings: Settings,
    pub(super) nodes: Vec<Node<S::Crdt>>,
    writers: Vec<Replica>,
    pub(super) updates: Vec<Update<S>>,
    pub(super) coverage: Coverage,
    merges: Merges<S::Crdt>,
    /// Every entry ever made, without removals. It is used to find dots with the same path.
    pub(super) paths: DocOf<S>,
    trace: &'a Trace,
}

struct FixedClock(u64);

impl Clock for FixedClock {
    fn now_millis(&mut self) -> u64 {
        self.0
    }
}

/// Rebuilds a document from its entries, because `T` need not be `Clone`.
pub(super) fn copy<T: Crdt>(doc: &Doc<T>) -> Doc<T> {
    doc.to_delta().into()
}

impl<'a, S: Subject> World<'a, S> {
    pub(super) fn new(settings: &Settings, merges: Merges<S::Crdt>, trace: &'a Trace) -> Self {
        let mut nodes = Vec::new();
        let mut writers = Vec::new();
        for (at, id) in (0u8..).zip(&settings.ids) {
            let id = ReplicaId::from_u128(u128::from(*id));
            let clock = settings.clocks[usize::from(at)];
            let mut replica =
                clock.map_or_else(|| Replica::new(id), |ms| Replica::with_clock(id, FixedClock(ms)));
            replica.advance(settings.skipped_dots + 1, Hlc::default());
            let name = char::from(b'a' + at);
            let doc = Doc::default();
            nodes.push(Node { name, doc, known: UpdateSet::default(), has_gap: false, siblings: 0 });
            writers.push(replica);
        }
        let names = nodes
            .iter()
            .zip(&writers)
            .map(|(node, writer)| format!("{} writes as {:?}", node.name, writer.id()));
        trace.replace(names.collect());
        Self {
            settings: settings.clone(),
            nodes,
            writers,
            updates: Vec::new(),
            coverage: Coverage::default(),
            merges,
            paths: Doc::default(),
            trace,
        }
    }

    pub(super) fn play(&mut self, history: &History, observer: &mut dyn Observer<S>) -> Check {
        let count = self.nodes.len();
        for step in &history.steps {
            match step {
                Step::Edit { at, edits } => {
                    self.edit(at % count, edits, None, observer)?;
                    observer.on_step(self, at % count)?;
                    self.count_state_cases(&[at % count]);
                }
                Step::Send { from, hop, route } => {
                    let from = from % count;
                    // The offset is in `1..count`, so a replica never sends to itself.
                    let to = (from + 1 + hop % (count - 1)) % count;
                    self.send(from, to, route, observer)?;
                    observer.on_step(self, to)?;
                    // A donor can write during a state transfer.
                    let changed =
                        if matches!(route, Route::StateTransfer { .. }) { &[from, to][..] } else { &[to] };
                    self.count_state_cases(changed);
                }
            }
        }
        self.count_update_cases();
        Ok(())
    }

    /// Appends a line to the trace.
    pub(super) fn log(&self, line: String) {
        self.trace.borrow_mut().push(line);
    }

    /// Merges a delta into a document with the merge under test.
    pub(super) fn merge(&self, doc: &mut DocOf<S>, delta: DeltaOf<S>) -> bool {
        (self.merges.merge)(doc, delta)
    }

    /// Merges a document into another one with the merge under test.
    pub(super) fn merge_from(&self, doc: &mut DocOf<S>, other: &DocOf<S>) -> bool {
        (self.merges.merge_from)(doc, other)
    }

    pub(super) fn joined(&self, x: &DocOf<S>, y: &DocOf<S>) -> DocOf<S> {
        let mut joined = copy(x);
        self.merge_from(&mut joined, y);
        joined
    }

    /// Merges all updates, in the order in which they were made.
    pub(super) fn merge_all(&self) -> DocOf<S> {
        let mut full = Doc::default();
        for update in &self.updates {
            self.merge(&mut full, update.delta.clone());
        }
        full
    }

    fn edit(
        &mut self,
        at: usize,
        edits: &[ErasedEdit],
        transfer: Option<&mut Walk<S::Crdt>>,
        observer: &mut dyn Observer<S>,
    ) -> Check {
        let number = self.updates.len();
        let edits: Vec<S::Edit> = edits.iter().filter_map(ErasedEdit::downcast_ref).cloned().collect();
        let list: Vec<_> = edits.iter().map(|edit| format!("{edit:?}")).collect();
        self.log(format!("{}: {} (update {number})", self.nodes[at].name, list.join(", ")));

        let node = &mut self.nodes[at];
        let before = copy(&node.doc);
        let Ok(((), delta)) = node.doc.stage(&mut self.writers[self.settings.writer(at)], |editor| {
            for edit in &edits {
                S::apply(&editor, edit);
            }
            Ok::<(), Infallible>(())
        });
        if let Some(transfer) = transfer {
            transfer.before_merge(&node.doc, &delta).map_err(|error| format!("{error}"))?;
        }
        (self.merges.merge)(&mut node.doc, delta.clone());
        let causes = node.known;
        node.known.insert(number);
        self.count_edit_cases(&before, &delta);
        self.updates.push(Update { writer: self.settings.writer(at), edits, delta, causes });
        observer.on_edit(&before, &self.updates[number], &self.nodes[at].doc)
    }

    fn send(&mut self, from: usize, to: usize, route: &Route, observer: &mut dyn Observer<S>) -> Check {
        let arrow = format!("{} <- {}", self.nodes[to].name, self.nodes[from].name);
        let known = self.nodes[from].known;
        match route {
            Route::Update { pick } => {
                let all: Vec<_> = known.iter().collect();
                if !all.is_empty() {
                    self.send_update(&arrow, to, all[pick % all.len()]);
                }
            }
            Route::Group { mask: keep } => self.send_group(&arrow, to, known, *keep),
            Route::StateTransfer { chunk, interleaved: meanwhile } => {
                return self.transfer_state(from, to, *chunk, meanwhile, observer);
            }
            Route::State => {
                self.log(format!("{arrow}: the whole state"));
                let doc = copy(&self.nodes[from].doc);
                self.observe(to, &doc.to_delta());
                (self.merges.merge_from)(&mut self.nodes[to].doc, &doc);
                self.nodes[to].known.0 |= known.0;
            }
            Route::Difference | Route::Since | Route::Bytes => {
                let delta = self.missing(from, to, route)?;
                self.log(format!("{arrow}: what is missing"));
                self.receive(to, delta, known);
            }
        }
        Ok(())
    }

    /// Returns the delta that `to` lacks from `from`. For `Route::Bytes`, returns the whole state after encoding and
    /// decoding it.
    fn missing(&self, from: usize, to: usize, route: &Route) -> Result<DeltaOf<S>, String> {
        let from = &self.nodes[from].doc;
        let to = &self.nodes[to].doc;
        Ok(match route {
            Route::Difference => from.difference(to),
            Route::Since => from.delta_since(&to.digest()),
            _ => super::bytes::encode_decode(&from.to_delta())?,
        })
    }

    fn send_update(&mut self, arrow: &str, to: usize, update: usize) {
        if self.settings.causal {
            let missing = self.updates[update].causes.difference(self.nodes[to].known);
            for cause in missing.iter() {
                self.deliver(arrow, to, cause);
            }
        }
        self.deliver(arrow, to, update);
    }

    fn deliver(&mut self, arrow: &str, to: usize, update: usize) {
        let Update { delta, causes, .. } = &self.updates[update];
        let delta = delta.clone();
        let causes = *causes;
        let known = self.nodes[to].known;
        let again = if known.contains(update) { ", again" } else { "" };
        self.log(format!("{arrow}: update {update}{again}"));
        if known.contains(update) {
            self.coverage.record(Case::Duplicated);
        } else if !causes.difference(known).is_empty() {
            self.coverage.record(Case::Reordered);
        }
        let mut one = UpdateSet::default();
        one.insert(update);
        self.receive(to, delta, one);
    }

    fn send_group(&mut self, arrow: &str, to: usize, known: UpdateSet, mask: u64) {
        let missing = known.difference(self.nodes[to].known);
        let chosen = if self.settings.causal { missing } else { UpdateSet(missing.0 & mask) };
        let mut members: Vec<_> = chosen.iter().collect();
        if members.is_empty() {
            return;
        }
        if members.len() > 1 {
            self.coverage.record(Case::Grouped);
        }
        self.log(format!("{arrow}: updates {members:?} as one"));
        SeededRng::new(mask).shuffle(&mut members);
        let mut group = Delta::default();
        for member in &members {
            group.merge(self.updates[*member].delta.clone());
        }
        self.receive(to, group, chosen);
    }

    fn receive(&mut self, to: usize, delta: DeltaOf<S>, updates: UpdateSet) {
        self.observe(to, &delta);
        let node = &mut self.nodes[to];
        (self.merges.merge)(&mut node.doc, delta);
        node.known.0 |= updates.0;
    }

    fn observe(&mut self, to: usize, delta: &DeltaOf<S>) {
        if self.settings.observes_stamps {
            for stamp in delta.stamps() {
                self.writers[self.settings.writer(to)].observe(stamp);
            }
        }
    }

    fn transfer_state(
        &mut self,
        from: usize,
        to: usize,
        chunk_len: usize,
        interleaved: &[Vec<ErasedEdit>],
        observer: &mut dyn Observer<S>,
    ) -> Check {
        let donor = self.nodes[from].name;
        let receiver = self.nodes[to].name;
        self.log(format!("{receiver} <- {donor}: a state transfer begins"));
        self.coverage.record(Case::Walk);
        let before = copy(&self.nodes[to].doc);
        let start = copy(&self.nodes[from].doc);
        let known = self.nodes[from].known;
        let expected = self.joined(&before, &start);
        let mut transfer = self.nodes[from].doc.walk(&before.context(), usize::MAX);
        let mut unsent: BTreeSet<Dot> = start.to_delta().entries().iter().map(|(dot, _)| *dot).collect();
        let past = Past::new(before.context().intersection(&start.context()), self.settings.seed);
        let mut requests = transfer.compare(self.settings.seed, 2);
        let mut interleaved = interleaved.iter();
        loop {
            if !requests.is_empty() {
                self.coverage.record(Case::Compared);
                requests = transfer.narrow(&past.answer(&self.nodes[to].doc, &requests, 2, 8), 2, 8);
            }
            if let Some(edits) = interleaved.next() {
                self.edit(from, edits, Some(&mut transfer), observer)?;
                let lost_unsent =
                    self.updates.last().is_some_and(|last| unsent.iter().any(|dot| last.removes(*dot)));
                self.coverage.record_many(Case::DeathInWalk, usize::from(lost_unsent));
            }
            let part = transfer.next_chunk(&self.nodes[from].doc, chunk_len, usize::MAX, |_| 0);
            let Some(part) = part else {
                if transfer.is_comparing() {
                    continue;
                }
                break;
            };
            self.log(format!("{receiver} <- {donor}: {part:?} of the state transfer"));
            for (dot, _) in part.entries().iter() {
                unsent.remove(dot);
            }
            self.receive(to, part, UpdateSet::default());
            let current = &self.nodes[to].doc;
            observer.on_chunk(&TransferState {
                before: &before,
                expected: &expected,
                current,
                complete: false,
            })?;
        }
        self.nodes[to].known.0 |= known.0;
        let current = &self.nodes[to].doc;
        observer.on_chunk(&TransferState { before: &before, expected: &expected, current, complete: true })
    }
}
