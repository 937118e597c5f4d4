//! Values with a fixed deadline.

use serde::{Deserialize, Serialize};

use super::{Ranked, RankedRegister, RankedRegisterEditor};

/// The year 2286 in seconds since the Unix epoch, or April 1970 in milliseconds.
const MAX_SECONDS: u64 = 10_000_000_000;
/// The year 2001 in milliseconds since the Unix epoch.
const MIN_REAL_MS: u64 = 1_000_000_000_000;

/// A value with a fixed *deadline*, such as an offer that ends at midnight. Keep it in a [`RankedRegister`].
///
/// The deadline is part of the value, so an expired value never reappears, even from a replica that was unreachable.
/// Among concurrent writes, the later deadline wins. An expired value is only hidden, and stays until it is replaced.
///
/// Use an [`ExpiringMap`](crate::ExpiringMap) for sessions and rate limits. It frees expired keys, and extends a
/// key without undoing a concurrent edit or removal. For a cache, use an [`ExpiringLwwMap`](crate::ExpiringLwwMap).
///
/// ```
/// use crdt_core::{Doc, RankedRegister, Replica, Until};
///
/// let midnight_ms = 1_893_456_000_000;
/// let (mut me, mut discount) = (Replica::random(), Doc::<RankedRegister<Until<u8>>>::new());
/// let _ = discount.update(&mut me, |discount| discount.set(Until::new(midnight_ms, 20)));
/// assert_eq!(discount.at(midnight_ms - 1), Some(&20));
/// assert_eq!(discount.at(midnight_ms), None);
/// ```
///
/// # Units
/// Times are milliseconds since the Unix epoch, and not durations. A Unix time in seconds also expires correctly: if one of
/// two compared times is below 10¹⁰ and the other is at least 10¹², the first counts as seconds. Among concurrent writes, each
/// deadline below 10¹² ranks as seconds, so the later one wins in either unit.
#[doc(alias("deadline", "lease"))]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Until<V> {
    /// The expiry time, in milliseconds since the Unix epoch.
    pub deadline_ms: u64,
    /// The value.
    pub value: V,
}

impl<V> Until<V> {
    /// Creates a value that expires at this time, in [milliseconds](Until#units) since the Unix epoch.
    #[must_use]
    pub const fn new(deadline_ms: u64, value: V) -> Self {
        Self { deadline_ms, value }
    }

    /// Returns the value, unless it has expired at `now_ms`.
    #[must_use]
    pub fn at(&self, now_ms: u64) -> Option<&V> {
        (in_unit_of(now_ms, self.deadline_ms) < in_unit_of(self.deadline_ms, now_ms)).then_some(&self.value)
    }
}

/// The later expiry time wins.
impl<V> Ranked for Until<V> {
    type Rank = u64;

    fn rank(&self) -> u64 {
        // A rank has no second time to compare with. All small numbers get the same factor, so that they keep their order
        // on a test clock that starts at zero.
        if self.deadline_ms < MIN_REAL_MS { self.deadline_ms * 1000 } else { self.deadline_ms }
    }
}

impl<V> RankedRegister<Until<V>> {
    /// Returns the value, unless it has expired at `now_ms`, in milliseconds since the Unix epoch.
    #[must_use]
    pub fn at(&self, now_ms: u64) -> Option<&V> {
        self.get()?.at(now_ms)
    }

    /// Returns whether the register is empty or has expired at `now_ms`.
    #[must_use]
    #[doc(alias = "is_expired")]
    pub fn has_ended(&self, now_ms: u64) -> bool {
        self.at(now_ms).is_none()
    }
}

impl<V: Clone> RankedRegisterEditor<'_, Until<V>> {
    /// Returns a copy of the value, unless it has expired at `now_ms`. It includes the changes of this update.
    #[must_use]
    pub fn at(&self, now_ms: u64) -> Option<V> {
        self.get().filter(|until| until.at(now_ms).is_some()).map(|until| until.value)
    }

    /// Returns whether the register is empty or has expired at `now_ms`, including the changes of this update.
    #[must_use]
    #[doc(alias = "is_expired")]
    pub fn has_ended(&self, now_ms: u64) -> bool {
        self.at(now_ms).is_none()
    }
}

/// Converts a time in seconds, if `other` is a real time in milliseconds.
///
/// The conversion needs both times, because the clock of a test can start at zero and pass through all small numbers.
fn in_unit_of(time: u64, other: u64) -> u64 {
    if time < MAX_SECONDS && other >= MIN_REAL_MS { time * 1000 } else { time }
}
