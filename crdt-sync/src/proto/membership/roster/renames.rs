//! Renames: a store restarts under a new node name, for example after a restore.
//!
//! The store keeps its former names until a peer has the same rows, so that peers can reject the store of a retired member.

use crdt_core::ReplicaId;

use super::{MOVED, RESTORED, Roster, Row};
use crate::proto::config::Config;
use crate::proto::peer_id::PeerId;

impl Roster {
    /// Lets the first frame to a new peer list the former names. Later frames do not, because an operator can retire such
    /// a name as soon as the peer has accepted the store.
    pub(in crate::proto) fn announce_former_names(&mut self, peer: PeerId) {
        if let Some(link) = self.links.get_mut(&peer) {
            link.former_names.extend(self.former_names.iter().cloned());
        }
    }

    /// Asks all peers for their hash while this store has former names. Returns whether it has asked.
    ///
    /// A peer that catches up later sends no hash by itself. The names would then stay until the next stability round.
    pub(in crate::proto) fn poll_former_names(&mut self) -> bool {
        let mut has_asked = false;
        if !self.former_names.is_empty() {
            for link in self.links.values_mut() {
                link.request_hash = true;
                has_asked = true;
            }
        }
        has_asked
    }

    /// Moves the ids of this store's former names to this node, which inherits the rights of `inherited`.
    pub(in crate::proto) fn adopt_former_ids(&mut self, inherited: &[ReplicaId], config: &Config) {
        for name in self.former_names.clone() {
            let Row { version, ids, .. } = self.rows.get(&name).cloned().unwrap_or_default();
            // A copy inherits only from its own incarnations. The original's rights move when its name is retired.
            if ids.is_empty() || inherited.iter().any(|id| ids.contains(id)) {
                self.merge_row(&name, Row { version: version + MOVED, ..Row::default() }, None, config);
            }
        }
    }

    /// Returns whether all names on the roster are those of this store, or retired.
    fn is_unshared(&self) -> bool {
        self.rows.keys().all(|name| {
            *name == self.local_name
                || name == RESTORED
                || self.former_names.contains(name)
                || self.is_retired(name)
        })
    }

    /// Removes the rows of former names that never had rights. Stability rounds would wait for them forever.
    pub(super) fn drop_former_rows(&mut self) {
        for name in self.former_names.iter().filter(|name| **name != self.local_name) {
            if self.rows.get(name) == Some(&Row::default()) {
                self.rows.remove(name);
                if let Some(archive) = &mut self.archive {
                    archive.active.remove(name);
                }
                self.sum = self.sum.wrapping_sub(Row::default().hash(name));
                self.is_unsaved = true;
            }
        }
    }

    /// Lets the stability rounds of a named document skip the former names, if no other host has had the document.
    ///
    /// A row with rights stays, because a copy of the store can have it too. It is treated like a row from a backup.
    pub(in crate::proto) fn skip_former_names(&mut self, config: &Config) {
        if self.former_names.is_empty() || !self.is_unshared() {
            return;
        }
        self.drop_former_rows();
        self.former_names.retain(|name| self.rows.get(name).is_some_and(|row| !row.ids.is_empty()));
        if !self.former_names.is_empty() {
            self.merge_row(RESTORED, Row::default(), None, config);
        }
    }
}
