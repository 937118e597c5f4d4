//! The question *copied*: whether a peer has stored a document, its deletions and its deadline.
//!
//! Each link works off its [`Backlog`]. An orderly stop waits for that, and counts the names that no peer has stored. The
//! driver and the simulator both call these functions (I17).

use std::collections::BTreeSet;

use crate::proto::digest::{Key, Range};
use crate::proto::machine::Machine;
use crate::proto::multidoc::backlog::Backlog;
use crate::proto::multidoc::policy::{self, LinkContext};
use crate::proto::status::{PeerState, PeerStatus};
use crate::proto::tombstones::{Tombstones, twin};

/// The data that a host had at its stop, as far as no peer has stored it.
#[derive(Debug)]
pub(crate) struct Drain {
    documents: BTreeSet<Key>,
    tombstones: BTreeSet<Key>,
    had_data: bool,
}

/// The facts about one name that no backlog has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CopyStatus {
    /// Whether the document needs no further copy: see [`is_elsewhere`].
    pub(crate) is_elsewhere: bool,
    /// Whether a lasting store of this host has the document.
    pub(crate) is_stored: bool,
    /// The same for the tombstone.
    pub(crate) is_tombstone_stored: bool,
}

/// The number of names that depend on a host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DrainCounts {
    pub(crate) only_here: usize,
    /// Those of them that are in no lasting store.
    pub(crate) unsaved: usize,
}

impl Drain {
    /// Begins with the documents and tombstones at the stop. Without other members, no deleted document can return.
    pub(crate) fn new(
        documents: impl IntoIterator<Item = Key>,
        tombstones: &Tombstones,
        has_other_members: bool,
    ) -> Self {
        let documents: BTreeSet<Key> = documents.into_iter().collect();
        let digests = if has_other_members { tombstones.digests(Range::ALL.keys()) } else { Vec::new() };
        let had_data = !documents.is_empty() || !digests.is_empty();
        Self { documents, tombstones: digests.into_iter().map(|(key, _)| twin(key)).collect(), had_data }
    }

    /// Notes the copies of a linked peer. [Track](policy::track) all loaded documents first: later changes do not count.
    pub(crate) fn note_link(&mut self, port: &mut impl LinkContext) {
        port.backlog(Backlog::finish);
        self.tombstones.retain(|key| !port.backlog(|backlog| backlog.has_tombstone(key)));
        self.documents.retain(|key| {
            let name = port.backlog(|backlog| backlog.has_document(key)).then(|| port.name_of(key)).flatten();
            !name.is_some_and(|name| port.may_see(&name) && port.mux(|mux| mux.peer_takes(&name)))
        });
    }

    /// Notes the copies of an absent peer that keeps all documents that it may see.
    pub(crate) fn note_absent(&mut self, backlog: &Backlog, may_see: impl Fn(&Key) -> bool) {
        self.tombstones.retain(|key| !backlog.has_tombstone(key));
        self.documents.retain(|key| !backlog.has_document(key) || !may_see(key));
    }

    /// Returns whether the stop waits for a linked host. Each one must receive all documents that it takes, and store the
    /// tombstones. For a document, one store is enough.
    pub(crate) fn waits_for(&self, port: &mut impl LinkContext) -> bool {
        self.had_data && (!port.backlog(|backlog| backlog.is_delivered()) || !self.unstored(port).is_empty())
    }

    /// Asks a peer for everything that the stop waits for. Returns the documents whose engines must ask it to store them.
    pub(crate) fn ask(&self, port: &mut impl LinkContext) -> Vec<String> {
        policy::pursue(port);
        let names = self.unstored(port);
        names.iter().for_each(|name| policy::open(port, name));
        names
    }

    /// Counts the names that depend on this host. `standing` returns `None` for one that does not count.
    pub(crate) fn report(&self, mut standing: impl FnMut(&Key) -> Option<CopyStatus>) -> DrainCounts {
        let mut left = DrainCounts::default();
        for key in self.documents.union(&self.tombstones) {
            let Some(standing) = standing(key) else { continue };
            let has_document = self.documents.contains(key) && !standing.is_elsewhere;
            let has_tombstone = self.tombstones.contains(key);
            let is_unsaved =
                has_document && !standing.is_stored || has_tombstone && !standing.is_tombstone_stored;
            left.only_here += usize::from(has_document || has_tombstone);
            left.unsaved += usize::from(is_unsaved);
        }
        left
    }

    /// Returns the documents without a stored copy that this peer may have in memory.
    fn unstored(&self, port: &mut impl LinkContext) -> Vec<String> {
        let keys: Vec<Key> =
            port.backlog(|backlog| backlog.unstored().intersection(&self.documents).copied().collect());
        keys.iter().filter_map(|key| port.name_of(key)).collect()
    }
}

/// Returns whether a lasting store has all updates.
pub(crate) fn is_stored(engine: &Machine) -> bool {
    engine.durable().is_some() && engine.is_stored()
}

/// Returns whether a connected peer has stored everything, or there is no data.
pub(crate) fn is_elsewhere(engine: &Machine) -> bool {
    is_received(engine) && (engine.vector().is_empty() || engine.replicas_covering(&engine.token()) > 0)
}

/// Returns whether a connected peer has received everything, or there is no data.
pub(crate) fn is_received(engine: &Machine) -> bool {
    let status = engine.status();
    let has_all = |peer: &PeerStatus| peer.state != PeerState::Failed && peer.lag_updates == Some(0);
    status.updates == 0 && status.held == 0 || status.peers.iter().any(has_all)
}
