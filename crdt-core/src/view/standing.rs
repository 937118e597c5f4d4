//! The state of the containers around an entry, for an undo.

/// Tells how many of the containers around an entry are in a view. [`Crdt::standing`](super::Crdt::standing) returns it.
///
/// An undo compares it with the standing directly after its change. If a container has gone since, another writer has
/// removed it, and the entry does not come back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// The number of containers that show, from the outermost one on.
    pub(crate) shown: u8,
    /// The number of these before the first [loose](Presence::Loose) one.
    pub(crate) firm: u8,
    /// Whether a container does not show.
    pub(crate) is_cut: bool,
    /// Whether the entry would begin a counter, a list item, a JSON container or a struct with a required field.
    pub(crate) is_first: bool,
    /// Whether the entry would open a JSON container that has content already, such as a leftover.
    pub(crate) reveals: bool,
    /// Whether the entry belongs to a counter. Its tombstones hide no later write.
    pub(crate) is_count: bool,
    /// Whether the entry belongs to a field that this build does not know.
    pub(crate) is_unknown: bool,
}

/// The state of one container.
#[derive(Clone, Copy)]
pub(crate) enum Presence {
    Absent,
    /// It was removed, and shows only because of a concurrent edit.
    Loose,
    Firm,
}

impl Standing {
    /// Returns the standing of an entry without a container.
    pub(crate) fn first(is_first: bool) -> Self {
        Self { is_first, ..Self::default() }
    }

    /// Returns the standing of an entry of an unknown field.
    #[doc(hidden)]
    #[must_use]
    pub fn __unknown() -> Self {
        Self { is_unknown: true, ..Self::default() }
    }

    /// Returns the part that describes the containers. A step keeps only this part.
    pub(crate) fn containers(self) -> Self {
        Self { shown: self.shown, firm: self.firm, is_cut: self.is_cut, ..Self::default() }
    }

    /// Marks the entry of a required field, if its struct has no other content yet.
    #[doc(hidden)]
    #[must_use]
    pub fn __or_first(self, is_first: bool) -> Self {
        Self { is_first: self.is_first || is_first, ..self }
    }

    /// Adds a container on the outside.
    pub(crate) fn inside(self, container: Presence) -> Self {
        let shown = self.shown.saturating_add(1);
        let firm = self.firm.saturating_add(1);
        match container {
            Presence::Absent => Self { shown: 0, firm: 0, is_cut: true, ..self },
            Presence::Loose => Self { shown, firm: 0, ..self },
            Presence::Firm => Self { shown, firm, ..self },
        }
    }

    /// Returns whether a container was removed since an earlier standing.
    pub(crate) fn is_below(self, earlier: Self) -> bool {
        self.shown < earlier.shown || self.firm < earlier.firm
    }

    /// Returns the standing with the containers that both have.
    pub(crate) fn least(self, other: Self) -> Self {
        let shown = self.shown.min(other.shown);
        let firm = self.firm.min(other.firm);
        Self { shown, firm, is_cut: self.is_cut || other.is_cut, ..self }
    }
}
