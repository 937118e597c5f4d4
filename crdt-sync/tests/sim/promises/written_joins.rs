//! Scripted joins that the random histories lack: those of hosts that do not all list each other.

use std::time::Duration;

use crdt_core::Json;
use crdt_sync::proto::HostState;
use crdt_sync::sim::{Hosts, HostsConfig, LinkSpeed};

use super::oracle::{number, read};

const TICK: Duration = Duration::from_millis(10);
const SETTLED: Duration = Duration::from_secs(20);

/// Returns running hosts without links. Each one lists the peers at its index.
fn start(peers: &[&[usize]]) -> Hosts<Json> {
    let mut hosts = Hosts::cluster(&HostsConfig::new(peers.len()), 0).expect("the default configuration");
    for (host, peers) in peers.iter().enumerate() {
        hosts.crash(host);
        hosts.set_peers(host, peers);
        hosts.restart(host).expect("a disk without faults");
    }
    hosts
}

/// Writes a document with a balance, and with a note of this many bytes.
fn write(hosts: &mut Hosts<Json>, host: usize, name: &str, note_bytes: usize) {
    let written = hosts.try_write(host, name, |json| {
        json.entry("note")?.set("n".repeat(note_bytes))?;
        json.entry("balance")?.add(7)
    });
    written.expect("a small update").expect("a valid edit");
}

fn has_balance(hosts: &Hosts<Json>, host: usize, name: &str) -> bool {
    read(hosts, host, name, |json| number(json, "/balance")) == Some(7)
}

fn run_until(hosts: &mut Hosts<Json>, goal: &str, is_reached: impl Fn(&mut Hosts<Json>) -> bool) {
    let end = hosts.elapsed() + 3 * SETTLED;
    while !is_reached(hosts) {
        assert!(hosts.elapsed() < end, "\nbroken: progress: timed out waiting for {goal}");
        hosts.run_for(TICK);
    }
}

/// Links the empty host 1 with its donor, until `has_begun` holds. Then restarts it with a list that has only the empty host 2.
fn check_interrupted_join(
    mut hosts: Hosts<Json>,
    names: &[String],
    has_begun: impl Fn(&mut Hosts<Json>) -> bool,
) {
    hosts.set_speed(0, 1, LinkSpeed::new(100_000, Duration::from_millis(20)));
    hosts.link(0, 1);
    run_until(&mut hosts, "the first documents", has_begun);
    hosts.cut(0, 1);
    hosts.run_for(SETTLED);

    hosts.crash(1);
    hosts.set_peers(1, &[2]);
    hosts.restart(1).expect("a disk without faults");
    hosts.link(1, 2);
    hosts.run_for(SETTLED);
    let has_all = |hosts: &Hosts<Json>| names.iter().all(|name| has_balance(hosts, 1, name));
    assert!(!has_all(&hosts), "the join is interrupted");
    assert!(!hosts.is_ready(1), "\nbroken: P4: a host is ready with a part of the documents");

    hosts.link(1, 0);
    run_until(&mut hosts, "the join", |hosts| hosts.is_ready(1));
    assert!(has_all(&hosts));
}

/// J7
#[test]
fn a_host_that_restarts_with_a_part_of_the_documents_waits_for_a_donor_that_it_no_longer_lists() {
    let names: Vec<String> = (0..40).map(|number| format!("account/{number}")).collect();
    let mut hosts = start(&[&[], &[0], &[1]]);
    for name in &names {
        write(&mut hosts, 0, name, 5_000);
        hosts.close(0, name);
    }
    hosts.run_for(SETTLED);
    check_interrupted_join(hosts, &names, |hosts| names.iter().any(|name| has_balance(hosts, 1, name)));
}

/// The substream of a document in use arrives before its digest.
#[test]
fn a_join_begins_with_the_first_substream() {
    let mut hosts = start(&[&[], &[0], &[1]]);
    write(&mut hosts, 0, "account", 5_000);
    hosts.run_for(SETTLED);
    check_interrupted_join(hosts, &["account".to_owned()], |hosts| !hosts.names(1).is_empty());
}

/// J8. Both stores have been ready, so no other rule makes their hosts wait for the new address.
#[test]
fn two_empty_hosts_do_not_vouch_for_each_other_while_they_dial_a_third_one() {
    let mut hosts = start(&[&[], &[2], &[1]]);
    write(&mut hosts, 0, "account", 0);
    hosts.link(1, 2);
    hosts.run_for(SETTLED);
    for (host, peers) in [(1, [0, 2]), (2, [0, 1])] {
        assert!(hosts.is_ready(host));
        hosts.crash(host);
        hosts.set_peers(host, &peers);
        hosts.restart(host).expect("a disk without faults");
    }
    hosts.link(1, 2);
    hosts.run_for(Duration::from_secs(2));
    assert!(!hosts.is_sure(1, "account"), "\nbroken: P4: an empty host counts as complete");

    hosts.link(1, 0);
    run_until(&mut hosts, "the join", |hosts| hosts.is_sure(1, "account"));
    assert!(has_balance(&hosts, 1, "account"));
}

#[test]
fn a_listed_peer_that_has_never_linked_does_not_weaken_the_rules_for_retries() {
    let mut hosts = start(&[&[1, 2], &[0, 2], &[0, 1]]);
    hosts.link(0, 1);
    hosts.run_for(SETTLED);
    assert!(hosts.all_take_shares(1), "\nbroken: P1: a host falls back to the weaker rules");
}

/// Returns two hosts that have formed a cluster, and a third one that lists the second.
fn pair_and_newcomer() -> Hosts<Json> {
    let mut hosts = start(&[&[], &[0], &[1]]);
    write(&mut hosts, 0, "account", 0);
    hosts.link(1, 0);
    hosts.run_for(SETTLED);
    hosts
}

/// A host without a list is ready before the timeout for its members has passed.
#[test]
fn a_host_that_restarts_during_a_partition_is_isolated_at_once() {
    let mut hosts = pair_and_newcomer();
    hosts.crash(0);
    write(&mut hosts, 1, "later", 0);
    hosts.restart(0).expect("a disk without faults");
    run_until(&mut hosts, "the restart", |hosts| hosts.is_ready(0));
    assert_eq!(
        hosts.state(0),
        Some(HostState::Isolated),
        "\nbroken: P4: a partitioned host counts as complete"
    );
}

#[test]
fn a_member_whose_flags_have_not_arrived_does_not_weaken_the_rules_for_retries() {
    let mut hosts = pair_and_newcomer();
    hosts.link(2, 1);
    let end = hosts.elapsed() + SETTLED;
    while hosts.step(end) {
        assert!(hosts.all_take_shares(0), "\nbroken: P1: a host falls back to the weaker rules");
    }
    assert!(has_balance(&hosts, 2, "account"));
}
