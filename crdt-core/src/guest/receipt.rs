//! Receipts, which record the author of a validated change, and their encoding.

use alloc::borrow::ToOwned;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use crate::clock::Intervals;
use crate::codec::{Limits, Reader, Writer};
use crate::doc::Doc;
use crate::dot::{Dot, ReplicaId};
use crate::view::{Crdt, Look, Opaque};

/// The reserved tag of the field that holds the receipts. `#[derive(Crdt)]` rejects it.
pub const LEDGER_TAG: u32 = 267_218_517;

/// The record of the entries that one update has admitted under one replica id.
pub(super) struct Receipt<'a> {
    pub(super) guest: ReplicaId,
    /// The SHA-256 of the submitted change.
    pub(super) digest: [u8; 32],
    /// The bytes that this receipt charges to the user's quota.
    pub(super) cost: u64,
    pub(super) user: &'a str,
    pub(super) seqs: Intervals,
}

impl<'a> Receipt<'a> {
    /// Returns the receipts at the root of a document, each with its dot and its size in bytes.
    pub(super) fn all(root: Look<'a>) -> impl Iterator<Item = (Dot, Self, usize)> {
        let entries = root.unknown.receipts(root.holder);
        entries
            .filter_map(move |(dot, entry)| Some((root.ids.dot(dot), Self::read(entry)?, entry.bytes.len())))
    }

    /// Decodes a receipt. Returns `None` if the entry has another tag or is malformed.
    pub(super) fn read(entry: &'a Opaque) -> Option<Self> {
        if entry.tag != LEDGER_TAG {
            return None;
        }
        let mut from = Reader::new(&entry.bytes, &Limits::TRUSTED);
        let guest = ReplicaId::from_bytes(from.array().ok()?);
        let digest = from.array().ok()?;
        let cost = from.number().ok()?;
        let len = from.count().ok()?;
        let user = core::str::from_utf8(from.raw(len).ok()?).ok()?;
        let mut seqs = Intervals::default();
        while !from.is_empty() {
            let first = from.number().ok()?;
            let further = from.number().ok()?;
            let last = first.checked_add(further).filter(|last| first > 0 && *last <= Dot::MAX_SEQ)?;
            seqs.insert_range(first, last);
        }
        Some(Self { guest, digest, cost, user, seqs })
    }

    pub(super) fn bytes(&self) -> Vec<u8> {
        let mut to = Writer::default();
        to.raw(self.guest.as_bytes());
        to.raw(&self.digest);
        to.number(self.cost);
        to.number(self.user.len() as u64);
        to.raw(self.user.as_bytes());
        for (first, last) in self.seqs.iter() {
            to.number(first);
            to.number(last - first);
        }
        to.into_bytes()
    }

    /// Encodes the receipt as a struct entry: the tag, the length and the content.
    pub(super) fn entry(&self) -> Vec<u8> {
        let mut to = Writer::default();
        let bytes = self.bytes();
        to.number(LEDGER_TAG);
        to.number(bytes.len() as u64);
        to.raw(&bytes);
        to.into_bytes()
    }
}

/// # Authors
impl<T: Crdt> Doc<T> {
    /// Returns the users who submitted the entries of a replica, in alphabetical order. The time is linear in the
    /// number of receipts.
    ///
    /// A [validated client](crate::guest) usually has one author. It has several if users have shared its key, and so
    /// can initial content. Cluster members have none.
    #[must_use]
    pub fn authors(&self, replica: ReplicaId) -> Vec<String> {
        let receipts = Receipt::all(self.look()).map(|(_, receipt, _)| receipt);
        let users: BTreeSet<_> =
            receipts.filter(|receipt| receipt.guest == replica).map(|it| it.user).collect();
        users.into_iter().map(ToOwned::to_owned).collect()
    }
}
