//! The replica id under which a node writes, and the clock of its timestamps.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crdt_core::clock::{CausalContext, Clock, Intervals, Stamp};
use crdt_core::{Replica, ReplicaId};

use super::State;
use crate::proto::config::Config;
use crate::proto::document::Document;
use crate::proto::frame::SpareId;
use crate::proto::time::Now;

/// Passes timestamps of a document to a function.
type Stamps<'a> = &'a mut dyn FnMut(&mut dyn Document, &mut dyn FnMut(Stamp));

/// The right to write under one replica id. It is moved, and never copied or stored (I7).
pub(crate) struct Writer {
    pub(super) replica: Replica,
    /// The sequence number of the next update.
    pub(super) next_seq: u64,
    /// The sequence number of the last dot that was issued before `replica` was created, as after a clock step or a
    /// handoff.
    last_issued_dot: u64,
}

/// The wall time of the last input.
#[derive(Clone, Default)]
pub(super) struct WallClock(Arc<AtomicU64>);

impl Clock for WallClock {
    fn now_millis(&mut self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl State {
    /// Makes sure that there is a replica id for writes. `id` is called before the first write, and again after
    /// [`drop_shared_id`](Self::drop_shared_id) has dropped the id.
    pub(in crate::proto) fn ensure_writer(
        &mut self,
        id: impl FnOnce() -> ReplicaId,
        now: Now,
        config: &Config,
    ) {
        self.read_clock(now, config);
        self.wall.0.store(now.wall_ms, Ordering::Relaxed);
        self.writer.get_or_insert_with(|| Writer::new(id(), self.wall.clone(), self.highest_stamp));
    }

    /// Drops and returns the node's id, if the node has received dots or updates of that id that it has not written. New
    /// updates under that id would count as known, and they would be lost. This happens after a machine is reverted to a
    /// memory snapshot, which copies the writer in spite of I7.
    pub(in crate::proto) fn drop_shared_id(&mut self) -> Option<ReplicaId> {
        let is_shared = |writer: &mut Writer| {
            writer.has_foreign_dots(&self.doc) || writer.has_foreign_updates(self.applied.vector())
        };
        self.writer.take_if(is_shared).map(|writer| writer.replica.id())
    }

    /// Takes the right to write out of the state, for example before its eviction.
    pub(in crate::proto) fn take_writer(&mut self) -> Option<Writer> {
        self.writer.take()
    }

    /// Gives up the right to write, for a handoff.
    pub(in crate::proto) fn release_id(&mut self) -> Option<SpareId> {
        self.writer.take().map(|writer| writer.to_spare_id())
    }

    /// Returns the [rank](SpareId::rank) of the id under which this node writes, or 0.
    pub(in crate::proto) fn id_rank(&self) -> u8 {
        self.writer.as_ref().map_or(0, |writer| writer.to_spare_id().rank())
    }

    /// Keeps the ids for which this node has exactly the updates and dots that their last owner announced. A rejected
    /// edit can leave a gap in the dots, and a new writer would then continue no counter entry.
    pub(in crate::proto) fn filter_reusable(&self, mut ids: Vec<SpareId>) -> Vec<SpareId> {
        if ids.is_empty() {
            return ids;
        }
        let dots = self.doc.context();
        let ends_at = |seen: Option<&Intervals>, last| {
            seen.map_or(last == 0, |seen| seen.prefix() == last && seen.max() == last)
        };
        ids.retain(|spare| {
            Some(spare.id) != self.replica()
                && ends_at(self.applied.vector().get(spare.id), spare.last_update)
                && ends_at(dots.get(spare.id), spare.last_dot)
        });
        ids
    }

    /// Continues to write under an earlier id, if the document has everything that was written under it. A
    /// document that lost a part would give the same dots to other data. Returns whether it has everything.
    pub(in crate::proto) fn resume(&mut self, mut writer: Writer) -> bool {
        let id = writer.replica.id();
        let last = self.applied.vector().get(id).map_or(0, Intervals::max);
        let has_all = last + 1 == writer.next_seq
            && self.doc.last_seen(id) == writer.replica.last().max(writer.last_issued_dot);
        if has_all {
            writer.restart_clock(self.wall.clone(), self.highest_stamp);
            self.writer = Some(writer);
        }
        has_all
    }

    /// Advances the clock of later writes to the staged timestamps, except those too far ahead of the wall
    /// clock. Returns how far the worst of these is ahead.
    pub(in crate::proto) fn observe(&mut self, now: Now, config: &Config) -> Option<Duration> {
        self.observe_by(now, config, &mut |doc, each| doc.staged_stamps(each))
    }

    /// Like `observe`, for the timestamps that `stamps` supplies.
    pub(in crate::proto) fn observe_by(
        &mut self,
        now: Now,
        config: &Config,
        stamps: Stamps<'_>,
    ) -> Option<Duration> {
        self.read_clock(now, config);
        let drift = u64::try_from(config.max_drift.as_millis()).unwrap_or(u64::MAX);
        let bound = now.wall_ms.saturating_add(drift);
        let mut max_skew = None;
        let highest = &mut self.highest_stamp;
        stamps(&mut self.doc, &mut |stamp| {
            if stamp.millis() > bound {
                max_skew = max_skew.max(Some(stamp.millis() - now.wall_ms));
            } else {
                *highest = stamp.max(*highest);
            }
        });
        if let Some(writer) = &mut self.writer {
            writer.replica.observe(self.highest_stamp);
        }
        max_skew.map(Duration::from_millis)
    }

    /// Follows the wall clock if it has stepped back by more than the allowed clock skew. Otherwise all later writes
    /// would continue from the time before the step. A write still gets a larger timestamp than every value that it
    /// replaces.
    pub(in crate::proto) fn read_clock(&mut self, now: Now, config: &Config) {
        let Some(back) = self.clock_steps.read(now, config.max_drift) else { return };
        self.unreported_step = self.unreported_step.max(Some(back));
        self.highest_stamp = self.highest_stamp.min(Stamp::from_millis(now.wall_ms));
        if let Some(writer) = &mut self.writer {
            writer.restart_clock(self.wall.clone(), self.highest_stamp);
        }
    }

    /// Returns by how much the wall clock stepped back since the last call.
    pub(in crate::proto) fn take_step(&mut self) -> Option<Duration> {
        self.unreported_step.take()
    }
}

impl From<SpareId> for Writer {
    fn from(spare: SpareId) -> Self {
        Self {
            replica: Replica::new(spare.id),
            next_seq: spare.last_update + 1,
            last_issued_dot: spare.last_dot,
        }
    }
}

impl Writer {
    fn to_spare_id(&self) -> SpareId {
        SpareId {
            id: self.replica.id(),
            last_update: self.next_seq - 1,
            last_dot: self.replica.last().max(self.last_issued_dot),
        }
    }

    fn new(id: ReplicaId, wall: WallClock, highest: Stamp) -> Self {
        let mut replica = Replica::with_clock(id, wall);
        replica.observe(highest);
        Self { replica, next_seq: 1, last_issued_dot: 0 }
    }

    /// Forgets all timestamps except `highest`. The replica id and its update numbers stay. The document has
    /// every dot of this replica.
    fn restart_clock(&mut self, wall: WallClock, highest: Stamp) {
        self.last_issued_dot = self.last_issued_dot.max(self.replica.last());
        self.replica = Replica::with_clock(self.replica.id(), wall);
        self.replica.observe(highest);
    }

    /// Returns whether the document has seen dots of this replica that it never created.
    fn has_foreign_dots(&self, doc: &dyn Document) -> bool {
        doc.last_seen(self.replica.id()) > self.replica.last().max(self.last_issued_dot)
    }

    /// Returns whether the version vector has updates of this replica that it never wrote. A removal needs no new dot, so
    /// it shows only here.
    fn has_foreign_updates(&self, applied: &CausalContext) -> bool {
        applied.get(self.replica.id()).is_some_and(|seqs| seqs.max() >= self.next_seq)
    }
}
