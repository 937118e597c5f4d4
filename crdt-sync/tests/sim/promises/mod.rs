//! Whole hosts of JSON documents under all faults at once. Oracles check the six guarantees of the manual.
//!
//! - `plan`: the steps of a history, and their choice by a seed
//! - `oracle`: the record of all requests, and the checks
//! - `world`: the clients and the operator, which perform the steps
//! - `whole`: the check for partial updates, and the slow links of each fifth history
//! - `judge`: the checks after all faults have ended
//! - `client`, `outage`: the calls while one host is unreachable, at the end of each history
//! - `life`: a cluster that grows and shrinks, for each tenth seed
//! - `returns`: the calls directly after a partition, a freeze or a restart, for each seventh seed
//! - `regions`: the calls of a client with one host, also during a long transfer
//! - `ledger`, `catch_up`: conditional writes during a catch-up, and exports beside a slow receiver
//! - `quorum`: the calls of a majority beside a bad member, and those of a host outside a majority
//! - `single_host`: deadlines on a host without other members, whose own clock counts
//! - `creations`: the TTL of a creation beside the first writes of partitioned hosts
//! - `owners`: one creation of a name succeeds, while hosts fail, join and leave
//! - `sessions`: the session token of a stored write after a crash
//! - `written`: scripted histories for races that few seeds hit
//! - `written_joins`: scripted joins of hosts that do not all list each other
//!
//! `PROMISE_SEEDS=20000` sets the number of histories, and `PROMISE_SEEDS=500..600` or `PROMISE_SEEDS=5,17` their seeds.

mod catch_up;
mod client;
mod creations;
mod judge;
mod ledger;
mod life;
mod oracle;
mod outage;
mod owners;
mod plan;
mod quorum;
mod regions;
mod returns;
mod sessions;
mod single_host;
mod whole;
mod world;
mod written;
mod written_joins;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use self::oracle::{Broken, Verdict};
use self::plan::Plan;
use self::world::World;

/// Each of these events must occur in 200 histories, so that no check is vacuous.
const EXERCISED: [&str; 27] = [
    "crashes",
    "cut transfers",
    "deletions",
    "empty disks",
    "expiries",
    "handovers",
    "keyed first writes",
    "keyed writes to a reused name",
    "keys with two bodies",
    "outages by a crash",
    "outages by a cut",
    "outages by a stop",
    "purges",
    "refused stores",
    "repeats that their host recognised",
    "requests to a host that is not sure",
    "restores",
    "restores as new",
    "sales",
    "sales before their stock",
    "sales of shares beside an absent holder",
    "second runs",
    "shortened deadlines",
    "stops with all data elsewhere",
    "stops with data only here",
    "waits with success",
    "writes to an expired name",
];

fn play(plan: &Plan) -> (World, Verdict) {
    let mut world = World::new(plan);
    let steps = AssertUnwindSafe(|| {
        // The hosts connect first, as those of a new cluster do.
        world.judge()?;
        world.trace.clear();
        plan.steps.iter().try_for_each(|step| world.perform(*step))?;
        if (0..plan.hosts).any(|host| world.hosts.confirmations(host) > 0) {
            world.oracle.count("meshes with confirmations");
        }
        world.finish()?;
        world.outage(plan.seed)
    });
    let verdict = catch_unwind(steps).unwrap_or_else(|_| Err(Broken("a host panics", String::new())));
    (world, verdict)
}

/// Removes steps as long as the same guarantee is violated. The last step stays, because it ends the faults.
fn shrink(mut plan: Plan, promise: &str) -> Plan {
    let mut piece = plan.steps.len() / 2;
    while piece > 0 {
        let (before, mut at) = (plan.steps.len(), 0);
        while at + piece < plan.steps.len() {
            let mut shorter = plan.clone();
            shorter.steps.drain(at..at + piece);
            if play(&shorter).1.is_err_and(|broken| broken.0 == promise) {
                plan = shorter;
            } else {
                at += piece;
            }
        }
        if piece > 1 || plan.steps.len() == before {
            piece /= 2;
        }
    }
    plan
}

/// Returns the trace of a history if it violates a guarantee.
fn report(plan: &Plan) -> Option<String> {
    let (world, verdict) = play(plan);
    let Broken(promise, details) = verdict.err()?;
    Some(format!("{plan:?}\n{}\nbroken: {promise}: {details}", world.trace.join("\n")))
}

fn seeds() -> std::vec::IntoIter<u64> {
    let text = std::env::var("PROMISE_SEEDS").unwrap_or_else(|_| "200".to_owned());
    let number = |text: &str| text.parse::<u64>().expect("PROMISE_SEEDS is a number, a range or a list");
    if text.contains(',') {
        return Vec::from_iter(text.split(',').map(number)).into_iter();
    }
    let (first, end) = text.split_once("..").unwrap_or(("0", &text));
    Vec::from_iter(number(first)..number(end)).into_iter()
}

/// Plays the histories of these seeds. Returns how often each kind of event has happened.
fn play_all(seeds: impl Iterator<Item = u64>, plan_of: fn(u64) -> Plan) -> BTreeMap<&'static str, usize> {
    let mut tally = BTreeMap::new();
    let mut broken = BTreeMap::<_, Vec<u64>>::new();
    for seed in seeds {
        let (world, verdict) = play(&plan_of(seed));
        for (event, count) in world.oracle.tally {
            *tally.entry(event).or_default() += count;
        }
        if let Err(Broken(promise, _)) = verdict {
            broken.entry(promise).or_default().push(seed);
        }
    }
    println!("{tally:#?}");
    for (promise, seeds) in &broken {
        println!("\n{promise}, with {} seeds: {seeds:?}", seeds.len());
        println!("{}", report(&shrink(plan_of(seeds[0]), promise)).unwrap_or_default());
    }
    assert!(broken.is_empty(), "broken: {:?}", broken.keys());
    tally
}

fn assert_exercised(tally: &BTreeMap<&str, usize>, events: &[&str]) {
    if seeds().count() >= 200 {
        let idle: Vec<_> = events.iter().filter(|what| tally.get(*what) < Some(&3)).collect();
        assert!(idle.is_empty(), "the histories have too few of {idle:?}");
    }
}

#[test]
fn random_histories_keep_all_promises() {
    assert_exercised(&play_all(seeds(), Plan::random), &EXERCISED);
}

#[test]
fn random_histories_of_one_to_seven_hosts_keep_all_promises() {
    let tally = play_all(seeds().filter(|seed| seed % 4 == 0), Plan::of_any_size);
    assert_exercised(&tally, &["meshes with confirmations", "outages by a cut", "sales"]);
}

#[test]
fn random_lives_of_a_cluster_keep_all_promises() {
    let broken = seeds().filter(|seed| seed % 10 == 0).filter_map(|seed| {
        let Broken(promise, details) = life::play(seed).err()?;
        Some(format!("\nbroken: {promise}: {details}, seed {seed}"))
    });
    let broken: String = broken.collect();
    assert!(broken.is_empty(), "{broken}");
}

#[test]
fn a_retry_counts_once_while_a_host_joins() {
    for seed in [540, 920, 1080] {
        life::play(seed).unwrap();
    }
}

/// These histories retry a request in the first milliseconds of a link.
#[test]
fn a_retry_counts_once_while_a_link_is_being_set_up() {
    for seed in [3885, 5997, 6356] {
        assert_eq!(report(&Plan::random(seed)), None);
    }
}

#[test]
fn a_retry_counts_once_at_a_new_replica_host_without_documents() {
    assert_eq!(report(&Plan::of_any_size(15816)), None);
}

#[test]
fn histories_with_rare_races_keep_all_promises() {
    for (seed, race) in [
        (3166, "a deadline is set where the tombstone is purged already"),
        (1974, "a deletion after a purge meets a half-transferred copy"),
        (3101, "the first link of an empty host ends before its hello"),
        (8353, "a host with another placement writes, and stops"),
        (5925, "a wait for all documents meets the next document of a name"),
        (12071, "a first run replaces a value from a clock that is ahead"),
        (8972, "reclaim runs before a former holder has handed over"),
        (15784, "a lost start looks like a clone"),
        (19122, "a replaced host has a newer line of the roster than its peers"),
        (3757, "both holders lose their disks during a state transfer"),
        (4137, "a donor crashes during a state transfer"),
        (101329, "a partition hides a new replica host from the only former one"),
        (7002, "peers close their substreams between two looks of an agreement"),
    ] {
        assert_eq!(report(&Plan::random(seed)), None, "{race}");
    }
}

#[test]
fn histories_with_broken_transfers_keep_all_promises_on_slow_links() {
    for seed in [1974, 3757, 4137] {
        assert_eq!(report(&Plan::random(seed).on_slow_links()), None);
    }
}
