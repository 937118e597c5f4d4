//! The log of recent updates, in the order in which this node applied them.
//!
//! All peers and the store read this one log, each from its own [`Position`]. A slow reader therefore costs a cursor
//! instead of a queue. A reader that needs a dropped update gets the whole state instead.
//!
//! ```text
//! start()              unmerged_start()                 end()
//!    | groups of merged updates | updates as they came   |
//! ```
//!
//! A *group* is the merge of consecutive updates, and stands for exactly their ids. The log keeps these invariants:
//!
//! - Positions never move. Dropping an update only advances the start, and a group keeps the positions of its
//!   members (I27).
//! - The log has no gap, and only its oldest update or group is dropped. Readers rely on this for causal order (I15).
//! - An update is kept whole, with its original bytes (I12).

mod groups;

use std::collections::VecDeque;
use std::mem;
use std::time::Duration;

use crdt_core::Dot;
use crdt_core::clock::CausalContext;

pub(super) use self::groups::Group;
use self::groups::Groups;

/// The cost of an update in addition to its bytes. Without it, empty updates could grow the log without limit.
const OVERHEAD: usize = 64;
/// The cost of the update ids of one writer in a group, in bytes.
const WRITER_OVERHEAD: usize = 64;
/// Bytes of a segment in a long log. A segment for a larger update has more.
const SEGMENT_BYTES: usize = 64 << 10;
/// Bytes of the first segment.
const FIRST_SEGMENT_BYTES: usize = 512;
/// The entry queue is not shrunk at or below this capacity, so that a short log does not reallocate all the time.
const SHRINK_THRESHOLD: usize = 256;
/// [`Log::lag`] reads this many updates, and estimates the rest.
const LAG_SCAN_LIMIT: usize = 64;

/// A position in the log: the number of updates applied before it. It counts from the start of the engine, or
/// from the creation of its store. A group that came from a peer takes one position.
pub(super) type Position = u64;

/// The most recent updates, limited in bytes by [`trim`](Self::trim).
///
/// The bytes of the newer part are stored one after the other in *segments*, and the oldest segment is dropped
/// first. Adding or dropping an update therefore needs no allocation and touches only nearby memory.
#[derive(Debug, Default)]
pub(super) struct Log {
    /// The older part, which this node has merged. It ends at `entries_start`.
    groups: Groups,
    /// The newer part, with one entry for each position.
    entries: VecDeque<Entry>,
    /// The position of `entries[0]`, or of the next update if there is no entry.
    entries_start: Position,
    /// The sum of [`Update::cost`] over both parts.
    cost: usize,
    /// The sum of [`Update::count`] over both parts.
    update_count: u64,
    /// The bytes of all updates that were ever in `entries`.
    pushed_bytes: u64,
    /// The bytes of `entries`, oldest first. No update spans two segments.
    segments: VecDeque<Vec<u8>>,
    /// The last dropped segment, emptied. It is used again, so that a full log allocates no memory.
    spare_segment: Vec<u8>,
    /// The number of segments dropped so far, which is also the number of `segments[0]`.
    dropped_segments: u64,
}

/// An update and the location of its bytes. [`Update`] explains the first four fields.
#[derive(Debug)]
struct Entry {
    id: Dot,
    group: Option<Box<CausalContext>>,
    applied_at: Duration,
    is_local: bool,
    /// The number of its segment. It counts the dropped segments too, so it never changes.
    segment: u64,
    /// The offset of its bytes in that segment.
    offset: usize,
    len: usize,
    /// The value of [`Log::pushed_bytes`] before this update.
    pushed_before: u64,
}

/// One update, or a group of merged updates. Its bytes never change. If a node forwarded only a part of them,
/// a peer could have the update id without its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Update<'a> {
    /// The update id: the writer's replica id and a sequence number. For a group, the id of one of its
    /// updates.
    pub(super) id: Dot,
    /// All update ids of a group. `None` for a single update.
    pub(super) group: Option<&'a CausalContext>,
    /// The encoded delta.
    pub(super) bytes: &'a [u8],
    /// When it was applied here. For a group, the time of the first update.
    pub(super) applied_at: Duration,
    /// Whether this node wrote it since the engine started.
    pub(super) is_local: bool,
}

/// The replication lag of a peer: the updates in the log that it lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LogLag {
    pub(super) bytes: u64,
    /// When the oldest one was applied here.
    pub(super) since: Option<Duration>,
}

/// Adding and dropping updates.
impl Log {
    /// Returns an empty log whose first update will have this position.
    pub(super) fn starting_at(start: Position) -> Self {
        Self { entries_start: start, ..Self::default() }
    }

    /// Appends a copy of the update, at the position [`end`](Self::end).
    pub(super) fn push(&mut self, update: Update<'_>) {
        let len = update.bytes.len();
        let last_segment = self.segment_with_capacity(len);
        let offset = last_segment.len();
        last_segment.extend_from_slice(update.bytes);

        self.cost += update.cost();
        self.update_count += update.count();
        self.entries.push_back(Entry {
            id: update.id,
            group: update.group.cloned().map(Box::new),
            applied_at: update.applied_at,
            is_local: update.is_local,
            segment: self.dropped_segments + self.segments.len() as u64 - 1,
            offset,
            len,
            pushed_before: self.pushed_bytes,
        });
        self.pushed_bytes += len as u64;
    }

    /// Drops the oldest update or group if the log costs more than `limit` bytes, and returns how many update ids it
    /// has. These ids are added to `not_in_log`, so that the node knows which peers need a state transfer.
    pub(super) fn trim(&mut self, limit: usize, not_in_log: &mut CausalContext) -> Option<u64> {
        if self.cost <= limit {
            return None;
        }

        // All groups are older than all entries. If an entry went first, the log would have a gap.
        let Some(group) = self.groups.pop() else { return self.drop_entry(not_in_log) };
        not_in_log.union_with(&group.ids);
        let count = group.ids.len();
        self.cost -= group.as_update().cost();
        self.update_count -= count;
        Some(count)
    }

    /// Replaces the oldest `members` entries by the group that merges them.
    pub(super) fn replace(&mut self, members: usize, group: Group) {
        debug_assert!(members <= self.entries.len(), "the members of a group are in the log");
        let first_position = self.entries_start;

        // The ids of the members stay out of `not_in_log`, because the group still supplies them.
        let mut member_ids = CausalContext::default();
        for _ in 0..members {
            self.drop_entry(&mut member_ids);
        }
        debug_assert_eq!(member_ids, group.ids, "a group stands for exactly its members");

        self.cost += group.as_update().cost();
        self.update_count += group.as_update().count();
        // The group takes all positions of its members, so that the position of each reader stays valid.
        self.groups.push(first_position..self.entries_start, group);
    }

    /// Returns the last segment. Adds one if the last has less than `len` bytes left.
    fn segment_with_capacity(&mut self, len: usize) -> &mut Vec<u8> {
        // A segment never grows, because that would copy all its updates.
        let has_capacity = self.segments.back().is_some_and(|last| last.capacity() - last.len() >= len);
        if !has_capacity {
            // A new segment is about as large as the log, so that a node with few updates uses little memory.
            let usual_size = self.cost.clamp(FIRST_SEGMENT_BYTES, SEGMENT_BYTES);
            let mut segment = mem::take(&mut self.spare_segment);
            debug_assert!(segment.is_empty(), "the spare segment has no old bytes");
            segment.reserve_exact(len.max(usual_size));
            self.segments.push_back(segment);
        }
        let last = self.segments.len() - 1;
        &mut self.segments[last]
    }

    /// Drops the oldest entry, if there is one. Adds its update ids to `dropped_ids`, and returns how many it has.
    fn drop_entry(&mut self, dropped_ids: &mut CausalContext) -> Option<u64> {
        let oldest = self.read(self.entries.front()?);
        let cost = oldest.cost();
        let count = oldest.count();
        oldest.add_to(dropped_ids);

        let dropped = self.entries.pop_front()?;
        self.entries_start += 1;
        self.cost -= cost;
        self.update_count -= count;
        debug_assert!(
            !self.entries.is_empty() || self.cost == self.groups.bytes,
            "a log without entries costs as much as its groups"
        );

        // A slow peer can have made the log many times as long as it usually is. A quarter stays as a reserve, so
        // that the next updates do not grow the queue again.
        if self.entries.capacity() > SHRINK_THRESHOLD.max(2 * self.entries.len()) {
            self.entries.shrink_to(self.entries.len() + self.entries.len() / 4);
        }

        // If no entry is left, the dropped one was in the last segment. That stays, because new updates go there.
        let first_needed = self.entries.front().map_or(dropped.segment, |oldest| oldest.segment);
        self.drop_segments_before(first_needed);
        Some(count)
    }

    fn drop_segments_before(&mut self, first_needed: u64) {
        while self.dropped_segments < first_needed {
            self.spare_segment = self.segments.pop_front().unwrap_or_default();
            self.spare_segment.clear();
            // Otherwise the memory of one very large update would be used again forever.
            self.spare_segment.shrink_to(SEGMENT_BYTES);
            self.dropped_segments += 1;
        }
        debug_assert!(!self.segments.is_empty(), "the last segment is never dropped");
    }
}

/// Reading updates.
impl Log {
    /// Returns the update or group at a position, and the position after it. A position inside a group gives the
    /// whole group. Returns `None` before the start and from the end on.
    pub(super) fn get(&self, position: Position) -> Option<(Update<'_>, Position)> {
        let Some(index) = position.checked_sub(self.entries_start) else { return self.groups.get(position) };
        let entry = self.entries.get(usize::try_from(index).ok()?)?;
        Some((self.read(entry), position + 1))
    }

    /// Returns the updates from a position on, oldest first. Dropped updates are left out without notice, so a
    /// reader that needs all of them must compare its position with [`start`](Self::start).
    pub(super) fn since(&self, position: Position) -> impl Iterator<Item = Update<'_>> {
        let entries = self.entries.iter().skip(self.entries_before(position));
        self.groups.since(position).chain(entries.map(|entry| self.read(entry)))
    }

    /// Returns the update with this id, if it is not in a group. The search starts with the newest update.
    pub(super) fn find(&self, id: Dot) -> Option<Update<'_>> {
        // A group uses one member's id as its `id`, but its bytes contain more than that update.
        let entry = self.entries.iter().rev().find(|entry| entry.group.is_none() && entry.id == id)?;
        Some(self.read(entry))
    }

    /// Returns the position of the oldest update in the log.
    pub(super) fn start(&self) -> Position {
        self.groups.start().unwrap_or(self.entries_start)
    }

    /// Returns the position from which the log holds each update unmerged, at a position of its own.
    pub(super) fn unmerged_start(&self) -> Position {
        self.entries_start
    }

    /// Returns the position of the next update.
    pub(super) fn end(&self) -> Position {
        self.entries_start + self.entries.len() as u64
    }

    /// Returns the position after the updates up to this time. All groups count as older.
    pub(super) fn end_at(&self, time: Duration) -> Position {
        self.entries_start + self.entries.partition_point(|entry| entry.applied_at <= time) as u64
    }

    /// Returns the number of updates in the log. Each member of a group counts.
    pub(super) fn len(&self) -> u64 {
        self.update_count
    }

    /// Returns the size in bytes of the update that was pushed last, or 0 if the log has dropped or merged it.
    pub(super) fn last_size(&self) -> usize {
        self.entries.back().map_or(0, |last| last.len)
    }

    /// Returns the cost of all updates, which [`trim`](Self::trim) compares with its limit.
    pub(super) fn bytes(&self) -> usize {
        self.cost
    }

    /// Returns the cost of the updates from [`unmerged_start`](Self::unmerged_start) on.
    pub(super) fn unmerged_bytes(&self) -> usize {
        self.cost - self.groups.bytes
    }

    /// Returns the bytes of the deltas from a position on, without reading them.
    pub(super) fn bytes_since(&self, position: Position) -> u64 {
        // All that was pushed since an entry is still in the log, because only older entries are dropped.
        let first_entry = self.entries.get(self.entries_before(position));
        let entry_bytes = first_entry.map_or(0, |entry| self.pushed_bytes - entry.pushed_before);
        self.groups.bytes_since(position) + entry_bytes
    }

    /// Measures the `missing` updates that `vector` lacks. The vector has all updates before the position `from`.
    ///
    /// A status query holds the document's lock, so only the first updates are read. The others are estimated.
    pub(super) fn lag(&self, vector: &CausalContext, from: Position, mut missing: u64) -> LogLag {
        let mut lag = LogLag::default();
        let mut position = from.max(self.start());
        let mut examined = 0;
        while missing > 0
            && let Some((update, next_position)) = self.get(position)
        {
            if examined == LAG_SCAN_LIMIT {
                lag.bytes += self.estimate_bytes(position, missing);
                // No missing update that is still unread can be older than this one.
                lag.since.get_or_insert(update.applied_at);
                break;
            }
            if !update.is_in(vector) {
                lag.bytes += update.bytes.len() as u64;
                lag.since.get_or_insert(update.applied_at);
                // The vector can have some members of a group, so the group may count for more than is missing.
                missing = missing.saturating_sub(update.count());
            }
            position = next_position;
            examined += 1;
        }
        lag
    }

    /// Estimates the bytes of `count` updates from a position on, by the mean size of the rest of the log. The
    /// result is exact if they are all of the rest.
    fn estimate_bytes(&self, position: Position, count: u64) -> u64 {
        debug_assert!(position < self.end(), "the mean needs at least one update");
        let positions_left = self.end() - position;
        // `count` can include updates that the log has dropped. The product can exceed 64 bits.
        let product = u128::from(self.bytes_since(position)) * u128::from(count.min(positions_left));
        (product / u128::from(positions_left)) as u64
    }

    /// Returns how many entries a reader at this position skips. The result can exceed their number.
    fn entries_before(&self, position: Position) -> usize {
        usize::try_from(position.saturating_sub(self.entries_start)).unwrap_or(usize::MAX)
    }

    /// Joins an entry with its bytes.
    fn read<'a>(&'a self, entry: &'a Entry) -> Update<'a> {
        debug_assert!(entry.segment >= self.dropped_segments, "a segment stays as long as its entries");
        let segment = &self.segments[(entry.segment - self.dropped_segments) as usize];
        Update {
            id: entry.id,
            group: entry.group.as_deref(),
            bytes: &segment[entry.offset..entry.offset + entry.len],
            applied_at: entry.applied_at,
            is_local: entry.is_local,
        }
    }
}

impl<'a> Update<'a> {
    /// Returns a group of merged updates. `ids` must not be empty.
    pub(super) fn group(
        ids: &'a CausalContext,
        bytes: &'a [u8],
        applied_at: Duration,
        is_local: bool,
    ) -> Self {
        // Any member could name the group. This is the last update of the first writer.
        let (writer, seqs) = ids.iter().next().expect("a group has a number");
        Self { id: Dot::new(writer, seqs.max()), group: Some(ids), bytes, applied_at, is_local }
    }

    /// Returns the cost of keeping it in the log, in bytes.
    pub(super) fn cost(&self) -> usize {
        self.bytes.len() + OVERHEAD + self.group.map_or(0, |ids| ids.replicas() * WRITER_OVERHEAD)
    }

    /// Returns how many updates it stands for.
    pub(super) fn count(&self) -> u64 {
        self.group.map_or(1, CausalContext::len)
    }

    /// Returns whether the version vector includes all its update ids.
    pub(super) fn is_in(&self, vector: &CausalContext) -> bool {
        match self.group {
            // A group cannot be divided, so a peer that lacks one member needs all of it (I27).
            Some(ids) => vector.is_superset(ids),
            None => vector.contains(self.id),
        }
    }

    /// Adds all its update ids to the version vector.
    pub(super) fn add_to(&self, vector: &mut CausalContext) {
        match self.group {
            Some(ids) => vector.union_with(ids),
            None => vector.insert(self.id),
        };
    }
}

#[cfg(test)]
mod tests;
