//! Counts real frames in the unit of the paper. `crdt-sync/src/proto/frame/` describes their format.

use std::collections::BTreeMap;

use crdt_core::codec::{Limits, Reader, Wire};
use crdt_core::{Delta, Dot, ReplicaId};

use crate::Failure;

/// The totals of all frames and datagrams of a run.
#[derive(Default)]
pub(crate) struct Traffic {
    /// Entries of the document.
    pub(crate) payload: u64,
    /// Update ids, and runs of dots in updates.
    pub(crate) ids: u64,
    /// Entries of acknowledgements and of all other frames.
    pub(crate) control: u64,
    /// Like `ids`, but each new or removed dot counts.
    pub(crate) single_ids: u64,
    pub(crate) bytes: u64,
    pub(crate) updates: u64,
    /// An update has the same bytes on every link (I12).
    sizes: BTreeMap<Dot, Size>,
    writers: Vec<ReplicaId>,
}

struct Size {
    entries: u64,
    runs: u64,
    dots: u64,
}

impl Traffic {
    /// Records the content of a new update.
    pub(crate) fn written<T: Wire>(&mut self, update: Dot, delta: &Delta<T>) {
        let context = delta.context();
        let runs = context.difference(delta.dead()).runs() + delta.dead().runs();
        let size = Size { entries: delta.entries().len() as u64, runs: runs as u64, dots: context.len() };
        self.sizes.insert(update, size);
        if !self.writers.contains(&update.replica) {
            self.writers.push(update.replica);
        }
    }

    /// Counts a frame or datagram. An unknown kind is an error, so that nothing goes uncounted.
    pub(crate) fn count(&mut self, frame: &[u8]) -> Result<(), Failure> {
        self.bytes += frame.len() as u64;
        let mut from = Reader::new(frame, &Limits::default());
        let [first] = from.array()?;
        if first >= 0x80 {
            return self.count_updates(u64::from(first - 0x80), from);
        }
        self.control += match from.array()? {
            [AFTER] => return self.count_after(from),
            [APPLIED] => runs(&mut from)?,
            [ASK] => from.number().map(|_| 1)?,
            [NEWS] => from.number().and_then(|_| from.raw(8)).map(|_| 2)? + runs(&mut from)?,
            [DIGEST] => from.raw(25).map(|_| 2)?,
            [PRUNE] => {
                let writers = from.number()?;
                from.raw(16 * writers as usize)?;
                writers
            }
            [kind] => return Err(format!("cannot count a frame of kind {kind}").into()),
        };
        Ok(from.finish()?)
    }

    /// Counts the ids of overtaken updates, and the update frame that follows them.
    fn count_after(&mut self, mut from: Reader<'_>) -> Result<(), Failure> {
        for _ in 0..from.number()? {
            let is_short = from.number()? & 1 == 1;
            from.raw(if is_short { 2 } else { 16 })?;
            self.control += 1;
        }
        let [first] = from.array()?;
        let head = first.checked_sub(0x80).ok_or("cannot count a frame with a stem")?;
        self.count_updates(head.into(), from)
    }

    fn count_updates(&mut self, mut head: u64, mut from: Reader<'_>) -> Result<(), Failure> {
        // Each writer of the frame with the number of its last update.
        let mut writers: Vec<(ReplicaId, u64)> = Vec::new();
        let mut current = 0;
        loop {
            let mut form = EXPECTED_DOT;
            let mut step = 0;
            let mut length = head >> 1;
            if head & 1 == 1 {
                current = self.writer(head >> 4, current, &mut writers, &mut from)?;
                form = head >> 2 & 3;
                step = from.number()?;
                if form == OTHER_DOT {
                    from.number()?;
                }
                length = if head & 2 == 0 { from.number()? } else { from.len() as u64 };
            }
            from.raw(length as usize)?;
            let (writer, last) = writers.get_mut(current).ok_or("an update has no writer")?;
            *last = (*last + 1).wrapping_add(step >> 1 ^ (step & 1).wrapping_neg());
            let size = self.sizes.get(&Dot::new(*writer, *last)).ok_or("a frame has an unknown update")?;
            self.updates += 1;
            self.payload += size.entries;
            self.ids += 1 + if form == EXPECTED_DOT { 0 } else { size.runs };
            self.single_ids += 1 + size.dots;
            if from.is_empty() {
                return Ok(());
            }
            head = from.number()?;
        }
    }

    /// Returns the index of the writer that an update header refers to.
    fn writer(
        &self,
        name: u64,
        current: usize,
        writers: &mut Vec<(ReplicaId, u64)>,
        from: &mut Reader<'_>,
    ) -> Result<usize, Failure> {
        let prefix = match name {
            0 => from.raw(16)?,
            1 => from.raw(2)?,
            2 => return Ok(current),
            index => return Ok(index as usize - 3),
        };
        let writer = self.writers.iter().find(|writer| writer.as_bytes().starts_with(prefix));
        writers.push((*writer.ok_or("a frame has an unknown writer")?, 0));
        Ok(writers.len() - 1)
    }
}

const APPLIED: u8 = 3;
const ASK: u8 = 4;
const PRUNE: u8 = 13;
const DIGEST: u8 = 16;
const NEWS: u8 = 21;
const AFTER: u8 = 35;

/// The formats of an update with one new dot and no removed one. The first format omits the dot from the frame.
const EXPECTED_DOT: u64 = 2;
const OTHER_DOT: u64 = 3;

/// Reads a version vector, and returns the number of its runs.
fn runs(from: &mut Reader<'_>) -> Result<u64, Failure> {
    let mut all = 0;
    for _ in 0..from.number()? {
        from.raw(16)?;
        let runs = from.number()?;
        for _ in 0..2 * runs {
            from.number()?;
        }
        all += runs;
    }
    Ok(all)
}
