//! The first readiness of an empty pod.

use std::time::Duration;

#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::Node;
use tokio::time::{Instant, sleep};

use crate::model::App;
use crate::network::{SERVICE, simulate};
use crate::pod::{address, builder, identity, pass, unseeded, until_ready};

async fn donor() -> Node<App> {
    let donor = builder::<App>(0).start().await.unwrap();
    donor.update(|app| app.hits.add(300)).unwrap();
    donor
}

async fn hits_when_ready(node: &Node<App>) -> u128 {
    until_ready(node).await;
    node.read(|app| app.hits.value()).unwrap()
}

/// A node waits five seconds for DNS.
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

#[test]
#[cfg(feature = "host")]
fn a_pod_whose_seed_has_no_data_waits_for_its_dial_to_a_discovered_donor() {
    simulate(1, async |network| {
        let _donor = donor().await;
        // A host passes on the member list, but never the document of the nodes.
        let seed = Host::builder().listen(address(1)).identity(identity("seed")).peers([address(0)]);
        let _seed = seed.start().await.unwrap();
        network.routes().blocked.insert((address(0), address(2)));
        let pod = unseeded::<App>(2).peers([SERVICE]).start().await.unwrap();
        let recover = async {
            pass(3).await;
            network.simulation.set_addresses(SERVICE, vec![address(1)]);
            pass(3).await;
            network.routes().blocked.clear();
        };
        assert_eq!(tokio::join!(hits_when_ready(&pod), recover).0, 300);
    });
}

#[test]
fn a_ready_pod_finds_a_large_cluster_although_its_seed_crashes() {
    simulate(1, async |network| {
        let mut pods = vec![donor().await];
        for number in 1..10 {
            pods.push(builder(number).start().await.unwrap());
        }
        pass(3).await;
        // With the lower name, the pod sends its hash after that of the seed, so the list needs another frame.
        let new = builder::<App>(10).identity(identity("new")).start().await.unwrap();
        until_ready(&new).await;
        assert_eq!(new.members().unwrap().len(), pods.len());
        network.simulation.unbind(address(0));
        new.update(|app| app.hits.add(1)).unwrap();
        pass(3).await;
        assert_eq!(hits_when_ready(&pods[1]).await, 301);
    });
}

#[test]
fn restarted_pods_find_each_other_although_their_seed_stops_at_once() {
    simulate(1, async |network| {
        let seed = donor().await;
        for number in 1..3 {
            let former = builder::<App>(number).start().await.unwrap();
            pass(2).await;
            assert!(former.shutdown().await);
            network.simulation.unbind(address(number));
        }
        let pods = [builder::<App>(1).start().await.unwrap(), builder(2).start().await.unwrap()];
        tokio::join!(until_ready(&pods[0]), until_ready(&pods[1]));
        assert!(seed.shutdown().await);
        pods[0].update(|app| app.hits.add(1)).unwrap();
        pass(3).await;
        assert_eq!(hits_when_ready(&pods[1]).await, 301);
    });
}

#[test]
#[cfg(feature = "host")]
fn empty_hosts_that_find_only_themselves_and_each_other_wait_for_a_silent_address() {
    simulate(1, async |network| {
        network.simulation.set_addresses(SERVICE, (0..3).map(address).collect());
        let mut hosts = Vec::new();
        for number in 1..3 {
            let host = Host::builder().listen(address(number)).identity(identity(&format!("host-{number}")));
            hosts.push(host.few_links().keep_all().peers([SERVICE]).start().await.unwrap());
        }
        let _early = hosts[0].open::<App>("app").await.unwrap();
        pass(30).await;
        assert!(hosts.iter().all(|host| !host.readiness().is_ready()));
        network.simulation.set_addresses(SERVICE, (1..3).map(address).collect());
        for host in &hosts {
            host.wait_ready(Duration::from_secs(60)).await.unwrap();
        }
    });
}

#[test]
fn new_pods_with_few_links_search_the_one_address_that_leads_to_their_cluster() {
    for seed in 0..3 {
        simulate(seed, async |network| {
            let _donor = donor().await;
            // The first address is a new pod, and most others are silent.
            network.simulation.set_addresses(SERVICE, [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 0].map(address).into());
            let _first = unseeded::<App>(1).few_links().peers([address(2)]).start().await.unwrap();
            let second = unseeded::<App>(2).few_links().peers([SERVICE]).start().await.unwrap();
            assert_eq!(hits_when_ready(&second).await, 300, "seed {seed}");
        });
    }
}
