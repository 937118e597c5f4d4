//! The union of updates.

use std::collections::{BTreeMap, HashSet};

use super::bytes::{Error, Reader, Result};
use super::run::{COLLECTED, GAP, Id, REMOVED, Run, RunSplitter};

/// A Yjs state vector: for each client, the end of its contiguous clocks from 0.
pub(crate) type Vector = BTreeMap<u64, u64>;

/// Runs and removals, keyed by their first ids. Gaps are allowed. If two runs cover the same clock, the first one wins.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ranges {
    pub(super) runs: BTreeMap<Id, Run>,
    /// The delete set: the lengths of disjoint, non-adjacent intervals. It includes the runs without content.
    pub(super) removed: BTreeMap<Id, u64>,
}

/// A run, or the length of an interval.
pub(super) trait Span {
    fn clocks(&self) -> u64;
}

impl Span for Run {
    fn clocks(&self) -> u64 {
        self.len
    }
}

impl Span for u64 {
    fn clocks(&self) -> u64 {
        *self
    }
}

impl Ranges {
    /// Decodes an update with at most `max_ranges` runs and intervals.
    pub(crate) fn read(bytes: &[u8], max_ranges: usize) -> Result<Self> {
        let mut reader = Reader(bytes);
        let mut ranges = Self::default();
        let mut clients = HashSet::new();
        let check =
            |ranges: &Self| if ranges.len() > max_ranges { Err(Error::TooManyRanges) } else { Ok(()) };
        for _ in 0..reader.count()? {
            let runs = reader.count()?;
            let mut id = Id { client: reader.number()?, clock: reader.number()? };
            if !clients.insert(id.client) {
                return Err(Error::Invalid("a client is listed twice"));
            }
            for _ in 0..runs {
                let run = Run::read(&mut reader, id)?;
                let end = id.end(run.len)?;
                if matches!(run.kind, COLLECTED | REMOVED) {
                    ranges.remove(id, end);
                }
                if run.kind != GAP {
                    ranges.insert(id, run);
                }
                id.clock = end;
                check(&ranges)?;
            }
        }
        for _ in 0..reader.count()? {
            let client = reader.number()?;
            for _ in 0..reader.count()? {
                let id = Id { client, clock: reader.number()? };
                ranges.remove(id, id.end(reader.number()?)?);
                check(&ranges)?;
            }
        }
        reader.finish().map(|()| ranges)
    }

    /// Adds ranges that do not overlap this union, as returned by [`news`](Self::news).
    pub(crate) fn add(&mut self, delta: Self) {
        for (id, run) in delta.runs {
            self.insert(id, run);
        }
        for (id, len) in delta.removed {
            self.remove(id, id.clock + len);
        }
    }

    /// Returns the part of another union that this one lacks.
    pub(crate) fn news(&self, other: &Self) -> Self {
        let mut delta = Self::default();
        for (id, run) in &other.runs {
            let mut splitter = RunSplitter::new(*id, run);
            for (start, end, is_known) in segments(&self.runs, *id, run.len) {
                let piece = splitter.take_until(end);
                if !is_known {
                    delta.runs.insert(start, piece);
                }
            }
        }
        for (id, len) in &other.removed {
            let unknown = segments(&self.removed, *id, *len).filter(|(.., is_known)| !is_known);
            delta.removed.extend(unknown.map(|(start, end, _)| (start, end - start.clock)));
        }
        delta
    }

    /// Returns the number of runs and intervals.
    pub(crate) fn len(&self) -> usize {
        self.runs.len() + self.removed.len()
    }

    pub(crate) fn has_runs(&self) -> bool {
        !self.runs.is_empty()
    }

    /// Returns the id of the first run. An update that only removes has none.
    pub(crate) fn first_id(&self) -> Option<Id> {
        self.runs.keys().next().copied()
    }

    pub(crate) fn has_removed_content(&self) -> bool {
        self.runs.iter().any(|(id, run)| {
            !matches!(run.kind, COLLECTED | REMOVED)
                && segments(&self.removed, *id, run.len).any(|(.., is_removed)| is_removed)
        })
    }

    /// Returns whether this update only removes existing runs of `document`. Removals of unknown runs could grow
    /// without bound.
    pub(crate) fn only_removes_from(&self, document: &Self) -> bool {
        !self.has_runs() && self.removed.keys().all(|id| covering(&document.runs, *id).is_some())
    }

    pub(crate) fn vector(&self) -> Vector {
        let mut vector = Vector::new();
        for (id, run) in &self.runs {
            if vector.get(&id.client).copied().unwrap_or(0) == id.clock {
                vector.insert(id.client, id.clock + run.len);
            }
        }
        vector
    }

    fn insert(&mut self, id: Id, run: Run) {
        let separate = match self.runs.range_mut(id.at(0)..id).next_back() {
            Some((start, last)) if start.clock + last.len == id.clock => last.join(id, run),
            _ => Some(run),
        };
        self.runs.extend(separate.map(|run| (id, run)));
    }

    fn remove(&mut self, mut start: Id, mut end: u64) {
        if start.clock == end {
            return;
        }
        while let Some((&other, &len)) = self.removed.range(start.at(0)..=start.at(end)).next_back()
            && other.clock + len >= start.clock
        {
            start = start.min(other);
            end = end.max(other.clock + len);
            self.removed.remove(&other);
        }
        self.removed.insert(start, end - start.clock);
    }
}

/// Returns the span that contains `id`, with its first id.
pub(super) fn covering<S: Span>(spans: &BTreeMap<Id, S>, id: Id) -> Option<(Id, &S)> {
    let (start, span) = spans.range(id.at(0)..=id).next_back()?;
    (start.clock + span.clocks() > id.clock).then_some((*start, span))
}

/// Splits a range at span boundaries. Yields the start and end of each segment, and whether a span covers it.
pub(super) fn segments<S: Span>(
    spans: &BTreeMap<Id, S>,
    mut at: Id,
    len: u64,
) -> impl Iterator<Item = (Id, u64, bool)> {
    let end = at.clock + len;
    std::iter::from_fn(move || {
        let start = Some(at).filter(|at| at.clock < end)?;
        let cover = covering(spans, start);
        at.clock = match cover {
            Some((id, span)) => end.min(id.clock + span.clocks()),
            None => spans.range(start..start.at(end)).next().map_or(end, |(id, _)| id.clock),
        };
        Some((start, at.clock, cover.is_some()))
    })
}
