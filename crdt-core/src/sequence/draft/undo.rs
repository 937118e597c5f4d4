//! Positions for the elements that an undo removes or restores.
//!
//! A restored element sorts directly after its old position, and before each later position that an undo may still
//! restore (I41). For example, a user removes "b" and then "a" from "ab". The first undo must put the new "a" before
//! the old position of "b". Otherwise the second undo would produce "ba".

use alloc::vec::Vec;
use core::ops::Range;

use super::{BASE, Draft, Seen};
use crate::dot::Dot;
use crate::sequence::between::{Insertion, New, Target};
use crate::sequence::branches::{Link, Nodes, Piece, Side, Spot};
use crate::sequence::copies::{DEEPEST, MARK};
use crate::sequence::order::Around;
use crate::sequence::path::tag_of;
use crate::sequence::{Element, Restored, Sequence};
use crate::sort;
use crate::view::Tx;

/// Contiguous removed elements, which are restored together. They are one piece, unless they are too deep for a copy.
pub(crate) struct Stretch {
    /// Their indices in the sequence of removed elements.
    pub(crate) range: Range<usize>,
    last: Spot,
    /// The next element that this undo or a later one will restore.
    limit: Option<Spot>,
    /// The number of live elements before them.
    index: usize,
}

/// All these methods require an open draft.
impl Draft {
    /// Inserts a new element in place of the removed one at `last`. It comes before all positions in `old` that are
    /// after that one. With `is_copy`, its path names the old position.
    pub(crate) fn insert_again(
        &mut self,
        base: &Sequence,
        tx: &Tx<'_>,
        (last, old): (Spot, &[Spot]),
        is_copy: bool,
    ) -> (u64, bool) {
        let nodes = self.nodes(base);
        let limit = old.get(old.partition_point(|spot| nodes.compare(*spot, last).is_le())).copied();
        self.insert_behind(base, tx, (last, limit), 1, is_copy)
    }

    /// Inserts the [copy](crate::sequence::copies) of removed characters.
    pub(crate) fn insert_copy(&mut self, base: &Sequence, tx: &Tx<'_>, stretch: &Stretch) -> (u64, bool) {
        self.insert_behind(base, tx, (stretch.last, stretch.limit), stretch.range.len(), true)
    }

    fn insert_behind(
        &mut self,
        base: &Sequence,
        tx: &Tx<'_>,
        (last, limit): (Spot, Option<Spot>),
        len: usize,
        is_copy: bool,
    ) -> (u64, bool) {
        let seq = tx.mint_run(len as u64);
        let gap = self.order().gap(self.find_spot(base, last).0);
        let right = self.resolve(base, self.order().around(gap)).right;
        let nodes = self.nodes(base);
        let right = right.into_iter().chain(limit).min_by(|one, two| nodes.compare(*one, *two));
        let new = New { owner: tag_of(tx.replica()), seq: seq as i64, len: len as i64 };
        let is_copy = is_copy && nodes.depth(last.branch) < DEEPEST;
        let copy = if is_copy { self.copy_between(base, (last, right), new) } else { None };
        let around = Around { left: Some(last), right };
        let target =
            copy.unwrap_or_else(|| self.nodes(base).between(around, || None, new, Insertion::Restored));
        let piece = self.piece_at(base, tx, target, new);
        if let Seen::Parts(order) = &mut self.seen {
            order.insert(gap, piece, &[]);
        }
        self.cursor = None;
        (seq, piece.key < 0)
    }

    /// Returns the branch for the copy of a piece that ends at `last`, if there is one before `right`.
    fn copy_between(
        &mut self,
        base: &Sequence,
        (last, right): (Spot, Option<Spot>),
        new: New,
    ) -> Option<Target> {
        let rank = i32::try_from(new.len).ok()?;
        let copy_on = |parent| Link { parent, after: new.seq + new.len - 1, rank, owner: new.owner };
        let nodes = self.nodes(base);
        // A whole copy is restored as its own sibling. Alternating undo and redo would otherwise deepen the path each time.
        let whole =
            nodes.copy_steps(last.branch).filter(|(_, old)| (old.after, old.rank) == (last.key, rank));
        let mark = Link { parent: nodes.main(last.branch), after: last.key, rank: MARK, owner: new.owner };
        let mark = match base.branches.find_for_edit(mark, None) {
            Some(branch) => branch,
            None => self.branches.intern(Some(&base.branches), mark, None),
        };
        let nodes = self.nodes(base);
        let beside =
            whole.map(|(_, old)| copy_on(old.parent)).filter(|link| !nodes.is_link_before(*link, last));
        let mut links = beside.into_iter().chain([copy_on(mark)]);
        let link = links.find(|link| right.is_none_or(|right| nodes.is_link_before(*link, right)))?;
        Some(Target { link, key: new.seq })
    }

    /// Finds the positions of elements that may have been removed.
    pub(crate) fn locate(&mut self, base: &Sequence, elements: impl Iterator<Item = Element>) -> Vec<Spot> {
        elements.map(|element| element.locate(&mut self.branches, &base.branches)).collect()
    }

    /// Sorts positions.
    pub(crate) fn sort(&self, base: &Sequence, spots: &mut [Spot]) {
        let nodes = self.nodes(base);
        sort::stable_by(spots, |one, two| nodes.compare(*one, *two));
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
                let (index, is_there) = self.find_spot(base, rest.at(0));
                let Some(next) = self.piece_from(base, index) else { break };
                let len = if is_there {
                    next.len.min(rest.len)
                } else {
                    before(self.nodes(base), next.at(0), &rest)
                };
                if is_there {
                    match ranges.last_mut() {
                        Some(last) if last.end == index => last.end += len as usize,
                        _ => ranges.push(index..index + len as usize),
                    }
                }
                rest = rest.from(len);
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
        let is_news =
            |spot: &Spot| base.nodes().copy_steps(spot.branch).is_some() && !is_known(base.global_dot(*spot));
        let present: Vec<Spot> = base.order.pieces().map(|piece| piece.at(0)).filter(is_news).collect();
        let removed: Vec<Spot> = self.locate_pieces(base, removed).iter().map(|piece| piece.at(0)).collect();
        Restored::new(self.nodes(base), &present, &removed)
    }

    /// Splits the removed elements into spans wherever live elements, or those of `waiting`, lie between them. Skips
    /// the elements that are already restored.
    pub(crate) fn stretches(
        &mut self,
        base: &Sequence,
        removed: &Sequence,
        waiting: &Sequence,
        restored: &Restored,
    ) -> Vec<Stretch> {
        let pieces = self.locate_pieces(base, removed);
        let waiting = self.locate_pieces(base, waiting);
        let nodes = self.nodes(base);
        let mut stretches = Vec::<Stretch>::new();
        let is_back = |spot| !restored.is_empty() && restored.contains(nodes, spot);
        let mut from = 0;
        for mut rest in pieces {
            while rest.len > 0 {
                if is_back(rest.at(0)) {
                    from += 1;
                    rest = rest.from(1);
                    continue;
                }
                let index = self.find_spot(base, rest.at(0)).0;
                let limit = next_after(nodes, &waiting, rest.at(0));
                let others = self.piece_from(base, index).map(|next| next.at(0)).into_iter().chain(limit);
                let len = others.map(|other| before(nodes, other, &rest)).min().unwrap_or(rest.len);
                let len = (1..len).find(|at| is_back(rest.at(*at))).unwrap_or(len);
                let last = rest.at(len - 1);
                let is_deep = |spot: Spot| nodes.depth(spot.branch) >= DEEPEST;
                let goes_on = |end: Spot| {
                    let is_adjacent = Spot { key: end.key + 1, ..end } == rest.at(0);
                    is_adjacent || (is_deep(end) && is_deep(last))
                };
                match stretches.last_mut() {
                    Some(stretch)
                        if (stretch.index, stretch.limit, stretch.range.end) == (index, limit, from)
                            && goes_on(stretch.last) =>
                    {
                        stretch.range.end = from + len as usize;
                        stretch.last = last;
                    }
                    before => {
                        if let Some(before) = before.filter(|before| before.limit == limit) {
                            before.limit = Some(rest.at(0));
                        }
                        stretches.push(Stretch { range: from..from + len as usize, last, limit, index });
                    }
                }
                from += len as usize;
                rest = rest.from(len);
            }
        }
        stretches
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
fn before(nodes: Nodes<'_>, spot: Spot, piece: &Piece) -> u32 {
    if let Side::Inside(count) = nodes.side(spot, piece) { count.max(1) } else { piece.len }
}

/// Returns the first element after a position, among pieces in their order.
fn next_after(nodes: Nodes<'_>, pieces: &[Piece], spot: Spot) -> Option<Spot> {
    let piece =
        pieces.get(pieces.partition_point(|piece| nodes.compare(piece.at(piece.len - 1), spot).is_le()))?;
    let Side::Inside(count) = nodes.side(spot, piece) else { return Some(piece.at(0)) };
    Some(piece.at(count + u32::from(piece.at(count) == spot)))
}
