//! Scripted histories for races that few seeds hit. Each runs with several seeds, which choose the delays of frames and
//! commits.

use std::time::Duration;

use crdt_core::Json;
use crdt_sync::sim::{Hosts, HostsConfig, LinkSpeed};

use super::client::{Client, Response};
use super::oracle::number;
use super::plan::Step::{self, *};
use super::plan::{ACCOUNTS, Body, Holders, NEVER, Name, Plan, Request, SESSIONS, STOCKS, TOMBSTONE_TTL};
use super::report;
use super::world::stock_kinds;

const ACCOUNT: Name = ACCOUNTS[0];
const SESSION: Name = SESSIONS[0];
const PAYMENT: Request = Request { name: ACCOUNT, key: 1, body: Body::Pay(100), spaces: 0 };
const DELIVERY: Request = Request { name: STOCKS[0], key: 1, body: Body::Deliver, spaces: 0 };
/// The hosts have purged a tombstone after this time.
const PURGED: Step = Wait(3 * TOMBSTONE_TTL);

fn check(hosts: usize, holders: Holders, steps: &[Step]) {
    for seed in 0..6 {
        let broken =
            report(&Plan { seed, hosts, holders, only_host: None, steps: [steps, &[Judge]].concat() });
        assert!(broken.is_none(), "{}", broken.unwrap_or_default());
    }
}

#[test]
fn a_first_payment_counts_once_across_a_partition() {
    check(3, None, &[Isolate(2), Send(0, PAYMENT), Wait(11_000), Send(2, Request { spaces: 1, ..PAYMENT })]);
}

#[test]
fn a_host_that_has_missed_two_moves_asks_the_holder_in_between() {
    let (first, second) = (Some([0b0011; 2]), Some([0b0101; 2]));
    let there =
        [Crash(1), Move(second), Place(0), Place(2), Place(3), Wait(4_000), Isolate(2), Send(2, PAYMENT)];
    let back = [
        Wait(500),
        Move(first),
        Place(0),
        Place(3),
        Start(1),
        Wait(2_000),
        CatchUp(1, Some(ACCOUNT)),
        Wait(2_000),
    ];
    check(4, first, &[&there[..], &back].concat());
    // A host with data does not consider itself possibly incomplete, so it depends on its peers to signal that.
    check(4, first, &[&[Write(1, SESSION, None), Wait(2_000)], &there[..], &back].concat());
}

/// The replica hosts have dropped the receipt of the first execution, so they could not discount a second one.
#[test]
fn an_empty_host_executes_no_retry_for_a_prefix_that_it_has_gained() {
    let before = [Send(0, PAYMENT), Wait(30_000), Move(Some([0b111; 2])), Crash(2)];
    let retry = [Wait(12_000), Send(2, PAYMENT)];
    for start in [&[Start(2)][..], &[Isolate(2), Start(2)]] {
        check(3, Some([0b011; 2]), &[&before, start, &retry].concat());
    }
}

#[test]
fn a_new_host_waits_only_for_the_prefix_that_its_peer_withholds() {
    let mut config = HostsConfig::new(2);
    config.placement = "p/ = host-0 host-1".parse().unwrap();
    let mut hosts = Hosts::<Json>::cluster(&config, 0).unwrap();
    hosts.place(0, "p/ = host-0".parse().unwrap());
    hosts.write(0, ACCOUNT, |doc| doc.set(1)).unwrap().value.unwrap();
    hosts.link(0, 1);
    hosts.run_for(Duration::from_secs(20));
    assert!(!hosts.is_sure(1, ACCOUNT));
    // A rolling change of the placement continues only if this host is ready.
    assert!(hosts.is_ready(1) && hosts.is_sure(1, "other"));

    hosts.place(0, config.placement);
    hosts.run_for(Duration::from_secs(1));
    hosts.link(0, 1);
    hosts.run_for(Duration::from_secs(5));
    assert!(hosts.is_sure(1, ACCOUNT));
    assert_eq!(hosts.names(1), [ACCOUNT]);
}

#[test]
fn a_sliding_deadline_does_not_replace_a_longer_one_that_its_host_has_missed() {
    let write = |host, lifetime| Write(host, SESSION, Some(lifetime));
    let partitioned = [
        Isolate(1),
        write(0, NEVER),
        Wait(100),
        write(1, 5_000),
        Wait(100),
        write(1, 5_000),
        Heal,
        Wait(9_000),
    ];
    check(3, None, &[&[write(0, 5_000), Wait(1_000)], &partitioned[..]].concat());
}

#[test]
fn a_host_that_has_agreed_to_an_expiry_extends_nothing_after_a_restart_with_a_wrong_clock() {
    for time in (3_000..4_400).step_by(70) {
        let restart =
            [Isolate(1), Crash(1), Clock(1, -200_000), Start(1), Write(1, SESSION, Some(NEVER)), Judge];
        let steps = [&[Write(0, SESSION, Some(3_000)), Wait(time)], &restart[..]].concat();
        let broken = report(&Plan { seed: 0, hosts: 3, holders: None, only_host: None, steps });
        assert!(broken.is_none(), "{}", broken.unwrap_or_default());
    }
}

#[test]
fn a_host_without_links_sets_no_deadline_while_its_clock_is_before_the_agreed_time() {
    let minute = Duration::from_secs(60);
    let mut hosts = Hosts::<Json>::cluster(&HostsConfig::new(2), 0).unwrap();
    hosts.link(0, 1);
    hosts.run_for(minute / 10);
    for name in ["short", "long"] {
        hosts.write(0, name, |doc| doc.set(1)).unwrap().value.unwrap();
    }
    assert!(hosts.expire(0, "short", Some(minute / 10)));
    hosts.run_for(minute);
    hosts.crash(1);
    hosts.set_clock(1, -3_600_000);
    hosts.restart(1).unwrap();
    assert!(!hosts.expire(1, "long", Some(minute)));
    assert!(hosts.expire(1, "long", None));
    hosts.set_clock(1, 0);
    assert!(hosts.expire(1, "long", Some(minute)));
}

#[test]
fn an_empty_host_makes_no_backup() {
    check(3, None, &[Send(0, PAYMENT), Wait(1_000), Isolate(1), Wipe(1), BackUp(1)]);
}

/// Two replaced hosts have met the last complete one, which then loses its data too.
#[test]
fn hosts_that_lose_their_donor_during_the_join_do_not_wait_for_each_other() {
    let backups = [Send(0, PAYMENT), Wait(1_000), BackUp(0), BackUp(1), BackUp(2)];
    for time in [57, 115] {
        check(3, None, &[Wipe(2), Wipe(1), Wait(time), Wipe(0)]);
        check(3, None, &[&backups[..], &[Restore(2, 0), Restore(1, 0), Wait(time), Restore(0, 0)]].concat());
    }
}

/// Two empty hosts get a document from a restored one, but cannot end their joins without the fourth host. Then they
/// restart, and no complete host is left.
#[test]
fn hosts_that_resume_their_joins_together_do_not_wait_for_each_other() {
    let backup = [Send(0, PAYMENT), Wait(1_000), BackUp(0)];
    let joins = [Crash(3), Restore(0, 0), Wipe(1), Wipe(2), Wait(2_000)];
    let restart = [Crash(1), Crash(2), Wipe(0), Wipe(3), Start(1), Start(2)];
    check(4, None, &[&backup[..], &joins, &restart].concat());
}

/// Each change of a blocker makes the peers compare again. With this latency, one of those comparisons is always running.
#[test]
fn distant_hosts_that_lose_their_donor_do_not_compare_forever() {
    const HOSTS: usize = 5;
    const LATENCY: Duration = Duration::from_millis(450);
    let pairs = || (0..HOSTS).flat_map(|b| (0..b).map(move |a| (a, b)));
    for seed in 0..3 {
        let mut hosts = Hosts::<Json>::cluster(&HostsConfig::new(HOSTS), seed).unwrap();
        pairs().for_each(|(a, b)| hosts.set_speed(a, b, LinkSpeed::new(100_000_000, LATENCY)));
        // The status of host 0 reaches the empty hosts, but its loss interrupts their comparisons.
        for (wiped, time) in [(0..0, 20 * LATENCY), (1..HOSTS, LATENCY * 3 / 2), (0..1, Duration::ZERO)] {
            for host in wiped {
                hosts.wipe(host);
                hosts.restart(host).unwrap();
            }
            pairs().for_each(|(a, b)| hosts.link(a, b));
            hosts.run_for(time);
        }
        let all_get_ready = (0..100).any(|_| {
            hosts.run_for(Duration::from_millis(100));
            (0..HOSTS).filter(|host| hosts.is_ready(*host)).count() == HOSTS
        });
        assert!(all_get_ready, "\nbroken: progress: the hosts do not get ready: seed {seed}");
    }
}

#[test]
fn a_host_with_an_empty_backup_is_not_ready_without_its_peers() {
    let backup = [Wait(1_000), BackUp(2), Send(0, PAYMENT), Wait(1_000)];
    check(3, None, &[&backup[..], &[Isolate(2), Restore(2, 0), Wait(8_000)]].concat());
}

#[test]
fn a_host_that_is_restored_as_new_is_not_ready_without_its_peers() {
    let writes = [Isolate(0), Write(0, "p/session", None), Write(1, "p/session", None), Wait(1_000)];
    check(3, None, &[&writes[..], &[BackUp(0), RestoreAsNew(0), Wait(8_000)]].concat());
}

#[test]
fn a_wait_for_all_documents_includes_a_write_that_is_on_its_way() {
    check(3, None, &[Send(1, PAYMENT), CatchUp(0, None)]);
}

#[test]
fn a_backup_from_before_the_first_link_has_an_age() {
    let backup = [Send(2, PAYMENT), BackUp(2), Delete(2, ACCOUNT), PURGED, Restore(2, 0), Wait(3_000)];
    check(3, Some([0b101; 2]), &backup);
}

#[test]
fn empty_hosts_do_not_carry_an_old_backup_to_the_others() {
    let backup = [Send(2, PAYMENT), Wait(1_000), BackUp(2), Wait(1_000), Delete(2, ACCOUNT), PURGED];
    check(3, None, &[&backup[..], &[Restore(2, 0), Wipe(1), Wait(3_000)]].concat());
    // The old backup reaches a chain of two empty hosts, whose other end is linked already.
    let chain =
        [Isolate(2), Cut(0, 1), Cut(3, 2), Restore(2, 0), Wipe(1), Wipe(3), Cut(0, 3), Wait(1_000), Heal];
    check(4, None, &[&backup[..], &chain, &[Cut(0, 1), Cut(0, 2), Cut(2, 3), Wait(3_000)]].concat());
}

#[test]
fn an_empty_host_waits_for_the_next_document_of_a_deleted_name() {
    let again = [Delete(0, ACCOUNT), Wait(1_000), Send(0, PAYMENT), Wait(1_000), Wipe(0)];
    let polls = [Wait(100); 12];
    check(3, None, &[&[Send(0, PAYMENT)], &again[..], &polls].concat());
}

#[test]
fn a_stop_after_a_move_does_not_count_the_hosts_that_have_gained_the_name() {
    check(
        3,
        Some([0b001; 2]),
        &[Send(0, PAYMENT), Wait(2_000), Isolate(0), Move(None), Place(0), Stop(0), Wait(5_000)],
    );
}

#[test]
fn a_host_that_restarts_without_documents_knows_the_version_of_its_members() {
    check(3, None, &[Isolate(2), Crash(2), Start(2), Send(0, DELIVERY), Wait(5_500), Send(2, DELIVERY)]);
}

#[test]
fn held_units_leave_a_former_holder() {
    check(3, None, &[Send(2, DELIVERY), Wait(265), Crash(2), Move(Some([0b011; 2])), Judge]);
}

#[test]
fn held_units_of_an_earlier_incarnation_move_without_reclaim() {
    for seed in 0..12 {
        let mut hosts = Hosts::<Json>::cluster(&HostsConfig::new(3), seed).unwrap();
        let mut client = Client::new(&mut hosts, vec![0, 1, 2], seed);
        client.wait(2_000);
        client.partitioned.insert(2);
        client.wait(0);
        let (request, kinds) = (crdt_core::json::Request::new(b"key", &6.into()), stock_kinds());
        let delivered = client.hosts.try_write(2, STOCKS[0], |json| {
            json.run_once(&request, || json.with_kinds(&kinds).entry("seats")?.add(6))
        });
        assert_eq!(delivered.unwrap(), Ok(true));
        client.wait(500);
        client.hosts.crash(2);
        (0..3).for_each(|host| client.hosts.place(host, "p/ = host-0 host-1".parse().unwrap()));
        client.start(2);
        client.partitioned.clear();
        client.wait(5_000);
        client.sell_out(&[0, 1], STOCKS[0], 6).unwrap();
    }
}

#[test]
fn reclaim_waits_for_the_release_of_held_units() {
    check(3, None, &[Send(0, DELIVERY), Wait(221), Wipe(0)]);
}

#[test]
fn reclaim_leaves_the_units_of_a_former_holder_that_cannot_hand_over_yet() {
    let moved = [Cut(1, 2), Move(Some([0b011; 2])), Place(0), Place(1), Place(2), Wait(20_000)];
    let reclaimed = [Isolate(2), Reclaim(0), Wait(8_000)];
    for reclaimed in [&reclaimed[..], &reclaimed[1..]] {
        check(3, None, &[&[Send(2, DELIVERY), Wait(4_000)], &moved[..], reclaimed].concat());
    }
}

#[test]
fn a_host_regains_its_escrow_share_after_a_graceful_restart() {
    let second = Request { key: 2, ..DELIVERY };
    for host in 0..3 {
        check(3, None, &[Send(0, DELIVERY), Send(0, second), Wait(4_000), Stop(host), Wait(3_000)]);
    }
}

#[test]
fn a_host_that_starts_without_a_link_sells_and_counts_a_retry_once() {
    let mut hosts = Hosts::<Json>::cluster(&HostsConfig::new(3), 0).unwrap();
    // A first start needs all listed hosts, so each side of the partition begins with its own list.
    for (host, peers) in [(0, &[1][..]), (1, &[0]), (2, &[])] {
        hosts.set_peers(host, peers);
    }
    let mut client = Client::new(&mut hosts, vec![0, 1, 2], 0);
    client.partitioned.insert(2);
    client.wait(2_000);
    for host in 0..3 {
        client.hosts.set_peers(host, &[0, 1, 2]);
    }
    client.wait(5_000);
    [0, 2].into_iter().for_each(|host| client.deliver(host, STOCKS[0], 1, 10));
    assert_eq!(client.sell(2, STOCKS[0], 4), Response::Done);
    client.partitioned.clear();
    client.wait(5_000);
    assert_eq!(client.number(1, STOCKS[0], "/seats"), Some(6));
}

#[test]
fn a_host_that_restarts_without_documents_does_not_wait_for_a_retired_peer() {
    let mut hosts = Hosts::<Json>::cluster(&HostsConfig::new(2), 0).unwrap();
    hosts.link(0, 1);
    hosts.run_for(Duration::from_secs(3));
    hosts.retire(1);
    hosts.run_for(Duration::from_secs(3));
    hosts.restart(0).unwrap();
    hosts.run_for(Duration::from_secs(12));
    assert_eq!(hosts.obstacles(0), []);
}

#[test]
fn a_backup_of_a_single_host_brings_no_deleted_document_into_its_later_cluster() {
    let mut hosts = Hosts::<Json>::cluster(&HostsConfig::new(2), 0).unwrap();
    hosts.set_peers(0, &[]);
    let mut client = Client::new(&mut hosts, vec![0, 1], 0);
    client.edit(0, ACCOUNT, |json| json.set(1));
    let backup = client.hosts.back_up(0).unwrap();
    client.wait(3_000);
    assert!(client.hosts.delete(0, ACCOUNT).unwrap());
    client.wait(200_000);
    assert!(client.hosts.record(1, ACCOUNT).deletions.is_empty());
    client.hosts.restore(0, &backup);
    client.start(0);
    client.wait(5_000);
    assert!(client.hosts.names(1).is_empty());
}

#[test]
fn the_stop_of_a_single_host_reports_its_deletion() {
    check(1, None, &[Write(0, SESSION, None), Delete(0, SESSION), Stop(0)]);
}

/// The frozen host keeps its links. So only the list of acks in the writer's confirmation shows that it lacks the
/// write.
#[test]
fn a_host_in_a_mesh_counts_no_copy_on_a_frozen_peer() {
    const WRITER: usize = 0;
    const FROZEN: usize = 6;
    for seed in 0..6 {
        let mut hosts = Hosts::<Json>::cluster(&HostsConfig::new(7), seed).unwrap();
        let mut client = Client::new(&mut hosts, (0..7).collect(), seed);
        client.wait(2_000);
        // Only a document with several updates enters a mesh.
        for host in 0..7 {
            client.edit(host, ACCOUNT, |json| json.entry("paid")?.add(1));
            client.wait(300);
        }
        client.hosts.freeze(FROZEN);
        let earlier: Vec<u64> = (0..7).map(|host| client.hosts.confirmations(host)).collect();
        client.edit(WRITER, ACCOUNT, |json| json.entry("paid")?.add(100));
        // The round of durability acks waits about three seconds for the frozen host.
        client.wait(4_500);

        let paid = (0..7).map(|host| hosts.disk(host).read(ACCOUNT, |json| number(json, "/paid")));
        assert_eq!(paid.flatten().collect::<Vec<_>>(), [107, 107, 107, 107, 107, 107, 7]);
        for host in [1, 2, 3, 4, 5] {
            assert!(hosts.confirmations(host) > earlier[host], "host {host} is in no mesh");
            let copies = hosts.copies(host, ACCOUNT);
            assert_eq!(copies, 5, "\nbroken: a host counts wrong copies: host {host}, seed {seed}");
        }
    }
}

#[test]
fn a_transfer_whose_donor_loses_its_disk_breaks_no_promise() {
    let send = |host, key, body, spaces| Send(host, Request { name: ACCOUNT, key, body, spaces });
    let pay = Body::Pay(100);
    let deleted = [Isolate(1), send(2, 0, pay, 0), Wait(281), Delete(0, ACCOUNT), Wipe(2), Wait(506)];
    let written = [send(2, 0, pay, 1), Wait(11_000), send(2, 1, Body::State, 0), Wait(960)];
    let lost = [Wipe(2), Wait(283), send(0, 2, pay, 0), Wipe(0), Wait(732), Wipe(2), Judge];
    let steps = [&deleted[..], &written, &lost].concat();
    // With these seeds, the last disk is lost between a chunk and the end of its transfer.
    for seed in [3757, 3770, 3851] {
        let broken = report(&Plan {
            seed,
            hosts: 3,
            holders: Some([0b101, 0b011]),
            only_host: None,
            steps: steps.clone(),
        });
        assert!(broken.is_none(), "{}", broken.unwrap_or_default());
    }
}
