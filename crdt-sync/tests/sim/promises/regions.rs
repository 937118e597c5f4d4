//! The calls of a client that reaches only one host. A new link may delay them briefly, and a response that lacks
//! documents must be marked as incomplete.

use std::time::Duration;

use crdt_core::Json;
use crdt_sync::host::Coverage;
use crdt_sync::sim::rand::RngExt;
use crdt_sync::sim::{Hosts, HostsConfig, LinkSpeed};

use super::client::Client;
use super::oracle::{Broken, Verdict, read, require};

/// No host has this document.
const NEVER: &str = "never";
/// The longest wait of a query or a creation on a ready host, and the pause between two attempts.
const MAX_WAIT: Duration = Duration::from_secs(4);
const RETRY_INTERVAL: Duration = Duration::from_millis(40);
/// The uploads of one side need about 25 seconds at this speed.
const UPLOADS: usize = 40;
const BITS_PER_SECOND: u64 = 16_000;

/// A client that always has a query and a creation under way.
pub(super) struct Visitor {
    host: usize,
    /// The last time at which both needed no wait.
    served_at: Option<Duration>,
}

impl Visitor {
    pub(super) fn new(host: usize) -> Self {
        Self { host, served_at: None }
    }

    pub(super) fn call(&mut self, hosts: &mut Hosts<Json>) -> Verdict {
        let now = hosts.elapsed();
        let waited = now - *self.served_at.get_or_insert(now);
        if waited < RETRY_INTERVAL {
            return Ok(());
        }
        let is_served = !hosts.is_ready(self.host)
            || hosts.coverage(self.host, "").is_answerable() && hosts.may_report_missing_of(self.host, NEVER);
        if is_served {
            self.served_at = Some(now);
        }
        require!(
            is_served || waited <= MAX_WAIT,
            "P6: a new link takes a call away",
            "on host {}",
            self.host
        );
        Ok(())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rejoin {
    /// A partition heals.
    Link,
    /// The link ends again during the transfer, and returns later.
    BriefLink,
    /// A crashed host starts.
    Start,
}

#[test]
fn random_long_transfers_delay_calls_briefly_and_mark_incomplete_answers() {
    for seed in super::seeds().filter(|seed| seed % 16 == 0) {
        let number = seed as usize / 16;
        let count = [2, 3, 4, 7][number % 4];
        let kind = [Rejoin::Link, Rejoin::BriefLink, Rejoin::Start][number % 3];
        let mut hosts = Hosts::cluster(&HostsConfig::new(count), seed).expect("the default configuration");
        let mut client = Client::new(&mut hosts, (0..count).collect(), seed);
        if let Err(Broken(promise, details)) = long_transfer(&mut client, kind) {
            panic!("\nbroken: {promise}: {details}, after {kind:?} among {count} hosts, seed {seed}");
        }
    }
}

/// Host 0 is unreachable while uploads arrive on both sides, and rejoins on slow links.
fn long_transfer(client: &mut Client<'_>, kind: Rejoin) -> Verdict {
    client.edit(0, "old", |json| json.set(1));
    client.wait(6_000);
    client.partitioned.insert(0);
    client.wait(12_000);
    let mut uploads = client.upload(1);
    if kind == Rejoin::Start {
        client.hosts.crash(0);
    } else {
        uploads.extend(client.upload(0));
    }
    for other in 1..client.members.len() {
        client.hosts.set_speed(0, other, LinkSpeed::new(BITS_PER_SECOND, Duration::from_millis(80)));
    }
    client.start(0);
    client.partitioned.clear();
    client.wait(0);
    let mut visitors: Vec<Visitor> = client.members.iter().copied().map(Visitor::new).collect();
    let mut marked = 0;
    for poll in 0..3_000 {
        if kind == Rejoin::BriefLink {
            client.partitioned = (80..200).contains(&poll).then_some(0).into_iter().collect();
        }
        client.wait(100);
        let mut are_all_complete = true;
        for visitor in &mut visitors {
            visitor.call(client.hosts)?;
            let coverage = client.hosts.coverage(visitor.host, "");
            are_all_complete &= coverage.is_complete();
            marked += usize::from(coverage.is_answerable() && !coverage.is_complete());
            let has = |name: &&String| read(client.hosts, visitor.host, name, |json| json.kind().is_some());
            let lacked = coverage.is_complete().then(|| uploads.iter().find(|name| has(name) != Some(true)));
            require!(
                lacked.flatten().is_none(),
                "P4: an incomplete answer has no mark",
                "host {}",
                visitor.host
            );
        }
        if are_all_complete {
            // The survivors of a crash lack nothing.
            require!(marked > 0 || kind == Rejoin::Start, "progress: no answer is marked", "in {poll} looks");
            return Ok(());
        }
    }
    Err(Broken("progress: a mark stays", String::new()))
}

impl Client<'_> {
    /// Creates documents that do not compress, and lets them reach the linked hosts.
    fn upload(&mut self, host: usize) -> Vec<String> {
        let names: Vec<String> = (0..UPLOADS).map(|number| format!("uploads/{host}-{number}")).collect();
        for name in &names {
            let text: String = (0..1_000).map(|_| self.rng.random_range('a'..='z')).collect();
            self.hosts
                .try_write(host, name, |json| json.set(text))
                .expect("a small update")
                .expect("a new document");
            self.hosts.close(host, name);
        }
        self.wait(3_000);
        names
    }
}

#[test]
fn coverage_is_incomplete_until_the_changes_from_a_partition_have_arrived() {
    let mut hosts = Hosts::cluster(&HostsConfig::new(3), 0).expect("the default configuration");
    let mut client = Client::new(&mut hosts, (0..3).collect(), 0);
    let names = client.upload(1);
    client.wait(6_000);
    client.partitioned.insert(0);
    client.wait(12_000);
    client.upload(1);
    for other in [1, 2] {
        client.hosts.set_speed(0, other, LinkSpeed::new(BITS_PER_SECOND, Duration::from_millis(80)));
    }
    client.partitioned.clear();
    client.wait(4_000);
    assert_eq!(client.hosts.coverage(0, ""), Coverage::Incomplete);
    assert!(client.eventually(|client| client.hosts.coverage(0, "").is_complete()));
    for name in &names {
        let value = |host| read(client.hosts, host, name, |json| json.value_at(""));
        assert_eq!(value(0), value(1), "{name}");
    }
}

#[test]
fn a_read_of_an_evicted_document_sends_nothing_and_a_later_write_still_arrives() {
    let mut hosts = Hosts::cluster(&HostsConfig::new(3), 0).expect("the default configuration");
    let mut client = Client::new(&mut hosts, (0..3).collect(), 0);
    client.edit(0, "price", |json| json.set_at("/n", 1));
    client.wait(30_000);
    client.hosts.open(0, "price").expect("a disk without faults");
    client.wait(500);
    assert_eq!([0, 1, 2].map(|host| client.hosts.awake(host)), [1, 0, 0]);
    client.edit(1, "price", |json| json.set_at("/n", 2));
    client.wait(500);
    assert_eq!(client.number(0, "price", "/n"), Some(2));
}
