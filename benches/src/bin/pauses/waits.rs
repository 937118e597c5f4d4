//! Measures how long a reader and a writer of a real node wait, while something else happens to its document.
//!
//! Both call the node every 100 µs, on their own threads. The times are wall times, so they need an idle machine with more
//! cores than busy threads. The baseline does the same writes to a `RwLock<HashMap>`.

use std::collections::HashMap;
use std::ops::Range;
use std::path::Path;
use std::sync::RwLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crdt_sync::store::RedbStore;
use crdt_sync::{Identity, Node};
use tokio::runtime::Runtime;

use crate::{Result, Sessions, WRITES_PER_UPDATE, client, ensure};

const PROBE_INTERVAL: Duration = Duration::from_micros(100);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(900);
const PROBE_KEY: &str = "probe";

/// A map that the probes and the scenarios can use.
trait Subject: Sync {
    fn contains(&self, key: &str) -> Result<bool>;
    /// Inserts or removes the keys under one lock.
    fn write(&self, keys: Vec<String>, value: Option<&str>) -> Result;

    fn write_all(&self, keys: Range<usize>, value: Option<&str>) -> Result {
        for first in keys.clone().step_by(WRITES_PER_UPDATE) {
            self.write((first..keys.end.min(first + WRITES_PER_UPDATE)).map(client).collect(), value)?;
        }
        Ok(())
    }
}

impl Subject for Node<Sessions> {
    fn contains(&self, key: &str) -> Result<bool> {
        Ok(self.read(|map| map.contains_key(key))?)
    }

    fn write(&self, keys: Vec<String>, value: Option<&str>) -> Result {
        self.update(|map| {
            for key in keys {
                match value {
                    Some(value) => map.insert(key, value.to_owned()),
                    None => _ = map.remove(&key),
                }
            }
        })?;
        Ok(())
    }
}

impl Subject for RwLock<HashMap<String, String>> {
    fn contains(&self, key: &str) -> Result<bool> {
        Ok(self.read().map_err(|error| error.to_string())?.contains_key(key))
    }

    fn write(&self, keys: Vec<String>, value: Option<&str>) -> Result {
        let mut map = self.write().map_err(|error| error.to_string())?;
        for key in keys {
            match value {
                Some(value) => map.insert(key, value.to_owned()),
                None => map.remove(&key),
            };
        }
        Ok(())
    }
}

pub(crate) fn run(keys: usize) -> Result {
    println!("| waits in ms, with {keys} keys | read, p99.9 | longest | write, p99.9 | longest |");
    println!("|---|---:|---:|---:|---:|");
    let plain = RwLock::new(HashMap::new());
    measure("`RwLock<HashMap>` grows", &plain, || plain.write_all(0..keys, Some("member")))?;
    measure("`RwLock<HashMap>` loses 90 % of its keys", &plain, || plain.write_all(keys / 10..keys, None))?;

    let folder = std::env::temp_dir().join(format!("crdt-pauses-{}", std::process::id()));
    std::fs::create_dir(&folder)?;
    let result = run_nodes(keys, &folder);
    std::fs::remove_dir_all(&folder)?;
    result
}

fn run_nodes(keys: usize, folder: &Path) -> Result {
    let runtime = Runtime::new()?;
    let secret = Identity::new_secret();
    let builder = |name| {
        let identity = Identity::from_secret("pauses", name, &secret);
        identity
            .map(|identity| Node::<Sessions>::builder().listen(([127, 0, 0, 1], 0).into()).identity(identity))
    };
    // The member with the lowest name collects the garbage.
    let first = runtime.block_on(builder("a")?.store(RedbStore::open(folder.join("a.redb"))?).start())?;
    measure("the map grows", &first, || first.write_all(0..keys, Some("member")))?;
    measure("a backup runs", &first, || Ok(runtime.block_on(first.back_up(folder.join("backup.redb")))?))?;

    let second = runtime.block_on(builder("b")?.start())?;
    measure("the node joins", &second, || {
        second.add_peer(first.local_addr())?;
        wait_until(|| second.contains(&client(keys - 1)))
    })?;
    measure("a peer streams writes", &second, || {
        first.write_all(keys..keys + keys / 2, Some("guest"))?;
        wait_until(|| second.contains(&client(keys + keys / 2 - 1)))
    })?;
    measure("the map loses 90 % of its keys", &first, || {
        first.write_all(keys * 3 / 20..keys + keys / 2, None)
    })?;
    measure("garbage is collected", &first, || {
        wait_until(|| Ok(first.read(|map| map.live_len())? < keys / 5))
    })?;
    runtime.block_on(second.shutdown());
    runtime.block_on(first.shutdown());
    Ok(())
}

/// Runs a scenario beside a reader and a writer, and prints their waits.
fn measure(name: &str, subject: &dyn Subject, scenario: impl FnOnce() -> Result) -> Result {
    let is_over = AtomicBool::new(false);
    let (result, probes) = thread::scope(|scope| {
        let reader = scope.spawn(|| probe(&is_over, || subject.contains(PROBE_KEY).is_ok()));
        let writer =
            scope.spawn(|| probe(&is_over, || subject.write(vec![PROBE_KEY.into()], Some("")).is_ok()));
        let result = scenario();
        is_over.store(true, Ordering::Relaxed);
        (result, [reader, writer].map(|thread| thread.join().ok().flatten()))
    });
    result?;
    print!("| {name} |");
    for waits in probes {
        let [usual, longest] = waits.ok_or("a call of a probe failed")?.map(|wait| wait.as_secs_f64() * 1e3);
        print!(" {usual:.2} | {longest:.2} |");
    }
    println!();
    Ok(())
}

/// Repeats a call until the scenario is over. Returns its p99.9 and its longest time, or `None` if it fails.
fn probe(is_over: &AtomicBool, call: impl Fn() -> bool) -> Option<[Duration; 2]> {
    let mut waits = Vec::new();
    while waits.is_empty() || !is_over.load(Ordering::Relaxed) {
        let started_at = Instant::now();
        if !call() {
            return None;
        }
        waits.push(started_at.elapsed());
        thread::sleep(PROBE_INTERVAL);
    }
    waits.sort_unstable();
    Some([waits[waits.len() * 999 / 1_000], waits[waits.len() - 1]])
}

fn wait_until(condition: impl Fn() -> Result<bool>) -> Result {
    let started_at = Instant::now();
    while !condition()? {
        ensure(started_at.elapsed() < TIMEOUT, "the scenario did not end within 15 minutes")?;
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
