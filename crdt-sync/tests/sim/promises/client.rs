//! Requests as `crdt-host` serves them: each waits until it succeeds, or until the host finds that it cannot succeed.

use std::collections::BTreeSet;
use std::time::Duration;

use crdt_core::Json;
use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, Request, Value};
use crdt_sync::host::{AbsenceCheck, Need};
use crdt_sync::sim::rand::SeedableRng;
use crdt_sync::sim::{Hosts, SimRng};

use super::oracle::{Verdict, number, read, require};
use super::plan::Name;
use super::world::stock_kinds;

/// The timeout of a request, and the interval between its attempts, in milliseconds.
const TIMEOUT_MS: u64 = 10_000;
const RETRY_MS: u64 = 100;

/// The hosts, and the true state of their links.
pub(super) struct Client<'a> {
    pub(super) hosts: &'a mut Hosts<Json>,
    pub(super) members: Vec<usize>,
    pub(super) partitioned: BTreeSet<usize>,
    pub(super) rng: SimRng,
}

#[derive(Debug, PartialEq)]
pub(super) enum Response {
    Done,
    /// These members are unreachable. The response took this many milliseconds.
    Away(Vec<String>, u64),
    Busy,
}

impl<'a> Client<'a> {
    pub(super) fn new(hosts: &'a mut Hosts<Json>, members: Vec<usize>, seed: u64) -> Self {
        Self { hosts, members, partitioned: BTreeSet::new(), rng: SimRng::seed_from_u64(seed) }
    }

    /// Links the hosts on each side of the partition, and lets time pass.
    pub(super) fn wait(&mut self, time: u64) {
        for (a, b) in self.members.iter().flat_map(|a| self.members.iter().map(move |b| (*a, *b))) {
            let is_cut = self.partitioned.contains(&a) != self.partitioned.contains(&b);
            if is_cut { self.hosts.cut(a, b) } else { self.hosts.link(a, b) }
        }
        self.hosts.run_for(Duration::from_millis(time));
    }

    /// Returns whether the condition comes true within 40 seconds.
    pub(super) fn eventually(&mut self, mut holds: impl FnMut(&mut Self) -> bool) -> bool {
        (0..80).any(|_| {
            self.wait(500);
            holds(self)
        })
    }

    pub(super) fn start(&mut self, host: usize) {
        if !self.hosts.is_up(host) {
            self.hosts.restart(host).expect("a disk without faults");
        }
    }

    pub(super) fn call(
        &mut self,
        (host, name): (usize, Name),
        need: Need,
        mut attempt: impl FnMut(&mut Self) -> bool,
    ) -> Response {
        let mut check = AbsenceCheck::new(name, need);
        for time in (0..TIMEOUT_MS).step_by(RETRY_MS as usize) {
            self.hosts.begin_attempt(host, &mut check);
            if attempt(self) {
                return Response::Done;
            }
            if let Err(away) = self.hosts.check_absence(host, &mut check) {
                return Response::Away(away.names, time);
            }
            self.wait(RETRY_MS);
        }
        Response::Busy
    }

    pub(super) fn edit(
        &mut self,
        host: usize,
        name: Name,
        edit: impl FnOnce(JsonEditor<'_>) -> Result<(), Error>,
    ) -> bool {
        let is_upgraded = self.hosts.all_take_shares(host);
        let written = self.hosts.try_write(host, name, |json| {
            if is_upgraded {
                json.use_rules_of_0_1_4();
            }
            edit(json.with_kinds(&stock_kinds()))
        });
        self.hosts.close(host, name);
        written.expect("a small update").is_ok()
    }

    /// Writes a value if the host has none.
    pub(super) fn create(&mut self, host: usize, name: Name, value: &Value) {
        self.edit(host, name, |json| {
            json.begin_creation();
            if json.kind().is_none() { json.set(value.clone()) } else { Ok(()) }
        });
    }

    pub(super) fn deliver(&mut self, host: usize, name: Name, key: usize, units: i64) {
        let request =
            Request::new(&key.to_be_bytes(), &units.into()).or_bytes(&[], self.hosts.all_keep_promises(host));
        self.edit(host, name, |json| json.run_once(&request, || json.entry("seats")?.add(units)).map(drop));
    }

    pub(super) fn sell_now(&mut self, host: usize, name: Name, units: i64) -> bool {
        self.edit(host, name, |json| json.entry("seats")?.add(-units))
    }

    pub(super) fn sell(&mut self, host: usize, name: Name, units: i64) -> Response {
        self.call((host, name), Need::Rights, |client| client.sell_now(host, name, units))
    }

    /// Sells all units that these hosts can sell now, and returns their number.
    pub(super) fn sell_all(&mut self, hosts: &[usize], name: Name) -> i64 {
        hosts.iter().map(|host| (0..).take_while(|_| self.sell_now(*host, name, 1)).count() as i64).sum()
    }

    /// Checks that the linked replica hosts can sell exactly this many more units.
    pub(super) fn sell_out(&mut self, holders: &[usize], name: Name, mut left: i64) -> Verdict {
        let is_done = self.eventually(|client| {
            left -= client.sell_all(holders, name);
            let is_empty = |json: &Json| number(json, "/seats") == 0;
            left <= 0 && holders.iter().all(|host| read(client.hosts, *host, name, is_empty) == Some(true))
        });
        require!(left >= 0, "P2: a stock is oversold", "by {} of {name}", -left);
        require!(is_done, "P2: units cannot be sold", "{left} of {name}");
        Ok(())
    }

    pub(super) fn number(&self, host: usize, name: Name, pointer: &str) -> Option<i64> {
        read(self.hosts, host, name, |json| json.pointer(pointer).map(|_| number(json, pointer))).flatten()
    }
}
