//! The frame *confirm*: a writer announces which members, the *reporters*, have acknowledged its updates.
//!
//! Fields: whether the updates are stored, the checksum of the reporters (8 bytes), count and ascending tags (8 bytes each) of
//! the reporters that were added or removed since the last such frame, version vector of the updates.

use std::collections::BTreeSet;

use crdt_core::clock::CausalContext;

use crate::proto::error::FrameError;
use crate::proto::wire::{Reader, Writer, vector};

/// Identifies one incarnation of a member. A name is not enough, because the next incarnation can lack the updates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::proto) struct IncarnationTag(u64);

impl IncarnationTag {
    /// Returns the tag for the nonce of a hello.
    pub(in crate::proto) fn from_nonce(nonce: [u8; 16]) -> Self {
        Self(u128::from_le_bytes(nonce) as u64)
    }
}

/// The members that have acknowledged a set of updates.
pub(in crate::proto) type Reporters = BTreeSet<IncarnationTag>;

/// Tags are random, so their sum identifies a set.
pub(in crate::proto) fn checksum(reporters: &Reporters) -> u64 {
    reporters.iter().fold(0, |sum, tag| sum.wrapping_add(tag.0))
}

/// The durability that an ack guarantees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::proto) enum AckLevel {
    Applied,
    /// The update is in the member's store, or applied if the member has no store.
    Stored,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::proto) struct Confirmation {
    pub(in crate::proto) level: AckLevel,
    /// The checksum of the full reporter set, so that the receiver detects a lost frame.
    pub(in crate::proto) checksum: u64,
    /// The reporters that were added or removed since the previous confirmation.
    pub(in crate::proto) changes: Reporters,
    pub(in crate::proto) updates: CausalContext,
}

impl Confirmation {
    pub(super) fn encode(&self, writer: &mut Writer) {
        writer.flag(self.level == AckLevel::Stored);
        writer.raw(&self.checksum.to_le_bytes());
        writer.count(self.changes.len());
        for tag in &self.changes {
            writer.raw(&tag.0.to_le_bytes());
        }
        vector::encode(&self.updates, writer);
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Self, FrameError> {
        let level = if reader.flag()? { AckLevel::Stored } else { AckLevel::Applied };
        let checksum = u64::from_le_bytes(reader.array()?);
        let mut changes = Reporters::new();
        for _ in 0..reader.number()? {
            let tag = IncarnationTag(u64::from_le_bytes(reader.array()?));
            if changes.last() >= Some(&tag) {
                return Err(FrameError::Order);
            }
            changes.insert(tag);
        }
        Ok(Self { level, checksum, changes, updates: vector::read(reader)? })
    }
}
