//! Searches by index and by position.

use super::{Gap, Inner, Leaf, NIL, Neighbours, Order, Width};
use crate::sequence::branches::{LocalPosition, Nodes, Piece, Side};

impl Order {
    /// Returns the gap before the element at this index. Between two pieces, it is given as the end of the first one.
    pub(crate) fn gap(&self, index: usize) -> Gap {
        let (leaf, start) = self.descend(|width| width.len as usize, index);
        self.gap_in(leaf, (index - start.len as usize) as u32)
    }

    /// Returns the leaf with the element before `index`, in units of `size`, and the width of all leaves
    /// before it.
    fn descend(&self, size: impl Fn(&Width) -> usize, index: usize) -> (u32, Width) {
        let mut at = self.root;
        let mut start = Width::default();
        let mut is_leaf = self.inners.is_empty();
        while !is_leaf {
            let inner = &self.inners[at as usize];
            let mut slot = 0;
            while slot + 1 < inner.len as usize && index > size(&start) + size(&inner.widths[slot]) {
                start += inner.widths[slot];
                slot += 1;
            }
            at = inner.children[slot];
            is_leaf = inner.over_leaves;
        }
        (at, start)
    }

    /// Returns the gap before element `at` of a leaf.
    pub(super) fn gap_in(&self, leaf: u32, at: u32) -> Gap {
        let mut piece = 0;
        let mut before = 0;
        if let Some(found) = self.leaves.get(leaf as usize) {
            while piece + 1 < found.pieces.len() && at > before + found.pieces[piece].len {
                before += found.pieces[piece].len;
                piece += 1;
            }
        }
        Gap { leaf, piece, offset: at - before, before }
    }

    /// Returns the position of the element at an index, which must be in bounds.
    pub(crate) fn at(&self, index: usize) -> LocalPosition {
        let gap = self.gap(index + 1);
        self.leaves[gap.leaf as usize].pieces[gap.piece].at(gap.offset - 1)
    }

    /// Returns the branch of the last change.
    pub(crate) fn last_branch(&self) -> Option<u32> {
        Some(self.leaves.get(self.last.leaf as usize)?.pieces.get(self.last.piece)?.branch)
    }

    /// Makes the next search begin at this index, if it is in bounds.
    pub(crate) fn seek(&mut self, index: usize) {
        if index <= self.len() {
            self.last = self.gap(index);
        }
    }

    /// Returns the gap of the last change.
    pub(crate) fn last_gap(&self) -> Gap {
        self.last
    }

    /// Returns the element before the last change, if it is in the same leaf.
    pub(crate) fn last_left(&self) -> Option<LocalPosition> {
        let before = self.last.offset.checked_sub(1)?;
        Some(self.leaves.get(self.last.leaf as usize)?.pieces.get(self.last.piece)?.at(before))
    }

    /// Returns the gap after an element, if the last change was there.
    pub(crate) fn gap_after(&self, left: LocalPosition) -> Option<Gap> {
        (self.last_left() == Some(left)).then_some(self.last)
    }

    /// Returns the elements on both sides of a gap.
    pub(crate) fn neighbours(&self, gap: Gap) -> Neighbours {
        let Some(leaf) = self.leaves.get(gap.leaf as usize) else {
            return Neighbours { left: None, right: None };
        };
        let left = if gap.offset > 0 {
            leaf.pieces.get(gap.piece).map(|piece| piece.at(gap.offset - 1))
        } else if gap.piece > 0 {
            leaf.pieces.get(gap.piece - 1).map(|piece| piece.at(piece.len - 1))
        } else {
            let before = self.leaves.get(leaf.prev as usize).and_then(|leaf| leaf.pieces.last());
            before.map(|piece| piece.at(piece.len - 1))
        };
        Neighbours { left, right: self.pieces_from(gap).next().map(|piece| piece.at(0)) }
    }

    /// Returns how many elements are before a gap.
    pub(crate) fn index_of(&self, gap: Gap) -> usize {
        let before = gap.before + gap.offset;
        (self.start_of(gap.leaf).len + before) as usize
    }

    /// Returns the width of all leaves before this one.
    fn start_of(&self, leaf: u32) -> Width {
        let mut start = Width::default();
        let mut child = leaf;
        let mut at = self.leaves.get(leaf as usize).map_or(NIL, |leaf| leaf.parent);
        while at != NIL {
            let inner = &self.inners[at as usize];
            for width in &inner.widths[..inner.slot_of(child)] {
                start += *width;
            }
            child = at;
            at = inner.parent;
        }
        start
    }

    /// Returns how many UTF-16 units the first `index` characters take.
    pub(crate) fn utf16_before(&self, index: usize) -> usize {
        let (leaf, start) = self.descend(|width| width.len as usize, index);
        let in_leaf = (index - start.len as usize) as u32;
        let wide = self.leaves.get(leaf as usize).map_or(0, |leaf| leaf.wide_before(in_leaf));
        index + (start.wide + wide) as usize
    }

    /// Returns how many characters take this many UTF-16 units, if a character ends there.
    pub(crate) fn chars_in_utf16(&self, units: usize) -> Option<usize> {
        if units > self.len() + self.wide() {
            return None;
        }
        let (leaf, start) = self.descend(|width| (width.len + width.wide) as usize, units);
        let mut remaining = units - (start.len + start.wide) as usize;
        let Some(Leaf { text, width, .. }) = self.leaves.get(leaf as usize) else { return Some(0) };
        if width.wide == 0 {
            return Some(start.len as usize + remaining);
        }
        let mut index = start.len as usize;
        for byte in text.iter().filter(|byte| **byte & 0xc0 != 0x80) {
            if remaining == 0 {
                break;
            }
            remaining = remaining.checked_sub(if *byte >= 0xf0 { 2 } else { 1 })?;
            index += 1;
        }
        Some(index)
    }

    /// Returns the gap in which a position lies. For an element of the sequence, the gap before it.
    pub(crate) fn find(&self, nodes: Nodes<'_>, pos: LocalPosition) -> Gap {
        self.find_near(nodes, pos).unwrap_or_else(|| self.find_from_root(nodes, pos))
    }

    /// Searches the piece of the last change and its neighbours, because edits are usually close together.
    fn find_near(&self, nodes: Nodes<'_>, pos: LocalPosition) -> Option<Gap> {
        let Gap { leaf: at, piece: slot, before, .. } = self.last;
        let leaf = self.leaves.get(at as usize)?;
        let piece = leaf.pieces.get(slot)?;
        let here = Gap { offset: 0, ..self.last };
        match nodes.side(pos, piece) {
            Side::Inside(offset) => Some(Gap { offset, ..here }),
            Side::After => {
                let after = Gap { offset: piece.len, ..here };
                let (next, gap) = if let Some(next) = leaf.pieces.get(slot + 1) {
                    (next, Gap { piece: slot + 1, before: before + piece.len, ..here })
                } else if let Some(next) = self.leaves.get(leaf.next as usize) {
                    (next.pieces.first()?, Gap { leaf: leaf.next, piece: 0, offset: 0, before: 0 })
                } else {
                    return Some(after);
                };
                match nodes.side(pos, next) {
                    Side::Before => Some(after),
                    Side::Inside(offset) => Some(Gap { offset, ..gap }),
                    Side::After => None,
                }
            }
            Side::Before if slot == 0 => (leaf.prev == NIL).then_some(here),
            Side::Before => {
                let last = &leaf.pieces[slot - 1];
                let gap = Gap { piece: slot - 1, before: before - last.len, ..here };
                match nodes.side(pos, last) {
                    Side::Before => None,
                    Side::After => Some(Gap { offset: last.len, ..gap }),
                    Side::Inside(offset) => Some(Gap { offset, ..gap }),
                }
            }
        }
    }

    /// Searches from the root, with a binary search over the first pieces of the children at each level.
    fn find_from_root(&self, nodes: Nodes<'_>, pos: LocalPosition) -> Gap {
        let is_before =
            |piece: Option<&Piece>| piece.is_some_and(|piece| nodes.side(pos, piece) == Side::Before);
        let mut at = self.root;
        let mut is_leaf = self.inners.is_empty();
        while !is_leaf {
            let Inner { children, len, over_leaves, .. } = &self.inners[at as usize];
            let slot = last_matching(*len as usize, |slot| {
                !is_before(self.first_piece(children[slot], *over_leaves))
            });
            at = children[slot];
            is_leaf = *over_leaves;
        }
        let here = Gap { leaf: at, piece: 0, offset: 0, before: 0 };
        let Some(leaf) = self.leaves.get(at as usize).filter(|leaf| !leaf.pieces.is_empty()) else {
            return here;
        };
        let slot = last_matching(leaf.pieces.len(), |place| !is_before(leaf.pieces.get(place)));
        let before = leaf.pieces[..slot].iter().map(|piece| piece.len).sum();
        let piece = &leaf.pieces[slot];
        let offset = match nodes.side(pos, piece) {
            Side::Before => 0,
            Side::Inside(offset) => offset,
            Side::After => piece.len,
        };
        Gap { piece: slot, offset, before, ..here }
    }

    fn first_piece(&self, mut child: u32, mut is_leaf: bool) -> Option<&Piece> {
        while !is_leaf {
            let inner = &self.inners[child as usize];
            child = inner.children[0];
            is_leaf = inner.over_leaves;
        }
        self.leaves[child as usize].pieces.first()
    }
}

/// Binary-searches for the last index that satisfies `predicate`, or returns 0. The predicate must hold for a prefix of
/// `0..len`.
fn last_matching(len: usize, predicate: impl Fn(usize) -> bool) -> usize {
    let mut low = 0;
    let mut high = len;
    while high - low > 1 {
        let middle = low.midpoint(high);
        if predicate(middle) {
            low = middle;
        } else {
            high = middle;
        }
    }
    low
}
