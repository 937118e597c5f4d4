//! Caches the location of the last change, so that typing and backspacing need no search of the B-tree.
//!
//! Each change of the order must update or clear the cursor. With a stale `index` or `limit`, the next insertion
//! could land on the wrong side of another element.

use super::branches::{LocalPosition, Nodes, Piece};
use super::order::Order;
use super::path::Path;
use super::{Sequence, Writer};
use crate::dot::ReplicaId;

/// The gap after an element. It is local, and not part of the replicated state.
#[derive(Clone)]
pub(super) struct Cursor {
    /// The number of elements before the gap.
    index: usize,
    /// The element before the gap.
    left: LocalPosition,
    /// The largest key on the branch of `left` that is before the next element.
    limit: i64,
}

impl Cursor {
    /// Returns a cursor at the last change of `order`, or `None` if no element is before it.
    pub(super) fn new(order: &Order, nodes: Nodes<'_>) -> Option<Self> {
        let left = order.last_left()?;
        let gap = order.last_gap();
        let limit = max_key_before(nodes, left.branch, order.neighbours(gap).right);
        Some(Self { index: order.index_of(gap), left, limit })
    }

    /// Returns the cursor after new elements. `right` is the next element.
    pub(super) fn after(new: Piece, index: usize, right: Option<LocalPosition>, nodes: Nodes<'_>) -> Self {
        Self { index, left: new.at(new.len - 1), limit: max_key_before(nodes, new.branch, right) }
    }

    /// Returns whether new elements with these keys, on the branch of `left`, belong at the cursor.
    fn accepts(&self, first: i64, last: i64) -> bool {
        first > self.left.key && last <= self.limit
    }

    /// Returns the branch of `left`, if an insertion of these keys at `index` can extend it.
    pub(super) fn extendable_branch(
        &self,
        index: usize,
        nodes: Nodes<'_>,
        (first, last): (i64, i64),
    ) -> Option<u32> {
        let branch = self.left.branch;
        (self.index == index && self.accepts(first, last) && nodes.is_extendable(branch)).then_some(branch)
    }

    /// Returns the element before an index, if the cursor is there.
    pub(super) fn before(&self, index: usize) -> Option<LocalPosition> {
        (self.index == index).then_some(self.left)
    }

    /// Inserts new elements, and moves the cursor after them. Returns `false` if they belong elsewhere.
    pub(super) fn insert(&mut self, order: &mut Order, new: Piece, text: &[u8]) -> bool {
        if new.branch != self.left.branch || !self.accepts(new.key, new.end() - 1) {
            return false;
        }
        let Some(gap) = order.gap_after(self.left) else { return false };
        order.insert(gap, new, text);
        self.left = new.at(new.len - 1);
        self.index += new.len as usize;
        true
    }

    /// Removes the element before the cursor. Returns `None` if the last change of `order` was elsewhere. Otherwise
    /// returns whether the cursor is still after an element of the same branch.
    pub(super) fn remove(&mut self, order: &mut Order) -> Option<bool> {
        let gap = order.gap_after(self.left)?;
        order.remove(gap.before_last(), 1);
        self.index -= 1;
        let left = order.last_left().filter(|left| left.branch == self.left.branch);
        self.left = left.unwrap_or(self.left);
        Some(left.is_some())
    }
}

/// Returns the largest key on a branch that sorts before `right`. The branch must have an element before `right`.
fn max_key_before(nodes: Nodes<'_>, branch: u32, right: Option<LocalPosition>) -> i64 {
    let Some(right) = right else { return i64::MAX };
    let branch = nodes.main(branch);
    let other = nodes.main(right.branch);
    if branch == other {
        return right.key - 1;
    }
    nodes.child_toward(other, branch).map_or(i64::MAX, |step| nodes.link(step).after)
}

impl Sequence {
    /// Returns the branch on which a writer continues at an index, if the last change was there. `keys` are the
    /// first and the last one of the new elements.
    pub(super) fn extendable_branch(
        &self,
        index: usize,
        writer: ReplicaId,
        keys: (i64, i64),
    ) -> Option<(u32, Path)> {
        let (cursor, path) = self.cursor.as_ref()?;
        let branch = cursor.extendable_branch(index, self.nodes(), keys)?;
        let is_same_writer = self.nodes().get(branch).writer.is_some_and(|owner| owner.id == writer);
        if !is_same_writer {
            return None;
        }
        let path = path.clone().unwrap_or_else(|| self.nodes().path(branch));
        Some((branch, path))
    }

    /// Returns the element before an index, if the last change was there.
    pub(super) fn before(&self, index: usize) -> Option<LocalPosition> {
        self.cursor.as_ref().and_then(|(cursor, _)| cursor.before(index))
    }

    /// Inserts characters at the cursor, if their position is there. `piece` creates them from their branch. Returns
    /// the branch.
    pub(super) fn insert_at_cursor(
        &mut self,
        (path, writer): (&Path, Writer),
        piece: impl FnOnce(u32) -> Piece,
        text: &[u8],
    ) -> Option<u32> {
        let (cursor, cached_path) = self.cursor.as_mut()?;
        let branch = cursor.left.branch;
        if self.branches.nodes().get(branch).writer != Some(writer) || cached_path.as_ref() != Some(path) {
            return None;
        }
        let new = piece(branch);
        let left = cursor.left;
        if !cursor.insert(&mut self.order, new, text) {
            return None;
        }
        self.branches.retain_many(branch, new.len);
        // Only the first key after a removal can pass its hint.
        if self.removal_hints.last().is_some_and(|last| last.branch == branch && last.key > left.key) {
            self.drop_passed_hints(Some(left), new.at(0));
        }
        Some(branch)
    }

    /// Removes the element at `pos` if it is directly before the cursor. Returns `false` otherwise.
    pub(super) fn remove_at_cursor(&mut self, pos: LocalPosition) -> bool {
        let cursor = self.cursor.as_mut().filter(|(cursor, _)| cursor.left == pos);
        let Some(is_valid) = cursor.and_then(|(cursor, _)| cursor.remove(&mut self.order)) else {
            return false;
        };
        if !is_valid {
            self.move_cursor(None);
        }
        true
    }

    /// Moves the cursor to the last change. The path is that of the element before it, if it is known.
    pub(super) fn move_cursor(&mut self, path: Option<&Path>) {
        let cursor = Cursor::new(&self.order, self.branches.nodes());
        self.cursor = cursor.map(|cursor| (cursor, path.cloned()));
    }
}
