//! The limit for the requests of one user.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

/// A user can save up the requests of this many seconds.
const BURST: f64 = 10.0;

/// Counts the requests of each user.
#[derive(Debug)]
pub(super) struct Rates {
    per_second: f64,
    /// The requests that each user has left, and the time of the count. It has at most one line per token.
    left: Mutex<HashMap<Arc<str>, (f64, Instant)>>,
}

impl Rates {
    pub(super) fn new(per_second: u32) -> Self {
        Self { per_second: per_second.into(), left: Mutex::default() }
    }

    /// Counts a request. Returns whether the user may send it.
    pub(super) fn admits(&self, user: &Arc<str>, now: Instant) -> bool {
        self.admits_share(user, 1.0, now)
    }

    /// Like [`admits`](Self::admits), for work that counts as a share of a request.
    pub(super) fn admits_share(&self, user: &Arc<str>, share: f64, now: Instant) -> bool {
        let most = self.per_second * BURST;
        let mut left = self.left.lock().unwrap_or_else(PoisonError::into_inner);
        let (count, last) = left.entry(user.clone()).or_insert((most, now));
        let earned = now.saturating_duration_since(*last).as_secs_f64() * self.per_second;
        (*count, *last) = ((*count + earned).min(most), now);
        let admits = *count >= share;
        if admits {
            *count -= share;
        }
        admits
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_user_has_a_reserve_and_then_a_rate_and_others_have_their_own() {
        let (rates, start) = (Rates::new(2), Instant::now());
        let [alice, bob]: [Arc<str>; 2] = ["alice".into(), "bob".into()];
        let admitted = |user, at| (0..100).filter(|_| rates.admits(user, at)).count();
        assert_eq!(admitted(&alice, start), 20);
        assert_eq!(admitted(&alice, start + Duration::from_secs(3)), 6);
        assert_eq!(admitted(&bob, start), 20);
        assert_eq!(admitted(&alice, start + Duration::from_secs(3600)), 20);
    }
}
