//! Values with an expiry time (TTL).

use serde::{Deserialize, Serialize};

use super::{Ranked, RankedRegister, RankedRegisterEditor};

/// A value with an expiry time (its *deadline*), for sessions, offers and reservations. Keep it in a
/// [`RankedRegister`].
///
/// The expiry time is part of the value, so an expired value never reappears, even from a replica that was unreachable.
/// Among concurrent writes, the later expiry time wins. A program deletes expired values with an ordinary removal. A
/// removal affects only values that the writer has seen, so a concurrent extension survives.
///
/// Allow for clock skew: wait for a minute after the expiry before you remove a value, so that a replica whose clock is
/// behind does not lose it early.
///
/// ```
/// use crdt_core::{Doc, OrMap, RankedRegister, Replica, Until};
///
/// let mut me = Replica::random();
/// let mut sessions = Doc::<OrMap<String, RankedRegister<Until<String>>>>::default();
/// let _ = sessions.update(&mut me, |all| all.entry("s1").set(Until::new(60_000, "ann".to_owned())));
/// let session = sessions.get("s1").expect("it is in the map");
/// assert_eq!(session.at(59_999).map(String::as_str), Some("ann"));
/// assert_eq!(session.at(60_000), None);
///
/// let a_minute_later = 120_000;
/// let _ = sessions.update(&mut me, |all| all.retain(|_, session| !session.has_ended(a_minute_later - 60_000)));
/// assert!(sessions.is_empty());
/// ```
#[doc(alias("TTL", "expiry", "lease"))]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Until<V> {
    /// The expiry time, in milliseconds since the Unix epoch.
    pub deadline_ms: u64,
    /// The value.
    pub value: V,
}

impl<V> Until<V> {
    /// Creates a value that expires at this time, in milliseconds since the Unix epoch.
    #[must_use]
    pub const fn new(deadline_ms: u64, value: V) -> Self {
        Self { deadline_ms, value }
    }

    /// Returns the value, unless it has expired at `now_ms`.
    #[must_use]
    pub fn at(&self, now_ms: u64) -> Option<&V> {
        (now_ms < self.deadline_ms).then_some(&self.value)
    }
}

/// The later expiry time wins.
impl<V> Ranked for Until<V> {
    type Rank = u64;

    fn rank(&self) -> u64 {
        self.deadline_ms
    }
}

impl<V> RankedRegister<Until<V>> {
    /// Returns the value, unless it has expired at `now_ms`, in milliseconds since the Unix epoch.
    #[must_use]
    pub fn at(&self, now_ms: u64) -> Option<&V> {
        self.get()?.at(now_ms)
    }

    /// Returns whether the register is empty or has expired at `now_ms`. A program can then remove it.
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
