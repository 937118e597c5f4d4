//! Detects a large document whose size follows its history instead of its live data.

use std::time::Duration;

use crate::proto::machine::{Kind, Machine};
use crate::proto::status::Blocker;
use crate::proto::time::Now;

/// A smaller document takes about a megabyte, whatever its entries are.
const MIN_ENTRIES: usize = 10_000;
/// A counter is bloated above this many entries for each member. Crashes and rolling deployments explain fewer.
const ENTRIES_PER_MEMBER: usize = 4;
/// This many members on the roster may be running, even if this node has never seen them together.
const MIN_RUNNING: usize = 8;
/// A stability round that takes longer counts as blocked.
const SLOW_ROUND: Duration = Duration::from_secs(60);

/// The estimates from the last check. Each is 0 unless it exceeds half of the entries.
#[derive(Debug, Default)]
pub(super) struct Bloat {
    counter_entries: usize,
    blocked_tombstones: usize,
    was_blocked: bool,
    /// The peak number of reachable members, but at least `MIN_RUNNING`.
    peak_running: usize,
    next_check: Duration,
}

impl Machine {
    /// Refreshes the estimates, if the document is large and a check is due.
    pub(super) fn measure_bloat(&mut self, now: Now) {
        let doc = self.state.doc();
        if doc.live_len() < MIN_ENTRIES {
            self.stability.bloat = None;
            return;
        }
        if !self.is_bloat_check_due(now) {
            return;
        }
        let if_dominant = |entries: usize| if entries > doc.live_len() / 2 { entries } else { 0 };
        // Crashed pods stay on the roster until their retirement, and a partition hides running ones.
        let peak_running = self
            .stability
            .bloat
            .as_ref()
            .map_or(MIN_RUNNING, |bloat| bloat.peak_running)
            .max(self.members.reachable().count());
        let listed = self.roster.others().count() + 1;
        let members = if self.members.is_enabled() { listed.min(peak_running) } else { listed };
        let is_blocked = !self.describe_gc_blockers().is_empty();
        // A named document opens its substreams only after a check has found tombstones, so one blocked check proves
        // nothing.
        let is_lasting = self.kind == Kind::Unnamed
            || self.stability.bloat.as_ref().is_some_and(|bloat| bloat.was_blocked);
        let tombstones =
            if is_blocked { if_dominant(self.estimate_tombstones().max(self.expired_entries())) } else { 0 };
        self.stability.bloat = Some(Box::new(Bloat {
            counter_entries: if_dominant(doc.estimate_counter_entries(members * ENTRIES_PER_MEMBER)),
            blocked_tombstones: if is_lasting { tombstones } else { 0 },
            peak_running,
            was_blocked: tombstones > 0,
            next_check: now.mono.saturating_add(self.stability_interval() / 2),
        }));
    }

    pub(super) fn is_bloat_check_due(&self, now: Now) -> bool {
        self.stability.bloat.as_ref().is_none_or(|bloat| bloat.next_check <= now.mono)
    }

    /// Returns about how many entries belong to counters with far more writers than members, if these dominate.
    pub(crate) fn bloated_counter_entries(&self) -> Option<usize> {
        self.stability.bloat.as_ref().map(|bloat| bloat.counter_entries).filter(|entries| *entries > 0)
    }

    /// Returns about how many entries of tombstones and expired keys wait for garbage collection, and why, if they dominate.
    pub(crate) fn blocked_tombstones(&self) -> Option<(usize, Vec<String>)> {
        let tombstones =
            self.stability.bloat.as_ref().map(|bloat| bloat.blocked_tombstones).filter(|count| *count > 0)?;
        let obstacles = self.describe_gc_blockers();
        (!obstacles.is_empty()).then_some((tombstones, obstacles))
    }

    /// Describes each obstacle to garbage collection, with its remedy.
    fn describe_gc_blockers(&self) -> Vec<String> {
        let mut blockers = self.blockers();
        blockers
            .extend(self.missing_replica_hosts().into_iter().flatten().map(|name| Blocker::Away { name }));
        let mut obstacles: Vec<String> =
            blockers.iter().map(|blocker| format!("{blocker}, so {}", blocker.remedy())).collect();
        if let Some(round) =
            self.stability.round.as_ref().filter(|round| round.started_at + SLOW_ROUND < self.now)
            && let Some(name) =
                round.members(&self.roster).find(|name| !self.finished_members(round).contains(*name))
        {
            obstacles.push(format!(
                "{name:?} does not acknowledge updates, so check its readiness and its connection"
            ));
        }
        obstacles
    }
}
