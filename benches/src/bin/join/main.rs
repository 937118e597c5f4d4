//! Measures a state transfer at its receiver: the time, the peak memory, and the longest wait of a local write.
//!
//! `cargo run --release -p crdt-benches --bin join -- KEYS [OWN_KEYS]`
//!
//! The donor has `KEYS` entries of 100 bytes. The receiver is a second process, over QUIC on loopback. Before the transfer,
//! both share `OWN_KEYS` further entries. Two threads of the receiver write once a millisecond: one to the arriving document, and one
//! to another document. Memory and CPU time come from `/proc`, so the program needs Linux.

use std::error::Error;
use std::ops::Range;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crdt_core::codec::InitialError;
use crdt_core::{Delta, LwwMap};
use crdt_sync::{Config, Identity, Node};
use tokio::task::{JoinHandle, spawn_blocking};

type Map = LwwMap<u64, String>;
type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

const TIMEOUT: Duration = Duration::from_secs(120);
const INTERVAL: Duration = Duration::from_millis(1);

fn main() -> Outcome {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [keys] => runtime.block_on(run_donor(keys.parse()?, 0)),
        [keys, own] => runtime.block_on(run_donor(keys.parse()?, own.parse()?)),
        [keys, own, secret, donor] => {
            runtime.block_on(run_receiver(keys.parse()?, own.parse()?, secret, donor))
        }
        _ => Err("usage: join KEYS [OWN_KEYS]".into()),
    }
}

/// Starts a node with these keys as initial content, which has the same dots on both nodes.
async fn start(name: &str, secret: &str, shared: Range<u64>) -> Outcome<Node<Map>> {
    let mut config = Config::new("join");
    // The log is too short for the receiver.
    config.log_bytes = 1 << 20;
    let node = Node::<Map>::builder()
        .listen(([127, 0, 0, 1], 0).into())
        .config(config)
        .identity(Identity::from_secret("join", name, secret)?)
        .start()
        .await?;
    node.import(Delta::<Map>::initial(|map| {
        for key in shared.clone() {
            map.insert(key, value(key));
        }
        Ok::<_, InitialError>(())
    })?)?;
    Ok(node)
}

fn value(key: u64) -> String {
    format!("{key:092}")
}

async fn run_donor(keys: u64, shared_keys: u64) -> Outcome {
    let secret = Identity::new_secret();
    let node = start("donor", &secret, keys..keys + shared_keys).await?;
    for key in 0..keys {
        node.update(|map| map.insert(key, value(key)))?;
    }
    let mut receiver = Command::new(std::env::current_exe()?);
    receiver.args([keys.to_string(), shared_keys.to_string(), secret, node.local_addr().to_string()]);
    let status = spawn_blocking(move || receiver.status()).await??;
    if status.success() { Ok(()) } else { Err("the receiver failed".into()) }
}

async fn run_receiver(keys: u64, shared_keys: u64, secret: &str, donor: &str) -> Outcome {
    let node = start("receiver", secret, keys..keys + shared_keys).await?;
    let is_over = Arc::new(AtomicBool::new(false));
    let same = keep_writing(node.clone(), is_over.clone());
    let other = keep_writing(node.host().open::<Map>("other").await?, is_over.clone());
    let cpu_before = cpu_time()?;
    let started_at = Instant::now();
    node.add_peer(donor.parse::<std::net::SocketAddr>()?)?;
    while node.status()?.engine.counters.walks_in_complete == 0 {
        if started_at.elapsed() > TIMEOUT {
            return Err("no state transfer has ended; use at least 20,000 keys".into());
        }
        tokio::time::sleep(INTERVAL).await;
    }
    let time = started_at.elapsed();
    let cpu = cpu_time()?.saturating_sub(cpu_before);
    is_over.store(true, Ordering::Relaxed);
    let same = same.await??;
    let other = other.await??;
    if !node.read(|map| (0..keys + shared_keys).all(|key| map.get(&key) == Some(&value(key))))? {
        return Err("the receiver lacks a value".into());
    }
    let status = std::fs::read_to_string("/proc/self/status")?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).ok_or("no peak memory")?.trim();
    println!(
        "time {time:.1?}, processor {cpu:.1?}, peak {peak}, longest write {same:.1?}, to another document {other:.1?}"
    );
    Ok(())
}

/// Writes repeatedly until `is_over` is set or the timeout expires. Returns the highest write latency.
fn keep_writing(node: Node<Map>, is_over: Arc<AtomicBool>) -> JoinHandle<Outcome<Duration>> {
    spawn_blocking(move || {
        let mut longest = Duration::ZERO;
        let started_at = Instant::now();
        while !is_over.load(Ordering::Relaxed) && started_at.elapsed() < TIMEOUT {
            let called = Instant::now();
            node.update(|map| map.insert(u64::MAX, String::new()))?;
            longest = longest.max(called.elapsed());
            std::thread::sleep(INTERVAL);
        }
        Ok(longest)
    })
}

/// Returns the total CPU time of the threads of this process.
fn cpu_time() -> Outcome<Duration> {
    let mut sum = Duration::ZERO;
    for thread in std::fs::read_dir("/proc/self/task")? {
        let stats = std::fs::read_to_string(thread?.path().join("schedstat"))?;
        sum += Duration::from_nanos(stats.split(' ').next().unwrap_or_default().parse()?);
    }
    Ok(sum)
}
