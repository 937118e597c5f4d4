//! Insertions and removals in the B-tree, with node splits and merges.

use alloc::vec::Vec;
use core::mem;

use super::{Gap, Inner, Leaf, MAX_CHILDREN, MAX_LEAF_BYTES, MAX_PIECES, NIL, Order, Width, byte_at};
use crate::sequence::branches::Piece;

impl Order {
    /// Inserts a piece in a gap, with its text if there is any. The text has at most a quarter of the size of
    /// a leaf.
    pub(crate) fn insert(&mut self, gap: Gap, new: Piece, text: &[u8]) {
        if self.leaves.is_empty() {
            let leaf = Leaf::new((NIL, NIL, NIL), Vec::with_capacity(1), Vec::new(), Width::default());
            self.leaves.reserve_exact(1);
            self.leaves.push(leaf);
        }
        let Gap { leaf: at, piece: mut slot, mut offset, mut before } = gap;
        let leaf = &mut self.leaves[at as usize];
        if !text.is_empty() {
            let byte = leaf.byte_at(before + offset);
            insert_bytes(&mut leaf.text, byte, text);
        }
        let width = Width::measure(new.len, text);
        leaf.width += width;
        let pieces = &mut leaf.pieces;
        if offset > 0 && offset < pieces[slot].len {
            let rest = pieces[slot].skip(offset);
            pieces[slot].len = offset;
            reserve(pieces, 2, MAX_PIECES / 4);
            pieces.splice(slot + 1..slot + 1, [new, rest]);
            slot += 1;
            before += offset;
            offset = new.len;
        } else {
            // The gap is between two pieces. Make `slot` refer to the second one.
            if offset > 0 {
                slot += 1;
                before += offset;
            }
            if slot > 0 && pieces[slot - 1].joins(&new) {
                slot -= 1;
                before -= pieces[slot].len;
                pieces[slot].len += new.len;
                offset = pieces[slot].len;
                if pieces.get(slot + 1).is_some_and(|next| pieces[slot].joins(next)) {
                    pieces[slot].len += pieces.remove(slot + 1).len;
                }
            } else {
                offset = new.len;
                if pieces.get(slot).is_some_and(|next| new.joins(next)) {
                    pieces[slot] = Piece { len: new.len + pieces[slot].len, ..new };
                } else {
                    reserve(pieces, 1, MAX_PIECES / 4);
                    pieces.insert(slot, new);
                }
            }
        }
        let is_full = pieces.len() > MAX_PIECES || leaf.text.len() > MAX_LEAF_BYTES;
        self.last = Gap { leaf: at, piece: slot, offset, before };
        self.update_widths(at, |old| *old += width);
        if is_full {
            self.split(at);
        }
    }

    /// Removes elements after a gap, as many as are in one piece, at most `len`. Returns the removed piece.
    pub(crate) fn remove(&mut self, mut gap: Gap, len: u32) -> Piece {
        let mut leaf = &mut self.leaves[gap.leaf as usize];
        if gap.offset == leaf.pieces[gap.piece].len {
            gap = Gap { piece: gap.piece + 1, offset: 0, before: gap.before + gap.offset, ..gap };
            if gap.piece == leaf.pieces.len() {
                gap = Gap { leaf: leaf.next, piece: 0, offset: 0, before: 0 };
                leaf = &mut self.leaves[gap.leaf as usize];
            }
        }
        let Gap { leaf: at, piece: slot, offset, before } = gap;
        let old = leaf.pieces[slot];
        let len = len.min(old.len - offset);
        let mut width = Width { len, wide: 0 };
        if !leaf.text.is_empty() {
            let from = leaf.byte_at(before + offset);
            let to = from + byte_at(&leaf.text[from..], leaf.width.len - before - offset, len);
            width = Width::measure(len, &leaf.text[from..to]);
            leaf.text.drain(from..to);
        }
        leaf.width = leaf.width.minus(width);
        let rest = old.skip(offset + len);
        let mut new_gap = gap;
        if offset == 0 && slot > 0 {
            let len = leaf.pieces[slot - 1].len;
            new_gap = Gap { piece: slot - 1, offset: len, before: before - len, ..gap };
        }
        match (offset, rest.len) {
            (0, 0) => _ = leaf.pieces.remove(slot),
            (0, _) => leaf.pieces[slot] = rest,
            (_, 0) => leaf.pieces[slot].len = offset,
            _ => {
                leaf.pieces[slot].len = offset;
                reserve(&mut leaf.pieces, 1, MAX_PIECES / 4);
                leaf.pieces.insert(slot + 1, rest);
            }
        }
        let pieces = leaf.pieces.len();
        self.last = new_gap;
        self.update_widths(at, |old| *old = old.minus(width));
        if pieces > MAX_PIECES {
            self.split(at);
        } else if pieces == 0 {
            self.drop_leaf(at);
        } else if pieces < MAX_PIECES / 4 {
            self.merge_next(at);
        }
        Piece { len, ..old.skip(offset) }
    }

    /// Applies a change of a leaf's width to all its ancestors.
    fn update_widths(&mut self, leaf: u32, change: impl Fn(&mut Width)) {
        change(&mut self.width);
        let mut child = leaf;
        let mut at = self.leaves[leaf as usize].parent;
        while at != NIL {
            let inner = &mut self.inners[at as usize];
            let slot = inner.slot_of(child);
            inner.last_slot = slot as u32;
            change(&mut inner.widths[slot]);
            child = at;
            at = inner.parent;
        }
    }

    /// Moves the second half of a leaf to a new one: half of the pieces, or else half of the text.
    fn split(&mut self, at: u32) {
        let leaf = &mut self.leaves[at as usize];
        let last = self.last.before + self.last.offset;
        // After an append, split near the end. An even split would leave all leaves half empty during sequential typing.
        let is_at_end = last == leaf.width.len;
        let half = if is_at_end { leaf.pieces.len() - 1 } else { leaf.pieces.len() / 2 };
        let mut before = leaf.pieces[..half].iter().map(|piece| piece.len).sum::<u32>();
        let mut slot = half;
        if leaf.pieces.len() <= MAX_PIECES {
            before = if is_at_end { leaf.width.len / 8 * 7 } else { leaf.width.len / 2 };
            let mut start = 0;
            slot = 0;
            while start + leaf.pieces[slot].len <= before {
                start += leaf.pieces[slot].len;
                slot += 1;
            }
            if start < before {
                let rest = leaf.pieces[slot].skip(before - start);
                leaf.pieces[slot].len = before - start;
                slot += 1;
                leaf.pieces.insert(slot, rest);
            }
        }
        let byte = leaf.byte_at(before);
        let pieces = leaf.pieces.split_off(slot);
        let text = leaf.text.split_off(byte);
        leaf.pieces.shrink_to_fit();
        leaf.text.shrink_to_fit();
        let width = Width::measure(leaf.width.len - before, &text);
        leaf.width = leaf.width.minus(width);
        let next = leaf.next;
        let new = Leaf::new((leaf.parent, at, next), pieces, text, width);
        let new_at = allocate(&mut self.leaves, &mut self.free_leaves, new);
        self.leaves[at as usize].next = new_at;
        if let Some(next) = self.leaves.get_mut(next as usize) {
            next.prev = new_at;
        }
        self.last = if last <= before { self.gap_in(at, last) } else { self.gap_in(new_at, last - before) };
        self.add_child((at, new_at), width, true);
    }

    /// Links a node that was split off after its sibling `old`, and moves `width` from `old` to it.
    fn add_child(&mut self, (old, new): (u32, u32), width: Width, is_leaf: bool) {
        let parent =
            if is_leaf { self.leaves[old as usize].parent } else { self.inners[old as usize].parent };
        let mut at = parent;
        if at == NIL {
            let mut root = Inner { len: 1, over_leaves: is_leaf, ..Inner::EMPTY };
            root.children[0] = old;
            root.widths[0] = self.width;
            at = allocate(&mut self.inners, &mut self.free_inners, root);
            self.root = at;
            self.set_parent(old, is_leaf, at);
        } else if self.inners[at as usize].len as usize == MAX_CHILDREN {
            let upper = self.split_inner(at);
            if self.inners[upper as usize].children[..MAX_CHILDREN / 2].contains(&old) {
                at = upper;
            }
        }
        let inner = &mut self.inners[at as usize];
        let slot = inner.slot_of(old);
        let len = inner.len as usize;
        inner.children.copy_within(slot + 1..len, slot + 2);
        inner.widths.copy_within(slot + 1..len, slot + 2);
        inner.children[slot + 1] = new;
        inner.widths[slot + 1] = width;
        inner.widths[slot] = inner.widths[slot].minus(width);
        inner.len += 1;
        self.set_parent(new, is_leaf, at);
    }

    pub(super) fn set_parent(&mut self, child: u32, is_leaf: bool, parent: u32) {
        if is_leaf {
            self.leaves[child as usize].parent = parent;
        } else {
            self.inners[child as usize].parent = parent;
        }
    }

    /// Moves the second half of a full node to a new one, and returns that.
    fn split_inner(&mut self, at: u32) -> u32 {
        let old = &mut self.inners[at as usize];
        let mut new = Inner { len: (MAX_CHILDREN / 2) as u32, ..old.clone() };
        new.children.copy_within(MAX_CHILDREN / 2.., 0);
        new.widths.copy_within(MAX_CHILDREN / 2.., 0);
        old.len = (MAX_CHILDREN / 2) as u32;
        let over_leaves = old.over_leaves;
        let mut width = Width::default();
        for part in &new.widths[..MAX_CHILDREN / 2] {
            width += *part;
        }
        let children = new.children;
        let new_at = allocate(&mut self.inners, &mut self.free_inners, new);
        for child in &children[..MAX_CHILDREN / 2] {
            self.set_parent(*child, over_leaves, new_at);
        }
        self.add_child((at, new_at), width, false);
        new_at
    }

    /// Frees an empty leaf, unless it is the only one.
    fn drop_leaf(&mut self, at: u32) {
        let Leaf { parent, prev, next, .. } = self.leaves[at as usize];
        if prev == NIL && next == NIL {
            self.last = Gap { leaf: at, piece: 0, offset: 0, before: 0 };
            return;
        }
        if let Some(prev) = self.leaves.get_mut(prev as usize) {
            prev.next = next;
        }
        if let Some(next) = self.leaves.get_mut(next as usize) {
            next.prev = prev;
        }
        self.free_leaf(at);
        self.remove_child(parent, at);
        self.last = Gap { leaf: if prev == NIL { next } else { prev }, piece: 0, offset: 0, before: 0 };
    }

    fn free_leaf(&mut self, leaf: u32) {
        let leaf_at = &mut self.leaves[leaf as usize];
        leaf_at.pieces = Vec::new();
        leaf_at.text = Vec::new();
        self.free_leaves.push(leaf);
    }

    fn remove_child(&mut self, at: u32, child: u32) {
        let inner = &mut self.inners[at as usize];
        let slot = inner.slot_of(child);
        let len = inner.len as usize;
        inner.children.copy_within(slot + 1..len, slot);
        inner.widths.copy_within(slot + 1..len, slot);
        inner.len -= 1;
        if inner.len == 0 {
            let parent = inner.parent;
            self.free_inners.push(at);
            self.remove_child(parent, at);
        }
    }

    /// Appends the next leaf to this one if both are small.
    fn merge_next(&mut self, at: u32) {
        let leaf = &self.leaves[at as usize];
        let next_at = leaf.next;
        let Some(next) = self.leaves.get(next_at as usize) else { return };
        // Only siblings merge, so no width changes above their parent. The result is at most half full, so that the
        // next insertion does not split it again.
        if next.parent != leaf.parent
            || leaf.pieces.len() + next.pieces.len() > MAX_PIECES / 2
            || leaf.text.len() + next.text.len() > MAX_LEAF_BYTES / 2
        {
            return;
        }
        let next = &mut self.leaves[next_at as usize];
        let mut pieces = mem::take(&mut next.pieces);
        let mut text = mem::take(&mut next.text);
        let parent = next.parent;
        let width = next.width;
        let after = next.next;
        let leaf = &mut self.leaves[at as usize];
        leaf.pieces.append(&mut pieces);
        leaf.text.append(&mut text);
        leaf.width += width;
        leaf.next = after;
        if let Some(after) = self.leaves.get_mut(after as usize) {
            after.prev = at;
        }
        let inner = &mut self.inners[parent as usize];
        let slot = inner.slot_of(at);
        inner.widths[slot] += width;
        self.free_leaf(next_at);
        self.remove_child(parent, next_at);
    }
}

impl Leaf {
    fn new((parent, prev, next): (u32, u32, u32), pieces: Vec<Piece>, text: Vec<u8>, width: Width) -> Self {
        Self { parent, prev, next, width, pieces, text }
    }
}

/// Stores a node in a free slot of the arena, or appends it. Returns its index.
fn allocate<N>(nodes: &mut Vec<N>, free: &mut Vec<u32>, node: N) -> u32 {
    if let Some(at) = free.pop() {
        nodes[at as usize] = node;
        return at;
    }
    nodes.push(node);
    nodes.len() as u32 - 1
}

/// Reserves capacity for `additional` items. Leaves take most of a text's memory, so they grow in small steps instead
/// of doubling.
fn reserve<T>(items: &mut Vec<T>, additional: usize, step: usize) {
    if items.capacity() - items.len() < additional {
        items.reserve_exact(additional.max(items.len().min(step)));
    }
}

fn insert_bytes(text: &mut Vec<u8>, at: usize, new: &[u8]) {
    reserve(text, new.len(), MAX_LEAF_BYTES / 8);
    if let [one] = new {
        return text.insert(at, *one);
    }
    let old = text.len();
    text.resize(old + new.len(), 0);
    text.copy_within(at..old, at + new.len());
    text[at..at + new.len()].copy_from_slice(new);
}
