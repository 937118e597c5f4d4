//! State transfer: sends a whole state in chunks while the document changes.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::fmt;

use super::compare::{Comparison, Span};
use super::delta::sort;
use super::digest::Known;
use super::todo::Todo;
use super::unread::UnreadEntries;
use super::{Delta, Digest, Doc, ROOT};
use crate::clock::{BLOCK, Bits, CausalContext, Intervals};
use crate::dot::{Dot, ReplicaId};
use crate::few::Few;
use crate::sort;
use crate::view::{At, Crdt, Kept, LocalDot, Unknown, runs};

/// The largest number of runs of dots known to the receiver in one chunk.
///
/// It limits a chunk to several megabytes. A second chunk is necessary only if some millions of keys were
/// removed or overwritten. Between the two chunks, a key may be invisible.
const AT_ONCE: usize = 1 << 21;

/// A state transfer: sends a document *as it was at the start of the walk*, in chunks, while writes go on.
///
/// The receiver merges the chunks in order. After each chunk, it shows at least the data that it showed
/// before and also shows at the end. Nothing disappears temporarily because its replacement comes later. The
/// order is:
///
/// 1. Every entry that was live at the start and that the receiver has not seen. The context of each entry
///    is only its own dot. Entries of one path travel in one chunk, so that the loser of a last-write-wins
///    conflict never arrives without the winner.
/// 2. The same for paths that show nothing, for example because the last write was a removal. The entries
///    that keep their container visible have arrived before them.
/// 3. The dots that were dead at the start. Runs of dots that the receiver had not seen come first. The dots
///    that it had seen, and may show, follow *as one chunk* of up to two million runs. If they were removed
///    one by one, an entry could temporarily uncover another that it had hidden.
///
/// One kind of key can be invisible for a while. On the receiver, a disabled flag or a removal from an
/// [`RwSet`](crate::RwSet) hides the content that the key shows at the end. In the new state, all content
/// that the receiver showed under the key is disabled or removed. The receiver's old removals go only in the
/// third step. Without them, banned content could show temporarily.
///
/// The document may change between chunks if the walk sees every delta first
/// ([`before_merge`](Walk::before_merge)). The walk keeps an entry that dies before its turn. If a walk is
/// interrupted or overflows, begin a new one. The chunks already sent remain valid.
///
/// ```
/// use crdt_core::{Doc, OrSet, Replica, ReplicaId};
///
/// let mut me = Replica::new(ReplicaId::from_u128(1));
/// let mut donor = Doc::<OrSet<u32>>::default();
/// let _ = donor.update(&mut me, |set| (0..100).for_each(|n| set.insert(n)));
/// let _ = donor.update(&mut me, |set| set.remove(&7));
///
/// let mut receiver = Doc::<OrSet<u32>>::default();
/// let mut walk = donor.walk(&receiver.context(), 1_000);
/// while let Some(chunk) = walk.next_chunk(&donor, 10, usize::MAX, |_| 0) {
///     receiver.merge(chunk);
/// }
/// assert_eq!(receiver, donor);
/// ```
#[doc(alias = "state transfer")]
pub struct Walk<T: Crdt> {
    /// Entries that show something, or have not been checked yet.
    showing: Part<T::Entry>,
    /// Entries that show nothing by themselves, and may hide others.
    hiding: Part<T::Entry>,
    /// Entries that this build cannot read. They go first, because the receiver may show them.
    unread: UnreadPart,
    /// Whether a run of characters counts as one entry.
    in_runs: bool,
    /// The number of entries kept because they died.
    kept: usize,
    keep_at_most: usize,
    /// The state at the start, from which the dead dots are computed.
    start: Digest,
    /// The dots of the start that the receiver had not seen.
    news: Dead,
    /// The dots of the start that the receiver had seen.
    known: Dead,
    /// The running comparison of the live dots among `known`, if any.
    comparison: Option<Comparison>,
    /// Tests if entries show anything. It is empty between tests, and kept for its memory.
    scratch_view: T,
    unknown: Unknown,
}

/// Dots of the start. The dead ones among them are still to be sent.
pub(super) struct Dead {
    pub(super) dots: CausalContext,
    /// The last dot sent, or `None` at the beginning.
    pub(super) up_to: Option<(ReplicaId, u64)>,
}

/// Entries that are still to be sent.
struct Part<E> {
    /// The live entries.
    todo: Todo,
    /// The entries that died, with their siblings.
    kept: VecDeque<Group<E>>,
}

/// Entries that cannot be read and are still to be sent.
struct UnreadPart {
    todo: Todo,
    /// The entries that died.
    kept: UnreadEntries,
    /// The original bytes of the kept entries that were read in part.
    originals: BTreeMap<Dot, Kept>,
}

/// The entries of one path. Usually there is only one.
type Group<E> = Few<(Dot, E)>;

/// More entries died before their turn than the walk may keep. Begin a new walk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalkOverflow;

impl fmt::Display for WalkOverflow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("too many entries were removed before the walk reached them; begin a new walk")
    }
}

impl core::error::Error for WalkOverflow {}

impl<T: Crdt> Doc<T> {
    /// Begins a state transfer to a receiver with this context.
    ///
    /// The walk keeps at most `keep_at_most` entries that die before their turn.
    pub fn walk(&self, receiver: &CausalContext, keep_at_most: usize) -> Walk<T> {
        let start = self.digest();
        let (mut todo, mut unread) = (unseen(&start, receiver), Todo::default());
        for dot in self.unread.iter().map(|(dot, _)| self.ids.dot(dot)) {
            if todo.remove(dot) {
                unread.insert(dot);
            }
        }
        let context = start.context();
        Walk {
            showing: Part { todo, kept: VecDeque::new() },
            hiding: Part { todo: Todo::default(), kept: VecDeque::new() },
            unread: UnreadPart { todo: unread, kept: Vec::new(), originals: BTreeMap::new() },
            in_runs: false,
            kept: 0,
            keep_at_most,
            start,
            news: Dead { dots: context.difference(receiver), up_to: None },
            known: Dead { dots: context.intersection(receiver), up_to: None },
            comparison: None,
            scratch_view: T::default(),
            unknown: Unknown::default(),
        }
    }
}

/// Returns the live dots that the receiver has not seen.
fn unseen(start: &Digest, receiver: &CausalContext) -> Todo {
    start.iter().map(|(id, known)| (*id, unseen_of(known, receiver, *id))).collect()
}

/// Returns the live dots of one replica that the receiver has not seen.
fn unseen_of(known: &Known, receiver: &CausalContext, id: ReplicaId) -> BTreeMap<u64, Bits> {
    let mask = |number| receiver.get(id).map_or_else(Bits::default, |seen| seen.mask(number));
    let blocks = known.live.iter().map(|(&number, &bits)| (number, bits & !mask(number)));
    sort::map_of(blocks.filter(|(_, bits)| !bits.is_empty()))
}

impl<T: Crdt> Walk<T> {
    /// Lets up to 256 characters with consecutive dots count as one entry, as they do in version 6 of the format.
    #[doc(hidden)]
    #[must_use]
    pub fn in_runs(self) -> Self {
        Self { in_runs: T::HAS_RUNS, ..self }
    }

    /// Keeps the entries that a merge of `delta` into `doc` will remove.
    ///
    /// Call it before every merge during the walk. Otherwise an entry can die before its turn and is not
    /// sent. The receiver then does not get the state of the start.
    ///
    /// # Errors
    /// [`WalkOverflow`] if the walk would keep more entries than it may. Drop the walk then.
    pub fn before_merge(&mut self, doc: &Doc<T>, delta: &Delta<T>) -> Result<(), WalkOverflow> {
        for (id, dead) in delta.dead.iter() {
            let Some(replica) = doc.ids.place(id).and_then(|place| doc.index.replica(place)) else {
                continue;
            };
            for (first, last) in dead.iter() {
                for seq in replica.live_in(first, last) {
                    self.keep(doc, Dot::new(id, seq));
                    if self.kept > self.keep_at_most {
                        return Err(WalkOverflow);
                    }
                }
            }
        }
        if self.kept > self.keep_at_most { Err(WalkOverflow) } else { Ok(()) }
    }

    /// Begins to compare the live dots among those that both replicas have seen, so that only differing
    /// blocks are sent. Returns the first questions for the receiver, in at most `pieces` ranges.
    ///
    /// Without a comparison, the walk sends every dead dot that the receiver has seen. If these are at most
    /// half as many runs as `pieces`, that is cheaper. The method then returns no questions. `salt` is as in
    /// [`Past`](super::Past).
    pub fn compare(&mut self, salt: u64, pieces: usize) -> Vec<Span> {
        if self.known.is_short(&self.start, pieces / 2) {
            return Vec::new();
        }
        let dots = self.known.dots.clone();
        let (comparison, questions) = Comparison::begin(dots, salt, &self.start, pieces);
        self.comparison = Some(comparison).filter(|_| !questions.is_empty());
        questions
    }

    /// Returns the next questions for the receiver, after its answers to all previous ones.
    ///
    /// Each differing range is divided into at most `pieces`, up to `most` ranges in total. A range that is
    /// not divided is sent whole. If there are no questions, the comparison is over.
    pub fn narrow(&mut self, answers: &[Span], pieces: usize, most: usize) -> Vec<Span> {
        let Some(comparison) = &mut self.comparison else { return Vec::new() };
        let questions = comparison.narrow(&self.start, answers, pieces, most);
        if questions.is_empty() {
            self.known.dots = comparison.different();
            self.comparison = None;
        }
        questions
    }

    /// Returns whether the walk waits for the receiver's answer. Chunks that do not depend on it can be sent
    /// meanwhile.
    #[must_use]
    pub fn is_comparing(&self) -> bool {
        self.comparison.is_some()
    }

    /// Returns the next chunk, or `None` if there is nothing to send now. The transfer is then complete,
    /// unless the walk waits for an answer ([`is_comparing`](Walk::is_comparing)).
    ///
    /// A chunk has at most `max_entries` entries or runs of dots, and `weigh` limits its entries to
    /// `max_weight`. There are two exceptions. The last entries of one path are not divided. The last chunk
    /// has all runs of the dots that the receiver had seen. A chunk may be empty if the checked entries show
    /// nothing and are sent later.
    pub fn next_chunk(
        &mut self,
        doc: &Doc<T>,
        max_entries: usize,
        max_weight: usize,
        mut weigh: impl FnMut(&T::Entry) -> usize,
    ) -> Option<Delta<T>> {
        if let Some(chunk) = self.next_unread(doc, max_entries.max(1), max_weight.max(1)) {
            return Some(chunk);
        }
        let (mut entries, mut looked_at, mut weight) = (Vec::new(), 0, 0usize);
        let mut originals = Vec::new();
        while looked_at < max_entries.max(1) && weight < max_weight.max(1) {
            let Some((group, goes)) = self.next_group(doc) else { break };
            looked_at += group.len().max(1);
            if goes {
                weight += group.iter().map(|(_, entry)| weigh(entry)).sum::<usize>();
                if doc.source().is_some() {
                    weight += self.unread.take_originals(doc, &group, &mut originals);
                }
                entries.extend(group);
            } else {
                group.iter().for_each(|(dot, _)| self.hiding.todo.insert(*dot));
            }
        }
        if looked_at == 0 {
            return self.next_dead(max_entries.max(1));
        }
        sort(&mut entries);
        sort::by_key(&mut originals, |(dot, _)| *dot);
        Some(Delta::new(entries, CausalContext::default()).with_originals(originals))
    }

    /// Returns up to `max_entries` unreadable entries. It stops when they reach `max_weight` bytes.
    fn next_unread(&mut self, doc: &Doc<T>, max_entries: usize, max_weight: usize) -> Option<Delta<T>> {
        let (mut entries, mut weight) = (Vec::new(), 0);
        while entries.len() < max_entries && weight < max_weight {
            let next = self.unread.kept.pop().inspect(|_| self.kept -= 1);
            let Some((dot, kept)) = next.or_else(|| self.unread.take_first(doc)) else { break };
            weight += kept.bytes.len();
            entries.push((dot, kept));
        }
        sort::stable_by(&mut entries, |one, two| one.0.cmp(&two.0));
        (!entries.is_empty()).then(|| Delta::default().with_unread(entries))
    }

    /// Keeps a live entry that is about to die and is still to be sent, with its siblings.
    fn keep(&mut self, doc: &Doc<T>, dot: Dot) {
        if self.unread.todo.remove(dot) {
            self.unread.kept.extend(doc.unread_entry(dot));
            self.kept += 1;
            return;
        }
        let group = if self.showing.todo.contains(dot) {
            self.showing.take_group(doc, dot, self.in_runs)
        } else if self.hiding.todo.contains(dot) {
            self.hiding.take_group(doc, dot, self.in_runs)
        } else {
            return;
        };
        self.kept += group.len();
        self.unread.originals.extend(doc.originals_among(&group));
        let part = if self.shows(doc, &group) { &mut self.showing } else { &mut self.hiding };
        part.kept.push_back(group);
    }

    /// Returns the next entries of one path, and whether to send them now.
    fn next_group(&mut self, doc: &Doc<T>) -> Option<(Group<T::Entry>, bool)> {
        if let Some(dot) = self.showing.todo.first().filter(|_| self.showing.kept.is_empty()) {
            let group = self.showing.take_group(doc, dot, self.in_runs);
            let goes = self.shows(doc, &group);
            return Some((group, goes));
        }
        let kept = self.showing.kept.pop_front().or_else(|| self.hiding.kept.pop_front());
        self.kept -= kept.as_ref().map_or(0, |group| group.len());
        let group =
            kept.or_else(|| Some(self.hiding.take_group(doc, self.hiding.todo.first()?, self.in_runs)));
        group.map(|group| (group, true))
    }

    /// Returns whether a view with only these entries shows anything.
    fn shows(&mut self, doc: &Doc<T>, group: &[(Dot, T::Entry)]) -> bool {
        // The test below would follow the whole path.
        if let Some(positioned) = group.first().and_then(|(_, entry)| T::positioned(entry)) {
            return positioned.shows;
        }
        let Self { scratch_view, unknown, .. } = self;
        let mut at = At::new(&doc.ids, unknown, ROOT);
        let mut slots = <Few<_>>::default();
        for (dot, entry) in group {
            let Some(place) = doc.ids.place(dot.replica) else { continue };
            let dot = LocalDot::new(place, dot.seq);
            slots.push((dot, scratch_view.take_in_copy(&mut at, dot, entry)));
        }
        let shows = !scratch_view.is_empty();
        // Go backwards, because views find the newest entries fastest.
        slots.iter().rev().for_each(|(dot, slot)| scratch_view.take_out(&mut at, *dot, *slot));
        shows
    }

    /// Returns the next runs of dots that were dead at the start.
    fn next_dead(&mut self, max_runs: usize) -> Option<Delta<T>> {
        let mut dead = self.news.next(&self.start, max_runs);
        if dead.is_empty() && self.comparison.is_none() {
            dead = self.known.next(&self.start, AT_ONCE);
        }
        (!dead.is_empty()).then(|| Delta::new(Vec::new(), dead))
    }
}

impl Dead {
    /// Returns whether there are at most `most` runs.
    fn is_short(&self, start: &Digest, most: usize) -> bool {
        let known = self.dots.iter().filter_map(|(id, dots)| Some((start.get(id)?, dots)));
        known.flat_map(|(known, dots)| known.dead_in(dots, 1)).nth(most).is_none()
    }

    /// Returns up to `max_runs` of the next runs.
    pub(super) fn next(&mut self, start: &Digest, max_runs: usize) -> CausalContext {
        let (mut dead, mut left) = (CausalContext::default(), max_runs);
        let from = self.up_to.map_or(ReplicaId::from_u128(0), |(id, _)| id);
        for (id, dots) in self.dots.range(from..=ReplicaId::from_u128(u128::MAX)) {
            if left == 0 {
                break;
            }
            let next = match self.up_to {
                Some((done, last)) if id == done => last.checked_add(1),
                _ => Some(1),
            };
            let Some((known, next)) = start.get(id).zip(next) else { continue };
            for (first, last) in known.dead_in(dots, next).take(left) {
                dead.insert_range(id, first, last);
                self.up_to = Some((id, last));
                left -= 1;
            }
        }
        dead
    }
}

impl UnreadPart {
    /// Appends the original bytes of these entries, live or kept, and returns their total length.
    #[cold]
    fn take_originals<T: Crdt>(
        &mut self,
        doc: &Doc<T>,
        group: &[(Dot, T::Entry)],
        to: &mut UnreadEntries,
    ) -> usize {
        self.originals.extend(doc.originals_among(group));
        let start = to.len();
        for entry in group {
            let dots = (entry.0.seq..=runs::last_seq::<T>(entry)).map(|seq| Dot::new(entry.0.replica, seq));
            to.extend(dots.filter_map(|dot| self.originals.remove_entry(&dot)));
        }
        to[start..].iter().map(|(_, kept)| kept.bytes.len()).sum()
    }

    fn take_first<T: Crdt>(&mut self, doc: &Doc<T>) -> Option<(Dot, Kept)> {
        let dot = self.todo.first()?;
        self.todo.remove(dot);
        doc.unread_entry(dot)
    }
}

impl<E> Part<E> {
    /// Takes the entry of a dot and the unsent entries of its path. They count as sent.
    fn take_group<T: Crdt<Entry = E>>(&mut self, doc: &Doc<T>, dot: Dot, in_runs: bool) -> Group<E> {
        if in_runs && let Some(run) = doc.run_from(dot, self.todo.block(dot)) {
            self.todo.remove_run(dot, runs::span::<T>(&run));
            return Few::One(Some((dot, run)));
        }
        self.todo.remove(dot);
        let mut group: Group<E> = doc.entry(dot).map(|entry| (dot, entry)).into_iter().collect();
        for sibling in doc.siblings(dot) {
            if self.todo.remove(sibling) {
                group.extend(doc.entry(sibling).map(|entry| (sibling, entry)));
            }
        }
        group
    }
}

impl Known {
    /// Returns the runs of dots of `seen` from `next` on that are not live.
    fn dead_in<'a>(&'a self, seen: &'a Intervals, next: u64) -> impl Iterator<Item = (u64, u64)> + 'a {
        let runs = seen.overlapping(next, u64::MAX);
        runs.flat_map(move |(first, last)| self.dead_runs(first.max(next), last))
    }

    /// Returns the maximal ranges of `first..=last` without a live dot.
    fn dead_runs(&self, first: u64, last: u64) -> impl Iterator<Item = (u64, u64)> + '_ {
        let blocks = self.live.range(first / BLOCK..=last / BLOCK);
        let live = blocks.flat_map(|(&number, bits)| bits.iter().map(move |bit| number * BLOCK + bit));
        let live = live.filter(move |&seq| first <= seq && seq <= last).map(Some);
        let mut next = first;
        live.chain([None]).filter_map(move |live| {
            let run = (next, live.map_or(last, |seq| seq - 1));
            let open = next <= last;
            next = live.map_or(u64::MAX, |seq| seq + 1);
            (open && run.0 <= run.1).then_some(run)
        })
    }
}

impl<T: Crdt> fmt::Debug for Walk<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let todo = self.showing.todo.len() + self.hiding.todo.len();
        let kept = self.showing.kept.len() + self.hiding.kept.len();
        f.debug_struct("Walk").field("todo", &todo).field("kept", &kept).finish_non_exhaustive()
    }
}
