//! The encoding of the pieces (runs of elements) of one text or list, for versions 4 and 6.
//!
//! ```text
//! pieces    how many there are, then each one:
//!   way     branches that end * 4 + branches that begin; if 3 or more begin, 3, then how many more
//!   links   for each branch that begins: owner * 8 + (rank is not 0) * 4 + kind, then what these announce
//!   writer  only if two replicas of the document have the same tag
//!   key     of the first character
//!   length  minus one
//! surplus   how many bytes of the characters are beyond one for each
//! text      all characters in UTF-8
//! ```
//! An owner is encoded as the index of its id. If the envelope lacks that id, the index equals the number of ids, and a
//! 4-byte tag follows. `kind` is the anchor of the branch: 0 after the last key of its parent, 1 at the end of its
//! parent, 2 at the start of its parent, 3 after another key, which follows as the difference from the last one. The
//! rank comes last. Differences and ranks are zigzag-encoded. Until a branch has a character, its last key is the last
//! sequence number of its owner.
//!
//! If the branch has a last key, the key is the difference from it. Otherwise it is the difference from the last
//! number of the writer, in zigzag, times two, plus one if the key is negative.
//!
//! Encoder and decoder keep a stack of the branches from the root to the current piece. The `way` field encodes only
//! the change of that stack: popping one branch and pushing two gives 1 * 4 + 2 = 6.

use alloc::vec::Vec;

use super::{DecodeError, Reader, Writer};
use crate::dot::{Dot, ReplicaId};
use crate::few::Few;
use crate::sequence::{
    Branches, Builder, END, Link, Nodes, Piece, ROOT, START, Sequence, Writer as Author, tag_of,
};
use crate::sort;
use crate::view::runs::byte_offset;

/// The replicas of a document, sorted by id. Encoded texts refer to them by index.
pub(super) struct ReplicaTable {
    pub(super) ids: Vec<ReplicaId>,
    /// The tag and the index of each replica, sorted by tag.
    tags: Vec<(u32, u32)>,
    /// Whether two replicas have the same tag. Each piece then names its writer.
    has_tag_collision: bool,
    /// The sequence number of each replica's most recent character, as the base for delta encoding.
    last_seqs: Vec<u64>,
}

impl ReplicaTable {
    pub(super) fn new(ids: Vec<ReplicaId>) -> Self {
        let mut tags: Vec<_> = ids.iter().map(|id| tag_of(*id)).zip(0u32..).collect();
        sort::ascending(&mut tags);
        let has_tag_collision = tags.windows(2).any(|pair| pair[0].0 == pair[1].0);
        let last_seqs = alloc::vec![0; ids.len()];
        Self { ids, tags, has_tag_collision, last_seqs }
    }

    /// Returns the index of the first replica with this tag.
    fn index_of_tag(&self, tag: u32) -> Option<usize> {
        let at = self.tags.partition_point(|(other, _)| *other < tag);
        self.tags.get(at).filter(|(other, _)| *other == tag).map(|(_, index)| *index as usize)
    }
}

/// One level of the branch stack, which leads from the root to the current piece.
pub(super) struct Level {
    pub(super) branch: u32,
    /// The index of the branch's owner, or the number of ids if the owner is not listed.
    owner: usize,
    /// The key of the last element so far.
    last: Option<i64>,
}

impl Level {
    /// Returns the level of a branch whose owner has this tag, before its first element.
    pub(super) fn new(branch: u32, tag: u32, writers: &ReplicaTable) -> Self {
        Self { branch, owner: writers.index_of_tag(tag).unwrap_or(writers.ids.len()), last: None }
    }

    fn last_key(&self, writers: &ReplicaTable) -> i64 {
        self.last.unwrap_or_else(|| writers.last_seqs.get(self.owner).map_or(0, |last| *last as i64))
    }

    /// Makes the last key of a piece the base for later differences. The encoder and the decoder must both
    /// call it after each piece, or they disagree on the keys that follow.
    pub(super) fn advance(&mut self, piece: &Piece, writer: usize, writers: &mut ReplicaTable) {
        let last = piece.end() - 1;
        self.last = Some(last);
        writers.last_seqs[writer] = last.unsigned_abs();
    }
}

/// Writes a text in version 4.
pub(super) fn encode(sequence: &Sequence, writers: &mut ReplicaTable, out: &mut Writer) {
    let nodes = sequence.nodes();
    let mut pieces: Vec<Piece> = Vec::new();
    for piece in sequence.order.pieces() {
        match pieces.last_mut() {
            // Rejoin pieces that a leaf boundary splits in memory. The bytes must not depend on that layout,
            // and `check_order` rejects such a split.
            Some(last) if last.joins(&piece) => last.len += piece.len,
            _ => pieces.push(piece),
        }
    }
    out.number(pieces.len() as u64);
    let mut stack = Vec::new();
    for piece in &pieces {
        encode_start(nodes, piece, &mut stack, writers, out);
        out.number(piece.len - 1);
    }
    let bytes: usize = sequence.order.text_from(0).map(str::len).sum();
    out.number((bytes - sequence.order.len()) as u64);
    for part in sequence.order.text_from(0) {
        out.raw(part.as_bytes());
    }
}

/// Writes a piece up to and including its key. On entry, `stack` holds the branches that lead to the previous piece.
pub(super) fn encode_start(
    nodes: Nodes<'_>,
    piece: &Piece,
    stack: &mut Vec<Level>,
    writers: &mut ReplicaTable,
    out: &mut Writer,
) {
    // Climb towards the root until a branch is already on the stack.
    let mut ancestor = nodes.main(piece.branch);
    let mut pushed = <Few<_>>::default();
    while ancestor != ROOT
        && stack.get(nodes.depth(ancestor) as usize - 1).is_none_or(|level| level.branch != ancestor)
    {
        pushed.push(ancestor);
        ancestor = nodes.link(ancestor).parent;
    }
    let kept_depth = nodes.depth(ancestor) as usize;
    out.number((stack.len() - kept_depth) as u64 * 4 + pushed.len().min(3) as u64);
    if pushed.len() >= 3 {
        out.number(pushed.len() as u64 - 3);
    }
    stack.truncate(kept_depth);
    for &branch in pushed.iter().rev() {
        let owner = encode_link(nodes.link(branch), stack.last(), writers, out);
        stack.push(Level { branch, owner, last: None });
    }
    let id = nodes.get(piece.branch).writer.map(|writer| writer.id);
    let writer = id.and_then(|id| writers.ids.binary_search(&id).ok());
    let writer = writer.expect("the writer of a live element is among the ids");
    if writers.has_tag_collision {
        out.number(writer as u64);
    }
    let level = stack.last_mut().expect("elements are on a branch");
    match level.last {
        Some(last) => out.number(piece.key.wrapping_sub(last) as u64),
        None => {
            let offset = piece.key.unsigned_abs() as i64 - writers.last_seqs[writer] as i64;
            out.number(u128::from(zigzag(offset)) * 2 + u128::from(piece.key < 0));
        }
    }
    level.advance(piece, writer, writers);
}

/// Writes the link from a branch to its parent, and returns the index of the branch's owner.
fn encode_link(link: Link, parent: Option<&Level>, writers: &ReplicaTable, out: &mut Writer) -> usize {
    let last = parent.map_or(0, |parent| parent.last_key(writers));
    let kind = match link.after {
        after if after == last => 0,
        END => 1,
        START => 2,
        _ => 3u64,
    };
    let owner = writers.index_of_tag(link.owner).unwrap_or(writers.ids.len());
    out.number(owner as u64 * 8 + u64::from(link.rank != 0) * 4 + kind);
    if owner == writers.ids.len() {
        out.raw(&link.owner.to_be_bytes());
    }
    if kind == 3 {
        out.number(zigzag(link.after.wrapping_sub(last)));
    }
    if link.rank != 0 {
        out.number(zigzag(link.rank.into()));
    }
    owner
}

/// A decoded text, with its pieces and its characters.
pub(super) struct DecodedText<'a> {
    pub(super) sequence: Sequence,
    pub(super) pieces: Vec<Piece>,
    pub(super) text: &'a str,
}

/// Reads a text. Its branches name writers by their position in `writers`.
pub(super) fn decode<'a>(
    input: &mut Reader<'a>,
    writers: &mut ReplicaTable,
) -> Result<DecodedText<'a>, DecodeError> {
    let mut branches = Branches::EMPTY;
    let mut stack = Vec::<Level>::new();
    let mut pieces = Vec::<Piece>::new();
    let mut characters = 0usize;
    for _ in 0..input.count()? {
        let (kept_depth, push_count) = decode_stack_change(input, stack.len())?;
        let popped = stack.get(kept_depth).map(|level| level.branch);
        for level in stack.drain(kept_depth..) {
            branches.release(level.branch);
        }
        for _ in 0..push_count {
            let (link, level) = decode_link(input, stack.last(), writers)?;
            let branch = branches.intern(None, link, None);
            if Some(branch) == popped && stack.len() == kept_depth {
                return Err(malformed("a branch does not end and begin again at once"));
            }
            stack.push(Level { branch, ..level });
        }
        let level = stack.last_mut().ok_or(malformed("elements are on a branch"))?;
        let link = branches.nodes().link(level.branch);
        let (writer, key) = decode_key(input, level, link.owner, writers)?;
        let piece = validated_piece(key, input.number()?)?;
        // Each character takes at least one byte after the pieces, so a forged length is rejected early.
        characters = characters.checked_add(piece.len as usize).ok_or(DecodeError::Truncated)?;
        if characters > input.len() {
            return Err(DecodeError::Truncated);
        }
        let author = Author { index: writer as u32, id: writers.ids[writer] };
        let piece = Piece { branch: branches.intern(None, link, Some(author)), ..piece };
        branches.retain_many(piece.branch, piece.len - 1);
        if let Some(last) = pieces.last() {
            check_order(branches.nodes(), last, &piece)?;
        }
        level.advance(&piece, writer, writers);
        pieces.push(piece);
    }
    for level in stack.drain(..) {
        branches.release(level.branch);
    }
    let text = decode_text(input, characters)?;
    let mut order = Builder::new();
    let mut rest = text;
    for piece in &pieces {
        let (part, after) = rest.split_at(byte_offset(rest, piece.len.into()));
        order.push(*piece, part);
        rest = after;
    }
    Ok(DecodedText { sequence: Sequence::new(branches, order.finish()), pieces, text })
}

/// Reads a change of the branch stack. Returns the depth that is kept, and the number of branches to push.
pub(super) fn decode_stack_change(input: &mut Reader<'_>, depth: usize) -> Result<(usize, u64), DecodeError> {
    let header = input.number()?;
    let kept_depth = usize::try_from(header >> 2).ok().and_then(|pops| depth.checked_sub(pops));
    let kept_depth = kept_depth.ok_or(malformed("a branch ends only once"))?;
    let more = if header & 3 == 3 { input.number()? } else { 0 };
    Ok((kept_depth, more.saturating_add(header & 3)))
}

/// Reads the link from a branch to its parent. The caller must set `branch` in the returned level.
pub(super) fn decode_link(
    input: &mut Reader<'_>,
    parent: Option<&Level>,
    writers: &ReplicaTable,
) -> Result<(Link, Level), DecodeError> {
    let header = input.number()?;
    let owner = usize::try_from(header >> 3).ok().filter(|owner| *owner <= writers.ids.len());
    let owner = owner.ok_or(malformed("the owner of a branch is in the list of ids"))?;
    let tag = match writers.ids.get(owner) {
        Some(id) => tag_of(*id),
        None => u32::from_be_bytes(input.array()?),
    };
    if writers.index_of_tag(tag).unwrap_or(writers.ids.len()) != owner || tag == 0 {
        return Err(malformed("the owner of a branch is given by its position, if the list of ids has it"));
    }
    let last = parent.map_or(0, |parent| parent.last_key(writers));
    let after = match header & 3 {
        0 => last,
        1 => END,
        2 => START,
        _ => last.wrapping_add(from_zigzag(input.number()?)),
    };
    let is_inside = after.unsigned_abs() <= Dot::MAX_SEQ && (header & 3 == 0 || after != last);
    if !is_inside && !matches!(header & 3, 1 | 2) {
        return Err(malformed("a branch stands after a key of its parent, or at an end of it"));
    }
    let rank = if header & 4 == 0 { 0 } else { from_zigzag(input.number()?) };
    let rank = i32::try_from(rank).ok().filter(|rank| (*rank != 0) == (header & 4 != 0));
    let rank = rank.ok_or(malformed("a rank has at most 32 bits"))?;
    let link = Link { parent: parent.map_or(ROOT, |parent| parent.branch), after, rank, owner: tag };
    Ok((link, Level { branch: ROOT, owner, last: None }))
}

const INVALID_KEY: DecodeError = malformed("a key is a sequence number, or its negative");

/// Reads the writer's index and the first key of a piece. `tag` is the tag of the branch's owner.
pub(super) fn decode_key(
    input: &mut Reader<'_>,
    level: &Level,
    tag: u32,
    writers: &ReplicaTable,
) -> Result<(usize, i64), DecodeError> {
    let writer =
        if writers.has_tag_collision { usize::try_from(input.number()?).ok() } else { Some(level.owner) };
    let writer = writer.filter(|at| writers.ids.get(*at).is_some_and(|id| tag_of(*id) == tag));
    let writer = writer.ok_or(malformed("the writer on a branch has the tag of its owner"))?;
    let key = match level.last {
        Some(last) => Some(last.wrapping_add(input.number()? as i64)),
        None => {
            let number = input.wide()?;
            let from = u64::try_from(number >> 1).map(from_zigzag).ok();
            let seq = from
                .and_then(|from| (writers.last_seqs[writer] as i64).checked_add(from))
                .filter(|seq| *seq > 0);
            seq.map(|seq| if number & 1 == 1 { -seq } else { seq })
        }
    };
    Ok((writer, key.filter(|key| is_valid_key(*key)).ok_or(INVALID_KEY)?))
}

/// Returns the piece of `extra_len + 1` elements that starts at `key`. All its keys must be in range and have the same
/// sign.
pub(super) fn validated_piece(key: i64, extra_len: u64) -> Result<Piece, DecodeError> {
    let len = extra_len.checked_add(1).and_then(|len| u32::try_from(len).ok());
    let piece = Piece { key, branch: ROOT, len: len.ok_or(DecodeError::Truncated)? };
    let end = piece.end() - 1;
    if is_valid_key(end) && (end < 0) == (key < 0) { Ok(piece) } else { Err(INVALID_KEY) }
}

fn is_valid_key(key: i64) -> bool {
    (1..=Dot::MAX_SEQ).contains(&key.unsigned_abs())
}

/// Checks that pieces are maximal and strictly ascending. `decode` builds the text without sorting, so
/// another order would diverge from a replica that merged the same characters one by one.
fn check_order(nodes: Nodes<'_>, last: &Piece, next: &Piece) -> Result<(), DecodeError> {
    if last.joins(next) {
        return Err(malformed("characters with consecutive keys are in one piece"));
    }
    let is_after = nodes.compare(last.at(last.len - 1), next.at(0)).is_lt();
    if is_after { Ok(()) } else { Err(malformed("the pieces of a text are in the order of the text")) }
}

/// Reads the characters of a text.
pub(super) fn decode_text<'a>(input: &mut Reader<'a>, characters: usize) -> Result<&'a str, DecodeError> {
    let surplus = usize::try_from(input.number()?).ok();
    let bytes = surplus.and_then(|surplus| surplus.checked_add(characters)).ok_or(DecodeError::Truncated)?;
    let text = str::from_utf8(input.raw(bytes)?).map_err(|_| malformed("text is UTF-8"))?;
    if text.chars().count() == characters && characters > 0 {
        Ok(text)
    } else {
        Err(malformed("every element has one character"))
    }
}

pub(super) fn zigzag(number: i64) -> u64 {
    (number << 1 ^ number >> 63) as u64
}

pub(super) fn from_zigzag(number: u64) -> i64 {
    (number >> 1) as i64 ^ -((number & 1) as i64)
}

const fn malformed(rule: &'static str) -> DecodeError {
    DecodeError::Malformed { rule }
}
