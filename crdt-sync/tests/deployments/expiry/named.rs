//! Written histories of named documents.

use std::time::Duration;

use crdt_sync::{Host, HostBuilder};

use super::{DAY, ENTRIES_PER_LOGIN, Logins, TTL, entries, live_keys, log_in};
use crate::disk::{Disk, try_open};
use crate::network::simulate;
use crate::pod::{address, identity, pass};

fn builder(number: u8) -> HostBuilder {
    let host = Host::builder().listen(address(number)).identity(identity(&format!("host-{number}")));
    host.store(try_open(&Disk::default()).unwrap()).peers((number > 0).then(|| address(0)))
}

/// The hosts keep each document, but know its type only while their program has it open.
async fn start(count: u8) -> Vec<Host> {
    let mut hosts = Vec::new();
    for number in 0..count {
        hosts.push(builder(number).keep_all().start().await.unwrap());
        pass(2).await;
    }
    hosts
}

#[test]
fn an_open_document_is_collected_long_after_its_last_write() {
    // The substreams close before the deadline, so the document has no peers then.
    for (count, writer) in [(1, 0), (3, 0), (3, 2)] {
        simulate(1, async |_| {
            let hosts = start(count).await;
            let logins = hosts[writer].open::<Logins>("logins").await.unwrap();
            log_in(&logins, 0..1, DAY);
            log_in(&logins, 1..4, 5 * TTL);
            pass(5 * TTL.as_secs()).await;
            assert_eq!(entries(&logins), 4 * ENTRIES_PER_LOGIN);
            pass(60).await;
            for host in &hosts {
                let logins = host.open::<Logins>("logins").await.unwrap();
                assert_eq!(
                    (live_keys(&logins), entries(&logins)),
                    (vec![0], ENTRIES_PER_LOGIN),
                    "{count} hosts"
                );
            }
        });
    }
}

#[test]
fn an_unloaded_document_hides_its_expired_keys_and_frees_them_after_a_short_use() {
    for (count, reader) in [(1, 0), (3, 0), (3, 2)] {
        simulate(1, async |_| {
            let hosts = start(count).await;
            let open = async |host: &Host| host.open::<Logins>("logins").await.unwrap();
            log_in(&open(&hosts[0]).await, 0..3, 5 * TTL);
            pass(10 * TTL.as_secs()).await;
            assert!(hosts.iter().all(|host| host.resting() == 1), "deadlines keep no document loaded");

            let logins = open(&hosts[reader]).await;
            assert_eq!((live_keys(&logins), entries(&logins)), (vec![], 3 * ENTRIES_PER_LOGIN));
            drop(logins);
            pass(120).await;
            for host in &hosts {
                assert_eq!(host.resting(), 1);
            }
            for host in &hosts {
                assert_eq!(entries(&open(host).await), 0, "{count} hosts, read on {reader}");
            }
        });
    }
}

#[test]
fn a_slow_host_can_extend_a_key_of_a_document_that_it_has_never_opened() {
    const AHEAD: Duration = Duration::from_secs(2 * 3600);
    simulate(1, async |network| {
        network.simulation.set_clock_ahead("host-0", AHEAD);
        let hosts = start(2).await;
        let fast = hosts[0].open::<Logins>("logins").await.unwrap();
        log_in(&fast, 0..2, TTL);
        pass(200).await;
        assert_eq!((live_keys(&fast), entries(&fast)), (vec![], 2 * ENTRIES_PER_LOGIN));

        let slow = hosts[1].open::<Logins>("logins").await.unwrap();
        assert!(slow.update(|logins| logins.touch(&1, DAY).is_some()).unwrap().value);
        network.simulation.set_clock_ahead("host-1", AHEAD);
        pass(120).await;
        for logins in [fast, slow] {
            assert_eq!((live_keys(&logins), entries(&logins)), (vec![1], ENTRIES_PER_LOGIN));
        }
    });
}

#[test]
fn a_logout_in_a_document_outlasts_a_partition_in_which_the_key_is_extended() {
    simulate(1, async |network| {
        let hosts = start(2).await;
        let near = hosts[0].open::<Logins>("logins").await.unwrap();
        log_in(&near, 0..2, TTL);
        pass(2).await;
        let far = hosts[1].open::<Logins>("logins").await.unwrap();
        network.routes().far_side.insert(address(1));
        near.update(|logins| logins.remove(&0)).unwrap();
        for _ in 0..10 {
            far.update_each(0..2, |logins, key| _ = logins.touch(key, 4 * TTL)).unwrap();
            pass(20).await;
        }
        network.routes().far_side.clear();
        pass(70).await;
        for logins in [near, far] {
            assert_eq!((live_keys(&logins), entries(&logins)), (vec![1], ENTRIES_PER_LOGIN));
        }
    });
}
