//! The frames of a [`Mux`](super::Mux).

use super::MAX_NAME;
use super::deletions::TombstoneReport;
use crate::host::proto::deletion::tombstone::Tombstone;
use crate::host::proto::deletion::{read_members, write_members};
use crate::host::proto::digest::{Digest, MAX_PER_FRAME, Range};
use crate::proto::error::{FrameError, PeerError};
use crate::proto::names::Key;
use crate::proto::wire::{Reader, Writer};

/// The version of this stream.
const VERSION: u8 = 1;
/// The depth that encodes digests without a range.
const NO_RANGE: u8 = 255;
/// The maximum number of ranges, digests or keys in a frame. A range at the deepest level can have more than [`MAX_PER_FRAME`]
/// digests.
const MAX_ITEMS: usize = 4 * MAX_PER_FRAME;

/// A frame on the stream of the named documents.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Frame<'a> {
    Hello { keeps_all: bool },
    Open { number: u64, params: SubstreamParams, name: &'a str },
    Accept { number: u64, params: SubstreamParams },
    Close { number: u64, reason: CloseReason<'a> },
    Inner { number: u64, bytes: &'a [u8] },
    Datagram { number: u64, bytes: &'a [u8] },
    Ranges(Vec<(Range, u64)>),
    Digests { range: Option<Range>, digests: Vec<Digest> },
    Want(Vec<Key>),
    Part { number: u64, bytes: &'a [u8] },
    Tombstone(TombstoneReport),
    Members(Vec<String>),
    Sync(u64),
    Synced(u64),
    Early { number: u64, bytes: &'a [u8] },
    Request { number: u64, bytes: &'a [u8] },
    Response { number: u64, bytes: &'a [u8] },
}

/// The parameters that one side announces when it opens or accepts a substream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SubstreamParams {
    /// An application uses the document on the sending side.
    pub(crate) is_used: bool,
    /// The type of the document is a struct, so that other hosts can keep it without the type.
    pub(crate) is_struct: bool,
    /// The other side may read the document, but not write it.
    pub(crate) is_read_only: bool,
    /// A hash of the deletions of the name, or 0 if there are none.
    pub(crate) deletions: u64,
}

impl SubstreamParams {
    fn write(self, writer: &mut Writer) {
        let flags = u8::from(self.is_used) | u8::from(self.is_struct) << 1 | u8::from(self.is_read_only) << 2;
        writer.u8(flags | u8::from(self.deletions != 0) << 3);
        if self.deletions != 0 {
            writer.raw(&self.deletions.to_le_bytes());
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, FrameError> {
        match reader.u8()? {
            flags @ 0..16 => Ok(Self {
                is_used: flags & 1 != 0,
                is_struct: flags & 2 != 0,
                is_read_only: flags & 4 != 0,
                deletions: if flags & 8 == 0 { 0 } else { u64::from_le_bytes(reader.array()?) },
            }),
            _ => Err(FrameError::Value),
        }
    }
}

/// Why one side ends a substream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CloseReason<'a> {
    /// The sender has nothing more to send, and its document has this state hash.
    Idle(u64),
    /// The sender lacks the document, or does not share it with the peer.
    Absent,
    /// The sender cannot take the document now, for example for lack of memory.
    Later,
    /// The sender's engine rejects the peer, for this reason.
    Fault(&'a str),
}

impl<'a> Frame<'a> {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        match self {
            Self::Hello { keeps_all } => {
                writer.u8(1);
                writer.u8(VERSION);
                writer.flag(*keeps_all);
            }
            Self::Open { number, params, name } => {
                writer.u8(2);
                writer.number(*number);
                params.write(&mut writer);
                writer.raw(name.as_bytes());
            }
            Self::Accept { number, params } => {
                writer.u8(3);
                writer.number(*number);
                params.write(&mut writer);
            }
            Self::Close { number, reason } => {
                writer.u8(4);
                writer.number(*number);
                reason.write(&mut writer);
            }
            Self::Inner { number, bytes } => write_numbered(5, *number, bytes, &mut writer),
            Self::Datagram { number, bytes } => write_numbered(6, *number, bytes, &mut writer),
            Self::Ranges(ranges) => {
                writer.u8(7);
                for (range, hash) in ranges {
                    writer.u8(range.depth);
                    writer.number(range.prefix.into());
                    writer.raw(&hash.to_le_bytes());
                }
            }
            Self::Digests { range, digests } => {
                writer.u8(8);
                writer.u8(range.map_or(NO_RANGE, |range| range.depth));
                writer.number(range.map_or(0, |range| range.prefix.into()));
                for (key, state) in digests {
                    writer.raw(key);
                    writer.raw(&state.to_le_bytes());
                }
            }
            Self::Want(keys) => {
                writer.u8(9);
                for key in keys {
                    writer.raw(key);
                }
            }
            Self::Part { number, bytes } => write_numbered(10, *number, bytes, &mut writer),
            Self::Early { number, bytes } => write_numbered(15, *number, bytes, &mut writer),
            Self::Request { number, bytes } => write_numbered(16, *number, bytes, &mut writer),
            Self::Response { number, bytes } => write_numbered(17, *number, bytes, &mut writer),
            Self::Tombstone(report) => write_tombstone(report, &mut writer),
            Self::Members(names) => {
                writer.u8(12);
                write_members(names, &mut writer);
            }
            Self::Sync(number) | Self::Synced(number) => {
                writer.u8(if matches!(self, Self::Sync(_)) { 13 } else { 14 });
                writer.number(*number);
            }
        }
        writer.finish()
    }

    pub(super) fn decode(bytes: &'a [u8]) -> Result<Self, PeerError> {
        let mut from = Reader::new(bytes);
        let frame = match from.u8()? {
            1 => match from.u8()? {
                VERSION => Self::Hello { keeps_all: from.flag()? },
                other => return Err(FrameError::Version(other).into()),
            },
            2 => Self::Open {
                number: from.number()?,
                params: SubstreamParams::read(&mut from)?,
                name: parse_name(from.rest())?,
            },
            3 => Self::Accept { number: from.number()?, params: SubstreamParams::read(&mut from)? },
            4 => Self::Close { number: from.number()?, reason: CloseReason::read(&mut from)? },
            5 => Self::Inner { number: from.number()?, bytes: from.rest() },
            6 => Self::Datagram { number: from.number()?, bytes: from.rest() },
            7 => Self::Ranges(read_items(&mut from, |from| {
                let range = parse_range(from.u8()?, from.number()?)?;
                Ok((range, u64::from_le_bytes(from.array()?)))
            })?),
            8 => {
                let depth = from.u8()?;
                let prefix = from.number()?;
                let range =
                    if depth == NO_RANGE && prefix == 0 { None } else { Some(parse_range(depth, prefix)?) };
                let digests =
                    read_items(&mut from, |from| Ok((from.array()?, u64::from_le_bytes(from.array()?))))?;
                Self::Digests { range, digests }
            }
            9 => Self::Want(read_items(&mut from, |from| from.array())?),
            10 => Self::Part { number: from.number()?, bytes: from.rest() },
            11 => Self::Tombstone(TombstoneReport {
                key: from.array()?,
                has_document: from.flag()?,
                record: Tombstone::decode(from.bytes()?)?,
                name: if from.is_empty() { None } else { Some(parse_name(from.rest())?.to_owned()) },
            }),
            12 => Self::Members(read_members(&mut from)?),
            13 => Self::Sync(from.number()?),
            14 => Self::Synced(from.number()?),
            15 => Self::Early { number: from.number()?, bytes: from.rest() },
            16 => Self::Request { number: from.number()?, bytes: from.rest() },
            17 => Self::Response { number: from.number()?, bytes: from.rest() },
            other => return Err(FrameError::Kind(other).into()),
        };
        from.finish()?;
        Ok(frame)
    }

    /// Returns whether only a host that keeps tombstones sends this frame.
    pub(super) fn is_about_deletions(&self) -> bool {
        matches!(self, Self::Tombstone(_) | Self::Members(_) | Self::Sync(_) | Self::Synced(_))
    }

    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Hello { .. } => "hello",
            Self::Open { .. } => "open",
            Self::Accept { .. } => "accept",
            Self::Close { .. } => "shut",
            Self::Inner { .. } => "frame",
            Self::Datagram { .. } => "digest",
            Self::Ranges(_) => "ranges",
            Self::Digests { .. } => "lines",
            Self::Want(_) => "want",
            Self::Part { .. } => "part",
            Self::Tombstone(_) => "tombstone",
            Self::Members(_) => "members",
            Self::Sync(_) => "sync",
            Self::Synced(_) => "synced",
            Self::Early { .. } => "early",
            Self::Request { .. } => "request",
            Self::Response { .. } => "response",
        }
    }
}

fn write_numbered(kind: u8, number: u64, bytes: &[u8], writer: &mut Writer) {
    writer.u8(kind);
    writer.number(number);
    writer.raw(bytes);
}

fn write_tombstone(report: &TombstoneReport, writer: &mut Writer) {
    writer.u8(11);
    writer.raw(&report.key);
    writer.flag(report.has_document);
    writer.bytes(&report.record.encode());
    writer.raw(report.name.as_deref().unwrap_or_default().as_bytes());
}

fn parse_range(depth: u8, prefix: u64) -> Result<Range, FrameError> {
    let range = u32::try_from(prefix).ok().and_then(|prefix| Range::new(depth, prefix));
    range.ok_or(FrameError::Value)
}

/// Reads items to the end of the frame.
fn read_items<'a, I>(
    reader: &mut Reader<'a>,
    item: impl Fn(&mut Reader<'a>) -> Result<I, FrameError>,
) -> Result<Vec<I>, PeerError> {
    let mut items = Vec::new();
    while !reader.is_empty() {
        if items.len() == MAX_ITEMS {
            let allowed = MAX_ITEMS as u64;
            return Err(PeerError::LimitExceeded {
                limit: "documents in a frame",
                found: allowed + 1,
                allowed,
            });
        }
        items.push(item(reader)?);
    }
    Ok(items)
}

fn parse_name(bytes: &[u8]) -> Result<&str, PeerError> {
    if bytes.is_empty() || bytes.len() > MAX_NAME {
        let found = bytes.len() as u64;
        let allowed = MAX_NAME as u64;
        return Err(PeerError::LimitExceeded { limit: "document name", found, allowed });
    }
    std::str::from_utf8(bytes).map_err(|_| FrameError::Value.into())
}

impl<'a> CloseReason<'a> {
    fn write(self, writer: &mut Writer) {
        match self {
            Self::Idle(state) => {
                writer.u8(1);
                writer.raw(&state.to_le_bytes());
            }
            Self::Absent => writer.u8(2),
            Self::Later => writer.u8(3),
            Self::Fault(text) => {
                writer.u8(4);
                let end = (0..=MAX_NAME.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
                writer.raw(&text.as_bytes()[..end.unwrap_or(0)]);
            }
        }
    }

    fn read(reader: &mut Reader<'a>) -> Result<Self, FrameError> {
        Ok(match reader.u8()? {
            1 => Self::Idle(u64::from_le_bytes(reader.array()?)),
            2 => Self::Absent,
            3 => Self::Later,
            4 => Self::Fault(std::str::from_utf8(reader.rest()).map_err(|_| FrameError::Value)?),
            _ => return Err(FrameError::Value),
        })
    }
}
