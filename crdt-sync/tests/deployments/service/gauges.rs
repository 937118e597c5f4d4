//! The exact values of the gauges on members. The alerts of the histories only compare them with limits.

use crdt_sync::Node;

use super::recorder::Recorder;
use crate::model::App;
use crate::network::{Network, SERVICE, simulate};
use crate::pod::{EVICT_AFTER, address, pass, unseeded};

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
