//! Partitioned hosts make the first write of one name, as after the loss of its owner's disk. The expiry time of a creation must
//! not apply to a permanent document.

use std::time::Duration;

use crdt_core::Json;
use crdt_core::json::Value;
use crdt_sync::sim::rand::RngExt;
use crdt_sync::sim::rand::seq::SliceRandom;
use crdt_sync::sim::{Hosts, HostsConfig};

use super::client::Client;
use super::oracle::read;
use super::plan::Name;

const NAME: Name = "users/ann";
const SHORT_MS: u64 = 8_000;
const LONG_MS: u64 = 600_000;

/// The first write of a host.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Origin {
    /// An unconditional `PUT`.
    Put,
    /// A creation with this TTL in milliseconds.
    Creation(Option<u64>),
}

fn password(host: usize) -> Value {
    Value::from(format!("password of {host}"))
}

fn account(host: usize) -> Value {
    Value::Map([("password".into(), password(host))].into())
}

fn with_client(count: usize, seed: u64, history: impl FnOnce(&mut Client<'_>)) {
    let mut hosts = Hosts::cluster(&HostsConfig::new(count), seed).expect("the default configuration");
    let mut client = Client::new(&mut hosts, (0..count).collect(), seed);
    client.edit(0, "first", |json| json.set(0));
    client.wait(6_000);
    history(&mut client);
}

impl Client<'_> {
    fn isolate_all(&mut self, time_ms: u64) {
        for (a, b) in self.members.iter().flat_map(|a| (0..*a).map(move |b| (*a, b))) {
            self.hosts.cut(a, b);
        }
        self.hosts.run_for(Duration::from_millis(time_ms));
    }

    /// Writes a value as `crdt-host` does, and returns its deadline.
    fn begin_document(&mut self, host: usize, origin: Origin, value: &Value) -> Option<u64> {
        let is_written = self.edit(host, NAME, |json| {
            match origin {
                Origin::Put => json.claim_document(),
                Origin::Creation(None) => json.begin_creation(),
                Origin::Creation(Some(_)) => json.begin_expiring_creation(),
            }
            json.set(value.clone())
        });
        assert!(is_written);
        if let Origin::Creation(Some(ttl_ms)) = origin {
            assert!(self.hosts.expire_creation(host, NAME, Some(Duration::from_millis(ttl_ms))));
        }
        self.hosts.record(host, NAME).deadline_ms
    }

    /// Returns the password and the deadline that a host has.
    fn outcome(&self, host: usize) -> Option<(Option<Value>, Option<u64>)> {
        let deadline = self.hosts.record(host, NAME).deadline_ms.filter(|at| *at < u64::MAX);
        read(self.hosts, host, NAME, |json: &Json| (json.value_at("/password"), deadline))
    }
}

fn play_creations(client: &mut Client<'_>, seed: u64) {
    let mut order = client.members.clone();
    order.shuffle(&mut client.rng);
    let mut writes: Vec<(usize, Origin, Option<u64>)> = Vec::new();
    for host in order {
        client.isolate_all(500);
        let ttl = [None, Some(SHORT_MS), Some(LONG_MS)][client.rng.random_range(0..3)];
        let is_put = client.rng.random_bool(0.2) && writes.iter().all(|write| write.1 != Origin::Put);
        let origin = if is_put { Origin::Put } else { Origin::Creation(ttl) };
        writes.push((host, origin, client.begin_document(host, origin, &account(host))));
    }
    let partition_ms = if client.rng.random_bool(0.5) { 1_000 } else { 3 * SHORT_MS };
    client.isolate_all(partition_ms);
    if client.rng.random_bool(0.5) {
        client.hosts.restart(writes[0].0).expect("a disk without faults");
    }
    // Two of three hosts meet before they know the third creation.
    client.partitioned.insert(client.rng.random_range(0..writes.len()));
    client.wait(3_000);
    client.partitioned.clear();
    client.wait(3 * SHORT_MS);

    let find = |origin| writes.iter().find(|write| write.1 == origin);
    let (winner, origin, deadline) =
        *find(Origin::Put).or(find(Origin::Creation(None))).unwrap_or(&writes[0]);
    let expected = (origin != Origin::Creation(Some(SHORT_MS))).then(|| (Some(password(winner)), deadline));
    for host in &client.members {
        assert_eq!(
            client.outcome(*host),
            expected,
            "seed {seed}, host {host}, {writes:?}, {partition_ms} ms"
        );
    }
}

#[test]
fn the_winning_first_write_decides_the_expiry() {
    for seed in super::seeds().filter(|seed| seed % 7 == 0) {
        with_client(2 + seed as usize % 2, seed, |client| play_creations(client, seed));
    }
}

#[test]
fn a_creation_after_the_expiry_of_another_keeps_its_deadline() {
    with_client(2, 1, |client| {
        client.isolate_all(500);
        client.begin_document(0, Origin::Creation(Some(SHORT_MS)), &account(0));
        client.isolate_all(2 * SHORT_MS);
        let deadline = client.begin_document(1, Origin::Creation(Some(LONG_MS)), &account(0));
        client.wait(3 * SHORT_MS);
        assert_eq!(client.outcome(0), Some((Some(password(0)), deadline)));
    });
}

#[test]
fn an_edit_keeps_the_expiry_of_a_creation_only_if_it_is_later() {
    for is_edit_first in [true, false] {
        with_client(2, 1, |client| {
            for is_edit in [is_edit_first, !is_edit_first] {
                client.isolate_all(500);
                if is_edit {
                    client.edit(0, NAME, |json| json.entry("visits")?.add(1));
                } else {
                    client.begin_document(1, Origin::Creation(Some(SHORT_MS)), &account(1));
                }
            }
            client.wait(3 * SHORT_MS);
            assert_eq!([0, 1].map(|host| client.outcome(host).is_some()), [is_edit_first; 2]);
        });
    }
}

#[test]
fn a_later_request_sets_the_expiry_of_merged_creations() {
    with_client(2, 1, |client| {
        for (host, ttl) in [(0, None), (1, Some(LONG_MS))] {
            client.isolate_all(500);
            client.begin_document(host, Origin::Creation(ttl), &account(host));
        }
        client.wait(3_000);
        assert!(client.hosts.expire(1, NAME, Some(Duration::from_millis(SHORT_MS))));
        client.wait(3 * SHORT_MS);
        assert_eq!([0, 1].map(|host| client.outcome(host)), [None, None]);
    });
}
