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
    pub(super) client: ReplicaId,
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
        entries.filter_map(move |(dot, entry)| {
            Some((root.ids.dot(dot), Self::decode(entry)?, entry.bytes.len()))
        })
    }

    /// Decodes a receipt. Returns `None` if the entry has another tag or is malformed.
    pub(super) fn decode(entry: &'a Opaque) -> Option<Self> {
        if entry.tag != LEDGER_TAG {
            return None;
        }
        let mut input = Reader::new(&entry.bytes, &Limits::TRUSTED);
        let client = ReplicaId::from_bytes(input.array().ok()?);
        let digest = input.array().ok()?;
        let cost = input.number().ok()?;
        let len = input.count().ok()?;
        let user = core::str::from_utf8(input.raw(len).ok()?).ok()?;
        let mut seqs = Intervals::default();
        while !input.is_empty() {
            let first = input.number().ok()?;
            let extra_len = input.number().ok()?;
            let last = first.checked_add(extra_len).filter(|last| first > 0 && *last <= Dot::MAX_SEQ)?;
            seqs.insert_range(first, last);
        }
        Some(Self { client, digest, cost, user, seqs })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.raw(self.client.as_bytes());
        out.raw(&self.digest);
        out.number(self.cost);
        out.number(self.user.len() as u64);
        out.raw(self.user.as_bytes());
        for (first, last) in self.seqs.iter() {
            out.number(first);
            out.number(last - first);
        }
        out.into_bytes()
    }

    /// Encodes the receipt as a struct entry: the tag, the length and the content.
    pub(super) fn encode_entry(&self) -> Vec<u8> {
        let mut out = Writer::default();
        let bytes = self.encode();
        out.number(LEDGER_TAG);
        out.number(bytes.len() as u64);
        out.raw(&bytes);
        out.into_bytes()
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
            receipts.filter(|receipt| receipt.client == replica).map(|it| it.user).collect();
        users.into_iter().map(ToOwned::to_owned).collect()
    }
}
