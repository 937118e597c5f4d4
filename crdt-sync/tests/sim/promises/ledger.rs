//! Accounts on simulated hosts, and a plain map with their last confirmed credits as the oracle.

use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::Json;
use crdt_sync::sim::rand::RngExt;
use crdt_sync::sim::{Hosts, HostsConfig, LinkSpeed};

use super::client::Client;
use super::oracle::{number, read};

pub(super) struct Ledger<'a> {
    pub(super) client: Client<'a>,
    /// `None` is a name without a document.
    pub(super) credits: BTreeMap<String, Option<i64>>,
    /// The size of the note that each write adds, which does not compress.
    pub(super) note_bytes: usize,
}

impl<'a> Ledger<'a> {
    pub(super) fn new(hosts: &'a mut Hosts<Json>, count: usize, seed: u64) -> Self {
        let mut client = Client::new(hosts, (0..count).collect(), seed);
        client.edit(0, "first", |json| json.set(0));
        client.wait(6_000);
        Self { client, credits: BTreeMap::new(), note_bytes: 0 }
    }

    pub(super) fn write(&mut self, host: usize, name: &str, credit: Option<i64>) {
        self.credits.insert(name.to_owned(), credit);
        let Client { hosts, rng, .. } = &mut self.client;
        let Some(credit) = credit else {
            hosts.delete(host, name).expect("a disk without faults");
            return;
        };
        let note: String = (0..self.note_bytes).map(|_| rng.random_range('a'..='z')).collect();
        let written = hosts.try_write(host, name, |json| {
            json.set_at("/credit", credit)?;
            json.set_at("/note", note)
        });
        written.expect("a small update").expect("a map");
        hosts.close(host, name);
    }

    pub(super) fn credit(&self, host: usize, name: &str) -> Option<i64> {
        read(self.client.hosts, host, name, |json| json.kind().map(|_| number(json, "/credit"))).flatten()
    }

    pub(super) fn throttle(&mut self, bits_per_second: u64) {
        for peer in 1..self.client.members.len() {
            self.client.hosts.set_speed(0, peer, LinkSpeed::new(bits_per_second, Duration::from_millis(80)));
        }
    }
}

pub(super) fn with_ledger(count: usize, seed: u64, history: impl FnOnce(&mut Ledger<'_>)) {
    let mut hosts = Hosts::cluster(&HostsConfig::new(count), seed).expect("the default configuration");
    history(&mut Ledger::new(&mut hosts, count, seed));
}
