//! The sixth guarantee. One host becomes unreachable, and the actual links determine which calls must succeed. The
//! others must fail at once.

use std::time::Duration;

use crdt_core::json::Value;
use crdt_sync::host::Need;
use crdt_sync::sim::rand::RngExt;

use super::client::{Client, Response};
use super::oracle::{Broken, Verdict, read, require};
use super::plan::Name;

pub(super) const EVENT: Name = "p/event";
const CART: Name = "p/cart";
const PROFILE: Name = "p/profile";

/// The replica hosts on one side of the outage, and those that they cannot reach.
struct Side {
    reachable: Vec<usize>,
    unreachable: Vec<usize>,
}

impl Side {
    fn check_rejection(&self, call: &str, response: &Response) -> Verdict {
        let are_named = |names: &[String]| {
            let has = |host: &usize| names.contains(&format!("host-{host}"));
            self.unreachable.iter().all(has) && !self.reachable.iter().any(has)
        };
        let is_right = matches!(response, Response::Away(names, ..=1_000) if are_named(names));
        require!(
            is_right,
            "P6: an impossible call does not fail at once",
            "{call} on {:?}: {response:?}",
            self.reachable
        );
        Ok(())
    }

    fn check_success(&self, call: &str, response: &Response) -> Verdict {
        require!(
            *response == Response::Done,
            "P6: a possible call fails",
            "{call} on {:?}: {response:?}",
            self.reachable
        );
        Ok(())
    }
}

impl Client<'_> {
    /// Stops, crashes or isolates one of at least two replica hosts. Returns the kind of the fault.
    pub(super) fn outage(&mut self, holders: &[usize]) -> Result<&'static str, Broken> {
        let mut survivors = holders.to_vec();
        survivors.rotate_left(self.rng.random_range(0..holders.len()));
        let (victim, survivor) = (survivors.remove(0), survivors[0]);
        self.edit(survivor, CART, |json| json.set_at("/tea", 1));
        self.hosts.expire(survivor, CART, Some(Duration::from_secs(9)));
        self.wait(3_000);
        let mut sides = vec![Side { reachable: survivors.clone(), unreachable: vec![victim] }];
        let fault =
            ["outages by a stop", "outages by a crash", "outages by a cut"][self.rng.random_range(0..3)];
        match fault {
            "outages by a stop" => self.hosts.stop(victim),
            "outages by a crash" => self.hosts.crash(victim),
            _ => {
                self.partitioned.insert(victim);
                sides.push(Side { reachable: vec![victim], unreachable: survivors });
            }
        }
        self.wait(2_500);
        let result = self.hosts.check_copies(survivor, CART, holders.len() - 1);
        require!(result.is_ok(), "P6: a restart counts as an absence", "{result:?}");
        if self.rng.random_bool(0.2) {
            self.hosts.restart(survivor).expect("a disk without faults");
        }
        self.wait(11_500);
        let units = [self.rng.random_range(1..12), self.rng.random_range(1..12)];
        let mut left: i64 = units.iter().sum();
        for (side, plan) in sides.iter().zip([Some(2), None]) {
            self.check_calls(side, plan)?;
            left -= self.check_sales(side, units)?;
        }
        self.check_rejoin(victim)?;
        self.sell_out(holders, EVENT, left)?;
        let plan = self.number(survivor, PROFILE, "/plan");
        require!(plan == Some(2), "P3: a creation erases an edit", "{plan:?}");
        let is_open = |client: &Self| {
            read(client.hosts, survivor, EVENT, |json| json.has_open_deliveries()) == Some(true)
        };
        let lacks_peer = holders.iter().any(|host| !self.hosts.obstacles(*host).is_empty());
        require!(
            lacks_peer || self.eventually(|client| !is_open(client)),
            "progress: a delivery stays open",
            "{fault}"
        );
        Ok(fault)
    }

    /// `plan` is an edit of the profile that this side creates.
    fn check_calls(&mut self, side: &Side, plan: Option<i64>) -> Verdict {
        let (host, last) = (side.reachable[0], side.reachable[side.reachable.len() - 1]);
        let is_ready = self.hosts.is_ready(host)
            && self.hosts.is_sure(host, PROFILE)
            && self.hosts.may_report_missing(host);
        require!(is_ready, "P6: an intact host does not serve", "host {host}");
        self.create(host, PROFILE, &Value::from([("plan", 1)]));
        self.edit(host, PROFILE, |json| json.set_at("/plan", plan.unwrap_or(1)));
        let has_write = |client: &mut Self| client.number(last, PROFILE, "/plan") == plan.or(Some(1));
        side.check_success("a session", &self.call((last, PROFILE), Need::Session, has_write))?;
        let peers = side.reachable.len() - 1;
        let copies =
            [peers, peers + 1].map(|count| self.hosts.check_copies(host, PROFILE, count).map_err(|it| it.0));
        let is_right =
            copies == [Ok(()), Err(peers)] && self.eventually(|it| it.hosts.copies(host, PROFILE) >= peers);
        require!(is_right, "P6: the copies are wrong", "{copies:?} on {:?}", side.reachable);
        // The wait for `all` has its own oracle, and this session is one of the other side.
        for need in [Need::All, Need::Session] {
            side.check_rejection(&format!("{need:?}"), &self.call((host, PROFILE), need, |_| false))?;
        }
        if self.hosts.is_expired(host, CART) {
            self.hosts.reap(host, CART);
            let response =
                self.call((host, CART), Need::ExpiredName, |client| !client.hosts.is_expired(host, CART));
            side.check_rejection("an expired name", &response)?;
        }
        Ok(())
    }

    /// Creates an event on each host, and retries a delivery there. Returns the number of sold units.
    fn check_sales(&mut self, side: &Side, units: [i64; 2]) -> Result<i64, Broken> {
        for host in &side.reachable {
            self.create(*host, EVENT, &Value::from([("seats", units[0])]));
            self.deliver(*host, EVENT, 0, units[1]);
        }
        let (host, here, all) = (
            side.reachable[0],
            side.reachable.len() as i64,
            (side.reachable.len() + side.unreachable.len()) as i64,
        );
        let mut sold = units.iter().map(|units| units * here / all).sum();
        side.check_success(&format!("a sale of {sold} of {units:?}"), &self.sell(host, EVENT, sold))?;
        // A simulated host looks at its documents once a second.
        self.wait(1_500);
        while sold < units.iter().sum() {
            match self.sell(host, EVENT, 1) {
                Response::Done => sold += 1,
                rejection => {
                    side.check_rejection("a sale", &rejection)?;
                    break;
                }
            }
        }
        let more = self.sell_all(&side.reachable, EVENT);
        require!(more == 0, "P6: a sale overlooks units", "{more} on {:?}", side.reachable);
        Ok(sold)
    }

    fn check_rejoin(&mut self, host: usize) -> Verdict {
        self.partitioned.clear();
        self.start(host);
        for _ in 0..500 {
            if self.number(host, PROFILE, "/plan").is_some() {
                return Ok(());
            }
            let waits = !self.hosts.may_report_missing(host);
            require!(waits, "P4: a returning host denies a document", "host {host}");
            self.wait(20);
        }
        Err(Broken("progress: a returning host lacks a document", format!("host {host}")))
    }
}
