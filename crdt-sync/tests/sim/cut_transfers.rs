//! Hosts whose donor goes away in the middle of a state transfer.

use std::collections::BTreeSet;
use std::time::Duration;

use crdt_core::OrSet;
use crdt_sync::sim::{Hosts, HostsConfig, LinkSpeed};

const NAME: &str = "large";
const COUNT: u32 = 5_000;
const MINUTE: Duration = Duration::from_secs(60);

type Cluster = Hosts<OrSet<String>>;

fn elements() -> impl Iterator<Item = String> {
    (0..COUNT).map(|number| format!("{number:<100}"))
}

fn read(hosts: &mut Cluster, host: usize) -> BTreeSet<String> {
    hosts.open(host, NAME).expect("a disk without faults");
    let shown = hosts.doc(host, NAME).expect("it is open").iter().cloned().collect();
    hosts.close(host, NAME);
    shown
}

/// Host 1 has received a part of the one update of host 0.
fn cut_transfer() -> Cluster {
    let mut hosts = Cluster::cluster(&HostsConfig::new(3), 0).expect("valid settings");
    hosts.write(0, NAME, |set| elements().for_each(|element| set.insert(element))).expect("a valid update");
    hosts.set_speed(0, 1, LinkSpeed::new(500_000, Duration::from_millis(100)));
    hosts.link(0, 1);
    while hosts.doc(1, NAME).is_none_or(|set| set.is_empty()) {
        assert!(hosts.elapsed() < MINUTE);
        hosts.run_for(Duration::from_millis(10));
    }
    hosts.cut(0, 1);
    assert!(hosts.doc(1, NAME).expect("it is loaded").len() < COUNT as usize);
    hosts
}

fn check_return_of_donor(hosts: &mut Cluster) {
    hosts.link(0, 1);
    hosts.run_for(MINUTE);
    assert!(hosts.doc(1, NAME).is_none(), "the whole document leaves memory");
    assert!(read(hosts, 1) == elements().collect());
}

#[test]
fn entries_that_a_program_has_read_do_not_vanish() {
    let mut hosts = cut_transfer();
    let seen = read(&mut hosts, 1).len();
    hosts.run_for(MINUTE);
    assert_eq!(read(&mut hosts, 1).len(), seen);
    check_return_of_donor(&mut hosts);
}

#[test]
fn half_an_update_that_nobody_has_read_is_dropped() {
    let mut hosts = cut_transfer();
    hosts.run_for(MINUTE);
    assert_eq!(read(&mut hosts, 1).len(), 0);
    check_return_of_donor(&mut hosts);
}

#[test]
fn a_complete_transfer_without_new_updates_is_stored() {
    let mut hosts = cut_transfer();
    let seen = read(&mut hosts, 1).len();
    hosts.write(2, NAME, |set| set.insert("own".to_owned())).unwrap();
    hosts.run_for(Duration::from_secs(2));
    hosts.link(1, 2);
    hosts.run_for(MINUTE);
    assert_eq!(read(&mut hosts, 2).len(), seen + 1);
    hosts.restart(2).unwrap();
    assert_eq!(read(&mut hosts, 2).len(), seen + 1);
}
