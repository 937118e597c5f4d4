//! Positions for the elements that an undo removes or restores.
//!
//! A restored element sorts directly after its old position, and before each later position that an undo may still
//! restore (I41). For example, a user removes "b" and then "a" from "ab". The first undo must put the new "a" before
//! the old position of "b". Otherwise the second undo would produce "ba".

use alloc::vec::Vec;
use core::ops::Range;

use super::{BASE, Draft, Inserted, View};
use crate::dot::Dot;
use crate::sequence::between::{Insertion, NewElements, Target};
use crate::sequence::branches::{Link, LocalPosition, Nodes, Piece, Side};
use crate::sequence::copies::{COPY_RANK, MAX_COPY_DEPTH};
use crate::sequence::order::Neighbours;
use crate::sequence::path::tag_of;
use crate::sequence::{Element, Restored, Sequence};
use crate::sort;
use crate::view::Tx;

/// Contiguous removed elements, which are restored together. They are one piece, unless they are too deep for a copy.
pub(crate) struct RemovedSpan {
    /// Their indices in the sequence of removed elements.
    pub(crate) range: Range<usize>,
    last: LocalPosition,
    /// The next element that this undo or a later one will restore.
    limit: Option<LocalPosition>,
    /// The number of live elements before them.
    index: usize,
}

/// All these methods require an open draft.
impl Draft {
    /// Inserts a new element in place of the removed one at `last`. It comes before all positions in `old` that are
    /// after that one. With `is_copy`, its path names the old position.
    pub(crate) fn reinsert(
        &mut self,
        base: &Sequence,
        tx: &Tx<'_>,
        (last, old): (LocalPosition, &[LocalPosition]),
        is_copy: bool,
    ) -> Inserted {
        let nodes = self.nodes(base);
        let limit = old.get(old.partition_point(|pos| nodes.compare(*pos, last).is_le())).copied();
        self.insert_after(base, tx, (last, limit), 1, is_copy)
    }

    /// Inserts the [copy](crate::sequence::copies) of removed characters.
    pub(crate) fn insert_copy(&mut self, base: &Sequence, tx: &Tx<'_>, span: &RemovedSpan) -> Inserted {
        self.insert_after(base, tx, (span.last, span.limit), span.range.len(), true)
    }

    fn insert_after(
        &mut self,
        base: &Sequence,
        tx: &Tx<'_>,
        (last, limit): (LocalPosition, Option<LocalPosition>),
        len: usize,
        is_copy: bool,
    ) -> Inserted {
        let seq = tx.mint_run(len as u64);
        let gap = self.order().gap(self.search(base, last).0);
        let right = self.resolve(base, self.order().neighbours(gap)).right;
        let nodes = self.nodes(base);
        let right = right.into_iter().chain(limit).min_by(|one, two| nodes.compare(*one, *two));
        let new = NewElements { owner: tag_of(tx.replica()), seq: seq as i64, len: len as i64 };
        let is_copy = is_copy && nodes.depth(last.branch) < MAX_COPY_DEPTH;
        let copy = if is_copy { self.copy_between(base, (last, right), new) } else { None };
        let around = Neighbours { left: Some(last), right };
        let target =
            copy.unwrap_or_else(|| self.nodes(base).between(around, || None, new, Insertion::Restored));
        let piece = self.create_piece(base, tx, target, new);
        if let View::Parts(order) = &mut self.view {
            order.insert(gap, piece, &[]);
        }
        self.cursor = None;
        Inserted { seq, is_back: piece.key < 0 }
    }

    /// Returns the branch for the copy of a piece that ends at `last`, if there is one before `right`.
    fn copy_between(
        &mut self,
        base: &Sequence,
        (last, right): (LocalPosition, Option<LocalPosition>),
        new: NewElements,
    ) -> Option<Target> {
        let rank = i32::try_from(new.len).ok()?;
        let copy_on = |parent| Link { parent, after: new.seq + new.len - 1, rank, owner: new.owner };
        let nodes = self.nodes(base);
        // A whole copy is restored as its own sibling. Alternating undo and redo would otherwise deepen the path each time.
        let whole =
            nodes.copy_steps(last.branch).filter(|(_, old)| (old.after, old.rank) == (last.key, rank));
        let mark =
            Link { parent: nodes.main(last.branch), after: last.key, rank: COPY_RANK, owner: new.owner };
        let mark = match base.branches.find_for_edit(mark, None) {
            Some(branch) => branch,
            None => self.branches.intern(Some(&base.branches), mark, None),
        };
        let nodes = self.nodes(base);
        let sibling =
            whole.map(|(_, old)| copy_on(old.parent)).filter(|link| !nodes.is_link_before(*link, last));
        let mut links = sibling.into_iter().chain([copy_on(mark)]);
        let link = links.find(|link| right.is_none_or(|right| nodes.is_link_before(*link, right)))?;
        Some(Target { link, key: new.seq })
    }

    /// Finds the positions of elements that may have been removed.
    pub(crate) fn locate(
        &mut self,
        base: &Sequence,
        elements: impl Iterator<Item = Element>,
    ) -> Vec<LocalPosition> {
        elements.map(|element| element.locate(&mut self.branches, &base.branches)).collect()
    }

    /// Sorts positions.
    pub(crate) fn sort(&self, base: &Sequence, positions: &mut [LocalPosition]) {
        let nodes = self.nodes(base);
        sort::stable_by(positions, |one, two| nodes.compare(*one, *two));
    }

    /// Returns the pieces of another sequence at their positions in this one.
    fn locate_pieces(&mut self, base: &Sequence, other: &Sequence) -> Vec<Piece> {
        let locate = |piece: Piece| {
            let element = Element::new(other.nodes(), piece.at(0));
            Piece { branch: element.locate(&mut self.branches, &base.branches).branch, ..piece }
        };
        other.order.pieces().map(locate).collect()
    }

    /// Returns the ranges of indices that have elements of another sequence, ascending.
    pub(crate) fn ranges_of(&mut self, base: &Sequence, other: &Sequence) -> Vec<Range<usize>> {
        let mut ranges: Vec<Range<usize>> = Vec::new();
        for mut rest in self.locate_pieces(base, other) {
            while rest.len > 0 {
                let (index, exists) = self.search(base, rest.at(0));
                let Some(next) = self.piece_from(base, index) else { break };
                let len = if exists {
                    next.len.min(rest.len)
                } else {
                    count_before(self.nodes(base), next.at(0), &rest)
                };
                if exists {
                    match ranges.last_mut() {
                        Some(last) if last.end == index => last.end += len as usize,
                        _ => ranges.push(index..index + len as usize),
                    }
                }
                rest = rest.skip(len);
            }
        }
        ranges
    }

    /// Finds the characters of `removed` that another undo has restored. Ignores copies whose dots satisfy `is_known`.
    pub(crate) fn restored(
        &mut self,
        base: &Sequence,
        removed: &Sequence,
        is_known: &dyn Fn(Dot) -> bool,
    ) -> Restored {
        let is_unseen_copy = |pos: &LocalPosition| {
            base.nodes().copy_steps(pos.branch).is_some() && !is_known(base.global_dot(*pos))
        };
        let present: Vec<LocalPosition> =
            base.order.pieces().map(|piece| piece.at(0)).filter(is_unseen_copy).collect();
        let removed: Vec<LocalPosition> =
            self.locate_pieces(base, removed).iter().map(|piece| piece.at(0)).collect();
        Restored::new(self.nodes(base), &present, &removed)
    }

    /// Splits the removed elements into spans wherever live elements, or those of `waiting`, lie between them. Skips
    /// the elements that are already restored.
    pub(crate) fn removed_spans(
        &mut self,
        base: &Sequence,
        removed: &Sequence,
        waiting: &Sequence,
        restored: &Restored,
    ) -> Vec<RemovedSpan> {
        let pieces = self.locate_pieces(base, removed);
        let waiting = self.locate_pieces(base, waiting);
        let nodes = self.nodes(base);
        let mut spans = Vec::<RemovedSpan>::new();
        let is_restored = |pos| !restored.is_empty() && restored.contains(nodes, pos);
        let mut from = 0;
        for mut rest in pieces {
            while rest.len > 0 {
                if is_restored(rest.at(0)) {
                    from += 1;
                    rest = rest.skip(1);
                    continue;
                }
                let index = self.search(base, rest.at(0)).0;
                let limit = next_after(nodes, &waiting, rest.at(0));
                let others = self.piece_from(base, index).map(|next| next.at(0)).into_iter().chain(limit);
                let len = others.map(|other| count_before(nodes, other, &rest)).min().unwrap_or(rest.len);
                let len = (1..len).find(|at| is_restored(rest.at(*at))).unwrap_or(len);
                let last = rest.at(len - 1);
                let is_deep = |pos: LocalPosition| nodes.depth(pos.branch) >= MAX_COPY_DEPTH;
                let continues = |end: LocalPosition| {
                    let is_adjacent = LocalPosition { key: end.key + 1, ..end } == rest.at(0);
                    is_adjacent || (is_deep(end) && is_deep(last))
                };
                match spans.last_mut() {
                    Some(span)
                        if (span.index, span.limit, span.range.end) == (index, limit, from)
                            && continues(span.last) =>
                    {
                        span.range.end = from + len as usize;
                        span.last = last;
                    }
                    before => {
                        if let Some(before) = before.filter(|before| before.limit == limit) {
                            before.limit = Some(rest.at(0));
                        }
                        spans.push(RemovedSpan { range: from..from + len as usize, last, limit, index });
                    }
                }
                from += len as usize;
                rest = rest.skip(len);
            }
        }
        spans
    }

    /// Returns a piece that begins with the element at an index.
    fn piece_from(&self, base: &Sequence, index: usize) -> Option<Piece> {
        let piece = self.order().pieces_from(self.order().gap(index)).next()?;
        if piece.branch != BASE {
            return Some(piece);
        }
        base.order.pieces_in(piece.key as usize, piece.end() as usize).next()
    }
}

/// Returns how many elements of a piece are before a position that comes after the first one.
fn count_before(nodes: Nodes<'_>, pos: LocalPosition, piece: &Piece) -> u32 {
    if let Side::Inside(count) = nodes.side(pos, piece) { count.max(1) } else { piece.len }
}

/// Returns the first element after a position, among pieces in their order.
fn next_after(nodes: Nodes<'_>, pieces: &[Piece], pos: LocalPosition) -> Option<LocalPosition> {
    let piece =
        pieces.get(pieces.partition_point(|piece| nodes.compare(piece.at(piece.len - 1), pos).is_le()))?;
    let Side::Inside(count) = nodes.side(pos, piece) else { return Some(piece.at(0)) };
    Some(piece.at(count + u32::from(piece.at(count) == pos)))
}
