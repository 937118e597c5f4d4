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
mod tests {
    use crdt_core::ReplicaId;

    use super::*;

    static BYTES: [u8; 2 * SEGMENT] = [7; 2 * SEGMENT];

    fn update(seq: u64, len: usize) -> Update<'static> {
        let number = Dot::new(ReplicaId::from_u128(1), seq);
        Update { number, group: None, bytes: &BYTES[..len], at: Duration::ZERO, own: true }
    }

    fn seqs(seqs: &[u64]) -> CausalContext {
        seqs.iter().map(|seq| update(*seq, 0).number).collect()
    }

    #[test]
    fn positions_outlive_trimming() {
        let mut log = Log::default();
        for seq in 1..=4 {
            log.push(update(seq, 10));
        }
        let mut lost = CausalContext::default();
        assert_eq!(log.trim(3 * (OVERHEAD + 10), &mut lost), Some(1));
        assert_eq!(log.trim(3 * (OVERHEAD + 10), &mut lost), None);
        assert_eq!(lost, seqs(&[1]));
        assert_eq!((log.start(), log.end(), log.len()), (1, 4, 3));
        assert_eq!(log.get(0), None);
        assert_eq!(log.get(1), Some((update(2, 10), 2)));
        assert_eq!(log.get(4), None);
    }

    #[test]
    fn an_empty_update_costs_something() {
        let mut log = Log::default();
        log.push(update(1, 0));
        assert!(log.bytes() > 0);
        assert!(log.trim(0, &mut CausalContext::default()).is_some());
        assert_eq!((log.bytes(), log.len()), (0, 0));
    }

    /// Many nodes have only a small document.
    #[test]
    fn a_short_log_takes_little_memory_and_a_long_one_large_segments() {
        let mut log = Log::default();
        let room = |log: &Log| log.segments.iter().map(Vec::capacity).sum::<usize>();
        log.push(update(1, 50));
        assert!(room(&log) <= 1024, "{} bytes", room(&log));
        (2..=10_000).for_each(|seq| log.push(update(seq, 50)));
        assert!(log.segments.len() <= 7 + 10_000 * 50 / (SEGMENT - 50) + 1, "{}", log.segments.len());
        assert!(room(&log) <= 10_000 * 50 + 2 * SEGMENT, "{} bytes", room(&log));
    }

    #[test]
    fn updates_keep_their_bytes_over_segments_and_these_go_with_them() {
        let lens = [0, 10, SEGMENT, 3, SEGMENT - 3, 2 * SEGMENT, 1, SEGMENT / 2, SEGMENT / 2, 9];
        let mut log = Log::default();
        for (seq, len) in (1..).zip(lens) {
            log.push(update(seq, len));
        }
        for (position, len) in (0..).zip(lens) {
            assert_eq!(log.get(position), Some((update(position + 1, len), position + 1)));
        }
        assert_eq!(log.since(8).map(|update| update.bytes.len()).collect::<Vec<_>>(), [SEGMENT / 2, 9]);
        let (held, mut lost) = (log.segments.len(), CausalContext::default());
        while log.len() > 1 {
            log.trim(0, &mut lost);
        }
        assert_eq!(log.get(9), Some((update(10, 9), 10)));
        assert!(held > 3 && log.segments.len() == 1);
        log.trim(0, &mut lost);
        log.push(update(11, 5));
        assert_eq!(log.get(10), Some((update(11, 5), 11)));
    }

    fn group(members: &[u64]) -> Group {
        Group { numbers: seqs(members), bytes: [7; 5].into(), at: Duration::ZERO, own: true }
    }

    /// A reader whose position is inside a group gets the whole group and continues after it.
    #[test]
    fn a_group_keeps_the_places_of_its_members() {
        let mut log = Log::starting_at(100);
        (1..=9).for_each(|seq| log.push(update(seq, 10)));
        let (before, groups) = (log.bytes(), [group(&[1, 2, 3]), group(&[4, 5])]);
        for (members, numbers) in [(3, &[1, 2, 3][..]), (2, &[4, 5])] {
            log.replace(members, group(numbers));
        }
        let [first, second] = groups.each_ref().map(Group::as_update);
        let at = |position| log.get(position);
        assert_eq!([at(99), at(100), at(102)], [None, Some((first, 103)), Some((first, 103))]);
        assert_eq!([at(103), at(104)], [Some((second, 105)); 2]);
        assert_eq!([at(105), at(109)], [Some((update(6, 10), 106)), None]);
        let since = |position| log.since(position).map(|update| update.number.seq).collect::<Vec<_>>();
        assert_eq!((since(101), since(104)), (vec![3, 5, 6, 7, 8, 9], vec![5, 6, 7, 8, 9]));
        assert_eq!(since(107), [8, 9]);
        assert_eq!((log.start(), log.start_as_came(), log.end(), log.len()), (100, 105, 109, 9));
        assert_eq!(log.bytes(), before - 5 * (OVERHEAD + 10) + 2 * (OVERHEAD + ORIGIN + 5));
        assert_eq!(log.bytes_as_came(), 4 * (OVERHEAD + 10));
        assert_eq!((log.find(first.number), log.find(update(6, 0).number)), (None, Some(update(6, 10))));
    }

    #[test]
    fn the_bytes_from_each_position_on_are_known_without_a_scan() {
        let mut log = Log::starting_at(100);
        (1..=9).for_each(|seq| log.push(update(seq, 10 * seq as usize)));
        log.replace(3, group(&[1, 2, 3]));
        log.replace(2, group(&[4, 5]));
        while log.len() > 0 {
            for position in 99..=110 {
                let scanned: usize = log.since(position).map(|update| update.bytes.len()).sum();
                assert_eq!(log.bytes_since(position), scanned as u64, "from {position}");
            }
            log.trim(0, &mut CausalContext::default());
        }
    }

    /// A scan would find the size of the last update.
    #[test]
    fn only_the_first_updates_are_read_for_a_lag() {
        let mut log = Log::default();
        (1..=1_063).for_each(|seq| log.push(update(seq, 10)));
        log.push(update(1_064, 1_010));
        let has = |first: u64, last: u64| (first..=last).map(|seq| update(seq, 0).number).collect();
        assert_eq!(log.lacking(&has(2, 1_063), 0, 2).bytes, 10 + 11);
        assert_eq!(log.lacking(&has(1, 4), 4, 1_060).bytes, 1_060 * 10 + 1_000);
        assert_eq!(log.lacking(&has(1, 1_064), 0, 0), Lacking::default());
    }

    #[test]
    fn groups_are_dropped_first_and_whole() {
        let (mut log, mut lost) = (Log::default(), CausalContext::default());
        (1..=6).for_each(|seq| log.push(update(seq, 10)));
        log.replace(3, group(&[1, 2, 3]));
        log.push(Update::group(&seqs(&[6, 7]), &[], Duration::ZERO, false));
        assert_eq!((log.trim(0, &mut lost), lost.len(), log.start()), (Some(3), 3, 3));
        assert_eq!((log.trim(0, &mut lost), lost.len(), log.start()), (Some(1), 4, 4));
        log.trim(0, &mut lost);
        log.trim(0, &mut lost);
        assert_eq!((log.trim(0, &mut lost), lost), (Some(2), seqs(&[1, 2, 3, 4, 5, 6, 7])));
        assert_eq!(
            (log.bytes(), log.bytes_as_came(), log.len(), log.trim(0, &mut seqs(&[]))),
            (0, 0, 0, None)
        );
        assert_eq!((log.start(), log.end()), (7, 7));
    }
}
