//! Compares standard collections, other CRDT crates and `crdt-core` in one run. All do the same work.
//!
//! ```text
//! cargo run --release --manifest-path benches/peers/Cargo.toml -- [OPTIONS]
//!   --json FILE        write the medians to FILE, too
//!   --keys N           keys of a state (100000)
//!   --repetitions N    of which the medians are taken (5)
//!   --quick            10,000 keys, three repetitions, growth to 100,000, 100,000 come and go
//!   --check            fail where ours is beyond a bound, or behind `crdts`
//!   --trace FILE       only write the text of this editing trace; may be repeated
//!   --nodes            only edit nested JSON through a node with a file, once; takes --trace and --quick
//! ```
//! The program fails if the final contents of a contender differ from the written ones.
//! The tables go to stdout, and the progress to stderr.
//!
//! # Sets and maps
//!
//! - Keys are strings like `user:000123`, inserted in one shuffled order. Values have 11 bytes.
//! - A map of sets has one to three elements of 11 bytes under each key.
//! - The crates take turns. A number is the median of five repetitions, in processor time of one thread. `dson`, `loro`
//!   and `automerge` run once.
//! - A merge of identical states is the mean of 16 merges in a row.
//! - An allocator counts the heap, in requested bytes.
//! - Keys and values exist before the clock starts. The time of the first row includes the release of the deltas. All
//!   other rows exclude the release.
//! - Each row ends with a comparison of the contents. The run fails if a crate has lost data.
//!
//! The columns:
//!
//! - `floor+dot`: a standard `HashMap` with a version vector. It is the least data that replicas need. It loses updates
//!   out of order, and it cannot send a removal. Ratios to it depend on the machine.
//! - `crdts`: `Orswot` and `Map`, in MessagePack. Its merge consumes the other state, so the state is copied first.
//! - `ours`: `Doc<OrSet<String>>`, `Doc<LwwMap<String, String>>` and `Doc<OrMap<String, OrSet<String>>>`
//! - `dson`: `OrMap<String>`, in MessagePack. Rows of single writes use ten writes to a state of half the size. The
//!   cost of each write grows with the state.
//! - `yrs`: a `Map` with one transaction for each write. Updates exist only as bytes, so the first row includes
//!   encoding, and the last row decoding.
//! - `loro`: a `LoroMap` with one commit for each write, and bytes as in `yrs`. It decodes a snapshot at the first
//!   read, which is after *decode the state*.
//! - `automerge`: the root map with one change for each write. Rows of single writes use 50 writes.
//!
//! In `yrs`, `loro` and `automerge` a set is a map to `true`. The last write then decides between an addition and a
//! removal. `yrs` and `automerge` have no column for maps of sets. If two replicas create the inner map of one key,
//! they show the elements of only one.
//!
//! Three rows compare a crate with itself. Their unit is "× fresh": the size after removals, divided by the size of a
//! new state with the same content. In *half removed*, half of the keys were removed. In *many came and went*, a
//! million keys were inserted and removed, and a thousand stayed. A removal from `LwwMap` is a write that stays, so
//! these rows have no aim there.
//!
//! # Text
//!
//! The last table of `peers` repeats the edits of two people who wrote a text. The trace is in `benches/peers/traces/`,
//! with its author and licence. `--trace` takes an unpacked file of <https://github.com/josephg/editing-traces>, from
//! `ascii_only` or `concurrent_traces`.
//!
//! - Each edit is an update or transaction of its own, except in one row.
//! - *One edit and its bytes* includes the update that other replicas need.
//!   `diamond-types` builds an update only on request, so use this row for an editor that sends its edits.
//! - `diamond-types`, `loro` and `automerge` keep the history, and their states contain it.
//! - `automerge` and `loro` compress their states. `diamond-types` runs without compression.
//! - In a concurrent trace, each writer has a replica. An edit includes its merge on all others. `automerge` takes
//!   minutes for this and is left out.
//! - Each row ends with a comparison of the text.

mod columns;
mod contender;
mod floor;
mod items;
mod measure;
mod nodes;
#[cfg(feature = "heavy")]
mod others;
mod ours;
mod report;
mod rows;
mod rust_crdt;
mod scenes;
mod texts;

use std::error::Error;
use std::process::ExitCode;

use columns::Column;
use items::Shape;
use report::Report;
use scenes::{Scale, Sheet};
use serde_json::json;

/// The command line options.
struct Options {
    json: Option<String>,
    scale: Scale,
    repetitions: usize,
    check: bool,
    traces: Vec<texts::Trace>,
}

impl Options {
    fn parse(mut words: impl Iterator<Item = String>) -> Result<Self, Box<dyn Error>> {
        let scale = Scale { keys: 100_000, growth: (1_000, 1_000_000), churn: 1_000_000 };
        let mut options = Self { json: None, scale, repetitions: 5, check: false, traces: Vec::new() };
        while let Some(word) = words.next() {
            let mut next = || words.next().ok_or(format!("{word} wants a value"));
            match word.as_str() {
                "--json" => options.json = Some(next()?),
                "--keys" => options.scale.keys = next()?.parse::<usize>()?.max(1_000),
                "--repetitions" => options.repetitions = next()?.parse::<usize>()?.max(1),
                "--quick" => {
                    options.scale = Scale { keys: 10_000, growth: (1_000, 100_000), churn: 100_000 };
                    options.repetitions = 3;
                }
                "--check" => options.check = true,
                "--trace" => options.traces.push(texts::Trace::read(&next()?)?),
                _ => return Err(format!("{word} is not an option; see src/main.rs").into()),
            }
        }
        Ok(options)
    }
}

fn main() -> ExitCode {
    if std::env::args().nth(1).is_some_and(|word| word == "--version") {
        println!("{} {}", env!("CARGO_BIN_NAME"), env!("CARGO_PKG_VERSION"));
        return ExitCode::SUCCESS;
    }
    match compare() {
        Ok(failures) if failures.is_empty() => ExitCode::SUCCESS,
        Ok(failures) => {
            for failure in &failures {
                eprintln!("beyond: {failure}");
            }
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::from(2)
        }
    }
}

/// Runs all measurements. Returns the failures of `--check`.
fn compare() -> Result<Vec<String>, Box<dyn Error>> {
    if std::env::args().any(|word| word == "--nodes") {
        compare_nodes(std::env::args().skip(1))?;
        return Ok(Vec::new());
    }
    let options = Options::parse(std::env::args().skip(1))?;
    if !options.traces.is_empty() {
        texts::compare(&options.traces, options.repetitions)?;
        return Ok(Vec::new());
    }
    let reports = [
        measure("OrSet", Shape::Set, &columns::sets(), &options)?,
        measure("LwwMap", Shape::Map, &columns::maps(), &options)?,
        measure("OrMap of OrSets", Shape::Carts, &columns::carts(), &options)?,
    ];
    texts::compare(&[texts::Trace::own()?], options.repetitions)?;
    if let Some(file) = &options.json {
        let types: Vec<_> = reports.iter().map(Report::to_json).collect();
        let keys = options.scale.keys;
        let repetitions = options.repetitions;
        let json = json!({ "keys": keys, "repetitions": repetitions, "types": types });
        std::fs::write(file, format!("{json:#}\n"))?;
    }
    let beyond = reports.iter().flat_map(Report::beyond);
    Ok(if options.check { beyond.collect() } else { Vec::new() })
}

/// Runs the mode `--nodes`, which has options of its own.
fn compare_nodes(mut words: impl Iterator<Item = String>) -> Result<(), Box<dyn Error>> {
    let mut traces = Vec::new();
    let mut divisor = 1;
    while let Some(word) = words.next() {
        match word.as_str() {
            "--nodes" => {}
            "--quick" => divisor = 10,
            "--trace" => traces.push(texts::Trace::read(&words.next().ok_or("--trace wants a value")?)?),
            _ => return Err(format!("{word} is not an option of --nodes; see src/main.rs").into()),
        }
    }
    if traces.is_empty() {
        traces.push(texts::Trace::own()?);
    }
    nodes::compare(&traces, divisor)
}

/// Measures the columns in turns, so that a change of the machine's speed affects all of them.
fn measure(
    kind: &'static str,
    shape: Shape,
    columns: &[Column],
    options: &Options,
) -> Result<Report, Box<dyn Error>> {
    let scale = options.scale;
    let mut sheets: Vec<Vec<Sheet>> = columns.iter().map(|_| Vec::new()).collect();
    for (column, sheets) in columns.iter().zip(&mut sheets) {
        eprintln!("{kind}, {}: sizes", column.name);
        let sheet =
            (column.sizes)(scale, shape).map_err(|wrong| format!("{kind}, {}: {wrong}", column.name))?;
        sheets.push(sheet);
    }
    for repetition in 0..options.repetitions {
        let turns = columns.iter().zip(&mut sheets);
        for (column, sheets) in turns.filter(|(column, _)| repetition < column.repetitions) {
            let all = options.repetitions.min(column.repetitions);
            eprintln!("{kind}, {}: times, run {} of {all}", column.name, repetition + 1);
            let sheet =
                (column.times)(scale, shape).map_err(|wrong| format!("{kind}, {}: {wrong}", column.name))?;
            sheets.push(sheet);
        }
    }
    let names = columns.iter().map(|column| column.name).collect();
    let report = Report::new(kind, shape, names, &sheets);
    report.print(scale);
    Ok(report)
}
