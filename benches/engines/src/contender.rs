//! Runs a job of one engine, in processes of its own.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use crdt_engines_scenes::job::{Figures, Job, Scene};
use crdt_engines_scenes::plan::Step;

use crate::automerge_node::AutomergeNode;
use crate::floor::{AppendedFile, PlainNode};
use crate::iroh_node::IrohNode;

/// A process that runs longer than this is stopped.
const PATIENCE: Duration = Duration::from_secs(100);
/// A job runs this often, unless it has taken longer than `ENOUGH` by then.
const REPETITIONS: usize = 5;
const ENOUGH: Duration = Duration::from_secs(3);

/// The settings of all processes of a run.
#[derive(Clone, Copy)]
pub(crate) struct Launch<'a> {
    pub(crate) quick: bool,
    /// The program that runs our engine.
    pub(crate) ours: &'a Path,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Contender {
    Ours,
    IrohDocs,
    Automerge,
    Floor,
}

impl Contender {
    pub(crate) const ALL: [Self; 4] = [Self::Ours, Self::IrohDocs, Self::Automerge, Self::Floor];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ours => "ours",
            Self::IrohDocs => "iroh-docs",
            Self::Automerge => "automerge",
            Self::Floor => "floor",
        }
    }

    pub(crate) fn is_rival(self) -> bool {
        matches!(self, Self::IrohDocs | Self::Automerge)
    }

    /// Returns whether this engine can run the job.
    pub(crate) fn takes_part(self, job: Job) -> bool {
        match job.scene {
            Scene::Difference { .. } => self != Self::Floor,
            Scene::Durable { .. } => !self.is_rival(),
            Scene::Writes { .. } | Scene::Latency | Scene::Join => true,
        }
    }

    /// Returns the job without the settings that have no effect on this engine. Equal jobs run once.
    pub(crate) fn effective(self, mut job: Job) -> Job {
        if let Scene::Difference { short_log, .. } = &mut job.scene {
            *short_log &= self == Self::Ours;
        }
        if let Scene::Durable { has_journal, .. } = &mut job.scene {
            *has_journal &= self == Self::Ours;
        }
        if let Scene::Writes { together } | Scene::Difference { together, .. } = &mut job.scene
            && self == Self::IrohDocs
        {
            *together = 1;
        }
        job
    }

    /// Runs the job in this process, and prints its figures.
    pub(crate) fn run_here(self, job: Job) -> Result<()> {
        ensure!(self.takes_part(job), "{} cannot run this job", self.name());
        match self {
            Self::Ours => bail!("our engine has its own program: run crdt-engines-ours --only JOB"),
            Self::IrohDocs => job.run_in_memory::<IrohNode>(),
            Self::Automerge => job.run_in_memory::<AutomergeNode>(),
            Self::Floor => job.run::<PlainNode, AppendedFile>(),
        }
    }

    /// Returns the figures of the step with the best settings of this engine.
    pub(crate) fn measure(self, step: &Step, launch: Launch) -> Result<Figures> {
        let figures = self.median(step.name, step.job, launch)?;
        ensure!(self.is_rival() || !figures.contains_key("unfinished"), "the nodes did not converge in time");
        if self == Self::Automerge && matches!(step.job.scene, Scene::Writes { .. }) {
            let held = self.median(step.name, Job { held: true, ..step.job }, launch)?;
            eprintln!("       {:.0} writes a second, or {:.0} with --held", figures["rate"], held["rate"]);
            if held["rate"] > figures["rate"] {
                return Ok(held);
            }
        }
        Ok(figures)
    }

    /// Returns the median of each figure. If the process of a rival takes too long, the rival gets a tenth of the keys.
    fn median(self, name: &str, job: Job, launch: Launch) -> Result<Figures> {
        let begun = Instant::now();
        let mut runs = Vec::new();
        while runs.is_empty() || !launch.quick && runs.len() < REPETITIONS && begun.elapsed() < ENOUGH {
            let Some(figures) = self.run_apart(name, job, launch)? else {
                ensure!(self.is_rival(), "no result within {PATIENCE:?}");
                let smaller = self.run_apart(name, Job { keys: (job.keys / 10).max(100), ..job }, launch)?;
                return smaller.with_context(|| format!("no result within {PATIENCE:?}"));
            };
            runs.push(figures);
        }
        let median = |name: &String| {
            let mut values: Vec<f64> = runs.iter().filter_map(|run| run.get(name).copied()).collect();
            values.sort_by(f64::total_cmp);
            (name.clone(), (values[(values.len() - 1) / 2] + values[values.len() / 2]) / 2.0)
        };
        Ok(runs.iter().flat_map(Figures::keys).map(median).collect())
    }

    /// Returns `None` if the process takes too long.
    fn run_apart(self, name: &str, job: Job, launch: Launch) -> Result<Option<Figures>> {
        let is_ours = self == Self::Ours;
        let program = if is_ours { launch.ours.to_owned() } else { std::env::current_exe()? };
        let mut command = Command::new(&program);
        command.args(["--only", name, "--keys", &job.keys.to_string()]);
        if !is_ours {
            command.args(["--engine", self.name()]);
        }
        command.args(launch.quick.then_some("--quick")).args(job.held.then_some("--held"));
        let child = command.stdout(Stdio::piped()).spawn();
        let mut child = child
            .with_context(|| format!("cannot start {}; README.md says how to build it", program.display()))?;
        let begun = Instant::now();
        while child.try_wait()?.is_none() {
            if begun.elapsed() > PATIENCE {
                child.kill()?;
                child.wait()?;
                return Ok(None);
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        let output = child.wait_with_output()?;
        ensure!(output.status.success(), "the process ended with {}", output.status);
        serde_json::from_slice(&output.stdout).context("unreadable figures")
    }
}
