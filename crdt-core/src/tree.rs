//! Builds an acyclic tree from records with parent references.
//!
//! `crdt-web/npm/parent-tree.js` implements the same rules for browser clients.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::iter::{from_fn, successors};

/// An acyclic tree in which each id appears once, built from records with parent references.
///
/// It is a snapshot, and stores nothing in a document. Equal records give an equal tree on all replicas.
///
/// | records | tree |
/// |---|---|
/// | no parent, or a missing one | the node is a root |
/// | a cycle, as after concurrent moves | the node with the lowest id of the cycle becomes a root |
/// | the same parent | the children have the order of their records |
/// | a duplicate id | only the first record counts |
///
/// ```
/// use crdt_core::Tree;
///
/// let tree = Tree::new([(1, Some(2)), (2, Some(1)), (3, None)]);
/// assert!(tree.walk(None).eq([(&1, 0), (&2, 1), (&3, 0)]));
/// assert_eq!(tree.plan_move(&2, Some(&3)), Some(vec![(1, None), (2, Some(3))]));
/// ```
#[derive(Clone, Debug)]
pub struct Tree<K> {
    nodes: Vec<Node<K>>,
    indices: BTreeMap<K, usize>,
    roots: Vec<usize>,
}

#[derive(Clone, Debug)]
struct Node<K> {
    id: K,
    /// The parent in the record, which may be missing or form a cycle.
    written_parent: Option<K>,
    /// The index of the effective parent, or `None` for a root.
    parent: Option<usize>,
    children: Vec<usize>,
    /// If the record is part of a cycle, the node of that cycle which was made a root.
    cycle_top: Option<usize>,
}

impl<K: Ord + Clone> Tree<K> {
    /// Builds the tree from `(id, parent)` pairs, in O(n log n) time at any depth.
    pub fn new(records: impl IntoIterator<Item = (K, Option<K>)>) -> Self {
        let mut tree = Self { nodes: Vec::new(), indices: BTreeMap::new(), roots: Vec::new() };
        for (id, written_parent) in records {
            if !tree.contains(&id) {
                tree.indices.insert(id.clone(), tree.nodes.len());
                tree.nodes.push(Node {
                    id,
                    written_parent,
                    parent: None,
                    children: Vec::new(),
                    cycle_top: None,
                });
            }
        }
        for node in &mut tree.nodes {
            node.parent = node.written_parent.as_ref().and_then(|id| tree.indices.get(id).copied());
        }
        tree.break_cycles();
        for index in 0..tree.nodes.len() {
            match tree.nodes[index].parent {
                Some(parent) => tree.nodes[parent].children.push(index),
                None => tree.roots.push(index),
            }
        }
        tree
    }

    /// Returns whether a record has this id.
    #[must_use]
    pub fn contains(&self, id: &K) -> bool {
        self.indices.contains_key(id)
    }

    /// Returns the parent in the tree, or `None` for a root or an unknown id.
    #[must_use]
    pub fn parent(&self, id: &K) -> Option<&K> {
        Some(&self.nodes[self.nodes[*self.indices.get(id)?].parent?].id)
    }

    /// Returns the children of a node, or the roots for `None`.
    pub fn children<'a>(&'a self, parent: Option<&K>) -> impl Iterator<Item = &'a K> + use<'a, K> {
        self.child_indices(parent).iter().map(|at| &self.nodes[*at].id)
    }

    /// Returns the descendants of a node, or all nodes for `None`, in depth-first preorder. Each comes with its depth,
    /// from 0.
    pub fn walk<'a>(&'a self, parent: Option<&K>) -> impl Iterator<Item = (&'a K, usize)> + use<'a, K> {
        let mut stack: Vec<_> = self.child_indices(parent).iter().rev().map(|at| (*at, 0)).collect();
        from_fn(move || {
            let (index, depth) = stack.pop()?;
            stack.extend(self.nodes[index].children.iter().rev().map(|child| (*child, depth + 1)));
            Some((&self.nodes[index].id, depth))
        })
    }

    /// Returns the pairs of an id and its new parent that move this node and no other. Write them in one update.
    ///
    /// Returns `None` if an id is unknown, or if `parent` is the node or one of its descendants.
    #[must_use]
    pub fn plan_move(&self, id: &K, parent: Option<&K>) -> Option<Vec<(K, Option<K>)>> {
        let index = *self.indices.get(id)?;
        if let Some(parent) = parent
            && self.path_to_root(*self.indices.get(parent)?).any(|above| above == index)
        {
            return None;
        }
        if self.nodes[index].written_parent.as_ref() == parent {
            return Some(Vec::new());
        }
        // The move breaks the cycle, so its root would jump below the parent in its record. Pin that node as a root.
        let top = self.nodes[index].cycle_top.filter(|top| *top != index);
        let pinned = top.map(|top| (self.nodes[top].id.clone(), None));
        Some(pinned.into_iter().chain([(id.clone(), parent.cloned())]).collect())
    }

    /// Makes the lowest id of each cycle a root. The choice depends only on the ids, so all replicas agree.
    fn break_cycles(&mut self) {
        let mut reached_from = vec![None; self.nodes.len()];
        for start in 0..self.nodes.len() {
            let mut next = Some(start);
            while let Some(at) = next.filter(|index| reached_from[*index].is_none()) {
                reached_from[at] = Some(start);
                next = self.nodes[at].parent;
            }
            // Reaching a node of this same traversal proves a cycle. Earlier traversals have already handled their
            // nodes.
            let Some(first) = next.filter(|at| reached_from[*at] == Some(start)) else { continue };
            let cycle: Vec<_> =
                self.path_to_root(first).skip(1).take_while(|at| *at != first).chain([first]).collect();
            let top = cycle.iter().copied().min_by_key(|at| &self.nodes[*at].id).unwrap_or(first);
            self.nodes[top].parent = None;
            for index in cycle {
                self.nodes[index].cycle_top = Some(top);
            }
        }
    }

    fn path_to_root(&self, start: usize) -> impl Iterator<Item = usize> {
        successors(Some(start), |at| self.nodes[*at].parent)
    }

    fn child_indices(&self, parent: Option<&K>) -> &[usize] {
        let Some(parent) = parent else { return &self.roots };
        self.indices.get(parent).map_or(&[], |at| &self.nodes[*at].children)
    }
}
