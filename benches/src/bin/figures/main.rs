//! Measures a cluster on this machine, and compares the figures with their aims.
//!
//! `cargo run --release -p crdt-benches --bin figures [-- --quick] [--only ROW] [--json FILE]`
//!
//! Every row runs in its own process, so that none inherits the memory of another. Most rows use UDP on
//! loopback with TLS. Six rows run engines without sockets. Each row checks the final values. The exit
//! status is an error if data was lost or nodes did not converge. Missed aims appear only in the table.
//!
//! The rows:
//!
//! - `visible`: Three nodes receive 1,000 writes a second at fixed times. A latency counts from the planned time.
//!   *Visible*: the last of the other two nodes has applied the write. *Durable*: the write is in the file of its node.
//!   For comparison, an echo over a bare QUIC connection and a file sync are measured too.
//! - `sustained`: One node writes map entries for ten seconds as fast as it can. Each is an update of about 100 bytes.
//!   The peer can be 100,000 updates behind. The rate counts until the peer has the last one.
//! - `adds`: One of three nodes adds 100,000 elements to a set, one in each update. The time counts from the last write
//!   until all nodes have everything.
//! - `crowd`: 30 nodes with links between all of them receive 800 writes in turn. Memory is the growth of resident
//!   memory for one node.
//! - `stored`: A node with a file writes a million entries of 100 bytes, at most 100,000 ahead of its disk. Then it
//!   starts again and has all of them.
//! - `join`, `join-1m`: An empty node joins a node with 100,000 or a million entries of 100 bytes, while 1,000 writes a
//!   second continue. The time counts from its start until it has the data that the donor had then. Before, the writer
//!   runs alone for five seconds, and for two more seconds next to two busy threads for each core.
//! - `join-200mb`: An empty node joins 200,000 entries of 1 kB, once without writes and once during 3,000 random
//!   overwrites a second.
//! - `resting`: A host with a file has 100,000 documents. A second one copies them, starts again with equal documents,
//!   and again after 100 have changed. Bytes are UDP payload in both directions.
//! - `documents`: Three hosts in one process have 10,000 documents open. Each document gets one write a second, for 20
//!   seconds.
//! - `alone`: Engines without sockets: the bytes of one added element, before and after the peer knows the writer.
//!   Deterministic.
//! - `reconnect`: Engines without sockets: 100,000 elements of 50 writers. A node was away while each writer added 20
//!   and removed 2. All bytes in both directions, divided by the missing data. Deterministic.
//! - `differences`: Engines without sockets: a map of a million keys. 100 of them changed while a node was away, and
//!   the log has dropped these updates. Bytes and turns are deterministic.
//! - `idle`: UDP payload that each of 10 or 100 idle nodes sends and receives.
//! - `idle-few`: UDP payload that each of 60 idle nodes with few links sends, from the sixth minute on.
//! - `restarts`: Engines without sockets: a pod restarts and writes every ten seconds for 30 days, beside two nodes
//!   that stay. One start a day is whole. The others only add their record to the store.
//! - `stalled`: Engines in virtual time: 15 minutes of 10,000 writes a second, with one peer that reads nothing. Growth
//!   of resident memory in the last ten minutes.
//! - `spread`: 1,000 engines with few links, or 100 with `--quick`, in virtual time. A message takes 10 to 48 ms. All
//!   nodes start at once and know one of them. Ten nodes write in turn, four times a second. Then one node in twenty
//!   crashes during writes. Then all but the writers restart, ten at a time. A time counts until all running nodes have
//!   the update. Deterministic.

mod alone;
mod crowd;
mod differences;
mod documents;
mod join;
mod machine;
mod overwritten;
mod push;
mod reconnect;
mod restarts;
mod seen;
mod spread;
mod stalled;
mod stored;

use std::process::{Command, ExitCode, Stdio};

use crdt_benches::load::Failure;
use crdt_benches::report::{self, Figure};

/// A function that measures one row. The argument selects a smaller, quick run.
type Row = fn(bool) -> Result<Vec<Figure>, Failure>;

const ROWS: [(&str, Row); 18] = [
    ("visible", |quick| block_on(seen::visible(quick))),
    ("sustained", |quick| block_on(push::sustained(quick))),
    ("adds", |quick| block_on(push::adds(quick))),
    ("crowd", |quick| block_on(crowd::writes(quick))),
    ("stored", |quick| block_on(stored::much(quick))),
    ("join", |quick| block_on(join::hundred_thousand(quick))),
    ("join-1m", |quick| block_on(join::million(quick))),
    ("join-200mb", |quick| block_on(overwritten::join(quick))),
    ("resting", |quick| block_on(documents::resting(quick))),
    ("documents", |quick| block_on(documents::busy(quick))),
    ("alone", alone::run),
    ("reconnect", reconnect::run),
    ("differences", differences::run),
    ("idle", |quick| block_on(crowd::idle(quick))),
    ("idle-few", |quick| block_on(crowd::idle_few(quick))),
    ("stalled", stalled::run),
    ("restarts", restarts::run),
    ("spread", spread::run),
];

fn main() -> ExitCode {
    if std::env::args().skip(1).eq(["--version"]) {
        println!("figures {}", env!("CARGO_PKG_VERSION"));
        return ExitCode::SUCCESS;
    }
    let done = match Args::read() {
        Ok(Args::All { quick, only, json }) => all(quick, only.as_deref(), json.as_deref()),
        Ok(Args::Row { name, quick }) => one(&name, quick),
        Ok(Args::Join) => block_on(join::newcomer()).map(|()| true),
        Err(error) => {
            eprintln!("figures: {error}\nusage: figures [--quick] [--only ROW] [--json FILE]");
            return ExitCode::from(2);
        }
    };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("figures: {error}");
            ExitCode::FAILURE
        }
    }
}

enum Args {
    All {
        quick: bool,
        only: Option<String>,
        json: Option<String>,
    },
    /// Runs one row, in a process that the main one starts.
    Row {
        name: String,
        quick: bool,
    },
    /// Runs the new node of the row `join`.
    Join,
}

impl Args {
    fn read() -> Result<Self, String> {
        let (mut quick, mut only, mut json, mut row) = (false, None, None, None);
        let mut args = std::env::args().skip(1);
        while let Some(arg) = args.next() {
            let mut value = || args.next().ok_or(format!("{arg} takes a value"));
            match arg.as_str() {
                "--quick" => quick = true,
                "--only" => only = Some(known(value()?)?),
                "--json" => json = Some(value()?),
                "--row" => row = Some(known(value()?)?),
                "--newcomer" => return Ok(Self::Join),
                _ => return Err(format!("unknown argument {arg}")),
            }
        }
        Ok(match row {
            Some(name) => Self::Row { name, quick },
            None => Self::All { quick, only, json },
        })
    }
}

fn known(name: String) -> Result<String, String> {
    let names: Vec<&str> = ROWS.iter().map(|(name, _)| *name).collect();
    if names.contains(&name.as_str()) { Ok(name) } else { Err(format!("the rows are {}", names.join(", "))) }
}

/// Runs every row in its own process. Returns whether all rows kept the written data.
fn all(quick: bool, only: Option<&str>, json: Option<&str>) -> Result<bool, Failure> {
    let (mut figures, mut failed) = (Vec::new(), Vec::new());
    for (name, _) in ROWS.into_iter().filter(|(name, _)| only.is_none_or(|only| only == *name)) {
        eprintln!("figures: {name}");
        let mut row = Command::new(std::env::current_exe()?);
        row.args(["--row", name]).args(quick.then_some("--quick")).stdout(Stdio::piped());
        let output = row.spawn()?.wait_with_output()?;
        for line in output.stdout.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            figures.push(serde_json::from_slice::<Figure>(line)?);
        }
        if !output.status.success() {
            failed.push(name);
        }
    }
    print!("{}", report::table(&figures));
    if !failed.is_empty() {
        println!("\nFailed: {}", failed.join(", "));
    }
    if let Some(path) = json {
        std::fs::write(path, serde_json::to_vec_pretty(&figures)?)?;
    }
    Ok(failed.is_empty())
}

/// Runs one row in this process, and prints one line per figure.
fn one(name: &str, quick: bool) -> Result<bool, Failure> {
    let (_, row) = ROWS.into_iter().find(|(row, _)| *row == name).ok_or("no such row")?;
    for figure in row(quick).map_err(|error| format!("{name}: {error}"))? {
        println!("{}", serde_json::to_string(&figure)?);
    }
    Ok(true)
}

fn block_on<R>(row: impl Future<Output = Result<R, Failure>>) -> Result<R, Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let result = runtime.block_on(row);
    // Do not wait for the remaining work of the nodes.
    runtime.shutdown_background();
    result
}
