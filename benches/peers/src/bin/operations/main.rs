//! Times each operation of the basic types in `std`, four other CRDT crates, a `Doc` and a `Node`.
//!
//! ```text
//! cargo run --release --manifest-path benches/peers/Cargo.toml --features documents --bin operations -- [OPTIONS]
//!   --quick    omit the largest size of each type
//!   TYPE...    only the types whose names start like this, such as LwwMap
//! ```
//! The two tables go to stdout, and the progress to stderr. The program fails if a contender shows other contents than
//! the oracle. `benches/results/operations.md` has the results.
//!
//! - A time is the median CPU time of one call. The contenders take turns, and the oracle checks them after each row.
//! - Keys have 20 bytes. A string has 24 bytes, a struct has four fields, and bytes are 128 random ones.
//! - Each write is a transaction of its own. *Read* returns a copy of the value.
//! - *Merge a delta* includes its decoding. *Merge a copy* takes a replica that is one write ahead.
//! - *Encode* follows a write, so that no crate can return cached bytes. *Decode* includes one read, which loro needs
//!   to decode.
//! - *Slow* means that filling the state would take more than ten seconds.

mod automerge;
mod contender;
mod loro;
#[expect(dead_code, reason = "the other program also measures whole processes")]
#[path = "../../measure.rs"]
mod measure;
mod oracle;
mod ours;
mod report;
mod rust_crdt;
mod standard;
mod trial;
mod workload;
mod yrs;

use std::process::ExitCode;

use contender::Make;
use report::Results;
use trial::{Operation, Trial};
use workload::Kind;

/// The baseline, the other crates, and ours.
const COLUMNS: [(&str, Make); 7] = [
    ("std", standard::make),
    ("crdts", rust_crdt::make),
    ("yrs", yrs::make),
    ("loro", loro::make),
    ("automerge", automerge::make),
    ("Doc", ours::make_doc),
    ("Node", ours::make_node),
];

/// The contenders alternate this often in each row, so that a change of the machine's speed affects all of them.
const TURNS: usize = 3;

fn main() -> ExitCode {
    match compare(std::env::args().skip(1).collect()) {
        Ok(results) => {
            report::print(&results);
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn compare(mut words: Vec<String>) -> Result<Vec<Results>, String> {
    let is_quick = words.iter().any(|word| word == "--quick");
    words.retain(|word| word != "--quick");
    if let Some(word) = words.iter().find(|word| !Kind::ALL.iter().any(|kind| kind.name().starts_with(*word)))
    {
        return Err(format!("{word} is neither an option nor a type; see src/bin/operations/main.rs"));
    }
    let mut results = Vec::new();
    for kind in Kind::ALL {
        if !words.is_empty() && !words.iter().any(|word| kind.name().starts_with(word)) {
            continue;
        }
        for &size in kind.sizes().iter().take(if is_quick { 2 } else { usize::MAX }) {
            let scene = format!("{}, {size}", kind.name());
            eprintln!("{scene}");
            results.push(measure(kind, size).map_err(|error| format!("{scene}, {error}"))?);
        }
    }
    Ok(results)
}

fn measure(kind: Kind, size: usize) -> Result<Results, String> {
    let mut columns = COLUMNS.map(|(name, make)| (name, Trial::start(make, kind, size)));
    for operation in Operation::ALL {
        for turn in 1..=TURNS {
            for (name, trial) in &mut columns {
                let Ok(trial) = trial else { continue };
                let context = |error| format!("{name}, {}: {error}", operation.name());
                trial.take_turn(operation).map_err(context)?;
                if turn == TURNS {
                    trial.finish(operation).map_err(context)?;
                }
            }
        }
    }
    Ok(Results { kind, size, columns: columns.map(|(_, trial)| trial.map(Trial::into_figures)) })
}
