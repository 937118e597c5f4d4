//! Growth policies of lists: how much capacity a full list gets, and when a long one becomes a tree.

use alloc::vec::Vec;

/// Up to this many items, a linear scan is faster than a lookup. Longer lists become trees with O(log n) operations. A
/// counter has one item per incarnation of a replica, and untrusted input can contain any number.
pub(crate) const MANY: usize = 32;

/// Appends an item. The capacity doubles from one, not from four, because an edit can have very many short lists.
pub(crate) fn push_from_one<T>(list: &mut Vec<T>, item: T) {
    if list.capacity() < 2 {
        list.reserve_exact(1);
    }
    list.push(item);
}

/// Appends an item to a list that never shrinks. A full list grows by an eighth, so little of its memory is unused.
pub(crate) fn push_tight<T>(list: &mut Vec<T>, item: T) {
    if list.len() == list.capacity() {
        list.reserve_exact(list.len() / 8 + 1);
    }
    list.push(item);
}
