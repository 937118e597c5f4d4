//! Identifies the entries that share a map key, so that the encoder can write them contiguously.

/// A map key that may have several entries: the slot of the key, and the field of the map.
///
/// Equal documents may use different slots. So groups only distinguish entries, and their order has no
/// meaning. A map returns a group from [`Wire::group`](super::Wire::group), and a struct adds its field:
///
/// ```
/// use crdt_core::codec::Group;
///
/// let (orders, shelves) = (Group::of_key(7).in_field(1), Group::of_key(7).in_field(2));
/// assert!(orders.is_some() && orders != shelves);
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Group {
    pub(super) field: u64,
    pub(super) slot: u32,
}

impl Group {
    /// Creates the group of the entries under the key in this slot.
    #[must_use]
    pub const fn of_key(slot: u32) -> Self {
        Self { field: 0, slot }
    }

    /// Returns the group for a map in the field with this tag. A type with several maps uses one field per
    /// map. Returns `None` within three nested structs. Entries are then not grouped.
    #[must_use]
    pub fn in_field(self, tag: u32) -> Option<Self> {
        // The tag of the outermost struct comes last and goes into the low half, so that different paths stay
        // different.
        let field = self.field.checked_mul(1 << 32)? + u64::from(tag);
        Some(Self { field, ..self })
    }
}
