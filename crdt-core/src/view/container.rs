//! The identity of a key's or an item's value, for an undo.

use core::any::TypeId;

/// Identifies the value of a key or an item in a view, while that view is borrowed. So an undo can name a container without
/// the types of its keys.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Container {
    address: usize,
    /// A value can have the address of its first part.
    of: TypeId,
}

impl Container {
    pub(crate) fn of<V: 'static>(value: &V) -> Self {
        Self { address: core::ptr::from_ref(value).addr(), of: TypeId::of::<V>() }
    }
}
