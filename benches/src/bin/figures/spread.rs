//! A thousand nodes with few links, in virtual time.
//!
//! The nodes run without sockets on a simulated network, with 10 to 48 ms for each way. All times are virtual, so the
//! speed of this machine has no effect. The same program gives the same figures.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crdt_benches::load::Failure;
use crdt_core::{Dot, OrSet};
use crdt_sync::proto::{Event, MemberState};
use crdt_sync::sim::{Cluster, Links, SimConfig, Step};

use crate::report::Figure;

const SECOND: Duration = Duration::from_secs(1);
/// The number of nodes that write in turn.
const WRITERS: usize = 10;

pub(crate) fn run(quick: bool) -> Result<Vec<Figure>, Failure> {
    let nodes = if quick { 100 } else { 1_000 };
    let begun = Instant::now();
    let mut crowd = Crowd::new(nodes)?;
    let mut figures = crowd.join()?;
    figures.extend(crowd.write()?);
    figures.extend(crowd.crash(nodes / 20)?);
    figures
        .push(Figure::new("time on one core until here", begun.elapsed().as_secs_f64(), "s").at_most(60.0));
    figures.extend(crowd.restart()?);
    if let Some(refusal) = crowd.cluster.next_refusal() {
        return Err(refusal.into());
    }
    figures.push(Figure::new("time on one core for all of this", begun.elapsed().as_secs_f64(), "s"));
    Ok(figures)
}

struct Crowd {
    cluster: Cluster<OrSet<u64>>,
    next: u64,
}

/// The spread of several updates.
struct Spread {
    /// The time until each update was on all running nodes, sorted.
    times: Vec<Duration>,
}

impl Spread {
    fn percentile(&self, percent: usize) -> f64 {
        self.times[(self.times.len() * percent / 100).min(self.times.len() - 1)].as_secs_f64()
    }
}

impl Crowd {
    fn new(nodes: usize) -> Result<Self, Failure> {
        let mut config = SimConfig::quic(nodes);
        config.links = Links::Members { seeds: 1 };
        config.latency.1 = Duration::from_millis(48);
        config.engine.few_links = true;
        Ok(Self { cluster: Cluster::new(config, 1)?, next: 0 })
    }

    /// All nodes start at once, and know one of them.
    fn join(&mut self) -> Result<Vec<Figure>, Failure> {
        let (nodes, begun) = (self.cluster.len(), self.cluster.now());
        while !self.knows_all() {
            self.cluster.run_for(SECOND / 10);
            if self.cluster.now() > 300 * SECOND {
                return Err("the nodes do not find each other".into());
            }
        }
        let took = self.cluster.now() - begun;
        let joined = self.cluster.traffic().frame_bytes as f64 / nodes as f64;
        self.cluster.run_for(60 * SECOND);
        let links = (0..nodes).flat_map(|a| (0..nodes).map(move |b| (a, b)));
        let links = links.filter(|(a, b)| self.cluster.is_linked(*a, *b)).count();
        let before = self.cluster.traffic();
        self.cluster.run_for(60 * SECOND);
        let idle = self.cluster.traffic().frame_bytes - before.frame_bytes;
        Ok(vec![
            Figure::new(
                format!("{nodes} nodes start at once with one seed: all know all"),
                took.as_secs_f64(),
                "s",
            )
            .at_most(5.0),
            Figure::new("frames of one node until then", joined / 1e3, "kB").at_most(200.0),
            Figure::new("links of one node, a minute later", links as f64 / nodes as f64, "").at_most(8.0),
            Figure::new("frames of one idle node", idle as f64 / nodes as f64 / 60.0, "B/s").at_most(150.0),
        ])
    }

    fn knows_all(&self) -> bool {
        self.cluster.engines().all(|(_, engine)| engine.members().len() == self.cluster.len() - 1)
    }

    fn write(&mut self) -> Result<Vec<Figure>, Failure> {
        let first = self.spread(20)?;
        let early = self.received();
        let later = self.spread(100)?;
        let all = self.received();
        Ok(vec![
            Figure::new("the first 20 updates: on all nodes, median", first.percentile(50), "s"),
            Figure::new("copies of each, for each node", early.1 as f64 / early.0 as f64, ""),
            Figure::new("the next 100 updates: on all nodes, median", later.percentile(50), "s"),
            Figure::new("the same, 99th percentile", later.percentile(99), "s").at_most(0.5),
            Figure::new(
                "copies of each, for each node",
                (all.1 - early.1) as f64 / (all.0 - early.0) as f64,
                "",
            )
            .at_most(0.1),
        ])
    }

    /// Stops some nodes during writes. The others notice it without any message from them.
    fn crash(&mut self, count: usize) -> Result<Vec<Figure>, Failure> {
        let (nodes, missed_after) = (self.cluster.len(), SimConfig::quic(1).engine.missed_after);
        // Writers stay.
        (0..count).for_each(|at| self.cluster.crash(WRITERS + at * (nodes - WRITERS) / count));
        let crashed = self.cluster.now();
        let during = self.spread(40)?;
        while !self.misses(count) {
            self.cluster.run_for(SECOND / 10);
            if self.cluster.now() > crashed + 300 * SECOND {
                return Err("the crash was not noticed everywhere".into());
            }
        }
        let noticed = (self.cluster.now() - crashed).as_secs_f64();
        Ok(vec![
            Figure::new(format!("{count} of {nodes} crash: all others know it after"), noticed, "s")
                .at_most(2.0 * missed_after.as_secs_f64() + 1.0),
            Figure::new("the next 40 updates: on all running nodes, median", during.percentile(50), "s"),
            Figure::new("the same, the slowest", during.percentile(100), "s").at_most(2.0),
        ])
    }

    /// Restarts all nodes except the writers, ten at a time. The others write while these ten are down.
    fn restart(&mut self) -> Result<Vec<Figure>, Failure> {
        let nodes: Vec<usize> = (WRITERS..self.cluster.len()).collect();
        let mut all = Spread { times: Vec::new() };
        for ten in nodes.chunks(10) {
            for node in ten {
                self.cluster.crash(*node);
            }
            all.times.extend(self.spread(2)?.times);
            for node in ten {
                self.cluster.restart(*node)?;
            }
            self.cluster.run_for(3 * SECOND);
            self.cluster.converge(60 * SECOND)?;
        }
        all.times.sort_unstable();
        let name = "rolling restart: an update is on all running nodes, 99th percentile";
        Ok(vec![Figure::new(name, all.percentile(99), "s").at_most(1.0)])
    }

    /// Returns whether each running node misses exactly this many members.
    fn misses(&self, count: usize) -> bool {
        self.cluster.engines().all(|(_, engine)| {
            let members = engine.members().into_iter();
            members.filter(|member| member.state == MemberState::Missed).count() == count
        })
    }

    /// Makes some writes, four in each second, and waits until all running nodes have them.
    fn spread(&mut self, writes: usize) -> Result<Spread, Failure> {
        let up = self.cluster.engines().count();
        let (mut left, mut times) = (BTreeMap::<Dot, (Duration, usize)>::new(), Vec::new());
        for _ in 0..writes {
            let (writer, element) = (self.next as usize % WRITERS, self.next);
            self.next += 1;
            let written = self.cluster.write(writer, |set| set.insert(element))?;
            left.insert(written.update.ok_or("nothing was written")?, (self.cluster.now(), up));
            let until = self.cluster.now() + SECOND / 4;
            while let Some(step) = self.cluster.step(until) {
                arrived(step, &mut left, &mut times);
            }
        }
        let until = self.cluster.now() + 60 * SECOND;
        while !left.is_empty()
            && let Some(step) = self.cluster.step(until)
        {
            arrived(step, &mut left, &mut times);
        }
        if !left.is_empty() {
            return Err(format!("{} updates did not reach all nodes", left.len()).into());
        }
        times.sort_unstable();
        Ok(Spread { times })
    }

    /// Returns how many updates all nodes have received, and how many of them twice.
    fn received(&self) -> (u64, u64) {
        let counters = self.cluster.engines().map(|(_, engine)| engine.status().counters);
        counters.fold((0, 0), |sum, it| (sum.0 + it.applied, sum.1 + it.duplicates))
    }
}

/// Notes the updates that a node has applied. The event of the writer itself counts, too.
fn arrived(step: Step, left: &mut BTreeMap<Dot, (Duration, usize)>, times: &mut Vec<Duration>) {
    for (_, event) in step.events {
        let Event::Applied { update, .. } = event else { continue };
        let Some((since, missing)) = left.get_mut(&update) else { continue };
        *missing -= 1;
        if *missing == 0 {
            times.push(step.at - *since);
            left.remove(&update);
        }
    }
}
