//! The older part of the log: groups of merged updates.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use crdt_core::clock::CausalContext;

use super::{Position, Update};

/// Consecutive updates of the log, merged into one.
#[derive(Debug)]
pub(in crate::proto) struct Group {
    /// The update ids of its members, and no others.
    pub(in crate::proto) ids: CausalContext,
    /// The merged delta of its members.
    pub(in crate::proto) bytes: Box<[u8]>,
    /// When the oldest member was applied here.
    pub(in crate::proto) applied_at: Duration,
    /// Whether this node wrote all members.
    pub(in crate::proto) is_local: bool,
}

/// Groups, oldest first. Each group keeps the positions of its members. A reader whose position is inside a
/// group gets the whole group and continues after it.
#[derive(Debug, Default)]
pub(super) struct Groups {
    list: VecDeque<PositionedGroup>,
    /// The position of the first group.
    start: Position,
    /// The total cost of the groups in `list`.
    pub(super) bytes: usize,
    /// The bytes of all deltas that were ever in `list`.
    pushed_bytes: u64,
}

#[derive(Debug)]
struct PositionedGroup {
    group: Group,
    /// The position after the group.
    end: Position,
    /// The value of [`Groups::pushed_bytes`] before the group.
    offset: u64,
}

impl Group {
    /// Returns the group as an update. A group with one member becomes a single update again.
    pub(in crate::proto) fn as_update(&self) -> Update<'_> {
        let update = Update::group(&self.ids, &self.bytes, self.applied_at, self.is_local);
        if update.count() == 1 { Update { group: None, ..update } } else { update }
    }
}

impl Groups {
    /// Adds a group with these positions, directly after the last one.
    pub(super) fn push(&mut self, positions: Range<Position>, group: Group) {
        if self.list.is_empty() {
            self.start = positions.start;
        }
        self.bytes += group.as_update().cost();
        let offset = self.pushed_bytes;
        self.pushed_bytes += group.bytes.len() as u64;
        self.list.push_back(PositionedGroup { group, end: positions.end, offset });
    }

    pub(super) fn pop(&mut self) -> Option<Group> {
        let PositionedGroup { group, end, .. } = self.list.pop_front()?;
        self.start = end;
        self.bytes -= group.as_update().cost();
        Some(group)
    }

    /// Returns the position of the oldest group, or `None` if the list is empty.
    pub(super) fn start(&self) -> Option<Position> {
        (!self.list.is_empty()).then_some(self.start)
    }

    /// Returns the group at a position, and the position after it.
    pub(super) fn get(&self, position: Position) -> Option<(Update<'_>, Position)> {
        if position < self.start {
            return None;
        }
        let PositionedGroup { group, end, .. } = self.list.get(self.index_of(position))?;
        Some((group.as_update(), *end))
    }

    /// Returns the groups from a position on.
    pub(super) fn since(&self, position: Position) -> impl Iterator<Item = Update<'_>> {
        self.list.range(self.index_of(position)..).map(|entry| entry.group.as_update())
    }

    /// Returns the bytes of the deltas from a position on.
    pub(super) fn bytes_since(&self, position: Position) -> u64 {
        self.list.get(self.index_of(position)).map_or(0, |entry| self.pushed_bytes - entry.offset)
    }

    /// Returns the index of the first group that ends after `position`.
    fn index_of(&self, position: Position) -> usize {
        self.list.partition_point(|entry| entry.end <= position)
    }
}
