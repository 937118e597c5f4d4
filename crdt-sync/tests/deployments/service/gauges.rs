//! The exact values of the gauges on members and expired keys. The alerts of the histories only compare them with limits.

use crdt_sync::Node;
use crdt_sync::status::Reason;

use super::recorder::Recorder;
use crate::expiry::{Logins, TTL, log_in};
use crate::model::App;
use crate::network::{Network, SERVICE, simulate};
use crate::pod::{EVICT_AFTER, address, builder, pass, unseeded};

const GAUGES: [&str; 3] =
    ["crdt_sync_members_here", "crdt_sync_members_missed", "crdt_sync_peer_lag_updates_max"];

fn list(network: &Network, numbers: &[u8]) {
    network.simulation.set_addresses(SERVICE, numbers.iter().copied().map(address).collect());
}

async fn start(number: u8) -> Node<App> {
    unseeded(number).peers([SERVICE]).evict_after(EVICT_AFTER).start().await.unwrap()
}

#[test]
fn an_evicted_member_counts_as_missed_only_while_the_service_lists_it() {
    let recorder = Recorder::default();
    for gauge in GAUGES {
        recorder.watch(gauge);
    }
    let _recording = metrics::set_default_local_recorder(&recorder);
    let gauges = || GAUGES.map(|gauge| recorder.value(gauge, "pod-0").unwrap());
    simulate(1, async |network| {
        list(&network, &[0, 1, 2, 3]);
        let pods = [start(0).await, start(1).await, start(2).await, start(3).await];
        pass(10).await;
        assert_eq!(gauges(), [4.0, 0.0, 0.0]);

        assert!(pods[3].shutdown().await);
        pods[0].update(|app| app.hits.add(1)).unwrap();
        pass(3).await;
        assert_eq!(gauges(), [3.0, 0.0, 0.0], "a departed pod, whose record is stale");

        network.routes().far_side = [address(2)].into();
        pods[0].update(|app| app.hits.add(1)).unwrap();
        pass(30).await;
        assert_eq!(gauges(), [2.0, 1.0, 1.0], "the cluster waits");
        pass(EVICT_AFTER.as_secs()).await;
        assert_eq!(gauges(), [2.0, 1.0, 0.0], "evicted, but listed");
        list(&network, &[0, 1]);
        pass(45).await;
        assert_eq!(gauges(), [2.0, 0.0, 0.0]);
    });
}

#[test]
fn the_keys_that_wait_for_an_unreachable_member_are_counted_and_reported() {
    const GAUGE: &str = "crdt_sync_expired_keys";
    let recorder = Recorder::default();
    recorder.watch(GAUGE);
    let _recording = metrics::set_default_local_recorder(&recorder);
    simulate(1, async |network| {
        let pods = [builder::<Logins>(0).start().await.unwrap(), builder(1).start().await.unwrap()];
        let counts = || {
            let blocked = pods[0].readiness().reasons.into_iter().find_map(|reason| match reason {
                Reason::GcBlocked { tombstones, .. } => Some(tombstones),
                _ => None,
            });
            (pods[0].status().unwrap().engine.expired, recorder.value(GAUGE, "pod-0").unwrap(), blocked)
        };
        pass(5).await;
        network.routes().far_side = [address(1)].into();
        log_in(&pods[0], 0..5_000, TTL);
        log_in(&pods[0], 5_000..5_100, 100 * TTL);
        pods[0].update(|logins| logins.remove(&5_000)).unwrap();
        pass(TTL.as_secs() - 1).await;
        assert_eq!(counts(), (1, 1.0, None));
        pass(30).await;
        assert_eq!(counts(), (5_001, 5_001.0, Some(10_001)), "an expired key has two entries");
        network.routes().far_side.clear();
        pass(60).await;
        assert_eq!(counts(), (0, 0.0, None));
    });
}
