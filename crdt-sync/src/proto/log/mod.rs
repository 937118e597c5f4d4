//! The log of recent updates, shared by all peers.

mod groups;

use std::collections::VecDeque;
use std::time::Duration;

use crdt_core::Dot;
use crdt_core::clock::CausalContext;

pub(super) use self::groups::Group;
use self::groups::Groups;

/// One update, or a group of merged updates. Its bytes never change. If a node forwarded only a part of them,
/// a peer could have the update id without its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Update<'a> {
    /// The update id: the writer's replica id and a sequence number. For a group, the id of one of its
    /// updates.
    pub(super) number: Dot,
    /// All update ids of a group. `None` for a single update.
    pub(super) group: Option<&'a CausalContext>,
    /// The encoded delta.
    pub(super) bytes: &'a [u8],
    /// When it was applied here. For a group, the time of the first update.
    pub(super) at: Duration,
    /// Whether this node wrote it since the engine started.
    pub(super) own: bool,
}

/// A position in the log: the number of updates applied before it. It counts from the start of the engine, or
/// from the creation of its store.
pub(super) type Position = u64;

/// The most recent updates in the order in which they were applied, limited in bytes. The older part consists
/// of groups of merged updates. The newer part has each update as it arrived.
///
/// The bytes of the newer part are stored one after the other in segments, and the oldest segment is dropped
/// first. Adding or dropping an update therefore needs no allocation and touches only nearby memory.
#[derive(Debug, Default)]
pub(super) struct Log {
    groups: Groups,
    entries: VecDeque<Entry>,
    /// The position of the first update that is not in `groups`.
    start: Position,
    /// The cost of all updates, see [`Update::cost`].
    bytes: usize,
    /// The number of updates in the log.
    updates: u64,
    /// The bytes of all updates that were ever in `entries`.
    pushed: u64,
    segments: VecDeque<Vec<u8>>,
    /// The last dropped segment. It is used again, so that a full log allocates no memory.
    spare: Vec<u8>,
    /// The number of segments dropped so far.
    dropped: u64,
}

/// An update and the location of its bytes.
#[derive(Debug)]
struct Entry {
    number: Dot,
    /// All its update ids, if it arrived as a group.
    group: Option<Box<CausalContext>>,
    at: Duration,
    own: bool,
    segment: u64,
    begin: usize,
    len: usize,
    /// The value of [`Log::pushed`] before this update.
    offset: u64,
}

/// The updates in the log that a peer lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Lacking {
    pub(super) bytes: u64,
    /// When the oldest one was applied here.
    pub(super) since: Option<Duration>,
}

/// The cost of an update in addition to its bytes. Empty updates therefore count too.
const OVERHEAD: usize = 64;
/// The cost of the update ids of one writer in a group.
const ORIGIN: usize = 64;
/// Bytes of a segment in a long log. A segment for a larger update has more.
const SEGMENT: usize = 64 << 10;
/// Bytes of the first segment. Each later one is as large as the log, up to [`SEGMENT`], so that a node with few
/// updates uses little memory.
const FIRST_SEGMENT: usize = 512;
/// The log gives back the room for entries above this number, when most of it is unused.
const KEPT_ENTRIES: usize = 256;
/// [`Log::lacking`] reads this many updates.
const READ_FOR_LAG: usize = 64;

impl<'a> Update<'a> {
    /// Returns a group of merged updates.
    pub(super) fn group(numbers: &'a CausalContext, bytes: &'a [u8], at: Duration, own: bool) -> Self {
        let first = numbers.iter().next().map(|(id, seqs)| Dot::new(id, seqs.max()));
        let number = first.expect("a group has a number");
        Self { number, group: Some(numbers), bytes, at, own }
    }

    /// Returns the cost of keeping it in the log, in bytes.
    pub(super) fn cost(&self) -> usize {
        self.bytes.len() + OVERHEAD + self.group.map_or(0, |numbers| numbers.replicas() * ORIGIN)
    }

    /// Returns how many updates it stands for.
    pub(super) fn count(&self) -> u64 {
        self.group.map_or(1, CausalContext::len)
    }

    /// Returns whether the version vector includes all its update ids.
    pub(super) fn is_in(&self, vector: &CausalContext) -> bool {
        self.group.map_or_else(|| vector.contains(self.number), |numbers| vector.is_superset(numbers))
    }

    pub(super) fn add_to(&self, vector: &mut CausalContext) {
        match self.group {
            Some(numbers) => vector.union_with(numbers),
            None => vector.insert(self.number),
        };
    }
}

impl Log {
    /// Returns an empty log whose first update will have this position.
    pub(super) fn starting_at(start: Position) -> Self {
        Self { start, ..Self::default() }
    }

    pub(super) fn push(&mut self, update: Update<'_>) {
        let (len, segment) = (update.bytes.len(), self.segment_for(update.bytes.len()));
        let begin = segment.len();
        segment.extend_from_slice(update.bytes);
        let segment = self.dropped + self.segments.len() as u64 - 1;
        self.bytes += update.cost();
        self.updates += update.count();
        let Update { number, at, own, .. } = update;
        let group = update.group.cloned().map(Box::new);
        self.entries.push_back(Entry { number, group, at, own, segment, begin, len, offset: self.pushed });
        self.pushed += len as u64;
    }

    /// Returns the last segment. Adds one if the last has less than `len` bytes left.
    fn segment_for(&mut self, len: usize) -> &mut Vec<u8> {
        let fits = self.segments.back().is_some_and(|last| last.capacity() - last.len() >= len);
        if !fits {
            let size = self.bytes.clamp(FIRST_SEGMENT, SEGMENT);
            let mut segment = std::mem::take(&mut self.spare);
            segment.reserve_exact(len.max(size));
            self.segments.push_back(segment);
        }
        let last = self.segments.len() - 1;
        &mut self.segments[last]
    }

    /// Drops the oldest update or group if the log exceeds `limit` bytes. Adds its update ids to `lost` and
    /// returns how many these are.
    pub(super) fn trim(&mut self, limit: usize, lost: &mut CausalContext) -> Option<u64> {
        if self.bytes <= limit {
            return None;
        }
        let Some(group) = self.groups.pop() else { return self.drop_entry(lost) };
        lost.union_with(&group.numbers);
        Some(self.discount(group.as_update().cost(), group.numbers.len()))
    }

    /// Replaces the oldest single updates by a group.
    pub(super) fn replace(&mut self, members: usize, group: Group) {
        let (start, mut numbers) = (self.start, CausalContext::default());
        for _ in 0..members {
            self.drop_entry(&mut numbers);
        }
        debug_assert_eq!(numbers, group.numbers, "it stands for its members");
        self.bytes += group.as_update().cost();
        self.updates += group.as_update().count();
        self.groups.push(start..self.start, group);
    }

    /// Drops the oldest update outside `groups`. Returns how many update ids it has.
    fn drop_entry(&mut self, numbers: &mut CausalContext) -> Option<u64> {
        let oldest = self.update(self.entries.front()?);
        let (cost, count) = (oldest.cost(), oldest.count());
        oldest.add_to(numbers);
        let segment = self.entries.pop_front()?.segment;
        self.start += 1;
        // A slow peer can have made the log many times as long as it usually is.
        if self.entries.capacity() > KEPT_ENTRIES.max(2 * self.entries.len()) {
            self.entries.shrink_to(self.entries.len() + self.entries.len() / 4);
        }
        // The last segment stays, because new updates go there.
        let needed = self.entries.front().map_or(segment, |first| first.segment);
        while self.dropped < needed {
            self.spare = self.segments.pop_front().unwrap_or_default();
            self.spare.clear();
            self.spare.shrink_to(SEGMENT);
            self.dropped += 1;
        }
        Some(self.discount(cost, count))
    }

    fn discount(&mut self, cost: usize, count: u64) -> u64 {
        self.bytes -= cost;
        self.updates -= count;
        count
    }

    /// Returns the update or group at a position, and the next position.
    pub(super) fn get(&self, position: Position) -> Option<(Update<'_>, Position)> {
        match position.checked_sub(self.start) {
            Some(index) => {
                let entry = self.entries.get(usize::try_from(index).ok()?)?;
                Some((self.update(entry), position + 1))
            }
            None => self.groups.get(position),
        }
    }

    /// Returns the update with this id, if it is not in a group. The search starts with the newest update.
    pub(super) fn find(&self, number: Dot) -> Option<Update<'_>> {
        let mut single = self.entries.iter().rev().filter(|entry| entry.group.is_none());
        single.find(|entry| entry.number == number).map(|entry| self.update(entry))
    }

    fn update<'a>(&'a self, entry: &'a Entry) -> Update<'a> {
        let &Entry { number, ref group, at, own, segment, begin, len, .. } = entry;
        let segment = &self.segments[(segment - self.dropped) as usize];
        Update { number, group: group.as_deref(), bytes: &segment[begin..begin + len], at, own }
    }

    /// Returns the position of the oldest update in the log.
    pub(super) fn start(&self) -> Position {
        self.groups.start().unwrap_or(self.start)
    }

    /// Returns the position of the oldest update outside `groups`.
    pub(super) fn start_as_came(&self) -> Position {
        self.start
    }

    /// Returns the position of the next update.
    pub(super) fn end(&self) -> Position {
        self.start + self.entries.len() as u64
    }

    /// Returns the number of updates in the log.
    pub(super) fn len(&self) -> u64 {
        self.updates
    }

    /// Returns the size in bytes of the last update.
    pub(super) fn last_size(&self) -> usize {
        self.entries.back().map_or(0, |last| last.len)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the cost of the updates outside `groups`.
    pub(super) fn bytes_as_came(&self) -> usize {
        self.bytes - self.groups.bytes
    }

    /// Returns the updates from a position on.
    pub(super) fn since(&self, position: Position) -> impl Iterator<Item = Update<'_>> {
        let skipped = usize::try_from(position.saturating_sub(self.start)).unwrap_or(usize::MAX);
        let as_came = self.entries.iter().skip(skipped).map(|entry| self.update(entry));
        self.groups.since(position).chain(as_came)
    }

    /// Returns the bytes of the updates from a position on, without reading them.
    pub(super) fn bytes_since(&self, position: Position) -> u64 {
        let skipped = usize::try_from(position.saturating_sub(self.start)).unwrap_or(usize::MAX);
        let as_came = self.entries.get(skipped).map_or(0, |entry| self.pushed - entry.offset);
        self.groups.bytes_since(position) + as_came
    }

    /// Measures the `count` updates that a version vector lacks. It has all updates before the position `from`.
    ///
    /// A status holds the lock of the document, so only the first updates are read. The others count with the mean size
    /// of the rest of the log. That is exact if the vector lacks all of it.
    pub(super) fn lacking(&self, vector: &CausalContext, from: Position, mut count: u64) -> Lacking {
        let mut lacking = Lacking::default();
        let mut position = from.max(self.start());
        let mut read = 0;
        while count > 0
            && let Some((update, end)) = self.get(position)
        {
            if read == READ_FOR_LAG {
                let rest = self.end() - position;
                let share = u128::from(self.bytes_since(position)) * u128::from(count.min(rest));
                lacking.bytes += (share / u128::from(rest)) as u64;
                lacking.since.get_or_insert(update.at);
                break;
            }
            if !update.is_in(vector) {
                lacking.bytes += update.bytes.len() as u64;
                lacking.since.get_or_insert(update.at);
                count = count.saturating_sub(update.count());
            }
            position = end;
            read += 1;
        }
        lacking
    }
}

#[cfg(test)]
mod tests;
