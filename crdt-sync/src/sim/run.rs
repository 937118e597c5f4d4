//! Executes one run and checks every change.

use core::fmt;
use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::time::Duration;

use crdt_core::codec::Wire;
use rand::SeedableRng;

use super::SimRng;
use super::cluster::Cluster;
use super::config::SimConfig;
use super::error::SimError;
use super::plan::{Act, TimedAct, node_name};
use super::report::Report;
use super::timeline::Timeline;
use crate::proto::{Event, UpdateError};

/// Executes lists of steps. Holds the inputs that stay fixed while a run is shrunk.
pub(super) struct Runner<'a, T, R, W, I> {
    config: &'a SimConfig,
    seed: u64,
    write: &'a W,
    invariant: &'a I,
    value: PhantomData<fn(T) -> R>,
}

/// The reason of a failure, with its time and node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Violation {
    pub(super) kind: Kind,
    pub(super) at: Duration,
    node: Option<usize>,
    reason: String,
}

/// The kind of a failure. A shrunk run must fail with the same kind, because a different kind is a different bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Invariant,
    Diverged,
    NotConverged,
    Rejected,
    /// A node could not start or write.
    Stuck,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "at {:.3} s", self.at.as_secs_f64())?;
        if let Some(node) = self.node {
            write!(f, ", {}", node_name(node))?;
        }
        write!(f, ": {}", self.reason)
    }
}

impl<'a, T, R, W, I> Runner<'a, T, R, W, I>
where
    T: Wire,
    R: fmt::Debug,
    W: Fn(T::Editor<'_>, &mut SimRng) -> R,
    I: Fn(&T) -> Result<(), String>,
{
    pub(super) fn new(config: &'a SimConfig, seed: u64, write: &'a W, invariant: &'a I) -> Self {
        Self { config, seed, write, invariant, value: PhantomData }
    }

    pub(super) fn seed(&self) -> u64 {
        self.seed
    }

    /// Plays these steps. Adds their effects to the report, even if the run fails.
    pub(super) fn play(&self, acts: &[TimedAct], report: &mut Report) -> Result<(), Violation> {
        self.run(acts, report, &mut None)
    }

    /// Replays a failing run. Returns the failure and the trace up to it.
    pub(super) fn trace(&self, acts: &[TimedAct]) -> Option<(Violation, Vec<String>)> {
        let mut timeline = Some(Timeline::default());
        let violation = self.run(acts, &mut Report::default(), &mut timeline).err()?;
        Some((violation, timeline.unwrap_or_default().lines))
    }

    fn run(
        &self,
        acts: &[TimedAct],
        report: &mut Report,
        timeline: &mut Option<Timeline>,
    ) -> Result<(), Violation> {
        let cluster = Cluster::<T>::new(self.config.clone(), self.seed).map_err(|error| Violation {
            kind: Kind::Stuck,
            at: Duration::ZERO,
            node: None,
            reason: error.to_string(),
        })?;
        let mut run = Run { runner: self, cluster, removed: BTreeSet::new(), report, timeline };
        for (at, act) in acts {
            run.run_until(*at)?;
            run.apply(act)?;
        }
        run.converge()
    }
}

struct Run<'a, T: Wire, R, W, I> {
    runner: &'a Runner<'a, T, R, W, I>,
    cluster: Cluster<T>,
    /// Nodes that never start again.
    removed: BTreeSet<usize>,
    report: &'a mut Report,
    timeline: &'a mut Option<Timeline>,
}

impl<T, R, W, I> Run<'_, T, R, W, I>
where
    T: Wire,
    R: fmt::Debug,
    W: Fn(T::Editor<'_>, &mut SimRng) -> R,
    I: Fn(&T) -> Result<(), String>,
{
    fn converge(&mut self) -> Result<(), Violation> {
        const TIMEOUT: Duration = Duration::from_secs(300);
        let begin = self.cluster.now();
        while !self.cluster.is_converged() && self.cluster.now() < begin + TIMEOUT {
            self.run_until(self.cluster.now() + Duration::from_millis(50))?;
        }
        let converged = self.cluster.converge(Duration::ZERO);
        converged.map_err(|error| self.violation(Kind::NotConverged, None, error.to_string()))?;
        self.report.add_run(&self.cluster, self.cluster.now() - begin);
        Ok(())
    }

    fn apply(&mut self, act: &Act) -> Result<(), Violation> {
        if let Act::Write { node, seed } = act {
            return self.write(*node, *seed);
        }
        self.record_step(act);
        self.report.count(act, &self.cluster);
        match act {
            Act::Write { .. } => {}
            Act::Partition { group } => self.cluster.partition(&[group.as_slice()]),
            Act::Heal => self.cluster.heal(),
            Act::Cut { a, b } => self.cluster.cut(*a, *b),
            Act::Crash { node } => self.cluster.crash(*node),
            Act::Restore { node, commits } => self.cluster.restore(*node, *commits),
            Act::Disk { node, fault } => self.cluster.fail_disk(*node, *fault),
            Act::Restart { node } => self.start(*node)?,
            Act::Clock { node, ahead } => self.cluster.set_clock(*node, *ahead),
            Act::Freeze { node } => self.cluster.freeze(*node),
            Act::Thaw { node } => self.cluster.thaw(*node),
            Act::Gone { node } => {
                self.cluster.crash(*node);
                self.removed.insert(*node);
            }
            Act::Repair => self.repair()?,
        }
        Ok(())
    }

    fn write(&mut self, node: usize, seed: u64) -> Result<(), Violation> {
        let write = self.runner.write;
        let mut rng = SimRng::seed_from_u64(seed);
        match self.cluster.write(node, |editor| write(editor, &mut rng)) {
            Ok(written) => {
                self.report.writes += u64::from(written.update.is_some());
                if let Some(timeline) = self.timeline {
                    timeline.record_write(self.cluster.now(), node, written.update, &written.value);
                }
                Ok(())
            }
            // A node that is down or frozen skips the write.
            Err(SimError::Down { .. } | SimError::Update(UpdateError::Frozen)) => Ok(()),
            Err(error) => Err(self.violation(Kind::Stuck, Some(node), error.to_string())),
        }
    }

    fn start(&mut self, node: usize) -> Result<(), Violation> {
        if self.removed.contains(&node) {
            return Ok(());
        }
        let started = self.cluster.restart(node);
        started.map_err(|error| self.violation(Kind::Stuck, Some(node), error.to_string()))
    }

    fn repair(&mut self) -> Result<(), Violation> {
        self.cluster.heal();
        for node in 0..self.cluster.len() {
            self.cluster.fail_disk(node, None);
            self.cluster.thaw(node);
            self.start(node)?;
        }
        Ok(())
    }

    /// Adds a step to the trace. A node that is absent from the start gets no line.
    fn record_step(&mut self, act: &Act) {
        let absent = matches!(act, Act::Gone { .. }) && self.cluster.now().is_zero();
        if !absent && let Some(timeline) = self.timeline {
            timeline.push_line(self.cluster.now(), &act.to_string());
        }
    }

    /// Runs the cluster until this time and checks every event.
    fn run_until(&mut self, end: Duration) -> Result<(), Violation> {
        while let Some(step) = self.cluster.step(end) {
            for (node, event) in step.events {
                if let Some(timeline) = self.timeline {
                    timeline.record_event(step.at, node, &event);
                }
                self.check(node, &event)?;
            }
        }
        let rejection = self.cluster.next_refusal();
        rejection.map_or(Ok(()), |reason| Err(self.violation(Kind::Rejected, None, reason)))
    }

    fn check(&self, node: usize, event: &Event) -> Result<(), Violation> {
        let fail = |kind, reason| Err(self.violation(kind, Some(node), reason));
        match event {
            Event::Diverged { .. } => fail(Kind::Diverged, "equal updates, unequal states".to_owned()),
            Event::Applied { .. } | Event::WalkMerged { .. } => {
                let holds = self.cluster.engine(node).map(|engine| (self.runner.invariant)(engine.doc()));
                holds.unwrap_or(Ok(())).or_else(|reason| fail(Kind::Invariant, reason))
            }
            _ => Ok(()),
        }
    }

    fn violation(&self, kind: Kind, node: Option<usize>, reason: String) -> Violation {
        Violation { kind, at: self.cluster.now(), node, reason }
    }
}
