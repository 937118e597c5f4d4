//! Random histories of a service with the default settings, which follows the production checklist, under a controller like that of Kubernetes.
//!
//! | oracle | checks |
//! |---|---|
//! | [`ledger`] | A write is lost only by a crash, or by a shutdown that returns `false`. All values follow from the writes. |
//! | [`readiness`] | A pod is not ready without the data of its cluster. With the data, it is ready soon. |
//! | [`rules`] | The shipped alerts fire for a lost member and for a partition, and end after the recovery. |
//! | [`warnings`] | A planned restart logs no warning. A lasting fault warns at once, and then at most once a minute. |

mod cluster;
mod controller;
mod environment;
mod first_start;
mod gauges;
mod history;
mod large;
mod ledger;
mod lifecycle;
mod pod;
mod readiness;
mod recorder;
mod released;
mod rules;
mod scenarios;
mod settings;
mod steps;
mod warnings;

use crdt_sync::sim::SimRng;
use rand::{RngExt, SeedableRng};

use self::cluster::Cluster;
use self::history::History;
use self::recorder::Recorder;
use self::released::Released;
use self::settings::{FirstStart, Settings};
use crate::network::simulate;
use crate::seeds;

/// These seeds fail without the rules for readiness (14), alerts (5, 919) and warnings (4, 10, 13, 28, 113), have hosts with stores (17),
/// or move a single pod behind a stale DNS record (967).
const SEEDS: &[u64] = &[4, 5, 10, 13, 14, 17, 28, 113, 919, 967];

/// Plays a history, and returns the hash of its packets.
fn play(seed: u64) -> u64 {
    let mut rng = SimRng::seed_from_u64(seed);
    let settings = Settings::random(&mut rng);
    run(seed, settings, async |history| history.play().await)
}

fn play_upgrade(seed: u64) -> u64 {
    let mut rng = SimRng::seed_from_u64(seed);
    let released = if seed.is_multiple_of(2) { Released::Cluster } else { Released::Alone };
    let settings = Settings {
        has_stores: true,
        first_start: FirstStart::Upgrade(released),
        ..Settings::random(&mut rng)
    };
    run(seed, settings, async |history| history.play().await)
}

fn run(seed: u64, settings: Settings, steps: impl AsyncFnOnce(&mut History)) -> u64 {
    let recorder = Recorder::default();
    let _recording = metrics::set_default_local_recorder(&recorder);
    simulate(seed, async |network| {
        let mut rng = SimRng::seed_from_u64(!seed);
        let cluster = Cluster::new(settings, network, recorder.clone(), SimRng::seed_from_u64(rng.random()));
        steps(&mut History { settings, cluster, rng }).await;
    })
}

#[test]
fn deployments_lose_no_write_and_raise_only_true_alarms_if_they_follow_the_checklist() {
    seeds::play_all(SEEDS, play);
}

#[test]
fn upgraded_deployments_are_ready_with_the_stores_of_the_last_release() {
    seeds::play_all(&[1, 2], play_upgrade);
}

#[test]
#[cfg(tokio_unstable)]
fn a_seed_replays_its_packets() {
    assert_eq!(play(SEEDS[0]), play(SEEDS[0]));
}
