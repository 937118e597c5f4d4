//! The timer of anti-entropy: the periodic *exchange* of digests with a random peer.
//!
//! Push can lose an update without notice, and an exchange finds that loss. Losses happen while data changes, so the
//! interval is then short. Each exchange that finds equal states doubles it, which makes an idle cluster cheap.
//!
//! The interval has an upper limit, so the exchanges never stop. Convergence depends on that.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::ChaCha12Rng;

use crate::proto::config::Config;

/// The timer of the periodic exchange. The interval is short while data changes and long otherwise.
#[derive(Debug)]
pub(in crate::proto) struct Exchange {
    /// The mean time between two exchanges, from `exchange_every` up to `exchange_every_idle`.
    interval: Duration,
    /// The time of the next exchange.
    due: Duration,
}

impl Exchange {
    /// Starts with the short interval, because a new node has not compared its state with any peer.
    pub(in crate::proto) fn new(config: &Config, now: Duration, rng: &mut ChaCha12Rng) -> Self {
        let interval = config.exchange_every;
        Self { interval, due: now + jittered(interval, rng) }
    }

    /// Starts the next interval. Call it when the timer fires, even if there is no peer to ask.
    pub(in crate::proto) fn restart(&mut self, now: Duration, rng: &mut ChaCha12Rng) {
        self.due = now + jittered(self.interval, rng);
    }

    /// Doubles the interval, up to the idle one, after an exchange without differences. The running interval keeps its end.
    pub(in crate::proto) fn back_off(&mut self, config: &Config) {
        self.interval = (self.interval * 2).min(config.exchange_every_idle);
    }

    /// Returns to the short interval after new updates, a new link or a difference.
    pub(in crate::proto) fn reset_interval(&mut self, config: &Config, now: Duration, rng: &mut ChaCha12Rng) {
        // Most writes come here. If each drew a new time, the earliest draw would win, and shorten the interval further.
        if self.interval <= config.exchange_every {
            return;
        }
        self.interval = config.exchange_every;
        // The running interval ends sooner too. But a change must not postpone an exchange that is almost due.
        self.due = self.due.min(now + jittered(self.interval, rng));
    }

    /// Returns the time of the next exchange.
    pub(in crate::proto) fn due(&self) -> Duration {
        self.due
    }
}

/// Returns a random duration from half of the interval to one and a half of it, so that nodes do not
/// synchronise.
pub(in crate::proto) fn jittered(interval: Duration, rng: &mut ChaCha12Rng) -> Duration {
    let nanos = u64::try_from(interval.as_nanos()).unwrap_or(u64::MAX / 2);
    Duration::from_nanos(nanos / 2 + rng.random_range(0..=nanos))
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn the_interval_grows_while_nothing_changes_and_shrinks_at_once() {
        let config = Config::new("c");
        let mut rng = ChaCha12Rng::seed_from_u64(1);
        let mut exchange = Exchange::new(&config, Duration::ZERO, &mut rng);
        assert!((500..=1_500).contains(&exchange.due().as_millis()));
        for _ in 0..10 {
            exchange.back_off(&config);
        }
        let now = Duration::from_secs(100);
        exchange.restart(now, &mut rng);
        assert!((7_500..=22_500).contains(&(exchange.due() - now).as_millis()));
        exchange.reset_interval(&config, now, &mut rng);
        assert!((exchange.due() - now).as_millis() <= 1_500);
    }

    #[test]
    fn intervals_spread_over_half_to_one_and_a_half() {
        let mut rng = ChaCha12Rng::seed_from_u64(2);
        let demands: Vec<u128> =
            (0..1000).map(|_| jittered(Duration::from_secs(1), &mut rng).as_millis()).collect();
        assert!(demands.iter().all(|ms| (500..=1_500).contains(ms)));
        assert!(demands.iter().any(|ms| *ms < 600) && demands.iter().any(|ms| *ms > 1_400));
    }
}
