//! Writes a union as one update, and splits a large update.

use std::collections::{BTreeMap, HashMap};

use super::bytes::{Reader, Result, put_numbers};
use super::ranges::{Ranges, Vector, covering, segments};
use super::run::{COLLECTED, GAP, Id, Position, Run, RunSplitter};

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
            let mut splitter = RunSplitter::new(*id, run);
            if (1..run.len).contains(&skipped) {
                splitter.take_until(id.clock + skipped);
            }
            for (start, end, is_dropped) in
                segments(dropped, id.at(id.clock + skipped), run.len.saturating_sub(skipped))
            {
                let piece = match splitter.take_until(end) {
                    piece if !is_dropped => piece,
                    piece if self.is_orphan(*id, &mut orphans) => Run::without_position(COLLECTED, piece.len),
                    piece => piece.without_content(),
                };
                append(&mut sections, start, piece);
            }
        }
        // Yjs writes the highest client first.
        sections.reverse();
        let mut out = write(sections, &[]);
        self.write_removals(&mut out);
        out
    }

    fn write_removals(&self, out: &mut Vec<u8>) {
        let all: Vec<_> = self.removed.iter().collect();
        let clients: Vec<_> = all.chunk_by(|one, two| one.0.client == two.0.client).collect();
        put_numbers(out, &[clients.len() as u64]);
        for intervals in clients.into_iter().rev() {
            put_numbers(out, &[intervals[0].0.client, intervals.len() as u64]);
            for (id, len) in intervals {
                put_numbers(out, &[id.clock, **len]);
            }
        }
    }

    /// Returns whether this union proves that the parent of a run is removed. A gap or a cycle of neighbours proves nothing.
    fn is_orphan(&self, mut at: Id, cache: &mut HashMap<Id, bool>) -> bool {
        let mut path = Vec::new();
        let is_orphan = loop {
            let Some((id, run)) = covering(&self.runs, at) else { break false };
            if let Some(is_orphan) = cache.get(&id) {
                break *is_orphan;
            }
            cache.insert(id, false);
            path.push(id);
            match run.position {
                Position::Between(Some(next), _) | Position::Between(None, Some(next)) => at = next,
                Position::Between(None, None) => break true,
                Position::InParent(parent, _) => {
                    break parent.is_some_and(|parent| covering(&self.removed, parent).is_some());
                }
            }
        };
        cache.extend(path.into_iter().map(|id| (id, is_orphan)));
        is_orphan
    }
}

impl Section {
    fn push(&mut self, id: Id, run: Run) {
        if self.end < id.clock {
            self.push(id.at(self.end), Run::without_position(GAP, id.clock - self.end));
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
pub(crate) fn split(difference: &[u8], max_bytes: usize) -> Result<(Vec<Vec<u8>>, Vec<u8>)> {
    let mut reader = Reader(difference);
    let mut starts = Vec::new();
    let mut pieces = Vec::new();
    let mut sections = Vec::new();
    let mut written = Vec::new();
    for _ in 0..reader.count()? {
        let runs = reader.count()?;
        let first = Id { client: reader.number()?, clock: reader.number()? };
        let mut id = first;
        for _ in 0..runs {
            let run = Run::read(&mut reader, id)?;
            let end = id.end(run.len)?;
            let mut splitter = RunSplitter::new(id, &run);
            while id.clock < end && run.kind != GAP {
                let part = splitter.take_bytes(if id == first { 1 } else { max_bytes.div_ceil(16) })?;
                let before = written.len();
                part.write(&mut written);
                if written.len() > max_bytes && !sections.is_empty() {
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
    Ok((pieces, write(starts, reader.0)))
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
    let mut out = Vec::new();
    put_numbers(&mut out, &[sections.len() as u64]);
    for Section { first, count, bytes, last, .. } in sections {
        put_numbers(&mut out, &[count, first.client, first.clock]);
        out.extend(bytes);
        last.write(&mut out);
    }
    out.extend_from_slice(removals);
    out
}
