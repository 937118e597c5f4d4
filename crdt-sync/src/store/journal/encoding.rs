//! The encoding of journal entries.

use crdt_core::{Dot, ReplicaId};
use siphasher::sip::SipHasher13;

use crate::proto::{Batch, Record, Snapshot};
use crate::store::{DocumentInfo, NamedBatch};

/// The size of an entry header: epoch, checksum and length.
const HEADER_LEN: usize = 20;

const IS_STRUCT: u8 = 1;
const HAS_MEMBERS: u8 = 2;
const HAS_PIECES: u8 = 4;
const BEGINS_STATE: u8 = 8;
const ENDS_STATE: u8 = 16;

fn checksum(epoch: u64, offset: usize, body: &[u8]) -> u64 {
    SipHasher13::new_with_keys(epoch, offset as u64).hash(body)
}

/// Encodes the entry for a file offset. Returns `None` if it exceeds `capacity`.
pub(super) fn entry(batches: &[NamedBatch], epoch: u64, offset: usize, capacity: usize) -> Option<Vec<u8>> {
    let mut writer = Writer { bytes: vec![0; HEADER_LEN], capacity };
    for batch in batches {
        writer.batch(batch)?;
    }
    let (header, body) = writer.bytes.split_at_mut(HEADER_LEN);
    header[..8].copy_from_slice(&epoch.to_le_bytes());
    header[8..16].copy_from_slice(&checksum(epoch, offset, body).to_le_bytes());
    header[16..].copy_from_slice(&u32::try_from(body.len()).ok()?.to_le_bytes());
    (writer.bytes.len() <= capacity).then_some(writer.bytes)
}

/// Decodes the batches of an epoch, starting at `offset`. The error is the offset of a corrupt entry.
///
/// A crash can tear only the last entry, which was not acknowledged. So an invalid entry before a valid one means
/// corruption.
pub(super) fn read(file: &[u8], mut offset: usize, epoch: u64) -> Result<Vec<NamedBatch>, usize> {
    let mut batches = Vec::new();
    while let Some(body) = body_at(file, offset, epoch) {
        let mut reader = Reader(body);
        while !reader.0.is_empty() {
            batches.push(reader.batch().ok_or(offset)?);
        }
        offset += HEADER_LEN + body.len();
    }
    if (offset..file.len()).any(|later| body_at(file, later, epoch).is_some()) {
        return Err(offset);
    }
    Ok(batches)
}

/// Returns the body of the entry at `offset`, if it is intact and belongs to this epoch.
fn body_at(file: &[u8], offset: usize, epoch: u64) -> Option<&[u8]> {
    let mut reader = Reader(&file[offset..]);
    if reader.number()? != epoch {
        return None;
    }
    let sum = reader.number()?;
    reader.bytes().filter(|body| checksum(epoch, offset, body) == sum)
}

struct Writer {
    bytes: Vec<u8>,
    capacity: usize,
}

impl Writer {
    fn raw(&mut self, bytes: &[u8]) -> Option<()> {
        if self.bytes.len() + bytes.len() > self.capacity {
            return None;
        }
        self.bytes.extend_from_slice(bytes);
        Some(())
    }

    fn number(&mut self, number: u64) -> Option<()> {
        self.raw(&number.to_le_bytes())
    }

    fn count(&mut self, count: usize) -> Option<()> {
        self.raw(&u32::try_from(count).ok()?.to_le_bytes())
    }

    fn bytes(&mut self, bytes: &[u8]) -> Option<()> {
        self.count(bytes.len())?;
        self.raw(bytes)
    }

    fn batch(&mut self, NamedBatch { name, info, batch }: &NamedBatch) -> Option<()> {
        let Batch { snapshot, records, members } = batch;
        let keep_from = snapshot.as_ref().and_then(|snapshot| snapshot.keep_from);
        let flags = [
            (IS_STRUCT, info.is_struct),
            (HAS_MEMBERS, members.is_some()),
            (HAS_PIECES, snapshot.is_some()),
            (BEGINS_STATE, snapshot.as_ref().is_some_and(|snapshot| snapshot.first)),
            (ENDS_STATE, keep_from.is_some()),
        ];
        self.bytes(name.as_bytes())?;
        self.number(info.state)?;
        self.raw(&[flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)).sum()])?;
        if let Some(members) = members {
            self.bytes(members)?;
        }
        if let Some(Snapshot { pieces, .. }) = snapshot {
            self.count(pieces.len())?;
            for piece in pieces {
                self.bytes(piece)?;
            }
            if let Some(index) = keep_from {
                self.number(index)?;
            }
        }
        self.count(records.len())?;
        for Record { index, number, bytes } in records {
            self.number(*index)?;
            self.raw(number.replica.as_bytes())?;
            self.number(number.seq)?;
            self.bytes(bytes)?;
        }
        Some(())
    }
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    fn number(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    fn count(&mut self) -> Option<usize> {
        u32::from_le_bytes(self.array()?).try_into().ok()
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let count = self.count()?;
        self.0.split_off(..count)
    }

    fn batch(&mut self) -> Option<NamedBatch> {
        let name = str::from_utf8(self.bytes()?).ok()?;
        let state = self.number()?;
        let [flags] = self.array()?;
        let has = |flag: u8| flags & flag != 0;
        let mut batch = Batch::default();
        if has(HAS_MEMBERS) {
            batch.members = Some(self.bytes()?.to_vec());
        }
        if has(HAS_PIECES) {
            let pieces =
                (0..self.count()?).map(|_| self.bytes().map(<[u8]>::to_vec)).collect::<Option<_>>()?;
            let keep_from = if has(ENDS_STATE) { Some(self.number()?) } else { None };
            batch.snapshot = Some(Snapshot { first: has(BEGINS_STATE), pieces, keep_from });
        }
        batch.records = (0..self.count()?).map(|_| self.record()).collect::<Option<_>>()?;
        // An entry of the unnamed document has records, and no snapshot.
        if name.is_empty() && (batch.records.is_empty() || batch.snapshot.is_some()) {
            return None;
        }
        Some(NamedBatch::new(name, DocumentInfo::new(state, has(IS_STRUCT)), batch))
    }

    fn record(&mut self) -> Option<Record> {
        let index = self.number()?;
        let replica = ReplicaId::from_bytes(self.array()?);
        let seq = self.number().filter(|seq| (1..=Dot::MAX_SEQ).contains(seq))?;
        Some(Record { index, number: Dot::new(replica, seq), bytes: self.bytes()?.into() })
    }
}
