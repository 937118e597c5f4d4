//! Search trees for keys with many payloads.

use core::hash::BuildHasher;
use core::iter::successors;

use foldhash::fast::RandomState;
use hashbrown::HashMap;

use super::pages::NONE;

/// Indices into `Node::children`. The left subtree has the earlier slots of the chain.
const LEFT: usize = 0;
const RIGHT: usize = 1;

/// The slots of each long chain as a search tree. Finding a position, or the slot before another one, takes
/// logarithmic time.
///
/// A tree contains either all slots of a chain or none. The trees are treaps (Seidel, Aragon 1996): each slot has a
/// random priority, and is below all slots of higher priority. A tree is therefore balanced in expectation for any
/// order of changes. All trees share one hash map from slot to node.
#[derive(Clone, Default)]
pub(super) struct OverflowTrees {
    nodes: HashMap<u32, Node, RandomState>,
}

/// The neighbours of a slot in its tree, or `NONE`.
#[derive(Clone, Copy)]
struct Node {
    parent: u32,
    children: [u32; 2],
}

impl OverflowTrees {
    /// Returns whether no chain has a tree.
    pub(super) fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// Returns whether the chain of a slot has a tree.
    pub(super) fn contains(&self, slot: u32) -> bool {
        self.nodes.contains_key(&slot)
    }

    /// Returns the heap size in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        self.nodes.allocation_size()
    }

    /// Returns the slot before this one, unless this one is the first of its chain.
    pub(super) fn previous(&self, slot: u32) -> Option<u32> {
        let Some(left) = self.child(slot, LEFT) else {
            let mut path = self.path_to_root(slot);
            return path.find_map(|at| self.parent(at).filter(|&parent| self.side(parent, at) == RIGHT));
        };
        successors(Some(left), |&at| self.child(at, RIGHT)).last()
    }

    /// Returns the last slot of a chain for which `is_before` holds. It must hold for the first slot. If it
    /// fails for a slot, it must fail for all later ones.
    pub(super) fn last_before(&self, first: u32, is_before: impl Fn(u32) -> bool) -> u32 {
        let mut last = first;
        let mut next = self.path_to_root(first).last();
        while let Some(at) = next {
            let is_before = is_before(at);
            last = if is_before { at } else { last };
            next = self.child(at, if is_before { RIGHT } else { LEFT });
        }
        last
    }

    /// Adds a chain, given in its order.
    pub(super) fn add_chain(&mut self, chain: impl Iterator<Item = u32>) {
        chain.fold(NONE, |last, slot| {
            self.insert_leaf(last, RIGHT, slot);
            slot
        });
    }

    /// Adds a slot before the first of its chain.
    pub(super) fn push_front(&mut self, first: u32, slot: u32) {
        self.insert_leaf(first, LEFT, slot);
    }

    /// Adds a slot between two neighbours of a chain.
    pub(super) fn insert_between(&mut self, before: u32, slot: u32, next: u32) {
        // Of two adjacent slots, one is a descendant of the other. The descendant has no child on the side that faces
        // its neighbour.
        match self.child(before, RIGHT) {
            None => self.insert_leaf(before, RIGHT, slot),
            Some(_) => self.insert_leaf(next, LEFT, slot),
        }
    }

    /// Removes a slot. If only one slot would be left, removes it too.
    pub(super) fn remove(&mut self, slot: u32) {
        // Rotate the slot down until it is a leaf.
        while let Some(child) = self.higher_child(slot) {
            self.rotate_up(child);
        }
        if let Some(parent) = self.parent(slot) {
            self.replace_child(parent, slot, NONE);
            if self.is_singleton(parent) {
                self.nodes.remove(&parent);
            }
        }
        self.nodes.remove(&slot);
        if self.nodes.len() < self.nodes.capacity() / 4 {
            self.nodes.shrink_to_fit();
        }
    }

    /// Inserts a slot as a leaf or a new root, then rotates it up to restore the heap order of priorities.
    fn insert_leaf(&mut self, parent: u32, side: usize, slot: u32) {
        self.nodes.insert(slot, Node { parent: NONE, children: [NONE; 2] });
        if parent != NONE {
            self.set_child(parent, side, slot);
        }
        let priority = self.priority(slot);
        while let Some(parent) = self.parent(slot)
            && self.priority(parent) < priority
        {
            self.rotate_up(slot);
        }
    }

    /// Rotates a child above its parent. The order of the slots does not change.
    fn rotate_up(&mut self, child: u32) {
        let Node { parent, children } = *self.node(child);
        let side = self.side(parent, child);
        let grandparent = self.node(parent).parent;
        self.set_child(parent, side, children[1 - side]);
        self.set_child(child, 1 - side, parent);
        self.node_mut(child).parent = grandparent;
        if grandparent != NONE {
            self.replace_child(grandparent, parent, child);
        }
    }

    fn set_child(&mut self, parent: u32, side: usize, child: u32) {
        self.node_mut(parent).children[side] = child;
        if child != NONE {
            self.node_mut(child).parent = parent;
        }
    }

    fn replace_child(&mut self, parent: u32, old: u32, new: u32) {
        self.set_child(parent, self.side(parent, old), new);
    }

    /// Iterates from a slot to the root of its tree.
    fn path_to_root(&self, slot: u32) -> impl Iterator<Item = u32> + '_ {
        successors(Some(slot), |&at| self.parent(at))
    }

    fn parent(&self, slot: u32) -> Option<u32> {
        Some(self.node(slot).parent).filter(|&parent| parent != NONE)
    }

    fn child(&self, slot: u32, side: usize) -> Option<u32> {
        Some(self.node(slot).children[side]).filter(|&child| child != NONE)
    }

    /// Returns the side on which the parent has this child.
    fn side(&self, parent: u32, child: u32) -> usize {
        if self.node(parent).children[RIGHT] == child { RIGHT } else { LEFT }
    }

    /// Returns the child with the higher priority.
    fn higher_child(&self, slot: u32) -> Option<u32> {
        let children = self.node(slot).children.into_iter().filter(|&child| child != NONE);
        children.max_by_key(|&child| self.priority(child))
    }

    fn is_singleton(&self, slot: u32) -> bool {
        let Node { parent, children } = *self.node(slot);
        parent == NONE && children == [NONE; 2]
    }

    /// Returns the treap priority of a slot. Hashes twice, because single hashes of consecutive numbers are correlated.
    fn priority(&self, slot: u32) -> u64 {
        let hasher = self.nodes.hasher();
        hasher.hash_one(hasher.hash_one(slot))
    }

    fn node(&self, slot: u32) -> &Node {
        self.nodes.get(&slot).expect("a tree contains all slots of its chain")
    }

    fn node_mut(&mut self, slot: u32) -> &mut Node {
        self.nodes.get_mut(&slot).expect("a tree contains all slots of its chain")
    }

    /// Returns the distance from a slot to the root of its tree.
    #[cfg(test)]
    pub(super) fn depth(&self, slot: u32) -> usize {
        self.path_to_root(slot).count() - 1
    }
}
