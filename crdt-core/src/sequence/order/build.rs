//! Bulk-loads an order index from sorted pieces.

use alloc::vec::Vec;

use super::{Inner, Leaf, MAX_CHILDREN, MAX_LEAF_BYTES, MAX_PIECES, NIL, Order, Width};
use crate::sequence::branches::Piece;

/// Collects pieces into full leaves, and then adds the inner nodes.
pub(crate) struct Builder {
    order: Order,
    /// The leaf that is being filled.
    pieces: Vec<Piece>,
    text: Vec<u8>,
    width: Width,
}

impl Builder {
    pub(crate) fn new() -> Self {
        Self { order: Order::EMPTY, pieces: Vec::new(), text: Vec::new(), width: Width::default() }
    }

    /// Adds a piece after all others, with its text.
    pub(crate) fn push(&mut self, mut piece: Piece, mut text: &str) {
        while !text.is_empty() {
            let mut bytes = text.len().min(MAX_LEAF_BYTES - self.text.len());
            while !text.is_char_boundary(bytes) {
                bytes -= 1;
            }
            if self.pieces.len() == MAX_PIECES || bytes == 0 {
                self.end_leaf();
                continue;
            }
            let (part, rest) = text.split_at(bytes);
            let len = if rest.is_empty() { piece.len } else { part.chars().count() as u32 };
            self.pieces.push(Piece { len, ..piece });
            self.text.extend_from_slice(part.as_bytes());
            self.width += Width::measure(len, part.as_bytes());
            piece = piece.skip(len);
            text = rest;
        }
    }

    fn end_leaf(&mut self) {
        let leaves = &mut self.order.leaves;
        let at = leaves.len() as u32;
        let prev = if let Some(last) = leaves.last_mut() {
            last.next = at;
            at - 1
        } else {
            NIL
        };
        // The copies have no unused capacity.
        let pieces = self.pieces.as_slice().into();
        let text = self.text.as_slice().into();
        leaves.push(Leaf { parent: NIL, prev, next: NIL, width: self.width, pieces, text });
        self.order.width += self.width;
        self.pieces.clear();
        self.text.clear();
        self.width = Width::default();
    }

    /// Returns the index of all pieces.
    pub(crate) fn finish(mut self) -> Order {
        if !self.pieces.is_empty() {
            self.end_leaf();
        }
        let mut order = self.order;
        let mut nodes: Vec<_> = (0u32..).zip(order.leaves.iter().map(|leaf| leaf.width)).collect();
        let mut over_leaves = true;
        while nodes.len() > 1 {
            let parents =
                nodes.chunks(MAX_CHILDREN).map(|children| order.add_parent(children, over_leaves)).collect();
            nodes = parents;
            over_leaves = false;
        }
        order.root = nodes.first().map_or(0, |(root, _)| *root);
        order.leaves.shrink_to_fit();
        order
    }
}

impl Order {
    /// Adds a parent for these nodes, and returns its index and width.
    fn add_parent(&mut self, children: &[(u32, Width)], over_leaves: bool) -> (u32, Width) {
        let at = self.inners.len() as u32;
        let mut inner = Inner { len: children.len() as u32, over_leaves, ..Inner::EMPTY };
        let mut width = Width::default();
        for (slot, (child, child_width)) in children.iter().enumerate() {
            inner.children[slot] = *child;
            inner.widths[slot] = *child_width;
            width += *child_width;
            self.set_parent(*child, over_leaves, at);
        }
        self.inners.push(inner);
        (at, width)
    }
}
