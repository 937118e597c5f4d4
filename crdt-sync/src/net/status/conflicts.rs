//! Conflicts that a node saw: counted by kind, and the last ones in full.

use std::any::{Any, TypeId};
use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, SystemTime};

use crdt_core::codec::Writer;
use crdt_core::{Conflict, Doc, Dot};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::net::env;
use crate::net::replicated::Replicated;

/// Conflicts that are kept in full.
const KEPT: usize = 256;
/// The most bytes that the encoded values of all listed conflicts may take.
const KEPT_BYTES: usize = 1 << 20;
/// Conflicts that may wait to be looked at. Those beyond it are only counted.
const WAITING: usize = 4_096;
/// Conflicts that are looked at while others wait for the document.
const AT_ONCE: usize = 32;
/// How often it is looked whether a conflict is settled.
const EVERY: Duration = Duration::from_secs(1);

/// How a conflict was decided, from the point of view of the node that had one write and received another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ConflictKind {
    /// The write that arrived shows now. The one that showed here before lost.
    Replaced,
    /// The write that arrived lost. The earlier one still shows.
    Outdone,
    /// The type shows all of them, as [`MvRegister`](crdt_core::MvRegister) does, so that somebody can choose.
    AllShown,
    /// A later write had settled it before the node looked, or too many came at once.
    Unseen,
}

/// A write of a peer that contradicts another one: neither writer knew of the other's.
///
/// `E` is the entry of the document's type: a path and a value.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ConflictRecord<E> {
    /// When it was noticed, by the clock of this machine.
    pub at: SystemTime,
    /// The update that brought the write. If the write came from the store or with a state transfer, this is `dot`.
    pub update: Dot,
    /// The write that arrived.
    pub dot: Dot,
    /// How it was decided.
    pub kind: ConflictKind,
    /// All writes at that place as they were then, the losers too. Nothing if the kind is
    /// [`Unseen`](ConflictKind::Unseen), or if they take more than a mebibyte.
    pub writes: Option<Conflict<E>>,
    /// How long it took until a later write had seen all of them and replaced them. Nothing while they
    /// contradict each other.
    pub settled_after: Option<Duration>,
}

/// How many conflicts a node saw since its start, in [`NodeStatus`](crate::NodeStatus).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConflictCounts {
    /// The write that arrived shows now.
    pub replaced: u64,
    /// The write that arrived lost.
    pub outdone: u64,
    /// All writes are shown.
    pub all_shown: u64,
    /// They were settled before the node looked, or too many came at once.
    pub unseen: u64,
    /// The number of unsettled conflicts in [`Node::conflicts`](crate::Node::conflicts). It includes those from before
    /// the start. For documents that no program has opened, see
    /// [`HostBuilder::count_conflicts`](crate::HostBuilder::count_conflicts).
    pub open: usize,
    /// How many listed ones were settled by a later write.
    pub settled: u64,
    /// How long these were open, all together.
    pub settled_after: Duration,
    /// The largest number of writes in one unsettled conflict.
    pub most_siblings: usize,
}

/// Conflicts that wait to be looked at, and their counts, for a document of any type.
#[derive(Default)]
pub(in crate::net) struct ConflictWatch {
    state: Mutex<Waiting>,
    news: Notify,
}

#[derive(Default)]
struct Waiting {
    /// The update and the write of each conflict that was not looked at yet.
    found: VecDeque<(Dot, Dot)>,
    /// Whether the document has entries that did not come as updates, and that were not searched yet.
    needs_search: bool,
    counts: ConflictCounts,
}

impl ConflictWatch {
    fn state(&self) -> MutexGuard<'_, Waiting> {
        self.state.lock()
    }

    pub(in crate::net) fn found(&self, update: Dot, dot: Dot) {
        let mut state = self.state();
        if state.found.len() < WAITING {
            state.found.push_back((update, dot));
        } else {
            state.counts.unseen += 1;
        }
        drop(state);
        self.news.notify_one();
    }

    /// Requests a search of the whole document. Stores and state transfers bring conflicts without an event.
    pub(in crate::net) fn search(&self) {
        self.state().needs_search = true;
        self.news.notify_one();
    }

    /// Returns whether the counts lack conflicts that wait.
    pub(in crate::net) fn is_behind(&self) -> bool {
        let state = self.state();
        state.needs_search || !state.found.is_empty()
    }

    /// Wakes the task that looks at conflicts. It ends if the document is gone.
    pub(in crate::net) fn wake(&self) {
        self.news.notify_one();
    }

    pub(in crate::net) fn counts(&self) -> ConflictCounts {
        self.state().counts
    }

    fn take(&self) -> Vec<(Dot, Dot)> {
        let mut state = self.state();
        let count = state.found.len().min(AT_ONCE);
        state.found.drain(..count).collect()
    }
}

/// The last conflicts of one document. It has no type parameter, so that it is compiled once.
pub(in crate::net) struct ConflictLog {
    document_type: TypeId,
    entries: Mutex<VecDeque<Record>>,
}

pub(in crate::net) struct Record {
    /// The record without its writes.
    record: ConflictRecord<()>,
    /// A [`Conflict`] with the entries of the document's type.
    writes: Option<Box<dyn Any + Send>>,
    siblings: usize,
    since: Instant,
    /// The encoded size of its values.
    bytes: usize,
}

impl ConflictLog {
    pub(in crate::net) fn new(document_type: TypeId) -> Self {
        Self { document_type, entries: Mutex::default() }
    }

    fn entries(&self) -> MutexGuard<'_, VecDeque<Record>> {
        self.entries.lock()
    }

    /// Returns the last conflicts, the oldest first. `E` is the entry of the document's type.
    pub(in crate::net) fn records<E: Clone + 'static>(&self) -> Vec<ConflictRecord<E>> {
        self.entries().iter().map(Record::typed).collect()
    }

    /// Returns the records for the time in which the document is evicted, and about their size in bytes.
    pub(in crate::net) fn park(&self) -> Option<(Box<dyn Any + Send>, usize)> {
        let records = std::mem::take(&mut *self.entries());
        let bytes = records.iter().map(|record| size_of_val(record) + record.bytes).sum();
        if records.is_empty() {
            return None;
        }
        Some((Box::new((self.document_type, records)), bytes))
    }

    /// Continues with the records from [`park`](Self::park), if they are of this type.
    pub(in crate::net) fn resume(&self, parked: Box<dyn Any + Send>) {
        if let Ok(parked) = parked.downcast::<(TypeId, VecDeque<Record>)>()
            && parked.0 == self.document_type
        {
            *self.entries() = parked.1;
        }
    }

    /// Adds a line. The oldest give way if there are too many, or they are too large.
    fn add(&self, entry: Record) {
        let mut entries = self.entries();
        entries.push_back(entry);
        while entries.len() > KEPT || entries.iter().map(|entry| entry.bytes).sum::<usize>() > KEPT_BYTES {
            entries.pop_front();
        }
    }

    /// Adds the conflicts of the document that are not listed, up to the length of the list.
    fn add_unlisted(&self, doc: &dyn Conflicts) {
        let listed: BTreeSet<Dot> = self.entries().iter().map(|entry| entry.record.dot).collect();
        let conflicts = doc.dots();
        let unlisted = conflicts.iter().filter(|dots| !dots.iter().any(|dot| listed.contains(dot)));
        for dot in unlisted.flat_map(|dots| &dots[1..]).take(KEPT) {
            self.add(doc.describe(*dot, *dot));
        }
    }

    /// Notes which conflicts are settled, given whether a write still takes part in one.
    fn resolve_duplicates(&self, counts: &mut ConflictCounts, is_open: impl Fn(Dot) -> bool) {
        counts.open = 0;
        counts.most_siblings = 0;
        for entry in self.entries().iter_mut().filter(|entry| entry.record.settled_after.is_none()) {
            if is_open(entry.record.dot) {
                counts.open += 1;
                counts.most_siblings = counts.most_siblings.max(entry.siblings);
            } else {
                let after = entry.since.elapsed();
                entry.record.settled_after = Some(after);
                counts.settled += 1;
                counts.settled_after = counts.settled_after.saturating_add(after);
            }
        }
    }
}

impl ConflictWatch {
    /// Waits for a new conflict, or until it is time to check whether the open ones are settled.
    pub(in crate::net) async fn due(&self) {
        if self.counts().open == 0 {
            self.news.notified().await;
        } else {
            let _ = timeout(EVERY, self.news.notified()).await;
        }
    }
}

/// Examines new conflicts, and the unsettled ones again. Returns whether there are more.
pub(in crate::net) fn look_at_some(
    watch: &ConflictWatch,
    doc: &dyn Conflicts,
    journal: &ConflictLog,
) -> bool {
    let found = watch.take();
    let mut counts = watch.counts();
    let before = counts.unseen;
    for (update, dot) in &found {
        let entry = doc.describe(*update, *dot);
        counts.count(entry.record.kind);
        journal.add(entry);
    }
    // No conflict is reported while the engine is locked, so the search lists none that an event lists too.
    let searches = {
        let state = watch.state();
        state.needs_search && state.found.is_empty()
    };
    if searches {
        journal.add_unlisted(doc);
    }
    journal.resolve_duplicates(&mut counts, |dot| doc.is_open(dot));
    let mut state = watch.state();
    state.needs_search &= !searches;
    // Conflicts without room in the queue were only counted.
    counts.unseen += state.counts.unseen - before;
    state.counts = counts;
    found.len() == AT_ONCE
}

impl ConflictCounts {
    /// Adds the counts of another document.
    pub(super) fn add(&mut self, other: &Self) {
        self.replaced += other.replaced;
        self.outdone += other.outdone;
        self.all_shown += other.all_shown;
        self.unseen += other.unseen;
        self.open += other.open;
        self.settled += other.settled;
        self.settled_after = self.settled_after.saturating_add(other.settled_after);
        self.most_siblings = self.most_siblings.max(other.most_siblings);
    }

    fn count(&mut self, kind: ConflictKind) {
        *match kind {
            ConflictKind::Replaced => &mut self.replaced,
            ConflictKind::Outdone => &mut self.outdone,
            ConflictKind::AllShown => &mut self.all_shown,
            ConflictKind::Unseen => &mut self.unseen,
        } += 1;
    }
}

/// Returns the number of open conflicts that a search of the whole document lists.
pub(in crate::net) fn count_open<T: Replicated>(doc: &Doc<T>) -> usize {
    doc.find_conflicts().iter().flat_map(|conflict| &conflict.others).take(KEPT).count()
}

/// The conflicts in a document of any type.
pub(in crate::net) trait Conflicts {
    /// Returns the dots of each conflict, the shown one first.
    fn dots(&self) -> Vec<Vec<Dot>>;

    fn is_open(&self, dot: Dot) -> bool;

    fn describe(&self, update: Dot, dot: Dot) -> Record;
}

impl<T: Replicated> Conflicts for Doc<T> {
    fn dots(&self) -> Vec<Vec<Dot>> {
        let mut all = Vec::new();
        for conflict in &self.find_conflicts() {
            let mut dots = vec![conflict.shown.0];
            for (dot, _) in &conflict.others {
                dots.push(*dot);
            }
            all.push(dots);
        }
        all
    }

    fn is_open(&self, dot: Dot) -> bool {
        self.is_contested(dot)
    }

    fn describe(&self, update: Dot, dot: Dot) -> Record {
        let Some(writes) = self.conflict_of(dot) else {
            return Record::new(update, dot, ConflictKind::Unseen);
        };
        let kind = match &writes.shown {
            (_, entry) if T::stamp(entry).is_none() => ConflictKind::AllShown,
            (shown, _) if *shown == dot => ConflictKind::Replaced,
            _ => ConflictKind::Outdone,
        };
        let record = Record::new(update, dot, kind);
        let bytes = size::<T>(&writes);
        if bytes > KEPT_BYTES {
            return record;
        }
        Record { siblings: writes.others.len() + 1, writes: Some(Box::new(writes)), bytes, ..record }
    }
}

impl Record {
    /// Returns a record without writes. Each conflict has at least two.
    fn new(update: Dot, dot: Dot, kind: ConflictKind) -> Self {
        // A conflict that is settled already was open for less than a moment.
        let settled_after = (kind == ConflictKind::Unseen).then_some(Duration::ZERO);
        let record = ConflictRecord { at: env::wall(), update, dot, kind, writes: None, settled_after };
        Self { record, writes: None, siblings: 2, since: env::instant(), bytes: 0 }
    }

    /// Returns the record with its writes, if their entries have this type.
    fn typed<E: Clone + 'static>(&self) -> ConflictRecord<E> {
        let ConflictRecord { at, update, dot, kind, settled_after, .. } = self.record;
        let writes = self.writes.as_ref().and_then(|writes| writes.downcast_ref()).cloned();
        ConflictRecord { at, update, dot, kind, writes, settled_after }
    }
}

/// Returns the bytes of all writes of a conflict.
fn size<T: Replicated>(conflict: &Conflict<T::Entry>) -> usize {
    let mut bytes = Writer::default();
    for (_, entry) in std::iter::once(&conflict.shown).chain(&conflict.others) {
        // An entry of a document can be encoded: it came in bytes, or was checked when it was written.
        let _ = T::encode_entry(entry, &mut bytes);
    }
    bytes.len()
}
