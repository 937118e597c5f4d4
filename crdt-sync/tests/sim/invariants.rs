//! Safety invariants that are checked after each simulated step. A check of final values needs a rare race to notice a violation.
//!
//! The checks read the disks themselves, and trust no engine's report of what is durable.

use std::time::Duration;

use crdt_core::clock::CausalContext;
use crdt_core::codec::Wire;
use crdt_core::{BoundedCounter, Delta, Doc, Dot};
use crdt_sync::proto::{Config, Engine, Event, Now};
use crdt_sync::sim::{Cluster, Step};

pub(super) trait Invariant<T: Wire> {
    /// Panics if the step has violated the invariant.
    fn check(&mut self, cluster: &Cluster<T>, step: &Step);

    /// Runs the cluster, with a check after each step.
    fn run_for(&mut self, cluster: &mut Cluster<T>, duration: Duration) {
        let end = cluster.now() + duration;
        while let Some(step) = cluster.step(end) {
            self.check(cluster, &step);
        }
    }

    /// Runs the cluster until it has converged, with a check after each step.
    fn converge(&mut self, cluster: &mut Cluster<T>, limit: Duration) {
        let end = cluster.now() + limit;
        while !cluster.is_converged() {
            assert!(cluster.now() < end, "the nodes still differ after {limit:?}");
            self.run_for(cluster, Duration::from_millis(20));
        }
    }
}

/// Returns the state in which a node would restart after a crash.
fn recovered<T: Wire>(cluster: &Cluster<T>, node: usize) -> Engine<T> {
    let content = cluster.disk(node).expect("nodes have disks").content();
    let now = Now { mono: Duration::ZERO, wall_ms: 0 };
    Engine::recover(Config::new("simulated"), [0; 32], now, &content).expect("the disk is intact")
}

/// Returns the updates that running nodes have written in a step.
fn local_updates<T: Wire>(cluster: &Cluster<T>, step: &Step) -> Vec<(usize, Dot, Delta<T>)> {
    let local_update = |(node, event): &(usize, Event)| match *event {
        Event::Applied { update, from: None } => {
            Some((*node, update, cluster.engine(*node)?.delta_of(update).expect("the log has a new update")))
        }
        _ => None,
    };
    step.events.iter().filter_map(local_update).collect()
}

/// When a node collects a tombstone, every member has stored it, and that node has every concurrent write (I35).
///
/// Each write of the application must add an entry, as in an `LwwMap`. An update without one is then a collection.
pub(super) struct StableTombstones {
    /// The dots that each disk had before an operator replaced it with a backup.
    once_stored: Vec<CausalContext>,
    /// Each write, with the dots that its node had ever seen by then.
    writes: Vec<(Dot, CausalContext)>,
    pub(super) collections: u64,
}

impl StableTombstones {
    pub(super) fn new(nodes: usize) -> Self {
        Self { once_stored: vec![CausalContext::default(); nodes], writes: Vec::new(), collections: 0 }
    }

    pub(super) fn record_write(&mut self, node: usize, update: Dot, seen: &CausalContext) {
        let mut past = seen.clone();
        past.union_with(&self.once_stored[node]);
        self.writes.push((update, past));
    }

    pub(super) fn before_restore<T: Wire>(&mut self, cluster: &Cluster<T>, node: usize) {
        self.once_stored[node].union_with(&recovered(cluster, node).doc().context());
    }
}

impl<T: Wire> Invariant<T> for StableTombstones {
    fn check(&mut self, cluster: &Cluster<T>, step: &Step) {
        for (collector, _, delta) in local_updates(cluster, step) {
            if !delta.entries().is_empty() {
                continue;
            }
            self.collections += 1;
            for (update, _) in self.writes.iter().filter(|(_, past)| !past.is_superset(delta.dead())) {
                let holders = cluster.engines().filter(|(_, engine)| engine.vector().contains(*update));
                let holders: Vec<usize> = holders.map(|(node, _)| node).collect();
                // A crash can have lost the write everywhere.
                assert!(
                    holders.is_empty() || holders.contains(&collector),
                    "broken: I35: node {collector} collects tombstones without a concurrent write: {update:?}"
                );
            }
            for (member, once_stored) in self.once_stored.iter().enumerate() {
                let stored = recovered(cluster, member).doc().context();
                let lacking = delta.dead().difference(&stored).difference(once_stored);
                assert!(
                    lacking.is_empty(),
                    "broken: I35: node {collector} collects tombstones that node {member} has not stored: {lacking:?}"
                );
            }
        }
    }
}

/// An update that spends or moves escrow rights is durable at its sender before another node has it.
#[derive(Default)]
pub(super) struct DurableTransfers {
    /// The updates that no other node has yet, with their senders.
    unsent: Vec<(usize, Dot)>,
    pub(super) transfers: u64,
}

impl DurableTransfers {
    pub(super) fn record_sale(&mut self, node: usize, update: Dot) {
        self.unsent.push((node, update));
    }
}

impl Invariant<BoundedCounter> for DurableTransfers {
    fn check(&mut self, cluster: &Cluster<BoundedCounter>, step: &Step) {
        for (node, update, delta) in local_updates(cluster, step) {
            if is_transfer(delta) {
                self.transfers += 1;
                self.unsent.push((node, update));
            }
        }
        self.unsent.retain(|&(sender, update)| {
            let is_sent =
                cluster.engines().any(|(node, engine)| node != sender && engine.vector().contains(update));
            assert!(
                !is_sent || recovered(cluster, sender).vector().contains(update),
                "broken: escrow: node {sender} has sent rights before it stored them: {update:?}"
            );
            !is_sent
        });
    }
}

/// By itself, a transfer gives rights to a replica, and adds nothing to the value.
fn is_transfer(delta: Delta<BoundedCounter>) -> bool {
    let mut alone = Doc::<BoundedCounter>::new();
    alone.merge(delta);
    alone.value() == 0 && !alone.holders().is_empty()
}
