//! `evict_after`: its timer, the return of an evicted member, and the rejected combinations.

use crdt_core::{BoundedCounter, Json};
#[cfg(feature = "host")]
use crdt_sync::Host;
#[cfg(feature = "host")]
use crdt_sync::host::OpenError;
use crdt_sync::{Config, Node};

use crate::model::{App, has_garbage};
use crate::network::simulate;
use crate::pod::{EVICT_AFTER, address, builder, identity, pass, unseeded};

const TIMEOUT: u64 = EVICT_AFTER.as_secs();

async fn start(number: u8) -> Node<App> {
    let node = builder(number).evict_after(EVICT_AFTER).start().await.unwrap();
    pass(2).await;
    node
}

fn leave_tombstone(node: &Node<App>) {
    node.update(|app| app.settings.insert(0, 0)).unwrap();
    node.update(|app| app.settings.remove(&0)).unwrap();
}

/// Evicted members can rejoin.
#[test]
fn two_crashes_among_three_pods_block_garbage_collection_only_for_the_timeout() {
    simulate(1, async |network| {
        let pods = [start(0).await, start(1).await, start(2).await];
        network.simulation.unbind(address(1));
        network.simulation.unbind(address(2));
        let _replacement = start(3).await;
        leave_tombstone(&pods[0]);
        pass(TIMEOUT).await;
        assert!(has_garbage(&pods[0]));
        pass(25).await;
        assert!(!has_garbage(&pods[0]));

        let restarted = start(1).await;
        assert!(restarted.readiness().is_ready());
        restarted.update(|app| app.hits.add(1)).unwrap();
        pass(1).await;
        assert_eq!(pods[0].read(|app| app.hits.value()), Ok(1));
        network.simulation.unbind(address(1));
        leave_tombstone(&pods[0]);
        pass(TIMEOUT).await;
        assert!(has_garbage(&pods[0]), "a member that has returned counts again");
    });
}

#[test]
fn a_member_that_crashes_together_with_its_only_relay_is_evicted() {
    simulate(1, async |network| {
        let pods = [start(0).await, start(1).await, start(2).await, start(3).await];
        network
            .routes()
            .blocked
            .extend([(0, 3), (3, 0), (1, 3), (3, 1)].map(|(from, to)| (address(from), address(to))));
        pass(2 * TIMEOUT).await;
        assert_eq!(pods[0].status().unwrap().engine.blockers.len(), 1, "a relayed member stays");
        network.simulation.unbind(address(2));
        network.simulation.unbind(address(3));
        pass(2 * TIMEOUT).await;
        assert_eq!(pods[0].status().unwrap().engine.blockers, []);
    });
}

/// Each restarted pod learns of the crashed ones from another, so no pod has lost a link to them.
#[test]
fn crashed_members_are_evicted_after_a_rolling_restart_of_the_others() {
    simulate(1, async |network| {
        let mut pods = Vec::new();
        for number in 0..7 {
            pods.push(start(number).await);
        }
        for number in 3..7 {
            network.simulation.unbind(address(number));
        }
        for number in 0..3 {
            let pod = &mut pods[usize::from(number)];
            pod.shutdown().await;
            network.simulation.unbind(address(number));
            let node = unseeded(number).peers([address((number + 1) % 3)]).evict_after(EVICT_AFTER);
            *pod = node.start().await.unwrap();
            pass(2).await;
        }
        leave_tombstone(&pods[0]);
        assert_eq!(pods[0].status().unwrap().engine.blockers.len(), 4);
        pass(4 * TIMEOUT).await;
        assert_eq!(pods[0].status().unwrap().engine.blockers, []);
        assert!(!has_garbage(&pods[0]));
    });
}

#[test]
fn only_a_partition_beyond_the_timeout_undoes_a_reset_and_none_loses_a_write() {
    for (duration, balance) in [(TIMEOUT / 2, 1), (3 * TIMEOUT, 101)] {
        simulate(1, async |network| {
            let pods = [start(0).await, start(1).await, start(2).await];
            pods[2].update(|app| app.balance.add(100)).unwrap();
            pass(1).await;
            network.routes().far_side.insert(address(2));
            pods[0].update(|app| app.balance.reset()).unwrap();
            pods[2].update(|app| app.balance.add(1)).unwrap();
            pass(duration).await;
            assert_eq!(pods[2].status().unwrap().engine.blockers.len(), 2, "an isolated node evicts nobody");
            network.routes().far_side.clear();
            pass(40).await;
            for pod in &pods {
                assert_eq!(pod.read(|app| app.balance.value()), Ok(balance));
                assert_eq!(pod.readiness().reasons, []);
            }
        });
    }
}

#[test]
#[cfg(feature = "host")]
fn a_cluster_with_named_documents_evicts_nobody() {
    for is_host in [false, true] {
        simulate(1, async |network| {
            let pods = [start(0).await, start(1).await];
            let _other = if is_host {
                Host::builder()
                    .listen(address(2))
                    .identity(identity("host"))
                    .peers([address(0)])
                    .start()
                    .await
                    .unwrap()
            } else {
                let host = builder::<App>(2).start().await.unwrap().host();
                pass(3).await;
                leave_tombstone(&host.open("app").await.unwrap());
                host
            };
            pass(3).await;
            network.simulation.unbind(address(2));
            pass(3 * TIMEOUT).await;
            assert_eq!(pods[0].status().unwrap().engine.blockers.len(), 1, "host: {is_host}");
        });
    }
}

#[test]
#[cfg(feature = "host")]
fn each_unsafe_combination_gets_an_error_that_names_both_options() {
    simulate(1, async |_| {
        let mut config = Config::new("shop");
        config.evict_after = Some(EVICT_AFTER);
        let host = Host::builder().listen(address(0)).identity(identity("host")).config(config);
        let errors = [
            builder::<App>(0).evict_after(EVICT_AFTER).retire_after(EVICT_AFTER).start().await.unwrap_err(),
            builder::<BoundedCounter>(0).evict_after(EVICT_AFTER).start().await.unwrap_err(),
            builder::<Json>(0).evict_after(EVICT_AFTER).start().await.unwrap_err(),
            host.start().await.unwrap_err(),
        ];
        for error in errors.map(|error| error.to_string()) {
            assert!(error.contains("evict_after") && error.contains("retire_after"), "{error}");
        }
        assert_eq!(start(0).await.host().open::<App>("app").await.unwrap_err(), OpenError::EvictsMembers);
    });
}
