//! A service registry on many nodes, with crdt-sync and with chitchat. `benches/README.md` has the method.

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
