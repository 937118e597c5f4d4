//! Limits the rate of warnings about a lasting condition, such as a wrong clock, which can recur with each update.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::net::env;

/// The minimum time between two warnings with the same subject.
const INTERVAL: Duration = Duration::from_secs(60);
/// The number of subjects that one kind of warning tells apart. Further ones share a limit, because strangers and documents can
/// supply any number of them.
const MAX_SUBJECTS: usize = 64;

/// A kind of log event that can recur.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Warning {
    ClockStep,
    ClockSkew,
    DialFailed,
    HandshakeFailed,
    LinkRejected,
    DocumentRejected,
    DocumentNotLoaded,
    DocumentNotRemoved,
    StoreFailing,
    StoreNotCompacted,
    IdNotStored,
    NeedsAttention,
    Diverged,
    IdReused,
    Voided,
    NearLimit,
    TooLarge,
    Unreadable,
    HiddenRecords,
}

/// The recent warnings of one node. No other lock is taken under this one, so any task can use it.
#[derive(Debug, Default)]
pub(crate) struct WarningLimits(Mutex<BTreeMap<Warning, Subjects>>);

#[derive(Debug, Default)]
struct Subjects {
    by_hash: BTreeMap<u64, Occurrences>,
    others: Occurrences,
}

#[derive(Debug, Default)]
struct Occurrences {
    logged_at: Option<Instant>,
    /// The number since that time.
    count: u64,
}

impl WarningLimits {
    /// Counts an occurrence. If the caller should log it, returns the number of occurrences since the last logged one with this
    /// subject, which is usually a peer and a cause.
    pub(crate) fn admit(&self, warning: Warning, subject: impl Hash) -> Option<u64> {
        let mut hasher = DefaultHasher::new();
        subject.hash(&mut hasher);
        let now = env::instant();
        self.0.lock().entry(warning).or_default().occurrences(hasher.finish(), now).add(now)
    }
}

impl Subjects {
    fn occurrences(&mut self, hash: u64, now: Instant) -> &mut Occurrences {
        if !self.by_hash.contains_key(&hash) && self.by_hash.len() >= MAX_SUBJECTS {
            self.by_hash.retain(|_, known| !known.is_due(now));
            if self.by_hash.len() >= MAX_SUBJECTS {
                return &mut self.others;
            }
        }
        self.by_hash.entry(hash).or_default()
    }
}

impl Occurrences {
    fn add(&mut self, now: Instant) -> Option<u64> {
        self.count += 1;
        if !self.is_due(now) {
            return None;
        }
        self.logged_at = Some(now);
        Some(std::mem::take(&mut self.count))
    }

    fn is_due(&self, now: Instant) -> bool {
        self.logged_at.is_none_or(|logged_at| now >= logged_at + INTERVAL)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_subject_is_logged_at_once_and_then_each_minute_with_its_count() {
        let limits = WarningLimits::default();
        let mut logged = Vec::new();
        for second in 0..150 {
            logged.extend(limits.admit(Warning::ClockSkew, "a").map(|count| (second, count)));
            sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(logged, [(0, 1), (60, 60), (120, 60)]);
        assert_eq!(limits.admit(Warning::ClockSkew, "b"), Some(1));
        assert_eq!(limits.admit(Warning::DialFailed, "a"), Some(1));
    }

    #[tokio::test(start_paused = true)]
    async fn many_subjects_share_one_limit_and_hide_no_other_warning() {
        let limits = WarningLimits::default();
        for minute in 0..3 {
            let logged = (0..10_000).filter_map(|n| limits.admit(Warning::HandshakeFailed, (minute, n)));
            assert_eq!(logged.count(), MAX_SUBJECTS + 1);
            assert_eq!(limits.0.lock()[&Warning::HandshakeFailed].by_hash.len(), MAX_SUBJECTS);
            assert_eq!(limits.admit(Warning::LinkRejected, minute), Some(1));
            sleep(INTERVAL).await;
        }
    }
}
