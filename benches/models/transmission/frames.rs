//! Counts real frames in the unit of the paper. `crdt-sync/src/proto/frame/` describes their format.
//!
//! The program parses each frame and datagram that the engines send, and checks its update count against their
//! counters. An unknown frame kind is an error. The table of the engines has these columns:
//!
//! - payload: the entries in all sent updates, duplicates included
//! - ids: one per update id, and one per range of new or removed dots. A new dot that the frame implies is not counted.
//! - control: one per range in an acknowledgement or response, and one per request number, hash, pruned writer or
//!   reference to an update that a later one overtook
//! - ours: the sum of these three
//! - bytes: the length of all frames and datagrams
//! - with single dots: the ratio to the best baseline if each new or removed dot counts as an entry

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
    pub(crate) fn record_update<T: Wire>(&mut self, update: Dot, delta: &Delta<T>) {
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
        let mut reader = Reader::new(frame, &Limits::default());
        let [first] = reader.array()?;
        if first >= 0x80 {
            return self.count_updates(u64::from(first - 0x80), reader);
        }
        self.control += match reader.array()? {
            [AFTER] => return self.count_after(reader),
            [APPLIED] => read_run_count(&mut reader)?,
            [ASK] => reader.number().map(|_| 1)?,
            [NEWS] => reader.number().and_then(|_| reader.raw(8)).map(|_| 2)? + read_run_count(&mut reader)?,
            [DIGEST] => reader.raw(25).map(|_| 2)?,
            [PRUNE] => {
                let writers = reader.number()?;
                reader.raw(16 * writers as usize)?;
                writers
            }
            [kind] => return Err(format!("cannot count a frame of kind {kind}").into()),
        };
        Ok(reader.finish()?)
    }

    /// Counts the ids of overtaken updates, and the update frame that follows them.
    fn count_after(&mut self, mut reader: Reader<'_>) -> Result<(), Failure> {
        for _ in 0..reader.number()? {
            let is_short = reader.number()? & 1 == 1;
            reader.raw(if is_short { 2 } else { 16 })?;
            self.control += 1;
        }
        let [first] = reader.array()?;
        let header = first.checked_sub(0x80).ok_or("cannot count a frame with a stem")?;
        self.count_updates(header.into(), reader)
    }

    fn count_updates(&mut self, mut header: u64, mut reader: Reader<'_>) -> Result<(), Failure> {
        // Each writer of the frame with the number of its last update.
        let mut writers: Vec<(ReplicaId, u64)> = Vec::new();
        let mut current = 0;
        loop {
            let mut format = EXPECTED_DOT;
            let mut step = 0;
            let mut length = header >> 1;
            if header & 1 == 1 {
                current = self.writer(header >> 4, current, &mut writers, &mut reader)?;
                format = header >> 2 & 3;
                step = reader.number()?;
                if format == OTHER_DOT {
                    reader.number()?;
                }
                length = if header & 2 == 0 { reader.number()? } else { reader.len() as u64 };
            }
            reader.raw(length as usize)?;
            let (writer, last) = writers.get_mut(current).ok_or("an update has no writer")?;
            *last = (*last + 1).wrapping_add(step >> 1 ^ (step & 1).wrapping_neg());
            let size = self.sizes.get(&Dot::new(*writer, *last)).ok_or("a frame has an unknown update")?;
            self.updates += 1;
            self.payload += size.entries;
            self.ids += 1 + if format == EXPECTED_DOT { 0 } else { size.runs };
            self.single_ids += 1 + size.dots;
            if reader.is_empty() {
                return Ok(());
            }
            header = reader.number()?;
        }
    }

    /// Returns the index of the writer that an update header refers to.
    fn writer(
        &self,
        name: u64,
        current: usize,
        writers: &mut Vec<(ReplicaId, u64)>,
        reader: &mut Reader<'_>,
    ) -> Result<usize, Failure> {
        let prefix = match name {
            0 => reader.raw(16)?,
            1 => reader.raw(2)?,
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
fn read_run_count(reader: &mut Reader<'_>) -> Result<u64, Failure> {
    let mut all = 0;
    for _ in 0..reader.number()? {
        reader.raw(16)?;
        let runs = reader.number()?;
        for _ in 0..2 * runs {
            reader.number()?;
        }
        all += runs;
    }
    Ok(all)
}
