//! The visibility of an entry's enclosing containers, which decides whether an undo restores the entry.

use super::Opaque;
use crate::dot::ReplicaId;

/// Describes how many of an entry's enclosing containers are visible in a view. Returned by
/// [`Crdt::standing`](super::Crdt::standing).
///
/// An undo compares the current value with the one recorded immediately after its change. If a container has
/// disappeared since, another writer has removed it, and the entry is not restored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// The number of visible containers, counted from the outermost.
    pub(crate) shown: u8,
    /// The number of visible containers before the first [revived](Presence::Revived) one.
    pub(crate) firm: u8,
    /// Whether an enclosing container is invisible.
    pub(crate) is_cut: bool,
    /// Whether the entry would create a counter, a list item, a JSON container or a struct with a required field.
    pub(crate) is_first: bool,
    /// Whether the entry would create a JSON container that already has hidden content, such as a leftover.
    pub(crate) reveals: bool,
    /// Set if the entry belongs to a counter, whose tombstones hide no later write. Only this replica can continue the entry's run.
    pub(crate) run_owner: Option<ReplicaId>,
    /// Whether the entry belongs to a field that this build does not know.
    pub(crate) is_unknown: bool,
    /// Whether the entry is a tombstone that hides no other entry of the view.
    pub(crate) is_bare_tombstone: bool,
}

/// The state of one container.
#[derive(Clone, Copy)]
pub(crate) enum Presence {
    /// The container is not visible.
    Absent,
    /// The container was removed, and is visible only because of a concurrent edit.
    Revived,
    Present,
}

impl Standing {
    /// Returns the standing of an entry without a container.
    pub(crate) fn first(is_first: bool) -> Self {
        Self { is_first, ..Self::default() }
    }

    /// Returns the standing of an entry of an unknown field.
    #[doc(hidden)]
    #[must_use]
    pub fn __unknown(entry: &Opaque) -> Self {
        let is_bare_tombstone = entry.is_tombstone();
        Self { is_unknown: !is_bare_tombstone, is_bare_tombstone, ..Self::default() }
    }

    /// Returns only the fields that describe the containers. An undo step stores only these.
    pub(crate) fn containers(self) -> Self {
        Self { shown: self.shown, firm: self.firm, is_cut: self.is_cut, ..Self::default() }
    }

    /// Marks the entry of a required field as the first one, if its struct has no other content yet.
    #[doc(hidden)]
    #[must_use]
    pub fn __or_first(self, is_first: bool) -> Self {
        Self { is_first: self.is_first || is_first, ..self }
    }

    /// Returns the standing with one more enclosing container, as the new outermost one.
    pub(crate) fn inside(self, container: Presence) -> Self {
        let shown = self.shown.saturating_add(1);
        let firm = self.firm.saturating_add(1);
        match container {
            Presence::Absent => Self { shown: 0, firm: 0, is_cut: true, ..self },
            Presence::Revived => Self { shown, firm: 0, ..self },
            Presence::Present => Self { shown, firm, ..self },
        }
    }

    /// Returns whether a container was removed since an earlier standing.
    pub(crate) fn lost_container_since(self, earlier: Self) -> bool {
        self.shown < earlier.shown || self.firm < earlier.firm
    }

    /// Returns the standing with only the containers that are visible in both.
    pub(crate) fn intersect(self, other: Self) -> Self {
        let shown = self.shown.min(other.shown);
        let firm = self.firm.min(other.firm);
        Self { shown, firm, is_cut: self.is_cut || other.is_cut, ..self }
    }
}
