//! The situations of the readiness rule that the generated histories lack, for nodes and hosts with files as their stores.

use std::time::Duration;

#[cfg(feature = "host")]
use crdt_sync::Host;
use tokio::time::sleep;

use crate::network::simulate;
use crate::pod::{address, identity, pass};
use crate::site::{MINUTE, for_nodes_and_hosts};

#[test]
fn a_first_pod_that_started_alone_is_ready_with_its_list() {
    for_nodes_and_hosts(async |site| {
        for (number, first_list, hits) in
            [(0, &[][..], 0), (1, &[][..], 7), (2, &[2][..], 0), (3, &[3][..], 7)]
        {
            let first = site.start(number, first_list).await;
            assert_eq!(first.hits_when_ready().await, 0);
            if hits > 0 {
                first.add(hits);
            }
            site.stop(first).await;
            let again = site.start(number, &[number, 8, 9]).await;
            assert_eq!(again.hits_when_ready().await, hits.into());
        }
    });
}

#[test]
fn an_offline_device_writes_at_once_and_is_ready_only_after_its_first_join() {
    for_nodes_and_hosts(async |site| {
        for _ in 0..2 {
            let device = site.start(1, &[0]).await;
            device.add(1);
            assert!(device.obstacles().await.contains("127.0.1.0:4433"));
            site.stop(device).await;
        }
        let server = site.start(0, &[]).await;
        server.add(300);
        let device = site.start(1, &[0]).await;
        assert_eq!(device.hits_when_ready().await, 302);
        site.stop(server).await;
        site.stop(device).await;
        assert_eq!(site.start(1, &[0]).await.hits_when_ready().await, 302);
    });
}

#[test]
#[cfg(feature = "host")]
fn a_host_that_keeps_only_its_open_documents_also_waits_for_its_first_response() {
    simulate(1, async |_| {
        let host =
            |number| Host::builder().listen(address(number)).identity(identity(&format!("host-{number}")));
        let device = host(1).peers([address(0)]).start().await.unwrap();
        assert!(device.wait_ready(MINUTE).await.unwrap_err().to_string().contains("127.0.1.0:4433"));
        let _server = host(0).keep_all().start().await.unwrap();
        device.wait_ready(MINUTE).await.unwrap();
    });
}

#[test]
fn empty_pods_join_a_restored_backup_without_its_former_member() {
    for_nodes_and_hosts(async |site| {
        let mut pods = Vec::new();
        for number in 0..3 {
            pods.push(site.start(number, &[0, 1, 2]).await);
        }
        for pod in &pods {
            pod.hits_when_ready().await;
            pod.add(100);
        }
        pass(5).await;
        let backup = site.folder.path().join("backup");
        pods[0].host.back_up(&backup).await.unwrap();
        for (number, pod) in (0..).zip(pods) {
            site.stop(pod).await;
            std::fs::remove_file(site.path(number)).unwrap();
        }
        std::fs::copy(backup, site.path(0)).unwrap();

        let restored = site.start(0, &[0, 1]).await;
        assert!(restored.obstacles().await.contains("127.0.1.1:4433"));
        let empty = site.start(1, &[0, 1]).await;
        assert_eq!((empty.hits_when_ready().await, restored.hits_when_ready().await), (300, 300));
        // The restored pod does not vouch for the data of the former member.
        assert!(site.start(3, &[0, 9]).await.obstacles().await.contains("127.0.1.9:4433"));
        site.stop(empty).await;
        site.stop(restored).await;
        for number in 0..2 {
            let alone = site.start(number, &[0, 1]).await;
            assert_eq!(alone.hits_when_ready().await, 300);
            site.stop(alone).await;
        }
    });
}

#[test]
fn a_pod_waits_for_the_data_that_its_only_seed_waits_for() {
    for_nodes_and_hosts(async |site| {
        let donor = site.start(0, &[]).await;
        donor.add(300);
        site.network.routes().blocked.extend([(address(0), address(1)), (address(0), address(2))]);
        let seed = site.start(1, &[0]).await;
        let pod = site.start(2, &[1]).await;
        assert!(pod.obstacles().await.contains("pod-1 cannot finish joining"));
        assert!(!seed.host.readiness().is_ready());
        site.network.routes().blocked.remove(&(address(0), address(1)));
        assert_eq!(pod.hits_when_ready().await, 300);
    });
}

#[test]
fn a_pod_waits_for_the_data_of_a_donor_that_its_only_seed_has_lost() {
    for_nodes_and_hosts(async |site| {
        let donor = site.start(0, &[]).await;
        let noise = (0..100_000_u64).map(|n| char::from(33 + (n.pow(3) % 99_991 % 90) as u8)).collect();
        donor.document.update(|app| app.padding.set(noise)).unwrap();
        donor.add(300);
        site.network.routes().slow.insert(address(1), tokio::time::Instant::now());
        let seed = site.start(1, &[0]).await;
        sleep(Duration::from_secs(2)).await;
        site.network.routes().far_side = [address(0)].into();
        site.network.routes().slow.clear();
        seed.host.remove_peer(address(0));
        let pod = site.start(2, &[1]).await;
        pass(20).await;
        assert!(seed.obstacles().await.contains("the data of pod-0"));
        assert!(!pod.host.readiness().is_ready());
        site.network.routes().far_side.clear();
        seed.host.add_peer(address(0)).unwrap();
        assert_eq!(pod.hits_when_ready().await, 300);
    });
}

/// A StatefulSet applies a corrected list to one pod, and waits for its readiness.
#[test]
fn a_pod_with_the_corrected_list_does_not_wait_for_the_stale_address_of_another() {
    for_nodes_and_hosts(async |site| {
        let stale = site.start(0, &[0, 1, 9]).await;
        assert!(stale.obstacles().await.contains("127.0.1.9:4433"));
        let corrected = site.start(1, &[0, 1]).await;
        assert_eq!((corrected.hits_when_ready().await, stale.hits_when_ready().await), (0, 0));
    });
}
