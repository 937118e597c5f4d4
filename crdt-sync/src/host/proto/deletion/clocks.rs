//! Estimates the cluster time as the median of the members' clocks, so that no expiry depends on one machine.

use std::collections::BTreeMap;

use crate::proto::time::Now;

/// A clock this close to the local one counts as equal to it, so that network latency shifts no deadline.
pub(crate) const TOLERANCE_MS: u64 = 2_000;

/// The last known clock of each member. A clock is kept as its [`offset`], so it keeps advancing without a link.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    by_name: BTreeMap<String, i64>,
    sorted: Vec<i64>,
}

/// Returns how far a wall clock is ahead of the monotonic clock of this host, in milliseconds.
pub(crate) fn offset(wall_ms: u64, now: Now) -> i64 {
    let signed = |ms: u128| i64::try_from(ms).unwrap_or(i64::MAX);
    signed(wall_ms.into()) - signed(now.mono.as_millis())
}

impl Clocks {
    pub(crate) fn record(&mut self, member: &str, offset: i64) {
        if self.by_name.get(member) != Some(&offset) {
            self.by_name.insert(member.to_owned(), offset);
            self.sort();
        }
    }

    pub(super) fn retain(&mut self, is_member: impl Fn(&str) -> bool) {
        self.by_name.retain(|name, _| is_member(name));
        if self.by_name.len() < self.sorted.len() {
            self.sort();
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.sorted.is_empty()
    }

    /// Returns the lower median of all clocks. With one wrong clock among two or more, it is not in the future.
    pub(super) fn lower_median(&self, now: Now) -> u64 {
        self.ranked(self.sorted.len() / 2, now)
    }

    /// Returns the upper median of all clocks. With one wrong clock among two or more, it is not in the past.
    pub(super) fn upper_median(&self, now: Now) -> u64 {
        self.ranked(self.sorted.len().div_ceil(2), now)
    }

    pub(super) fn latest(&self, now: Now) -> u64 {
        self.ranked(self.sorted.len(), now)
    }

    /// Returns the time at index `rank` among all clocks in ascending order, including the local one.
    fn ranked(&self, rank: usize, now: Now) -> u64 {
        let local = offset(now.wall_ms, now);
        let lower = rank.checked_sub(1).map_or(i64::MIN, |before| self.sorted[before]);
        // `sorted` lacks the local clock. Clamping it between its two possible neighbours has the effect of inserting
        // it.
        let ahead =
            local.clamp(lower, self.sorted.get(rank).copied().unwrap_or(i64::MAX)).saturating_sub(local);
        if ahead.unsigned_abs() < TOLERANCE_MS {
            now.wall_ms
        } else {
            now.wall_ms.saturating_add_signed(ahead)
        }
    }

    fn sort(&mut self) {
        self.sorted = self.by_name.values().copied().collect();
        self.sorted.sort_unstable();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Returns both medians a minute after the peers have announced their clocks. Times are in seconds.
    fn medians(local: u64, others: &[u64]) -> (u64, u64) {
        let mut clocks = Clocks::default();
        for (at, time) in others.iter().enumerate() {
            clocks.record(&at.to_string(), offset((time - 60) * 1_000, Now::default()));
        }
        let now = Now { mono: Duration::from_secs(60), wall_ms: local * 1_000 };
        (clocks.lower_median(now) / 1_000, clocks.upper_median(now) / 1_000)
    }

    #[test]
    fn one_wrong_clock_of_three_has_no_effect_and_one_of_two_only_delays() {
        for wrong in [100, 9_000] {
            assert_eq!(medians(wrong, &[500, 500]), (500, 500));
            assert_eq!(medians(500, &[wrong, 500]), (500, 500));
            assert_eq!(medians(wrong, &[500]), (wrong.min(500), wrong.max(500)));
            assert_eq!(medians(500, &[wrong]), (wrong.min(500), wrong.max(500)));
            assert_eq!(medians(wrong, &[]), (wrong, wrong));
        }
        assert_eq!(medians(500, &[499, 499]), (500, 500));
    }
}
