//! Measures indexes and snapshots on one node with a catalogue: `reads [RECORDS...]`, by default 1,000 and a million.
//!
//! The baseline is a `RwLock<BTreeMap>` with the same records. Each ratio is the median of rounds in which both sides alternate.

mod catalogue;
mod waits;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::hint::black_box;
use std::sync::RwLock;
use std::time::{Duration, Instant};

use cpu_time::ProcessTime;
use crdt_benches::Failure;

use self::catalogue::{Catalogue, Row, key};

type Result<T = ()> = std::result::Result<T, Failure>;

const PAGE_LEN: usize = 50;
const PAGES_PER_ROUND: u64 = 2_000;
const WRITES_PER_ROUND: u64 = 20_000;
const ROUNDS: usize = 7;
const WATCHES: u64 = 1_000;

fn main() -> Result {
    let mut sizes: Vec<u64> =
        std::env::args().skip(1).map(|size| size.parse()).collect::<std::result::Result<_, _>>()?;
    if sizes.iter().any(|size| *size < 1_000) {
        return Err("usage: reads [RECORDS...], with at least 1000 records".into());
    }
    if sizes.is_empty() {
        sizes = vec![1_000, 1_000_000];
    }
    for records in sizes {
        println!("| {records} records | result |\n|---|---:|");
        let (plain, indexed) = (Catalogue::new(records)?, Catalogue::new(records)?);
        print_heap(&indexed)?;
        print_pages(&indexed)?;
        print_writes(&plain, &indexed)?;
        waits::print(&indexed)?;
        println!();
    }
    Ok(())
}

fn print_heap(catalogue: &Catalogue) -> Result {
    let mut index = None;
    let build =
        || index = Some(catalogue.node.index(|shop| &shop.products, |_, it| Some(it.sold.value() as u64)));
    let bytes = allocation_counter::measure(build).bytes_current as f64 / catalogue.records as f64;
    index.transpose()?;
    let keys = size_of::<String>() + key(0).len() + size_of::<u64>();
    println!("| heap of an index beyond its keys, bytes per record | {:.0} |", bytes - keys as f64);
    Ok(())
}

fn print_pages(catalogue: &Catalogue) -> Result {
    let index = catalogue.node.index(|shop| &shop.products, |id, _| Some(id.clone()))?;
    let tree = RwLock::new(BTreeMap::new());
    for number in 0..catalogue.records {
        tree.write().map_err(|_| "poisoned")?.insert(key(number), Row::numbered(number));
    }
    let from_index =
        |start: String| Ok(index.range(start..).page(PAGE_LEN, |id, it| (id.clone(), Row::of(it)))?.items);
    let from_tree = |start: String| {
        let tree = tree.read().map_err(|_| "poisoned")?;
        Ok(tree.range(start..).take(PAGE_LEN).map(|(id, row)| (id.clone(), row.clone())).collect())
    };
    let time = |page: &dyn Fn(String) -> Result<Vec<(String, Row)>>| -> Result<f64> {
        let started = Instant::now();
        for _ in 0..PAGES_PER_ROUND {
            black_box(page(catalogue.next_key())?);
        }
        Ok(started.elapsed().as_secs_f64() * 1e6 / PAGES_PER_ROUND as f64)
    };
    if from_index(key(7))? != from_tree(key(7))? {
        return Err("the index and the tree have different pages".into());
    }
    let rounds: Vec<_> =
        (0..ROUNDS).map(|_| Ok((time(&from_index)?, time(&from_tree)?))).collect::<Result<_>>()?;
    print_ratio("a page of 50 with its records, over the tree", rounds);
    Ok(())
}

fn print_writes(plain: &Catalogue, indexed: &Catalogue) -> Result {
    let node = &indexed.node;
    let by_price = node.index(|shop| &shop.products, |_, it| it.price.get().copied())?;
    compare_writes("a write with an index of another field", plain, indexed)?;
    drop(by_price);

    let by_sales = node.index(|shop| &shop.products, |_, it| Some(Reverse(it.sold.value())))?;
    compare_writes("a write that moves its record in an index", plain, indexed)?;
    let idle = |number: u128| by_sales.range(Reverse(u128::MAX - number)..=Reverse(u128::MAX - number));
    let watches: Vec<_> = (0..WATCHES)
        .map(|number| Ok(idle(number.into()).watch(10, |id, _| id.clone())?))
        .collect::<Result<_>>()?;
    compare_writes("the same with 1,000 idle watches", plain, indexed)?;
    drop(watches);
    Ok(())
}

/// Prints the time of the writing thread, and the CPU time of all threads until they have caught up.
fn compare_writes(what: &str, plain: &Catalogue, indexed: &Catalogue) -> Result {
    let time = |catalogue: &Catalogue| -> Result<[f64; 2]> {
        let (started, cpu) = (Instant::now(), ProcessTime::now());
        for _ in 0..WRITES_PER_ROUND {
            catalogue.sell()?;
        }
        let elapsed = started.elapsed();
        std::thread::sleep(Duration::from_millis(150));
        Ok([elapsed, cpu.elapsed()].map(|time| time.as_secs_f64() * 1e6 / WRITES_PER_ROUND as f64))
    };
    let rounds: Vec<_> = (0..ROUNDS).map(|_| Ok((time(indexed)?, time(plain)?))).collect::<Result<_>>()?;
    for (at, unit) in ["the writer's time", "CPU time of all threads"].into_iter().enumerate() {
        let times = rounds.iter().map(|(with, without)| (with[at], without[at]));
        print_ratio(&format!("{what}: {unit}, over that without an index"), times.collect());
    }
    Ok(())
}

/// Prints the round with the median ratio. Each has a time and its baseline, in microseconds.
fn print_ratio(what: &str, mut rounds: Vec<(f64, f64)>) {
    rounds.sort_by(|one, other| (one.0 / one.1).total_cmp(&(other.0 / other.1)));
    let (time, baseline) = rounds[rounds.len() / 2];
    println!("| {what} | {:.2} ({time:.1} µs) |", time / baseline);
}
