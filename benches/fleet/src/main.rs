//! Runs a service registry on many nodes, with crdt-sync and with chitchat, on Linux. `benches/results/nodes.md` has
//! the results.
//!
//! Each node registers five entries of 28 bytes, and knows one seed node. After the mesh is complete and a pause has
//! passed, the program measures the idle fleet. The nodes then update their entries in turn, at a total of five writes
//! per second. Before and after the writes, each real node must exactly match a reference map. Otherwise its column
//! says "failed".
//!
//! Our real nodes use the defaults. Chitchat uses its default failure detector and compressed digests, and gossips once
//! per second. A shorter `--interval-ms` lowers its latency but adds traffic.
//!
//! # Parts
//!
//! - `fresh`: 3, 10, 30 and 100 nodes on loopback, without stores, each with its own address and runtime.
//! - `simulated`: 1,000 of our engines in a partial mesh, in virtual time with 10 to 60 ms per hop. 100 of them have
//!   one entry each.
//! - `replaced`: 10 nodes on loopback after 1,000 replacements. Ours have stores, and chitchat has none.
//! - `busy`: 100 of our nodes start sequentially on loopback, and make 400 writes at 28 per second. One more node joins
//!   15 s after they converge. This part shows whether the cluster recovers from overload once the load stops, so raise
//!   `--busy-rate` until the writes saturate the cores. It takes about ten minutes, and needs two idle cores.
//!
//! A replacement starts a node with a new name, and terminates the oldest node other than the seed. Half of the
//! terminated nodes remove their entries and shut down gracefully. The others are killed: their runtime stops without
//! sending another packet, and the seed removes their entries. With chitchat, the failure detector hides the entries in
//! both cases. Our seed retires (permanently removes) former members only with `--retire true`. Measurement begins when
//! no node lists a former member as present.
//!
//! # Metrics
//!
//! - Traffic is UDP payload, counted by the senders. Chitchat piggybacks writes on its regular messages, so the table
//!   shows the cost of a write with and without idle traffic. The latter is a difference, and is imprecise when idle
//!   traffic is high. The simulator counts only frames, without QUIC and datagrams.
//! - Latency is the time until a write is visible on a receiver, with one sample per write and receiver. Each library
//!   runs all its nodes in one process. Both processes run concurrently, so latency includes waiting for a core.
//! - The heap is the allocated memory of the idle process, per node. It includes reserved buffers, but not stacks.
//! - Resident memory is the anonymous memory in use, per node. It excludes untouched buffers, and includes stacks and
//!   the freed pages of replaced nodes.
//! - Members, tombstones, tokens and stores show the maximum across nodes.

mod chitchat_node;
mod figures;
mod fleet;
mod options;
mod ours;
mod plot;
mod registry;
mod simulated;
mod usage;

use std::process::{Child, Command, Stdio};
use std::{env, fs};

use anyhow::{Result, ensure};

use crate::figures::{Contender, Figures, Job, Part, Run};
use crate::options::{Options, USAGE};

/// The variable that gives a child process its job.
const JOB: &str = "CRDT_FLEET_JOB";

fn main() -> Result<()> {
    if env::args().any(|word| word == "--help") {
        println!("{USAGE}");
        return Ok(());
    }
    let options = Options::parse(env::args().skip(1))?;
    if let Ok(job) = env::var(JOB) {
        let figures = measure(serde_json::from_str(&job)?, &options)?;
        println!("{}", serde_json::to_string(&figures)?);
        return Ok(());
    }
    let mut runs = Vec::new();
    for &part in &options.parts {
        let first = runs.len();
        for nodes in options.sizes_of(part) {
            runs.extend(compare(part, nodes)?);
        }
        println!("{}", figures::table(&runs[first..]));
    }
    if let Some(path) = &options.json {
        fs::write(path, serde_json::to_string_pretty(&runs)?)?;
    }
    if let Some(path) = &options.svg {
        fs::write(path, plot::svg(&runs, options.replacements)?)?;
    }
    ensure!(runs.iter().all(|run| run.figures.is_some()), "a measurement failed; its error is above");
    Ok(())
}

/// Runs the contenders at the same time. Each has its own process, which counts its memory and processor time.
fn compare(part: Part, nodes: usize) -> Result<Vec<Run>> {
    let mut children = Vec::new();
    for &contender in part.contenders() {
        let job = Job { part, contender, nodes };
        children.push((job, spawn(job)?));
    }
    let mut runs = Vec::new();
    for (job, child) in children {
        let output = child.wait_with_output()?;
        let figures = output.status.success().then(|| serde_json::from_slice(&output.stdout)).transpose()?;
        eprintln!("{job}: {}", output.status);
        runs.push(Run { job, figures });
    }
    Ok(runs)
}

fn spawn(job: Job) -> Result<Child> {
    let mut command = Command::new(env::current_exe()?);
    command.args(env::args().skip(1)).env(JOB, serde_json::to_string(&job)?);
    Ok(command.stdout(Stdio::piped()).spawn()?)
}

fn measure(job: Job, options: &Options) -> Result<Figures> {
    match (job.part, job.contender) {
        (Part::Simulated, _) => simulated::measure(job.nodes, options),
        (Part::Busy, _) => fleet::overload(job, options),
        (_, Contender::Ours) => fleet::measure::<ours::Ours>(job, options),
        (_, Contender::Chitchat) => fleet::measure::<chitchat_node::ChitchatNode>(job, options),
    }
}
