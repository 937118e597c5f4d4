//! Scenarios of simulated nodes and hosts.

use std::time::Duration;

use crdt_core::codec::Wire;
use crdt_core::{LwwMap, OrMap, PnCounter};
use crdt_sync::proto::GoneForGood;
use crdt_sync::sim::{Cluster, Hosts, HostsConfig, LinkSpeed, Links, SimConfig};

use crate::{Costs, Result, ensure};

const SECOND: Duration = Duration::from_secs(1);
/// The interval between writes, and between the checks of a wait.
const TICK: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(1_000);
const WRITES: usize = 300;
const VALUE_BYTES: usize = 500;
/// The approximate bandwidth that a node needs to receive all writes, in bit/s.
const WRITE_BANDWIDTH: u64 = 8 * (VALUE_BYTES as u64 + 250) * 1_000 / TICK.as_millis() as u64;
/// The member with the fault, if there is only one. Node 0 is the seed.
const FAULTY_NODE: usize = 1;

type Map = LwwMap<usize, String>;

pub(crate) fn steady_gossip(costs: &mut Costs, nodes: usize, seed: u64) -> Result {
    gossip(costs, config(nodes), seed, |_, _| {})
}

/// One member loses a connection twice a second.
pub(crate) fn flapping_member(costs: &mut Costs, nodes: usize, seed: u64) -> Result {
    gossip(costs, config(nodes), seed, |cluster, tick| {
        if tick % 10 == 0 {
            cluster.cut(FAULTY_NODE, (FAULTY_NODE + 1 + tick / 10 % (nodes - 1)) % nodes);
        }
    })
}

pub(crate) fn slow_member(costs: &mut Costs, nodes: usize, seed: u64) -> Result {
    gossip(costs, config(nodes), seed, stall_downlink)
}

pub(crate) fn slow_member_with_few_links(costs: &mut Costs, nodes: usize, seed: u64) -> Result {
    let mut config = config(nodes);
    config.links = Links::Members { seeds: 1 };
    config.engine.few_links = true;
    gossip(costs, config, seed, stall_downlink)
}

/// Each downlink has half of the bandwidth that the writes need.
pub(crate) fn overload(costs: &mut Costs, nodes: usize, seed: u64) -> Result {
    gossip(costs, config(nodes), seed, |cluster, tick| {
        if tick == 0 {
            for node in 0..nodes {
                cluster.set_line(node, Some(WRITE_BANDWIDTH / 2));
            }
        }
    })
}

/// Each new pod joins under a new name and increments all counters. The seed then retires the oldest other pod.
pub(crate) fn pod_replacement(costs: &mut Costs, pods: usize, seed: u64) -> Result {
    const RUNNING: usize = 4;
    const COUNTERS: usize = 20;
    let mut config = config(RUNNING + pods);
    config.links = Links::Members { seeds: 1 };
    let mut cluster = Cluster::<OrMap<usize, PnCounter>>::new(config, seed)?;
    for pod in RUNNING..cluster.len() {
        cluster.crash(pod);
    }
    cluster.run_for(10 * SECOND);
    let joins = measure(costs, &mut cluster, |cluster| {
        let mut joins = Duration::ZERO;
        for (old, new) in (1..).zip(RUNNING..cluster.len()) {
            cluster.restart(new)?;
            joins += cluster.converge(TIMEOUT)?;
            cluster.write(new, |map| (0..COUNTERS).for_each(|key| map.entry(&key).add(1)))?;
            cluster.run_for(2 * SECOND);
            cluster.leave(old);
            cluster.run_for(SECOND);
            cluster.stop(old);
            ensure(cluster.retire(0, old, GoneForGood), "the seed did not retire a pod")?;
        }
        Ok(joins)
    })?;
    costs.add("ms per join", joins.as_millis() as u64 / pods as u64);
    let exact =
        |map: &OrMap<usize, PnCounter>| map.iter().filter(|(_, sum)| sum.value() == pods as i128).count();
    ensure(cluster.engines().all(|(_, engine)| exact(engine.doc()) == COUNTERS), "a sum is wrong")
}

/// One of three nodes removes half of the counters, and all collect the tombstones.
pub(crate) fn garbage_collection(costs: &mut Costs, keys: usize, seed: u64) -> Result {
    let mut cluster = Cluster::<OrMap<usize, PnCounter>>::new(config(3), seed)?;
    cluster.write(0, |map| (0..keys).for_each(|key| map.entry(&key).add(1)))?;
    cluster.run_for(10 * SECOND);
    let start = cluster.now();
    measure(costs, &mut cluster, |cluster| {
        cluster.write(1, |map| (0..keys / 2).for_each(|key| _ = map.remove(&key)))?;
        while cluster.engines().any(|(_, engine)| engine.doc().live_len() > keys / 2) {
            ensure(cluster.now() < TIMEOUT, "timed out waiting for garbage collection")?;
            cluster.run_for(TICK);
        }
        Ok(())
    })?;
    costs.add("ms", (cluster.now() - start).as_millis() as u64);
    ensure(cluster.engines().all(|(_, engine)| engine.doc().len() == keys / 2), "a live key is missing")
}

/// After a partition, one of two hosts fetches new documents at 128 kbit/s.
pub(crate) fn host_catch_up(costs: &mut Costs, documents: usize, seed: u64) -> Result {
    let mut hosts = Hosts::<Map>::cluster(&HostsConfig::new(2), seed)?;
    hosts.set_speed(0, 1, LinkSpeed::new(128_000, Duration::from_millis(80)));
    hosts.link(0, 1);
    hosts.run_for(10 * SECOND);
    hosts.cut(0, 1);
    let names: Vec<_> = (0..documents).map(|number| format!("users/{number}")).collect();
    for name in &names {
        hosts.write(0, name, |map| map.insert(0, name.clone()))?;
        hosts.close(0, name);
    }
    hosts.run_for(10 * SECOND);
    let start = hosts.elapsed();
    let (frames, bytes) = hosts.traffic();
    costs.count_allocations(|| {
        hosts.link(1, 0);
        while hosts.backlog(1, 0) != Some((0, 0)) && hosts.elapsed() < TIMEOUT {
            hosts.run_for(TICK);
        }
    });
    ensure(hosts.elapsed() < TIMEOUT, "timed out waiting for the catch-up")?;
    costs.add("frames", hosts.traffic().0 - frames);
    costs.add("frame bytes", hosts.traffic().1 - bytes);
    costs.add("ms", (hosts.elapsed() - start).as_millis() as u64);
    for name in &names {
        hosts.open(1, name)?;
        ensure(hosts.doc(1, name).and_then(|map| map.get(&0)) == Some(name), "a document is missing")?;
    }
    Ok(())
}

/// Returns a network whose streams buffer about as much as QUIC on a slow link.
fn config(nodes: usize) -> SimConfig {
    let mut config = SimConfig::quic(nodes);
    config.names = true;
    config.latency = (Duration::from_millis(5), Duration::from_millis(20));
    config.window = 16 << 10;
    config.frame_budget = 4 << 10;
    config
}

/// Stops the downlink of one member for five seconds. Afterwards, the writes need 40 % of it.
fn stall_downlink(cluster: &mut Cluster<Map>, tick: usize) {
    match tick {
        40 => cluster.set_line(FAULTY_NODE, Some(0)),
        140 => cluster.set_line(FAULTY_NODE, Some(WRITE_BANDWIDTH * 5 / 2)),
        _ => {}
    }
}

/// Lets all nodes write new keys in turn, and runs until each node shows each key.
fn gossip(
    costs: &mut Costs,
    config: SimConfig,
    seed: u64,
    fault: impl Fn(&mut Cluster<Map>, usize),
) -> Result {
    let nodes = config.nodes;
    let mut cluster = Cluster::<Map>::new(config, seed)?;
    cluster.run_for(30 * SECOND);
    let start = cluster.now();
    let mut missing = vec![Vec::new(); nodes];
    let mut latencies = Vec::with_capacity(WRITES * nodes);
    measure(costs, &mut cluster, |cluster| {
        let mut tick = 0;
        while latencies.len() < WRITES * (nodes - 1) {
            ensure(cluster.now() < TIMEOUT, "timed out waiting for a write")?;
            if tick < WRITES {
                fault(cluster, tick);
                cluster.write(tick % nodes, |map| map.insert(tick, "x".repeat(VALUE_BYTES)))?;
                for receiver in (0..nodes).filter(|node| *node != tick % nodes) {
                    missing[receiver].push(tick);
                }
            }
            tick += 1;
            while let Some(step) = cluster.step(start + TICK * tick as u32) {
                for (node, _) in step.events {
                    let map = cluster.engine(node).ok_or("a node is down")?.doc();
                    for key in missing[node].extract_if(.., |key| map.contains_key(key)) {
                        let is_healthy = node != FAULTY_NODE && key % nodes != FAULTY_NODE;
                        latencies.push((cluster.now() - start - TICK * key as u32, is_healthy));
                    }
                }
            }
        }
        Ok(())
    })?;
    latencies.sort();
    let p99 = |sorted: &[(Duration, bool)]| sorted[sorted.len() * 99 / 100].0.as_millis() as u64;
    costs.add("p99 ms", p99(&latencies));
    latencies.retain(|(_, is_healthy)| *is_healthy);
    costs.add("p99 ms without node 1", p99(&latencies));
    Ok(())
}

/// Adds the allocations and the traffic of this work.
fn measure<T: Wire, R>(
    costs: &mut Costs,
    cluster: &mut Cluster<T>,
    work: impl FnOnce(&mut Cluster<T>) -> Result<R>,
) -> Result<R> {
    let before = cluster.traffic();
    let result = costs.count_allocations(|| work(cluster))?;
    costs.add("frames", cluster.traffic().frames - before.frames);
    costs.add("frame bytes", cluster.traffic().frame_bytes - before.frame_bytes);
    cluster.next_refusal().map_or(Ok(result), |error| Err(error.into()))
}
