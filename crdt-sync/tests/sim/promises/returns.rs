//! The calls directly after a rejoin. No host may report a document of the other side as missing, and none may wait
//! forever.

use std::time::Duration;

use crdt_sync::host::Coverage;
use crdt_sync::proto::HostState;
use crdt_sync::sim::rand::RngExt;
use crdt_sync::sim::{Hosts, HostsConfig, LinkSpeed};

use super::client::Client;
use super::oracle::{Broken, Verdict, read, require};
use super::plan::Name;

/// All hosts have the first document, and none has the second.
const BUSY: Name = "busy";
const NEVER: Name = "never";
/// The pause between two calls, in milliseconds.
const POLL_MS: u64 = 20;

type History = fn(&mut Client<'_>) -> Verdict;

#[test]
fn random_returns_deny_no_document() {
    let histories: [(&str, History); 7] = [
        ("a cut", partition),
        ("a crash", crash),
        ("a short freeze", short_freeze),
        ("a long freeze", long_freeze),
        ("a freeze that outlasts the peers", thaw_without_peers),
        ("a hung peer", hung_peer),
        ("a restart during a join", restart_during_join),
    ];
    for seed in super::seeds().filter(|seed| seed % 7 == 0) {
        let number = seed as usize / 7;
        let (story, history) = histories[number % histories.len()];
        let count = 2 + number % 4;
        let mut hosts = Hosts::cluster(&HostsConfig::new(count), seed).expect("the default configuration");
        if let Err(Broken(promise, details)) =
            history(&mut Client::new(&mut hosts, (0..count).collect(), seed))
        {
            panic!("\nbroken: {promise}: {details}, after {story} among {count} hosts, seed {seed}");
        }
    }
}

/// Both sides write. The partitioned region has up to half of the hosts.
fn partition(client: &mut Client<'_>) -> Verdict {
    client.form_cluster();
    let region = client.rng.random_range(1..=client.members.len() / 2);
    client.partitioned = (0..region).collect();
    client.wait(12_000);
    client.check_serves(0, if region == 1 { HostState::Isolated } else { HostState::Complete })?;
    let logins = [client.log_in(0), client.log_in(region)].concat();
    client.partitioned.clear();
    client.wait(0);
    for host in client.members.clone() {
        let is_outnumbered = host < region || 2 * region == client.members.len();
        let is_right = client.hosts.is_ready(host) && client.hosts.is_isolated(host, BUSY) == is_outnumbered;
        require!(is_right, "P6: the wrong side serves after a cut", "host {host}");
    }
    client.check_catch_up(&logins)
}

fn crash(client: &mut Client<'_>) -> Verdict {
    client.form_cluster();
    client.hosts.crash(0);
    let logins = client.log_in(1);
    client.start(0);
    // The host may give up on its peers before they link.
    let pause = client.rng.random_range(0..10_000);
    client.advance(pause);
    require!(
        client.hosts.is_isolated(0, BUSY),
        "P6: a host without a first link serves first",
        "after {pause} ms"
    );
    client.wait(0);
    client.check_catch_up(&logins)
}

/// The links survive.
fn short_freeze(client: &mut Client<'_>) -> Verdict {
    let logins = client.freeze_first();
    client.hosts.thaw(0);
    client.check_catch_up(&logins)
}

/// The peers end their links. The thawed host learns that later, and gets new links still later.
fn long_freeze(client: &mut Client<'_>) -> Verdict {
    let mut logins = client.freeze_first();
    client.partitioned.insert(0);
    client.wait(10_000);
    logins.extend(client.log_in(1));
    client.hosts.thaw(0);
    for _ in 0..2 {
        for _ in 0..client.rng.random_range(1..25) {
            client.check_found(&logins)?;
            client.advance(POLL_MS);
        }
        client.wait(0);
    }
    client.partitioned.clear();
    client.check_catch_up(&logins)
}

fn thaw_without_peers(client: &mut Client<'_>) -> Verdict {
    client.freeze_first();
    for peer in 1..client.members.len() {
        client.hosts.crash(peer);
    }
    client.hosts.thaw(0);
    client.partitioned.insert(0);
    client.wait(10_100);
    client.check_serves(0, HostState::Isolated)
}

/// A peer connects, and never responds.
fn hung_peer(client: &mut Client<'_>) -> Verdict {
    client.form_cluster();
    client.hosts.cut(0, 1);
    client.hosts.link(0, 1);
    client.hosts.freeze(0);
    client.wait(3_000);
    // The hung peer can have further documents, so a response about all of them is marked as incomplete at first.
    let answers =
        client.hosts.coverage(1, "") == Coverage::Incomplete && client.hosts.may_report_missing_of(1, NEVER);
    let is_preferred =
        client.hosts.state(1) == Some(HostState::Complete) && !client.hosts.is_isolated(1, NEVER);
    require!(answers && is_preferred == (client.members.len() > 2), "P6: a host stays behind", "host 1");
    client.wait(17_000);
    client.check_serves(1, HostState::Complete)
}

/// All hosts crash as soon as a new one has stored a document.
fn restart_during_join(client: &mut Client<'_>) -> Verdict {
    client.hosts.set_peers(0, &[]);
    let logins = client.log_in(0);
    let members = client.members.clone();
    for new in &members[1..] {
        client.hosts.set_speed(0, *new, LinkSpeed::new(20_000, Duration::from_millis(50)));
    }
    // The new hosts can meet each other first.
    client.partitioned.insert(0);
    let lead = client.rng.random_range(0..2_000);
    client.wait(lead);
    client.partitioned.clear();
    let stored = |client: &Client<'_>| {
        logins.iter().filter(|name| client.hosts.disk(1).read(name, |_| ()).is_some()).count()
    };
    while stored(client) == 0 {
        require!(client.hosts.elapsed().as_secs() < 60, "progress: a join does not begin", "host 1");
        client.wait(POLL_MS);
    }
    for host in &members {
        client.hosts.restart(*host).expect("a disk without faults");
    }
    client.partitioned.insert(0);
    client.wait(15_000);
    require!(!client.hosts.is_ready(1), "P4: a host is ready without its data", "{} logins", stored(client));
    client.check_found(&logins)?;
    client.partitioned.clear();
    require!(client.eventually(|it| it.hosts.is_ready(1)), "progress: a join does not continue", "host 1");
    client.check_found(&logins)
}

impl Client<'_> {
    fn form_cluster(&mut self) {
        self.edit(0, BUSY, |json| json.set(0));
        self.wait(6_000);
    }

    /// Lets time pass without a change of the links.
    fn advance(&mut self, time: u64) {
        self.hosts.run_for(Duration::from_millis(time));
    }

    /// Creates documents, and lets them reach the linked hosts.
    fn log_in(&mut self, host: usize) -> Vec<String> {
        let names: Vec<String> = (0..8).map(|_| format!("logins/{}", self.rng.random::<u64>())).collect();
        for name in &names {
            self.hosts
                .try_write(host, name, |json| json.set(name.repeat(40)))
                .expect("a small update")
                .expect("a new document");
            self.hosts.close(host, name);
        }
        self.advance(2_000);
        names
    }

    /// Freezes host 0 for five seconds, and returns the documents of that time.
    fn freeze_first(&mut self) -> Vec<String> {
        self.form_cluster();
        self.hosts.freeze(0);
        self.wait(3_000);
        self.log_in(1)
    }

    /// Calls each host for four seconds, under steady writes. All must have caught up by then.
    fn check_catch_up(&mut self, logins: &[String]) -> Verdict {
        let pauses = [POLL_MS; 50].into_iter().chain([300; 10]);
        for (poll, pause) in pauses.enumerate() {
            self.check_found(logins)?;
            self.edit(1, BUSY, |json| json.set(poll as i64));
            self.wait(pause);
        }
        self.members.clone().into_iter().try_for_each(|host| self.check_serves(host, HostState::Complete))?;
        self.check_found(logins)
    }

    fn check_found(&mut self, logins: &[String]) -> Verdict {
        for host in self.members.clone() {
            for name in logins {
                if read(self.hosts, host, name, |json| json.kind().is_some()) != Some(true) {
                    let denies =
                        self.hosts.may_report_missing_of(host, name) || self.hosts.may_report_missing(host);
                    require!(!denies, "P4: a returning host denies a document", "{name} on host {host}");
                }
            }
        }
        Ok(())
    }

    /// Checks that a host responds without waiting.
    fn check_serves(&mut self, host: usize, expected: HostState) -> Verdict {
        let state = self.hosts.state(host);
        let serves = state == Some(expected)
            && self.hosts.may_report_missing(host)
            && self.hosts.may_report_missing_of(host, NEVER)
            && self.hosts.is_isolated(host, NEVER) == (expected == HostState::Isolated);
        require!(serves, "P6: a host stays behind", "host {host} is {state:?}");
        Ok(())
    }
}
