//! The speed at which updates spread, and the rate of duplicates, in several network topologies.

use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::{Dot, OrSet};
use crdt_sync::proto::Event;
use crdt_sync::sim::{Cluster, Links, SimConfig};

use crate::size;

/// The delivery metrics for one minute of writes.
#[derive(Clone, Copy, Debug)]
struct MinuteStats {
    /// The time until all nodes have an update: median and maximum.
    spread: (Duration, Duration),
    /// Duplicates for each delivery.
    duplicate_rate: f64,
}

/// Nodes `0..writers` write in turn, one write in each `pause`, for some minutes.
fn measure(config: SimConfig, writers: usize, pause: Duration, count: usize) -> Vec<MinuteStats> {
    let mut cluster = Cluster::<OrSet<u64>>::new(config, 1).expect("a valid configuration");
    cluster.run_for(Duration::from_secs(5));
    let (mut next, mut before) = (0, (0, 0));
    (0..count).map(|_| measure_minute(&mut cluster, writers, pause, &mut next, &mut before)).collect()
}

fn measure_minute(
    cluster: &mut Cluster<OrSet<u64>>,
    writers: usize,
    pause: Duration,
    next: &mut u64,
    before: &mut (u64, u64),
) -> MinuteStats {
    let mut missing: BTreeMap<Dot, (Duration, usize)> = BTreeMap::new();
    let mut spread = Vec::new();
    let end = cluster.now() + Duration::from_secs(60);
    while cluster.now() < end {
        let written = cluster.write(*next as usize % writers, |set| set.insert(*next)).expect("it is up");
        *next += 1;
        missing.insert(written.update.expect("a new element"), (cluster.now(), cluster.len()));
        let until = cluster.now() + pause;
        while let Some(step) = cluster.step(until) {
            for (_, event) in step.events {
                let Event::Applied { update, .. } = event else { continue };
                let Some((since, left)) = missing.get_mut(&update) else { continue };
                *left -= 1;
                if *left == 0 {
                    spread.push(step.at - *since);
                    missing.remove(&update);
                }
            }
        }
    }
    spread.sort_unstable();
    let counters = cluster.engines().map(|(_, engine)| engine.status().counters);
    let sum = counters.fold((0, 0), |sum, it| (sum.0 + it.applied, sum.1 + it.duplicates));
    let duplicate_rate = (sum.1 - before.1) as f64 / (sum.0 - before.0) as f64;
    *before = sum;
    MinuteStats { spread: (spread[spread.len() / 2], spread[spread.len() - 1]), duplicate_rate }
}

/// A median of 0.29 s means that all writers share one tree.
#[test]
fn updates_spread_fast_and_once_where_each_of_a_hundred_nodes_has_eight_links() {
    let mut config = SimConfig::quic(size(24, 100));
    config.links = Links::Rings(4);
    let minutes = measure(config, 20, Duration::from_millis(1_000), 2);
    assert!(minutes[1].spread.0 <= Duration::from_millis(250), "{minutes:?}");
    assert!(minutes[1].spread.1 <= Duration::from_millis(600), "{minutes:?}");
    assert!(minutes[1].duplicate_rate <= 0.1, "{minutes:?}");
}

#[test]
fn updates_spread_fast_and_once_in_a_ring() {
    let mut config = SimConfig::quic(10);
    config.links = Links::Rings(1);
    let minutes = measure(config, 5, Duration::from_millis(500), 2);
    // The farthest node is five links of 10 to 60 ms away.
    assert!(minutes.iter().all(|minute| minute.spread.0 <= Duration::from_millis(220)), "{minutes:?}");
    assert!(minutes[1].duplicate_rate <= 0.02, "{minutes:?}");
}

/// In a full mesh, the shortest path is one link of at most 60 ms, and no copy takes another path.
#[test]
fn updates_come_straight_from_their_writer_in_a_full_mesh() {
    let minutes = measure(SimConfig::quic(20), 20, Duration::from_millis(500), 2);
    assert!(minutes.iter().all(|minute| minute.spread.1 <= Duration::from_millis(60)), "{minutes:?}");
    assert!(minutes[1].duplicate_rate <= 0.01, "{minutes:?}");
}
