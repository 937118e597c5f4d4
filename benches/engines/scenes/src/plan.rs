//! The jobs of a run, and the rows that each one gives.

use std::time::Duration;

use anyhow::{Context, Result};

use crate::job::{Job, Scene};

/// One job with its rows.
pub struct Step {
    /// The name for `--only`.
    pub name: &'static str,
    pub job: Job,
    pub rows: Vec<Row>,
}

pub struct Row {
    pub title: String,
    /// The name of the figure in the result of the job.
    pub figure: &'static str,
    pub unit: &'static str,
    /// The least wanted factor by which ours is better than the best rival.
    pub aim: Option<u32>,
}

impl Row {
    pub fn more_is_better(&self) -> bool {
        self.unit == "1/s"
    }
}

/// Parses the value of `--keys`.
pub fn parse_keys(text: &str) -> Result<usize> {
    text.parse().ok().filter(|&keys| keys >= 100).context("--keys needs a number of at least 100")
}

/// Returns the step with this name.
pub fn step(name: &str, quick: bool) -> Result<Step> {
    let steps: Vec<Step> = replication(quick).into_iter().chain(durability(quick)).collect();
    let names: Vec<&str> = steps.iter().map(|step| step.name).collect();
    let found = steps.into_iter().find(|step| step.name == name);
    found.with_context(|| format!("unknown job {name}; use one of {}", names.join(", ")))
}

/// Returns the steps in memory.
pub fn replication(quick: bool) -> Vec<Step> {
    let (keys, size) = if quick { (5_000, "5,000") } else { (100_000, "100,000") };
    let writing = Duration::from_secs(if quick { 1 } else { 10 });
    let meeting = Duration::from_secs(if quick { 10 } else { 40 });
    let step =
        |name, scene, keys, limit, rows| Step { name, job: Job { scene, keys, limit, held: false }, rows };
    let row = |title: &str, figure, unit, aim| Row { title: title.to_owned(), figure, unit, aim };
    let difference = |name, case, together, short_log| {
        let title = format!("1 % of {size} keys differ, {case}");
        let bytes = row(&format!("{title}: bytes"), "kB", "kB", None);
        let time = row(&format!("{title}: time"), "ms", "ms", None);
        step(name, Scene::Difference { together, short_log }, keys, meeting, vec![bytes, time])
    };
    let join = |name, keys, size| {
        let time = row(&format!("join of {size} keys: time"), "ms", "ms", Some(3));
        let bytes = row(&format!("join of {size} keys: bytes"), "kB", "kB", None);
        step(name, Scene::Join, keys, meeting, vec![time, bytes])
    };
    let single = vec![
        row("replicated writes", "rate", "1/s", Some(10)),
        row("bytes of a write to two peers", "bytes", "B", None),
        row("peak memory of a node for a key", "memory", "B", None),
    ];
    let batched = vec![
        row("replicated writes, 100 in a transaction", "rate", "1/s", None),
        row("bytes of a write to two peers, 100 in a transaction", "bytes", "B", None),
    ];
    let latency = vec![
        row("a write is on both peers, median", "median", "ms", None),
        row("a write is on both peers, 99th percentile", "p99", "ms", None),
    ];
    vec![
        step("writes", Scene::Writes { together: 1 }, keys, writing, single),
        step("transactions", Scene::Writes { together: 100 }, keys, writing, batched),
        step("latency", Scene::Latency, if quick { 200 } else { 1_000 }, writing, latency),
        difference("difference", "single writes", 1, false),
        difference("difference-no-log", "single writes, our log has dropped them", 1, true),
        difference("difference-bulk", "two transactions", usize::MAX, false),
        difference("difference-bulk-no-log", "two transactions, our log has dropped them", usize::MAX, true),
        join("join", keys, size),
    ]
}

/// Returns the steps on a disk.
pub fn durability(quick: bool) -> Vec<Step> {
    let step = |name, case: &str, writers: usize, has_journal| {
        let row =
            |title: &str, figure, unit| Row { title: format!("{case}: {title}"), figure, unit, aim: None };
        let rows = vec![
            row("durable writes", "rate", "1/s"),
            row("CPU time of a write", "cpu", "µs"),
            row("fsyncs of a write", "fsyncs", "calls"),
            row("bytes of a write", "bytes", "B"),
        ];
        let keys = if writers == 1 { 5_000 } else { 50_000 };
        let job = Job {
            scene: Scene::Durable { writers, has_journal },
            keys: if quick { keys / 20 } else { keys },
            limit: Duration::from_secs(if quick { 1 } else { 10 }),
            held: false,
        };
        Step { name, job, rows }
    };
    vec![
        step("durable", "one writer", 1, false),
        step("durable-journal", "one writer, journal", 1, true),
        step("durable-50", "50 writers", 50, false),
        step("durable-50-journal", "50 writers, journal", 50, true),
    ]
}
