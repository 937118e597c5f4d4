//! Hosts that delete documents, with partitions and restarts. An oracle knows the history of each element.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdt_core::OrSet;
use crdt_sync::sim::rand::{RngExt, SeedableRng};
use crdt_sync::sim::{Hosts, SimRng};

const SECOND: Duration = Duration::from_secs(1);
const NAMES: [&str; 2] = ["a", "b"];
/// The first three hosts keep all documents. The last one is a device.
const PAIRS: [(usize, usize); 5] = [(0, 1), (0, 2), (1, 2), (3, 0), (3, 1)];

type Set = BTreeSet<u32>;

#[expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]
fn read(hosts: &mut Hosts<OrSet<u32>>, host: usize, name: &str) -> Set {
    if !hosts.names(host).contains(&name) {
        return Set::new();
    }
    hosts.open(host, name).unwrap();
    let elements = hosts.doc(host, name).unwrap().iter().copied().collect();
    hosts.close(host, name);
    elements
}

fn heal(hosts: &mut Hosts<OrSet<u32>>) {
    PAIRS.iter().for_each(|(a, b)| hosts.link(*a, *b));
    hosts.run_for(15 * SECOND);
}

/// Returns the number of edits that were dropped with a deleted copy.
#[expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]
fn play(seed: u64) -> usize {
    let mut rng = SimRng::seed_from_u64(seed);
    let mut hosts = Hosts::<OrSet<u32>>::new(4, &[0, 1, 2], seed).unwrap();
    heal(&mut hosts);
    // For each element, the elements of the copy into which it was written.
    let (mut deleted, mut basis) = (Set::new(), BTreeMap::new());
    for element in 0..60 {
        let (host, name) = (rng.random_range(0..4), NAMES[rng.random_range(0..2)]);
        let (a, b) = PAIRS[rng.random_range(0..PAIRS.len())];
        match rng.random_range(0..12) {
            0 | 1 => hosts.cut(a, b),
            2 | 3 => hosts.link(a, b),
            4 => hosts.restart(host).unwrap(),
            5 | 6 => {
                deleted.extend(read(&mut hosts, host, name));
                hosts.delete(host, name).unwrap();
            }
            _ => {
                basis.insert(element, read(&mut hosts, host, name));
                hosts.write(host, name, |set| set.insert(element)).unwrap();
                hosts.close(host, name);
            }
        }
        hosts.run_for(Duration::from_millis([1, 30, 100, 400, 3_000][rng.random_range(0..5)]));
    }
    heal(&mut hosts);
    let has_deleted_basis =
        |element: &u32| !deleted.contains(element) && !basis[element].is_disjoint(&deleted);
    for name in NAMES {
        let is_complete = |host| matches!(hosts.backlog(host, (host + 1) % 3), Some((0, _)));
        assert!((0..3).all(is_complete), "seed {seed}: a host still waits for a document");
        let mut end = read(&mut hosts, 0, name);
        assert!(end.is_disjoint(&deleted), "seed {seed}: deleted data is back");
        assert!(!end.iter().any(has_deleted_basis), "seed {seed}: an edit of a deleted copy shows");
        for host in 0..4 {
            hosts.write(host, name, |set| set.insert(100 + host as u32)).unwrap();
        }
        end.extend(100..104);
        hosts.run_for(10 * SECOND);
        for host in 0..4 {
            assert_eq!(read(&mut hosts, host, name), end, "seed {seed}, host {host}");
        }
    }
    basis.keys().copied().filter(has_deleted_basis).count()
}

#[test]
fn deleted_data_and_edits_of_it_never_return_and_later_writes_stay() {
    let dropped: usize = (0..crate::size(20, 400)).map(play).sum();
    assert!(dropped > 5, "only {dropped} edits were concurrent with a deletion");
}

#[test]
fn an_offline_edit_of_a_deleted_cart_stays_out_of_the_next_one_and_an_independent_cart_survives() {
    let mut hosts = Hosts::<OrSet<u32>>::new(2, &[0, 1], 1).unwrap();
    hosts.link(0, 1);
    hosts.write(0, "cart", |cart| cart.insert(1)).unwrap();
    hosts.run_for(SECOND);
    hosts.cut(0, 1);
    hosts.write(0, "other", |cart| cart.insert(1)).unwrap();
    for name in ["cart", "other"] {
        assert!(hosts.delete(0, name).unwrap());
        hosts.write(0, name, |cart| cart.insert(2)).unwrap();
        hosts.write(1, name, |cart| cart.insert(3)).unwrap();
    }
    hosts.link(0, 1);
    hosts.run_for(5 * SECOND);
    for host in 0..2 {
        assert_eq!(read(&mut hosts, host, "cart"), [2].into());
        assert_eq!(read(&mut hosts, host, "other"), [2, 3].into());
    }
}

#[test]
fn a_new_host_gets_the_tombstones_and_rejects_a_stale_copy() {
    let mut hosts = Hosts::<OrSet<u32>>::new(3, &[0, 1, 2], 1).unwrap();
    hosts.link(0, 1);
    let names: Vec<String> = (0..50).map(|at| format!("carts/{at}")).collect();
    for name in &names {
        hosts.write(0, name, |cart| cart.insert(1)).unwrap();
        hosts.close(0, name);
    }
    hosts.run_for(10 * SECOND);
    hosts.cut(0, 1);
    assert_eq!((hosts.names(1).len(), hosts.awake(1)), (50, 0));
    assert!(names.iter().all(|name| hosts.delete(0, name).unwrap()));
    hosts.link(2, 0);
    hosts.run_for(2 * SECOND);
    hosts.restart(2).unwrap();
    hosts.link(1, 2);
    hosts.run_for(3 * SECOND);
    assert_eq!((hosts.names(1), hosts.names(2)), (vec![], vec![]));
    assert_eq!((hosts.backlog(1, 2), hosts.backlog(2, 1)), (Some((0, 0)), Some((0, 0))));
}
