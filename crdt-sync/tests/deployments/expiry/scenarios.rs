//! Written histories of nodes.

use std::time::Duration;

use crdt_core::{Crdt, ExpiringMap, GCounter, OrMap};
use crdt_sync::proto::Blocker;
use crdt_sync::{Node, Replicated};

use super::{DAY, ENTRIES_PER_LOGIN, Logins, TTL, entries, live_keys, log_in};
use crate::network::simulate;
use crate::pod::{address, builder, pass, unseeded};

const TWO_HOURS: Duration = Duration::from_secs(2 * 3600);

async fn start<T: Replicated>(number: u8) -> Node<T> {
    let node = builder(number).start().await.unwrap();
    pass(2).await;
    node
}

fn frames_out(pods: &[Node<Logins>]) -> u64 {
    pods.iter().map(|pod| pod.status().unwrap().engine.counters.frames_out).sum()
}

#[test]
fn a_single_node_frees_expired_and_removed_keys() {
    simulate(1, async |_| {
        let pod = start(0).await;
        log_in(&pod, 0..2, DAY);
        log_in(&pod, 2..5, TTL);
        pod.update(|logins| logins.remove(&0)).unwrap();
        pass(TTL.as_secs() - 1).await;
        assert_eq!((live_keys(&pod), entries(&pod)), (vec![1, 2, 3, 4], 4 * ENTRIES_PER_LOGIN));
        pass(1).await;
        assert_eq!((live_keys(&pod), entries(&pod)), (vec![1], 4 * ENTRIES_PER_LOGIN));
        pass(25).await;
        assert_eq!((live_keys(&pod), entries(&pod)), (vec![1], ENTRIES_PER_LOGIN));
    });
}

#[test]
fn deadlines_in_the_future_cause_no_frame() {
    simulate(1, async |_| {
        let pods = [start(0).await, start(1).await, start(2).await];
        log_in(&pods[1], 0..5, DAY);
        pass(5).await;
        let before = frames_out(&pods);
        pass(300).await;
        assert_eq!(frames_out(&pods), before);
    });
}

#[test]
fn a_map_inside_another_map_is_freed_with_its_outer_key() {
    type Tenants = OrMap<u8, ExpiringMap<u32, GCounter>>;
    simulate(1, async |_| {
        let pods = [start::<Tenants>(0).await, start(1).await];
        for pod in &pods {
            for (tenant, ttl) in [(1, TTL), (2, DAY), (3, DAY)] {
                pod.update(|tenants| tenants.entry(&tenant).entry(7, ttl).add(5)).unwrap();
            }
        }
        pass(1).await;
        pods[0].update(|tenants| tenants.remove(&3)).unwrap();
        pods[1].update(|tenants| tenants.entry(&3).touch(&7, 2 * DAY).is_some()).unwrap();
        pass(TTL.as_secs() + 30).await;
        for pod in &pods {
            let tenants = pod.read(|tenants| Vec::from_iter(tenants.keys().copied())).unwrap();
            let hits = pod.read(|tenants| tenants[&2].at(pod.now()).get(&7).map(GCounter::value)).unwrap();
            // Each pod has written a deadline and a total.
            assert_eq!((tenants, hits, entries(pod)), (vec![2], Some(10), 4));
        }
    });
}

#[test]
fn another_member_collects_if_the_lowest_name_lacks_the_field_and_that_clock_counts() {
    #[derive(Crdt)]
    struct Before {
        #[crdt(tag = 1)]
        hits: GCounter,
    }
    #[derive(Crdt)]
    struct After {
        #[crdt(tag = 1)]
        hits: GCounter,
        #[crdt(tag = 2)]
        logins: Logins,
    }
    simulate(1, async |network| {
        network.simulation.set_clock_ahead("pod-1", TWO_HOURS);
        let (old, new) = (start::<Before>(0).await, start::<After>(1).await);
        new.update(|app| app.logins.insert(1, TTL).set(1)).unwrap();
        pass(200).await;
        assert_eq!([entries(&old), entries(&new)], [ENTRIES_PER_LOGIN; 2], "an upgrade could extend the key");
        network.simulation.set_clock_ahead("pod-0", TWO_HOURS);
        pass(90).await;
        assert_eq!([entries(&old), entries(&new)], [0; 2]);

        new.update(|app| app.logins.insert(2, TTL).set(2)).unwrap();
        pass(TTL.as_secs() + 60).await;
        assert_eq!([entries(&old), entries(&new)], [0; 2]);
    });
}

#[test]
fn a_slow_clock_is_reported_and_delays_only_expired_keys_until_it_is_corrected() {
    simulate(1, async |network| {
        for name in ["pod-0", "pod-1"] {
            network.simulation.set_clock_ahead(name, TWO_HOURS);
        }
        let pods = [start(0).await, start(1).await, start(2).await];
        let blockers = |pod: &Node<Logins>| pod.status().unwrap().engine.blockers;
        let slow_clock = [Blocker::SlowClock { name: "pod-2".into() }];
        log_in(&pods[0], 0..3, TTL);
        pass(TTL.as_secs() + 60).await;
        assert_eq!((live_keys(&pods[0]), live_keys(&pods[2])), (vec![], vec![0, 1, 2]));

        // The removal needs a round. The report must last through it.
        pods[1].update(|logins| logins.remove(&0)).unwrap();
        for _ in 0..400 {
            assert_eq!([blockers(&pods[0]), blockers(&pods[1])], [slow_clock.clone(), slow_clock.clone()]);
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        assert_eq!((entries(&pods[0]), blockers(&pods[2])), (2 * ENTRIES_PER_LOGIN, vec![]));

        let before = frames_out(&pods);
        pass(200).await;
        // Two pods read the slow clock, with a request and a response, at most every 20 seconds.
        assert!(frames_out(&pods) - before <= 2 * 2 * 10);

        network.simulation.set_clock_ahead("pod-2", TWO_HOURS);
        pass(45).await;
        for pod in &pods {
            assert_eq!((entries(pod), blockers(pod)), (0, vec![]));
        }
    });
}

#[test]
fn a_member_with_few_links_follows_a_slow_clock_without_further_rounds() {
    const SIZE: u8 = 10;
    simulate(1, async |network| {
        let mut pods = Vec::<Node<Logins>>::new();
        for number in 0..SIZE {
            network.simulation.set_clock_ahead(&format!("pod-{number}"), TWO_HOURS);
            // A pod keeps its link to a seed, so the first one must not be the seed of all.
            let seed = number.checked_sub(1).map(address);
            pods.push(unseeded(number).peers(seed).few_links().start().await.unwrap());
        }
        pass(40).await;
        let status = || pods[0].status().unwrap();
        let is_neighbour = |pod: &&Node<Logins>| status().links.iter().any(|link| link.name == pod.name());
        let slow = pods[1..].iter().find(|pod| !is_neighbour(pod)).expect("the mesh is not full").name();
        network.simulation.set_clock_ahead(slow, Duration::ZERO);
        log_in(&pods[0], 0..1, Duration::ZERO);
        pass(130).await;
        assert_eq!(status().engine.blockers, [Blocker::SlowClock { name: slow.into() }]);
        assert_eq!(status().engine.counters.stability_rounds, 1);
    });
}

#[test]
fn keys_whose_entries_are_in_different_pages_are_freed_whole() {
    const KEYS: u32 = 10_000;
    simulate(1, async |_| {
        let pods = [start(0).await, start(1).await];
        log_in(&pods[0], 0..KEYS, TTL);
        pass(5).await;
        let ttl_of = |key: u32| if key.is_multiple_of(100) { DAY } else { TTL };
        pods[1].update_each(0..KEYS, |logins, key| _ = logins.touch(key, ttl_of(*key))).unwrap();
        pass(TTL.as_secs() + 30).await;
        let extended = Vec::from_iter((0..KEYS).step_by(100));
        for pod in &pods {
            assert_eq!((live_keys(pod), entries(pod)), (extended.clone(), 100 * ENTRIES_PER_LOGIN));
        }
    });
}
