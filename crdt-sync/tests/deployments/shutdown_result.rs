//! The result of `shutdown`. After `true`, an operator may delete the store, unless the node was the whole cluster.

use crdt_sync::Node;
#[cfg(feature = "host")]
use crdt_sync::{Host, HostBuilder};

use crate::disk::{Disk, try_open};
use crate::model::App;
use crate::network::simulate;
use crate::pod::{address, builder, identity, pass, unseeded};

async fn stored(pod: crdt_sync::Builder<App>) -> Node<App> {
    pod.store(try_open(&Disk::default()).unwrap()).start().await.unwrap()
}

#[cfg(feature = "host")]
fn host(number: u8) -> HostBuilder {
    let host = Host::builder().listen(address(number)).identity(identity(&format!("pod-{number}")));
    host.peers((number > 0).then(|| address(0))).store(try_open(&Disk::default()).unwrap())
}

fn hits(node: &Node<App>) -> u64 {
    node.read(|app| app.hits.value()).unwrap().try_into().unwrap()
}

#[test]
fn a_shutdown_succeeds_only_if_a_peer_has_the_write() {
    for partition_seconds in [None, Some(0), Some(30)] {
        simulate(1, async |network| {
            let pods = [stored(builder(0)).await, stored(builder(1)).await, stored(builder(2)).await];
            pass(10).await;
            if partition_seconds.is_some() {
                network.routes().far_side.insert(address(2));
            }
            pods[2].update(|app| app.hits.add(1)).unwrap();
            pass(partition_seconds.unwrap_or(0)).await;
            let expected = partition_seconds.is_none();
            assert_eq!(pods[2].shutdown().await, expected, "{partition_seconds:?}");
            assert_eq!(hits(&pods[0]), u64::from(expected));
            assert_eq!(pods[2].shutdown().await, expected, "a second call repeats the result");
        });
    }
}

#[test]
fn only_a_node_that_is_the_whole_cluster_needs_no_peer() {
    for (listed, is_alone) in [(None, true), (Some(1), true), (Some(0), false)] {
        simulate(1, async |_| {
            let pod = stored(unseeded(1).peers(listed.map(address))).await;
            pod.update(|app| app.hits.add(1)).unwrap();
            pass(30).await;
            assert_eq!(pod.shutdown().await, is_alone, "{listed:?}");
        });
    }
}

#[test]
fn nodes_without_stores_that_stop_together_fail_if_the_member_that_stays_is_unreachable() {
    for is_partitioned in [false, true] {
        simulate(1, async |network| {
            let server = stored(builder(0)).await;
            let b = builder::<App>(1).start().await.unwrap();
            let c = builder::<App>(2).start().await.unwrap();
            pass(10).await;
            if is_partitioned {
                network.routes().far_side.insert(address(0));
            }
            pass(20).await;
            for pod in [&b, &c] {
                pod.update(|app| app.hits.add(1)).unwrap();
            }
            assert_eq!(tokio::join!(b.shutdown(), c.shutdown()), (!is_partitioned, !is_partitioned));
            assert_eq!(hits(&server), if is_partitioned { 0 } else { 2 });
        });
    }
}

#[test]
fn the_last_node_of_a_cluster_must_keep_its_store() {
    simulate(1, async |_| {
        let pods = [stored(builder(0)).await, stored(builder(1)).await];
        pods[1].update(|app| app.hits.add(1)).unwrap();
        pass(10).await;
        assert_eq!((pods[1].shutdown().await, pods[0].shutdown().await), (true, false));
    });
}

#[test]
#[cfg(feature = "host")]
fn the_shutdown_of_a_partitioned_host_or_of_its_document_fails() {
    for is_partitioned in [false, true] {
        simulate(1, async |network| {
            let server = host(0).keep_all().start().await.unwrap();
            let device = host(1).start().await.unwrap();
            pass(10).await;
            if is_partitioned {
                network.routes().far_side.insert(address(1));
            }
            let document = device.open::<App>("app").await.unwrap();
            document.update(|app| app.hits.add(1)).unwrap();
            pass(30).await;
            assert_eq!([document.shutdown().await, device.shutdown().await], [!is_partitioned; 2]);
            assert_eq!(hits(&server.open("app").await.unwrap()), u64::from(!is_partitioned));
        });
    }
}

#[test]
#[cfg(feature = "host")]
fn a_shutdown_fails_if_the_connected_peer_does_not_keep_a_document() {
    simulate(1, async |_| {
        let (_peer, device) = (host(0).start().await.unwrap(), host(1).start().await.unwrap());
        device.open::<App>("app").await.unwrap().update(|app| app.hits.add(1)).unwrap();
        pass(10).await;
        let report = device.drain().await;
        assert_eq!((report.is_complete, report.only_here, report.unsaved), (false, 1, 0));
    });
}

/// Its store is empty, but it has announced that it keeps all documents. So the members count on it.
#[test]
#[cfg(feature = "host")]
fn a_host_that_keeps_all_documents_stays_a_member_even_if_it_never_joined() {
    for keeps_all in [false, true] {
        simulate(1, async |_| {
            let silent = address(9);
            let peer = host(0).keep_all().peers([silent]).start().await.unwrap();
            let new = host(1).peers([silent]);
            let new = if keeps_all { new.keep_all() } else { new }.start().await.unwrap();
            pass(10).await;
            assert!(!new.readiness().is_ready() && new.shutdown().await);
            pass(10).await;
            let blockers = peer.status().engine.blockers;
            let away = crdt_sync::proto::Blocker::Away { name: "pod-1".to_owned() };
            assert_eq!(blockers.contains(&away), keeps_all, "{blockers:?}");
        });
    }
}
