//! Runs the same work on `crdt-sync`, `iroh-docs` and the sync protocol of `automerge`. README.md has the method.
//!
//! The data is one map. Keys are strings like `user:000123`, in a shuffled order. Each value has 32 random hexadecimal
//! digits.
//!
//! - `writes`: One node writes 100,000 keys as fast as it can, each in its own transaction. The time counts until both
//!   peers have all.
//! - `transactions`: The same, with 100 keys in a transaction.
//! - `latency`: One node writes a key, waits until both peers have it, and pauses for 1 ms. It does so 1,000 times.
//! - `difference`: Two nodes have the same 100,000 keys and lose their link. Each overwrites 500 other keys, one by
//!   one. Then they link again.
//! - `difference-bulk`: The same, but each node overwrites its keys in one transaction.
//! - `difference-no-log`, `difference-bulk-no-log`: The same two jobs, with a log of 1 KiB in our nodes. Both must use
//!   a state transfer. An update then has at most ten keys.
//! - `join`: An empty node links to a node with 100,000 keys, which were written in transactions of 1,000.

mod automerge_node;
mod contender;
mod engine;
mod iroh_node;
mod ours;
mod plan;
mod report;
mod scenes;
mod workload;

use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};

use crate::contender::Contender;
use crate::plan::Step;
use crate::scenes::{Figures, Job};

const USAGE: &str =
    "usage: crdt-engines [--quick] [--json FILE] [--only JOB [--engine ENGINE [--keys N] [--held]]]";

#[derive(Default)]
struct Options {
    quick: bool,
    json: Option<String>,
    only: Option<String>,
    engine: Option<Contender>,
    keys: Option<usize>,
    held: bool,
}

fn main() -> Result<()> {
    if std::env::args().any(|argument| argument == "--help") {
        println!("{USAGE}");
        return Ok(());
    }
    let options = parse(std::env::args().skip(1))?;
    let mut steps = plan::steps(options.quick);
    if let Some(only) = &options.only {
        let names: Vec<&str> = steps.iter().map(|step| step.name).collect();
        steps.retain(|step| step.name == only);
        ensure!(!steps.is_empty(), "unknown job {only}; use one of {}", names.join(", "));
    }
    match options.engine {
        Some(contender) => {
            let job = steps[0].job;
            run_one(contender, Job { keys: options.keys.unwrap_or(job.keys), held: options.held, ..job })
        }
        None => run_all(&steps, &options),
    }
}

fn parse(mut arguments: impl Iterator<Item = String>) -> Result<Options> {
    let mut options = Options::default();
    while let Some(option) = arguments.next() {
        let mut value = || {
            let value = arguments.next().filter(|value| !value.starts_with("--"));
            value.with_context(|| format!("{option} needs a value\n{USAGE}"))
        };
        match option.as_str() {
            "--quick" => options.quick = true,
            "--json" => options.json = Some(value()?),
            "--only" => options.only = Some(value()?),
            "--held" => options.held = true,
            "--keys" => {
                let keys = value()?.parse().ok().filter(|&keys| keys >= 100);
                options.keys = Some(keys.context("--keys needs a number of at least 100")?);
            }
            "--engine" => {
                let name = value()?;
                let engine = Contender::ALL.into_iter().find(|contender| contender.name() == name);
                let unknown = || format!("unknown engine {name}; use ours, iroh-docs or automerge");
                options.engine = Some(engine.with_context(unknown)?);
            }
            _ => bail!("unknown option {option}\n{USAGE}"),
        }
    }
    let is_alone = options.only.is_some() && options.json.is_none();
    ensure!(options.engine.is_none() || is_alone, "--engine needs --only, and excludes --json\n{USAGE}");
    let is_changed = options.held || options.keys.is_some();
    ensure!(options.engine.is_some() || !is_changed, "--keys and --held need --engine\n{USAGE}");
    Ok(options)
}

/// Runs one job in this process, and prints its figures.
fn run_one(contender: Contender, job: Job) -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let figures = runtime.block_on(contender.run_here(job));
    // An unfinished node can stay busy for minutes.
    runtime.shutdown_background();
    println!("{}", serde_json::to_string(&figures?)?);
    Ok(())
}

fn run_all(steps: &[Step], options: &Options) -> Result<()> {
    // A wrong path fails before the work.
    let create = |path| std::fs::File::create(path).with_context(|| format!("cannot create {path}"));
    let file = options.json.as_ref().map(create).transpose()?;
    let begun = Instant::now();
    let mut known: Vec<((Contender, Job), Figures)> = Vec::new();
    let mut outcomes = Vec::new();
    for step in steps {
        let mut columns = Vec::new();
        for contender in Contender::ALL {
            let work = (contender, contender.effective(step.job));
            if let Some((_, figures)) = known.iter().find(|(done, _)| *done == work) {
                columns.push(figures.clone());
                continue;
            }
            let label = format!("{}, {}", step.name, contender.name());
            eprintln!("{:3} s  {label}", begun.elapsed().as_secs());
            let figures = contender.measure(step, options.quick).context(label)?;
            known.push((work, figures.clone()));
            columns.push(figures);
        }
        outcomes.push((step, columns));
    }
    eprintln!("{:3} s  done", begun.elapsed().as_secs());
    print!("{}", report::table(&outcomes));
    if let Some(file) = file {
        serde_json::to_writer_pretty(file, &report::json(&outcomes))?;
    }
    Ok(())
}
