//! The order index: a counted B-tree of the live elements, which is searched by index or by position.
//!
//! A leaf has *pieces*, which are runs of consecutive keys on one branch, and in a text their characters. Inner nodes
//! have the *widths* of their children, which count the elements below. For example, with the widths 40, 25 and 30,
//! element 50 is element 10 of the second child. A small sequence is one leaf.
//!
//! Searches rely on three invariants:
//!
//! - Each width equals the sum over its subtree.
//! - No leaf is empty, unless it is the only one. Inner nodes have no separator keys, so a search by position reads
//!   the first piece of a subtree.
//! - In a document, pieces ascend by position. The caller ensures that, because `insert` accepts any gap.

#[cfg(feature = "codec")]
mod build;
mod change;
mod find;

use alloc::string::String;
use alloc::vec::Vec;
use core::iter::successors;
use core::ops::AddAssign;

#[cfg(feature = "codec")]
pub(crate) use build::Builder;

use super::branches::{LocalPosition, Piece};

/// No node.
const NIL: u32 = u32::MAX;
/// The largest number of pieces in a leaf.
const MAX_PIECES: usize = 32;
/// The largest number of bytes of text in a leaf.
const MAX_LEAF_BYTES: usize = 1024;
/// The maximum number of characters in one insertion. Even at four bytes each, they fill only a quarter of a leaf.
pub(crate) const MAX_INSERT: u32 = (MAX_LEAF_BYTES / 16) as u32;
/// The largest number of children of an inner node.
const MAX_CHILDREN: usize = 32;

/// The number of elements, and the number of characters that take two units in UTF-16.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct Width {
    pub(crate) len: u32,
    pub(crate) wide: u32,
}

impl Width {
    /// Returns the width of a part of a text.
    fn measure(len: u32, text: &[u8]) -> Self {
        // Exactly the four-byte characters of UTF-8 need a surrogate pair, and only their first byte is this large.
        Self { len, wide: text.iter().filter(|byte| **byte >= 0xf0).count() as u32 }
    }

    fn minus(self, other: Self) -> Self {
        Self { len: self.len - other.len, wide: self.wide - other.wide }
    }
}

impl AddAssign for Width {
    fn add_assign(&mut self, other: Self) {
        self.len += other.len;
        self.wide += other.wide;
    }
}

#[derive(Clone)]
struct Leaf {
    parent: u32,
    prev: u32,
    next: u32,
    width: Width,
    pieces: Vec<Piece>,
    text: Vec<u8>,
}

#[derive(Clone)]
struct Inner {
    parent: u32,
    len: u32,
    /// Whether the children are leaves.
    over_leaves: bool,
    /// The slot of the most recently used child, which lookups try first.
    last_slot: u32,
    children: [u32; MAX_CHILDREN],
    widths: [Width; MAX_CHILDREN],
}

/// A location between two elements: before element `offset` of a piece, or at the end of the piece.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Gap {
    leaf: u32,
    piece: usize,
    offset: u32,
    /// The number of elements before the piece in its leaf.
    before: u32,
}

impl Gap {
    /// Returns the gap before the previous element of the piece.
    pub(crate) fn before_last(self) -> Self {
        Self { offset: self.offset - 1, ..self }
    }
}

#[derive(Clone)]
pub(crate) struct Order {
    leaves: Vec<Leaf>,
    inners: Vec<Inner>,
    free_leaves: Vec<u32>,
    free_inners: Vec<u32>,
    /// The root is a leaf as long as there is no inner node.
    root: u32,
    width: Width,
    /// The location of the last change. Searches start here, because the next change is probably close.
    last: Gap,
}

impl Order {
    pub(crate) const EMPTY: Self = Self {
        leaves: Vec::new(),
        inners: Vec::new(),
        free_leaves: Vec::new(),
        free_inners: Vec::new(),
        root: 0,
        width: Width { len: 0, wide: 0 },
        last: Gap { leaf: 0, piece: 0, offset: 0, before: 0 },
    };

    pub(crate) fn len(&self) -> usize {
        self.width.len as usize
    }

    /// Returns the number of characters that take two units in UTF-16.
    pub(crate) fn wide(&self) -> usize {
        self.width.wide as usize
    }

    fn first_leaf(&self) -> u32 {
        let mut at = self.root;
        let mut is_leaf = self.inners.is_empty();
        while !is_leaf {
            let inner = &self.inners[at as usize];
            at = inner.children[0];
            is_leaf = inner.over_leaves;
        }
        at
    }

    fn leaves_from(&self, leaf: u32) -> impl Iterator<Item = &Leaf> + '_ {
        successors(self.leaves.get(leaf as usize), |leaf| self.leaves.get(leaf.next as usize))
    }

    /// Returns the pieces in order. A leaf boundary can split a piece in two.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = Piece> + '_ {
        self.leaves_from(self.first_leaf()).flat_map(|leaf| leaf.pieces.iter().copied())
    }

    /// Returns the pieces after a gap. If the gap is inside a piece, the first one is the rest of that piece.
    pub(crate) fn pieces_from(&self, gap: Gap) -> impl Iterator<Item = Piece> + '_ {
        let mut skip = gap.piece;
        let mut offset = gap.offset;
        let leaves = self.leaves_from(gap.leaf);
        let pieces = leaves.flat_map(move |leaf| leaf.pieces[core::mem::take(&mut skip)..].iter());
        pieces.map(move |piece| piece.skip(core::mem::take(&mut offset))).filter(|piece| piece.len > 0)
    }

    /// Returns the pieces of a range of elements.
    pub(crate) fn pieces_in(&self, from: usize, to: usize) -> impl Iterator<Item = Piece> + '_ {
        let mut remaining = (to - from) as u32;
        self.pieces_from(self.gap(from)).map_while(move |piece| {
            let len = piece.len.min(remaining);
            remaining -= len;
            (len > 0).then_some(Piece { len, ..piece })
        })
    }

    /// Returns the text from an element on, in parts of whole characters.
    pub(crate) fn text_from(&self, index: usize) -> impl Iterator<Item = &str> + '_ {
        self.text_after(self.gap(index))
    }

    /// Appends the `len` characters after a gap to `to`.
    pub(crate) fn read(&self, gap: Gap, len: usize, to: &mut String) {
        let mut remaining = len;
        for part in self.text_after(gap) {
            let end = if part.len() <= remaining { None } else { part.char_indices().nth(remaining) };
            if let Some((end, _)) = end {
                to.push_str(&part[..end]);
                return;
            }
            to.push_str(part);
            remaining -= if part.is_ascii() { part.len() } else { part.chars().count() };
        }
    }

    /// Returns the character after a gap.
    pub(crate) fn character(&self, gap: Gap) -> Option<char> {
        let leaf = self.leaves.get(gap.leaf as usize)?;
        let rest = &leaf.text[leaf.byte_at(gap.before + gap.offset)..];
        let rest = if rest.is_empty() { &self.leaves.get(leaf.next as usize)?.text } else { rest };
        rest[..rest.len().min(4)].utf8_chunks().next()?.valid().chars().next()
    }

    /// Returns the text after a gap, in parts of whole characters.
    fn text_after(&self, gap: Gap) -> impl Iterator<Item = &str> + '_ {
        let mut skip =
            self.leaves.get(gap.leaf as usize).map_or(0, |leaf| leaf.byte_at(gap.before + gap.offset));
        self.leaves_from(gap.leaf).map(move |leaf| {
            let text = &leaf.text[core::mem::take(&mut skip)..];
            str::from_utf8(text).expect("text is stored in whole characters")
        })
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let in_leaves: usize = self
            .leaves
            .iter()
            .map(|leaf| leaf.pieces.capacity() * size_of::<Piece>() + leaf.text.capacity())
            .sum();
        self.leaves.capacity() * size_of::<Leaf>()
            + self.inners.capacity() * size_of::<Inner>()
            + in_leaves
            + (self.free_leaves.capacity() + self.free_inners.capacity()) * size_of::<u32>()
    }
}

impl Default for Order {
    fn default() -> Self {
        Self::EMPTY
    }
}

impl Leaf {
    /// Returns the first byte of the character with this index.
    fn byte_at(&self, at: u32) -> usize {
        byte_at(&self.text, self.width.len, at)
    }

    /// Returns how many of the first `at` characters take two units in UTF-16.
    fn wide_before(&self, at: u32) -> u32 {
        if self.width.wide == 0 { 0 } else { Width::measure(at, &self.text[..self.byte_at(at)]).wide }
    }
}

/// Returns the first byte of the character with this index, in a text of `len` characters.
fn byte_at(text: &[u8], len: u32, at: u32) -> usize {
    if text.len() <= len as usize {
        // Characters of one byte, or a sequence without text.
        return (at as usize).min(text.len());
    }
    let mut starts = text.iter().enumerate().filter(|(_, byte)| **byte & 0xc0 != 0x80);
    starts.nth(at as usize).map_or(text.len(), |(byte, _)| byte)
}

impl Inner {
    const EMPTY: Self = Self {
        parent: NIL,
        len: 0,
        over_leaves: true,
        last_slot: 0,
        children: [NIL; MAX_CHILDREN],
        widths: [Width { len: 0, wide: 0 }; MAX_CHILDREN],
    };

    /// Returns the index of a child in `children`.
    fn slot_of(&self, child: u32) -> usize {
        if self.children[self.last_slot as usize] == child && self.last_slot < self.len {
            return self.last_slot as usize;
        }
        let slot = self.children[..self.len as usize].iter().position(|other| *other == child);
        slot.expect("a child is known to its parent")
    }
}

/// The left and the right neighbour of a gap. `None` is an end of the sequence.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Neighbours {
    pub(crate) left: Option<LocalPosition>,
    pub(crate) right: Option<LocalPosition>,
}
