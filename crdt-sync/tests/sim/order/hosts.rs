//! Whole hosts with named documents, under eviction, partitions, crashes and links of different speeds.

use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::clock::CausalContext;
use crdt_sync::sim::{Hosts, HostsConfig, LinkSpeed, SimRng};
use rand::{RngExt, SeedableRng};

use super::oracle::{Ledger, Oracle, book};

const NAMES: [&str; 2] = ["east", "west"];

struct History {
    hosts: Hosts<Ledger>,
    count: usize,
    oracle: Oracle,
    /// The last version vector and fingerprint that have passed the check, for each host and name.
    checked: BTreeMap<(usize, &'static str), (CausalContext, u128)>,
    rng: SimRng,
}

impl History {
    fn new(seed: u64) -> Self {
        let mut rng = SimRng::seed_from_u64(seed);
        let count = [2, 3, 4, 7][rng.random_range(0..4)];
        let mut config = HostsConfig::new(count);
        config.rest_after = Duration::from_secs(2);
        config.store_log_bytes = [300, 8 << 10][rng.random_range(0..2)];
        let mut hosts = Hosts::cluster(&config, seed).expect("the default configuration");
        for (a, b) in pairs(count) {
            let round_trip = Duration::from_millis([2, 40, 300][rng.random_range(0..3)]);
            hosts.set_speed(a, b, LinkSpeed::new(1_000_000, round_trip));
        }
        Self { hosts, count, oracle: Oracle::default(), checked: BTreeMap::new(), rng }
    }

    fn link_all(&mut self) {
        for (a, b) in pairs(self.count) {
            self.hosts.link(a, b);
        }
    }

    fn act(&mut self) -> Result<(), String> {
        let host = self.rng.random_range(0..self.count);
        match self.rng.random_range(0..50) {
            0 => self.hosts.restart(host).expect("a disk without faults"),
            1..=3 => self.hosts.cut(host, (host + 1) % self.count),
            4..=6 => self.link_all(),
            7 => self.run_for(Duration::from_secs(8))?,
            _ => self.write(host),
        }
        let pause = self.rng.random_range(0..80);
        self.run_for(Duration::from_millis(pause))
    }

    fn write(&mut self, host: usize) {
        let name = NAMES[self.rng.random_range(0..NAMES.len())];
        self.hosts.open(host, name).expect("a disk without faults");
        let past = self.hosts.vector(host, name).expect("it is open").clone();
        let written = self.hosts.write(host, name, |ledger| book(&ledger, &mut self.rng));
        self.oracle.record(past, &written.expect("a local write never waits"));
        if self.rng.random_bool(0.2) {
            // The write can travel as early data.
            self.hosts.copies(host, name);
        }
        self.hosts.close(host, name);
    }

    fn run_for(&mut self, time: Duration) -> Result<(), String> {
        let end = self.hosts.elapsed() + time;
        self.check()?;
        while self.hosts.step(end) {
            self.check()?;
        }
        Ok(())
    }

    fn check(&mut self) -> Result<(), String> {
        for (host, name) in documents(self.count) {
            let Some(vector) = self.hosts.vector(host, name) else { continue };
            let ledger = self.hosts.doc(host, name).expect("it is in memory");
            // A bug can change the document and leave the version vector as it is.
            let fingerprint = ledger.fingerprint();
            if let Some((last_vector, last_fingerprint)) = self.checked.get(&(host, name))
                && last_vector == vector
                && *last_fingerprint == fingerprint
            {
                continue;
            }
            self.oracle
                .check(vector, ledger)
                .map_err(|reason| format!("{reason} in {name} on host {host}"))?;
            self.checked.insert((host, name), (vector.clone(), fingerprint));
        }
        Ok(())
    }
}

fn pairs(count: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..count).flat_map(|b| (0..b).map(move |a| (a, b)))
}

fn documents(count: usize) -> impl Iterator<Item = (usize, &'static str)> {
    (0..count).flat_map(|host| NAMES.map(|name| (host, name)))
}

fn play(seed: u64) -> Result<(), String> {
    let mut history = History::new(seed);
    history.link_all();
    for _ in 0..120 {
        history.act()?;
    }
    history.link_all();
    history.run_for(Duration::from_secs(20))?;
    for (host, name) in documents(history.count) {
        history.hosts.open(host, name).expect("a disk without faults");
        if history.hosts.vector(host, name) != history.hosts.vector(0, name) {
            return Err(format!("{name} differs between the hosts 0 and {host}"));
        }
    }
    history.check()
}

#[test]
fn no_host_shows_an_update_before_its_past() {
    super::play_all(super::seeds().step_by(10), play);
}
