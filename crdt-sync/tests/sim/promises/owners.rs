//! Clients create a few names on any host, while hosts fail, join and leave. At most one creation of a name is confirmed between
//! two deletions, and no confirmed write to its document is lost (I58).
//!
//! The histories leave out the documented exceptions, and the last test shows the main one:
//!
//! - A disk is lost or restored while it has the only copy of a creation.
//! - A host is retired while it has the only copy, or while it still serves clients.
//! - A host joins before the others have stored the previous change of members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdt_core::Json;
use crdt_core::json::Value;
use crdt_sync::host::{Dependence, Lookup, Owner};
use crdt_sync::sim::rand::RngExt;
use crdt_sync::sim::rand::seq::IndexedRandom;
use crdt_sync::sim::{HostDisk, Hosts, HostsConfig};

use super::client::Client;
use super::oracle::{number, read};
use super::plan::Name;

const NAMES: [Name; 8] = ["a", "b", "c", "d", "p/e", "p/f", "p/g", "p/h"];
const HOSTS: usize = 5;
const TTL_MS: u64 = 5_000;
/// Each write is durable after this time.
const COMMIT_MS: u64 = 1_200;

/// The confirmed creation of a name, and the confirmed writes to its document.
#[derive(Debug)]
struct Cart {
    creator: i64,
    items: BTreeSet<i64>,
    expires_ms: Option<u64>,
}

struct Shop<'a> {
    client: Client<'a>,
    /// The hosts that the placement gives the prefix `p/`. `None` means all.
    holders: Option<Vec<usize>>,
    carts: BTreeMap<Name, Cart>,
    backups: BTreeMap<usize, HostDisk<Json>>,
    next_host: usize,
    last_id: i64,
    trace: Vec<String>,
}

fn with_shop<R>(seed: u64, history: impl FnOnce(&mut Shop<'_>) -> R) -> R {
    let mut config = HostsConfig::new(HOSTS);
    // No backup is too old for the cluster.
    config.keep_tombstones = Duration::from_secs(3_600);
    let mut hosts = Hosts::cluster(&config, seed).expect("the default configuration");
    for host in 0..HOSTS {
        hosts.crash(host);
        hosts.set_peers(host, &[0, 1, 2]);
    }
    let mut client = Client::new(&mut hosts, vec![0, 1, 2], seed);
    (0..3).for_each(|host| client.start(host));
    client.edit(0, "first", |json| json.set(0));
    client.wait(6_000);
    let (carts, backups) = Default::default();
    history(&mut Shop { client, holders: None, carts, backups, next_host: 3, last_id: 0, trace: Vec::new() })
}

impl Shop<'_> {
    /// Returns the creator and the items that a host shows.
    fn shown(&mut self, host: usize, name: Name) -> Option<(i64, BTreeSet<i64>)> {
        let cart = |json: &Json| {
            let Some(Value::List(items)) = json.value_at("/items") else { return None };
            let items = (0..items.len()).map(|at| number(json, &format!("/items/{at}")));
            Some((number(json, "/creator"), items.collect()))
        };
        let is_expired = self.client.hosts.is_expired(host, name);
        read(self.client.hosts, host, name, cart).flatten().filter(|_| !is_expired)
    }

    /// Returns the host that decides a creation which `host` has received, if that can be reached and may decide.
    fn decider(&mut self, host: usize, name: Name) -> Option<usize> {
        let owner = match self.client.hosts.owner(host, name) {
            Owner::Local => host,
            Owner::Remote { via, .. } => via.first()?.strip_prefix("host-")?.parse().ok()?,
            Owner::CatchingUp(_) => return None,
        };
        (self.client.hosts.owner(owner, name) == Owner::Local).then_some(owner)
    }

    /// Serves a creation as `crdt-host` does. Returns `None` for a 503.
    fn try_create(&mut self, host: usize, name: Name, expires: bool) -> Option<bool> {
        if self.shown(host, name).is_some() {
            return Some(false);
        }
        let mut lookup = Lookup::new(name, Dependence::Condition);
        let owner = (0..40).find_map(|_| {
            let owner = self.decider(host, name).filter(|owner| {
                let hosts = &mut self.client.hosts;
                if hosts.is_expired(*owner, name) {
                    hosts.reap(*owner, name);
                }
                hosts.look_up(*owner, &mut lookup).is_ok()
                    && hosts.may_report_missing_after(*owner, &lookup)
                    && !hosts.is_expired(*owner, name)
            });
            if owner.is_none() {
                self.client.wait(100);
            }
            owner
        })?;
        if self.shown(owner, name).is_some() {
            return Some(false);
        }
        let cart = self.write_cart(owner, name, expires);
        self.trace.push(format!("  host {owner} confirms {cart:?}"));
        let now_ms = self.client.hosts.wall_ms();
        if let Some(earlier) = self.carts.insert(name, cart) {
            let has_expired = earlier.expires_ms.is_some_and(|at| at <= now_ms);
            assert!(has_expired, "a second creation of {name} is confirmed:\n{}", self.trace.join("\n"));
        }
        self.client.wait(COMMIT_MS);
        Some(true)
    }

    fn write_cart(&mut self, host: usize, name: Name, expires: bool) -> Cart {
        self.last_id += 1;
        let id = self.last_id;
        self.client.hosts.withhold_next_update(host, name);
        assert!(self.client.edit(host, name, |json| {
            if expires {
                json.begin_expiring_creation()
            } else {
                json.begin_creation()
            }
            json.set_at("/creator", id)?;
            json.entry("items")?.push()?.set(id)
        }));
        if expires {
            assert!(self.client.hosts.expire_creation(host, name, Some(Duration::from_millis(TTL_MS))));
        }
        Cart {
            creator: id,
            items: [id].into(),
            expires_ms: expires.then(|| self.client.hosts.wall_ms() + TTL_MS),
        }
    }

    /// Appends to a cart or deletes it, if the host shows the present one.
    fn change(&mut self, host: usize, name: Name, deletes: bool) {
        let creator = self.shown(host, name).map(|(creator, _)| creator);
        let Some(cart) = self.carts.get_mut(name).filter(|cart| Some(cart.creator) == creator) else {
            return;
        };
        if deletes {
            assert!(self.client.hosts.delete(host, name).expect("a disk without faults"));
            self.carts.remove(name);
        } else if cart.expires_ms.is_none() {
            self.last_id += 1;
            let id = self.last_id;
            assert!(self.client.edit(host, name, |json| json.entry("items")?.push()?.set(id)));
            cart.items.insert(id);
        }
        self.client.wait(COMMIT_MS);
    }

    /// Lets all writes reach all hosts, and then restores the partition.
    fn replicate(&mut self) {
        let partitioned = std::mem::take(&mut self.client.partitioned);
        self.client.wait(8_000);
        self.client.partitioned = partitioned;
    }

    fn place(&mut self, host: usize) {
        let names = self.holders.iter().flatten().map(|host| format!(" host-{host}"));
        let line = self.holders.as_ref().map(|_| format!("p/ ={}", String::from_iter(names)));
        self.client.hosts.place(host, line.unwrap_or_default().parse().expect("the line has a holder"));
    }

    fn step(&mut self) {
        let members = self.client.members.clone();
        let rng = &mut self.client.rng;
        let [host, other] = [(); 2].map(|()| *members.choose(rng).expect("the cluster has members"));
        let (name, choice) = (*NAMES.choose(rng).expect("there are names"), rng.random_range(0..30));
        let holds =
            !name.starts_with("p/") || self.holders.as_ref().is_none_or(|hosts| hosts.contains(&host));
        self.trace.push(format!(
            "step {choice} with {host}, {other}, {name}, beside {:?}",
            self.client.partitioned
        ));
        match choice {
            0..18 if !holds => {}
            0..13 => _ = self.try_create(host, name, choice < 2),
            13..18 => self.change(host, name, choice < 16),
            18..20 => self.client.partitioned = [host, other].into(),
            20..23 => self.client.partitioned.clear(),
            23 => self.client.hosts.restart(host).expect("a disk without faults"),
            24 => self.backups.extend(self.client.hosts.back_up(host).map(|disk| (host, disk))),
            25 => self.replace_disk(host),
            26 | 27 if self.next_host < HOSTS => self.join(),
            28 if members.len() > 3 && self.holders.is_none() => self.retire(host),
            29 if host != other => {
                self.holders = Some(vec![host, other]);
                members.iter().for_each(|member| self.place(*member));
            }
            _ => {}
        }
        self.client.wait(50);
    }

    fn replace_disk(&mut self, host: usize) {
        self.replicate();
        match self.backups.get(&host) {
            Some(backup) => self.client.hosts.restore(host, backup),
            None => self.client.hosts.wipe(host),
        }
        self.client.hosts.set_peers(host, &self.client.members);
        self.client.start(host);
    }

    fn join(&mut self) {
        let host = self.next_host;
        self.next_host += 1;
        if host > 3 {
            self.replicate();
        }
        self.client.hosts.set_peers(host, &self.client.members);
        self.client.members.push(host);
        self.place(host);
        self.client.hosts.wipe(host);
        self.client.start(host);
    }

    fn retire(&mut self, host: usize) {
        self.replicate();
        self.client.members.retain(|member| *member != host);
        self.client.hosts.crash(host);
        self.client.hosts.retire(host);
        for member in &self.client.members {
            self.client.hosts.set_peers(*member, &self.client.members);
        }
    }

    /// Checks each cart after all faults have ended, and that each free name can be created. Returns the number of creations.
    fn judge(&mut self) -> i64 {
        self.client.partitioned.clear();
        self.client.wait(20_000);
        for host in self.client.members.clone() {
            let (state, owners) =
                (self.client.hosts.state(host), NAMES.map(|name| self.client.hosts.owner(host, name)));
            self.trace.push(format!("host {host} is {state:?}, and sees the owners {owners:?}"));
        }
        self.carts.retain(|_, cart| cart.expires_ms.is_none());
        for name in NAMES {
            let holders = self.holders.clone().filter(|_| name.starts_with("p/"));
            let holders = holders.unwrap_or_else(|| self.client.members.clone());
            let expected = self.carts.get(name).map(|cart| (cart.creator, cart.items.clone()));
            for host in &holders {
                assert_eq!(self.shown(*host, name), expected, "{name} on {host}:\n{}", self.trace.join("\n"));
            }
            let created = self.try_create(holders[0], name, false);
            assert_eq!(created, Some(expected.is_none()), "{name}:\n{}", self.trace.join("\n"));
        }
        self.last_id
    }
}

#[test]
fn random_creations_of_a_name_are_confirmed_once_between_two_deletions() {
    for seed in super::seeds().filter(|seed| seed % 8 == 0) {
        let writes = with_shop(seed, |shop| {
            shop.trace.push(format!("seed {seed}"));
            (0..70).for_each(|_| shop.step());
            shop.judge()
        });
        assert!(writes >= NAMES.len() as i64, "seed {seed}");
    }
}

#[test]
fn creations_need_only_their_owner_even_after_its_restart() {
    with_shop(1, |shop| {
        let owners = NAMES.map(|name| shop.decider(0, name).expect("all hosts are linked"));
        assert_eq!(BTreeSet::from(owners).len(), 3);
        shop.client.partitioned.insert(2);
        shop.client.hosts.restart(1).expect("a disk without faults");
        shop.client.wait(15_000);
        for (name, owner) in NAMES.into_iter().zip(owners) {
            assert_eq!(shop.try_create(0, name, false), (owner != 2).then_some(true), "{name}");
            assert_eq!(shop.try_create(2, name, false), (owner == 2).then_some(true), "{name}");
        }
        shop.judge();
    });
}

#[test]
fn creations_reach_no_peer_before_their_owner_has_stored_them() {
    with_shop(1, |shop| {
        for name in NAMES {
            let owner = shop.decider(0, name).expect("all hosts are linked");
            shop.write_cart(owner, name, false);
            while shop.shown((owner + 1) % 3, name).is_none() {
                shop.client.wait(1);
            }
            assert_eq!(shop.client.hosts.disk(owner).read(name, |doc| doc.kind().is_some()), Some(true));
        }
    });
}

#[test]
#[should_panic = "a second creation of a is confirmed"]
fn the_loss_of_the_only_disk_frees_a_name() {
    with_shop(1, |shop| {
        let owner = shop.decider(0, "a").expect("all hosts are linked");
        shop.client.partitioned.insert(owner);
        shop.client.wait(15_000);
        assert_eq!(shop.try_create(owner, "a", false), Some(true));
        shop.client.hosts.wipe(owner);
        shop.client.start(owner);
        shop.client.partitioned.clear();
        shop.client.wait(8_000);
        shop.try_create(owner, "a", false);
    });
}
