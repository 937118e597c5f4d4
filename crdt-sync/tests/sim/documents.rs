//! Hosts with many documents, with partitions and crashes. An oracle knows every write.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdt_core::{BoundedCounter, LwwMap, OrSet};
use crdt_sync::sim::rand::{RngExt, SeedableRng};
use crdt_sync::sim::{HostEvent, Hosts, HostsConfig, LinkSpeed, SimRng};

const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
const SECOND: Duration = Duration::from_secs(1);

/// The last two of five hosts keep all documents and are linked to all others. The first three are devices.
#[expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]
fn play(seed: u64) -> (u64, usize) {
    let mut rng = SimRng::seed_from_u64(seed);
    let mut hosts = Hosts::<OrSet<u32>>::new(5, &[3, 4], seed).unwrap();
    let pairs: Vec<(usize, usize)> = (0..5).flat_map(|a| [(a, 3), (a, 4)]).filter(|(a, b)| a < b).collect();
    pairs.iter().for_each(|(a, b)| hosts.link(*a, *b));
    let mut written: BTreeMap<&str, BTreeSet<u32>> = BTreeMap::new();
    let mut evicted_steps = 0;
    for element in 0..120 {
        let (host, name) = (rng.random_range(0..3), NAMES[rng.random_range(0..NAMES.len())]);
        match rng.random_range(0..10) {
            0 => hosts.close(host, name),
            1 => {
                let (a, b) = pairs[rng.random_range(0..pairs.len())];
                if rng.random_bool(0.5) { hosts.cut(a, b) } else { hosts.link(a, b) }
            }
            // A server restarts. Its devices still have the data that its disk lacks.
            2 if element % 3 == 0 => hosts.restart(rng.random_range(3..5)).unwrap(),
            _ => {
                hosts.write(host, name, |set| set.insert(element)).unwrap();
                written.entry(name).or_default().insert(element);
            }
        }
        hosts.run_for(Duration::from_millis([1, 30, 400, 9_000][rng.random_range(0..4)]));
        evicted_steps += usize::from(hosts.awake(3) < hosts.names(3).len());
    }
    pairs.iter().for_each(|(a, b)| hosts.link(*a, *b));
    hosts.run_for(60 * SECOND);
    assert_eq!((hosts.awake(3), hosts.awake(4)), (0, 0), "seed {seed}: nobody uses documents on a server");
    for (name, elements) in &written {
        for host in 0..5 {
            if host < 3 && !hosts.names(host).contains(name) {
                continue;
            }
            hosts.open(host, name).unwrap();
            let set = hosts.doc(host, name).unwrap();
            let found: BTreeSet<u32> = set.iter().copied().collect();
            assert_eq!(&found, elements, "seed {seed}: {name} on host {host}");
        }
    }
    (hosts.traffic().0, evicted_steps)
}

/// A write that races with the opening or closing of a substream arrives without a later write.
#[test]
fn every_write_reaches_all_hosts_that_have_its_document() {
    let mut evicted_steps = 0;
    for seed in 0..12 {
        evicted_steps += play(seed).1;
    }
    assert!(evicted_steps > 300, "documents rested at {evicted_steps} moments");
}

/// An evicted document sends nothing.
#[test]
fn a_device_holds_only_its_documents_and_writes_under_one_id() {
    let mut hosts = Hosts::<OrSet<u32>>::new(3, &[2], 1).unwrap();
    hosts.link(0, 2);
    hosts.link(1, 2);
    for round in 0..200 {
        hosts.write(0, "mine", |set| set.insert(round)).unwrap();
        hosts.close(0, "mine");
        hosts.run_for(10 * SECOND);
        assert_eq!((hosts.awake(0), hosts.awake(2)), (0, 0), "round {round}: it rests everywhere");
    }
    assert_eq!(hosts.names(1), Vec::<&str>::new());
    hosts.open(1, "mine").unwrap();
    hosts.run_for(SECOND);
    let set = hosts.doc(1, "mine").unwrap();
    assert_eq!(set.len(), 200);
    assert_eq!(set.context().replicas(), 1, "no rest costs a replica id");
}

#[test]
fn equal_servers_reconnect_with_few_bytes_and_changed_documents_follow() {
    let mut hosts = Hosts::<OrSet<u32>>::new(2, &[0, 1], 1).unwrap();
    hosts.link(0, 1);
    let names: Vec<String> = (0..500).map(|at| format!("boards/{at}")).collect();
    for name in &names {
        hosts.write(0, name, |set| set.insert(1)).unwrap();
        hosts.close(0, name);
    }
    hosts.run_for(20 * SECOND);
    assert_eq!((hosts.awake(0), hosts.awake(1), hosts.names(1).len()), (0, 0, 500));
    let reconnect = |hosts: &mut Hosts<OrSet<u32>>| {
        hosts.cut(0, 1);
        let before = hosts.traffic().1;
        hosts.link(0, 1);
        hosts.run_for(10 * SECOND);
        hosts.traffic().1 - before
    };
    let bytes = reconnect(&mut hosts);
    // The hosts compare one hash of their documents, and one of their tombstones.
    assert!(bytes < 150, "{bytes} bytes for equal hosts");
    let idle = hosts.traffic().0;
    hosts.run_for(600 * SECOND);
    assert_eq!(hosts.traffic().0, idle, "resting documents send nothing");

    hosts.cut(0, 1);
    for name in names.iter().step_by(50) {
        hosts.write(1, name, |set| set.insert(2)).unwrap();
        hosts.close(1, name);
    }
    hosts.run_for(10 * SECOND);
    let bytes = reconnect(&mut hosts);
    assert!(bytes < 30_000, "{bytes} bytes for ten documents");
    hosts.open(0, &names[100]).unwrap();
    assert!(hosts.doc(0, &names[100]).is_some_and(|set| set.contains(&2)));
}

/// Sells one unit, and waits until the sale is on the disk.
fn sell(hosts: &mut Hosts<BoundedCounter>, host: usize, name: &str) -> bool {
    let sold = hosts.write(host, name, |stock| stock.sub(1)).is_ok_and(|written| written.value.is_ok());
    hosts.run_for(Duration::from_millis(250));
    sold
}

/// Sells from these hosts until ten consecutive rounds sell nothing. Returns the number of units sold.
fn sell_out(hosts: &mut Hosts<BoundedCounter>, sellers: &[usize], name: &str) -> u64 {
    let (mut sold, mut idle_rounds) = (0, 0);
    while idle_rounds < 10 {
        let units: u64 = sellers.iter().map(|host| u64::from(sell(hosts, *host, name))).sum();
        (sold, idle_rounds) = (sold + units, if units == 0 { idle_rounds + 1 } else { 0 });
    }
    sold
}

/// Four hosts sell from three bounded counters. They crash, lose links, and close documents, which are then evicted.
#[test]
fn every_unit_of_a_named_bounded_counter_is_sold_exactly_once() {
    for seed in 0..2 {
        let (mut rng, all) = (SimRng::seed_from_u64(seed), [0, 1, 2, 3]);
        let mut hosts = Hosts::<BoundedCounter>::new(4, &[3], seed).unwrap();
        let pairs: Vec<(usize, usize)> = all.iter().flat_map(|a| (0..*a).map(|b| (b, *a))).collect();
        pairs.iter().for_each(|(a, b)| hosts.link(*a, *b));
        let mut left: BTreeMap<&str, u64> = BTreeMap::new();
        for _ in 0..150 {
            let (host, name) = (rng.random_range(0..4), NAMES[rng.random_range(0..3)]);
            match rng.random_range(0..12) {
                0 => hosts.restart(host).unwrap(),
                1 => hosts.close(host, name),
                2 | 3 => {
                    let (a, b) = pairs[rng.random_range(0..pairs.len())];
                    if rng.random_bool(0.3) { hosts.cut(a, b) } else { hosts.link(a, b) }
                }
                4 => {
                    hosts.write(host, name, |stock| stock.add(5)).unwrap();
                    *left.entry(name).or_default() += 5;
                }
                _ if sell(&mut hosts, host, name) => {
                    let left = left.get_mut(name).expect("nothing was there to sell");
                    *left = left.checked_sub(1).expect("a unit was sold twice");
                }
                _ => {}
            }
            hosts.run_for(Duration::from_millis([250, 2_000, 9_000][rng.random_range(0..3)]));
        }
        pairs.iter().for_each(|(a, b)| hosts.link(*a, *b));
        for (name, left) in left {
            assert_eq!(sell_out(&mut hosts, &all, name), left, "seed {seed}: {name}");
            assert!(all.iter().all(|host| hosts.doc(*host, name).is_some_and(|stock| stock.value() == 0)));
        }
    }
}

#[test]
fn the_units_of_a_retired_host_are_sold_by_others() {
    let mut hosts = Hosts::<BoundedCounter>::new(3, &[2], 1).unwrap();
    [(0, 1), (0, 2), (1, 2)].into_iter().for_each(|(a, b)| hosts.link(a, b));
    hosts.write(0, "a", |stock| stock.add(40)).unwrap();
    hosts.open(1, "a").unwrap();
    hosts.run_for(SECOND);
    hosts.cut(0, 1);
    hosts.cut(0, 2);
    let sold = sell_out(&mut hosts, &[1], "a");
    assert!(sold < 40, "the host that is away has the rest");
    hosts.close(1, "a");
    hosts.run_for(20 * SECOND);
    assert_eq!(hosts.awake(1), 0);
    hosts.retire(0);
    hosts.restart(1).unwrap();
    hosts.link(1, 2);
    hosts.open(1, "a").unwrap();
    hosts.run_for(30 * SECOND);
    assert_eq!(sell_out(&mut hosts, &[1], "a"), 40 - sold);
}

#[test]
fn removed_keys_of_a_named_document_free_their_memory() {
    let mut hosts = Hosts::<LwwMap<u32, u32>>::new(3, &[], 1).unwrap();
    [(0, 1), (0, 2), (1, 2)].into_iter().for_each(|(a, b)| hosts.link(a, b));
    for host in 0..3 {
        hosts.write(host, "a", |map| (0..50).for_each(|key| map.insert(key, key))).unwrap();
        hosts.run_for(SECOND);
    }
    hosts.cut(0, 2);
    hosts.write(1, "a", |map| (0..50).for_each(|key| _ = map.remove(&key))).unwrap();
    hosts.run_for(SECOND);
    hosts.cut(1, 2);
    hosts.run_for(60 * SECOND);
    let live = |hosts: &Hosts<LwwMap<u32, u32>>| {
        [0, 1, 2].map(|host| hosts.doc(host, "a").map(|map| map.live_len()))
    };
    assert_eq!(live(&hosts), [Some(50); 3], "a host that cannot ask all others keeps the tombstones");
    // Host 1 now has all links, although it lacks the lowest name.
    hosts.link(1, 2);
    hosts.run_for(60 * SECOND);
    assert_eq!(live(&hosts), [Some(0); 3]);
}

/// Returns two servers. The first one has this many closed documents.
fn servers(documents: u32, seed: u64) -> Hosts<OrSet<u32>> {
    let mut hosts = Hosts::<OrSet<u32>>::new(2, &[0, 1], seed).expect("the default configuration");
    (0..documents).for_each(|at| insert(&mut hosts, 0, at, 0));
    hosts.run_for(SECOND);
    hosts
}

fn insert(hosts: &mut Hosts<OrSet<u32>>, host: usize, document: u32, element: u32) {
    hosts.write(host, &document.to_string(), |set| set.insert(element)).expect("a small update");
    hosts.close(host, &document.to_string());
}

/// Disconnects the hosts. Returns how many documents on `host` contain this element.
fn count_containing(hosts: &mut Hosts<OrSet<u32>>, host: usize, element: u32) -> usize {
    hosts.cut(0, 1);
    let mut names: Vec<String> = hosts.names(host).into_iter().map(str::to_owned).collect();
    names.retain(|name| {
        hosts.open(host, name).expect("a disk without faults");
        hosts.close(host, name);
        hosts.doc(host, name).is_some_and(|set| set.contains(&element))
    });
    names.len()
}

fn run_until(hosts: &mut Hosts<OrSet<u32>>, done: impl Fn(&Hosts<OrSet<u32>>) -> bool) {
    for _ in 0..10_000 {
        if done(hosts) {
            return;
        }
        hosts.run_for(SECOND / 100);
    }
    unreachable!("the backlogs stay at {:?} and {:?}", hosts.backlog(0, 1), hosts.backlog(1, 0));
}

#[test]
fn an_empty_backlog_means_that_the_documents_have_arrived() {
    for (seed, documents) in [0, 1, 17, 120].into_iter().enumerate() {
        for (dialer, observer) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
            let mut hosts = servers(documents, seed as u64);
            let done = |hosts: &Hosts<_>| {
                let backlog = hosts.backlog(observer, 1 - observer);
                backlog.is_some_and(|(missing, unconfirmed)| [unconfirmed, missing][observer] == 0)
            };
            hosts.link(dialer, 1 - dialer);
            run_until(&mut hosts, done);
            assert_eq!(count_containing(&mut hosts, 1, 0), documents as usize, "a join");
            (0..documents).step_by(7).for_each(|at| insert(&mut hosts, 0, at, 1));
            hosts.run_for(SECOND);
            hosts.link(dialer, 1 - dialer);
            run_until(&mut hosts, done);
            assert_eq!(count_containing(&mut hosts, 1, 1), documents.div_ceil(7) as usize, "a return");
        }
    }
}

#[test]
fn a_host_without_memory_gets_all_documents_later_and_is_asked_rarely() {
    let mut hosts = servers(30, 1);
    hosts.limit_memory(1, 0);
    hosts.open(1, "large").unwrap();
    hosts.link(0, 1);
    hosts.run_for(10 * SECOND);
    let before = hosts.traffic().0;
    hosts.run_for(10 * SECOND);
    let frames = hosts.traffic().0 - before;
    assert!(frames <= 40, "{frames} frames: one attempt a second takes three");
    assert_eq!((hosts.names(1), hosts.backlog(1, 0)), (vec!["large"], Some((30, 0))));
    hosts.limit_memory(1, 5);
    run_until(&mut hosts, |hosts| hosts.backlog(1, 0) == Some((0, 0)));
    assert_eq!(count_containing(&mut hosts, 1, 0), 30);
}

#[test]
fn a_full_catch_up_waits_for_documents_deferred_by_the_memory_limit() {
    let cases = [(1, 0, 0), (1, 1, 0), (1, 1, 1), (30, 0, 0), (30, 20, 5)];
    for (seed, (count, deleted, renewed)) in (0..30).zip(cases.into_iter().cycle()) {
        let mut hosts = Hosts::<OrSet<u32>>::cluster(&HostsConfig::new(2), seed).unwrap();
        hosts.link(0, 1);
        hosts.set_speed(0, 1, LinkSpeed::new(100_000_000, SECOND / 10));
        hosts.write(1, "large", |set| set.insert(0)).unwrap();
        hosts.run_for(5 * SECOND);
        hosts.limit_memory(1, 0);
        for name in 0..count {
            hosts.write(0, &name.to_string(), |set| set.insert(1)).unwrap();
        }
        hosts.run_for(Duration::from_millis([0, 20, 500][seed as usize % 3]));
        (0..deleted).for_each(|name| assert!(hosts.delete(0, &name.to_string()).unwrap()));
        for name in 0..renewed {
            hosts.write(0, &name.to_string(), |set| set.insert(1)).unwrap();
        }
        hosts.run_for(SECOND / 5);
        hosts.catch_up(1, None);
        let event = hosts.next_event(hosts.elapsed() + SECOND).or_else(|| {
            hosts.limit_memory(1, 100);
            hosts.next_event(hosts.elapsed() + 10 * SECOND)
        });
        assert!(matches!(event, Some(HostEvent::CaughtUp { .. })), "seed {seed}: {event:?}");
        assert_eq!(count_containing(&mut hosts, 1, 1), count - deleted + renewed, "seed {seed}");
    }
}

#[test]
fn a_rejected_document_is_retried_after_a_minute() {
    let mut hosts = servers(1, 1);
    hosts.link(0, 1);
    hosts.run_for(5 * SECOND);
    hosts.write(0, "0", |set| set.insert(1)).unwrap();
    hosts.run_for(SECOND);
    assert!(hosts.refuse(1, 0, "0"));
    hosts.write(0, "0", |set| set.insert(2)).unwrap();
    hosts.run_for(50 * SECOND);
    assert_eq!(hosts.backlog(0, 1), Some((0, 1)));
    hosts.run_for(15 * SECOND);
    assert_eq!((hosts.backlog(0, 1), count_containing(&mut hosts, 1, 2)), (Some((0, 0)), 1));
}

#[test]
fn a_reader_keeps_its_own_writes_and_becomes_silent() {
    let mut hosts = servers(1, 1);
    hosts.admit_reader(0, 1);
    insert(&mut hosts, 1, 0, 1);
    hosts.link(0, 1);
    hosts.run_for(10 * SECOND);
    let before = hosts.traffic().0;
    hosts.run_for(100 * SECOND);
    assert_eq!(hosts.traffic().0, before);
    assert_eq!(
        [
            count_containing(&mut hosts, 1, 0),
            count_containing(&mut hosts, 1, 1),
            count_containing(&mut hosts, 0, 1)
        ],
        [1, 1, 0]
    );
}
