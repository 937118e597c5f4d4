//! Causal order (I15) in random histories of nodes, of hosts and of engines with client replicas, and its cost.
//!
//! `ORDER_SEEDS=0..20000` selects the seeds of the nodes. The hosts and the engines take each tenth one.

mod cost;
mod engines;
#[cfg(feature = "host")]
mod hosts;
mod nodes;
mod oracle;

use std::ops::Range;

use crate::size;

fn seeds() -> Range<u64> {
    let Ok(range) = std::env::var("ORDER_SEEDS") else { return 0..size(100, 1_000) };
    let (first, end) = range.split_once("..").expect("ORDER_SEEDS is a range, such as 0..1000");
    first.parse().expect("a seed")..end.parse().expect("a seed")
}

/// Plays the history of each seed, and names all that fail.
fn play_all(seeds: impl Iterator<Item = u64>, mut play: impl FnMut(u64) -> Result<(), String>) {
    let mut count = 0;
    let mut failures = Vec::new();
    for seed in seeds {
        count += 1;
        if let Err(reason) = play(seed) {
            failures.push(format!("seed {seed}: {reason}"));
        }
    }
    println!("{} of {count} histories fail", failures.len());
    assert!(failures.is_empty(), "{failures:#?}");
}
