//! Compares deterministic costs of this commit with those of the last release: see "Costs" in `benches/README.md`.
//!
//! Each scenario of a cluster or a document runs at two sizes. Cluster results are the mean of three seeds.
//!
//! - Allocations are measured in the dev profile on a 64-bit system, including the simulator and debug assertions.
//!   Allocated bytes are the total, not the peak. Random hash seeds can add or save a few allocations.
//! - Frames and their bytes exclude QUIC, compression and datagrams.
//! - Latency is the virtual time until a write is visible on a receiver. If only one member is faulty, it is node 1.
//!
//! `renew.sh` builds these files with the libraries of that release, so they use only API that both versions have.
//! Pods therefore do not reuse replica ids. The soak test measures reuse.

mod clusters;
mod documents;
mod table;

use std::collections::BTreeMap;
use std::process::ExitCode;

use self::table::Row;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;
/// Runs with a size and a seed. A wrong value is an error, because a version could otherwise save costs by losing data.
type Scenario = fn(&mut Costs, usize, u64) -> Result;

/// Any change of the protocol changes the random draws of a history. The mean of several seeds varies less.
const SEEDS: u64 = 3;

/// The name, the unit of the size, the sizes, the number of seeds and the code of each scenario.
const SCENARIOS: [(&str, &str, [usize; 2], u64, Scenario); 12] = [
    ("steady gossip", "nodes", [4, 12], SEEDS, clusters::steady_gossip),
    ("flapping member", "nodes", [4, 12], SEEDS, clusters::flapping_member),
    ("slow member", "nodes", [4, 12], SEEDS, clusters::slow_member),
    ("slow member with few links", "nodes", [12, 16], SEEDS, clusters::slow_member_with_few_links),
    ("overload", "nodes", [4, 12], SEEDS, clusters::overload),
    ("pod replacement", "pods", [10, 40], SEEDS, clusters::pod_replacement),
    ("garbage collection", "keys", [200, 2_000], SEEDS, clusters::garbage_collection),
    ("host catch-up", "documents", [20, 200], SEEDS, clusters::host_catch_up),
    ("database row", "gaps", [1_000, 10_000], 1, documents::row_with_gaps),
    ("database row", "ids", [100, 1_000], 1, documents::row_with_ids),
    ("converted strings", "strings", [100, 1_000], 1, documents::converted_strings),
    ("unchanged strings", "strings", [100, 1_000], 1, documents::unchanged_strings),
];

/// The sum of each metric over the seeds of one scenario. Lower is better.
#[derive(Default)]
struct Costs(BTreeMap<&'static str, u64>);

impl Costs {
    fn add(&mut self, metric: &'static str, value: u64) {
        *self.0.entry(metric).or_default() += value;
    }

    fn count_allocations<T>(&mut self, work: impl FnOnce() -> T) -> T {
        let mut result = None;
        let counted = allocation_counter::measure(|| result = Some(work()));
        self.add("allocations", counted.count_total);
        self.add("allocated bytes", counted.bytes_total);
        result.expect("`measure` calls its closure")
    }
}

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    let result = match arguments.as_slice() {
        [] => compare(),
        [option] if option == "--csv" => measure().map(|rows| print!("{}", table::to_csv(&rows))),
        _ => {
            eprintln!("usage: costs [--csv]");
            return ExitCode::from(2);
        }
    };
    if let Err(error) = result {
        eprintln!("costs: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn compare() -> Result {
    ensure(cfg!(debug_assertions), "the baseline is for the dev profile; run without --release")?;
    let (release, csv) = include_str!("baseline.csv").split_once('\n').ok_or("the baseline is empty")?;
    let (table, failures) = table::compare(&table::from_csv(csv)?, &measure()?);
    print!("{release}\n{table}");
    ensure(failures == 0, &format!("{failures} rows have a regression or are missing"))
}

fn measure() -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for (name, unit, sizes, seeds, scenario) in SCENARIOS {
        for size in sizes {
            let case = format!("{name}, {size} {unit}");
            let mut costs = Costs::default();
            for seed in 1..=seeds {
                scenario(&mut costs, size, seed).map_err(|error| format!("{case}, seed {seed}: {error}"))?;
            }
            rows.extend(costs.0.iter().map(|(metric, sum)| (format!("{case}, {metric}"), sum / seeds)));
        }
    }
    Ok(rows)
}

fn ensure(holds: bool, error: &str) -> Result {
    if holds { Ok(()) } else { Err(error.into()) }
}
