//! The facts about a whole host that its checked guests need.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use super::Hub;
use crate::net::document::access::Access;
use crate::net::link::peer_table::Phase;
use crate::proto::Machine;
use crate::proto::placement::Progress;

impl Hub {
    /// Returns whether the host knows that it has lost no data. Call it without the lock of a document.
    pub(in crate::net) fn check_sure(&self) -> bool {
        if self.is_sure.load(Ordering::Acquire) {
            return true;
        }
        let mut links = BTreeMap::new();
        self.each_link(|link| {
            let keeps_all = link.substreams.mux().peer_keeps_all() == Some(true);
            let backlog = link.substreams.backlog.lock();
            let has_arrived = backlog.is_compared() && backlog.missing() == 0;
            drop(backlog);
            // A host with another placement can withhold documents. With a placement, no single host has all.
            let has_arrived = has_arrived && (!keeps_all || !self.keeps_all || self.has_same_placement(link));
            let has_all = (keeps_all || !self.keeps_all) && self.placed.current().is_empty();
            links.insert(link.name.clone(), (has_arrived || !link.may_be_host(), has_all));
        });
        let has_targets = self.links().peers.targets().any(|target| target.phase != Phase::Own);
        let expects_peers = has_targets || self.join.lock().has_cluster();
        let documents = |name: &str| links.get(name).copied().unwrap_or_default();
        let is_sure = self.input(|engine, _| engine.check_sure(expects_peers, &documents));
        self.is_sure.fetch_or(is_sure, Ordering::AcqRel);
        is_sure
    }

    /// Like `check_sure`, for one document. A host that has gained its name can have missed agreements about it.
    pub(in crate::net) fn check_sure_of(&self, document: &str) -> bool {
        self.check_sure() && self.placed.has_always_held(&self.name, document)
    }

    /// Returns the other members that may keep a named document: all, except those that are known not to.
    pub(in crate::net) fn keepers(&self, document: &str) -> Vec<String> {
        let mut names = self.read(Machine::others);
        self.each_link(|link| {
            if !link.may_be_host() || link.substreams.mux().peer_keeps_all() == Some(false) {
                names.retain(|name| *name != link.name);
            }
        });
        // Only its link shows that a host follows the placement.
        let clear = self.placed_peers(Progress::Clear);
        names.retain(|name| {
            self.rule(name, document) != Access::None
                && (self.placed.holds(name, document) || !clear.contains(name))
        });
        names
    }
}
