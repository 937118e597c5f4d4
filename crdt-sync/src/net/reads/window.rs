//! The part of an index that a query selects.

use std::cmp::Ordering;
use std::sync::Arc;

/// Tells whether a sort key is below a range, within it, or above it.
pub(in crate::net) type Locate<I> = dyn Fn(&I) -> Ordering + Send + Sync;

/// Consecutive rows of an index, and a direction. Rows ascend by their sort key, and then by their key.
#[derive(Clone)]
pub(in crate::net) struct Window<K, I> {
    pub(in crate::net) range: Arc<Locate<I>>,
    /// Only the rows that follow this one, in the window's direction, belong to it. The row itself need not exist.
    pub(in crate::net) after: Option<(I, K)>,
    pub(in crate::net) is_reversed: bool,
}

impl<K: Ord, I: Ord> Window<K, I> {
    /// Tells whether a row is below the window, within it, or above it.
    pub(super) fn locate(&self, row: (&I, &K)) -> Ordering {
        (self.range)(row.0).then_with(|| match &self.after {
            Some(cursor) if !self.follows(row, cursor) => self.far_side().reverse(),
            _ => Ordering::Equal,
        })
    }

    /// Works like `locate`, for the window's rows up to `last`.
    pub(super) fn locate_until(&self, row: (&I, &K), last: Option<&(I, K)>) -> Ordering {
        self.locate(row).then_with(|| match last {
            Some(last) if self.follows(row, last) => self.far_side(),
            _ => Ordering::Equal,
        })
    }

    fn follows(&self, row: (&I, &K), (sort_key, key): &(I, K)) -> bool {
        row.cmp(&(sort_key, key)) == self.far_side()
    }

    /// Returns the side towards which the window is read.
    fn far_side(&self) -> Ordering {
        if self.is_reversed { Ordering::Less } else { Ordering::Greater }
    }
}
