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
    let mut hosts = Cluster::cluster(&HostsConfig::new(2), 0).expect("valid settings");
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

#[test]
fn half_an_update_leaves_memory_with_its_document_and_arrives_whole_later() {
    let mut hosts = cut_transfer();
    assert!(!read(&mut hosts, 1).is_empty());
    hosts.run_for(MINUTE);
    assert!(read(&mut hosts, 1).is_empty());
    assert!(!hosts.is_partial(1, NAME));
    hosts.link(0, 1);
    hosts.run_for(MINUTE);
    assert!(read(&mut hosts, 1) == elements().collect());
}
