//! Runs the same requests against `crdt-host` and Redis, or against one host and three. `README.md` has the commands.
//!
//! ```text
//! --redis PROGRAM   another server, such as valkey-server
//! --folder DIR      the data directory; defaults to the current directory
//! --quick           one round of half a second
//! --cluster         compare three hosts with one, instead of with Redis
//! --json FILE       write the rows for benches/evidence.py
//! ```
//!
//! - There are 1,000 counters, each a document or a key. Requests pick them at random.
//! - An increment (*addition* in the tables) is a `POST` with `add`, or `INCR`. A read is a `GET`. 100 increments are
//!   one `POST /batch`, or a pipeline.
//! - One thread runs all clients, on the same machine. Each client waits for a response before it sends the next
//!   request.
//! - The servers take turns. Each result is the median of five three-second rounds.
//! - Each read is checked against the acknowledged increments. At the end, both servers are killed and restarted, and
//!   all counters are checked. This detects a lost write, but not a missing fsync.

mod client;
mod cluster;
mod load;
mod server;

use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use serde_json::json;

use client::Protocol;
use load::{Counters, Load, Measured};
use server::Server;

const USAGE: &str =
    "usage: servers --host PROGRAM [--redis PROGRAM] [--folder DIR] [--json FILE] [--quick] [--cluster]";

const LOADS: [Load; 4] = [
    Load { clients: 50, additions: 1 },
    Load { clients: 50, additions: 100 },
    Load { clients: 1, additions: 1 },
    Load { clients: 50, additions: 0 },
];
const SINGLE: usize = 0;
const HUNDRED: usize = 1;
const ALONE: usize = 2;
const READS: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Unit {
    Rate,
    Latency,
    ProcessorTime,
}

/// The text, the unit, the loads of `crdt-host` and Redis, and the aim for our advantage.
const ROWS: [(&str, Unit, [usize; 2], Option<f64>); 6] = [
    ("durable additions, 50 clients", Unit::Rate, [SINGLE, SINGLE], None),
    ("100 in a request, Redis without a pipeline", Unit::Rate, [HUNDRED, SINGLE], None),
    ("100 in a request, Redis with a pipeline of 100", Unit::Rate, [HUNDRED, HUNDRED], None),
    ("one durable addition, one client, median", Unit::Latency, [ALONE, ALONE], Some(0.5)),
    ("reads, 50 clients", Unit::Rate, [READS, READS], None),
    ("processor time of an addition, 50 clients", Unit::ProcessorTime, [SINGLE, SINGLE], None),
];

struct Options {
    host: PathBuf,
    redis: PathBuf,
    folder: PathBuf,
    json: Option<PathBuf>,
    is_quick: bool,
    is_cluster: bool,
}

fn main() -> ExitCode {
    if std::env::args().any(|argument| argument == "--help") {
        println!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    let done =
        options().map_err(|error| format!("{error}\n{USAGE}").into()).and_then(|options| run(&options));
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("servers: {error}");
            ExitCode::FAILURE
        }
    }
}

fn options() -> Result<Options, lexopt::Error> {
    use lexopt::Arg::Long;

    let mut host = None;
    let mut redis = "redis-server".into();
    let mut folder = ".".into();
    let mut json = None;
    let mut is_quick = false;
    let mut parser = lexopt::Parser::from_env();
    let mut is_cluster = false;
    while let Some(argument) = parser.next()? {
        match argument {
            Long("host") => host = Some(parser.value()?.into()),
            Long("redis") => redis = parser.value()?.into(),
            Long("folder") => folder = parser.value()?.into(),
            Long("json") => json = Some(parser.value()?.into()),
            Long("quick") => is_quick = true,
            Long("cluster") => is_cluster = true,
            _ => return Err(argument.unexpected()),
        }
    }
    Ok(Options { host: host.ok_or("--host is missing")?, redis, folder, json, is_quick, is_cluster })
}

fn run(options: &Options) -> Result<(), Box<dyn Error>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    if options.is_cluster {
        return runtime.block_on(compare_sizes(options));
    }
    let rounds = runtime.block_on(measure(options))?;
    println!("| | unit | crdt-host | Redis | our advantage | aim |\n|:---|:---|---:|---:|---:|---:|");
    let mut rows = Vec::new();
    for (row, unit, loads, aim) in ROWS {
        let [ours, redis] = [0, 1].map(|server| median(&rounds[loads[server]][server], unit));
        let (name, better, advantage) = match unit {
            Unit::Rate => ("1/s", "more", ours / redis),
            _ => ("µs", "less", redis / ours),
        };
        let limit = aim.map_or(String::new(), |aim| format!("{aim} ×"));
        println!("| {row} | {name} | {ours:.0} | {redis:.0} | {advantage:.2} × | {limit} |");
        let rivals = json!({ "Redis": redis });
        rows.push(
            json!({ "row": row, "unit": name, "better": better, "ours": ours, "rivals": rivals, "aim": aim }),
        );
    }
    let Some(file) = &options.json else { return Ok(()) };
    std::fs::write(file, serde_json::to_vec_pretty(&rows)?)
        .map_err(|error| format!("cannot write {}: {error}", file.display()).into())
}

/// Prints the processor time of three hosts over that of a single one.
async fn compare_sizes(options: &Options) -> Result<(), Box<dyn Error>> {
    if options.json.is_some() {
        return Err("--cluster prints a table, and takes no --json".into());
    }
    let documents = if options.is_quick { 1_000 } else { 50_000 };
    let one = cluster::measure(&options.host, &options.folder, 1, documents).await?;
    let three = cluster::measure(&options.host, &options.folder, 3, documents).await?;
    println!(
        "| processor time | unit | one host | three hosts | ratio | aim |\n|:---|:---|---:|---:|---:|---:|"
    );
    for (row, one, three, aim) in
        [("a read", one.read, three.read, 1.5), ("an addition", one.addition, three.addition, 6.0)]
    {
        println!("| {row} | µs | {:.0} | {:.0} | {:.2} × | {aim} × |", one * 1e6, three * 1e6, three / one);
    }
    Ok(())
}

/// Returns the rounds by load and server. The servers take turns.
async fn measure(options: &Options) -> std::io::Result<[[Vec<Measured>; 2]; 4]> {
    let count = if options.is_quick { 1 } else { 5 };
    let time = if options.is_quick { Duration::from_millis(500) } else { Duration::from_secs(3) };
    let mut servers = Vec::new();
    for (protocol, program) in [(Protocol::Http, &options.host), (Protocol::Redis, &options.redis)] {
        servers.push(Counters::new(Server::start(protocol, program, &options.folder).await?).await?);
    }
    let mut rounds: [[Vec<Measured>; 2]; 4] = Default::default();
    for round in 1..=count {
        eprintln!("servers: round {round} of {count}");
        for (load, results) in LOADS.into_iter().zip(&mut rounds) {
            for (server, results) in servers.iter_mut().zip(results) {
                results.push(server.measure(load, time).await?);
            }
        }
    }
    for server in &mut servers {
        server.check_after_crash().await?;
    }
    Ok(rounds)
}

fn median(rounds: &[Measured], unit: Unit) -> f64 {
    let mut values: Vec<f64> = rounds.iter().map(|round| figure(round, unit)).collect();
    values.sort_unstable_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Returns one figure of a round. Times are in microseconds.
fn figure(round: &Measured, unit: Unit) -> f64 {
    match unit {
        Unit::Rate => round.rate,
        Unit::Latency => round.latency * 1e6,
        Unit::ProcessorTime => round.processor_time * 1e6,
    }
}
