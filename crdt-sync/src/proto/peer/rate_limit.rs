//! Limits the rate of redundant traffic.

use std::time::Duration;

use crate::proto::config::Config;
use crate::proto::token_bucket::TokenBucket;

/// A leaky bucket for the redundant traffic of one connection.
///
/// New updates and the chunks of a state transfer do not count. Honest peers send them as fast as possible, and other
/// frames rarely. If a peer fills the bucket, this node reads from it more slowly. If the bucket stays full, this node
/// rejects the peer.
#[derive(Debug, Default)]
pub(in crate::proto) struct Meter {
    bucket: TokenBucket,
    /// The time since when the bucket has been full. A half empty bucket clears it.
    full_since: Option<Duration>,
}

/// The time that a full bucket takes to empty. A burst of frames must fit after a pause of this node or of
/// the network.
const DEPTH: Duration = Duration::from_secs(1);
/// This many bytes count as one more frame.
const BYTES_PER_FRAME: usize = 4096;

impl Meter {
    /// Counts a frame. Returns whether the bucket has been full for too long.
    pub(in crate::proto) fn count(&mut self, bytes: usize, now: Duration, config: &Config) -> bool {
        if self.bucket.debt(now) <= DEPTH / 2 {
            self.full_since = None;
        }
        let frames = u32::try_from(1 + bytes / BYTES_PER_FRAME).unwrap_or(u32::MAX);
        let cost = Duration::from_secs(1) / config.max_chatter * frames;
        self.bucket.charge(cost, now);
        if self.pause(now).is_none() {
            return false;
        }
        let since = *self.full_since.get_or_insert(now);
        now >= since.saturating_add(config.chatter_patience)
    }

    /// Returns how long to stop reading from the peer, or `None` if the bucket has capacity.
    pub(in crate::proto) fn pause(&self, now: Duration) -> Option<Duration> {
        self.bucket.debt(now).checked_sub(DEPTH).filter(|pause| !pause.is_zero())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn config() -> Config {
        let mut config = Config::new("c");
        (config.max_chatter, config.chatter_patience) = (100, 5 * SECOND);
        config
    }

    #[test]
    fn a_burst_fits_and_further_frames_wait() {
        let (mut meter, config) = (Meter::default(), config());
        for _ in 0..100 {
            assert!(!meter.count(10, SECOND, &config));
        }
        assert_eq!(meter.pause(SECOND), None);
        assert!(!meter.count(10, SECOND, &config));
        assert_eq!(meter.pause(SECOND), Some(SECOND / 100));
        assert!(!meter.count(9 * BYTES_PER_FRAME, SECOND, &config), "ten more");
        assert_eq!(meter.pause(SECOND), Some(SECOND / 100 * 11));
        assert_eq!(meter.pause(2 * SECOND), None);
    }

    #[test]
    fn a_peer_that_keeps_flooding_is_refused_and_one_that_pauses_is_not() {
        let (mut meter, config, mut now) = (Meter::default(), config(), SECOND);
        let mut flood = |now: &mut Duration, frames: u32| {
            for _ in 0..frames {
                *now += meter.pause(*now).unwrap_or_default();
                if meter.count(10, *now, &config) {
                    return true;
                }
            }
            false
        };
        assert!(!flood(&mut now, 590), "the depth, and almost five seconds");
        now += SECOND * 3 / 5;
        assert!(!flood(&mut now, 540), "half empty: it begins anew");
        assert!(flood(&mut now, 60));
        assert!((7..=13).contains(&now.as_secs()), "{now:?}");
    }
}
