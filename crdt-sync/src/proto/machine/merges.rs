//! The steps around the merge of another node's update: the clock before it, and the events after it.

use crdt_core::Dot;
use crdt_core::clock::{CausalContext, Intervals};

use super::Machine;
use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::event::Event;
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;

/// The dot buffer keeps this capacity from one update to the next.
const KEPT_DOTS: usize = 1024;

impl Machine {
    /// Prepares to apply the staged update of another node. Returns which update ids of a group are new.
    pub(super) fn will_apply(
        &mut self,
        number: Option<Dot>,
        group: Option<&CausalContext>,
        now: Now,
    ) -> Option<CausalContext> {
        let single_update = if group.is_none() { number } else { None };
        self.observe(single_update, now);
        self.brought.clear();
        let doc = self.state.doc();
        doc.staged_dots(&mut self.brought);
        if CAN_BE_MEMBER
            && let Some(repair) = &mut self.migrations
            && (group.is_some() || self.brought.iter().any(|dot| doc.last_seen(dot.replica) == 0))
        {
            repair.checked = None;
        }
        let numbers = group?;
        self.brought.retain(|dot| !doc.is_live(*dot));
        Some(numbers.difference(self.state.applied()))
    }

    /// Emits the events for an update that was just applied. `new_ids` is set for a group.
    pub(super) fn has_applied(&mut self, number: Dot, news: Option<&CausalContext>, from: PeerId) {
        match news {
            None => self.tell_applied(number, from),
            Some(news) => {
                for (writer, numbers) in news.iter() {
                    for seq in numbers.iter().flat_map(|(first, last)| first..=last) {
                        self.tell_applied(Dot::new(writer, seq), from);
                    }
                }
            }
        }
        self.tell_conflicts(number, news);
        self.brought.shrink_to(KEPT_DOTS);
    }

    fn tell_applied(&mut self, update: Dot, from: PeerId) {
        self.counters.applied += 1;
        self.tell(Event::Applied { update, from: Some(from) });
    }

    /// Reports the entries of the last applied update that conflict with others. For a group, the event has
    /// the last update id of the entry's writer.
    fn tell_conflicts(&mut self, number: Dot, news: Option<&CausalContext>) {
        let doc = self.state.doc();
        self.brought.retain(|dot| doc.is_contested(*dot));
        while let Some(dot) = self.brought.pop() {
            let last = news.and_then(|news| news.get(dot.replica)).map(Intervals::max);
            let update = last.map_or(number, |seq| Dot::new(dot.replica, seq));
            self.counters.conflicts += 1;
            self.tell(Event::Conflict { update, dot });
        }
    }

    /// Advances the clock to the timestamps in the staged update, within limits.
    pub(super) fn observe(&mut self, update: Option<Dot>, now: Now) {
        self.tell_unreadable(update, now);
        let ahead = self.state.observe(now, &self.config);
        self.tell_step();
        if let Some(ahead) = ahead {
            self.counters.drifts += 1;
            self.tell(Event::Drift { update, ahead });
        }
    }

    /// Reports a backward step of the wall clock, if there was one.
    pub(super) fn tell_step(&mut self) {
        if let Some(back) = self.state.take_step() {
            self.counters.clock_steps += 1;
            self.counters.drifts += 1;
            self.tell(Event::ClockStep { back });
        }
    }
}
