//! Hybrid logical clocks (HLC), whose timestamps follow physical time and never decrease.
//!
//! A wall clock alone cannot order writes, because it can stall, step back, or lag behind that of another machine. An
//! [`Hlc`] therefore uses the physical time only if that is ahead of its last [`Stamp`], and otherwise increments that
//! timestamp. Each new timestamp is thus larger than all that the clock has returned or observed, up to [`Stamp::MAX`].
//!
//! The physical time is an argument (I11). All arithmetic saturates, because a peer can send any timestamp.

use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

/// The number of low bits of a timestamp that count the events within one millisecond.
const COUNTER_BITS: u32 = 16;
const COUNTER_MASK: u64 = (1 << COUNTER_BITS) - 1;
/// The largest time that fits into the other 48 bits.
const MAX_MILLIS: u64 = u64::MAX >> COUNTER_BITS;

/// A hybrid logical timestamp: milliseconds since the Unix epoch, and a counter within the millisecond.
///
/// The 48 bits of milliseconds last until the year 10889. The 16-bit counter carries into them: after 65,536 timestamps
/// in one millisecond, the next one uses the next millisecond. Timestamps only order last-write-wins entries. Dots
/// track causality. (Kulkarni et al. 2014.)
///
/// ```
/// use crdt_core::clock::Stamp;
///
/// let stamp = Stamp::from_millis(1_700_000_000_000);
/// assert_eq!(stamp.millis(), 1_700_000_000_000);
/// assert!(stamp.next() > stamp);
/// assert_eq!(Stamp::MAX.next(), Stamp::MAX);
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
#[doc(alias = "timestamp")]
pub struct Stamp(u64);

impl Stamp {
    /// The largest timestamp. Its successor is itself.
    pub const MAX: Self = Self(u64::MAX);

    /// Returns the first timestamp of a millisecond since the Unix epoch. Saturates to [`Stamp::MAX`] at 2⁴⁸
    /// milliseconds.
    #[must_use]
    pub const fn from_millis(millis: u64) -> Self {
        // The shift would drop the high bits of a larger time, and so turn it into an early one.
        if millis > MAX_MILLIS {
            return Self::MAX;
        }
        Self(millis << COUNTER_BITS)
    }

    /// Returns the milliseconds since the Unix epoch.
    #[must_use]
    pub const fn millis(self) -> u64 {
        self.0 >> COUNTER_BITS
    }

    /// Returns the next timestamp, saturating at [`Stamp::MAX`].
    #[must_use]
    pub const fn next(self) -> Self {
        // A full counter carries into the milliseconds. A wrap to zero would make a new write lose against
        // all others.
        Self(self.0.saturating_add(1))
    }

    /// Returns the first timestamp of the millisecond that is `duration` later, saturating at [`Stamp::MAX`].
    #[must_use]
    pub fn after(self, duration: Duration) -> Self {
        let millis = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        Self::from_millis(self.millis().saturating_add(millis))
    }

    /// Creates a timestamp from 64 bits: 48 bits of milliseconds, then 16 bits of counter.
    #[must_use]
    pub const fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    /// Returns the timestamp as a 64-bit integer with the same ordering.
    #[must_use]
    pub const fn to_bits(self) -> u64 {
        self.0
    }
}

/// A time before 1970 becomes the first timestamp.
#[cfg(feature = "std")]
impl From<std::time::SystemTime> for Stamp {
    fn from(time: std::time::SystemTime) -> Self {
        Self::default().after(time.duration_since(std::time::UNIX_EPOCH).unwrap_or_default())
    }
}

/// Prints the milliseconds and the counter, as in `1700000000000ms+2`.
impl fmt::Debug for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}ms+{}", self.millis(), self.0 & COUNTER_MASK)
    }
}

/// The state of a hybrid logical clock: the largest timestamp that it returned or observed.
///
/// ```
/// use crdt_core::clock::{Hlc, Stamp};
///
/// let mut clock = Hlc::default();
/// let first = clock.tick(1_000);
/// let second = clock.tick(400); // physical time stepped back
/// assert!(second > first);
/// clock.observe(Stamp::from_millis(5_000));
/// assert!(clock.tick(1_001) > Stamp::from_millis(5_000));
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hlc {
    last: Stamp,
}

impl Hlc {
    /// Returns a timestamp for an event at physical time `now_millis`. It is larger than all earlier timestamps, up to
    /// [`Stamp::MAX`]. At that value the clock stops, and only dots break ties.
    pub fn tick(&mut self, now_millis: u64) -> Stamp {
        let physical = Stamp::from_millis(now_millis);
        // Usually the physical time is ahead, and the counter restarts at zero. If that time has stalled or stepped
        // back, or an observed timestamp is ahead of it, incrementing the last timestamp preserves monotonicity.
        let stamp = self.last.next().max(physical);
        debug_assert!(stamp > self.last || stamp == Stamp::MAX, "stamps increase until the clock stops");
        self.last = stamp;
        stamp
    }

    /// Advances the clock, so that later timestamps are larger than `stamp`.
    pub fn observe(&mut self, stamp: Stamp) {
        // Timestamps arrive in any order, and an old one must not set the clock back.
        self.last = self.last.max(stamp);
    }

    /// Returns the largest timestamp that the clock returned or observed.
    #[must_use]
    pub const fn last(&self) -> Stamp {
        self.last
    }
}

/// A source of physical time. The crate reads a clock only on request.
///
/// ```
/// use crdt_core::{Replica, ReplicaId, clock::Clock};
///
/// /// A clock for tests: it stands still until it is told otherwise.
/// struct Frozen(u64);
///
/// impl Clock for Frozen {
///     fn now_millis(&mut self) -> u64 {
///         self.0
///     }
/// }
///
/// let me = Replica::with_clock(ReplicaId::from_u128(1), Frozen(1_700_000_000_000));
/// assert_eq!(me.id(), ReplicaId::from_u128(1));
/// ```
pub trait Clock {
    /// Returns the milliseconds since the Unix epoch. The result may jump in both directions: see
    /// [`Replica::with_clock`](crate::Replica::with_clock) for the effect on timestamps.
    fn now_millis(&mut self) -> u64;
}

/// The operating system's wall clock, or the browser's with the feature `browser`.
#[cfg(feature = "std")]
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

#[cfg(all(feature = "browser", target_arch = "wasm32", target_os = "unknown"))]
impl Clock for SystemClock {
    fn now_millis(&mut self) -> u64 {
        // `SystemTime::now` panics in a browser.
        js_sys::Date::now() as u64
    }
}

#[cfg(all(feature = "std", not(all(feature = "browser", target_arch = "wasm32", target_os = "unknown"))))]
impl Clock for SystemClock {
    #[expect(
        clippy::disallowed_methods,
        reason = "the one place in the crate that reads a clock, on request"
    )]
    fn now_millis(&mut self) -> u64 {
        match std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH) {
            Ok(since_epoch) => u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX),
            // The clock is set to a time before 1970. Writes must go on, and the counter alone orders them.
            Err(_) => 0,
        }
    }
}
