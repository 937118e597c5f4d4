//! Decides when expired keys stop waiting for an absent member (I61).
//!
//! A round without that member can end a key that only the member has extended. So it runs only if the wait is both long and
//! costly. The time of an absence is not stored, so it begins again when this node restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::proto::config::Config;
use crate::proto::machine::{Kind, Machine};
use crate::proto::time::Now;

/// Expired keys wait for a member until it has been absent for this long, and more than this many of them wait.
const PATIENCE: (Duration, usize) = (Duration::from_secs(3600), 100_000);

/// The absent members, in a document whose keys expire.
#[derive(Debug, Default)]
pub(super) struct Absences {
    /// The first of the consecutive checks that have missed each member.
    since: BTreeMap<String, Duration>,
    /// The members that the next round skips.
    skipped: BTreeSet<String>,
    /// Whether the host of a named document should try the absent members again.
    needs_attempt: bool,
}

fn patience(config: &Config) -> (Duration, usize) {
    #[cfg(feature = "sim")]
    if config.scales_down_expiry {
        return (Duration::from_secs(30), 20);
    }
    let _ = config;
    PATIENCE
}

impl Machine {
    /// Records the absent members, and selects those that rounds skip. The census must be up to date.
    pub(super) fn track_absences(&mut self, now: Now) {
        if !self.state.doc().has_expiry() {
            return;
        }
        let (min_absence, max_keys) = patience(&self.config);
        let is_costly = self.keys_past_deadline() > max_keys && !self.waits_for_clients();
        // A named document opens its substreams on demand, so a missing one counts only while the host keeps trying.
        let is_named = self.kind != Kind::Unnamed;
        let can_tell = !is_named || is_costly && self.is_collector();
        let absent = if can_tell { self.absent_members() } else { BTreeSet::new() };
        let Some(Absences { since, skipped, needs_attempt }) = self.absences_mut() else { return };
        *needs_attempt = is_named;
        since.retain(|name, _| absent.contains(name));
        skipped.clear();
        for name in absent {
            let since = *since.entry(name.clone()).or_insert(now.mono);
            if is_costly && now.mono.saturating_sub(since) >= min_absence {
                skipped.insert(name);
            }
        }
    }

    /// Takes the members whose absence a named document is timing. The host must open a substream to each one that it can
    /// reach, or a round would skip that member too. Each stability check yields them once.
    #[cfg(feature = "quic")]
    pub(crate) fn take_absent(&mut self) -> Vec<String> {
        let Some(absences) = self.absences_mut() else { return Vec::new() };
        if !std::mem::take(&mut absences.needs_attempt) {
            return Vec::new();
        }
        absences.since.keys().cloned().collect()
    }

    /// Returns the members that the next round skips.
    pub(super) fn skipped_members(&self) -> &BTreeSet<String> {
        static NONE: BTreeSet<String> = BTreeSet::new();
        self.absences().map_or(&NONE, |absences| &absences.skipped)
    }

    /// Returns the other members that the next round asks.
    pub(super) fn unskipped_members(&self) -> impl Iterator<Item = &str> {
        self.roster.others().filter(|name| !self.skipped_members().contains(*name))
    }

    fn absent_members(&self) -> BTreeSet<String> {
        let hosts = self.missing_replica_hosts().into_iter().flatten();
        let mut absent: BTreeSet<String> = self.roster.others().map(str::to_owned).chain(hosts).collect();
        // A member that only other members reach is not absent, because one of them can run a complete round.
        absent.retain(|name| !self.members.is_reachable(name));
        for peer in self.peers.values().filter(|peer| peer.is_live()) {
            absent.remove(&peer.name);
        }
        absent
    }
}
