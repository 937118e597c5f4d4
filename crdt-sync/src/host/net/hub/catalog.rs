//! Document lookup by name, filtered by each peer's permissions.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use parking_lot::MutexGuard;

use crate::host::net::document::access::Access;
use crate::host::proto::digest::Digest;
use crate::host::proto::multidoc::mux::SubstreamParams;
use crate::net::hub::Hub;
use crate::net::link::connection::Link;
use crate::proto::machine::Machine;
use crate::proto::names::{Key, key_of};

impl Hub {
    pub(crate) fn key_of(&self, name: &str) -> Key {
        key_of(&self.cluster, name)
    }

    pub(crate) fn is_expired(&self, key: &Key) -> bool {
        let now = self.now();
        let tombstones = self.host.tombstones.lock();
        tombstones.is_due(key, tombstones.earliest_now(now))
    }

    /// Updates the expiry state in the registry. Returns the changes that are not yet in the change feed.
    pub(crate) fn update_expired(&self) -> MutexGuard<'_, BTreeSet<Key>> {
        let mut unreported = self.host.documents.expiry_changes.lock();
        let now = self.now();
        let mut tombstones = self.host.tombstones.lock();
        let time_ms = tombstones.earliest_now(now);
        let changes = tombstones.take_expired(time_ms);
        drop(tombstones);
        for (key, is_expired) in changes {
            if self.host.documents.set_expired(key, is_expired) {
                unreported.insert(key);
            }
        }
        unreported
    }

    /// Returns whether both hosts keep all documents, or neither does. A server and a device do not split escrow rights
    /// evenly.
    pub(crate) fn has_same_role(&self, link: &Link) -> bool {
        link.named.mux().peer_keeps_all() == Some(self.host.keeps_all)
    }

    /// Returns the sorted digests of the documents in `keys` that the peer may see.
    pub(crate) fn digests(&self, peer: &str, keys: RangeInclusive<Key>) -> Vec<Digest> {
        // A peer treats a matching hash as proof of a durable copy, so invert the hash until the document is stored.
        // The mismatch opens a substream, which later carries the durability ack.
        let hash =
            |engine: &Machine| if engine.is_stored() { engine.state_hash() } else { !engine.state_hash() };
        self.host.documents.digests(keys, |name| self.may_see(peer, name), hash)
    }

    /// Returns the terms of a substream with a peer. Returns `None` if the peer may not see the document, or if
    /// this host does not have it.
    pub(crate) fn params(&self, peer: &str, name: &str) -> Option<SubstreamParams> {
        self.params_with(self.access(peer, name), name)
    }

    /// Like `params`, for a peer with the permission `access`.
    pub(crate) fn params_with(&self, access: Access, name: &str) -> Option<SubstreamParams> {
        let key = self.key_of(name);
        let params = self.host.documents.params(&key)?;
        if access == Access::None {
            return None;
        }
        Some(SubstreamParams {
            is_read_only: access == Access::Read,
            deletions: self.host.tombstones.hash(&key),
            ..params
        })
    }

    /// Returns whether the loaded documents exceed the memory budget.
    pub(crate) fn is_full(&self) -> bool {
        self.host.documents.bytes() > self.net.awake_bytes
    }

    /// Returns the state hash of a document, if this host has it.
    pub(crate) fn state_hash_of(&self, name: &str) -> Option<u64> {
        let key = self.key_of(name);
        self.host.documents.digests(key..=key, |_| true, Machine::state_hash).pop().map(|(_, state)| state)
    }
}
