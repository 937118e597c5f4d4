//! Membership churn: the member list, automatic retirement, and garbage collection without a designated node.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use std::collections::BTreeSet;
use std::time::Duration;

use crdt_core::LwwMap;
use crdt_sync::proto::{Event, MemberState};
use crdt_sync::sim::rand::seq::SliceRandom;
use crdt_sync::sim::rand::{RngExt, SeedableRng};
use crdt_sync::sim::{Cluster, Links, SimConfig, SimRng};

use crate::size;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

type Fleet = Cluster<LwwMap<usize, String>>;

fn config(nodes: usize, retire_after: Option<Duration>) -> SimConfig {
    let mut config = SimConfig::quic(nodes);
    config.names = true;
    config.engine.retire_after = retire_after;
    config
}

fn start(config: SimConfig, seed: u64) -> Fleet {
    let mut fleet = Fleet::new(config, seed).unwrap();
    fleet.run_for(5 * SECOND);
    fleet
}

/// Lets time pass. Returns the members that any node has reported in this state.
fn reported(fleet: &mut Fleet, state: MemberState, time: Duration) -> BTreeSet<usize> {
    let end = fleet.now() + time;
    let events = std::iter::from_fn(|| fleet.step(end)).flat_map(|step| step.events);
    let number = |(_, event)| match event {
        Event::Member(member) if member.state == state => member.name["node-".len()..].parse().ok(),
        _ => None,
    };
    events.filter_map(number).collect()
}

fn retired(fleet: &mut Fleet, time: Duration) -> BTreeSet<usize> {
    reported(fleet, MemberState::Retired, time)
}

fn leave_tombstone(fleet: &mut Fleet, node: usize, key: usize) {
    fleet.write(node, |services| services.insert(key, String::new())).unwrap();
    fleet.write(node, |services| _ = services.remove(&key)).unwrap();
}

fn entries(fleet: &Fleet) -> usize {
    fleet.engines().map(|(_, engine)| engine.doc().live_len()).max().unwrap()
}

#[test]
fn survivors_report_all_killed_nodes_as_unreachable() {
    for left in [2, 3, 5] {
        let mut fleet = start(config(8, None), 1);
        (left..8).for_each(|node| fleet.crash(node));
        assert_eq!(reported(&mut fleet, MemberState::Missed, 2 * MINUTE), (left..8).collect());
    }
}

#[test]
fn a_star_collects_tombstones_with_any_hub_and_reports_no_device_unreachable() {
    for server in [0, 3, 6] {
        let mut config = config(7, None);
        config.links = Links::Pairs((0..7).map(|device| (device, server)).collect());
        let mut fleet = start(config, 1);
        for key in 0..2 {
            leave_tombstone(&mut fleet, 1, key);
            assert_eq!(entries(&fleet), 1);
            fleet.run_for(35 * SECOND);
            assert_eq!(entries(&fleet), 0, "server {server}");
        }
        assert_eq!(reported(&mut fleet, MemberState::Missed, 5 * MINUTE), [].into());
    }
}

#[test]
fn one_node_collects_in_a_mesh_although_there_always_are_tombstones() {
    let mut fleet = start(config(7, None), 1);
    for key in 0..100 {
        leave_tombstone(&mut fleet, 1, key);
        fleet.run_for(SECOND);
    }
    assert!(entries(&fleet) <= 15);
    assert!(fleet.engines().skip(2).all(|(_, engine)| engine.status().counters.writes == 0));
}

#[test]
fn a_killed_member_keeps_tombstones_only_until_retire_after() {
    for (nodes, few_links, retire_after) in
        [(4, false, None), (3, false, Some(MINUTE)), (24, true, Some(MINUTE))]
    {
        let mut config = config(nodes, retire_after);
        config.engine.few_links = few_links;
        config.links = Links::Members { seeds: 1 };
        let mut fleet = start(config, 1);
        fleet.crash(2);
        leave_tombstone(&mut fleet, 1, 0);
        assert_eq!((retired(&mut fleet, MINUTE), entries(&fleet)), ([].into(), 1));
        let expected = if retire_after.is_some() { ([2].into(), 0) } else { ([].into(), 1) };
        assert_eq!((retired(&mut fleet, 2 * MINUTE), entries(&fleet)), expected, "{nodes} nodes");
    }
}

#[test]
fn only_a_side_with_most_members_retires_the_others() {
    for seed in 0..size(12, 400) {
        let mut rng = SimRng::seed_from_u64(seed);
        let mut nodes: Vec<usize> = (0..rng.random_range(2..9)).collect();
        let mut fleet = start(config(nodes.len(), Some(rng.random_range(5..30) * SECOND)), seed);
        nodes.shuffle(&mut rng);
        let (first, rest) = nodes.split_at(rng.random_range(1..nodes.len()));
        let (second, third) = rest.split_at(rng.random_range(0..rest.len()));
        let sides = [first, second, third];
        fleet.partition(&sides);
        let mut found = retired(&mut fleet, 3 * MINUTE);
        fleet.heal();
        found.extend(retired(&mut fleet, 40 * SECOND));
        let majority = sides.into_iter().find(|side| 2 * side.len() > nodes.len());
        let others = nodes.iter().copied().filter(|node| majority.is_some_and(|side| !side.contains(node)));
        assert_eq!(found, others.collect(), "seed {seed}: {sides:?}");
    }
}

#[test]
fn new_members_do_not_make_the_smaller_side_a_majority() {
    let mut fleet = Fleet::new(config(8, Some(20 * SECOND)), 1).unwrap();
    (5..8).for_each(|node| fleet.crash(node));
    fleet.run_for(5 * SECOND);
    fleet.partition(&[&[0, 1, 2]]);
    // The smaller side still lists the others as present.
    fleet.run_for(5 * SECOND);
    (5..8).for_each(|node| fleet.restart(node).unwrap());
    assert_eq!(retired(&mut fleet, 5 * MINUTE), [3, 4].into());
}

/// Starts only the first nodes. The others are later pods.
fn start_some(config: SimConfig, running: usize, seed: u64) -> Fleet {
    let mut fleet = Fleet::new(config, seed).unwrap();
    (running..fleet.len()).for_each(|node| fleet.crash(node));
    fleet.run_for(5 * SECOND);
    fleet
}

#[test]
fn rolling_deployments_retire_all_former_pods_even_if_one_is_killed() {
    for (pods, deployments, killed) in [(3, 1, None), (3, 3, None), (3, 2, Some(4)), (10, 1, Some(0))] {
        let former = pods * deployments;
        let mut fleet = start_some(config(former + pods, Some(2 * MINUTE)), pods, 1);
        for old in 0..former {
            fleet.restart(old + pods).unwrap();
            fleet.run_for(5 * SECOND);
            if killed == Some(old) { fleet.crash(old) } else { fleet.stop(old) }
        }
        leave_tombstone(&mut fleet, former, 0);
        assert_eq!(
            retired(&mut fleet, 4 * MINUTE),
            (0..former).collect(),
            "{pods} pods, {deployments} times"
        );
        assert_eq!(entries(&fleet), 0);
    }
}

#[test]
fn random_rolling_deployments_retire_all_former_pods() {
    for seed in 0..size(20, 200) {
        let mut rng = SimRng::seed_from_u64(seed);
        let pods = rng.random_range(2..7);
        let former = pods * rng.random_range(1..4);
        // Whether a new pod starts before the old one stops.
        let has_surge = rng.random_bool(0.5);
        let killed = (pods > 2 && rng.random_bool(0.6)).then(|| rng.random_range(0..former));
        let mut config = config(former + pods, Some(rng.random_range(10..90) * SECOND));
        config.disk = Some((Duration::from_millis(1), Duration::from_millis(50)));
        let mut fleet = start_some(config, pods, seed);
        let mut found = BTreeSet::new();
        for old in 0..former {
            for starts in [has_surge, !has_surge] {
                match starts {
                    true => fleet.restart(old + pods).unwrap(),
                    false if killed == Some(old) => fleet.crash(old),
                    false => fleet.stop(old),
                }
                found.extend(retired(&mut fleet, rng.random_range(3..6) * SECOND));
            }
        }
        found.extend(retired(&mut fleet, 4 * MINUTE));
        assert_eq!(found, (0..former).collect(), "seed {seed}: {pods} pods, {has_surge}, {killed:?}");
    }
}

#[test]
fn a_deployment_of_two_pods_without_pauses_retires_both() {
    for seed in 0..20 {
        let mut config = config(4, Some(10 * SECOND));
        config.latency = (SECOND / 1_000, SECOND / 500);
        config.reconnect = config.latency;
        let mut fleet = start_some(config, 2, seed);
        fleet.run_for(seed as u32 * SECOND / 20);
        for old in 0..2 {
            fleet.stop(old);
            fleet.restart(old + 2).unwrap();
            fleet.run_for(SECOND / 20);
        }
        assert_eq!(retired(&mut fleet, MINUTE), [0, 1].into(), "seed {seed}");
    }
}

#[test]
fn a_rolling_deployment_with_few_links_retires_all_former_pods() {
    let pods = 14;
    let mut config = config(1 + 3 * pods, Some(2 * MINUTE));
    config.engine.few_links = true;
    config.links = Links::Members { seeds: 1 };
    let mut fleet = start_some(config, 1 + pods, 1);
    for old in 1..=2 * pods {
        fleet.restart(old + pods).unwrap();
        fleet.run_for(3 * SECOND);
        fleet.stop(old);
    }
    assert_eq!(retired(&mut fleet, 4 * MINUTE), (1..=2 * pods).collect());
}

#[test]
fn the_rest_of_a_scale_in_retires_the_stopped_members_and_later_losses() {
    let mut fleet = start(config(9, Some(MINUTE)), 1);
    for stopped in [5..9, 3..5] {
        stopped.clone().for_each(|node| fleet.stop(node));
        assert_eq!(retired(&mut fleet, MINUTE - 2 * SECOND), [].into());
        assert_eq!(retired(&mut fleet, 10 * SECOND), stopped.collect());
    }
    fleet.crash(2);
    assert_eq!(retired(&mut fleet, 2 * MINUTE), [2].into());
}

#[test]
fn a_scale_in_to_half_or_less_retires_nobody_although_nodes_start_later() {
    for (members, left, later) in [(9, 3, 0), (4, 2, 0), (5, 2, 1), (5, 2, 4), (7, 2, 2)] {
        let mut fleet = start_some(config(members + later, Some(MINUTE)), members, 1);
        for node in left..members + later {
            if node < members {
                fleet.stop(node)
            } else {
                fleet.restart(node).unwrap()
            }
            fleet.run_for(3 * SECOND);
        }
        assert_eq!(retired(&mut fleet, 3 * MINUTE), [].into(), "{left} of {members}, and {later}");
    }
}

/// A member that has shut down gracefully counts until it is replaced.
#[test]
fn restarts_behind_a_partition_give_the_smaller_side_no_majority() {
    for seed in 0..size(20, 400) {
        let mut rng = SimRng::seed_from_u64(seed);
        let nodes = rng.random_range(3..9);
        let minority: Vec<usize> = (0..rng.random_range(1..=(nodes - 1) / 2)).collect();
        let stopped = rng.random_range(minority.len()..nodes)..nodes;
        let mut config = config(nodes, Some(20 * SECOND));
        config.disk = Some((Duration::from_millis(1), Duration::from_millis(50)));
        let mut fleet = start(config, seed);
        stopped.clone().for_each(|node| fleet.stop(node));
        fleet.run_for(rng.random_range(0..18) * SECOND);
        fleet.partition(&[&minority]);
        stopped.clone().for_each(|node| fleet.restart(node).unwrap());
        let found = retired(&mut fleet, 3 * MINUTE);
        assert!(
            found.iter().all(|node| minority.contains(node)),
            "seed {seed}: {minority:?}, {stopped:?}, {found:?}"
        );
    }
}

#[test]
fn a_member_counts_again_after_its_restart() {
    let mut fleet = start(config(5, Some(MINUTE)), 1);
    for node in 2..5 {
        fleet.stop(node);
        fleet.restart(node).unwrap();
        fleet.run_for(10 * SECOND);
    }
    fleet.partition(&[&[0, 1]]);
    assert_eq!(retired(&mut fleet, 5 * MINUTE), [0, 1].into());
}

#[test]
fn a_healed_partition_converges_within_the_maximum_backoff_despite_stopped_pods() {
    for seed in 0..size(3, 20) {
        // Nodes 0 and 1 are the seeds, and the next four stay. The even nodes are one side of the partition.
        let mut config = config(66, None);
        config.links = Links::Members { seeds: 2 };
        config.dial_backoff_max = 30 * SECOND;
        let mut fleet = Fleet::new(config, seed).unwrap();
        (6..66).for_each(|node| fleet.crash(node));
        // Two seeds that start together can form two clusters.
        fleet.crash(1);
        fleet.run_for(10 * SECOND);
        fleet.restart(1).unwrap();
        fleet.run_for(20 * SECOND);
        assert!(fleet.is_linked(1, 2) && fleet.is_linked(2, 3));
        fleet.partition(&[&(0..66).step_by(2).collect::<Vec<_>>()]);
        for pods in (6..66).collect::<Vec<_>>().chunks(6) {
            pods.iter().for_each(|pod| fleet.restart(*pod).unwrap());
            fleet.run_for(15 * SECOND);
            pods.iter().for_each(|pod| fleet.stop(*pod));
        }
        (0..2).for_each(|node| fleet.stop(node));
        fleet.run_for(MINUTE);
        fleet.write(2, |services| services.insert(0, String::new())).unwrap();
        fleet.heal();
        assert!(fleet.converge(30 * SECOND).is_ok(), "seed {seed}");
    }
}

#[test]
fn a_short_token_names_one_incarnation_and_covers_its_earlier_writes() {
    let mut fleet = start(config(2, None), 1);
    for key in 0..20 {
        fleet.crash(1);
        fleet.restart(1).unwrap();
        leave_tombstone(&mut fleet, 1, key);
        fleet.run_for(5 * SECOND);
    }
    let written = fleet.write(1, |services| services.insert(0, "up".to_owned())).unwrap();
    let token = written.short_token().unwrap();
    assert!(fleet.engine(1).unwrap().token().updates().replicas() >= 20);
    assert!(written.token == token && token.to_string().len() <= 48);
    assert_eq!((token.updates().replicas(), token.updates().len()), (1, 3));
    assert!(!fleet.engine(0).unwrap().covers(&token));
    fleet.run_for(SECOND);
    assert!(fleet.engine(0).unwrap().covers(&token));
    assert_eq!(fleet.write(1, |_| ()).unwrap().short_token(), None);
}
