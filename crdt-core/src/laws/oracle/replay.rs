//! Reconstructs the causal history of every replica from the updates alone.

use alloc::rc::Rc;
use alloc::vec::Vec;

use super::Specified;
use super::past::{Act, Event, Past};
use crate::clock::Stamp;
use crate::dot::ReplicaId;
use crate::laws::history::Settings;
use crate::laws::world::{Update, UpdateSet};

/// All edits so far. Their timestamps are computed independently of the type under test.
pub(super) struct Replay<S: Specified> {
    events: Vec<Event>,
    edits: Vec<S::Edit>,
    /// The edits of each update, as a bitset of indices into `edits`.
    updates: Vec<u64>,
    /// The clock of each replica.
    clocks: Vec<Clock>,
}

/// A reference model of the documented hybrid logical clock.
struct Clock {
    id: ReplicaId,
    last: u64,
    now: u64,
}

impl Clock {
    /// Returns the next timestamp. It exceeds `above`, but `above` does not advance the clock.
    fn stamp(&mut self, above: Option<Stamp>) -> Stamp {
        self.last = (self.last + 1).max(self.now << 16);
        let above = above.map_or(0, |above| above.to_bits() + 1);
        Stamp::from_bits(self.last.max(above))
    }
}

impl<S: Specified> Replay<S> {
    pub(super) fn new(setting: &Settings) -> Self {
        let clocks = setting.ids.iter().zip(&setting.clocks).map(|(id, now)| Clock {
            id: ReplicaId::from_u128(u128::from(*id)),
            last: 0,
            now: now.unwrap_or(0),
        });
        Self { events: Vec::new(), edits: Vec::new(), updates: Vec::new(), clocks: clocks.collect() }
    }

    /// Replays the updates that were added since the last call.
    pub(super) fn catch_up(&mut self, updates: &[Update<S>]) {
        for update in &updates[self.updates.len()..] {
            let base = self.edits_of(update.causes);
            // An edit sees its update's causal dependencies, and the earlier edits of the same transaction.
            let mut visible = base;
            let now_millis = self.clocks[update.writer].now;
            for edit in &update.edits {
                let above = S::stamped_above(
                    edit,
                    &self.past_of(visible, now_millis),
                    &self.past_of(base, now_millis),
                );
                let clock = &mut self.clocks[update.writer];
                let stamp = above.map(|above| clock.stamp(above));
                self.events.push(Event { by: clock.id, stamp, saw: visible, now_millis });
                self.edits.push(edit.clone());
                visible |= 1 << (self.events.len() - 1);
            }
            self.updates.push(visible & !base);
        }
    }

    /// Returns the causal history of a replica that has exactly these updates.
    pub(super) fn past(&self, known: UpdateSet) -> Past<S::Edit> {
        self.past_of(self.edits_of(known), 0)
    }

    fn edits_of(&self, known: UpdateSet) -> u64 {
        known.iter().fold(0, |edits, update| edits | self.updates[update])
    }

    fn past_of(&self, edits: u64, now_millis: u64) -> Past<S::Edit> {
        let numbered = (0usize..).zip(&self.edits).filter(|(number, _)| edits >> number & 1 == 1);
        let acts = numbered.map(|(number, edit)| (number, Act::Edit(edit.clone()))).collect();
        Past::new(Rc::from(self.events.as_slice()), acts, now_millis)
    }
}
