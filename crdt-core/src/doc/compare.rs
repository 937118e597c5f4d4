//! Range-based set reconciliation: finds the blocks in which two states differ by hashing ever smaller ranges.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use super::index::hash_block;
use super::{Digest, Doc};
use crate::clock::{BLOCK, Bits, CausalContext, Intervals};
use crate::dot::ReplicaId;
use crate::view::Crdt;

/// The common history of two replicas: the dots that both have seen, in a block order that both know.
///
/// Two states that have seen the same dots can differ only in which dots are live. A bitmap of `n` dots has `n / 8`
/// bytes, whereas finding `d` differences by range hashes takes about `150 * d` bytes. The number of messages grows
/// with the logarithm of `n / d`. (Meyer 2022, range-based set reconciliation. Here, the responder splits a differing
/// range at its own live blocks.)
///
/// The donor of a state transfer ([`Walk`](super::Walk)) begins with [`compare`](super::Walk::compare). Then the
/// receiver calls [`answer`](Past::answer) and the donor calls [`narrow`](super::Walk::narrow), until no requests
/// remain.
///
/// ```
/// use crdt_core::{Doc, OrSet, Past, Replica, ReplicaId};
///
/// let mut me = Replica::new(ReplicaId::from_u128(1));
/// let mut donor = Doc::<OrSet<u32>>::default();
/// let _ = donor.update(&mut me, |set| (0..100_000).for_each(|n| set.insert(n)));
/// let mut receiver = donor.clone();
/// let _ = donor.update(&mut me, |set| (7..10).for_each(|n| { set.remove(&n); }));
///
/// let context = receiver.context();
/// let mut walk = donor.walk(&context, 1_000);
/// let past = Past::new(context, 42); // the donor has seen all of it
/// let mut questions = walk.compare(42, 16);
/// while !questions.is_empty() {
///     questions = walk.narrow(&past.answer(&receiver, &questions, 16, 1_000), 16, 1_000);
/// }
/// while let Some(chunk) = walk.next_chunk(&donor, 10, usize::MAX, |_| 0) {
///     assert!(chunk.context().len() < 256, "of one block, not of all");
///     receiver.merge(chunk);
/// }
/// assert_eq!(receiver, donor);
/// ```
#[doc(alias = "set reconciliation")]
#[derive(Clone, Debug)]
pub struct Past {
    dots: CausalContext,
    /// The segments of consecutive blocks, in dot order.
    rows: Vec<Row>,
    /// The number of blocks in `rows`.
    len: u64,
    /// Segments that would raise the number of blocks above `u64::MAX`. No real replica has seen this many dots. These
    /// segments are not compared and count as different.
    beyond: Vec<Row>,
    /// The hash key, derived from the salt.
    key: [u8; 16],
}

/// A range of blocks of the [`Past`] in which two states may differ.
///
/// Spans are untrusted input from a peer. Each span is clamped to the existing blocks, and to the part after the
/// preceding spans in its list. Processing a list therefore visits each block at most once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The first block, counted from 0.
    pub first: u64,
    /// The number of blocks.
    pub blocks: u64,
    /// The sum of the hashes of the blocks in which the sender has a live dot.
    pub hash: u64,
}

/// Consecutive blocks of one replica.
#[derive(Clone, Copy, Debug)]
struct Row {
    id: ReplicaId,
    /// The numbers of its first and last block.
    first: u64,
    last: u64,
    /// The position of the first block among all blocks.
    at: u64,
}

/// A block with a live dot: its position among all blocks, and its hash.
type Hashed = (u64, u64);

/// A source of live dots.
pub(super) trait Live {
    /// Calls `visit` with the number and the live dots of each non-empty block of `id` in the range, ascending.
    fn live(&self, id: ReplicaId, blocks: RangeInclusive<u64>, each: &mut dyn FnMut(u64, Bits));
}

impl Live for Digest {
    fn live(&self, id: ReplicaId, blocks: RangeInclusive<u64>, each: &mut dyn FnMut(u64, Bits)) {
        let Some(known) = self.get(id) else { return };
        for (&number, &bits) in known.live.range(blocks) {
            each(number, bits);
        }
    }
}

impl<T: Crdt> Live for Doc<T> {
    fn live(&self, id: ReplicaId, blocks: RangeInclusive<u64>, each: &mut dyn FnMut(u64, Bits)) {
        let Some(replica) = self.replica_index(id) else { return };
        let first = blocks.start() * BLOCK;
        let last = blocks.end() * BLOCK + (BLOCK - 1);
        replica.for_each_block(first, last, &mut |base, bits| each(base / BLOCK, bits));
    }
}

/// The dots that are live in either of two sources.
pub(super) struct Union<'a>(pub(super) [&'a dyn Live; 2]);

impl Live for Union<'_> {
    fn live(&self, id: ReplicaId, blocks: RangeInclusive<u64>, each: &mut dyn FnMut(u64, Bits)) {
        let mut union = BTreeMap::<u64, Bits>::new();
        for source in self.0 {
            source.live(id, blocks.clone(), &mut |number, bits| {
                let block = union.entry(number).or_default();
                *block = *block | bits;
            });
        }
        for (number, bits) in union {
            each(number, bits);
        }
    }
}

impl Past {
    /// Creates the comparison from the dots that both replicas have seen. Both replicas must pass the same
    /// dots and the same `salt`.
    ///
    /// Use a new salt for each comparison. About once in 2⁵⁰ comparisons, two equal hashes hide a difference.
    /// The next comparison then finds it.
    #[must_use]
    pub fn new(dots: CausalContext, salt: u64) -> Self {
        let mut key = [0; 16];
        key[..8].copy_from_slice(&salt.to_le_bytes());
        let mut rows = Vec::new();
        let mut beyond = Vec::new();
        let mut len = 0u64;
        for mut row in rows_of(&dots) {
            match len.checked_add(row.last - row.first + 1) {
                Some(sum) => {
                    row.at = len;
                    len = sum;
                    rows.push(row);
                }
                None => beyond.push(row),
            }
        }
        Self { dots, rows, len, beyond, key }
    }

    /// Returns the receiver's response to the donor's requests: the ranges that differ, split into smaller ones.
    ///
    /// Each range is split into at most `pieces`, at live blocks of this state. A range without local live blocks is
    /// omitted, because no removal can be missing in it. Beyond `most` ranges in total, ranges are no longer split. The
    /// response therefore has at most `most` more ranges than `questions`.
    pub fn answer<T: Crdt>(&self, doc: &Doc<T>, questions: &[Span], pieces: usize, most: usize) -> Vec<Span> {
        self.answer_of(doc, questions, pieces, most)
    }

    /// Implements `answer` for any source of live dots.
    pub(super) fn answer_of(
        &self,
        live: &dyn Live,
        questions: &[Span],
        pieces: usize,
        most: usize,
    ) -> Vec<Span> {
        let mut answers = Vec::new();
        for question in apart(questions) {
            let live = self.hashed(live, &question);
            if sum(&live) != question.hash && !live.is_empty() {
                let pieces = if answers.len().saturating_add(pieces) > most { 1 } else { pieces };
                answers.extend(live.chunks(live.len().div_ceil(pieces.max(1))).map(tight));
            }
        }
        answers
    }

    /// Returns the hash of each block in `span` that has a live dot.
    fn hashed(&self, of: &dyn Live, span: &Span) -> Vec<Hashed> {
        let first = span.first;
        let end = span.first.saturating_add(span.blocks).min(self.len);
        let mut hashed = Vec::new();
        for row in self.rows_in(first, end) {
            let Some(seen) = self.dots.get(row.id) else { continue };
            of.live(row.id, row.blocks_in(first, end), &mut |number, bits| {
                let bits = bits & seen.mask(number);
                if !bits.is_empty() {
                    // Half of the hash is enough, because the next comparison repairs a miss.
                    let hash = hash_block(&self.key, row.id, number, bits) as u64;
                    hashed.push((row.at + (number - row.first), hash));
                }
            });
        }
        hashed
    }

    /// Returns the segments that have a block in `first..end`.
    fn rows_in(&self, first: u64, end: u64) -> impl Iterator<Item = &Row> {
        let from = self.rows.partition_point(|row| row.at <= first).saturating_sub(1);
        self.rows[from..].iter().take_while(move |row| row.at < end).filter(move |_| first < end)
    }

    fn whole(&self) -> Span {
        Span { first: 0, blocks: self.len, hash: 0 }
    }

    /// Returns the dots of these ranges.
    fn dots_of(&self, spans: &[Span]) -> CausalContext {
        let mut blocks = CausalContext::default();
        for span in spans {
            let first = span.first;
            let end = span.first.saturating_add(span.blocks).min(self.len);
            let rows = self.rows_in(first, end);
            blocks.extend(rows.map(|row| row.dots(row.blocks_in(first, end))));
        }
        blocks.extend(self.beyond.iter().map(|row| row.dots(row.first..=row.last)));
        blocks.intersection(&self.dots)
    }
}

impl Row {
    /// Returns the numbers of the segment's blocks at positions in `first..end`. There must be at least one.
    fn blocks_in(&self, first: u64, end: u64) -> RangeInclusive<u64> {
        let from = self.first + first.saturating_sub(self.at);
        let to = self.first.saturating_add(end - 1 - self.at);
        from..=to.min(self.last)
    }

    fn dots(&self, blocks: RangeInclusive<u64>) -> (ReplicaId, Intervals) {
        let mut dots = Intervals::default();
        dots.insert_range(blocks.start() * BLOCK, blocks.end() * BLOCK + (BLOCK - 1));
        (self.id, dots)
    }
}

/// Groups the blocks of these dots into segments. Each block occurs once, even if several runs share it.
fn rows_of(dots: &CausalContext) -> Vec<Row> {
    let mut rows = Vec::<Row>::new();
    for (id, seen) in dots.iter() {
        for (first, last) in seen.iter().map(|(first, last)| (first / BLOCK, last / BLOCK)) {
            match rows.last_mut() {
                Some(row) if row.id == id && first <= row.last + 1 => row.last = last,
                _ => rows.push(Row { id, first, last, at: 0 }),
            }
        }
    }
    rows
}

/// Makes the spans disjoint by trimming each one to start after the previous span.
fn apart(spans: &[Span]) -> impl Iterator<Item = Span> + '_ {
    spans.iter().scan(0, |end, span| {
        let first = span.first.max(*end);
        *end = span.first.saturating_add(span.blocks).max(first);
        Some(Span { first, blocks: *end - first, hash: span.hash })
    })
}

fn sum(live: &[Hashed]) -> u64 {
    live.iter().fold(0, |sum, (_, hash)| sum.wrapping_add(*hash))
}

/// Returns the range from the first of these blocks to the last.
fn tight(live: &[Hashed]) -> Span {
    let first = live.first().map_or(0, |(at, _)| *at);
    let last = live.last().map_or(0, |(at, _)| *at);
    Span { first, blocks: last - first + 1, hash: sum(live) }
}

/// The donor's side of the comparison, with the differing ranges found so far.
#[derive(Clone, Debug)]
pub(super) struct Comparison {
    past: Past,
    different: Vec<Span>,
}

impl Comparison {
    /// Begins the comparison with the state that `start` describes, and returns the first requests.
    pub(super) fn begin(dots: CausalContext, salt: u64, start: &Digest, pieces: usize) -> (Self, Vec<Span>) {
        let mut comparison = Self { past: Past::new(dots, salt), different: Vec::new() };
        let whole = comparison.past.whole();
        let live = comparison.past.hashed(start, &whole);
        let questions = comparison.divide(whole, &live, pieces);
        (comparison, questions)
    }

    /// Processes the receiver's responses and returns the next requests.
    pub(super) fn narrow(
        &mut self,
        start: &Digest,
        answers: &[Span],
        pieces: usize,
        most: usize,
    ) -> Vec<Span> {
        let mut questions = Vec::new();
        for answer in apart(answers) {
            let live = self.past.hashed(start, &answer);
            if sum(&live) != answer.hash {
                let pieces = if questions.len().saturating_add(pieces) > most { 1 } else { pieces };
                questions.extend(self.divide(answer, &live, pieces));
            }
        }
        questions
    }

    /// Returns the dots of the blocks that differ.
    pub(super) fn different(&self) -> CausalContext {
        self.past.dots_of(&self.different)
    }

    /// Splits a differing range into spans that cover it completely, including the gaps between the locally live
    /// blocks. The peer may have live dots in those gaps. A range that cannot be split is recorded as different.
    fn divide(&mut self, span: Span, live: &[Hashed], pieces: usize) -> Vec<Span> {
        if live.len() <= 1 || pieces <= 1 {
            self.different.push(span);
            return Vec::new();
        }
        let mut chunks = live.chunks(live.len().div_ceil(pieces)).peekable();
        let mut first = span.first;
        let end = span.first.saturating_add(span.blocks);
        let mut questions = Vec::new();
        while let Some(chunk) = chunks.next() {
            let next = chunks.peek().and_then(|next| next.first()).map_or(end, |(at, _)| *at);
            questions.push(Span { first, blocks: next - first, hash: sum(chunk) });
            first = next;
        }
        questions
    }
}
