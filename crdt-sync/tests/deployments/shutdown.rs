//! Graceful shutdowns of pods whose seed is no help.

use crdt_core::BoundedCounter;
#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::proto::Blocker;
use crdt_sync::{Builder, Config, Node};
use tokio::time::{Duration, Instant, sleep};

use crate::disk::{Disk, Fault, try_open};
use crate::model::App;
use crate::network::{SERVICE, simulate};
use crate::pod::{address, builder, identity, pass, unseeded};

const KEYS: usize = 5_000;

fn fill(node: &Node<App>) {
    for key in 0..KEYS {
        node.update(|app| app.journal.insert(key)).unwrap();
    }
}

#[test]
fn a_node_delivers_its_writes_to_a_discovered_peer() {
    simulate(1, async |_| {
        let seed = builder::<App>(0).start().await.unwrap();
        let writer = builder::<App>(1).start().await.unwrap();
        let survivor = builder::<App>(2).start().await.unwrap();
        pass(3).await;
        assert!(seed.shutdown().await);
        fill(&writer);
        assert!(writer.shutdown().await);
        assert_eq!(survivor.read(|app| app.journal.len()), Ok(KEYS));
        assert_eq!(survivor.status().unwrap().engine.blockers, []);
    });
}

#[test]
#[cfg(feature = "host")]
fn a_host_delivers_its_documents_to_a_discovered_peer() {
    simulate(1, async |_| {
        let mut hosts = Vec::new();
        for number in 0..3 {
            let host = Host::builder().listen(address(number)).identity(identity(&format!("host-{number}")));
            hosts.push(host.keep_all().peers([address(0)]).start().await.unwrap());
        }
        pass(3).await;
        assert!(hosts[0].shutdown().await);
        fill(&hosts[1].open("app").await.unwrap());
        assert!(hosts[1].shutdown().await);
        assert_eq!(hosts[2].open::<App>("app").await.unwrap().read(|app| app.journal.len()), Ok(KEYS));
    });
}

#[test]
fn a_job_that_ends_before_its_first_link_delivers_its_writes() {
    simulate(1, async |_| {
        let seed = builder::<App>(0).start().await.unwrap();
        let job = builder::<App>(1).start().await.unwrap();
        fill(&job);
        assert!(job.shutdown().await);
        assert_eq!(seed.read(|app| app.journal.len()), Ok(KEYS));
        assert_eq!(seed.status().unwrap().engine.blockers, []);
    });
}

#[test]
fn a_job_whose_first_link_is_late_waits_for_the_store_of_its_peer() {
    for (fault, is_stored) in [(Fault::Nothing, true), (Fault::ReadOnly, false)] {
        simulate(1, async |network| {
            let disk = Disk::default();
            let seed = builder::<App>(0).store(try_open(&disk).unwrap()).start().await.unwrap();
            pass(1).await;
            disk.fail(fault);
            // The handshake outlasts the wait for the first dials.
            network.routes().latency = Duration::from_millis(600);
            let job = builder::<App>(1).start().await.unwrap();
            job.update(|app| app.hits.add(1)).unwrap();
            let (is_delivered, ()) = tokio::join!(job.shutdown(), async {
                pass(1).await;
                network.routes().latency = Duration::from_millis(20);
            });
            assert_eq!(seed.read(|app| app.hits.value()), Ok(1));
            assert_eq!(is_delivered, is_stored);
        });
    }
}

#[test]
fn a_node_without_a_reachable_peer_reports_its_loss_in_time() {
    simulate(1, async |_| {
        let lone = builder::<App>(1).start().await.unwrap();
        // The first dial of this node has failed, and that of the next one is still running.
        pass(6).await;
        let job = builder::<App>(2).start().await.unwrap();
        for node in [job, lone] {
            node.update(|app| app.hits.add(1)).unwrap();
            let started = Instant::now();
            assert!(!node.shutdown().await);
            assert!(started.elapsed().as_millis() < 2_500, "{:?}", started.elapsed());
        }
    });
}

#[test]
fn a_node_that_stops_together_with_its_only_peer_delivers_to_a_new_pod() {
    for has_stores in [false, true] {
        simulate(1, async |network| {
            let start = async |pod: Builder<App>| {
                let pod = if has_stores { pod.store(try_open(&Disk::default()).unwrap()) } else { pod };
                pod.start().await.unwrap()
            };
            let seed = start(builder(0)).await;
            let writer = start(builder(2)).await;
            pass(3).await;
            // The new pod has the lower name, and its first dial to the writer is lost.
            network.routes().blocked.insert((address(1), address(2)));
            let new = start(builder(1)).await;
            sleep(Duration::from_millis(400)).await;
            network.routes().blocked.clear();
            fill(&writer);
            assert_eq!(tokio::join!(seed.shutdown(), writer.shutdown()), (true, true));
            assert_eq!(new.read(|app| app.journal.len()), Ok(KEYS), "stores: {has_stores}");
        });
    }
}

#[test]
fn nodes_that_stop_together_return_false_only_if_a_connected_peer_stays_without_their_data() {
    for has_hung_peer in [false, true] {
        simulate(1, async |network| {
            let pods = [builder::<App>(0).start().await.unwrap(), builder(1).start().await.unwrap()];
            if !has_hung_peer {
                network.routes().far_side.insert(address(2));
            }
            let _third = builder::<App>(2).start().await.unwrap();
            pass(3).await;
            network.routes().far_side.insert(address(2));
            for pod in &pods {
                pod.update(|app| app.hits.add(1)).unwrap();
            }
            assert_eq!(
                tokio::join!(pods[0].shutdown(), pods[1].shutdown()),
                (!has_hung_peer, !has_hung_peer)
            );
        });
    }
}

/// Starts ten nodes with few links. Returns the last one, its neighbours, and the other nodes.
async fn partial_mesh(
    has_stores: bool,
    last_disk: Option<Disk>,
) -> (Node<App>, Vec<Node<App>>, Vec<Node<App>>) {
    let mut pods = Vec::new();
    for number in 0..9 {
        let pod = builder::<App>(number).few_links();
        let pod = if has_stores { pod.store(try_open(&Disk::default()).unwrap()) } else { pod };
        pods.push(pod.start().await.unwrap());
    }
    let mut last = builder(9).few_links();
    if let Some(disk) = last_disk {
        last = last.store(try_open(&disk).unwrap());
    }
    let last = last.start().await.unwrap();
    pass(3).await;
    let is_neighbour = |pod: &Node<App>| pod.status().unwrap().links.iter().any(|link| link.name == "pod-9");
    let (neighbours, others) = pods.into_iter().partition(is_neighbour);
    (last, neighbours, others)
}

#[test]
fn a_node_whose_neighbours_have_just_crashed_delivers_to_other_members() {
    for has_stores in [false, true] {
        simulate(1, async |network| {
            let (writer, neighbours, others) = partial_mesh(has_stores, None).await;
            for pod in &neighbours {
                network.simulation.unbind(pod.local_addr());
            }
            writer.update(|app| app.hits.add(1)).unwrap();
            let is_delivered = writer.shutdown().await;
            assert_eq!(others[0].read(|app| app.hits.value()), Ok(1), "stores: {has_stores}");
            assert!(is_delivered, "stores: {has_stores}");
        });
    }
}

#[test]
fn a_node_with_a_store_whose_neighbours_have_just_crashed_delivers_to_other_members() {
    simulate(1, async |network| {
        let (writer, neighbours, others) = partial_mesh(true, Some(Disk::default())).await;
        for pod in &neighbours {
            network.simulation.unbind(pod.local_addr());
        }
        writer.update(|app| app.hits.add(1)).unwrap();
        assert!(writer.shutdown().await);
        assert_eq!(others[0].read(|app| app.hits.value()), Ok(1));
    });
}

#[test]
fn a_node_whose_neighbours_have_crashed_or_stop_too_delivers_to_other_members() {
    simulate(1, async |network| {
        let (writer, neighbours, others) = partial_mesh(false, None).await;
        let (stopping, crashed) = neighbours.split_first().unwrap();
        for pod in crashed {
            network.simulation.unbind(pod.local_addr());
        }
        // The stopping neighbour cannot pass the write on.
        for pod in &others {
            network.routes().blocked.insert((stopping.local_addr(), pod.local_addr()));
        }
        writer.update(|app| app.hits.add(1)).unwrap();
        let (is_delivered, _) = tokio::join!(writer.shutdown(), stopping.shutdown());
        assert_eq!(others[0].read(|app| app.hits.value()), Ok(1));
        assert!(is_delivered);
    });
}

/// The restarted pods are ready before their first link, so a rolling deployment stops the next pod at once. Its only link then
/// leads to a pod that has crashed.
#[test]
fn a_node_with_a_store_and_a_dead_link_delivers_to_peers_that_have_just_restarted() {
    simulate(1, async |network| {
        network.simulation.set_addresses(SERVICE, (0..4).map(address).collect());
        let disks = [(); 4].map(|()| Disk::default());
        let start = async |number: u8| {
            let store = try_open(&disks[usize::from(number)]).unwrap();
            unseeded::<App>(number).peers([SERVICE]).store(store).start().await.unwrap()
        };
        let (_crashed, writer) = (start(0).await, start(1).await);
        let restarting = [start(2).await, start(3).await];
        writer.update(|app| app.hits.add(1)).unwrap();
        pass(6).await;
        network.simulation.unbind(address(0));
        for pod in restarting {
            assert!(pod.shutdown().await);
            network.simulation.unbind(pod.local_addr());
        }
        let restarted = [start(2).await, start(3).await];
        sleep(Duration::from_millis(30)).await;
        assert!(restarted.iter().all(|pod| pod.readiness().is_ready()));
        network.simulation.set_addresses(SERVICE, vec![address(2), address(3)]);
        writer.update(|app| app.hits.add(1)).unwrap();
        assert!(writer.shutdown().await);
        for pod in restarted {
            assert_eq!(pod.read(|app| app.hits.value()), Ok(2));
        }
    });
}

async fn start_stored(pod: Builder<App>, disk: &Disk) -> Node<App> {
    pod.store(try_open(disk).unwrap()).start().await.unwrap()
}

/// A restarted pod is ready before its first link. With few links, it first dials only its own address.
#[test]
fn a_node_with_a_store_that_stops_during_its_first_dials_delivers_its_writes() {
    for (few_links, delay_ms) in [(false, 10), (false, 60), (true, 10), (true, 110)] {
        simulate(1, async |network| {
            network.simulation.set_addresses(SERVICE, vec![address(1), address(0)]);
            let disk = Disk::default();
            let pod = || {
                let pod = unseeded(1).peers([SERVICE]);
                if few_links { pod.few_links() } else { pod }
            };
            let peer = start_stored(builder(0), &Disk::default()).await;
            let former = start_stored(pod(), &disk).await;
            pass(6).await;
            assert!(former.shutdown().await);
            network.simulation.unbind(address(1));
            pass(3).await;
            let writer = start_stored(pod(), &disk).await;
            sleep(Duration::from_millis(delay_ms)).await;
            assert!(writer.status().unwrap().links.is_empty());
            writer.update(|app| app.hits.add(1)).unwrap();
            assert!(writer.shutdown().await);
            assert_eq!(peer.read(|app| app.hits.value()), Ok(1), "few links: {few_links}, {delay_ms} ms");
        });
    }
}

/// The stopping pods list the restarted one as stopped, and do not know its new address.
#[test]
fn nodes_with_a_store_deliver_to_a_restarted_peer_whose_handshake_has_begun() {
    for has_link in [false, true] {
        simulate(1, async |network| {
            let disk = Disk::default();
            let writer = start_stored(builder(0), &Disk::default()).await;
            let other = start_stored(builder(1), &Disk::default()).await;
            let former = start_stored(builder(2), &disk).await;
            pass(6).await;
            assert!(former.shutdown().await);
            network.simulation.unbind(address(2));
            if !has_link {
                assert!(other.shutdown().await);
            }
            pass(3).await;
            writer.update(|app| app.hits.add(1)).unwrap();
            let restarted = start_stored(builder(2).listen(address(3)), &disk).await;
            sleep(Duration::from_millis(30)).await;
            let (is_delivered, _) = tokio::join!(writer.shutdown(), other.shutdown());
            assert!(is_delivered);
            assert_eq!(restarted.read(|app| app.hits.value()), Ok(1), "link: {has_link}");
        });
    }
}

#[test]
fn an_unanswered_first_dial_delays_the_shutdown_of_a_node_with_a_store_by_two_seconds_at_most() {
    simulate(1, async |_| {
        let laptop = start_stored(builder(1), &Disk::default()).await;
        pass(1).await;
        laptop.update(|app| app.hits.add(1)).unwrap();
        let started = Instant::now();
        assert!(!laptop.shutdown().await, "only the store has the write");
        assert!(started.elapsed() < Duration::from_millis(2_100), "{:?}", started.elapsed());
    });
}

#[test]
fn an_offline_node_with_a_store_shuts_down_at_once() {
    simulate(1, async |_| {
        let laptop = builder::<App>(1).store(try_open(&Disk::default()).unwrap()).start().await.unwrap();
        // The first dial fails meanwhile.
        pass(6).await;
        laptop.update(|app| app.hits.add(1)).unwrap();
        let started = Instant::now();
        assert!(!laptop.shutdown().await, "only the store has the write");
        assert!(started.elapsed() < Duration::from_millis(100), "{:?}", started.elapsed());
    });
}

#[test]
fn a_job_with_a_store_that_ends_before_its_first_dial_delivers_its_writes() {
    simulate(1, async |_| {
        let seed = builder::<App>(0).start().await.unwrap();
        let job = start_stored(builder(1), &Disk::default()).await;
        job.update(|app| app.hits.add(1)).unwrap();
        assert!(job.shutdown().await);
        assert_eq!(seed.read(|app| app.hits.value()), Ok(1));
    });
}

#[test]
fn a_shutdown_beside_a_healthy_peer_waits_for_no_dial() {
    simulate(1, async |_| {
        let seed = builder::<App>(0).start().await.unwrap();
        let writer = builder::<App>(1).store(try_open(&Disk::default()).unwrap()).start().await.unwrap();
        pass(3).await;
        writer.update(|app| app.hits.add(1)).unwrap();
        let started = Instant::now();
        assert!(writer.shutdown().await);
        assert!(started.elapsed() < Duration::from_secs(1), "{:?}", started.elapsed());
        assert_eq!(seed.read(|app| app.hits.value()), Ok(1));
    });
}

/// The peers stop waiting for a node that has departed, so no operator would retire it and recover its rights.
#[test]
fn a_node_that_keeps_its_rights_does_not_depart() {
    simulate(1, async |_| {
        let mut config = Config::new("shop");
        config.move_rights = false;
        let seed = builder::<BoundedCounter>(0).config(config).start().await.unwrap();
        let holder = builder::<BoundedCounter>(1).start().await.unwrap();
        pass(3).await;
        holder.update(|stock| stock.add(10)).unwrap();
        holder.shutdown().await;
        pass(3).await;
        assert_eq!(seed.status().unwrap().engine.blockers, [Blocker::Away { name: "pod-1".to_owned() }]);
    });
}

/// The first announcement ends by its timeout, because a crashed peer never confirms it. A new pod learns of the
/// departure from its seed, and revokes it at the hello. Some delays put that hello just before the timeout.
#[test]
fn a_node_departs_again_after_a_link_that_began_during_its_shutdown() {
    for delay_ms in (100..=600).step_by(100) {
        simulate(1, async |network| {
            let seed = builder::<App>(0).start().await.unwrap();
            let crashed = builder::<App>(2).start().await.unwrap();
            let departing = builder::<App>(3).start().await.unwrap();
            network.routes().latency = Duration::from_millis(50);
            pass(3).await;
            network.simulation.unbind(crashed.local_addr());
            let (is_delivered, _new) = tokio::join!(departing.shutdown(), async {
                sleep(Duration::from_millis(delay_ms)).await;
                builder::<App>(1).start().await.unwrap()
            });
            assert!(is_delivered);
            pass(3).await;
            let blockers = seed.status().unwrap().engine.blockers;
            assert!(!blockers.contains(&Blocker::Away { name: "pod-3".to_owned() }), "after {delay_ms} ms");
        });
    }
}

#[test]
#[cfg(feature = "host")]
fn a_shutdown_waits_until_a_peer_has_accepted_a_new_named_document() {
    simulate(1, async |_| {
        let server = builder::<App>(0).start().await.unwrap();
        let tool = builder::<App>(1).start().await.unwrap();
        pass(3).await;
        let named = server.host().open::<App>("named").await.unwrap();
        pass(3).await;
        tool.host().open::<App>("named").await.unwrap().update(|app| app.hits.add(1)).unwrap();
        assert!(tool.shutdown().await);
        assert_eq!(named.read(|app| app.hits.value()), Ok(1));
    });
}
