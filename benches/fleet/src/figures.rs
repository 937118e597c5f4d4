//! The measurements, their figures, and the table of them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::registry::WRITE_PAUSE;
use crate::usage;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Part {
    Fresh,
    Simulated,
    Replaced,
    Busy,
}

impl Part {
    pub(crate) fn contenders(self) -> &'static [Contender] {
        match self {
            Self::Simulated | Self::Busy => &[Contender::Ours],
            Self::Fresh | Self::Replaced => &[Contender::Ours, Contender::Chitchat],
        }
    }
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Contender {
    Ours,
    Chitchat,
}

impl Contender {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ours => "crdt-sync",
            Self::Chitchat => "chitchat",
        }
    }
}

/// The work of one process.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) part: Part,
    pub(crate) contender: Contender,
    pub(crate) nodes: usize,
}

impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let remark = match self.part {
            Part::Fresh => "",
            Part::Simulated => " simulated",
            Part::Replaced => " after replacements",
            Part::Busy => " all writing",
        };
        write!(f, "{}, {}{remark}", self.contender.name(), self.nodes)
    }
}

#[derive(Serialize)]
pub(crate) struct Run {
    pub(crate) job: Job,
    /// `None` if the job failed.
    pub(crate) figures: Option<Figures>,
}

pub(crate) type Figures = BTreeMap<Figure, f64>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Figure {
    WriteBytes,
    AddedBytes,
    MedianDelay,
    LongDelay,
    IdleBytes,
    IdleProcessor,
    Heap,
    Resident,
    StartTime,
    Duplicates,
    AgreementTime,
    LostLinks,
    JoinTime,
    JoinBytes,
    Links,
    Listed,
    Present,
    Tombstones,
    TokenBytes,
    ShortTokenBytes,
    StoreBytes,
    IncompleteStops,
    UncopiedStops,
    ReplacementTime,
    DetectionTime,
}

impl Figure {
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::WriteBytes => "traffic for a write and receiver, B",
            Self::AddedBytes => "the same without the idle traffic, B",
            Self::MedianDelay => "replication latency, median, ms",
            Self::LongDelay => "replication latency, 99th percentile, ms",
            Self::IdleBytes => "idle traffic of a node, B/s",
            Self::IdleProcessor => "idle CPU time of a node, ms/s",
            Self::Heap => "heap of a node, kB",
            Self::Resident => "resident memory of a node, kB",
            Self::StartTime => "cold start until converged and connected, s",
            Self::Duplicates => "duplicates for a write and receiver",
            Self::AgreementTime => "time from the last write until all nodes agree, s",
            Self::LostLinks => "links that have ended, for each node",
            Self::JoinTime => "time until a further node has all entries and links, s",
            Self::JoinBytes => "traffic of all nodes in that time, kB",
            Self::Links => "links",
            Self::Listed => "other members listed",
            Self::Present => "other members listed as present",
            Self::Tombstones => "tombstones, or entries of dead nodes",
            Self::TokenBytes => "token of all updates as JSON, B",
            Self::StoreBytes => "files of a store, kB",
            Self::IncompleteStops => "graceful shutdowns that return false",
            Self::UncopiedStops => "graceful shutdowns whose data no peer has stored",
            Self::ShortTokenBytes => "short token as JSON, B",
            Self::DetectionTime => "time until no node lists a former member as present, s",
            Self::ReplacementTime => "time for all replacements, s",
        }
    }
}

/// The totals of all nodes at one moment.
#[derive(Clone, Copy)]
pub(crate) struct Reading {
    pub(crate) seconds: f64,
    pub(crate) sent: f64,
    pub(crate) processor: f64,
    pub(crate) heap: f64,
    pub(crate) resident: f64,
}

impl Reading {
    pub(crate) fn new(at: Duration, bytes_sent: u64) -> Self {
        Self {
            seconds: at.as_secs_f64(),
            sent: bytes_sent as f64,
            processor: usage::processor_seconds(),
            heap: usage::heap_bytes() as f64,
            resident: usage::resident_bytes() as f64,
        }
    }
}

/// Returns the figures of an idle time and a time with writes. `delays` has one value for each write and receiver.
pub(crate) fn costs(
    nodes: usize,
    idle: [Reading; 2],
    busy: [Reading; 2],
    mut delays: Vec<Duration>,
) -> Figures {
    let nodes = nodes as f64;
    let idle_seconds = idle[1].seconds - idle[0].seconds;
    let idle_rate = (idle[1].sent - idle[0].sent) / idle_seconds;
    let background = idle_rate * (busy[1].seconds - busy[0].seconds);
    let added = (busy[1].sent - busy[0].sent - background) / delays.len() as f64;
    // The idle traffic during the wait for the last write does not count, because steady writes have no such wait.
    let idle_share = idle_rate * WRITE_PAUSE.as_secs_f64() / (nodes - 1.0);
    delays.sort_unstable();
    let delay_ms = |percent: usize| delays[delays.len() * percent / 100].as_secs_f64() * 1e3;
    Figures::from([
        (Figure::WriteBytes, added + idle_share),
        (Figure::AddedBytes, added),
        (Figure::MedianDelay, delay_ms(50)),
        (Figure::LongDelay, delay_ms(99)),
        (Figure::IdleBytes, idle_rate / nodes),
        (Figure::IdleProcessor, (idle[1].processor - idle[0].processor) * 1e3 / idle_seconds / nodes),
        (Figure::Heap, idle[1].heap / 1e3 / nodes),
        (Figure::Resident, idle[1].resident / 1e3 / nodes),
    ])
}

/// Returns a Markdown table with a column for each run.
pub(crate) fn table(runs: &[Run]) -> String {
    let heads: Vec<_> = runs.iter().map(|run| run.job.to_string()).collect();
    let mut table = format!("| nodes | {} |\n|:---|{}\n", heads.join(" | "), "---:|".repeat(runs.len()));
    let rows: BTreeSet<_> =
        runs.iter().filter_map(|run| run.figures.as_ref()).flat_map(Figures::keys).collect();
    for row in rows {
        let cells: Vec<_> = runs.iter().map(|run| cell(run, *row)).collect();
        table += &format!("| {} | {} |\n", row.label(), cells.join(" | "));
    }
    table
}

fn cell(run: &Run, row: Figure) -> String {
    let Some(figures) = &run.figures else { return "failed".to_owned() };
    match figures.get(&row) {
        None => String::new(),
        Some(value) if value.abs() < 10.0 && value.fract() != 0.0 => format!("{value:.2}"),
        Some(value) => format!("{value:.0}"),
    }
}
