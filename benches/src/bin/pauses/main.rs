//! Measures the longest hold of a document's lock by cause, and then the [waits] of a real node: `pauses [--keys 1000000]`.
//!
//! A node holds the lock for one call of its engine, so the first table has the CPU time of each call. Its timers run in virtual
//! time. Each scenario checks that its work has happened. To compare with the last release, copy this folder into it.

mod waits;

use std::error::Error;
use std::ops::Range;
use std::time::Duration;

use cpu_time::ThreadTime;
use crdt_core::codec::Wire;
use crdt_core::{GCounter, LwwMap, OrMap};
use crdt_sync::proto::{Batch, Config, Engine, Now, PeerId, Stored};

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;
type Counters = OrMap<(usize, String), GCounter>;
type Sessions = LwwMap<String, String>;

const WRITES_PER_UPDATE: usize = 100;
const REMOVALS_PER_UPDATE: usize = 1_000;
/// More than the default of `Config::walk_stash`.
const REMOVALS_IN_SNAPSHOT: usize = 20_000;
/// The limit for each wait, in virtual time.
const TIMEOUT: Duration = Duration::from_secs(3600);
const LINK: PeerId = PeerId(1);

fn main() -> Result {
    let keys = match &Vec::from_iter(std::env::args().skip(1))[..] {
        [] => 1_000_000,
        [option, keys] if option == "--keys" => keys.parse()?,
        _ => return Err("usage: pauses [--keys 1000000]".into()),
    };
    ensure(keys >= 2 * REMOVALS_IN_SNAPSHOT, "--keys takes at least 40000")?;
    println!("| cause, with {keys} keys | longest hold, ms | total, ms | calls |\n|---|---:|---:|---:|");
    counter_lifecycle(keys)?;
    snapshots(keys)?;
    nested_get(keys)?;
    state_transfer(keys, 0)?;
    state_transfer(keys, keys)?;
    println!();
    waits::run(keys)
}

/// The durations of the calls since the last report.
#[derive(Default)]
struct LockHoldStats {
    longest: Duration,
    total: Duration,
    calls: usize,
}

/// An engine with its clock.
struct TimedEngine<T: Wire> {
    engine: Engine<T>,
    now: Now,
    holds: LockHoldStats,
}

impl<T: Wire> TimedEngine<T> {
    fn new(number: u8, store: Option<&Stored>) -> Result<Self> {
        let mut config = Config::new("pauses");
        config.name = format!("node-{number}");
        let now = Now::default();
        let engine = match store {
            Some(store) => Engine::recover(config, [number; 32], now, store)?,
            None => Engine::new(config, [number; 32], now)?,
        };
        Ok(Self { engine, now, holds: LockHoldStats::default() })
    }

    fn call<R>(&mut self, call: impl FnOnce(&mut Engine<T>, Now) -> R) -> R {
        let started_at = ThreadTime::now();
        let result = call(&mut self.engine, self.now);
        let held = started_at.elapsed();
        self.holds.longest = self.holds.longest.max(held);
        self.holds.total += held;
        self.holds.calls += 1;
        result
    }

    /// Edits each key, with `per_update` keys in one update.
    fn edit(
        &mut self,
        keys: Range<usize>,
        per_update: usize,
        edit: impl Fn(&T::Editor<'_>, usize),
    ) -> Result {
        for first in keys.clone().step_by(per_update) {
            self.call(|engine, now| {
                engine.update(now, |editor| {
                    for key in first..keys.end.min(first + per_update) {
                        edit(&editor, key);
                    }
                })
            })?;
        }
        Ok(())
    }

    fn tick(&mut self) -> Result {
        self.now = self.now.after(Duration::from_millis(20));
        if self.engine.poll_timeout().is_some_and(|due| due <= self.now.mono) {
            self.call(Engine::handle_timeout);
        }
        ensure(self.now.mono < TIMEOUT, "the scenario did not end within an hour of virtual time")
    }

    /// Commits all batches to a store that discards them. Returns whether they have completed a snapshot.
    fn persist(&mut self) -> bool {
        let mut has_completed = false;
        while let Some(mut batch) = self.call(|engine, _| engine.poll_persist()) {
            while self.call(|engine, _| engine.extend_persist(&mut batch)) {}
            has_completed |= completes_snapshot(&batch);
            self.call(Engine::persisted);
        }
        has_completed
    }

    fn send_to(&mut self, other: &mut Self) -> Result {
        while let Some(frame) = self.call(|engine, now| engine.poll_transmit(LINK, 64 << 10, now)) {
            other.call(|engine, now| engine.handle_frame(LINK, &frame, now))?;
        }
        if let Some(datagram) = self.call(|engine, now| engine.poll_datagram(LINK, now)) {
            other.call(|engine, now| engine.handle_datagram(LINK, &datagram, now))?;
        }
        Ok(())
    }

    fn report(&mut self, cause: &str) {
        let LockHoldStats { longest, total, calls } = std::mem::take(&mut self.holds);
        let [longest, total] = [longest, total].map(|time| time.as_secs_f64() * 1e3);
        println!("| {cause} | {longest:.2} | {total:.1} | {calls} |");
    }
}

/// Returns the counters of a rate limit. Half of them belong to minute 0, and half to minute 1.
fn counters(keys: usize) -> Result<TimedEngine<Counters>> {
    let mut node = TimedEngine::<Counters>::new(1, None)?;
    node.edit(0..keys, WRITES_PER_UPDATE, |map, key| map.entry(&(2 * key / keys, client(key))).add(1))?;
    Ok(node)
}

fn counter_lifecycle(keys: usize) -> Result {
    let mut node = counters(keys)?;
    node.report("table growth: insert all counters, 100 in each update");
    while node.now.mono < Duration::from_secs(120) {
        node.tick()?;
    }
    node.report("idle search for tombstones, two minutes");

    let expired =
        node.call(|engine, _| Vec::from_iter(engine.doc().keys().filter(|key| key.0 == 0).cloned()));
    node.report("expiry: find half of the keys in one read");
    node.edit(0..expired.len(), REMOVALS_PER_UPDATE, |map, index| _ = map.remove(&expired[index]))?;
    node.report("expiry: remove them, 1,000 in each update");
    ensure(node.engine.doc().live_len() == keys, "the expiry has left no tombstones")?;
    while node.engine.doc().live_len() > keys - expired.len() {
        node.tick()?;
    }
    node.report("garbage collection of these counters");
    Ok(())
}

fn snapshots(keys: usize) -> Result {
    let mut node = TimedEngine::<Sessions>::new(1, Some(&Stored::default()))?;
    for first in (0..keys).step_by(WRITES_PER_UPDATE) {
        write_sessions(&mut node, first..keys.min(first + WRITES_PER_UPDATE))?;
        node.persist();
    }
    let kept = keys / 5;
    let removed_first = keys - REMOVALS_IN_SNAPSHOT;
    let is_complete = begin_snapshot(&mut node, kept)?;
    ensure(!is_complete, "the snapshot ended before the removals")?;
    node.edit(removed_first..keys, REMOVALS_PER_UPDATE, |map, key| _ = map.remove(&client(key)))?;
    node.call(Engine::persisted);
    ensure(node.persist(), "the snapshot did not end")?;
    node.report("snapshot, with 20,000 removals during its first commit");

    // No timer runs, so the tombstones stay, as they do while a member is unreachable.
    node.edit(kept..removed_first, REMOVALS_PER_UPDATE, |map, key| _ = map.remove(&client(key)))?;
    node.persist();
    let is_complete = begin_snapshot(&mut node, kept)?;
    node.call(Engine::persisted);
    ensure(is_complete || node.persist(), "the snapshot did not end")?;
    node.report("snapshot with 80 % tombstones");
    Ok(())
}

/// Overwrites the first keys until the first batch of a snapshot is in flight. Returns whether that batch is also the last.
fn begin_snapshot(node: &mut TimedEngine<Sessions>, keys: usize) -> Result<bool> {
    for first in (0..keys).step_by(WRITES_PER_UPDATE).cycle().take(keys) {
        write_sessions(node, first..keys.min(first + WRITES_PER_UPDATE))?;
        node.holds = LockHoldStats::default();
        while let Some(batch) = node.call(|engine, _| engine.poll_persist()) {
            if batch.snapshot.is_some() {
                return Ok(completes_snapshot(&batch));
            }
            node.call(Engine::persisted);
        }
    }
    Err("no snapshot has begun".into())
}

fn write_sessions(node: &mut TimedEngine<Sessions>, keys: Range<usize>) -> Result {
    node.edit(keys, WRITES_PER_UPDATE, |map, key| {
        map.insert(client(key), format!("user={key};role=member;lang=en;theme=dark;region=eu-1"));
    })
}

fn nested_get(keys: usize) -> Result {
    let mut node = TimedEngine::<OrMap<u8, OrMap<String, GCounter>>>::new(1, None)?;
    node.edit(0..keys, WRITES_PER_UPDATE, |tenants, key| tenants.entry(&0).entry(&client(key)).add(1))?;
    node.holds = LockHoldStats::default();
    node.edit(0..10, 1, |tenants, key| {
        if let Some(clients) = tenants.get(&0) {
            clients.entry(&client(key)).add(1);
        }
    })?;
    ensure(node.engine.doc()[&0][&client(0)].value() == 2, "the nested map was not found")?;
    node.report("`get` of a nested map inside an update");
    Ok(())
}

/// The receiver has `own_keys` other counters before the transfer.
fn state_transfer(keys: usize, own_keys: usize) -> Result {
    let mut donor = counters(keys)?;
    let mut receiver = TimedEngine::<Counters>::new(2, None)?;
    receiver.edit(0..own_keys, WRITES_PER_UPDATE, |map, key| map.entry(&(2, client(key))).add(1))?;
    donor.holds = LockHoldStats::default();
    receiver.holds = LockHoldStats::default();
    donor.call(|engine, now| engine.connected(LINK, "node-2", now));
    receiver.call(|engine, now| engine.connected(LINK, "node-1", now));
    while receiver.engine.vector() != donor.engine.vector() {
        donor.send_to(&mut receiver)?;
        receiver.send_to(&mut donor)?;
        donor.tick()?;
        receiver.tick()?;
    }
    let has_transferred = receiver.engine.status().counters.walks_in_complete == 1;
    ensure(receiver.engine.doc().len() == keys + own_keys, "the receiver lacks keys")?;
    if own_keys == 0 {
        ensure(has_transferred, "the join used no state transfer")?;
        donor.report("state transfer: donor");
        receiver.report("state transfer: empty receiver");
    } else if has_transferred {
        receiver.report("state transfer: receiver with as many other keys");
    } else {
        receiver.report("replay of the log: receiver with as many other keys");
    }
    Ok(())
}

fn completes_snapshot(batch: &Batch) -> bool {
    batch.snapshot.as_ref().is_some_and(|snapshot| snapshot.keep_from.is_some())
}

fn client(key: usize) -> String {
    format!("client-{key}")
}

fn ensure(holds: bool, error: &str) -> Result {
    if holds { Ok(()) } else { Err(error.into()) }
}
