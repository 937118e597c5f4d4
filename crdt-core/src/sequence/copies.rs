//! Elements that an undo restores, and how an anchor finds them.
//!
//! A removed dot never becomes live again. So an undo inserts a *copy* of a piece, with new dots and new keys. Its
//! path encodes the old keys in two steps, so that anchors can follow and a second undo can skip the piece (I41):
//!
//! 1. A branch without elements is attached after the last old key, with the rank [`COPY_RANK`].
//! 2. The branch of the copy is its child. Its `after` is the last new key, and its rank is the length.
//!
//! For example, the keys 5 to 7 are restored as 20 to 22. The steps are `(after 7, rank COPY_RANK)` and
//! `(after 22, rank 3)`. An anchor at key 6 is one before the last old key, so it resolves to key 21.
//!
//! These are ordinary steps, so the order of positions needs no rule for them.

use alloc::vec::Vec;

use super::branches::{Link, LocalPosition, Nodes, Piece, ROOT};
use super::{Path, Sequence};
use crate::clock::Intervals;
use crate::dot::Dot;

/// The rank of the first step. It is the lowest rank, so a copy sorts directly after the old piece (I41).
pub(super) const COPY_RANK: i32 = i32::MIN;
/// From this depth on, a piece is restored without the two steps, so that paths stay short. Its anchors do not follow.
pub(super) const MAX_COPY_DEPTH: u32 = 64;
/// An anchor looks for a copy among this many pieces after it, because concurrent insertions can lie between.
const MAX_SCANNED_PIECES: usize = 32;

/// The removed elements that another undo has already restored.
pub(crate) struct Restored {
    /// The sequence numbers of their [origins](Nodes::origin), by branch.
    origins: Vec<Intervals>,
}

impl Restored {
    /// Finds the copies at the `present` positions. A copy counts in full, even if a part was removed again.
    ///
    /// A copy on the path to a `removed` position is older than the removal, and does not count.
    pub(crate) fn new(nodes: Nodes<'_>, present: &[LocalPosition], removed: &[LocalPosition]) -> Self {
        let mut visited = Intervals::default();
        for pos in removed {
            let mut branch = nodes.main(pos.branch);
            while branch != ROOT && visited.insert(branch.into()) {
                branch = nodes.link(branch).parent;
            }
        }
        let mut origins = Vec::new();
        for pos in present {
            let branch = nodes.main(pos.branch);
            let Link { after, rank, .. } = nodes.link(branch);
            if nodes.original(*pos).is_none() || !visited.insert(branch.into()) {
                continue;
            }
            let mut rest = Piece { branch, key: after - i64::from(rank - 1), len: rank.unsigned_abs() };
            while rest.len > 0 {
                let origin = nodes.origin(rest);
                let (first, last) = origin.seqs();
                origins.resize(origins.len().max(origin.branch as usize + 1), Intervals::default());
                origins[origin.branch as usize].insert_range(first, last);
                rest = rest.skip(origin.len);
            }
        }
        Self { origins }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.origins.is_empty()
    }

    pub(crate) fn contains(&self, nodes: Nodes<'_>, LocalPosition { branch, key }: LocalPosition) -> bool {
        let origin = nodes.origin(Piece { branch: nodes.main(branch), key, len: 1 });
        self.origins.get(origin.branch as usize).is_some_and(|seqs| seqs.contains(origin.key.unsigned_abs()))
    }
}

impl Path {
    /// Returns whether the path ends with the two steps of a copy.
    #[inline]
    pub(crate) fn is_copy(&self) -> bool {
        let mark = self.last_segment().iter().nth_back(1).or_else(|| self.prefix()?.last_segment().last());
        mark.is_some_and(|mark| mark.rank == COPY_RANK)
    }
}

impl Nodes<'_> {
    /// Returns the two steps to a branch, if it is that of a copy.
    pub(super) fn copy_steps(&self, branch: u32) -> Option<(Link, Link)> {
        let copy = self.link(branch);
        let mark = self.link(copy.parent);
        (mark.rank == COPY_RANK && mark.parent != ROOT && copy.rank > 0).then_some((mark, copy))
    }

    /// Returns whether all elements of a branch that does not exist yet come before a position.
    pub(super) fn is_link_before(&self, link: Link, pos: LocalPosition) -> bool {
        let branch = self.main(pos.branch);
        match self.child_toward(branch, link.parent) {
            Some(step) => Self::compare_links(link, self.link(step)).is_lt(),
            None if branch == link.parent => link.after < pos.key,
            None => self.compare(LocalPosition { branch: link.parent, key: link.after }, pos).is_lt(),
        }
    }

    /// Returns the position of which this one is a copy.
    fn original(&self, pos: LocalPosition) -> Option<LocalPosition> {
        let (mark, copy) = self.copy_steps(pos.branch)?;
        Some(LocalPosition { branch: mark.parent, key: shift(pos.key, copy.after, mark.after, copy.rank)? })
    }

    /// Maps a piece to its original positions, before all undos. The result covers only the prefix whose elements share
    /// one history.
    fn origin(&self, mut piece: Piece) -> Piece {
        // A path from a peer can name any key.
        let is_valid = |pos: &LocalPosition| pos.key.unsigned_abs() <= Dot::MAX_SEQ;
        while let Some(LocalPosition { branch, key }) = self.original(piece.at(0)).filter(is_valid) {
            let copied = (self.link(piece.branch).after - piece.key + 1) as u32;
            piece = Piece { branch, key, len: piece.len.min(copied) };
        }
        piece
    }

    /// Returns the copy of a position, if one is on the path to this branch.
    fn copy_toward(&self, pos: LocalPosition, toward: u32) -> Option<LocalPosition> {
        let toward = self.main(toward);
        let branch = self.child_toward(toward, self.child_toward(toward, self.main(pos.branch))?)?;
        let (mark, copy) = self.copy_steps(branch)?;
        Some(LocalPosition { branch, key: shift(pos.key, mark.after, copy.after, copy.rank)? })
    }
}

/// Maps a key from the range of `len` keys that ends at `from` to the range that ends at `to`. Returns `None` if
/// the key is outside. The arithmetic is checked, because the numbers can come from a peer.
fn shift(key: i64, from: i64, to: i64, len: i32) -> Option<i64> {
    let distance = from.checked_sub(key).filter(|distance| (0..i64::from(len)).contains(distance))?;
    to.checked_sub(distance)
}

impl Sequence {
    /// Returns the latest copy of a removed element. Returns the position itself if the element is live or has no copy.
    pub(super) fn follow_copies(&self, nodes: Nodes<'_>, mut pos: LocalPosition) -> LocalPosition {
        loop {
            let gap = self.order.find(nodes, pos);
            if self.order.neighbours(gap).right == Some(pos) {
                return pos;
            }
            // If a whole copy is removed and restored, the result is its sibling: another copy of the same original.
            let sources = [Some(pos), nodes.original(pos)];
            let copy = self.order.pieces_from(gap).take(MAX_SCANNED_PIECES).find_map(|piece| {
                let mut copies =
                    sources.iter().filter_map(|source| nodes.copy_toward((*source)?, piece.branch));
                // Accept only later positions. Otherwise the loop could revisit a copy and never end.
                copies.find(|copy| nodes.compare(pos, *copy).is_lt())
            });
            match copy {
                Some(copy) => pos = copy,
                None => return pos,
            }
        }
    }
}
