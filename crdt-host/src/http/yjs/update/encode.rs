//! Writes a union as one update.

use std::collections::{BTreeMap, HashMap};

use super::bytes::put_numbers;
use super::ranges::{Ranges, Vector, covering, pieces};
use super::run::{Cutter, GAP, GONE, Id, Place, Run};

/// The treatment of removed content. Snapshots of Yjs need it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Removed {
    Dropped,
    Kept,
}

/// The runs of one client so far.
struct Section {
    first: Id,
    end: u64,
    count: u64,
    bytes: Vec<u8>,
    /// The next run may still join this one.
    last: Run,
}

impl Ranges {
    pub(crate) fn encode(&self, removed: Removed) -> Vec<u8> {
        self.difference(&Vector::new(), removed)
    }

    /// Returns all runs after a vector, also those behind gaps, and all removals.
    pub(crate) fn difference(&self, known: &Vector, removed: Removed) -> Vec<u8> {
        let none = BTreeMap::new();
        let dropped = if removed == Removed::Dropped { &self.removed } else { &none };
        let mut sections = Vec::<Section>::new();
        let mut orphans = HashMap::new();
        for (id, run) in &self.runs {
            let skipped = known.get(&id.client).map_or(0, |end| end.saturating_sub(id.clock));
            let mut cutter = Cutter::new(*id, run);
            if (1..run.len).contains(&skipped) {
                cutter.cut(id.clock + skipped);
            }
            for (start, end, is_dropped) in
                pieces(dropped, id.at(id.clock + skipped), run.len.saturating_sub(skipped))
            {
                let piece = match cutter.cut(end) {
                    piece if !is_dropped => piece,
                    piece if self.is_orphan(*id, &mut orphans) => Run::placeless(GONE, piece.len),
                    piece => piece.without_content(),
                };
                match sections.last_mut().filter(|section| section.first.client == id.client) {
                    Some(section) => section.push(start, piece),
                    None => {
                        sections.push(Section { first: start, end, count: 1, bytes: Vec::new(), last: piece })
                    }
                }
            }
        }
        let mut to = Vec::new();
        put_numbers(&mut to, &[sections.len() as u64]);
        // Yjs writes the highest client first.
        for Section { first, count, bytes, last, .. } in sections.into_iter().rev() {
            put_numbers(&mut to, &[count, first.client, first.clock]);
            to.extend(bytes);
            last.write(&mut to);
        }
        self.write_removals(&mut to);
        to
    }

    fn write_removals(&self, to: &mut Vec<u8>) {
        let all: Vec<_> = self.removed.iter().collect();
        let clients: Vec<_> = all.chunk_by(|one, two| one.0.client == two.0.client).collect();
        put_numbers(to, &[clients.len() as u64]);
        for intervals in clients.into_iter().rev() {
            put_numbers(to, &[intervals[0].0.client, intervals.len() as u64]);
            for (id, len) in intervals {
                put_numbers(to, &[id.clock, **len]);
            }
        }
    }

    /// Returns whether this union proves that the parent of a run is removed. A gap or a cycle of neighbours proves nothing.
    fn is_orphan(&self, mut at: Id, known: &mut HashMap<Id, bool>) -> bool {
        let mut path = Vec::new();
        let is_orphan = loop {
            let Some((id, run)) = covering(&self.runs, at) else { break false };
            if let Some(is_orphan) = known.get(&id) {
                break *is_orphan;
            }
            known.insert(id, false);
            path.push(id);
            match run.place {
                Place::Between(Some(next), _) | Place::Between(None, Some(next)) => at = next,
                Place::Between(None, None) => break true,
                Place::In(parent, _) => {
                    break parent.is_some_and(|parent| covering(&self.removed, parent).is_some());
                }
            }
        };
        known.extend(path.into_iter().map(|id| (id, is_orphan)));
        is_orphan
    }
}

impl Section {
    fn push(&mut self, id: Id, run: Run) {
        if self.end < id.clock {
            self.push(id.at(self.end), Run::placeless(GAP, id.clock - self.end));
        }
        self.end += run.len;
        if let Some(run) = self.last.join(id, run) {
            std::mem::replace(&mut self.last, run).write(&mut self.bytes);
            self.count += 1;
        }
    }
}
