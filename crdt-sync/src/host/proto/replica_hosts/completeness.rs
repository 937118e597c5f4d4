//! Tracks whether a host has all documents that are placed on it, and whether documents can be on the wrong members.
//!
//! A host is *possibly incomplete* for a placement rule after it starts from an empty or restored store, and after the
//! rule is newly assigned to it. Without a placement, one rule covers all names. [`review`](super::review::review) ends
//! this state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::bootstrap::{Bootstrap, Event};
use crate::host::proto::multidoc::mux::notes::Notes;
use crate::host::proto::placement::Placement;
use crate::proto::names::Key;
use crate::proto::readiness::origin::StoreOrigin;
use crate::proto::readiness::state::{Certainty, HostState};
use crate::proto::readiness::status_note::{JoinBlocker, Trust, prefix_hash};

/// The key under which the store's tombstone table has the placement history.
pub(crate) const HISTORY_KEY: Key = *b"placement record";
/// A longer history is replaced with one in which the host held nothing.
const MAX_HISTORY: usize = 16;

/// A host's configuration and the state of its store at startup.
#[derive(Debug, Default)]
pub(crate) struct Startup<'a> {
    pub(crate) name: &'a str,
    pub(crate) keeps_all: bool,
    pub(crate) few_links: bool,
    /// Whether the host dials its configured peers only.
    pub(crate) has_fixed_peers: bool,
    /// Whether the host can be the [owner](super::owner) of a name.
    pub(crate) decides_creations: bool,
    pub(crate) placement: Placement,
    /// The row at [`HISTORY_KEY`]. `None` if the store cannot keep it.
    pub(crate) history: Option<&'a [u8]>,
    pub(crate) origin: StoreOrigin,
}

/// A host's placement, and how complete its data is known to be.
#[derive(Debug, Default)]
pub(crate) struct Completeness {
    pub(crate) name: String,
    pub(crate) keeps_all: bool,
    pub(super) few_links: bool,
    pub(super) has_fixed_peers: bool,
    decides_creations: bool,
    /// Whether the host must join an existing cluster, and may not form a new one.
    pub(crate) must_join: bool,
    /// The blocker that the host announces.
    pub(crate) blocker: JoinBlocker,
    current: Arc<Placement>,
    /// The earlier placements, oldest first. Cleared when all members have the same placement and nothing to hand over.
    earlier: Vec<Placement>,
    /// The prefixes of this host's placement rules whose documents it may lack.
    pub(super) incomplete: BTreeSet<String>,
    /// The members that had another placement on their last link. They can have written any document since.
    pub(super) differing: BTreeSet<String>,
    /// The members that have delivered their data while the join waited for an address (J10).
    pub(super) early_donors: BTreeSet<String>,
    /// The members that have announced documents to a possibly incomplete host, and have not delivered them (J3).
    pub(super) announcers: BTreeSet<String>,
    pub(crate) bootstrap: Bootstrap,
    pub(super) admission: EscrowAdmission,
    /// For each member and each unreached peer, the time of the last review at which it was linked, or else of the
    /// first review that knew it.
    pub(super) last_seen: BTreeMap<String, Duration>,
}

/// A host's permission to take [shares](super::shares) of new escrow rights.
#[derive(Debug, Default)]
pub(super) struct EscrowAdmission {
    pub(super) epoch: Option<u64>,
    /// Whether the first review may take the epoch from the store.
    pub(super) is_stored: bool,
    /// Whether configured peers were unreached at the admission. They can belong to an older cluster.
    pub(super) lacks_peers: bool,
    /// A hash of the retired hosts.
    pub(super) retired: u32,
}

impl Completeness {
    pub(crate) fn new(start: Startup<'_>) -> Self {
        // A store with documents and without a history had no placement, if it can keep one.
        let is_unknown = start.history.is_none_or(|history| history.is_empty() && start.origin.is_empty);
        let mut earlier: Vec<_> = match start.history.unwrap_or_default() {
            _ if is_unknown && !start.placement.is_empty() => vec![Placement::unassigned()],
            history => history.split(|byte| *byte == 0).map(Placement::from_bytes).collect(),
        };
        let mut this = Self {
            name: start.name.to_owned(),
            keeps_all: start.keeps_all,
            few_links: start.few_links,
            has_fixed_peers: start.has_fixed_peers,
            decides_creations: start.decides_creations,
            must_join: start.origin.must_join && start.origin.needs_responses(start.keeps_all),
            blocker: JoinBlocker::None,
            current: Arc::new(earlier.pop().unwrap_or_default()),
            earlier,
            incomplete: BTreeSet::new(),
            differing: BTreeSet::new(),
            early_donors: BTreeSet::new(),
            announcers: BTreeSet::new(),
            admission: EscrowAdmission { is_stored: start.origin.is_confirmed, ..EscrowAdmission::default() },
            last_seen: BTreeMap::new(),
            bootstrap: Bootstrap::new(start.origin, start.keeps_all),
        };
        this.incomplete =
            this.current.gained_prefixes(&this.name, &this.earlier, |name| this.was_always_complete(name));
        this.set_placement(start.placement);
        this
    }

    /// Replaces the placement. Returns whether it has changed, in which case the host closes its links.
    pub(crate) fn set_placement(&mut self, placement: Placement) -> bool {
        if *self.current == placement {
            return false;
        }
        let old = Placement::clone(&self.current);
        self.incomplete = placement
            .gained_prefixes(&self.name, std::slice::from_ref(&old), |name| self.is_complete_for(name));
        self.current = Arc::new(placement);
        if self.earlier.len() >= MAX_HISTORY {
            self.earlier = vec![Placement::unassigned()];
        } else if !self.earlier.contains(&old) {
            self.earlier.push(old);
        }
        true
    }

    /// Records that a peer has found the store older than the tombstones of the cluster.
    pub(crate) fn mark_rejected(&mut self) {
        self.bootstrap.advance(Event::Refused);
    }

    /// Forgets the earlier placements. Call this once each document is only on its replica hosts.
    pub(super) fn clear_history(&mut self) {
        self.earlier.clear();
    }

    pub(crate) fn placement(&self) -> &Arc<Placement> {
        &self.current
    }

    pub(crate) fn is_current(&self, placement: &Arc<Placement>) -> bool {
        Arc::ptr_eq(&self.current, placement)
    }

    pub(crate) fn holds(&self, name: &str) -> bool {
        self.current.holds(&self.name, name)
    }

    /// Returns whether the placement allows a substream with a peer. A former replica host can open one for its
    /// handover.
    pub(crate) fn allows_substream(&self, peer: &str, notes: &Notes, name: &str, has_document: bool) -> bool {
        match self.current.holds(peer, name) {
            true => self.holds(name) || has_document,
            // A peer with another placement may have created the document, and would get all of it.
            false => self.holds(name) && notes.has_same_placement(&self.current),
        }
    }

    /// Returns whether the host has the data of neither a complete member nor all members.
    pub(crate) fn lacks_donor(&self) -> bool {
        self.bootstrap.certainty() == Certainty::Unknown
    }

    /// Returns whether an unfinished join no longer needs this member.
    #[cfg(feature = "quic")]
    pub(crate) fn has_data_of(&self, member: &str) -> bool {
        self.early_donors.contains(member)
    }

    /// Returns whether the host knows that it has lost no data.
    pub(crate) fn is_complete(&self) -> bool {
        self.bootstrap.certainty() == Certainty::Complete
    }

    /// Returns whether the host has received all data of a document that the cluster still has.
    pub(crate) fn is_complete_for(&self, name: &str) -> bool {
        self.holds(name)
            && (self.incomplete.is_empty() || !self.incomplete.contains(self.current.matching_prefix(name)))
    }

    /// Returns the epoch in which the host may take shares.
    pub(crate) fn admitted(&self) -> Option<u64> {
        self.admission.epoch
    }

    pub(crate) fn awaits_admission(&self) -> bool {
        self.keeps_all && !self.few_links && self.admission.epoch.is_none()
    }

    pub(crate) fn is_refused(&self) -> bool {
        self.bootstrap.state() == HostState::Refused
    }

    /// Returns whether documents can be on members other than their replica hosts.
    pub(crate) fn is_in_doubt(&self) -> bool {
        !self.earlier.is_empty() || !self.incomplete.is_empty()
    }

    /// Returns whether every placement in the history assigns a document to this host.
    pub(crate) fn has_always_held(&self, name: &str) -> bool {
        self.holds(name) && self.earlier.iter().all(|earlier| earlier.holds(&self.name, name))
    }

    /// Returns whether a document was always placed on this host, and the host has lost no data.
    fn was_always_complete(&self, name: &str) -> bool {
        self.is_complete() && self.has_always_held(name)
    }

    /// Returns whether every placement in the history assigns a document to this host only.
    pub(super) fn has_always_held_alone(&self, name: &str) -> bool {
        let alone = Some(std::slice::from_ref(&self.name));
        self.earlier.iter().chain([&*self.current]).all(|setting| setting.holders(name) == alone)
    }

    /// Returns whether a placement in the history assigns a document to other hosts than the current one does.
    pub(super) fn has_moved(&self, name: &str) -> bool {
        self.earlier.iter().any(|earlier| earlier.holders(name) != self.current.holders(name))
    }

    /// Returns the placements under which other hosts can have received documents. A new host knows only the current
    /// one.
    pub(crate) fn former_placements(&self) -> Vec<Placement> {
        let settings = self
            .earlier
            .iter()
            .map(|former| if *former == Placement::unassigned() { &*self.current } else { former });
        settings.cloned().collect()
    }

    /// Encodes the history for the store: the texts of all placements, separated by zero bytes.
    pub(crate) fn history(&self) -> Vec<u8> {
        let texts: Vec<String> =
            self.earlier.iter().chain([&*self.current]).map(Placement::to_string).collect();
        texts.join("\0").into_bytes()
    }

    /// Returns the completeness summary that this host announces to its peers.
    pub(super) fn trust(&self) -> Trust {
        Trust {
            is_complete: self.is_complete(),
            is_in_doubt: self.is_in_doubt(),
            roster_in_doubt: self.bootstrap.roster_in_doubt(),
            has_fixed_peers: self.has_fixed_peers,
            decides_creations: self.decides_creations,
            blocker: self.blocker,
            retired: self.admission.retired,
            incomplete: self.incomplete.iter().map(|prefix| prefix_hash(prefix)).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn intact(rules: &str, history: &[u8]) -> Completeness {
        let placement = rules.parse().unwrap();
        let history = Some(history);
        let origin = StoreOrigin { is_confirmed: true, ..StoreOrigin::default() };
        Completeness::new(Startup { name: "a", placement, history, origin, ..Startup::default() })
    }

    #[test]
    fn a_reassigned_name_stays_incomplete_after_a_restart() {
        let mut host = intact("eu/ = a", b"eu/ = a\n");
        assert!(host.is_complete_for("eu/1") && !host.is_in_doubt());
        for rules in ["eu/ = a\neu/no/ = b", "eu/ = a"] {
            host.set_placement(rules.parse().unwrap());
        }
        for host in [&host, &intact("eu/ = a", &host.history())] {
            assert!(!host.is_complete_for("eu/no/1") && host.is_complete_for("us/1") && host.is_in_doubt());
        }
        host.clear_history();
        assert_eq!(host.history(), b"eu/ = a\n");
    }
}
