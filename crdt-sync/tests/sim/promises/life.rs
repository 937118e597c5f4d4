//! The lifecycle of a cluster: one host, a new name, a peer that does not start, three hosts, a replacement, and one
//! host again.
//!
//! During each change, links fail and recover, deliveries are retried on any host, and each host sells all that it can.

use std::time::Duration;

use crdt_sync::host::Obstacle;
use crdt_sync::sim::rand::RngExt;
use crdt_sync::sim::{Hosts, HostsConfig};

use super::client::Client;
use super::oracle::{Broken, Verdict, require};
use super::plan::Name;

const SHELF: Name = "shelf";
const LOGIN: Name = "login";
const UNITS: i64 = 12;
/// The first host has the last name.
const FIRST: usize = 4;

struct Lifecycle<'a> {
    client: Client<'a>,
    deliveries: usize,
    sold: i64,
}

pub(super) fn play(seed: u64) -> Verdict {
    let mut hosts = Hosts::cluster(&HostsConfig::new(FIRST + 1), seed).expect("the default configuration");
    for host in 0..=FIRST {
        hosts.crash(host);
        hosts.set_peers(host, if host == FIRST || host == 0 { &[] } else { &[0, 1, 2] });
    }
    let mut life = Lifecycle { client: Client::new(&mut hosts, Vec::new(), seed), deliveries: 0, sold: 0 };
    if life.client.rng.random_bool(0.6) {
        life.client.members = vec![FIRST];
        life.client.start(FIRST);
        life.stage("one host", false)?;
        life.leave(FIRST);
        life.client.hosts.move_disk(FIRST, 0);
    }
    life.client.members = vec![0, 1];
    [0, 1].into_iter().for_each(|host| life.client.start(host));
    life.client.wait(3_000);
    // The first host of a cluster starts without peers, because the third one is not running.
    life.client.hosts.set_peers(0, &[0, 1, 2]);
    life.client.wait(3_000);
    let outage = life.client.rng.random_range(0..4);
    life.stage("two of three hosts", outage == 0)?;
    life.join(2);
    life.stage("three hosts", outage == 1)?;
    let old = life.client.rng.random_range(0..3);
    life.leave(old);
    if life.client.rng.random_bool(0.5) {
        life.join(old);
    } else {
        life.join(3);
        life.trade()?;
        life.client.hosts.retire(old);
    }
    life.stage("a replacement", outage == 2)?;
    for (stage, has_outage) in [("two hosts again", outage == 3), ("one host again", false)] {
        let host = life.random_member();
        life.leave(host);
        life.client.hosts.retire(host);
        life.stage(stage, has_outage)?;
    }
    let last = life.random_member();
    life.leave(last);
    life.client.hosts.move_disk(last, FIRST);
    life.client.members = vec![FIRST];
    life.client.start(FIRST);
    life.stage("the first name again", false)
}

impl Lifecycle<'_> {
    fn random_member(&mut self) -> usize {
        self.client.members[self.client.rng.random_range(0..self.client.members.len())]
    }

    fn join(&mut self, host: usize) {
        self.client.hosts.set_peers(host, &self.client.members);
        self.client.members.push(host);
        self.client.hosts.wipe(host);
        self.client.start(host);
    }

    /// Stops a host whose last sales only one peer has.
    fn leave(&mut self, host: usize) {
        self.client.partitioned = [host].into();
        self.client.members.retain(|member| *member != host);
        self.client.partitioned.extend(self.client.members.first());
        self.client.members.iter().skip(1).for_each(|other| self.client.hosts.cut(host, *other));
        self.deliver(host, self.deliveries);
        self.client.wait(2_000);
        self.sold += i64::from(self.client.sell_now(host, SHELF, 3)) * 3;
        self.client.hosts.stop(host);
        self.client.wait(2_500);
    }

    fn deliver(&mut self, host: usize, key: usize) {
        self.client.deliver(host, SHELF, key, UNITS);
        self.deliveries = self.deliveries.max(key + 1);
    }

    fn units_left(&self) -> i64 {
        self.deliveries as i64 * UNITS - self.sold
    }

    fn trade(&mut self) -> Verdict {
        for _ in 0..12 {
            let (host, other) = (self.random_member(), self.random_member());
            match self.client.rng.random_range(0..6) {
                0 => self.client.partitioned = [host, other].into(),
                1 => self.client.partitioned.clear(),
                _ if !self.client.hosts.is_sure(host, SHELF) => {}
                2 => self.deliver(host, self.deliveries),
                3 | 4 => self.deliver(host, self.deliveries.saturating_sub(1)),
                _ => self.sold += self.client.sell_all(&[host], SHELF),
            }
            let max_pause = [100, 400, 2_500][self.client.rng.random_range(0..3)];
            let pause = self.client.rng.random_range(0..max_pause);
            self.client.wait(pause);
        }
        require!(self.units_left() >= 0, "P2: a stock is oversold", "by {}", -self.units_left());
        Ok(())
    }

    fn stage(&mut self, stage: &str, has_outage: bool) -> Verdict {
        let verdict = self.trade().and_then(|()| self.judge(has_outage));
        verdict.map_err(|Broken(promise, details)| Broken(promise, format!("{details}, with {stage}")))
    }

    fn judge(&mut self, has_outage: bool) -> Verdict {
        let (members, host) = (self.client.members.clone(), self.random_member());
        self.client.partitioned.clear();
        self.client.wait(4_000);
        let obstacles: Vec<_> = members.iter().flat_map(|host| self.client.hosts.obstacles(*host)).collect();
        let is_unstarted = |(name, why): &(String, Obstacle)| name == "host-2" && *why == Obstacle::Unreached;
        require!(obstacles.iter().all(is_unstarted), "P6: a hidden member blocks calls", "{obstacles:?}");
        self.deliver(host, self.deliveries);
        members.iter().for_each(|host| self.client.hosts.reclaim(*host));
        self.client.edit(host, LOGIN, |json| json.set(1));
        self.client.hosts.expire(host, LOGIN, Some(Duration::from_secs(2)));
        let has_expired = |client: &mut Client<'_>| !client.hosts.names(host).contains(&LOGIN);
        require!(
            !obstacles.is_empty() || self.client.eventually(has_expired),
            "P6: a document does not expire",
            "host {host}"
        );
        self.client.sell_out(&members, SHELF, self.units_left())?;
        self.sold += self.units_left();
        if has_outage { self.client.outage(&members).map(drop) } else { Ok(()) }
    }
}
