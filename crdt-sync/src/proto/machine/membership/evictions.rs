//! Evicts members that stay unreachable for [`evict_after`](crate::proto::Config::evict_after).
//!
//! An evicted member is marked as departed, so stability rounds skip it. It refutes the mark when it returns. Both sides of a
//! partition may therefore evict each other, and no majority is needed.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::proto::event::Event;
use crate::proto::machine::Machine;
use crate::proto::time::Now;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// One check counts at most this much time. A longer gap is a pause of this process, which says nothing about the others.
const MAX_STEP: Duration = Duration::from_secs(5);

/// The eviction timers of one node.
#[derive(Debug, Default)]
pub(super) struct Evictions {
    unreachable_for: BTreeMap<String, Duration>,
    checked_at: Duration,
}

impl Evictions {
    pub(super) fn due(&self) -> Duration {
        self.checked_at.saturating_add(CHECK_INTERVAL)
    }

    /// Advances the timers of these members, and resets all others.
    fn advance(&mut self, unreachable: Vec<String>, now: Duration) {
        let step = now.saturating_sub(self.checked_at).min(MAX_STEP);
        self.checked_at = now;
        let earlier = std::mem::take(&mut self.unreachable_for);
        for name in unreachable {
            let time = earlier.get(&name).map_or(Duration::ZERO, |time| *time + step);
            self.unreachable_for.insert(name, time);
        }
    }
}

impl Machine {
    pub(in crate::proto::machine) fn evict_unreachable(&mut self, now: Now) {
        let Some(timeout) = self.config.evict_after else { return };
        let Some(mut evictions) = self.membership.evictions.take_if(|evictions| evictions.due() <= now.mono)
        else {
            return;
        };
        evictions.advance(self.evictable_members(), now.mono);
        for (name, time) in &evictions.unreachable_for {
            if *time >= timeout {
                self.roster.set_departed(name, true, &self.config);
                self.emit(Event::Evicted { name: name.clone() });
                self.check_stability_soon(now);
            }
        }
        self.membership.evictions = Some(evictions);
    }

    /// Evicts no further member. Returns whether eviction was enabled.
    #[cfg(feature = "quic")]
    pub(crate) fn disable_eviction(&mut self) -> bool {
        self.membership.evictions.take().is_some()
    }

    /// Returns whether the peer has only named documents.
    #[cfg(feature = "quic")]
    pub(crate) fn is_host(&self, peer: crate::proto::PeerId) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.is_member() && peer.capabilities.has_no_document)
    }

    fn evictable_members(&self) -> Vec<String> {
        let linked = || self.peers.values().filter(|peer| peer.is_live() && peer.is_member());
        // A node without any link is probably the partitioned one. It would spread its marks when it rejoins.
        if linked().next().is_none() {
            return Vec::new();
        }
        let mut names = self.unreachable_members();
        // A member with a later version of the type can hold escrow rights. No round may overlook its sales.
        names.retain(|name| {
            linked().all(|peer| peer.name != *name) && self.roster.ids_of(name).next().is_none()
        });
        names
    }
}
