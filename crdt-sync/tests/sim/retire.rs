//! Rights of bounded counters when members are retired, in random histories.
//!
//! No unit is sold twice in the data of the cluster, even if an operator is wrong and the retired member still runs.
//! In the end, the remaining members can sell all units that are left.

use std::collections::BTreeSet;
use std::time::Duration;

use crdt_core::{BoundedCounter, Dot};
use crdt_sync::proto::GoneForGood;
use crdt_sync::sim::rand::{RngExt, SeedableRng};
use crdt_sync::sim::{Cluster, SimConfig, SimRng};

use super::invariants::{DurableTransfers, Invariant};
use crate::size;

const SECOND: Duration = Duration::from_secs(1);

struct History {
    cluster: Cluster<BoundedCounter>,
    /// Additions and sales with their updates.
    added: Vec<(u64, Dot)>,
    sold: Vec<(u64, Dot)>,
    retired: BTreeSet<usize>,
    invariant: DurableTransfers,
    rng: SimRng,
}

impl History {
    fn new(seed: u64) -> Self {
        let mut config = SimConfig::quic(4);
        config.names = true;
        config.disk = Some((Duration::from_millis(1), Duration::from_millis(200)));
        let cluster = Cluster::new(config, seed).expect("the configuration is valid");
        let rng = SimRng::seed_from_u64(seed);
        let invariant = DurableTransfers::default();
        Self { cluster, added: Vec::new(), sold: Vec::new(), retired: BTreeSet::new(), invariant, rng }
    }

    fn run_for(&mut self, duration: Duration) {
        self.invariant.run_for(&mut self.cluster, duration);
    }

    fn add(&mut self, node: usize, amount: u64) {
        if let Ok(written) = self.cluster.write(node, |stock| stock.add(amount)) {
            self.added.extend(written.update.map(|update| (amount, update)));
        }
    }

    fn sell(&mut self, node: usize) {
        let held = self.rights(node);
        let amount = if held > 0 { self.rng.random_range(1..=held) } else { 1 };
        if let Ok(written) = self.cluster.write(node, |stock| stock.sub(amount))
            && written.value.is_ok()
            && let Some(update) = written.update
        {
            self.sold.push((amount, update));
            self.invariant.record_sale(node, update);
        }
    }

    /// Returns the rights of a node's current incarnation.
    fn rights(&self, node: usize) -> u64 {
        let Some(engine) = self.cluster.engine(node) else { return 0 };
        let held = engine.status().replica.map_or(0, |id| engine.doc().rights(id));
        u64::try_from(held).expect("few units")
    }

    /// Retires a member on a random node. Two nodes may do it at the same time. The member may still run.
    fn retire(&mut self, member: usize) {
        if self.retired.len() == 2 && !self.retired.contains(&member) {
            return;
        }
        let is_wrong = self.rng.random_bool(0.3);
        if !is_wrong {
            self.cluster.crash(member);
            self.run_for(3 * SECOND);
        }
        for _ in 0..self.rng.random_range(1..3) {
            let successor = self.rng.random_range(0..4);
            if successor != member
                && !self.retired.contains(&successor)
                && self.cluster.retire(successor, member, GoneForGood)
            {
                self.retired.insert(member);
            }
        }
    }

    fn play(&mut self) {
        self.run_for(2 * SECOND);
        self.add(0, 20);
        for _ in 0..70 {
            let node = self.rng.random_range(0..4);
            match self.rng.random_range(0..100) {
                0..40 => self.sell(node),
                40..45 => self.add(node, 5),
                45..53 => self.cluster.partition(&[&[node, (node + 1) % 4]]),
                53..60 => self.cluster.partition(&[&[node]]),
                60..68 => self.cluster.heal(),
                68..74 => self.cluster.crash(node),
                // A retired member returns with its store, too.
                74..86 => self.cluster.restart(node).expect("its own disk"),
                86..90 => self.retire(node),
                _ => self.run_for(15 * SECOND),
            }
            let pause = Duration::from_millis(self.rng.random_range(0..800));
            self.run_for(pause);
        }
        self.cluster.heal();
        for node in 0..4 {
            match self.retired.contains(&node) {
                true => self.cluster.crash(node),
                false => self.cluster.restart(node).expect("its own disk"),
            }
        }
        self.invariant.converge(&mut self.cluster, 60 * SECOND);
    }

    /// Checks that the sales in the data of the cluster do not exceed the additions. Returns the counter's value.
    fn check(&self, seed: u64) -> u64 {
        let (_, engine) = self.cluster.engines().next().expect("two nodes are never retired");
        let sum = |all: &[(u64, Dot)]| -> u64 {
            all.iter().filter(|(_, update)| engine.vector().contains(*update)).map(|(amount, _)| amount).sum()
        };
        let (added, sold) = (sum(&self.added), sum(&self.sold));
        assert!(sold <= added, "seed {seed}: {sold} of {added} sold");
        assert_eq!(engine.doc().value(), u128::from(added - sold), "seed {seed}");
        added - sold
    }
}

#[test]
fn no_unit_is_sold_twice_or_stranded_when_members_are_retired() {
    let (mut retired, mut left, mut transfers) = (0, 0, 0);
    let seeds: u64 = size(25, 100);
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut history = History::new(seed);
        history.play();
        history.check(seed);
        // All remaining members are reachable, so a stability round can complete.
        history.run_for(60 * SECOND);
        let stock = history.check(seed);
        let held: u64 = (0..4).map(|node| history.rights(node)).sum();
        assert_eq!(held, stock, "seed {seed}: {:?} retired", history.retired);
        retired += history.retired.len();
        left += stock;
        transfers += history.invariant.transfers;
    }
    assert!(transfers > 3 * seeds, "only {transfers} transfers were checked");
    assert!(retired as u64 > seeds / 2 && left > 3 * seeds, "{retired} members retired, {left} units left");
}
