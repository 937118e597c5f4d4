//! The lengths of the counter runs of a replica that writes to several copies or documents.
//!
//! A counter entry has the sum of a whole run. If two copies continued the same entry, their merge would keep only one of
//! the two sums. A copy cannot know about the others, but their writer can (I7).

use alloc::collections::BTreeMap;

/// The maximum number of tracked open runs. An evicted run is never continued, so the next increment adds one entry.
const MAX_OPEN_RUNS: usize = 1 << 20;
/// The maximum number of tracked ended runs. An evicted run can leave the tombstone of its removal behind.
const MAX_ENDED_RUNS: usize = 1 << 12;

/// The number of increments in each run, by the sequence number of its first dot.
#[derive(Default)]
pub(crate) struct RunLengths {
    open: BTreeMap<u64, u64>,
    ended: BTreeMap<u64, u64>,
}

/// The effect of an edit on a run.
#[derive(Clone, Copy)]
pub(crate) enum RunEvent {
    /// The run now has this length.
    Grew(u64),
    /// The edit has dropped the record of the run's removal. A further increment would bring the removed ones back.
    Ended,
}

impl RunLengths {
    pub(crate) fn record(&mut self, run: u64, event: RunEvent) {
        match event {
            RunEvent::Grew(length) => insert_bounded(&mut self.open, run, length, MAX_OPEN_RUNS),
            RunEvent::Ended => {
                if let Some(length) = self.open.remove(&run) {
                    insert_bounded(&mut self.ended, run, length, MAX_ENDED_RUNS);
                }
            }
        }
    }

    /// Returns whether a copy with this many increments of a run may add the next one.
    pub(crate) fn may_continue(&self, run: u64, count: u64) -> bool {
        self.open.get(&run).is_some_and(|length| *length <= count)
    }

    /// Returns whether `count` is known to be the run's full length, so that no copy has more increments.
    pub(crate) fn is_complete(&self, run: u64, count: u64) -> bool {
        self.open.get(&run).or_else(|| self.ended.get(&run)).is_some_and(|length| *length <= count)
    }
}

/// Inserts a length, and evicts the oldest run if the map exceeds `capacity`.
fn insert_bounded(lengths: &mut BTreeMap<u64, u64>, run: u64, length: u64, capacity: usize) {
    lengths.insert(run, length);
    if lengths.len() > capacity {
        lengths.pop_first();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_run_is_forgotten_and_never_continued() {
        let mut lengths = RunLengths::default();
        for run in 0..=MAX_ENDED_RUNS as u64 {
            lengths.record(run, RunEvent::Grew(1));
            lengths.record(run, RunEvent::Ended);
        }
        assert_eq!((lengths.open.len(), lengths.ended.len()), (0, MAX_ENDED_RUNS));
        assert!(!lengths.is_complete(0, 1) && lengths.is_complete(1, 1));
        assert!(!lengths.may_continue(0, 1) && !lengths.may_continue(1, 1));
    }
}
