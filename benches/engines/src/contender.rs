//! Runs a job of one engine, in processes of its own.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::automerge_node::AutomergeNode;
use crate::iroh_node::IrohNode;
use crate::ours::Ours;
use crate::plan::Step;
use crate::scenes::{Figures, Job, Scene};

/// A process that runs longer than this is stopped.
const PATIENCE: Duration = Duration::from_secs(100);
/// A job runs this often, unless it has taken longer than `ENOUGH` by then.
const REPETITIONS: usize = 5;
const ENOUGH: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Contender {
    Ours,
    IrohDocs,
    Automerge,
}

impl Contender {
    pub(crate) const ALL: [Self; 3] = [Self::Ours, Self::IrohDocs, Self::Automerge];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ours => "ours",
            Self::IrohDocs => "iroh-docs",
            Self::Automerge => "automerge",
        }
    }

    /// Returns the job without the settings that have no effect on this engine. Equal jobs run once.
    pub(crate) fn effective(self, mut job: Job) -> Job {
        if let Scene::Difference { short_log, .. } = &mut job.scene {
            *short_log &= self == Self::Ours;
        }
        if let Scene::Writes { together } | Scene::Difference { together, .. } = &mut job.scene
            && self == Self::IrohDocs
        {
            *together = 1;
        }
        job
    }

    /// Runs the job in this process.
    pub(crate) async fn run_here(self, job: Job) -> Result<Figures> {
        match self {
            Self::Ours => job.run::<Ours>().await,
            Self::IrohDocs => job.run::<IrohNode>().await,
            Self::Automerge => job.run::<AutomergeNode>().await,
        }
    }

    /// Returns the figures of the step with the best settings of this engine.
    pub(crate) fn measure(self, step: &Step, quick: bool) -> Result<Figures> {
        let figures = self.median(step.name, step.job, quick)?;
        ensure!(
            self != Self::Ours || !figures.contains_key("unfinished"),
            "the nodes did not converge in time"
        );
        if self == Self::Automerge && matches!(step.job.scene, Scene::Writes { .. }) {
            let held = self.median(step.name, Job { held: true, ..step.job }, quick)?;
            eprintln!("       {:.0} writes a second, or {:.0} with --held", figures["rate"], held["rate"]);
            if held["rate"] > figures["rate"] {
                return Ok(held);
            }
        }
        Ok(figures)
    }

    /// Returns the median of each figure. If the process of a rival takes too long, the rival gets a tenth of the keys.
    fn median(self, name: &str, job: Job, quick: bool) -> Result<Figures> {
        let begun = Instant::now();
        let mut runs = Vec::new();
        while runs.is_empty() || !quick && runs.len() < REPETITIONS && begun.elapsed() < ENOUGH {
            let Some(figures) = self.run_apart(name, job, quick)? else {
                ensure!(self != Self::Ours, "no result within {PATIENCE:?}");
                let smaller = self.run_apart(name, Job { keys: (job.keys / 10).max(100), ..job }, quick)?;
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
    fn run_apart(self, name: &str, job: Job, quick: bool) -> Result<Option<Figures>> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--only", name, "--engine", self.name(), "--keys", &job.keys.to_string()]);
        command.args(quick.then_some("--quick")).args(job.held.then_some("--held"));
        let mut child = command.stdout(Stdio::piped()).spawn()?;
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
