//! Loads the content of a store into a new state.

use std::borrow::Cow;
use std::sync::Arc;

use crdt_core::Dot;
use crdt_core::clock::CausalContext;

use super::State;
use crate::proto::config::Config;
use crate::proto::error::RecoverError;
use crate::proto::log::{Log, Position, Update};
use crate::proto::persist::{Content, Head, Record};
use crate::proto::time::Now;

/// The content of a store. Each owned piece and record is freed after it was read, so that the growing document can use
/// this memory.
pub(in crate::proto) struct Loaded<'a> {
    pub(in crate::proto) pieces: &'a mut dyn Iterator<Item = Cow<'a, [u8]>>,
    pub(in crate::proto) records: &'a mut dyn Iterator<Item = Record>,
    /// The number of records at the beginning for which the log has no room.
    pub(in crate::proto) early: usize,
}

impl State {
    /// Loads the content of a store. Afterwards exactly the stored updates are applied. Returns `None` if the store is
    /// empty.
    pub(in crate::proto) fn recover(
        &mut self,
        Loaded { pieces, records, early }: Loaded<'_>,
        now: Now,
        config: &Config,
    ) -> Result<Option<Content>, RecoverError> {
        self.has_store = true;
        let mut records = records.peekable();
        let start = records.peek().map(|record| record.index);
        let Some(first) = pieces.next() else {
            return if start.is_none() { Ok(None) } else { Err(corrupt("records without a state")) };
        };
        let head = Head::open(&first, config)?;
        let (mut state_bytes, mut later_bytes) = (first.len(), 0);
        for piece in pieces {
            self.merge_stored(&piece, now, config)?;
            state_bytes += piece.len();
        }
        let head = head.read(&self.doc.context())?;
        (self.applied, self.parts) = (Arc::new(head.updates), head.parts);
        let start = start.unwrap_or(head.end);
        if start > Dot::MAX_SEQ {
            return Err(corrupt("the index of a record is too large"));
        }
        self.log = Log::starting_at(start);
        // Pack before the replay: each new id would move half of a long unpacked vector.
        self.pack();
        for (count, record) in (1..).zip(records) {
            self.replay(&record, head.end, now, config)?;
            self.pack();
            if record.index >= head.end {
                later_bytes += record.bytes.len();
            }
            if count <= early && (count == early || count % AT_ONCE == 0) {
                self.log = Log::starting_at(self.log.end());
            }
        }
        if self.log.end() < head.end {
            return Err(corrupt("records are missing at the end"));
        }
        self.find_lost();
        self.grown();
        Ok(Some(Content { state_bytes, later_bytes, is_compact: head.is_compact }))
    }

    /// Applies a record. If it is older than the snapshot, which ends at `end`, it only goes into the log for
    /// peers.
    fn replay(
        &mut self,
        record: &Record,
        end: Position,
        now: Now,
        config: &Config,
    ) -> Result<(), RecoverError> {
        let group = record.group()?;
        let (numbers, bytes) =
            group.as_ref().map_or((None, &record.bytes[..]), |(all, bytes)| (Some(all), *bytes));
        let update = Update { number: record.number, group: numbers, bytes, at: now.mono, own: false };
        if record.index != self.log.end() {
            return Err(corrupt("records are missing"));
        }
        if record.index >= end {
            self.merge_stored(bytes, now, config)?;
            self.commit(update);
        } else if update.is_in(&self.applied) {
            self.log.push(update);
        } else {
            return Err(corrupt("a record is older than the state and not in it"));
        }
        Ok(())
    }

    fn merge_stored(&mut self, bytes: &[u8], now: Now, config: &Config) -> Result<(), RecoverError> {
        let mut merged = Ok(());
        self.observe_by(now, config, &mut |doc, each| merged = doc.merge_stored(bytes, each));
        merged.map_err(|error| {
            corrupt(format!(
                "{error}; if fields of the struct have moved, give each its old number by `#[crdt(tag = N)]`"
            ))
        })
    }

    /// Computes which applied updates the log lacks.
    fn find_lost(&mut self) {
        let mut logged = CausalContext::default();
        let mut singles = Vec::new();
        for update in self.log.since(0) {
            match update.group {
                Some(numbers) => _ = logged.union_with(numbers),
                None => singles.push(update.number),
            }
        }
        logged.union_with(&singles.into_iter().collect());
        self.lost = self.applied.difference(&logged);
        self.pack_lost();
    }
}

/// Early records leave the log after this many.
const AT_ONCE: usize = 1_024;

fn corrupt(reason: impl Into<String>) -> RecoverError {
    RecoverError::Corrupt { reason: reason.into() }
}
