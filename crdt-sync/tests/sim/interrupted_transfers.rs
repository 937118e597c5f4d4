//! Hosts whose donor disconnects during a state transfer.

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

fn donor_and_receiver() -> Cluster {
    let mut hosts = Cluster::cluster(&HostsConfig::new(2), 0).expect("valid settings");
    write_and_slow_down(&mut hosts);
    hosts
}

/// Gives host 0 one update of about 500 kB, and its link 500 kbit/s.
fn write_and_slow_down(hosts: &mut Cluster) {
    hosts.write(0, NAME, |set| elements().for_each(|element| set.insert(element))).expect("a valid update");
    hosts.close(0, NAME);
    // The document is evicted, together with its log.
    hosts.run_for(MINUTE);
    hosts.set_speed(0, 1, LinkSpeed::new(500_000, Duration::from_millis(100)));
}

/// Links the hosts for about 240 kB. Asserts that no partial update is visible meanwhile.
fn link_briefly(hosts: &mut Cluster) {
    hosts.link(0, 1);
    for _ in 0..430 {
        hosts.run_for(Duration::from_millis(10));
        let shown = hosts.doc(1, NAME).map_or(0, |set| set.len());
        assert!([0, COUNT as usize].contains(&shown), "{shown} elements");
    }
    hosts.cut(0, 1);
    hosts.run_for(MINUTE);
}

#[test]
fn a_document_arrives_whole_over_links_that_each_carry_less_than_half() {
    let mut hosts = donor_and_receiver();
    link_briefly(&mut hosts);
    link_briefly(&mut hosts);
    assert!(read(&mut hosts, 1).is_empty());
    link_briefly(&mut hosts);
    assert!(read(&mut hosts, 1) == elements().collect());
}

#[test]
fn the_chunks_of_a_lost_donor_leave_memory_after_ten_minutes_or_if_it_is_full() {
    for is_full in [false, true] {
        let mut hosts = donor_and_receiver();
        link_briefly(&mut hosts);
        assert_eq!(hosts.awake(1), 1);
        if is_full {
            hosts.limit_memory(1, 0);
        }
        hosts.run_for(if is_full { MINUTE } else { 10 * MINUTE });
        assert_eq!(hosts.awake(1), 0);
        assert!(read(&mut hosts, 1).is_empty());
    }
}

#[test]
fn a_deletion_at_the_receiver_covers_the_document_that_is_arriving() {
    let mut hosts = donor_and_receiver();
    link_briefly(&mut hosts);
    assert!(hosts.delete(1, NAME).expect("a disk without faults"));
    hosts.link(0, 1);
    hosts.run_for(MINUTE);
    assert!(hosts.names(0).is_empty() && hosts.names(1).is_empty());
}

/// The second link needs over 20 seconds, after which a host would give up a comparison without progress.
#[test]
fn a_rejoining_host_is_catching_up_until_a_long_interrupted_transfer_ends() {
    let mut hosts = Cluster::cluster(&HostsConfig::new(2), 0).expect("valid settings");
    hosts.link(0, 1);
    hosts.run_for(MINUTE);
    hosts.cut(0, 1);
    write_and_slow_down(&mut hosts);
    link_briefly(&mut hosts);
    hosts.set_speed(0, 1, LinkSpeed::new(50_000, Duration::from_millis(100)));
    hosts.link(0, 1);
    let linked_at = hosts.elapsed();
    hosts.run_for(Duration::from_secs(1));
    while hosts.doc(1, NAME).is_some_and(|set| set.is_empty()) {
        assert!(
            !hosts.may_report_missing(1) && !hosts.may_report_missing_of(1, NAME),
            "at {:?}",
            hosts.elapsed()
        );
        assert!(hosts.elapsed() < linked_at + 5 * MINUTE);
        hosts.run_for(Duration::from_secs(1));
    }
    assert!(hosts.elapsed() > linked_at + MINUTE / 2);
    hosts.run_for(Duration::from_secs(5));
    assert!(hosts.may_report_missing(1));
    assert!(read(&mut hosts, 1) == elements().collect());
}
