//! Recovery from a store: rebuilds the document, its version vector and its log.
//!
//! A store has a *snapshot* and *records*. The snapshot is the state at one position of the log. Its first piece, the
//! header (`head`), has that position and the version vector, and the other pieces are deltas. A record is one update,
//! and its index is its position in the log.
//!
//! ```text
//!                                 head.end
//! snapshot   [ all updates before this ... )
//! records               [ only for the log )[ merged, and for the log )
//! ```
//!
//! Stored bytes can be damaged, so they are checked like those of a peer (I23). The records must have consecutive
//! indices, or the node could show an update without those on which it builds (I15). They must not stop before
//! `head.end`, or the node would give a position of the log to a second update.
//! [`LeadingGap`] decides whether they may begin after `head.end`.
//!
//! The store never supplies the replica id under which this incarnation writes (I22).

use std::borrow::Cow;

use crdt_core::Dot;
use crdt_core::clock::CausalContext;

use super::State;
use super::applied::Applied;
use crate::proto::config::Config;
use crate::proto::error::RecoverError;
use crate::proto::log::{Log, Position, Update};
use crate::proto::persist::{Content, Header, Record};
use crate::proto::time::Now;

/// Early records leave the log in batches of this many, so that the log does not allocate again for each one.
const EARLY_RECORDS_PER_DROP: usize = 1_024;

/// The content of a store. Each owned piece and record is freed after it was read, so that the growing document can use
/// this memory.
pub(in crate::proto) struct Loaded<'a> {
    /// The pieces of the snapshot, beginning with its header.
    pub(in crate::proto) pieces: &'a mut dyn Iterator<Item = Cow<'a, [u8]>>,
    /// The records, in the order of their indices.
    pub(in crate::proto) records: &'a mut dyn Iterator<Item = Record>,
    /// The number of leading records that exceed the capacity of the log.
    pub(in crate::proto) early: usize,
    /// The argument of [`State::delivered_limit`].
    pub(in crate::proto) min_delivered_bytes: usize,
    pub(in crate::proto) leading_gap: LeadingGap,
}

/// The treatment of records that are missing between the snapshot and the first stored record.
#[derive(Clone, Copy)]
pub(in crate::proto) enum LeadingGap {
    /// A node commits one batch at a time, so only damage can cause the gap.
    Reject,
    /// A browser runs several transactions at once, and a later one can commit after an earlier one has failed. The later
    /// records can be the only copy of offline edits, so keeping them takes precedence over causal order. The version vector
    /// lacks the missing updates, so a peer that has them sends them.
    Accept,
}

impl State {
    /// Loads the content of a store into a new state. Afterwards exactly the stored updates are applied. Returns
    /// `None` if the store is empty.
    ///
    /// After an error, the state has a part of the content and must be dropped.
    pub(in crate::proto) fn recover(
        &mut self,
        Loaded { pieces, records, early, min_delivered_bytes, leading_gap }: Loaded<'_>,
        now: Now,
        config: &Config,
    ) -> Result<Option<Content>, RecoverError> {
        self.has_store = true;
        let mut records = records.peekable();
        let first_index = records.peek().map(|record| record.index);

        let Some(header_bytes) = pieces.next() else {
            // A store gets no record without a snapshot, so records alone mean that data is missing.
            if first_index.is_some() {
                return Err(corrupt("the store has log records but no snapshot"));
            }
            return Ok(None);
        };

        // The version and the cluster are checked before any piece, so that a foreign store is not called damaged.
        let header_reader = Header::open(&header_bytes, config)?;
        let mut state_bytes = header_bytes.len();
        for piece in pieces {
            self.merge_stored(&piece, now, config)?;
            state_bytes += piece.len();
        }

        // The vectors in the header can refer to the replica ids of the document, so they are read after the pieces.
        let head = header_reader.read(&self.doc.context())?;
        self.applied = Applied::from_snapshot(head.updates, head.fragments);

        // New updates must continue the indices of the store, so the log takes over its positions.
        let log_start = first_index.unwrap_or(head.end);
        // A damaged index near the end of the range would let later positions overflow.
        if log_start > Dot::MAX_SEQ {
            return Err(corrupt("the index of a log record is too large"));
        }
        if log_start > head.end && matches!(leading_gap, LeadingGap::Reject) {
            return Err(corrupt("log records are missing after the snapshot"));
        }
        self.log = Log::starting_at(log_start);

        // Pack before the replay: each new id would move half of a long unpacked vector.
        self.pack();
        let record_bytes = self.replay_all(records, (early, min_delivered_bytes), head.end, now, config)?;

        // Otherwise new updates would get indices before the snapshot's end, and the next start would not merge them.
        if self.log.end() < head.end {
            return Err(corrupt("log records are missing at the end"));
        }

        self.applied.finish_recovery(&self.log);
        Ok(Some(Content { state_bytes, record_bytes, uses_v6: head.uses_v6 }))
    }

    /// Replays the records in their order, and keeps the last ones in the log. Returns the size in bytes of those
    /// that are newer than the snapshot.
    fn replay_all(
        &mut self,
        records: impl Iterator<Item = Record>,
        (early, min_delivered_bytes): (usize, usize),
        snapshot_end: Position,
        now: Now,
        config: &Config,
    ) -> Result<usize, RecoverError> {
        let mut record_bytes = 0;
        for (replayed, record) in (1..).zip(records) {
            self.replay(&record, snapshot_end, now, config)?;
            self.pack();

            // Older records are no reason for the next snapshot, because the last one includes them.
            if record.index >= snapshot_end {
                record_bytes += record.bytes.len();
            }

            // The records can be far larger than the log may be. If all stayed until the end, a start would need
            // more memory than the running node. The emptied log keeps its position.
            let is_last_early = replayed == early;
            let ends_early_batch = replayed < early && replayed % EARLY_RECORDS_PER_DROP == 0;
            if is_last_early || ends_early_batch {
                self.log = Log::starting_at(self.log.end());
            }

            // No peer is linked yet, so the node would drop these updates right after the recovery.
            // `finish_recovery` finds the ids that the log lacks.
            let limit = self.delivered_limit(min_delivered_bytes);
            while self.may_trim(limit) && self.log.trim(limit, &mut CausalContext::default()).is_some() {}
        }
        Ok(record_bytes)
    }

    /// Appends a record to the log, and applies it unless the snapshot includes it.
    fn replay(
        &mut self,
        record: &Record,
        snapshot_end: Position,
        now: Now,
        config: &Config,
    ) -> Result<(), RecoverError> {
        // The record of a group has the ids of its updates before the delta.
        let decoded_group = record.group()?;
        let (group, bytes) = match &decoded_group {
            Some((ids, delta)) => (Some(ids), *delta),
            None => (None, &record.bytes[..]),
        };
        // No stored update counts as local, because an earlier incarnation was another writer.
        let update = Update { id: record.number, group, bytes, applied_at: now.mono, is_local: false };

        if record.index != self.log.end() {
            return Err(corrupt("log records are missing"));
        }

        if record.index >= snapshot_end {
            // `merge_stored` leaves nothing staged, so `commit` only adds the update to the vector and the log.
            self.merge_stored(bytes, now, config)?;
            self.commit(update);
        } else if update.is_in(self.applied.vector()) {
            // The document has its content. From the log, a peer that was just behind can get it without a
            // state transfer.
            self.log.push(update);
        } else {
            // The node would send peers an update that it has not applied itself.
            return Err(corrupt("a log record predates the snapshot, but is missing from it"));
        }
        debug_assert_eq!(self.log.end(), record.index + 1, "each record takes one position");
        Ok(())
    }

    /// Merges a piece or a record into the document.
    fn merge_stored(&mut self, bytes: &[u8], now: Now, config: &Config) -> Result<(), RecoverError> {
        // The store has no clock. The new one sees each stored timestamp, so that later writes get larger ones.
        let mut merged = Ok(());
        self.observe_by(now, config, &mut |doc, each_stamp| merged = doc.merge_stored(bytes, each_stamp));
        merged.map_err(|error| {
            corrupt(format!(
                "{error}; if fields of the struct have moved, give each its old number by `#[crdt(tag = N)]`"
            ))
        })
    }
}

fn corrupt(reason: impl Into<String>) -> RecoverError {
    RecoverError::Corrupt { reason: reason.into() }
}
