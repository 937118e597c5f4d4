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
    rows: Vec<Segment>,
    /// The number of blocks in `rows`.
    len: u64,
    /// Segments that would raise the number of blocks above `u64::MAX`. No real replica has seen this many dots. These
    /// segments are not compared and count as different.
    beyond: Vec<Segment>,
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
struct Segment {
    id: ReplicaId,
    /// The numbers of its first and last block.
    first: u64,
    last: u64,
    /// The position of the first block among all blocks.
    at: u64,
}

/// A block with a live dot: its position among all blocks, and its hash.
type BlockHash = (u64, u64);

/// A source of live dots.
pub(super) trait LiveDots {
    /// Calls `visit` with the number and the live dots of each non-empty block of `id` in the range, ascending.
    fn for_each_live(&self, id: ReplicaId, blocks: RangeInclusive<u64>, visit: &mut dyn FnMut(u64, Bits));
}

impl LiveDots for Digest {
    fn for_each_live(&self, id: ReplicaId, blocks: RangeInclusive<u64>, visit: &mut dyn FnMut(u64, Bits)) {
        let Some(known) = self.get(id) else { return };
        for (&number, &bits) in known.live.range(blocks) {
            visit(number, bits);
        }
    }
}

impl<T: Crdt> LiveDots for Doc<T> {
    fn for_each_live(&self, id: ReplicaId, blocks: RangeInclusive<u64>, visit: &mut dyn FnMut(u64, Bits)) {
        let Some(replica) = self.replica_index(id) else { return };
        let first = blocks.start() * BLOCK;
        let last = blocks.end() * BLOCK + (BLOCK - 1);
        replica.for_each_block(first, last, &mut |base, bits| visit(base / BLOCK, bits));
    }
}

/// The dots that are live in either of two sources.
pub(super) struct Union<'a>(pub(super) [&'a dyn LiveDots; 2]);

impl LiveDots for Union<'_> {
    fn for_each_live(&self, id: ReplicaId, blocks: RangeInclusive<u64>, visit: &mut dyn FnMut(u64, Bits)) {
        let mut union = BTreeMap::<u64, Bits>::new();
        for source in self.0 {
            source.for_each_live(id, blocks.clone(), &mut |number, bits| {
                let block = union.entry(number).or_default();
                *block = *block | bits;
            });
        }
        for (number, bits) in union {
            visit(number, bits);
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
        for mut segment in segments_of(&dots) {
            match len.checked_add(segment.last - segment.first + 1) {
                Some(sum) => {
                    segment.at = len;
                    len = sum;
                    rows.push(segment);
                }
                None => beyond.push(segment),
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
        self.respond(doc, questions, pieces, most)
    }

    /// Implements `answer` for any source of live dots.
    pub(super) fn respond(
        &self,
        live: &dyn LiveDots,
        requests: &[Span],
        pieces: usize,
        max_spans: usize,
    ) -> Vec<Span> {
        let mut responses = Vec::new();
        for request in disjoint(requests) {
            let live = self.block_hashes(live, &request);
            if sum_hashes(&live) != request.hash && !live.is_empty() {
                let pieces = if responses.len().saturating_add(pieces) > max_spans { 1 } else { pieces };
                responses.extend(live.chunks(live.len().div_ceil(pieces.max(1))).map(covering_span));
            }
        }
        responses
    }

    /// Returns the hash of each block in `span` that has a live dot.
    fn block_hashes(&self, source: &dyn LiveDots, span: &Span) -> Vec<BlockHash> {
        let first = span.first;
        let end = span.first.saturating_add(span.blocks).min(self.len);
        let mut hashes = Vec::new();
        for segment in self.segments_in(first, end) {
            let Some(seen) = self.dots.get(segment.id) else { continue };
            source.for_each_live(segment.id, segment.blocks_in(first, end), &mut |number, bits| {
                let bits = bits & seen.mask(number);
                if !bits.is_empty() {
                    // Half of the hash is enough, because the next comparison repairs a miss.
                    let hash = hash_block(&self.key, segment.id, number, bits) as u64;
                    hashes.push((segment.at + (number - segment.first), hash));
                }
            });
        }
        hashes
    }

    /// Returns the segments that have a block in `first..end`.
    fn segments_in(&self, first: u64, end: u64) -> impl Iterator<Item = &Segment> {
        let from = self.rows.partition_point(|segment| segment.at <= first).saturating_sub(1);
        self.rows[from..].iter().take_while(move |segment| segment.at < end).filter(move |_| first < end)
    }

    fn full_span(&self) -> Span {
        Span { first: 0, blocks: self.len, hash: 0 }
    }

    /// Returns the dots of these ranges.
    fn dots_of(&self, spans: &[Span]) -> CausalContext {
        let mut blocks = CausalContext::default();
        for span in spans {
            let first = span.first;
            let end = span.first.saturating_add(span.blocks).min(self.len);
            let segments = self.segments_in(first, end);
            blocks.extend(segments.map(|segment| segment.dots(segment.blocks_in(first, end))));
        }
        blocks.extend(self.beyond.iter().map(|segment| segment.dots(segment.first..=segment.last)));
        blocks.intersection(&self.dots)
    }
}

impl Segment {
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
fn segments_of(dots: &CausalContext) -> Vec<Segment> {
    let mut segments = Vec::<Segment>::new();
    for (id, seen) in dots.iter() {
        for (first, last) in seen.iter().map(|(first, last)| (first / BLOCK, last / BLOCK)) {
            match segments.last_mut() {
                Some(segment) if segment.id == id && first <= segment.last + 1 => segment.last = last,
                _ => segments.push(Segment { id, first, last, at: 0 }),
            }
        }
    }
    segments
}

/// Makes the spans disjoint by trimming each one to start after the previous span.
fn disjoint(spans: &[Span]) -> impl Iterator<Item = Span> + '_ {
    spans.iter().scan(0, |end, span| {
        let first = span.first.max(*end);
        *end = span.first.saturating_add(span.blocks).max(first);
        Some(Span { first, blocks: *end - first, hash: span.hash })
    })
}

fn sum_hashes(live: &[BlockHash]) -> u64 {
    live.iter().fold(0, |sum, (_, hash)| sum.wrapping_add(*hash))
}

/// Returns the range from the first of these blocks to the last.
fn covering_span(live: &[BlockHash]) -> Span {
    let first = live.first().map_or(0, |(at, _)| *at);
    let last = live.last().map_or(0, |(at, _)| *at);
    Span { first, blocks: last - first + 1, hash: sum_hashes(live) }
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
        let whole = comparison.past.full_span();
        let live = comparison.past.block_hashes(start, &whole);
        let requests = comparison.split(whole, &live, pieces);
        (comparison, requests)
    }

    /// Processes the receiver's responses and returns the next requests.
    pub(super) fn narrow(
        &mut self,
        start: &Digest,
        responses: &[Span],
        pieces: usize,
        max_spans: usize,
    ) -> Vec<Span> {
        let mut requests = Vec::new();
        for response in disjoint(responses) {
            let live = self.past.block_hashes(start, &response);
            if sum_hashes(&live) != response.hash {
                let pieces = if requests.len().saturating_add(pieces) > max_spans { 1 } else { pieces };
                requests.extend(self.split(response, &live, pieces));
            }
        }
        requests
    }

    /// Returns the dots of the blocks that differ.
    pub(super) fn different(&self) -> CausalContext {
        self.past.dots_of(&self.different)
    }

    /// Splits a differing range into spans that cover it completely, including the gaps between the locally live
    /// blocks. The peer may have live dots in those gaps. A range that cannot be split is recorded as different.
    fn split(&mut self, span: Span, live: &[BlockHash], pieces: usize) -> Vec<Span> {
        if live.len() <= 1 || pieces <= 1 {
            self.different.push(span);
            return Vec::new();
        }
        let mut chunks = live.chunks(live.len().div_ceil(pieces)).peekable();
        let mut first = span.first;
        let end = span.first.saturating_add(span.blocks);
        let mut requests = Vec::new();
        while let Some(chunk) = chunks.next() {
            let next = chunks.peek().and_then(|next| next.first()).map_or(end, |(at, _)| *at);
            requests.push(Span { first, blocks: next - first, hash: sum_hashes(chunk) });
            first = next;
        }
        requests
    }
}
