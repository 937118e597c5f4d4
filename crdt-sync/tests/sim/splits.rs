//! Random histories of two sites with `retire_after`. The oracle compares the retirements with the nodes that really run.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use std::collections::BTreeSet;
use std::time::Duration;

use crdt_core::GCounter;
use crdt_sync::proto::{Event, MemberState};
use crdt_sync::sim::rand::seq::SliceRandom;
use crdt_sync::sim::rand::{RngExt, SeedableRng};
use crdt_sync::sim::{Cluster, SimConfig, SimRng};

use crate::size;

const SECOND: Duration = Duration::from_secs(1);
/// All steps of a history take less time, so the same nodes run during all retirements.
const RETIRE_AFTER: Duration = Duration::from_secs(90);
const MAX_NEW_NODES: usize = 4;

#[derive(Clone, Copy, Debug)]
enum Step {
    Shutdown(usize),
    Crash(usize),
    Restart(usize),
    /// The first start of a new name.
    Join(usize),
    Partition,
}

struct History {
    cluster: Cluster<GCounter>,
    rng: SimRng,
    has_stores: bool,
    founders: usize,
    /// The site of each node, 0 or 1.
    sites: Vec<usize>,
    /// The members, without those that have departed.
    members: BTreeSet<usize>,
    /// Their number at each site when the partition began.
    at_partition: Option<[usize; 2]>,
    /// The new members of each site that joined before the partition, but while the whole other site was down.
    unknown: [usize; 2],
    shutdowns: usize,
    /// The shutdowns that count as final, because a new node then joined at least half of the cluster.
    replacements: usize,
    steps: Vec<Step>,
}

impl History {
    fn new(seed: u64) -> Self {
        let mut rng = SimRng::seed_from_u64(seed);
        let founders = rng.random_range(2..=9);
        let nodes = founders + rng.random_range(0..=MAX_NEW_NODES);
        let has_stores = rng.random_bool(0.7);
        let mut config = SimConfig::quic(nodes);
        config.names = true;
        config.engine.retire_after = Some(RETIRE_AFTER);
        config.disk = has_stores.then_some((SECOND / 1000, SECOND / 20));
        config.detection = rng.random_range(1..15) * SECOND;
        let mut cluster = Cluster::new(config, seed).unwrap();
        (founders..nodes).for_each(|node| cluster.crash(node));
        cluster.run_for(5 * SECOND);
        let smaller = rng.random_range(founders.div_ceil(4)..=founders / 2);
        let mut sites: Vec<usize> = (0..founders).map(|node| usize::from(node >= smaller)).collect();
        sites.shuffle(&mut rng);
        sites.extend((founders..nodes).map(|_| usize::from(rng.random_bool(0.3))));
        Self {
            cluster,
            rng,
            has_stores,
            founders,
            sites,
            members: (0..founders).collect(),
            at_partition: None,
            unknown: [0; 2],
            shutdowns: 0,
            replacements: 0,
            steps: Vec::new(),
        }
    }

    /// Most nodes stop before the partition and restart behind it, because other orders rarely mislead a node.
    fn plan(&mut self) -> Vec<Step> {
        let rng = &mut self.rng;
        let stop_rates = [rng.random_range(-0.5..0.6), rng.random_range(0.3..1.7)];
        let mut steps = vec![(rng.random_range(30..70), Step::Partition)];
        for node in 0..self.founders {
            if rng.random::<f64>() < stop_rates[self.sites[node]] {
                let stop = if rng.random_bool(0.9) { Step::Shutdown(node) } else { Step::Crash(node) };
                let at = rng.random_range(0..45);
                steps.push((at, stop));
                if rng.random_bool(0.9) {
                    steps.push((at + rng.random_range(20..150), Step::Restart(node)));
                }
            }
        }
        steps.extend(
            (self.founders..self.sites.len()).map(|node| (rng.random_range(0..120), Step::Join(node))),
        );
        steps.sort_by_key(|(at, _)| *at);
        steps.into_iter().map(|(_, step)| step).collect()
    }

    fn perform(&mut self, step: Step) {
        match step {
            Step::Shutdown(node) if self.has_stores => {
                self.cluster.stop(node);
                self.shutdowns += 1;
            }
            Step::Shutdown(node) => {
                self.cluster.depart(node);
                self.cluster.run_for(SECOND / 2);
                self.cluster.stop(node);
                self.members.remove(&node);
            }
            Step::Crash(node) => self.cluster.crash(node),
            Step::Restart(node) => self.cluster.restart(node).unwrap(),
            Step::Join(node) if self.would_outgrow(self.sites[node]) => return,
            Step::Join(node) => self.join(node),
            Step::Partition => {
                let first: Vec<usize> = (0..self.sites.len()).filter(|node| self.sites[*node] == 0).collect();
                self.cluster.partition(&[&first]);
                self.at_partition = Some([0, 1].map(|site| self.members_at(site)));
            }
        }
        self.steps.push(step);
        self.cluster.run_for(self.rng.random_range(0..25) * SECOND / 10);
    }

    fn join(&mut self, node: usize) {
        let reached = match self.at_partition {
            Some(_) => self.running_at(self.sites[node]),
            None => self.cluster.engines().count(),
        };
        if self.replacements < self.shutdowns && 2 * reached >= self.founders {
            self.replacements += 1;
        }
        let site = self.sites[node];
        if self.at_partition.is_none() && self.running_at(1 - site) == 0 {
            self.unknown[site] += 1;
        }
        self.members.insert(node);
        self.cluster.restart(node).unwrap();
        self.cluster.run_for(3 * SECOND);
    }

    /// Returns whether one more name would exceed the documented limit for the growth of a partitioned site.
    fn would_outgrow(&self, site: usize) -> bool {
        let Some(sizes) = self.at_partition else { return false };
        let others = sizes[1 - site] - self.unknown[1 - site];
        self.members_at(site) >= 2 * others
    }

    fn members_at(&self, site: usize) -> usize {
        self.members.iter().filter(|node| self.sites[**node] == site).count()
    }

    fn running_at(&self, site: usize) -> usize {
        self.cluster.engines().filter(|(node, _)| self.sites[*node] == site).count()
    }

    /// Returns for each site the number of running nodes that it retires.
    fn retirements(&mut self) -> [usize; 2] {
        let end = self.cluster.now() + 3 * RETIRE_AFTER;
        let mut retired = [BTreeSet::new(), BTreeSet::new()];
        while let Some(step) = self.cluster.step(end) {
            for (node, event) in step.events {
                let Event::Member(member) = event else { continue };
                let number: usize = member.name["node-".len()..].parse().unwrap();
                if member.state == MemberState::Retired && self.cluster.engine(number).is_some() {
                    retired[self.sites[node]].insert(number);
                }
            }
        }
        retired.map(|nodes| nodes.len())
    }
}

#[test]
fn a_minority_never_retires_a_majority_and_two_sides_never_retire_each_other() {
    let mut failures = Vec::new();
    let mut with_retirement = 0;
    // 90 and 579: a new node joins a minority, and then one of the stopped majority restarts.
    // 474 and 550: two voters lose each other, and each gets a peer.
    // 395: one side would grow to more than twice the members that it cannot reach, which the plan must exclude.
    for seed in [90, 579, 474, 550, 395].into_iter().chain(0..size(40, 600)) {
        let mut history = History::new(seed);
        for step in history.plan() {
            history.perform(step);
        }
        assert!(history.cluster.now() < RETIRE_AFTER);
        let retired = history.retirements();
        let running = [0, 1].map(|site| history.running_at(site));
        let is_outnumbered =
            |site: usize| retired[site] > 0 && retired[site] >= running[site] + history.replacements;
        if is_outnumbered(0) || is_outnumbered(1) || !retired.contains(&0) {
            let History { has_stores, sites, steps, .. } = &history;
            failures.push(format!(
                "seed {seed}: {running:?} retire {retired:?}; stores: {has_stores}, sites {sites:?}, {steps:?}"
            ));
        }
        with_retirement += usize::from(retired != [0, 0]);
    }
    assert!(failures.is_empty(), "{} histories fail:\n{}", failures.len(), failures.join("\n"));
    assert!(with_retirement >= 5, "only {with_retirement} histories retire a running node");
}
