//! Checks a cluster after its last fault: it frees ended keys in time, and then stays idle.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdt_sync::proto::{Blocker, Status};
use tokio::time::Instant;

use super::cluster::{Cluster, Pod};
use super::model::{End, Key, stored_keys};

const FREED_WITHIN: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_secs(4);
/// Clocks are either much closer than this, or much further apart.
const FAR: Duration = Duration::from_secs(600);
/// The checks that follow the last collection end in this time.
const SETTLING: Duration = Duration::from_secs(25);
/// This is longer than a reading of a slow clock counts.
const WATCHED_BESIDE_SLOW_CLOCK: Duration = Duration::from_secs(80);
const WATCHED_WHILE_IDLE: Duration = Duration::from_secs(20);

/// Runs until only keys with a far deadline on the slowest clock are stored. Returns whether there are any.
pub(super) async fn check_collection(cluster: &mut Cluster) -> bool {
    let reachable_since = Instant::now();
    let mut ended_since = BTreeMap::new();
    loop {
        let stored: BTreeSet<Key> = cluster.pods.values().flat_map(|pod| stored_keys(&pod.node)).collect();
        let slowest_ms = cluster.slowest_ms();
        let mut has_near_end = false;
        for &key in &stored {
            let end_ms = latest_end_ms(cluster, key);
            has_near_end |= end_ms < slowest_ms + FAR.as_millis() as u64;
            if end_ms <= slowest_ms {
                let since =
                    ended_since.entry(key).or_insert(reachable_since.max(Instant::now() - POLL_INTERVAL));
                assert!(since.elapsed() + POLL_INTERVAL <= FREED_WITHIN, "key {key} is not freed");
            }
        }
        if !has_near_end {
            return !stored.is_empty();
        }
        cluster.run(POLL_INTERVAL).await;
    }
}

/// The pods with fast clocks must report a slow one, and then begin no further round.
pub(super) async fn check_no_rounds_beside_slow_clock(cluster: &mut Cluster) {
    let slowest = cluster.pods.values().map(|pod| pod.spec.clock_ahead).min().unwrap();
    let is_slow = move |pod: &Pod| pod.spec.clock_ahead < slowest + FAR;
    cluster.run(SETTLING).await;
    let has_reported = |cluster: &Cluster, pod: &Pod| match &status(pod).blockers[..] {
        [Blocker::SlowClock { name }] => !is_slow(pod) && is_slow(&cluster.pods[name]),
        blockers => blockers.is_empty() && (is_slow(pod) || status(pod).expired == 0),
    };
    let have_reported = |cluster: &Cluster| cluster.pods.values().all(|pod| has_reported(cluster, pod));
    cluster.until("the slow clock is reported", have_reported).await;

    let before = rounds_and_writes(cluster);
    cluster.run(WATCHED_BESIDE_SLOW_CLOCK).await;
    assert_eq!(rounds_and_writes(cluster), before, "rounds continue beside a slow clock");
    assert!(have_reported(cluster), "the report of the slow clock has ended");
}

pub(super) async fn check_idle(cluster: &mut Cluster) {
    let activity = |cluster: &Cluster| {
        // With few links, members compare their lists periodically.
        let in_full_mesh = cluster.pods.values().filter(|pod| !pod.spec.few_links);
        (rounds_and_writes(cluster), in_full_mesh.map(|pod| status(pod).counters.frames_out).sum::<u64>())
    };
    cluster.run(SETTLING).await;
    let before = activity(cluster);
    cluster.run(WATCHED_WHILE_IDLE).await;
    assert_eq!(activity(cluster), before, "the cluster is not idle");
    for pod in cluster.pods.values() {
        let Status { expired, blockers, .. } = status(pod);
        assert_eq!((expired, blockers), (0, Vec::new()), "{}", pod.spec.name);
    }
    let states = cluster.pods.values().map(|pod| pod.node.fingerprint().unwrap());
    assert_eq!(BTreeSet::from_iter(states).len(), 1, "the pods differ");
}

pub(super) fn are_all_reachable(cluster: &Cluster) -> bool {
    let mut blockers = cluster.pods.values().flat_map(|pod| status(pod).blockers);
    !cluster.has_lost_members() && blockers.all(|blocker| matches!(blocker, Blocker::SlowClock { .. }))
}

/// Returns the time until which some pod may show the key.
fn latest_end_ms(cluster: &Cluster, key: Key) -> u64 {
    let ends = cluster.pods.values().map(|pod| match cluster.model.end_on(&pod.node, key) {
        Some(End::AtMillis(end)) => end,
        Some(End::Removed) | None => 0,
    });
    ends.max().unwrap()
}

fn status(pod: &Pod) -> Status {
    pod.node.status().unwrap().engine
}

fn rounds_and_writes(cluster: &Cluster) -> Vec<(u64, u64)> {
    let counters = cluster.pods.values().map(|pod| status(pod).counters);
    counters.map(|counters| (counters.stability_rounds, counters.writes)).collect()
}
