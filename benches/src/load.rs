//! An open load, and its latencies. An open load does not wait for the system under test.

use std::error::Error;
use std::time::{Duration, Instant};

/// An error in a bench.
pub type Failure = Box<dyn Error + Send + Sync>;

/// The writes per second of an open load.
pub const RATE: u32 = 1_000;
/// The number of first writes that do not count, because they include handshakes and page faults.
pub const WARM_UP: usize = RATE as usize / 2;

/// Calls `at` with each number and its due time, as soon as it is due. Stops if `at` returns false.
pub fn open_loop(count: usize, mut at: impl FnMut(usize, Instant) -> bool) {
    let (start, step) = (Instant::now() + Duration::from_millis(10), Duration::from_secs(1) / RATE);
    for number in 0..count {
        let due = start + step * u32::try_from(number).expect("a bounded run");
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        if !at(number, due) {
            return;
        }
    }
}

/// Sorted latencies.
#[derive(Clone, Debug, Default)]
pub struct Latencies(Vec<Duration>);

impl Latencies {
    /// Returns the smallest latency that at least `part` of them do not exceed. The quantile of an
    /// empty list is zero.
    #[must_use]
    pub fn quantile(&self, part: f64) -> Duration {
        let rank = (self.0.len() as f64 * part).ceil() as usize;
        self.0.get(rank.saturating_sub(1)).copied().unwrap_or_default()
    }
}

impl FromIterator<Duration> for Latencies {
    fn from_iter<I: IntoIterator<Item = Duration>>(latencies: I) -> Self {
        let mut latencies: Vec<_> = latencies.into_iter().collect();
        latencies.sort_unstable();
        Self(latencies)
    }
}
