//! The session token of a write that a host has acknowledged as stored. After a crash, the host must satisfy it again.

use crdt_core::clock::CausalContext;
use crdt_sync::sim::{Hosts, HostsConfig};

use super::client::Client;
use super::oracle::number;
use super::plan::Name;

const NAME: Name = "visits";

/// The moment at which a host builds the token of a response.
#[derive(Clone, Copy, PartialEq)]
enum TokenTime {
    /// The order of `crdt-host`.
    BeforeCommit,
    AfterCommit,
}

impl Client<'_> {
    fn visit(&mut self) -> CausalContext {
        assert!(self.edit(0, NAME, |json| json.entry("count")?.add(1)));
        self.hosts.vector(0, NAME).expect("a written document is loaded").clone()
    }

    /// Writes beside other clients, and returns the session token once the write is stored.
    fn stored_write(&mut self, time: TokenTime) -> CausalContext {
        let before = self.visit();
        let count = self.number(0, NAME, "/count");
        let mut after = before.clone();
        while self.hosts.disk(0).read(NAME, |doc| number(doc, "/count")) < count {
            self.wait(10);
            after = self.visit();
        }
        if time == TokenTime::BeforeCommit { before } else { after }
    }
}

/// Returns whether all hosts satisfy the token after all of them have crashed.
fn token_survives(seed: u64, time: TokenTime) -> bool {
    let count = 1 + seed as usize % 3;
    let mut hosts = Hosts::cluster(&HostsConfig::new(count), seed).expect("the default configuration");
    let mut client = Client::new(&mut hosts, (0..count).collect(), seed);
    client.wait(6_000);
    let token = client.stored_write(time);
    for host in 0..count {
        client.hosts.restart(host).expect("a disk without faults");
    }
    client.eventually(|client| {
        (0..count).all(|host| {
            client.hosts.open(host, NAME).expect("the host runs");
            client.hosts.vector(host, NAME).is_some_and(|vector| vector.is_superset(&token))
        })
    })
}

#[test]
fn the_token_of_a_stored_write_is_satisfied_after_a_crash() {
    for seed in super::seeds().filter(|seed| seed % 10 == 0) {
        assert!(token_survives(seed, TokenTime::BeforeCommit), "seed {seed}");
    }
}

#[test]
fn the_oracle_catches_a_token_that_is_built_after_the_commit() {
    assert!((0..3).all(|seed| !token_survives(seed, TokenTime::AfterCommit)));
}
