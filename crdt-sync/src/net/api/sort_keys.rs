//! The sort keys that have prefixes.

use std::cmp::Ordering;

/// A sort key that [`Index::prefix`](crate::Index::prefix) can search: a `String`, a `Vec`, or a tuple of two or three.
#[diagnostic::on_unimplemented(
    message = "a sort key of the type `{Self}` has no prefixes",
    note = "a `String`, a `Vec` and a tuple have them; for other sort keys, use `range`"
)]
pub trait HasPrefix {
    /// The start of a sort key.
    type Prefix;

    /// Returns `Equal` if the sort key begins with `prefix`. Otherwise tells on which side of such sort keys it is.
    fn compare_start(&self, prefix: &Self::Prefix) -> Ordering;
}

impl HasPrefix for String {
    type Prefix = Self;

    fn compare_start(&self, prefix: &Self) -> Ordering {
        if self.starts_with(prefix) { Ordering::Equal } else { self.cmp(prefix) }
    }
}

impl<E: Ord> HasPrefix for Vec<E> {
    type Prefix = Self;

    fn compare_start(&self, prefix: &Self) -> Ordering {
        if self.starts_with(prefix) { Ordering::Equal } else { self.cmp(prefix) }
    }
}

/// The prefix is the whole first part.
impl<A: Ord, B> HasPrefix for (A, B) {
    type Prefix = A;

    fn compare_start(&self, prefix: &A) -> Ordering {
        self.0.cmp(prefix)
    }
}

/// The prefix is the whole first part.
impl<A: Ord, B, C> HasPrefix for (A, B, C) {
    type Prefix = A;

    fn compare_start(&self, prefix: &A) -> Ordering {
        self.0.cmp(prefix)
    }
}
