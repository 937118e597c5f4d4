//! Per-user rate limiting with token buckets.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

/// The capacity of a bucket, in seconds at the allowed rate.
const BURST_SECONDS: f64 = 10.0;

/// A table with fewer buckets is never pruned.
const PRUNE_THRESHOLD: usize = 1024;

/// A token bucket for each user.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    per_second: f64,
    table: Mutex<Table>,
}

#[derive(Debug, Default)]
struct Table {
    /// Each user's remaining tokens and last refill time. A user without an entry has a full bucket.
    buckets: HashMap<Arc<str>, (f64, Instant)>,
    /// The number of buckets after the last pruning.
    len_after_prune: usize,
}

impl RateLimiter {
    pub(crate) fn new(per_second: u32) -> Self {
        Self { per_second: per_second.into(), table: Mutex::default() }
    }

    /// Counts a request. Returns whether the user may send it.
    pub(crate) fn admits(&self, user: &Arc<str>, now: Instant) -> bool {
        self.admits_cost(user, 1.0, now)
    }

    /// Like [`admits`](Self::admits), for work that costs `cost` tokens.
    pub(crate) fn admits_cost(&self, user: &Arc<str>, cost: f64, now: Instant) -> bool {
        self.with_balance(user, now, |count| {
            let admits = *count >= cost;
            if admits {
                *count -= cost;
            }
            admits
        })
    }

    /// Returns whether the user's bucket is less than half full.
    #[cfg(feature = "yjs")]
    pub(crate) fn is_low(&self, user: &Arc<str>, now: Instant) -> bool {
        self.with_balance(user, now, |count| *count < self.per_second * BURST_SECONDS / 2.0)
    }

    /// Charges completed work. The balance can become negative.
    pub(crate) fn spend(&self, user: &Arc<str>, cost: f64, now: Instant) {
        self.with_balance(user, now, |count| *count -= cost);
    }

    fn with_balance<R>(&self, user: &Arc<str>, now: Instant, update: impl FnOnce(&mut f64) -> R) -> R {
        let capacity = self.per_second * BURST_SECONDS;
        let mut table = self.table.lock().unwrap_or_else(PoisonError::into_inner);
        // Full buckets need no entry. Pruning only after the table has doubled amortizes the scan.
        if table.buckets.len() >= PRUNE_THRESHOLD.max(2 * table.len_after_prune) {
            table.buckets.retain(|_, bucket| self.refilled(*bucket, now) < capacity);
            table.len_after_prune = table.buckets.len();
        }
        let bucket = table.buckets.entry(user.clone()).or_insert((capacity, now));
        *bucket = (self.refilled(*bucket, now), now.max(bucket.1));
        update(&mut bucket.0)
    }

    /// Returns the requests that a user has left at `now`, from the count at an earlier time.
    fn refilled(&self, (count, counted_at): (f64, Instant), now: Instant) -> f64 {
        let earned = now.saturating_duration_since(counted_at).as_secs_f64() * self.per_second;
        (count + earned).min(self.per_second * BURST_SECONDS)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_user_has_a_reserve_and_then_a_rate_and_others_have_their_own() {
        let (rates, start) = (RateLimiter::new(2), Instant::now());
        let [alice, bob]: [Arc<str>; 2] = ["alice".into(), "bob".into()];
        let admitted = |user, at| (0..100).filter(|_| rates.admits(user, at)).count();
        assert_eq!(admitted(&alice, start), 20);
        assert_eq!(admitted(&alice, start + Duration::from_secs(3)), 6);
        assert_eq!(admitted(&bob, start), 20);
        assert_eq!(admitted(&alice, start + Duration::from_secs(3600)), 20);
    }

    #[test]
    fn the_table_forgets_users_with_a_full_reserve_and_no_others() {
        let (rates, start) = (RateLimiter::new(1), Instant::now());
        let debtor: Arc<str> = "debtor".into();
        rates.spend(&debtor, 1000.0, start);
        for number in 0..10_000 {
            assert!(rates.admits(&number.to_string().into(), start + Duration::from_millis(10 * number)));
        }
        assert!(rates.table.lock().unwrap().buckets.len() <= PRUNE_THRESHOLD);
        assert!(!rates.admits(&debtor, start + Duration::from_secs(100)));
    }
}
