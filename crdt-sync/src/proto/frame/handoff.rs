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
    pub(super) fn encode(&self, to: &mut Writer) {
        match self {
            Self::Offer(offer) => {
                to.u8(0);
                to.u8(offer.rank);
                to.flag(offer.is_stopping);
            }
            Self::Request { nonce } => {
                to.u8(1);
                to.number(*nonce);
            }
            Self::Grant { nonce, after, ids } => {
                to.u8(2);
                to.number(*nonce);
                vector::encode(after, to);
                to.count(ids.len());
                for spare in ids {
                    to.id(spare.id);
                    to.number(spare.last_update);
                    to.number(spare.last_dot);
                }
            }
            Self::Ack => to.u8(3),
        }
    }

    pub(super) fn decode(from: &mut Reader<'_>) -> Result<Self, FrameError> {
        Ok(match from.u8()? {
            0 => Self::Offer(IdOffer { rank: from.u8()?, is_stopping: from.flag()? }),
            1 => Self::Request { nonce: from.number()? },
            2 => Self::Grant { nonce: from.number()?, after: vector::read(from)?, ids: read_ids(from)? },
            3 => Self::Ack,
            _ => return Err(FrameError::Value),
        })
    }
}

fn read_ids(from: &mut Reader<'_>) -> Result<Vec<SpareId>, FrameError> {
    let count = from.number()?;
    if count > MAX_SPARE_IDS as u64 {
        return Err(FrameError::Value);
    }
    (0..count)
        .map(|_| Ok(SpareId { id: from.id()?, last_update: from.number()?, last_dot: from.number()? }))
        .collect()
}
