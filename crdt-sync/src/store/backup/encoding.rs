//! The inner layer of a backup: the bytes of its entries. `docs/internals/store-format.md` has the layout.

use std::io::{self, ErrorKind, Read, Write};

use crdt_core::ReplicaId;

use super::blocks::{BlockReader, invalid, read_array};
use crate::store::entry::{Entries, Entry};
use crate::store::{DocumentInfo, StoreFault, root};

const DOCUMENT: u8 = 1;
const PIECE: u8 = 2;
const RECORD: u8 = 3;
const MEMBERS: u8 = 4;
const START: u8 = 5;
const TOMBSTONE: u8 = 6;

/// Returns the kind of an entry, and its body in two parts.
fn parts(entry: Entry) -> (u8, Vec<u8>, Vec<u8>) {
    match entry {
        Entry::Document { name, info } => {
            (DOCUMENT, [&info.state.to_le_bytes()[..], &[info.is_struct.into()]].concat(), name.into_bytes())
        }
        Entry::Piece(piece) => (PIECE, Vec::new(), piece),
        Entry::Record(record) => (RECORD, record.index.to_le_bytes().into(), root::encode(&record)),
        Entry::Members(members) => (MEMBERS, Vec::new(), members),
        Entry::Incarnation { document, id } => (START, id.as_bytes().into(), document.into_bytes()),
        Entry::Tombstone((key, bytes)) => (TOMBSTONE, key.into(), bytes),
    }
}

/// Writes an entry. Returns its size in bytes.
pub(super) fn write(entry: Entry, writer: &mut dyn Write) -> io::Result<u64> {
    let (kind, prefix, rest) = parts(entry);
    let length = u32::try_from(prefix.len() + rest.len()).map_err(io::Error::other)?;
    for part in [&[kind][..], &length.to_le_bytes(), &prefix, &rest] {
        writer.write_all(part)?;
    }
    Ok(5 + u64::from(length))
}

/// Returns the entries of a backup. The first one is the document without a name, and the names ascend.
pub(in crate::store) fn read<'a>(reader: impl Read + 'a) -> Result<Entries<'a>, StoreFault> {
    let mut blocks = BlockReader::new(reader).map_err(read_error)?;
    let mut last_name = None;
    let next = move || read_entry(&mut blocks, &mut last_name).map_err(read_error).transpose();
    Ok(Box::new(std::iter::from_fn(next)))
}

fn read_error(error: io::Error) -> StoreFault {
    match error.kind() {
        ErrorKind::UnexpectedEof => StoreFault::BadBackup { reason: "the file is cut short".to_owned() },
        ErrorKind::InvalidData => StoreFault::BadBackup { reason: error.to_string() },
        _ => (&error).into(),
    }
}

/// Reads the next entry. `last_name` is the previous document, for the order check.
fn read_entry(reader: &mut dyn Read, last_name: &mut Option<String>) -> io::Result<Option<Entry>> {
    let mut kind = [0];
    if reader.read(&mut kind)? == 0 {
        return Ok(None);
    }
    let length = u32::from_le_bytes(read_array(reader)?);
    let mut body = Vec::new();
    if reader.take(length.into()).read_to_end(&mut body)? < length as usize {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    let [kind] = kind;
    let entry = decode(kind, body).ok_or_else(|| invalid(format!("an entry of kind {kind} is not valid")))?;
    let is_in_order = match &entry {
        Entry::Document { name, .. } => {
            last_name.replace(name.clone()).map_or(name.is_empty(), |last| last < *name)
        }
        _ => last_name.is_some(),
    };
    if is_in_order { Ok(Some(entry)) } else { Err(invalid("its documents are not in order")) }
}

fn decode(kind: u8, body: Vec<u8>) -> Option<Entry> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
    match kind {
        DOCUMENT => {
            let (state, rest) = body.split_first_chunk()?;
            let (is_struct, name) = rest.split_first()?;
            let info = DocumentInfo::new(u64::from_le_bytes(*state), *is_struct != 0);
            Some(Entry::Document { name: text(name)?, info })
        }
        PIECE => Some(Entry::Piece(body)),
        RECORD => {
            let (index, record) = body.split_first_chunk()?;
            root::decode(u64::from_le_bytes(*index), record).ok().map(Entry::Record)
        }
        MEMBERS => Some(Entry::Members(body)),
        START => {
            let (id, document) = body.split_first_chunk()?;
            Some(Entry::Incarnation { document: text(document)?, id: ReplicaId::from_bytes(*id) })
        }
        TOMBSTONE => body.split_first_chunk().map(|(key, bytes)| Entry::Tombstone((*key, bytes.to_vec()))),
        _ => None,
    }
}
