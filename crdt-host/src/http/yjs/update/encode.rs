//! Writes a union as one update, and splits a large update.

use std::collections::{BTreeMap, HashMap};

use super::bytes::{Reader, Result, put_numbers};
use super::ranges::{Ranges, Vector, covering, pieces};
use super::run::{Cutter, GAP, GONE, Id, Place, Run};

const NO_REMOVALS: &[u8] = &[0];

/// Whether removed content is garbage-collected. Yjs snapshots need it to be kept.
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
                append(&mut sections, start, piece);
            }
        }
        // Yjs writes the highest client first.
        sections.reverse();
        let mut to = write(sections, &[]);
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

/// Splits a difference into pieces of about `max_bytes`, and a final update. A single value is never split.
///
/// An editor must not see half a change, because y-prosemirror deletes a node that lacks required content. The final
/// update therefore has the first clocks of each client and all removals, and later clocks are sent first. Yjs buffers
/// the pieces until then, and applies everything in one transaction.
///
/// This holds only if the client has no more than its state vector announced. If a local copy loads later, Yjs
/// immediately applies the pieces that follow that copy, without their removals.
pub(crate) fn split(difference: &[u8], most: usize) -> Result<(Vec<Vec<u8>>, Vec<u8>)> {
    let mut from = Reader(difference);
    let mut starts = Vec::new();
    let mut pieces = Vec::new();
    let mut sections = Vec::new();
    let mut written = Vec::new();
    for _ in 0..from.count()? {
        let runs = from.count()?;
        let first = Id { client: from.number()?, clock: from.number()? };
        let mut id = first;
        for _ in 0..runs {
            let run = Run::read(&mut from, id)?;
            let end = id.end(run.len)?;
            let mut cutter = Cutter::new(id, &run);
            while id.clock < end && run.kind != GAP {
                let part = cutter.cut_bytes(if id == first { 1 } else { most.div_ceil(16) })?;
                let before = written.len();
                part.write(&mut written);
                if written.len() > most && !sections.is_empty() {
                    pieces.push(write(std::mem::take(&mut sections), NO_REMOVALS));
                    written.drain(..before);
                }
                let next = id.at(id.clock + part.len);
                append(if id == first { &mut starts } else { &mut sections }, id, part);
                id = next;
            }
            id.clock = end;
        }
    }
    pieces.push(write(sections, NO_REMOVALS));
    pieces.reverse();
    Ok((pieces, write(starts, from.0)))
}

fn append(sections: &mut Vec<Section>, id: Id, run: Run) {
    match sections.last_mut().filter(|section| section.first.client == id.client) {
        Some(section) => section.push(id, run),
        None => sections.push(Section {
            first: id,
            end: id.clock + run.len,
            count: 1,
            bytes: Vec::new(),
            last: run,
        }),
    }
}

fn write(sections: Vec<Section>, removals: &[u8]) -> Vec<u8> {
    let mut to = Vec::new();
    put_numbers(&mut to, &[sections.len() as u64]);
    for Section { first, count, bytes, last, .. } in sections {
        put_numbers(&mut to, &[count, first.client, first.clock]);
        to.extend(bytes);
        last.write(&mut to);
    }
    to.extend_from_slice(removals);
    to
}
