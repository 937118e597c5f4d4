//! The simulator with a user-defined struct.

#![allow(unreachable_pub, reason = "the derive's items follow the visibility of the struct")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdt_core::{Crdt, Dot, List, LwwMap, OrMap, OrSet, OrSetEditor, PnCounter, Text};
use crdt_sync::sim::{Act, Cluster, Failure, Plan, Report, SimConfig, SimRng, explore, play};
use rand::RngExt;

use crate::size;

#[derive(Crdt)]
pub(crate) struct Shop {
    sold: PnCounter,
    carts: OrMap<u8, OrSet<u8>>,
    profile: LwwMap<u8, u64>,
    /// Words of three letters, which no other word has.
    note: Text,
    queue: List<OrSet<u8>>,
}

fn write(shop: ShopEditor<'_>, rng: &mut SimRng) {
    let (cart, item) = (rng.random_range(0..3u8), rng.random_range(0..5u8));
    match rng.random_range(0..8u8) {
        5 => {
            let word = 0x2_0001 + 3 * rng.random_range(0..300_000u32);
            let word: String = (word..word + 3).filter_map(char::from_u32).collect();
            shop.note.insert(rng.random_range(0..=shop.note.len()), &word);
        }
        6 if shop.note.len() > 9 => shop.note.remove(rng.random_range(0..5)..9),
        7 if shop.queue.len() > 3 => shop.queue.move_to(rng.random_range(0..3), 3),
        6 if shop.queue.len() > 1 => shop.queue.remove(1),
        6 | 7 => shop.queue.insert(rng.random_range(0..=shop.queue.len())).insert(item),
        0 => shop.sold.add(1),
        1 => {
            shop.carts.remove(&cart);
        }
        2 => shop.profile.insert(cart, rng.random()),
        _ => shop.carts.entry(&cart).insert(item),
    }
}

/// Checks that sales are never negative, that carts contain only articles for sale, that no cart is empty, that the
/// letters of each word are in their order, and that nobody is in the queue twice.
fn check_invariants(shop: &Shop) -> Result<(), String> {
    let mut last = BTreeMap::new();
    for letter in shop.note.to_string().chars().map(u32::from) {
        if last.insert(letter / 3, letter).is_some_and(|before| before >= letter) {
            return Err(format!("a word is out of order in {:?}", shop.note));
        }
    }
    let queue: BTreeSet<Dot> = shop.queue.ids().collect();
    if queue.len() != shop.queue.len() {
        return Err(format!("{} in a queue of {}", queue.len(), shop.queue.len()));
    }
    if shop.sold.value() < 0 {
        return Err(format!("{} sold", shop.sold.value()));
    }
    let carts = shop.carts.iter();
    match carts.map(|(_, items)| items).find(|items| items.is_empty() || items.iter().any(|item| *item >= 5))
    {
        Some(items) => Err(format!("a cart of {items:?}")),
        None => Ok(()),
    }
}

#[test]
fn a_custom_struct_converges_in_hostile_networks() {
    let mut config = SimConfig::hostile(3);
    (config.engine.max_update_bytes, config.engine.log_bytes) = (1024, 1024);
    let runs = size(25, 100);
    let report = explore::<Shop, _>(&config, &Plan::default(), 0..runs, write, check_invariants);
    let report = report.unwrap_or_else(|failure| unreachable!("{failure}"));
    assert_eq!(report.runs, runs);
    assert!(
        report.writes > 15 * runs && report.walks > runs / 5 && report.duplicates > 5 * runs,
        "{report:?}"
    );
}

/// Counters and replaced values are merged into groups. Every increment must count once.
#[test]
fn increments_count_once_in_any_groups() {
    let (mut grouped, mut transfers) = (0, 0);
    for seed in 0..10 {
        let mut config = SimConfig::hostile(4);
        (config.engine.max_update_bytes, config.engine.log_bytes) = (1024, 8192);
        let mut cluster = Cluster::<Shop>::new(config, seed).expect("the configuration is valid");
        let mut last = [0; 3];
        for write in 0..400u64 {
            match write {
                50 => cluster.partition(&[&[0, 1]]),
                200 => cluster.heal(),
                300 => cluster.cut(0, 3),
                _ => {}
            }
            // All nodes count, but each note has a single writer.
            cluster.write((write % 4) as usize, |shop| shop.sold.add(1)).expect("it is up");
            let (key, node) = (write % 3, (write % 3) as usize);
            cluster.write(node, |shop| shop.profile.insert(key as u8, write)).expect("it is up");
            last[node] = write;
            cluster.run_for(Duration::from_millis(20));
        }
        cluster.converge(Duration::from_secs(300)).expect("it converges");
        for (node, engine) in cluster.engines() {
            assert_eq!(engine.doc().sold.value(), 400, "node {node}, seed {seed}");
            let notes = (0..3u8).map(|key| engine.doc().profile.get(&key).copied());
            assert!(notes.eq(last.map(Some)), "node {node}, seed {seed}");
            let counters = engine.status().counters;
            (grouped, transfers) = (grouped + counters.in_groups, transfers + counters.walks_in_complete);
        }
    }
    assert!(grouped > 100, "{grouped} in groups, {transfers} walks");
}

/// Sells an article. It changes the counter and the remaining stock, which is a last-writer-wins value.
fn sell(shop: ShopEditor<'_>, rng: &mut SimRng) -> String {
    let (article, left) = (rng.random_range(0..4u8), |article| shop.profile.get(&article).unwrap_or(99));
    shop.sold.add(1);
    shop.profile.insert(article, left(article) - 1);
    format!("{article} sold")
}

/// This invariant fails if two nodes sell the same article concurrently.
fn adds_up(shop: &Shop) -> Result<(), String> {
    let gone: u64 = shop.profile.iter().map(|(_, left)| 99 - left).sum();
    let sold = shop.sold.value();
    if sold == i128::from(gone) { Ok(()) } else { Err(format!("{sold} sold, {gone} gone")) }
}

fn find_failure(seed: u64) -> Failure {
    let plan = Plan { writes: 20, ..Plan::default() };
    explore::<Shop, _>(&SimConfig::hostile(4), &plan, seed..seed + 50, sell, adds_up)
        .expect_err("it is broken")
}

/// The failure needs two concurrent writes and at most one step that separates their nodes. It can also
/// consist of three writes, if the last one overtakes the others.
#[test]
fn a_failure_shrinks_to_the_fewest_steps() {
    for seed in [0, 100, 200] {
        let failure = find_failure(seed);
        let (text, (before, after)) = (failure.to_string(), failure.acts);
        assert_eq!(before, 20 + 2 + 2 * 2 + 2 * 2 + 2);
        assert!((2..=3).contains(&after), "{text}");
        let count = |is: fn(&Act) -> bool| failure.story.iter().filter(|(_, act)| is(act)).count();
        let writes = count(|act| matches!(act, Act::Write { .. }));
        assert!((2..=3).contains(&writes), "{text}");
        let gone = count(|act| matches!(act, Act::Gone { .. }));
        let partitions = count(|act| matches!(act, Act::Partition { group } if group.len() == 2));
        assert!(gone == 2 || partitions == 1, "the other nodes are not needed: {text}");
        assert!(failure.reason.ends_with(&format!(": {writes} sold, 1 gone")), "{text}");
        assert_eq!(text.matches("writes: ").count(), writes, "{text}");
        assert!(text.lines().last().is_some_and(|last| last.contains(" gets what ")), "{text}");
    }
}

/// The trace of a failure fails on its own. It no longer fails if any of its steps is omitted.
#[test]
fn a_trace_reproduces_its_failure_and_is_minimal() {
    for seed in [0, 100] {
        let failure = find_failure(seed);
        let replay = |story: &[(Duration, Act)]| {
            play::<Shop, _>(&SimConfig::hostile(4), failure.seed, story, sell, adds_up)
        };
        let replayed = replay(&failure.story).expect_err("it fails");
        assert_eq!((&replayed.reason, &replayed.lines), (&failure.reason, &failure.lines));
        for (index, (_, act)) in failure.story.iter().enumerate() {
            let mut shorter = failure.story.clone();
            shorter.remove(index);
            if !matches!(act, Act::Gone { .. } | Act::Repair) {
                let fails_alike = replay(&shorter).is_err_and(|less| less.reason.ends_with("gone"));
                assert!(!fails_alike, "{act} is not needed: {failure}");
            }
        }
    }
}

#[test]
fn the_same_seed_gives_the_same_failure() {
    let first = find_failure(0);
    assert_eq!(first, find_failure(first.seed));
    assert_ne!(first.to_string(), find_failure(first.seed + 1).to_string());
}

/// The trace contains the faults that the failure needs.
#[test]
fn a_trace_keeps_the_necessary_faults() {
    let insert = |shop: ShopEditor<'_>, _: &mut SimRng| shop.profile.insert(0, 1);
    let recent = |shop: &Shop| match shop.profile.stamp(&0) {
        Some(stamp) if stamp.millis() > 1_700_000_050_000 => Err("from the future".to_owned()),
        _ => Ok(()),
    };
    let plan = Plan { clock_jumps: 4, ..Plan::default() };
    let failure =
        explore::<Shop, _>(&SimConfig::quic(3), &plan, 0..20, insert, recent).expect_err("clocks jump");
    let text = failure.to_string();
    assert_eq!(failure.acts.1, 2, "{text}");
    assert!(text.contains(" jumps to ") && text.ends_with(" writes"), "{text}");
}

/// Without the first write, the second one is rejected. That is a different failure, with its own trace.
#[test]
fn shrinking_preserves_the_kind_of_failure() {
    let write = |set: OrSetEditor<'_, String>, rng: &mut SimRng| {
        set.insert(match (rng.random_bool(0.5), set.contains("1")) {
            (false, _) => "1".to_owned(),
            (true, true) => "2".to_owned(),
            (true, false) => "too large".repeat(1000),
        });
    };
    let no_second = |set: &OrSet<String>| if set.contains("2") { Err("two".to_owned()) } else { Ok(()) };
    let mut config = SimConfig::quic(2);
    config.engine.max_update_bytes = 1024;
    let run = |seed| explore::<OrSet<String>, _>(&config, &Plan::default(), seed..seed + 1, write, no_second);
    let failures = (0..20).filter_map(|seed| run(seed).err());
    let (second, rejected): (Vec<_>, Vec<_>) =
        failures.partition(|failure| failure.reason.ends_with(": two"));
    assert!(second.len() > 2 && rejected.len() > 2, "{} {}", second.len(), rejected.len());
    assert!(second.iter().all(|failure| failure.acts.1 == 2) && rejected.iter().all(|it| it.acts.1 == 1));
}

/// All kinds of faults occur in the runs of a plan that asks for them.
#[test]
fn a_successful_run_reports_its_injected_faults() {
    let plan = Plan { restores: 2, disk_faults: 2, freezes: 2, ..Plan::default() };
    let mut config = SimConfig::hostile(3);
    config.disk = Some((Duration::from_millis(1), Duration::from_millis(200)));
    (config.engine.max_update_bytes, config.engine.log_bytes) = (1024, 1024);
    let report = explore::<Shop, _>(&config, &plan, 0..10, write, check_invariants);
    let report = report.unwrap_or_else(|failure| unreachable!("{failure}"));
    let Report { runs, writes, partitions, cuts, crashes, restores, disk_faults, clock_jumps, .. } = report;
    assert_eq!((runs, partitions, clock_jumps), (10, 20, 20));
    assert!(writes > 200 && cuts > 5 && crashes > 20 && restores > 5 && disk_faults > 10, "{report:?}");
    let frame_faults = [report.frames_lost, report.frames_doubled, report.frames_reordered];
    assert!(frame_faults.iter().all(|count| *count > 100), "{report:?}");
    assert!(report.walks > 0 && report.duplicates > 0, "{report:?}");
    assert!(report.freezes > 10 && report.held > 10, "{report:?}");
}
