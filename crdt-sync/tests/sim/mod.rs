//! Thousands of short runs of small clusters. An oracle checks their values.

mod clocks;
mod collect;
#[cfg(feature = "host")]
mod deletions;
#[cfg(feature = "host")]
mod distance;
#[cfg(feature = "host")]
mod documents;
#[cfg(feature = "host")]
mod duties;
mod few;
mod fleet;
mod handoff;
mod history;
#[cfg(feature = "host")]
mod interrupted_transfers;
mod invariants;
mod joins;
mod liveness;
mod mesh;
mod month;
mod oracle;
mod order;
mod overload;
mod own;
#[cfg(feature = "host")]
mod promises;
mod retire;
mod splits;
mod spread;

use std::collections::BTreeSet;
use std::env;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use crdt_core::OrSet;
use crdt_sync::proto::Event;
use crdt_sync::sim::{Cluster, Plan, SimConfig};

use history::{History, Tally};

use crate::size;

/// Log sizes in bytes. These logs are too short for groups, or long enough for all updates.
const SHORT: [usize; 4] = [1024, 1024, 2048, 1 << 20];
/// Log sizes in bytes at which old updates are merged into groups.
const GROUPED: [usize; 4] = [4 << 10, 6 << 10, 8 << 10, 10 << 10];

/// Returns a cluster configuration for the seed, with three to five nodes and logs of various sizes.
fn cluster(seed: u64, mut config: SimConfig, logs: [usize; 4]) -> SimConfig {
    let chunks = if config.frame_loss > 0.0 { [8, 32, 256] } else { [1, 3, 256] };
    // Larger chunks for runs with more writes. A state transfer fails if a single frame is lost, so it must
    // not take too many.
    let chunks = chunks.map(|entries| if logs == GROUPED { entries * 8 } else { entries });
    config.nodes = 3 + (seed % 3) as usize;
    let engine = &mut config.engine;
    engine.max_update_bytes = 1024;
    engine.log_bytes = logs[(seed / 3 % 4) as usize];
    engine.pinned_bytes = [0, 300, 1 << 20][(seed / 12 % 3) as usize];
    engine.walk_stash = [1, 4, 10_000][(seed / 36 % 3) as usize];
    engine.walk_entries = chunks[(seed / 108 % 3) as usize];
    engine.walk_ranges = [2, 3, 1_024][(seed / 7 % 3) as usize];
    engine.max_donor_walks = 1 + (seed % 2) as usize;
    engine.held_bytes = [500, 1 << 20][(seed / 5 % 2) as usize];
    // Without a delay, nodes forward the updates of others at once, and each update arrives from every peer.
    engine.relay_delay = Duration::from_millis([0, 20, 200][(seed / 2 % 3) as usize]);
    config
}

fn run(seed: u64, config: SimConfig, plan: &Plan) -> Tally {
    let mut history = History::new(config, seed);
    match catch_unwind(AssertUnwindSafe(|| history.play(plan))) {
        Ok(()) => history.tally,
        Err(panic) => {
            eprintln!("seed {seed} failed");
            resume_unwind(panic)
        }
    }
}

/// Takes the first quarter of the seeds, or all of them if `ALL_HISTORIES` is set.
fn run_many(seeds: u64, config: &SimConfig, plan: &Plan) -> Tally {
    let share = if env::var_os("ALL_HISTORIES").is_some() { 1 } else { 4 };
    run_all(seeds / share, config, plan)
}

/// Runs the seeds with logs that have no groups.
fn run_all(seeds: u64, config: &SimConfig, plan: &Plan) -> Tally {
    run_logs(seeds, config, SHORT, plan)
}

fn run_logs(seeds: u64, config: &SimConfig, logs: [usize; 4], plan: &Plan) -> Tally {
    let mut tally = Tally::default();
    // The step shares no factor with the cycles of two and three in `cluster`, so a sample has all their settings.
    for seed in (0..seeds).step_by(size(5, 1)) {
        tally.merge(&run(seed, cluster(seed, config.clone(), logs), plan));
    }
    tally
}

/// Returns a network with slow but reliable streams. State transfers take seconds, so writes, partitions and crashes
/// happen during them.
fn slow() -> SimConfig {
    let mut config = SimConfig::quic(0);
    config.latency = (Duration::from_millis(50), Duration::from_millis(400));
    config.window = 60;
    config.frame_budget = 40;
    config
}

/// Checks that each event occurred often enough. Otherwise the runs prove little. The floors are for this many runs.
fn assert_reached(tally: &Tally, runs: u64, floors: &[(&str, u64)]) {
    for (event, minimum) in floors {
        // The counts of a small sample vary more.
        let minimum = (minimum * tally.get("runs") / runs / size(2, 1)).max(1);
        assert!(tally.get(event) >= minimum, "{event}: {} of {minimum} in {tally:#?}", tally.get(event));
    }
}

#[test]
fn hostile_histories_converge_keep_every_covered_write_and_bring_nothing_back() {
    let tally = run_many(1_000, &SimConfig::hostile(0), &Plan::default());
    let floors = [
        ("writes", 20_000),
        ("removals", 10_000),
        ("concurrent add and remove", 800),
        ("restarts", 1_500),
        ("updates lost with their last holder", 100),
        ("updates that survived a crash", 20_000),
        ("updates received again", 30_000),
        ("updates trimmed from logs", 20_000),
        ("frames lost", 100_000),
        ("frames doubled", 30_000),
        ("frames reordered", 30_000),
        ("connections cut", 8_000),
        ("questions in walks", 100),
        ("walks complete", 600),
        ("walks cut", 1_000),
        ("checks within one walk", 2_000),
    ];
    assert_reached(&tally, 1_000, &floors);
    assert_eq!(tally.get("diverged"), 0);
}

/// An interrupted transfer resumes.
#[test]
fn slow_histories_converge_with_writes_and_partitions_during_transfers() {
    let plan = Plan { writes: 70, cuts: 4, ..Plan::default() };
    let tally = run_many(1_000, &slow(), &plan);
    let floors = [
        ("writes", 40_000),
        ("writes within a walk", 1_500),
        ("questions in walks", 100),
        ("walks complete", 1_200),
        ("walks cut", 300),
        ("walks overflowed", 60),
        ("checks within one walk", 10_000),
    ];
    assert_reached(&tally, 1_000, &floors);
    assert_eq!(tally.get("diverged"), 0);
}

/// Returns the configuration with disks.
fn with_disks(mut config: SimConfig) -> SimConfig {
    config.disk = Some((Duration::from_millis(1), Duration::from_millis(500)));
    // A state takes several batches, so that crashes can happen between them.
    let engine = &mut config.engine;
    (engine.store_log_bytes, engine.store_batch_bytes, engine.batch_bytes) = (700, 60, 30);
    config
}

/// Peers resend the data that a crashed node had not acknowledged.
#[test]
fn crashes_and_failing_disks_lose_nothing_acknowledged() {
    let plan = Plan { crashes: 5, disk_faults: 2, ..Plan::default() };
    let tally = run_many(500, &with_disks(SimConfig::hostile(0)), &plan);
    let floors = [
        ("restarts", 2_000),
        ("updates found on disk", 20_000),
        ("states half on disk", 100),
        ("acknowledged before a crash", 20_000),
        ("updates lost with their last holder", 20),
        ("walks complete", 40),
    ];
    assert_reached(&tally, 500, &floors);
    assert_eq!(tally.get("diverged"), 0);
}

#[test]
fn restored_nodes_reuse_no_update_id_and_recover_missing_updates() {
    let plan = Plan { restores: 4, disk_faults: 1, ..Plan::default() };
    let tally = run_many(500, &with_disks(slow()), &plan);
    let floors = [
        ("restarts", 2_000),
        ("updates missing in a backup", 3_000),
        ("updates found on disk", 10_000),
        ("updates that survived a crash", 10_000),
    ];
    assert_reached(&tally, 500, &floors);
    assert_eq!(tally.get("diverged"), 0);
}

#[test]
fn frozen_nodes_lose_nothing_and_show_nothing_too_soon_in_a_bad_network() {
    let plan = Plan { writes: 60, freezes: 6, ..Plan::default() };
    let tally = run_all(120, &with_disks(SimConfig::hostile(0)), &plan);
    let floors = [
        ("restarts", 200),
        ("updates held", 1_000),
        ("updates that were too many to hold", 250),
        ("updates found on disk", 1_000),
        ("walks complete", 10),
    ];
    assert_reached(&tally, 120, &floors);
    assert_eq!(tally.get("diverged"), 0);
}

/// Returns a plan with enough writes to fill the logs, so that their older updates are merged into groups.
fn long_plan() -> Plan {
    Plan { writes: 250, freezes: 2, ..Plan::default() }
}

#[test]
fn compacted_logs_neither_lose_nor_resurrect_data() {
    let tally = run_logs(30, &SimConfig::hostile(0), GROUPED, &long_plan());
    let floors = [
        ("writes", 6_000),
        ("updates put into groups", 2_000),
        ("groups taken", 40),
        ("groups known in part", 20),
        ("updates trimmed from logs", 500),
        ("restarts", 40),
        ("walks complete", 20),
        ("updates held", 250),
    ];
    assert_reached(&tally, 30, &floors);
    assert_eq!(tally.get("diverged"), 0);
}

#[test]
fn groups_on_disks_that_crash_and_fail_lose_nothing_acknowledged() {
    let plan = Plan { crashes: 8, disk_faults: 2, ..long_plan() };
    let mut config = with_disks(SimConfig::hostile(0));
    let engine = &mut config.engine;
    // A restart finds a group only before the next snapshot.
    (engine.store_log_bytes, engine.store_batch_bytes, engine.batch_bytes) = (16 << 10, 1024, 4096);
    let tally = run_logs(40, &config, GROUPED, &plan);
    let floors = [
        ("updates put into groups", 1_000),
        ("groups taken", 20),
        ("groups known in part", 10),
        ("updates found on disk", 3_000),
        ("groups found on disk", 3),
        ("acknowledged before a crash", 3_000),
    ];
    assert_reached(&tally, 20, &floors);
    assert_eq!(tally.get("diverged"), 0);
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let seeds: u64 = size(5, 20);
    let trace = |seed: u64| {
        let mut history = History::new(cluster(seed, SimConfig::hostile(0), SHORT), seed);
        history.play(&Plan::default());
        history.cluster.trace_hash()
    };
    let traces: Vec<u64> = (0..seeds).map(trace).collect();
    assert_eq!(traces, (0..seeds).map(trace).collect::<Vec<_>>());
    let different: BTreeSet<u64> = traces.into_iter().collect();
    assert_eq!(different.len() as u64, seeds, "other seeds give other traces");
}

/// Two of four nodes are partitioned from the others. Faults and writes on the others must not change the events on
/// these two. Random draws depend only on the nodes concerned, and not on earlier draws.
#[test]
fn faults_of_some_nodes_do_not_change_the_events_of_others() {
    let record_events = |busy: bool| {
        let mut cluster =
            Cluster::<OrSet<u64>>::new(SimConfig::hostile(4), 1).expect("the configuration is valid");
        let mut recorded: Vec<(Duration, usize, Event)> = Vec::new();
        cluster.partition(&[&[0, 1]]);
        for second in 0..20 {
            if busy {
                cluster.cut(0, 1);
                (0..2).for_each(|node| drop(cluster.write(node, |set| set.insert(second))));
                if second == 5 {
                    cluster.crash(0);
                    cluster.restart(0).expect("it started before");
                }
            }
            cluster.write(2, |set| set.insert(second)).expect("it is up");
            // The event of the write must not get the time of the next step, which any node can cause.
            for end in [cluster.now(), Duration::from_secs(second)] {
                while let Some(step) = cluster.step(end) {
                    let events = step.events.into_iter().filter(|(node, _)| *node >= 2);
                    let applied = events.filter(|(_, event)| matches!(event, Event::Applied { .. }));
                    recorded.extend(applied.map(|(node, event)| (step.at, node, without_peer_id(event))));
                }
            }
        }
        recorded
    };
    let quiet = record_events(false);
    assert!(quiet.len() > 30, "{}", quiet.len());
    assert_eq!(quiet, record_events(true));
}

/// Removes the connection id, which depends on the number of all connections.
fn without_peer_id(event: Event) -> Event {
    match event {
        Event::Applied { update, .. } => Event::Applied { update, from: None },
        event => event,
    }
}
