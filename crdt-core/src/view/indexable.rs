//! The reads that an index needs from a map or a set.

use core::hash::Hash;

use super::Crdt;
use crate::clock::Stamp;

/// A map or a set that `Node::index` of `crdt-sync` can order: `LwwMap`, `OrMap`, `OrSet` and the two expiring maps.
///
/// Only this crate implements it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot have an index",
    label = "not one of the types that an index can order",
    note = "select an `LwwMap`, `OrMap`, `OrSet`, `ExpiringMap` or `ExpiringLwwMap`, as in `|shop| &shop.products`"
)]
pub trait Indexable: Crdt {
    /// The key of a map, or the element of a set.
    type Key: Hash + Eq + Clone;
    /// The value of a map, or `()` for a set.
    type Value;

    /// Returns the key of a live entry.
    #[doc(hidden)]
    fn key_in_slot(&self, slot: Self::Slot) -> &Self::Key;

    /// Returns the value of a key, and its deadline if it has one. The deadline may have passed.
    #[doc(hidden)]
    fn record(&self, key: &Self::Key) -> Option<(&Self::Value, Option<Stamp>)>;

    /// Calls `each` with at least the keys that an unreadable entry makes visible.
    #[doc(hidden)]
    fn marked_keys(&self, each: &mut dyn FnMut(&Self::Key)) {
        let _ = each;
    }
}
