//! Conflict statistics by kind, and a bounded log of the most recent conflicts.

use std::any::{Any, TypeId};
use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, SystemTime};

use crdt_core::codec::Writer;
use crdt_core::inspect::Conflict;
use crdt_core::{Doc, Dot};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::net::env;
use crate::net::replicated::Replicated;

/// The maximum number of records in the conflict log.
const MAX_RECORDS: usize = 256;
/// The maximum total size of the encoded values in the conflict log.
const MAX_RECORD_BYTES: usize = 1 << 20;
/// The maximum number of conflicts queued for inspection. Further ones are only counted.
const MAX_PENDING: usize = 4_096;
/// The number of conflicts inspected per acquisition of the document's lock.
const BATCH_SIZE: usize = 32;
/// How often open conflicts are checked for resolution.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How a conflict was decided, from the point of view of the node that had one write and received another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ConflictKind {
    /// The incoming write won, and replaced the visible value.
    Replaced,
    /// The incoming write lost. The previous value is still visible.
    Outdone,
    /// All siblings are visible, as in an [`MvRegister`](crdt_core::MvRegister), so that the application can choose.
    AllShown,
    /// The conflict was not inspected, because a later write had already resolved it or the queue was full.
    Unseen,
}

/// A peer's write that conflicts with a concurrent write.
///
/// `E` is the entry of the document's type: a path and a value.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ConflictRecord<E> {
    /// When the conflict was detected, by the local clock.
    pub at: SystemTime,
    /// The update that brought the write. If the write came from the store or with a state transfer, this is `dot`.
    pub update: Dot,
    /// The write that arrived.
    pub dot: Dot,
    /// The outcome.
    pub kind: ConflictKind,
    /// All conflicting writes at the time of detection, including the losers. `None` if the kind is
    /// [`Unseen`](ConflictKind::Unseen), or if they exceed 1 MiB.
    pub writes: Option<Conflict<E>>,
    /// The time until a causally later write replaced all conflicting writes. `None` while the conflict is open.
    pub settled_after: Option<Duration>,
}

/// The conflicts that a node has detected since startup, in [`NodeStatus`](crate::status::NodeStatus).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConflictCounts {
    /// Conflicts that the incoming write won.
    pub replaced: u64,
    /// Conflicts that the incoming write lost.
    pub outdone: u64,
    /// Conflicts in which all siblings are visible.
    pub all_shown: u64,
    /// Conflicts that were not inspected, because they were already resolved or the queue was full.
    pub unseen: u64,
    /// The number of unsettled conflicts in [`Node::conflicts`](crate::Node::conflicts). It includes those from before
    /// the start. For documents that no program has opened, see
    /// [`HostBuilder::count_conflicts`](crate::HostBuilder::count_conflicts).
    pub open: usize,
    /// The number of logged conflicts that a later write resolved.
    pub settled: u64,
    /// The total time for which those resolved conflicts were open.
    pub settled_after: Duration,
    /// The largest number of writes in one unsettled conflict.
    pub most_siblings: usize,
}

/// A document's conflict counts, and its queue of conflicts to inspect. Independent of the document's type.
#[derive(Default)]
pub(crate) struct ConflictWatch {
    state: Mutex<WatchState>,
    changed: Notify,
}

#[derive(Default)]
struct WatchState {
    /// The update id and the write's dot of each conflict that awaits inspection.
    pending: VecDeque<(Dot, Dot)>,
    /// Whether a full scan is due, because entries have arrived outside of updates.
    needs_search: bool,
    counts: ConflictCounts,
}

impl ConflictWatch {
    fn state(&self) -> MutexGuard<'_, WatchState> {
        self.state.lock()
    }

    pub(in crate::net) fn enqueue(&self, update: Dot, dot: Dot) {
        let mut state = self.state();
        if state.pending.len() < MAX_PENDING {
            state.pending.push_back((update, dot));
        } else {
            state.counts.unseen += 1;
        }
        drop(state);
        self.changed.notify_one();
    }

    /// Requests a search of the whole document. Stores and state transfers bring conflicts without an event.
    pub(crate) fn request_search(&self) {
        self.state().needs_search = true;
        self.changed.notify_one();
    }

    /// Returns whether the counts are stale, because an inspection or a scan is pending.
    pub(crate) fn has_pending(&self) -> bool {
        let state = self.state();
        state.needs_search || !state.pending.is_empty()
    }

    /// Wakes the inspection task, which exits if the document is gone.
    pub(in crate::net) fn wake(&self) {
        self.changed.notify_one();
    }

    pub(crate) fn counts(&self) -> ConflictCounts {
        self.state().counts
    }

    fn take_batch(&self) -> Vec<(Dot, Dot)> {
        let mut state = self.state();
        let count = state.pending.len().min(BATCH_SIZE);
        state.pending.drain(..count).collect()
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

    /// Takes the records so that they survive eviction. Also returns their approximate size in bytes.
    pub(in crate::net) fn park(&self) -> Option<(Box<dyn Any + Send>, usize)> {
        let records = std::mem::take(&mut *self.entries());
        let bytes = records.iter().map(|record| size_of_val(record) + record.bytes).sum();
        if records.is_empty() {
            return None;
        }
        Some((Box::new((self.document_type, records)), bytes))
    }

    /// Restores the records from [`park`](Self::park), if the document type matches.
    pub(in crate::net) fn resume(&self, parked: Box<dyn Any + Send>) {
        if let Ok(parked) = parked.downcast::<(TypeId, VecDeque<Record>)>()
            && parked.0 == self.document_type
        {
            *self.entries() = parked.1;
        }
    }

    /// Appends a record, and drops the oldest ones while the log exceeds its count or size limit.
    fn add(&self, entry: Record) {
        let mut entries = self.entries();
        entries.push_back(entry);
        while entries.len() > MAX_RECORDS
            || entries.iter().map(|entry| entry.bytes).sum::<usize>() > MAX_RECORD_BYTES
        {
            entries.pop_front();
        }
    }

    /// Scans the document and logs up to `MAX_RECORDS` conflicts that are not logged yet.
    fn add_unlisted(&self, doc: &dyn Conflicts) {
        let listed: BTreeSet<Dot> = self.entries().iter().map(|entry| entry.record.dot).collect();
        let conflicts = doc.dots();
        let unlisted = conflicts.iter().filter(|dots| !dots.iter().any(|dot| listed.contains(dot)));
        for dot in unlisted.flat_map(|dots| &dots[1..]).take(MAX_RECORDS) {
            self.add(doc.describe(*dot, *dot));
        }
    }

    /// Marks resolved conflicts and updates `counts`. `is_open` returns whether a write is still part of a conflict.
    fn update_settled(&self, counts: &mut ConflictCounts, is_open: impl Fn(Dot) -> bool) {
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
    pub(in crate::net) async fn wait_until_due(&self) {
        if self.counts().open == 0 {
            self.changed.notified().await;
        } else {
            let _ = timeout(RECHECK_INTERVAL, self.changed.notified()).await;
        }
    }
}

/// Inspects one batch of new conflicts and rechecks the open ones. Returns whether more may be pending.
pub(in crate::net) fn inspect_batch(watch: &ConflictWatch, doc: &dyn Conflicts, log: &ConflictLog) -> bool {
    let batch = watch.take_batch();
    let mut counts = watch.counts();
    let unseen_before = counts.unseen;
    for (update, dot) in &batch {
        let entry = doc.describe(*update, *dot);
        counts.count(entry.record.kind);
        log.add(entry);
    }
    // Scan only once the queue is empty. No conflict is queued while the engine is locked, so none is logged twice.
    let should_search = {
        let state = watch.state();
        state.needs_search && state.pending.is_empty()
    };
    if should_search {
        log.add_unlisted(doc);
    }
    log.update_settled(&mut counts, |dot| doc.is_open(dot));
    let mut state = watch.state();
    state.needs_search &= !should_search;
    // Include the conflicts that overflowed the queue in the meantime.
    counts.unseen += state.counts.unseen - unseen_before;
    state.counts = counts;
    batch.len() == BATCH_SIZE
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
pub(crate) fn count_open<T: Replicated>(doc: &Doc<T>) -> usize {
    doc.find_conflicts().iter().flat_map(|conflict| &conflict.others).take(MAX_RECORDS).count()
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
        let bytes = encoded_size::<T>(&writes);
        if bytes > MAX_RECORD_BYTES {
            return record;
        }
        Record { siblings: writes.others.len() + 1, writes: Some(Box::new(writes)), bytes, ..record }
    }
}

impl Record {
    /// Returns a record without writes. Each conflict has at least two.
    fn new(update: Dot, dot: Dot, kind: ConflictKind) -> Self {
        // A conflict that was resolved before inspection counts as open for zero time.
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

/// Returns the encoded size of all writes in a conflict.
fn encoded_size<T: Replicated>(conflict: &Conflict<T::Entry>) -> usize {
    let mut bytes = Writer::default();
    for (_, entry) in std::iter::once(&conflict.shown).chain(&conflict.others) {
        // Encoding cannot fail: the entry was either decoded from bytes or validated when it was written.
        let _ = T::encode_entry(entry, &mut bytes);
    }
    bytes.len()
}
