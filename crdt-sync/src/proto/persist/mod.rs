//! The interface between the engine and a store, and the state of that store.

mod batch;
mod head;
#[cfg(all(feature = "quic", feature = "redb"))]
mod outline;
pub(in crate::proto) mod snapshot;

use std::ops::Range;
use std::sync::Arc;

use crdt_core::clock::CausalContext;

pub use self::batch::{Batch, Record, Snapshot, Stored};
pub(super) use self::head::Head;
use super::config::{CAN_BE_MEMBER, Config};
use super::log::{Log, Position, Update};
use super::wire::vector;

/// A state whose pieces have all been produced.
#[derive(Debug)]
pub(super) struct Whole {
    pub(super) head: Head,
    /// The value of the state's `claims` when the saving began.
    pub(super) claims: u64,
    /// The size of its pieces in bytes.
    pub(super) bytes: usize,
}

/// The content of a store at a start.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Content {
    /// The size of the snapshot, and of the later records.
    pub(super) state_bytes: usize,
    pub(super) later_bytes: usize,
    pub(super) is_compact: bool,
}

/// The largest number of runs of updates for which other nodes wait.
const MAX_WANTED: usize = 1_024;

/// The number of latest updates that [`Disk::lacks_others`] examines after each input.
const LAST: Position = 8;

/// After this many updates, the engine retries to write a state that could not be written.
const PATIENCE: Position = 4_096;

/// Records from before a state may take [`Config::store_log_bytes`] divided by this.
const OLD_RECORDS_SHARE: usize = 8;

/// They may always take this many bytes. A store allocates whole pages, so a lower limit would save little.
const MIN_OLD_RECORDS_BYTES: usize = 2 << 10;

/// The state of the store, which is one more reader of the log.
///
/// A slow or failing store only costs a position in the log. A snapshot contains updates that the log dropped
/// before they were durable, and updates that a state transfer brought without the log.
#[derive(Debug)]
pub(super) struct Disk {
    /// Whether the store loses all its data with the process. Nothing in it then counts as durable.
    volatile: bool,
    durable: Arc<CausalContext>,
    /// Everything in the log before this position is durable.
    cursor: Position,
    /// A caller waits until everything in the log before this position is durable.
    awaited: Position,
    /// Callers on other nodes wait until these updates are durable.
    wanted: CausalContext,
    /// The position of the first update that moved rights and is not durable, and the end of the last such
    /// update.
    awaiting_durable: (Position, Position),
    /// The value of the state's `claims` at the last snapshot. `None` if the store needs a snapshot before any record.
    claims: Option<u64>,
    /// The size of the records since the last snapshot, and the size of that snapshot, in bytes.
    logged: usize,
    snapshot_bytes: usize,
    /// The largest number of live entries since the last large removal.
    most_live: usize,
    /// Whether that snapshot permits version 6 of the document format.
    is_compact: bool,
    /// The value of `logged` when the current snapshot began.
    logged_before: usize,
    next_snapshot: NextSnapshot,
    flight: Option<Flight>,
}

/// The way in which the next snapshot is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NextSnapshot {
    /// In pieces, while the document changes.
    InPieces,
    /// In one pass, because there were too many changes between the pieces of the last one.
    InOnePass,
    /// In one pass, but later: that failed too, so a part of the state cannot be written. This is the end of the
    /// log at that time.
    Later(Position),
}

/// A batch that the store is writing.
#[derive(Debug)]
struct Flight {
    updates: CausalContext,
    cursor: Position,
    /// The size of its records in bytes.
    bytes: usize,
    /// The `claims`, the size and the format of the state that this batch completes.
    whole: Option<(u64, usize, bool)>,
    /// Whether that state replaces records that are not durable yet.
    skips_records: bool,
}

impl Disk {
    /// Creates the state of a store. `durable` are its updates.
    pub(super) fn new(durable: CausalContext, end: Position, stored: Option<Content>) -> Self {
        let Content { state_bytes: snapshot_bytes, later_bytes: logged, is_compact } =
            stored.unwrap_or_default();
        Self {
            volatile: false,
            durable: Arc::new(durable),
            cursor: end,
            awaited: 0,
            wanted: CausalContext::default(),
            awaiting_durable: (0, 0),
            claims: stored.map(|_| 0),
            logged,
            snapshot_bytes,
            most_live: 0,
            is_compact,
            logged_before: 0,
            next_snapshot: NextSnapshot::InPieces,
            flight: None,
        }
    }

    /// Returns the durable updates, or `None` if the store loses its data with the process.
    pub(super) fn durable(&self) -> Option<&Arc<CausalContext>> {
        (!self.volatile).then_some(&self.durable)
    }

    pub(super) fn holds(&self, updates: &CausalContext) -> bool {
        self.durable.is_superset(updates)
    }

    /// Returns whether the last snapshot may lack the data of a state transfer.
    pub(super) fn lacks_transfer(&self, claims: u64) -> bool {
        self.claims.unwrap_or(0) != claims
    }

    /// Returns whether the store has all these updates when it has written the current batch.
    pub(super) fn will_hold(&self, updates: &CausalContext) -> bool {
        let lacking = updates.difference(&self.durable);
        lacking.is_empty() || self.flight.as_ref().is_some_and(|flight| flight.updates.is_superset(&lacking))
    }

    /// Returns the end of the durable updates in the log.
    pub(super) fn cursor(&self) -> Position {
        self.cursor
    }

    /// Lets the durable updates share memory with the vector of this node.
    pub(super) fn share(&mut self, own: &CausalContext) {
        Arc::make_mut(&mut self.durable).share(own);
    }

    pub(super) fn set_volatile(&mut self) {
        self.volatile = true;
    }

    /// Notes that a caller waits until everything in the log before `end` is durable.
    pub(super) fn flush(&mut self, end: Position) {
        self.awaited = self.awaited.max(end);
    }

    /// Notes that callers on another node wait until these updates are durable.
    pub(super) fn flush_with(&mut self, updates: &CausalContext) {
        self.wanted.union_with(&updates.difference(&self.durable));
        if self.wanted.runs() > MAX_WANTED {
            let most = MAX_WANTED as u64;
            self.wanted = vector::shortened(std::mem::take(&mut self.wanted), most, most);
        }
    }

    /// Notes that the update before `end` moved rights. It must be durable before a peer gets it. Otherwise a
    /// crash would restore rights that a peer already has or has seen used.
    pub(super) fn await_durable(&mut self, end: Position) {
        if end > self.cursor {
            let first = if self.awaiting_durable.1 > self.cursor { self.awaiting_durable.0 } else { end - 1 };
            self.awaiting_durable = (first, end);
            self.flush(end);
        }
    }

    /// Returns the size of the snapshot and of the later records.
    pub(super) fn bytes(&self) -> usize {
        self.snapshot_bytes.saturating_add(self.logged)
    }

    /// Returns the position from which own updates wait for the store.
    pub(super) fn undurable_from(&self) -> Position {
        if self.awaiting_durable.1 > self.cursor {
            self.awaiting_durable.0.max(self.cursor)
        } else {
            Position::MAX
        }
    }

    /// Returns the position that the store must reach before a state that ends at `end` leaves, and asks for that write.
    ///
    /// If an update with rights waits, the state also waits for the later updates in it. Otherwise a peer could build on an own
    /// update that the links still hold back, and its answer would pass that update (I15).
    pub(super) fn hold_state(&mut self, end: Position) -> Position {
        if self.undurable_from() == Position::MAX {
            return 0;
        }
        self.flush(end);
        end
    }

    /// Returns whether a caller waits for updates that are not durable yet. `held` are the updates of this node.
    pub(super) fn is_awaited(&self, held: &CausalContext) -> bool {
        let is_wanted = !self.wanted.is_empty() && !self.wanted.intersection(held).is_empty();
        self.awaited > self.cursor || is_wanted
    }

    /// Returns whether the store lacks none of these updates, and none that another node has asked for.
    pub(super) fn has_caught_up(&self, held: &CausalContext) -> bool {
        self.wanted.is_empty() && self.holds(held)
    }

    /// Returns whether the store lacks one of the latest updates, and another node wrote it.
    pub(super) fn lacks_others(&self, log: &Log) -> bool {
        let last = log.end().saturating_sub(LAST).max(self.cursor);
        log.since(last).any(|update| !update.own)
    }

    /// Returns whether the updates that the store lacks do not fill a batch. If `is_own_only`, this node must have
    /// written all of them.
    pub(super) fn may_gather(&self, log: &Log, is_own_only: bool, config: &Config) -> bool {
        let mut left = config.store_batch_bytes;
        let fits = |update: Update<'_>| {
            left = left.saturating_sub(update.cost());
            (update.own || !is_own_only) && left > 0
        };
        log.since(self.cursor).all(fits)
    }

    pub(super) fn is_compact(&self) -> bool {
        self.is_compact
    }

    pub(super) fn is_writing(&self) -> bool {
        self.flight.is_some()
    }

    /// Returns whether the store needs a snapshot. It needs one if records alone would be incomplete, or if
    /// they have outgrown the last snapshot. A snapshot then costs no more than the records did.
    pub(super) fn wants_snapshot(&self, log: &Log, claims: u64, config: &Config) -> bool {
        let outgrown = self.logged > config.store_log_bytes.max(self.snapshot_bytes);
        let due = self.claims != Some(claims) || self.cursor < log.start_as_came() || outgrown;
        // Records wait for the snapshot of a transfer, and each new update can have removed the value that prevents it.
        let patience = if self.lacks_transfer(claims) { 1 } else { PATIENCE };
        let waits = matches!(self.next_snapshot, NextSnapshot::Later(then) if log.end() < then + patience);
        due && !waits
    }

    /// Lets a snapshot in this format come before any further record, unless the store has the format.
    pub(super) fn convert(&mut self, is_compact: bool) {
        if self.is_compact != is_compact {
            self.claims = None;
        }
    }

    /// Notes the number of live entries. Asks for a snapshot if most of a large store is removed data.
    pub(super) fn note_live(&mut self, live: usize, config: &Config) {
        self.most_live = self.most_live.max(live);
        if live < self.most_live / 2 && self.snapshot_bytes + self.logged > config.store_log_bytes {
            (self.claims, self.most_live) = (None, live);
        }
    }

    /// Returns whether the first state of this store can be the empty one, if the log has the whole history. The records
    /// would stay beside a full state, which would then store the same content a second time.
    pub(super) fn can_begin_empty(&self, log: &Log, config: &Config) -> bool {
        let is_new = self.snapshot_bytes == 0 && self.cursor == 0;
        is_new && keep_from(log, log.end(), config) == 0
    }

    /// Notes that a state starts to go to the store.
    pub(super) fn begins_snapshot(&mut self) {
        self.logged_before = self.logged;
    }

    /// Notes that the saving of a state failed.
    pub(super) fn missed_snapshot(&mut self, log: &Log) {
        self.next_snapshot = match self.next_snapshot {
            NextSnapshot::InPieces => NextSnapshot::InOnePass,
            NextSnapshot::InOnePass | NextSnapshot::Later(_) => NextSnapshot::Later(log.end()),
        };
    }

    /// Returns whether to write the next state in a single pass.
    pub(super) fn saves_in_one_pass(&self) -> bool {
        self.next_snapshot != NextSnapshot::InPieces
    }

    /// Starts a batch with updates that the store lacks, as many as fit. It has no records if the store has
    /// no snapshot before them, or if the log has dropped updates that the store lacks.
    ///
    /// Records also wait for the snapshot with the last state transfer. Otherwise a crash would leave later updates without the
    /// state on which they build, such as a booking without its ledger (I15).
    pub(super) fn begin(&mut self, log: &Log, claims: u64, config: &Config) -> Vec<Record> {
        let goes_on = self.claims == Some(claims) && self.cursor >= log.start_as_came();
        let mut updates = CausalContext::default();
        let (records, bytes) = match goes_on {
            true => records(log, self.cursor..log.end(), config.store_batch_bytes, &mut updates),
            false => Default::default(),
        };
        let cursor = self.cursor + records.len() as u64;
        self.flight = Some(Flight { updates, cursor, bytes, whole: None, skips_records: false });
        records
    }

    /// Cancels the batch, because there is nothing to write.
    pub(super) fn cancel(&mut self) {
        self.flight = None;
    }

    /// Adds the rest of the log to the batch with the last piece of a state. Returns these records, and the
    /// index of the first record that stays in the store. Returns `None` if there is a gap between the state
    /// and the log.
    pub(super) fn finish(
        &mut self,
        state: &Whole,
        log: &Log,
        claims: u64,
        config: &Config,
    ) -> Option<(Vec<Record>, u64)> {
        let flight = self.flight.as_mut()?;
        let covered = flight.cursor.max(state.head.end);
        if log.start_as_came() > covered {
            return None;
        }
        // If a state transfer has ended meanwhile, the rest of the log waits for the next snapshot.
        let end = if state.claims == claims { log.end() } else { covered };
        let (records, bytes) = records(log, flight.cursor..end, usize::MAX, &mut flight.updates);
        flight.updates.union_with(&state.head.updates);
        (flight.cursor, flight.bytes) = (end, flight.bytes + bytes);
        if CAN_BE_MEMBER && log.end() == state.head.end {
            // The state includes these records, so they are no reason for the next one.
            flight.bytes = 0;
        }
        flight.whole = Some((state.claims, state.bytes, state.head.is_compact));
        let changes_format = self.is_compact && !state.head.is_compact;
        let keep_from = if changes_format { state.head.end } else { keep_from(log, state.head.end, config) };
        flight.skips_records = keep_from > self.cursor;
        Some((records, keep_from))
    }

    /// Handles a successful write. Returns whether there was a batch.
    pub(super) fn written(&mut self) -> bool {
        let Some(flight) = self.flight.take() else { return false };
        Arc::make_mut(&mut self.durable).union_with(&flight.updates);
        if !self.wanted.is_empty() {
            self.wanted = self.wanted.difference(&self.durable);
        }
        self.cursor = flight.cursor;
        self.logged += flight.bytes;
        if let Some((claims, bytes, is_compact)) = flight.whole {
            self.logged -= self.logged_before;
            (self.snapshot_bytes, self.claims, self.is_compact) = (bytes, Some(claims), is_compact);
            self.next_snapshot = NextSnapshot::InPieces;
        }
        true
    }

    /// Handles a failed write. The result of the batch is unknown, so its content is written again.
    pub(super) fn failed(&mut self) {
        if self.flight.take().is_some_and(|flight| flight.skips_records) {
            // The store may have the new state. Records from the cursor on would leave a gap before its records.
            self.claims = None;
        }
    }
}

/// Returns the index of the first record that stays beside a new state, which ends at `end`.
///
/// Records from before the state only serve peers after a restart. The store keeps the latest few, for peers that
/// were just behind. Others get a state transfer.
fn keep_from(log: &Log, end: Position, config: &Config) -> Position {
    let mut room = (config.store_log_bytes / OLD_RECORDS_SHARE).max(MIN_OLD_RECORDS_BYTES);
    let mut first = end;
    // Merged updates can reach back further. The store has or had their original updates.
    while first > log.start_as_came()
        && let Some(left) = log.get(first - 1).and_then(|(update, _)| room.checked_sub(update.cost()))
    {
        (room, first) = (left, first - 1);
    }
    first
}

/// Returns a range of the log as records, and their size in bytes. The result has at least one update
/// and about `limit` bytes. Adds the update ids to `numbers`.
fn records(
    log: &Log,
    range: Range<Position>,
    limit: usize,
    numbers: &mut CausalContext,
) -> (Vec<Record>, usize) {
    let first = range.start.max(log.start_as_came());
    let count = usize::try_from(range.end.saturating_sub(first)).unwrap_or(usize::MAX);
    let mut bytes = 0usize;
    let fits = |update: &Update<'_>| {
        let before = bytes;
        bytes = bytes.saturating_add(update.cost());
        before == 0 || bytes <= limit
    };
    let updates: Vec<Update<'_>> = log.since(first).take(count).take_while(fits).collect();
    let bytes = updates.iter().map(Update::cost).sum();
    updates.iter().for_each(|update| update.add_to(numbers));
    ((first..).zip(&updates).map(|(index, update)| Record::new(index, update)).collect(), bytes)
}
