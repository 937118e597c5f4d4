//! The checks after all faults have ended.

use crdt_core::Json;

use super::client::Client;
use super::oracle::{Broken, Verdict, has_stock, number, read, require, runs_at, runs_in};
use super::outage::EVENT;
use super::plan::{Name, STOCKS, Step};
use super::world::{World, stock_kinds};

/// The timeout of each phase, and the polling interval, in milliseconds.
const TIMEOUT_MS: u64 = 90_000;
const POLL_MS: u64 = 500;
/// The time until each replica host has its share of the escrow rights.
const REBALANCE_MS: u64 = 15_000;

impl World {
    /// Ends all faults, waits for the hosts to converge, and checks each document against the oracle.
    pub(super) fn judge(&mut self) -> Verdict {
        let mut obstacle = None;
        for _ in 0..TIMEOUT_MS / POLL_MS {
            self.end_faults();
            self.wait(POLL_MS)?;
            self.check_readiness()?;
            obstacle = self.obstacle();
            if obstacle.is_none() {
                break;
            }
        }
        require!(obstacle.is_none(), "progress: the hosts do not settle", "{obstacle:?}");
        self.waits.clear();
        self.moved.clear();
        self.warned.clear();
        for name in self.names.clone() {
            self.catch_up(self.holders(name)[0], Some(name));
        }
        // A catch-up times out after ten seconds.
        self.until(10_000, |world| Ok(world.waits.is_empty()))?;
        require!(self.waits.is_empty(), "progress: a wait for the keepers fails", "{:?}", self.waits);
        self.oracle.scan_disks(&self.hosts, self.host_count, None);
        for name in self.names.clone() {
            // The repair of a duplicate execution can need a stability round.
            self.until(30_000, |world| Ok(world.judge_name(name).is_ok()))?;
            self.judge_name(name)?;
        }
        self.oracle.record_convergence(self.host_count);
        Ok(())
    }

    /// Sells all units that are left, and stops a host.
    pub(super) fn finish(&mut self) -> Verdict {
        for name in STOCKS.into_iter().filter(|name| self.names.contains(name)).collect::<Vec<_>>() {
            self.sell_out(name)?;
        }
        let has_copies = |host: &usize| self.names.iter().all(|name| self.holders(name) != [*host]);
        let Some(host) = (0..self.host_count).find(has_copies) else { return Ok(()) };
        self.drained.clear();
        self.perform(Step::Stop(host))?;
        self.until(TIMEOUT_MS, |world| Ok(!world.hosts.is_up(host)))?;
        require!(self.drained.contains(&host), "progress: a stop leaves data only here", "host {host}");
        Ok(())
    }

    /// Reconnects all hosts, and then makes one unreachable.
    pub(super) fn outage(&mut self, seed: u64) -> Verdict {
        let holders = self.holders(EVENT);
        if holders.len() > 1 {
            self.end_faults();
            self.wait(4 * POLL_MS)?;
            let fault =
                Client::new(&mut self.hosts, (0..self.host_count).collect(), seed).outage(&holders)?;
            self.oracle.count(fault);
        }
        Ok(())
    }

    fn judge_name(&mut self, name: Name) -> Verdict {
        let (holder, oracle) = (self.holders(name)[0], std::cell::RefCell::new(&mut self.oracle));
        let judge = |json: &Json| oracle.borrow_mut().judge(name, json);
        read(&self.hosts, holder, name, judge).unwrap_or_else(|| judge(&Json::default()))
    }

    /// Returns a reason why the hosts have not settled yet, if there is one.
    fn obstacle(&mut self) -> Option<String> {
        for host in 0..self.host_count {
            if self.stopping.contains_key(&host) {
                return Some(format!("host {host} is stopping"));
            }
            if !self.hosts.is_ready(host) || !(0..host).all(|other| self.hosts.is_linked(host, other)) {
                return Some(format!("host {host} is not ready, or lacks a link"));
            }
            for name in &self.names.clone() {
                let has_copy = self.hosts.names(host).contains(name);
                if !self.holds(host, name) && has_copy {
                    return Some(format!("host {host} has not handed over {name}"));
                }
                if self.holds(host, name) && !self.hosts.is_sure(host, name) {
                    return Some(format!("host {host} is not sure of {name}"));
                }
                if has_copy && self.hosts.is_expired(host, name) {
                    return Some(format!("host {host} has not removed the expired {name}"));
                }
            }
        }
        self.names.iter().find_map(|name| {
            let copies: Vec<_> =
                self.holders(name).into_iter().map(|host| runs_at(&self.hosts, host, name)).collect();
            copies
                .iter()
                .any(|runs| *runs != copies[0])
                .then(|| format!("the copies of {name} are {copies:?}"))
        })
    }

    fn sell_out(&mut self, name: Name) -> Verdict {
        let holders = self.holders(name);
        let units_left = |json: &Json| {
            (has_stock(json) && self.oracle.is_one_history(&runs_in(json))).then(|| number(json, "/seats"))
        };
        let Some(units) = read(&self.hosts, holders[0], name, units_left).flatten() else { return Ok(()) };
        self.log(format!("the holders sell the last {units} units of {name}"));
        (0..self.host_count).for_each(|host| self.hosts.reclaim(host));
        let mut sold = self.sell_without_one(name, units)?;
        self.until(TIMEOUT_MS, |world| {
            sold += holders.iter().map(|host| world.sell_all(*host, name, units)).sum::<i64>();
            Ok(sold >= units)
        })?;
        require!(sold >= units, "P2: units cannot be sold", "{sold} of {units} of {name}");
        self.wait(POLL_MS)?;
        sold += holders.iter().map(|host| self.sell_all(*host, name, units)).sum::<i64>();
        // Subtractions from a plain counter leave their rights with a replica host.
        let unchecked =
            read(&self.hosts, holders[0], name, |json| self.oracle.strays(&runs_in(json))).unwrap_or(0);
        require!(
            sold <= units + unchecked as i64,
            "P2: a stock is oversold",
            "{sold} of the last {units} of {name}"
        );
        self.wait(POLL_MS)
    }

    /// Isolates one replica host. The others must be able to sell their shares. Returns the number of units sold.
    fn sell_without_one(&mut self, name: Name, units: i64) -> Result<i64, Broken> {
        let mut holders = self.holders(name);
        let count = holders.len() as i64;
        // Delivered units are released after one stability round, and stranded ones move after two.
        self.wait(REBALANCE_MS)?;
        self.perform(Step::Isolate(holders.remove((units % count) as usize)))?;
        // Each concurrent creation of the bounded counter has its own shares, which are rounded.
        let (expected, mut sold) = (units - units / count - self.oracle.creations(name), 0);
        self.until(5_000, |world| {
            sold += holders.iter().map(|host| world.sell_all(*host, name, units)).sum::<i64>();
            Ok(sold >= expected)
        })?;
        require!(sold >= expected, "P2: the holders lack their shares", "{sold} of {units} units of {name}");
        (0..sold).for_each(|_| self.oracle.count("sales of shares beside an absent holder"));
        self.perform(Step::Heal)?;
        Ok(sold)
    }

    /// Sells all units that a host can sell now, and returns their number.
    fn sell_all(&mut self, host: usize, name: Name, max: i64) -> i64 {
        let kinds = stock_kinds();
        let mut sells = || {
            let sold =
                self.hosts.try_write(host, name, |json| json.with_kinds(&kinds).entry("seats")?.add(-1));
            sold.expect("a small update").is_ok()
        };
        let sold = (0..=max).take_while(|_| sells()).count() as i64;
        self.hosts.close(host, name);
        sold
    }

    fn holders(&self, name: Name) -> Vec<usize> {
        (0..self.host_count).filter(|host| self.holds(*host, name)).collect()
    }

    /// Waits until the condition holds, or for this time.
    fn until(
        &mut self,
        timeout_ms: u64,
        mut is_done: impl FnMut(&mut Self) -> Result<bool, Broken>,
    ) -> Verdict {
        for _ in 0..timeout_ms / POLL_MS {
            if is_done(self)? {
                break;
            }
            self.wait(POLL_MS)?;
        }
        Ok(())
    }
}
