//! The steps around the merge of another node's update: the clock before it, and the events after it.

use crdt_core::Dot;
use crdt_core::clock::{CausalContext, Intervals};

use crate::proto::event::Event;
use crate::proto::machine::Machine;
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;

/// The dot buffer keeps this capacity from one update to the next.
const KEPT_DOTS: usize = 1024;

impl Machine {
    /// Prepares to apply the staged update of another node. Returns which update ids of a group are new.
    pub(in crate::proto::machine) fn before_apply(
        &mut self,
        update_id: Option<Dot>,
        group: Option<&CausalContext>,
        now: Now,
    ) -> Option<CausalContext> {
        let single_update = if group.is_none() { update_id } else { None };
        self.observe(single_update, now);
        self.replication.dot_buffer.clear();
        let doc = self.state.doc();
        doc.staged_dots(&mut self.replication.dot_buffer);
        self.edits.watch_migrations(group.is_some(), &self.replication.dot_buffer, doc);
        let ids = group?;
        self.replication.dot_buffer.retain(|dot| !doc.is_live(*dot));
        Some(ids.difference(self.state.applied()))
    }

    /// Emits the events for an update that was just applied. `new_ids` is set for a group.
    pub(in crate::proto::machine) fn after_apply(
        &mut self,
        update_id: Dot,
        new_ids: Option<&CausalContext>,
        from: PeerId,
    ) {
        match new_ids {
            None => self.emit_applied(update_id, from),
            Some(new_ids) => {
                for (writer, seqs) in new_ids.iter() {
                    for seq in seqs.iter().flat_map(|(first, last)| first..=last) {
                        self.emit_applied(Dot::new(writer, seq), from);
                    }
                }
            }
        }
        self.emit_conflicts(update_id, new_ids);
        self.replication.dot_buffer.shrink_to(KEPT_DOTS);
    }

    fn emit_applied(&mut self, update: Dot, from: PeerId) {
        self.counters.applied += 1;
        self.emit(Event::Applied { update, from: Some(from) });
    }

    /// Reports the entries of the last applied update that conflict with others. For a group, the event has
    /// the last update id of the entry's writer.
    fn emit_conflicts(&mut self, update_id: Dot, new_ids: Option<&CausalContext>) {
        let doc = self.state.doc();
        self.replication.dot_buffer.retain(|dot| doc.is_contested(*dot));
        while let Some(dot) = self.replication.dot_buffer.pop() {
            let last = new_ids.and_then(|ids| ids.get(dot.replica)).map(Intervals::max);
            let update = last.map_or(update_id, |seq| Dot::new(dot.replica, seq));
            self.counters.conflicts += 1;
            self.emit(Event::Conflict { update, dot });
        }
    }

    /// Advances the clock to the timestamps in the staged update, within limits.
    pub(super) fn observe(&mut self, update: Option<Dot>, now: Now) {
        self.emit_unreadable(update, now);
        let ahead = self.state.observe(now, &self.config);
        self.emit_clock_step();
        if let Some(ahead) = ahead {
            self.counters.drifts += 1;
            self.emit(Event::Drift { update, ahead });
        }
    }

    /// Reports a backward step of the wall clock, if there was one.
    pub(in crate::proto::machine) fn emit_clock_step(&mut self) {
        if let Some(back) = self.state.take_step() {
            self.counters.clock_steps += 1;
            self.counters.drifts += 1;
            self.emit(Event::ClockStep { back });
        }
    }
}
