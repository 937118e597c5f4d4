//! The first readiness of an empty pod.

use std::time::Duration;

use crdt_sync::Node;
use tokio::time::{Instant, sleep};

use crate::model::App;
use crate::network::{SERVICE, simulate};
use crate::pod::{address, builder, pass, unseeded, until_ready};

async fn donor() -> Node<App> {
    let donor = builder::<App>(0).start().await.unwrap();
    donor.update(|app| app.hits.add(300)).unwrap();
    donor
}

async fn hits_when_ready(node: &Node<App>) -> u128 {
    until_ready(node).await;
    node.read(|app| app.hits.value()).unwrap()
}

#[test]
fn a_pod_waits_through_a_dns_outage_of_four_seconds() {
    for seed in 0..20 {
        simulate(seed, async |network| {
            let _donor = donor().await;
            let pod = unseeded::<App>(1).peers([SERVICE]).start().await.unwrap();
            let recover = async {
                pass(4).await;
                network.simulation.set_addresses(SERVICE, vec![address(0)]);
            };
            assert_eq!(tokio::join!(hits_when_ready(&pod), recover).0, 300, "seed {seed}");
        });
    }
}

#[test]
fn the_first_pod_of_a_cluster_is_ready_after_five_seconds() {
    simulate(1, async |network| {
        network.simulation.set_addresses(SERVICE, vec![address(0)]);
        let started = Instant::now();
        until_ready(&unseeded(0).peers([SERVICE]).start().await.unwrap()).await;
        assert_eq!(started.elapsed().as_secs(), 5);
    });
}

#[test]
fn a_restarted_seed_that_lists_only_itself_waits_for_its_cluster() {
    for seed in 0..20 {
        simulate(seed, async |network| {
            network.simulation.set_addresses(SERVICE, vec![address(0)]);
            let first = donor().await;
            let other = unseeded::<App>(1).peers([SERVICE]).start().await.unwrap();
            assert_eq!(hits_when_ready(&other).await, 300);
            assert!(first.shutdown().await);
            network.simulation.unbind(address(0));
            sleep(Duration::from_millis(500)).await;
            network.simulation.set_addresses(SERVICE, vec![address(9)]);
            let started = Instant::now();
            let second = unseeded(0).listen(address(9)).peers([SERVICE]).start().await.unwrap();
            assert_eq!(hits_when_ready(&second).await, 300, "seed {seed}");
            assert!(started.elapsed().as_secs() < 3, "the dial to the old address is abandoned");
        });
    }
}
