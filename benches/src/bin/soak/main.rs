//! Prints the costs of a cluster by its age as CSV, with and without the reuse of replica ids.
//!
//! Ten pods are replaced daily, one crashes every 30 days, and the middle day has a tenfold burst. [`crdt_benches::soak`] has the
//! workload and the checks. Replaced pods get new names, or keep theirs with `--stable-names`.
//!
//! - Entries include tombstones, and are counted at the end of a day.
//! - The heap is the allocated memory of one engine at shutdown, including its log and member list.
//! - The traffic of a join counts the frames and datagrams on all connections until the new pod has the data, excluding
//!   QUIC overhead.
//!
//! The run without reuse ends after 30 days, because each day takes longer to simulate than the last.
//! `--days-without-reuse` extends it.

mod plot;

use std::path::PathBuf;

use crdt_benches::Failure;
use crdt_benches::soak::{Plan, PodNames, Soak};
use lexopt::prelude::{Long, ValueExt};

use self::plot::Row;

const USAGE: &str =
    "usage: soak [--days 365] [--days-without-reuse 30] [--seed 1] [--stable-names] [--svg FILE]";

fn main() -> Result<(), Failure> {
    let mut days: u32 = 365;
    // Without reuse, each day takes longer than the one before, because the version vectors grow.
    let mut days_without_reuse = 30;
    let mut seed = 1;
    let mut names = PodNames::New;
    let mut svg = None;
    let mut parser = lexopt::Parser::from_env();
    while let Some(argument) = parser.next()? {
        match argument {
            Long("days") => days = parser.value()?.parse()?,
            Long("days-without-reuse") => days_without_reuse = parser.value()?.parse()?,
            Long("seed") => seed = parser.value()?.parse()?,
            Long("stable-names") => names = PodNames::Stable,
            Long("svg") => svg = Some(PathBuf::from(parser.value()?)),
            _ => return Err(USAGE.into()),
        }
    }
    println!("reuse_replica_ids,day,counter_entries,document_entries,heap_bytes,join_bytes");
    let plan = Plan { pods: 10, names, crash_every: 30, burst_day: days / 2, reuse_replica_ids: true, seed };
    let with_reuse = run(plan, days)?;
    let without_reuse = run(Plan { reuse_replica_ids: false, ..plan }, days.min(days_without_reuse))?;
    if let Some(file) = svg {
        std::fs::write(file, plot::svg(&with_reuse, &without_reuse))?;
    }
    Ok(())
}

/// Returns a row for each day. Prints the first one, each tenth, the last, and those around the burst.
fn run(plan: Plan, days: u32) -> Result<Vec<Row>, Failure> {
    let mut soak = Soak::new(plan)?;
    let mut rows = Vec::new();
    for day in 1..=days {
        let costs = soak.next_day().map_err(|error| format!("day {day} of {plan:?}: {error}"))?;
        let freed = -allocation_counter::measure(|| drop(costs.stopped_pod)).bytes_current;
        let row = [costs.counter_entries, costs.entries, usize::try_from(freed)?, costs.join_bytes];
        if day == 1 || day == days || day.is_multiple_of(10) || day.abs_diff(plan.burst_day) <= 1 {
            println!("{},{day},{}", plan.reuse_replica_ids, row.map(|value| value.to_string()).join(","));
        }
        rows.push(row);
    }
    Ok(rows)
}
