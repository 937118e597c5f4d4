//! Three engines without stores in virtual time, with the CPU time of each call. All pairs are linked, without latency or loss.

use std::time::Duration;

use cpu_time::ThreadTime;
use crdt_sync::proto::{Config, Engine, Now, PeerId};

use crate::Result;
use crate::maps::Logins;

pub(crate) const NODES: usize = 3;
const FRAME_BYTES: usize = 64 << 10;
const START: Now = Now { mono: Duration::ZERO, wall_ms: 1_800_000_000_000 };

/// The CPU time of some calls. A node holds its lock for one call.
#[derive(Clone, Copy, Default)]
pub(crate) struct Holds {
    pub(crate) longest: Duration,
    pub(crate) total: Duration,
}

pub(crate) struct Mesh<T: Logins> {
    /// The position of an engine is also its [`PeerId`] on the others.
    pub(crate) engines: Vec<Engine<T>>,
    pub(crate) now: Now,
    /// The writes, and their merges on the other nodes.
    pub(crate) writes: Holds,
    /// All timers, and the frames that they cause. That includes each search, round and collection.
    pub(crate) collection: Holds,
}

impl Holds {
    fn time<R>(&mut self, call: impl FnOnce() -> R) -> R {
        let started_at = ThreadTime::now();
        let result = call();
        let held = started_at.elapsed();
        self.longest = self.longest.max(held);
        self.total += held;
        result
    }
}

impl<T: Logins> Mesh<T> {
    pub(crate) fn new() -> Result<Self> {
        let name = |number: usize| format!("node-{number}");
        let mut engines = Vec::new();
        for number in 0..NODES {
            let mut config = Config::new("expiry");
            config.name = name(number);
            let mut engine = Engine::new(config, [number as u8; 32], START)?;
            for other in (0..NODES).filter(|other| *other != number) {
                engine.connected(PeerId(other as u64), &name(other), START);
            }
            engines.push(engine);
        }
        deliver(&mut engines, START, &mut Holds::default())?;
        Ok(Self { engines, now: START, writes: Holds::default(), collection: Holds::default() })
    }

    pub(crate) fn log_in(&mut self, node: usize, key: String, value: String, ttl: Duration) -> Result {
        let (engine, now) = (&mut self.engines[node], self.now);
        self.writes.time(|| engine.update(now, |logins| T::log_in(&logins, key, value, ttl)))?;
        Ok(())
    }

    /// Delivers the writes, advances the clock, and runs the timers that are due.
    pub(crate) fn tick(&mut self, step: Duration) -> Result {
        deliver(&mut self.engines, self.now, &mut self.writes)?;
        self.now = self.now.after(step);
        for engine in &mut self.engines {
            if engine.poll_timeout().is_some_and(|due| due <= self.now.mono) {
                self.collection.time(|| engine.handle_timeout(self.now));
            }
            while engine.poll_event().is_some() {}
        }
        deliver(&mut self.engines, self.now, &mut self.collection)
    }
}

/// Delivers frames until no engine has any.
fn deliver<T: Logins>(engines: &mut [Engine<T>], now: Now, holds: &mut Holds) -> Result {
    let mut has_sent = true;
    while std::mem::take(&mut has_sent) {
        for from in 0..NODES {
            let sender = PeerId(from as u64);
            for receiver in engines[from].ready(now) {
                let to = receiver.0 as usize;
                while let Some(frame) = holds.time(|| engines[from].poll_transmit(receiver, FRAME_BYTES, now))
                {
                    holds.time(|| engines[to].handle_frame(sender, &frame, now))?;
                    has_sent = true;
                }
                if let Some(datagram) = engines[from].poll_datagram(receiver, now) {
                    engines[to].handle_datagram(sender, &datagram, now)?;
                    has_sent = true;
                }
            }
        }
    }
    Ok(())
}
