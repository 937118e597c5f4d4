//! The frame *handoff*, which moves replica ids between nodes. Its first byte names the message:
//!
//! | byte | message | fields |
//! |---|---|---|
//! | 0 | offer | rank (1 byte), whether the sender shuts down |
//! | 1 | request | nonce |
//! | 2 | grant | nonce of the request, version vector, count, and for each id: the id, its last update, its last dot |
//! | 3 | ack | none |

use crdt_core::ReplicaId;
use crdt_core::clock::CausalContext;

use crate::proto::error::FrameError;
use crate::proto::wire::{Reader, Writer, vector};

/// The maximum number of ids in one grant, and of spare ids on one node (I16).
pub(in crate::proto) const MAX_SPARE_IDS: usize = 1_024;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::proto) enum Handoff {
    Offer(IdOffer),
    Request {
        nonce: u64,
    },
    /// The sender has given up these ids. The receiver may use them once it has applied the updates in `after`.
    Grant {
        nonce: u64,
        after: CausalContext,
        ids: Vec<SpareId>,
    },
    /// The grant has arrived, so its sender may close the connection.
    Ack,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::proto) struct IdOffer {
    /// The rank of the sender's best spare id, or 0 if it has none.
    pub(in crate::proto) rank: u8,
    pub(in crate::proto) is_stopping: bool,
}

/// A replica id under which no node writes at present.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::proto) struct SpareId {
    pub(in crate::proto) id: ReplicaId,
    pub(in crate::proto) last_update: u64,
    pub(in crate::proto) last_dot: u64,
}

impl SpareId {
    /// Returns the bit length of the id's highest sequence number, or 0 for an unused id. A heavily used id probably
    /// has an entry in most counters already.
    pub(in crate::proto) fn rank(&self) -> u8 {
        (u64::BITS - self.last_dot.max(self.last_update).leading_zeros()) as u8
    }
}

impl Handoff {
    pub(super) fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Offer(offer) => {
                writer.u8(0);
                writer.u8(offer.rank);
                writer.flag(offer.is_stopping);
            }
            Self::Request { nonce } => {
                writer.u8(1);
                writer.number(*nonce);
            }
            Self::Grant { nonce, after, ids } => {
                writer.u8(2);
                writer.number(*nonce);
                vector::encode(after, writer);
                writer.count(ids.len());
                for spare in ids {
                    writer.id(spare.id);
                    writer.number(spare.last_update);
                    writer.number(spare.last_dot);
                }
            }
            Self::Ack => writer.u8(3),
        }
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Self, FrameError> {
        Ok(match reader.u8()? {
            0 => Self::Offer(IdOffer { rank: reader.u8()?, is_stopping: reader.flag()? }),
            1 => Self::Request { nonce: reader.number()? },
            2 => {
                Self::Grant { nonce: reader.number()?, after: vector::read(reader)?, ids: read_ids(reader)? }
            }
            3 => Self::Ack,
            _ => return Err(FrameError::Value),
        })
    }
}

fn read_ids(reader: &mut Reader<'_>) -> Result<Vec<SpareId>, FrameError> {
    let count = reader.number()?;
    if count > MAX_SPARE_IDS as u64 {
        return Err(FrameError::Value);
    }
    (0..count)
        .map(|_| Ok(SpareId { id: reader.id()?, last_update: reader.number()?, last_dot: reader.number()? }))
        .collect()
}
