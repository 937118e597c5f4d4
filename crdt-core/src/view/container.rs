//! The identity of a value within a view, for an undo or an index.

use core::any::TypeId;

/// Identifies the value of a key or an item by its address, while its view is borrowed. This lets an undo refer to a
/// container without knowing its key types.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Container {
    address: usize,
    /// Distinguishes a value from its first field, which can have the same address.
    of: TypeId,
}

impl Container {
    pub(crate) fn of<V: 'static>(value: &V) -> Self {
        Self { address: core::ptr::from_ref(value).addr(), of: TypeId::of::<V>() }
    }
}
