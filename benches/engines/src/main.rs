//! Runs the same work on `crdt-sync`, `iroh-docs` and the sync protocol of `automerge`. README.md says how to build it.
//!
//! ```text
//! --durable        measure durable writes instead of replication
//! --quick          a twentieth of the keys, and no repetitions
//! --json FILE      also write the rows as JSON
//! --ours PROGRAM   use another build of our side
//! --only JOB       run one job
//! --engine NAME    with --only: run iroh-docs, automerge or floor once in this process, for a profiler
//! --keys N         with --engine: use another size
//! --held           with --engine: let automerge send only after its last write
//! ```
//! The program prints a Markdown table, and its progress on stderr. Bold marks a factor that misses its target.
//!
//! `scenes/src/lib.rs` describes the jobs. Our engine runs in the program of `ours/`, which this one starts.
//!
//! # Measurement
//!
//! - Each engine runs each job in a separate process. All nodes of the job share that process, and use 127.0.0.1.
//! - Each result is the median of up to five processes. No further process starts after three seconds.
//! - At the end of a job, every node is checked against a reference map. A mismatch fails the run.
//! - Bytes are the UDP or TCP payload that all nodes send, until 300 ms after the job ends. For a join or the
//!   reconciliation of differing replicas, bytes and time include the handshake.
//! - Memory is the peak growth in resident memory, per key and node. All engines use the system allocator.
//! - A writer stops after ten seconds. The table then states how many keys it wrote.
//! - A reconciliation or join times out after 40 seconds. The table then shows a lower bound, and the nodes are not
//!   checked.
//! - If another engine's process takes 100 seconds, that engine gets a tenth of the keys. The table states this size.
//!
//! # Durable writes
//!
//! - Each job has one node with a `RedbStore`, and no peer.
//! - The store is in a folder beside the program, because `/tmp` is often in memory. Results depend on that disk.
//! - Fifty unmeasured writes come first, so that the journal is in use. At the end, the store is reopened and checked
//!   against a reference map.
//! - CPU time is the user and system time of the process. Fsyncs are its calls of `fsync` and `fdatasync`. Bytes are
//!   those that it passes to the kernel, so they exclude the file system's own journal and its rounding to blocks.

mod automerge_node;
mod contender;
mod floor;
mod iroh_node;
mod report;

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use crdt_engines_scenes::job::{Figures, Job};
use crdt_engines_scenes::plan::{self, Step};

use crate::contender::{Contender, Launch};
use crate::report::Outcome;

const USAGE: &str = "usage: crdt-engines [--quick] [--json FILE] [--ours PROGRAM] \
    [--durable | --only JOB [--engine ENGINE [--keys N] [--held]]]";

#[derive(Default)]
struct Options {
    quick: bool,
    json: Option<String>,
    ours: Option<PathBuf>,
    durable: bool,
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
    let steps = match &options.only {
        Some(name) => vec![plan::step(name, options.quick)?],
        None if options.durable => plan::durability(options.quick),
        None => plan::replication(options.quick),
    };
    match options.engine {
        Some(contender) => {
            let job = steps[0].job;
            contender.run_here(Job { keys: options.keys.unwrap_or(job.keys), held: options.held, ..job })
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
            "--ours" => options.ours = Some(value()?.into()),
            "--durable" => options.durable = true,
            "--keys" => options.keys = Some(plan::parse_keys(&value()?)?),
            "--engine" => {
                let name = value()?;
                let engine = Contender::ALL.into_iter().find(|contender| contender.name() == name);
                let unknown = || format!("unknown engine {name}; use iroh-docs, automerge or floor");
                options.engine = Some(engine.with_context(unknown)?);
            }
            _ => bail!("unknown option {option}\n{USAGE}"),
        }
    }
    ensure!(!options.durable || options.only.is_none(), "--durable excludes --only\n{USAGE}");
    let is_alone = options.only.is_some() && options.json.is_none();
    ensure!(options.engine.is_none() || is_alone, "--engine needs --only, and excludes --json\n{USAGE}");
    let is_changed = options.held || options.keys.is_some();
    ensure!(options.engine.is_some() || !is_changed, "--keys and --held need --engine\n{USAGE}");
    Ok(options)
}

fn run_all(steps: &[Step], options: &Options) -> Result<()> {
    // A wrong path fails before the work.
    let create = |path| std::fs::File::create(path).with_context(|| format!("cannot create {path}"));
    let file = options.json.as_ref().map(create).transpose()?;
    let ours = options.ours.clone().unwrap_or(std::env::current_exe()?.with_file_name("crdt-engines-ours"));
    let launch = Launch { quick: options.quick, ours: &ours };
    let begun = Instant::now();
    let mut known: Vec<((Contender, Job), Figures)> = Vec::new();
    let mut outcomes = Vec::new();
    for step in steps {
        let mut columns = Vec::new();
        for contender in Contender::ALL.into_iter().filter(|contender| contender.takes_part(step.job)) {
            let work = (contender, contender.effective(step.job));
            if let Some((_, figures)) = known.iter().find(|(done, _)| *done == work) {
                columns.push((contender, figures.clone()));
                continue;
            }
            let label = format!("{}, {}", step.name, contender.name());
            eprintln!("{:3} s  {label}", begun.elapsed().as_secs());
            let figures = contender.measure(step, launch).context(label)?;
            known.push((work, figures.clone()));
            columns.push((contender, figures));
        }
        outcomes.push(Outcome { step, columns });
    }
    eprintln!("{:3} s  done", begun.elapsed().as_secs());
    print!("{}", report::table(&outcomes));
    if let Some(file) = file {
        serde_json::to_writer_pretty(file, &report::json(&outcomes))?;
    }
    Ok(())
}
