//! Measures the costs of both expiring maps with logins on three nodes: `expiry [--keys 200000] [--hours 72]`.
//!
//! Each login is one update, and lives for two minutes of virtual time. So 200,000 live logins mean 100,000 expiries a minute.
//! Each map runs with a tenth of the keys, and with all keys. An `ExpiringMap` then runs for `--hours` with 600 keys. Each run
//! checks the live keys of all nodes. The heap includes a node's log, and the expired keys that wait for their collection.

mod bulk;
mod maps;
mod mesh;

use std::error::Error;
use std::hint::black_box;
use std::time::Duration;

use cpu_time::ThreadTime;
use crdt_core::clock::Stamp;
use crdt_core::{Doc, LwwMap, Replica, ReplicaId};
use lexopt::{Arg, Parser, ValueExt};

use self::maps::{Logins, Merging, Plain};
use self::mesh::{Holds, Mesh, NODES};

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

const TTL: Duration = Duration::from_secs(120);
const TICK: Duration = Duration::from_millis(20);
const TICK_OF_LONG_RUN: Duration = Duration::from_millis(200);
/// The number of keys and the collections are steady after this time.
const WARM_UP: Duration = Duration::from_secs(200);
const MEASURED: Duration = Duration::from_secs(180);
const KEYS_OF_LONG_RUN: u64 = 600;
const KEY_BYTES: usize = 32;
const VALUE_BYTES: usize = 56;
/// The memory of one key and one value in any map.
const PAYLOAD_BYTES: usize = 2 * size_of::<String>() + KEY_BYTES + VALUE_BYTES;

fn main() -> Result {
    let (mut keys, mut hours) = (200_000, 72);
    let mut parser = Parser::from_env();
    while let Some(argument) = parser.next()? {
        match argument {
            Arg::Long("keys") => keys = parser.value()?.parse()?,
            Arg::Long("hours") => hours = parser.value()?.parse()?,
            _ => return Err("usage: expiry [--keys 200000] [--hours 72]".into()),
        }
    }
    ensure(keys >= 1_000, "--keys takes at least 1000")?;
    ensure(hours >= 1, "--hours takes at least 1")?;

    bulk::print(keys)?;
    print_costs::<Plain>(keys)?;
    print_costs::<Merging>(keys)?;

    println!("| hours with {KEYS_OF_LONG_RUN} live logins | peak heap per node, kB |\n|---:|---:|");
    let mut gateway = Gateway::<Merging>::new(KEYS_OF_LONG_RUN, TICK_OF_LONG_RUN)?;
    for part in 1..=6 {
        let heap = gateway.run(Duration::from_secs(3600) * hours / 6)?;
        println!("| {:.1} | {:.0} |", f64::from(hours * part) / 6.0, heap.peak / 1e3);
    }
    Ok(())
}

fn print_costs<T: Logins>(keys: u64) -> Result {
    let (few, all) = (measure_costs::<T>(keys / 10)?, measure_costs::<T>(keys)?);
    println!(
        "| `{}`, per node | {} live logins | {keys} | ratio |\n|---|---:|---:|---:|",
        T::NAME,
        keys / 10
    );
    for ((name, few), (_, all)) in few.into_iter().zip(all) {
        println!("| {name} | {few:.2} | {all:.2} | {:.1} |", all / few);
    }
    println!();
    Ok(())
}

/// The bytes of one node during a run.
struct Heap {
    mean: f64,
    peak: f64,
}

/// A cluster with a constant rate of logins.
struct Gateway<T: Logins> {
    mesh: Mesh<T>,
    live_keys: u64,
    /// The time of one tick. It must divide the TTL.
    step: Duration,
    /// The number of logins so far.
    logins: u64,
    /// The heap of all nodes.
    bytes: i64,
}

impl<T: Logins> Gateway<T> {
    fn new(live_keys: u64, step: Duration) -> Result<Self> {
        Ok(Self { mesh: Mesh::new()?, live_keys, step, logins: 0, bytes: 0 })
    }

    fn run(&mut self, duration: Duration) -> Result<Heap> {
        let ticks = duration.as_millis() / self.step.as_millis();
        let mut heap = Heap { mean: 0.0, peak: 0.0 };
        for _ in 0..ticks {
            let mut result = Ok(());
            let change = allocation_counter::measure(|| result = self.tick()).bytes_current;
            result?;
            self.bytes += change;
            let per_node = self.bytes as f64 / NODES as f64;
            heap.mean += per_node / ticks as f64;
            heap.peak = heap.peak.max(per_node);
        }
        self.check()?;
        Ok(heap)
    }

    fn tick(&mut self) -> Result {
        while self.logins < self.logins_until(self.mesh.now.mono) {
            self.mesh.log_in(self.logins as usize % NODES, key(self.logins), value(self.logins), TTL)?;
            self.logins += 1;
        }
        self.mesh.tick(self.step)
    }

    /// Returns the number of logins up to and including the tick at this time.
    fn logins_until(&self, time: Duration) -> u64 {
        self.live_keys * time.as_millis() as u64 / TTL.as_millis() as u64
    }

    fn first_live(&self) -> u64 {
        self.logins_until(self.mesh.now.mono.saturating_sub(TTL))
    }

    fn now(&self) -> Stamp {
        Stamp::from_millis(self.mesh.now.wall_ms)
    }

    fn check(&self) -> Result {
        let live = self.first_live()..self.logins;
        // A login is freed at most two minutes after its deadline.
        let first_stored = self.logins_until(self.mesh.now.mono.saturating_sub(2 * TTL));
        for engine in &self.mesh.engines {
            let (logins, now) = (engine.doc(), self.now());
            let is_right = |login| logins.login(now, &key(login)) == Some(&value(login));
            ensure(live.clone().all(is_right), "a login is missing")?;
            ensure(logins.count(now) as u64 == live.end - live.start, "an expired login is live")?;
            let max_entries = T::ENTRIES_PER_LOGIN * (live.end - first_stored);
            ensure(logins.live_len() as u64 <= max_entries, "a login is not freed")?;
        }
        Ok(())
    }

    /// Returns the nanoseconds of a `get` here, and in an `LwwMap` with the same live keys.
    fn time_gets(&self) -> Result<[f64; 2]> {
        let (mut plain, mut me) =
            (Doc::<LwwMap<String, String>>::new(), Replica::new(ReplicaId::from_u128(1)));
        let live = self.first_live()..self.logins;
        for login in live.clone() {
            let _ = plain.update(&mut me, |plain| plain.insert(key(login), value(login)));
        }
        let mut logins: Vec<u64> = live.collect();
        // The keys are scrambled numbers, so this is a random order.
        logins.sort_by_cached_key(|login| key(*login));
        let keys: Vec<String> = logins.into_iter().map(key).collect();

        let (logins, now) = (self.mesh.engines[0].doc(), self.now());
        let mut best = [f64::MAX; 2];
        for _ in 0..9 {
            best[0] = best[0].min(time_get(&keys, |key| logins.login(black_box(now), key))?);
            best[1] = best[1].min(time_get(&keys, |key| plain.get(key))?);
        }
        Ok(best)
    }
}

fn measure_costs<T: Logins>(keys: u64) -> Result<Vec<(&'static str, f64)>> {
    let mut gateway = Gateway::<T>::new(keys, TICK)?;
    gateway.run(WARM_UP)?;
    let first_hold = gateway.mesh.collection.longest;
    (gateway.mesh.writes, gateway.mesh.collection) = (Holds::default(), Holds::default());
    let heap = gateway.run(MEASURED)?;
    let [get, plain_get] = gateway.time_gets()?;

    let (mut alone, mut me) = (Doc::<T>::new(), Replica::new(ReplicaId::from_u128(1)));
    let map_alone = allocation_counter::measure(|| {
        for login in 0..keys {
            let _ = alone.update(&mut me, |logins| T::log_in(&logins, key(login), value(login), TTL));
        }
    });

    let Mesh { writes, collection, .. } = gateway.mesh;
    let millis = |time: Duration| time.as_secs_f64() * 1e3;
    let per_minute = |time: Duration| millis(time) / NODES as f64 / (MEASURED.as_secs_f64() / 60.0);
    let overhead = |bytes: f64| bytes / keys as f64 - PAYLOAD_BYTES as f64;
    Ok(vec![
        ("peak heap, MB", heap.peak / 1e6),
        (
            "bytes per login in the map alone, beyond its key and value",
            overhead(map_alone.bytes_current as f64),
        ),
        ("mean bytes per live login, beyond its key and value", overhead(heap.mean)),
        ("peak bytes per live login, beyond its key and value", overhead(heap.peak)),
        ("longest hold of the lock for collection, ms", millis(collection.longest.max(first_hold))),
        ("longest hold of the lock for a write, ms", millis(writes.longest)),
        ("CPU time for collection, ms per minute", per_minute(collection.total)),
        ("CPU time for writes, ms per minute", per_minute(writes.total)),
        ("`get`, ns", get),
        ("`get`, as a multiple of `LwwMap::get`", get / plain_get),
    ])
}

fn time_get<'a>(keys: &[String], get: impl Fn(&str) -> Option<&'a String>) -> Result<f64> {
    let started_at = ThreadTime::now();
    let bytes: usize = keys.iter().filter_map(|key| get(key)).map(String::len).sum();
    let elapsed = started_at.elapsed();
    ensure(bytes == keys.len() * VALUE_BYTES, "a `get` has missed its key")?;
    Ok(elapsed.as_secs_f64() * 1e9 / keys.len() as f64)
}

fn key(login: u64) -> String {
    format!("{:0KEY_BYTES$x}", u128::from(login).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835))
}

fn value(login: u64) -> String {
    format!("{login:0VALUE_BYTES$}")
}

fn ensure(holds: bool, error: &str) -> Result {
    if holds { Ok(()) } else { Err(error.into()) }
}
