//! The same edits at a nested path of a JSON document: through a node with a file, and in other crates.
//!
//! `peers --nodes` edits the value at `/notes/UUID/body`. Ours is a `Node<Json>` with a `RedbStore` and the default
//! settings. The other crates have no node and no file: they edit in memory, commit, and export the update. Their
//! snapshot stands for the state, the join and the stored content. Each crate runs once. Every replica is compared with
//! the same edits on plain data. The *content* is the final text or JSON.
//!
//! The workloads:
//!
//! - paste: One update inserts 10 MB of random letters.
//! - to-do list: Each update adds a task below the open ones, or moves any open task to the top of the finished ones.
//!   `yrs` and `automerge` have no move, so they remove and insert.
//! - trace: Each edit is an update. The trace must be sequential and in ASCII. The default is the trace in this
//!   repository.
//! - records: One update writes 100,000 objects with five fields. One field is a list of two strings. Every object and
//!   list is a shared container.
//!
//! Our figure in each row:
//!
//! - all edits: processor time of the calls of `Node::try_update`, without the work of the store. Each call looks up
//!   the path. The other crates keep a handle.
//! - an update on a link: the frames between two engines before compression, with an edit every 200 ms. For all crates,
//!   it is the mean of the last tenth of the edits.
//! - state: `Doc::encode`
//! - join: the UDP payload that a new node receives, compressed and with its TLS handshake
//! - stored content: the states and records in the writer's file after its shutdown. The writer waits for its file
//!   after every 1,000 edits.
//! - file: the length of the file, without compaction
//! - heap: requested bytes of the whole node, with its log and the cache of its store
//! - load and read: processor time to open the file, start the node and copy the whole value to `serde_json`

#[cfg(feature = "heavy")]
mod heavy;
mod ours;
mod workload;

use std::error::Error;

use serde_json::Value;

use crate::report::digits;
use crate::texts::Trace;
#[cfg(feature = "heavy")]
use heavy::COLUMNS as OTHERS;
use workload::Workload;

type Outcome<T> = Result<T, Box<dyn Error>>;

/// A crate, and its run of a workload.
type Column = (&'static str, fn(&Workload) -> Outcome<Figures>);

#[cfg(not(feature = "heavy"))]
const OTHERS: [Column; 0] = [];

const METHOD: &str = "\
Ours is a `Node<Json>` with a file and the default settings. The other crates have no node and no file: they edit in
memory, commit, and export the update. Their snapshot stands for the state, the join and the stored content.
Times are processor time. The content is the final text in characters, or the final value in bytes of JSON.";

/// The results of one crate. Times are in nanoseconds, and sizes in bytes.
struct Figures {
    /// All edits, each up to its encoded update.
    edit: f64,
    /// The mean of the [last updates](Workload::last_tenth).
    update: f64,
    state: f64,
    join: f64,
    stored: f64,
    /// The file of the writer while it runs and after its shutdown, and the file of the node that has joined.
    files: [f64; 3],
    heap: f64,
    /// From the stored bytes to the whole value as plain JSON.
    load: f64,
    loaded_heap: f64,
}

impl Figures {
    /// Returns the name, the unit and the number of each row.
    fn rows(&self) -> [(&'static str, &'static str, f64); 11] {
        [
            ("all edits, up to their updates", "ms", self.edit / 1e6),
            ("an update on a link", "B", self.update),
            ("state", "kB", self.state / 1e3),
            ("join", "kB", self.join / 1e3),
            ("stored content", "kB", self.stored / 1e3),
            ("file, open", "kB", self.files[0] / 1e3),
            ("file, closed", "kB", self.files[1] / 1e3),
            ("file of the new node, closed", "kB", self.files[2] / 1e3),
            ("heap after the edits", "kB", self.heap / 1e3),
            ("load and read", "ms", self.load / 1e6),
            ("heap after the load", "kB", self.loaded_heap / 1e3),
        ]
    }
}

/// Prints a table for each workload. `divisor` shrinks the workloads, except the traces.
pub fn compare(traces: &[Trace], divisor: usize) -> Outcome<()> {
    let mut workloads = vec![Workload::paste(10_000_000 / divisor), Workload::tasks(10_000 / divisor)];
    for trace in traces {
        workloads.push(Workload::trace(trace)?);
    }
    workloads.push(Workload::records(100_000 / divisor));
    println!("{METHOD}");
    for workload in &workloads {
        let mut columns = Vec::new();
        for (name, run) in OTHERS.into_iter().chain([("ours", ours::run as _)]) {
            eprintln!("{}: {name}", workload.name);
            let figures = run(workload).map_err(|error| format!("{}, {name}: {error}", workload.name))?;
            columns.push((name, figures));
        }
        print!("{}", table(workload, &columns));
    }
    Ok(())
}

/// Returns a Markdown table. Ours is the last column.
fn table(workload: &Workload, columns: &[(&str, Figures)]) -> String {
    let content = workload.content_size() as f64;
    let names: Vec<_> = columns.iter().map(|(name, _)| *name).collect();
    let mut table = format!("\n**{}; content of {content}**\n\n", workload.name);
    table += &format!("| | unit | {} | ours/best | ours/content |\n", names.join(" | "));
    table += &format!("|:---|:---{}|\n", "|---:".repeat(names.len() + 2));
    let Some(((_, ours), others)) = columns.split_last() else { return table };
    for (row, (name, unit, ours)) in ours.rows().into_iter().enumerate() {
        let mut numbers: Vec<_> = others.iter().map(|(_, other)| other.rows()[row].2).collect();
        let best = numbers.iter().copied().fold(f64::NAN, f64::min);
        let bytes = match unit {
            "kB" => ours * 1e3,
            "B" if workload.steps.len() == 1 => ours,
            _ => f64::NAN,
        };
        numbers.extend([ours, ours / best, bytes / content]);
        let cells: Vec<_> = numbers.into_iter().map(digits).collect();
        table += &format!("| {name} | {unit} | {} |\n", cells.join(" | "));
    }
    table
}

/// Fails if the document of this replica differs from the result of the same edits on plain data.
fn check(replica: &str, document: &Value, workload: &Workload) -> Outcome<()> {
    if *document == workload.document { Ok(()) } else { Err(format!("{replica} has another value").into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_workload_goes_through_a_link_a_join_and_a_restart() {
        let mut trace = Trace::own().unwrap();
        trace.edits.truncate(1_500);
        compare(&[Trace::new("the start of a trace", trace.edits).unwrap()], 100).unwrap();
    }

    #[test]
    fn a_paste_counts_once_in_each_size() {
        let figures = ours::run(&Workload::paste(200_000)).unwrap();
        for bytes in [figures.update, figures.state] {
            assert!((200_000.0..300_000.0).contains(&bytes), "{bytes}");
        }
        // A join is compressed, and each random letter has 4.16 bits of information.
        assert!((104_000.0..156_000.0).contains(&figures.join), "{}", figures.join);
        assert!(figures.stored >= 200_000.0 && figures.files[1] >= figures.stored);
    }

    #[test]
    fn a_lost_edit_fails_the_run() {
        let mut workload = Workload::tasks(50);
        workload.steps.pop();
        assert_eq!(ours::run(&workload).err().unwrap().to_string(), "the writer has another value");
    }
}
