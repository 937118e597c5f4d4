//! State transfer: sends a whole state in chunks while the document changes.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::{fmt, slice};

use super::bitmap::DotBitmap;
use super::digest::ReplicaDigest;
use super::reconciliation::{Comparison, Span};
use super::unreadable::{RawEntries, UnreadableStore};
use super::{Delta, Digest, Doc, ROOT};
use crate::clock::{BLOCK, Bits, CausalContext, Intervals};
use crate::cold_box::ColdBox;
use crate::dot::{Dot, ReplicaId};
use crate::few::Few;
use crate::sort;
use crate::view::{At, Crdt, Ids, LocalDot, RawEntry, UnknownFields, runs};

/// The maximum number of dead runs in a chunk of dots that the receiver has already seen.
///
/// This limits the chunk to several megabytes. A second chunk is necessary only if millions of keys were removed or
/// overwritten. Between the two chunks, a key may be invisible.
const MAX_REMOVAL_RUNS: usize = 1 << 21;

/// A state transfer: sends a document *as it was when the transfer began*, in chunks, while writes continue.
///
/// The receiver merges the chunks in order. Data that is visible both before and after the transfer stays visible after
/// each chunk. Nothing disappears temporarily because its replacement comes later. The order is:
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
/// There is one exception. A key can be temporarily invisible if two conditions hold. First, a disabled flag or an
/// [`RwSet`](crate::RwSet) removal on the receiver hides the key's final content. Second, the new state disables or
/// removes all content that the receiver showed under the key. The receiver's old removals are dropped only in step 3,
/// because banned content could otherwise appear temporarily.
///
/// The document may change between chunks, if each delta is first passed to [`before_merge`](Walk::before_merge). The
/// transfer retains a copy of any entry that is removed before it is sent. If a transfer is interrupted or overflows,
/// begin a new one. The chunks already sent remain valid.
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
    plan: ColdBox<Plan>,
    /// For each [`Phase`], the entries that were removed before they were sent, with their siblings.
    retained: ColdBox<[VecDeque<Group<T::Entry>>; 2]>,
    /// A view for testing whether entries are visible. It is empty between tests, and reused to save allocations.
    scratch_view: T,
}

/// The state of a transfer that does not depend on the document's type.
#[derive(Default)]
struct Plan {
    /// The live entries of each [`Phase`] that are still to be sent.
    unsent: [DotBitmap; 2],
    /// Live entries that this build cannot read. They are sent first, because they may be visible to the receiver.
    unreadable: DotBitmap,
    /// Unreadable entries that were removed before they were sent.
    retained_unreadable: RawEntries,
    /// The original bytes of the retained entries that were only partly decoded.
    originals: BTreeMap<Dot, RawEntry>,
    /// Whether a run of characters counts as one entry.
    in_runs: bool,
    /// The number of entries retained after their removal.
    retained_len: usize,
    max_retained: usize,
    /// The state at the start, from which the dead dots are computed.
    start: Digest,
    /// The dots of `start` that the receiver had not seen.
    unseen: DeadCursor,
    /// The dots of `start` that the receiver had seen.
    common: DeadCursor,
    /// The set reconciliation of the live dots in `common`, while it is in progress.
    comparison: Option<Comparison>,
    /// The unknown fields of the scratch view.
    unknown: UnknownFields,
}

/// A cursor over the dots in `dots` that were dead when the transfer began.
#[derive(Default)]
pub(super) struct DeadCursor {
    pub(super) dots: CausalContext,
    /// The last dot sent, or `None` at the beginning.
    pub(super) last_sent: Option<(ReplicaId, u64)>,
}

/// The step of the transfer in which a live entry is sent.
#[derive(Clone, Copy)]
enum Phase {
    /// Entries that are visible, or have not been tested yet.
    Visible,
    /// Entries that are invisible themselves, and may hide others.
    Hiding,
}

/// The entries of one path. Usually there is only one.
type Group<E> = Few<(Dot, E)>;

/// More entries were removed before being sent than the state transfer may retain. Begin a new transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalkOverflow;

impl fmt::Display for WalkOverflow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("state transfer aborted: too many entries were removed while it ran; start a new one")
    }
}

impl core::error::Error for WalkOverflow {}

/// # State transfer
impl<T: Crdt> Doc<T> {
    /// Begins a state transfer to a receiver with this context.
    ///
    /// The transfer retains at most `keep_at_most` entries that are removed before they are sent.
    #[doc(alias = "state transfer")]
    pub fn walk(&self, receiver: &CausalContext, keep_at_most: usize) -> Walk<T> {
        let plan = Plan::new(self.digest(), (&self.unreadable, &self.ids), receiver, keep_at_most);
        Walk { plan, retained: ColdBox::new(Default::default()), scratch_view: T::default() }
    }
}

/// Returns the live dots of one replica that the receiver has not seen.
fn unseen_dots(known: &ReplicaDigest, receiver: &CausalContext, id: ReplicaId) -> BTreeMap<u64, Bits> {
    let blocks = known.live.iter().map(|(&number, &bits)| {
        let seen = receiver.get(id).map_or_else(Bits::default, |seen| seen.mask(number));
        (number, bits & !seen)
    });
    sort::collect_map(blocks.filter(|(_, bits)| !bits.is_empty()))
}

impl<T: Crdt> Walk<T> {
    /// Lets up to 256 characters with consecutive dots count as one entry, as they do in version 6 of the format.
    #[doc(hidden)]
    #[must_use]
    pub fn in_runs(mut self) -> Self {
        self.plan.in_runs = T::HAS_RUNS;
        self
    }

    /// Retains the unsent entries that a merge of `delta` into `doc` will remove.
    ///
    /// Call this before every merge during the transfer. Otherwise a removed entry is never sent, and the receiver does
    /// not get the state from the start of the transfer.
    ///
    /// # Errors
    /// [`WalkOverflow`] if the limit of retained entries is exceeded. The caller must then drop the transfer.
    pub fn before_merge(&mut self, doc: &Doc<T>, delta: &Delta<T>) -> Result<(), WalkOverflow> {
        doc.for_each_block(&delta.dead, &mut |(_, replica), number, bits| {
            for bit in bits.iter() {
                self.retain(doc, Dot::new(replica.id, number * BLOCK + bit));
            }
        });
        if self.plan.retained_len > self.plan.max_retained { Err(WalkOverflow) } else { Ok(()) }
    }

    /// Begins set reconciliation of the dots that both replicas have seen, so that only differing blocks are sent.
    /// Returns the first requests for the receiver, at most `pieces` ranges.
    ///
    /// Without reconciliation, the transfer sends every dead dot that the receiver has seen. That is cheaper for up to
    /// `pieces / 2` runs, and the method then returns no requests. For `salt`, see [`Past`](super::Past).
    pub fn compare(&mut self, salt: u64, pieces: usize) -> Vec<Span> {
        let plan = &mut *self.plan;
        if plan.common.has_at_most(&plan.start, pieces / 2) {
            return Vec::new();
        }
        let dots = plan.common.dots.clone();
        let (comparison, requests) = Comparison::begin(dots, salt, &plan.start, pieces);
        plan.comparison = if requests.is_empty() { None } else { Some(comparison) };
        requests
    }

    /// Processes the receiver's responses to all previous requests, and returns the next requests.
    ///
    /// Each differing range is split into at most `pieces`, up to `most` ranges in total. A range that is not split is
    /// sent whole. An empty result ends the comparison.
    pub fn narrow(&mut self, answers: &[Span], pieces: usize, most: usize) -> Vec<Span> {
        let plan = &mut *self.plan;
        let Some(comparison) = &mut plan.comparison else { return Vec::new() };
        let requests = comparison.narrow(&plan.start, answers, pieces, most);
        if requests.is_empty() {
            plan.common.dots = comparison.different();
            plan.comparison = None;
        }
        requests
    }

    /// Returns whether the transfer is waiting for the receiver's response. Chunks that do not depend on the response
    /// can be sent meanwhile.
    #[must_use]
    pub fn is_comparing(&self) -> bool {
        self.plan.comparison.is_some()
    }

    /// Returns the next chunk, or `None` if there is nothing to send now. The transfer is then complete, unless it is
    /// waiting for a response ([`is_comparing`](Walk::is_comparing)).
    ///
    /// A chunk has at most `max_entries` entries or runs of dots, and `weigh` limits its entries to `max_weight`. There
    /// are two exceptions: the entries of one path are never split, and the last chunk has all runs of the dots that
    /// the receiver had seen. A chunk may be empty if all visited entries are invisible and therefore deferred.
    pub fn next_chunk(
        &mut self,
        doc: &Doc<T>,
        max_entries: usize,
        max_weight: usize,
        mut weigh: impl FnMut(&T::Entry) -> usize,
    ) -> Option<Delta<T>> {
        let max_entries = max_entries.max(1);
        let max_weight = max_weight.max(1);
        let unread = self.plan.next_unreadable((&doc.unreadable, &doc.ids), max_entries, max_weight);
        let mut entries = Vec::new();
        let mut visited = unread.len();
        let mut weight = 0usize;
        let mut originals = Vec::new();
        let mut expects_singles = true;
        while unread.is_empty() && visited < max_entries && weight < max_weight {
            let mut visit = |visible: Option<(Dot, T::Entry)>| {
                visited += 1;
                if let Some(entry) = visible {
                    weight += weigh(&entry.1);
                    entries.push(entry);
                }
                visited < max_entries && weight < max_weight
            };
            if !T::HAS_RUNS && expects_singles && self.take_singles(doc, &mut visit) {
                continue;
            }
            let Some((group, send_now)) = self.next_group(doc) else { break };
            // If most entries have siblings, the fast path would only repeat their lookups.
            expects_singles = group.len() == 1;
            visited += group.len().max(1);
            if !send_now {
                for (dot, _) in group.iter() {
                    self.plan.unsent[Phase::Hiding as usize].insert(*dot);
                }
                continue;
            }
            if doc.source().is_some() {
                self.plan.originals.extend(doc.originals_among(&group));
            }
            for entry in group {
                weight += weigh(&entry.1);
                if doc.source().is_some() {
                    weight += self.plan.take_originals(entry.0, runs::last_seq::<T>(&entry), &mut originals);
                }
                entries.push(entry);
            }
        }
        // Send removals only after all entries, so that no value disappears before its replacement arrives.
        let dead = if visited == 0 { self.plan.next_dead(max_entries)? } else { CausalContext::default() };
        sort::by_dot(&mut entries);
        sort::by_dot(&mut originals);
        Some(Delta::new(entries, dead).with_kept([unread, originals]))
    }

    /// Retains an unsent entry that is about to be removed, with its siblings.
    fn retain(&mut self, doc: &Doc<T>, dot: Dot) {
        let Some(phase) = self.plan.retain((&doc.unreadable, &doc.ids), dot) else { return };
        let group = self.take_group(doc, phase, dot);
        self.plan.retained_len += group.len();
        self.plan.originals.extend(doc.originals_among(&group));
        let phase = if self.is_visible(doc, &group) { Phase::Visible } else { Phase::Hiding };
        self.retained[phase as usize].push_back(group);
    }

    /// A fast path for [`next_group`](Self::next_group), which searches the bitmap and the index once for a whole block.
    ///
    /// Takes entries while they have no siblings and `visit` returns true. `visit` gets `None` for an invisible entry,
    /// which is deferred. Returns whether any entry was taken.
    fn take_singles(
        &mut self,
        doc: &Doc<T>,
        visit: &mut impl FnMut(Option<(Dot, T::Entry)>) -> bool,
    ) -> bool {
        if doc.source().is_some() || !self.retained[Phase::Visible as usize].is_empty() {
            return false;
        }
        let unsent = &self.plan.unsent[Phase::Visible as usize];
        let Some(first) = unsent.first() else { return false };
        let Some(position) = doc.ids.position(first.replica) else { return false };
        let Some(replica) = doc.index.replica(position) else { return false };
        let mut count = 0;
        for (seq, slot) in replica.slots(first.seq / BLOCK, unsent.block(first)) {
            let dot = LocalDot::new(position, seq);
            let mut is_single = true;
            doc.root.siblings(dot, slot, &mut |sibling| is_single &= sibling == dot);
            if !is_single {
                break;
            }
            count = seq - first.seq + 1;
            let entry = (Dot::new(first.replica, seq), doc.root.entry_at(doc.look(), dot, slot));
            let is_visible = T::shows_alone(&entry.1) || self.is_visible(doc, slice::from_ref(&entry));
            if !is_visible {
                self.plan.unsent[Phase::Hiding as usize].insert(entry.0);
            }
            if !visit(is_visible.then_some(entry)) {
                break;
            }
        }
        count > 0 && self.plan.unsent[Phase::Visible as usize].remove_run(first, count)
    }

    /// Returns the next entries of one path, and whether to send them now.
    fn next_group(&mut self, doc: &Doc<T>) -> Option<(Group<T::Entry>, bool)> {
        for phase in [Phase::Visible, Phase::Hiding] {
            if let Some(group) = self.retained[phase as usize].pop_front() {
                self.plan.retained_len -= group.len();
                return Some((group, true));
            }
            if let Some(dot) = self.plan.unsent[phase as usize].first() {
                let group = self.take_group(doc, phase, dot);
                let send_now = matches!(phase, Phase::Hiding) || self.is_visible(doc, &group);
                return Some((group, send_now));
            }
        }
        None
    }

    /// Takes the entry of a dot and the unsent entries of its path. They count as sent.
    #[inline(never)]
    fn take_group(&mut self, doc: &Doc<T>, phase: Phase, dot: Dot) -> Group<T::Entry> {
        let in_runs = self.plan.in_runs;
        let unsent = &mut self.plan.unsent[phase as usize];
        if T::HAS_RUNS
            && in_runs
            && let Some(run) = doc.run_from(dot, unsent.block(dot))
        {
            unsent.remove_run(dot, runs::span::<T>(&run));
            return Few::One(Some((dot, run)));
        }
        unsent.remove(dot);
        let mut group = Few::One(doc.entry(dot).map(|entry| (dot, entry)));
        for &sibling in doc.siblings(dot).iter() {
            if sibling != dot && unsent.remove(sibling) {
                group.extend(doc.entry(sibling).map(|entry| (sibling, entry)));
            }
        }
        group
    }

    /// Returns whether a view with only these entries shows anything.
    #[inline(never)]
    fn is_visible(&mut self, doc: &Doc<T>, group: &[(Dot, T::Entry)]) -> bool {
        // Fast path for sequence entries: the general test below would traverse the whole path.
        if let Some(positioned) = group.first().and_then(|(_, entry)| T::positioned(entry)) {
            return positioned.shows;
        }
        let Self { scratch_view, plan, .. } = self;
        let mut at = At::new(&doc.ids, &mut plan.unknown, ROOT);
        let mut slots = <Few<_>>::default();
        for (dot, entry) in group {
            let Some(position) = doc.ids.position(dot.replica) else { continue };
            let dot = LocalDot::new(position, dot.seq);
            slots.push((dot, scratch_view.take_in_copy(&mut at, dot, entry)));
        }
        let mut is_visible = !scratch_view.is_empty();
        if T::HAS_EXPIRY
            && let Some((_, slot)) = slots.first()
        {
            // An expiring key needs both a value and a deadline, so neither shows alone. Only removals must wait.
            let mut has_tombstone = false;
            scratch_view.tombstones(&mut |_| has_tombstone = true);
            scratch_view
                .lifetimes(*slot, &mut |lifetime| is_visible = !has_tombstone && !lifetime.is_removed());
        }
        // Go backwards, because views find the newest entries fastest.
        for (dot, slot) in slots.iter().rev() {
            scratch_view.take_out(&mut at, *dot, *slot);
        }
        is_visible
    }
}

impl Plan {
    fn new(
        start: Digest,
        (unread, ids): (&UnreadableStore, &Ids),
        receiver: &CausalContext,
        max_retained: usize,
    ) -> ColdBox<Self> {
        let mut plan = Self { max_retained, ..Self::default() };
        let mut unsent: DotBitmap =
            start.iter().map(|(id, known)| (*id, unseen_dots(known, receiver, *id))).collect();
        for dot in unread.iter().map(|(dot, _)| ids.dot(dot)) {
            if unsent.remove(dot) {
                plan.unreadable.insert(dot);
            }
        }
        let context = start.context();
        plan.unseen.dots = context.difference(receiver);
        plan.common.dots = context.intersection(receiver);
        ColdBox::new(Self { unsent: [unsent, DotBitmap::default()], start, ..plan })
    }

    /// Handles an unsent entry that is about to be removed. Retains an unreadable entry directly. For a readable one,
    /// returns its phase, and the caller retains it.
    fn retain(&mut self, (unread, ids): (&UnreadableStore, &Ids), dot: Dot) -> Option<Phase> {
        if self.retained_len > self.max_retained {
            return None;
        }
        if self.unreadable.remove(dot) {
            self.retained_unreadable.extend(unread.get_cloned(ids, dot));
            self.retained_len += 1;
        }
        [Phase::Visible, Phase::Hiding].into_iter().find(|phase| self.unsent[*phase as usize].contains(dot))
    }

    /// Returns up to `max_entries` unreadable entries, stopping once they reach `max_weight` bytes.
    fn next_unreadable(
        &mut self,
        (unread, ids): (&UnreadableStore, &Ids),
        max_entries: usize,
        max_weight: usize,
    ) -> RawEntries {
        let mut entries = Vec::new();
        let mut weight = 0;
        while entries.len() < max_entries && weight < max_weight {
            let Some((dot, kept)) = self.pop_unreadable(unread, ids) else { break };
            weight += kept.bytes.len();
            entries.push((dot, kept));
        }
        sort::by_dot(&mut entries);
        entries
    }

    /// Takes the next unreadable entry. Retained entries come first.
    fn pop_unreadable(&mut self, unread: &UnreadableStore, ids: &Ids) -> Option<(Dot, RawEntry)> {
        if let Some(entry) = self.retained_unreadable.pop() {
            self.retained_len -= 1;
            return Some(entry);
        }
        let dot = self.unreadable.first()?;
        self.unreadable.remove(dot);
        unread.get_cloned(ids, dot)
    }

    /// Moves the original bytes of a run of dots to `out`, and returns their total length.
    fn take_originals(&mut self, first: Dot, last: u64, out: &mut RawEntries) -> usize {
        let start = out.len();
        let dots = (first.seq..=last).map(|seq| Dot::new(first.replica, seq));
        out.extend(dots.filter_map(|dot| self.originals.remove_entry(&dot)));
        out[start..].iter().map(|(_, kept)| kept.bytes.len()).sum()
    }

    /// Returns the next runs of dots that were dead at the start.
    fn next_dead(&mut self, max_runs: usize) -> Option<CausalContext> {
        let mut dead = self.unseen.next(&self.start, max_runs);
        if dead.is_empty() && self.comparison.is_none() {
            dead = self.common.next(&self.start, MAX_REMOVAL_RUNS);
        }
        (!dead.is_empty()).then_some(dead)
    }
}

impl DeadCursor {
    /// Returns whether there are at most `max_runs` runs of dead dots.
    fn has_at_most(&self, start: &Digest, max_runs: usize) -> bool {
        let known = self.dots.iter().filter_map(|(id, dots)| Some((start.get(id)?, dots)));
        known.flat_map(|(known, dots)| known.dead_in(dots, 1)).nth(max_runs).is_none()
    }

    /// Returns up to `max_runs` of the next runs.
    pub(super) fn next(&mut self, start: &Digest, max_runs: usize) -> CausalContext {
        let mut dead = CausalContext::default();
        let mut remaining = max_runs;
        let from = self.last_sent.map_or(ReplicaId::from_u128(0), |(id, _)| id);
        for (id, dots) in self.dots.range(from..=ReplicaId::from_u128(u128::MAX)) {
            if remaining == 0 {
                break;
            }
            let next = match self.last_sent {
                Some((done, last)) if id == done => last.checked_add(1),
                _ => Some(1),
            };
            let Some((known, next)) = start.get(id).zip(next) else { continue };
            for (first, last) in known.dead_in(dots, next).take(remaining) {
                dead.insert_range(id, first, last);
                self.last_sent = Some((id, last));
                remaining -= 1;
            }
        }
        dead
    }
}

impl ReplicaDigest {
    /// Returns the runs of dots of `seen` from `next` on that are not live.
    fn dead_in<'a>(&'a self, seen: &'a Intervals, next: u64) -> impl Iterator<Item = (u64, u64)> + 'a {
        let runs = seen.overlapping(next, u64::MAX);
        runs.flat_map(move |(first, last)| self.dead_runs(first.max(next), last))
    }

    /// Returns the maximal ranges of `first..=last` without a live dot.
    fn dead_runs(&self, first: u64, last: u64) -> impl Iterator<Item = (u64, u64)> + '_ {
        let blocks = self.live.range(first / BLOCK..=last / BLOCK);
        // A node holds its lock during this search, so it must not visit each dot of a long live run.
        let live = blocks.flat_map(|(&number, bits)| {
            bits.runs().map(move |(from, to)| (number * BLOCK + from, number * BLOCK + to))
        });
        let live = live.filter(move |&(from, to)| first <= to && from <= last).map(Some);
        let mut next = first;
        live.chain([None]).filter_map(move |live| {
            let run = (next, live.map_or(last, |(from, _)| from - 1));
            let in_range = next <= last;
            next = live.map_or(u64::MAX, |(_, to)| to + 1);
            (in_range && run.0 <= run.1).then_some(run)
        })
    }
}

impl<T: Crdt> fmt::Debug for Walk<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let todo: usize = self.plan.unsent.iter().map(DotBitmap::len).sum();
        let kept: usize = self.retained.iter().map(VecDeque::len).sum();
        f.debug_struct("Walk").field("todo", &todo).field("kept", &kept).finish_non_exhaustive()
    }
}
