//! The oracle for data: tracks which writes may be lost, and which may arrive after an eviction.

use std::collections::{BTreeMap, BTreeSet};

use crdt_sync::Node;
use crdt_sync::sim::SimRng;
use tokio::time::Instant;

use super::pod::Pod;
use super::settings::{Program, Settings};
use crate::disk::Disk;
use crate::model::{App, Edit, Model, WriteIds, journal};
use crate::pod::EVICT_AFTER;

pub(super) struct Ledger {
    pub(super) model: Model,
    /// A write that every established member has. `None` while the cluster is new, or has legitimately split into two.
    pub(super) origin: Option<usize>,
    /// The stores that have the only copy of a write after a successful shutdown. The operator must start them again.
    pub(super) kept_disks: BTreeMap<String, (Disk, WriteIds)>,
    /// The former processes for which the cluster may still wait.
    pub(super) awaited_members: BTreeSet<String>,
    /// The pods that have departed since the last convergence. A later failure can erase all knowledge of that.
    pub(super) recent_departures: BTreeSet<String>,
    program: Program,
    written_at: Vec<Instant>,
    /// The writes below this id have reached all pods, or none.
    replicated: usize,
    /// When all pods were last known to be in contact.
    connected_at: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exit {
    Crash,
    /// `shutdown` has returned `false`.
    Undelivered,
    /// `shutdown` has returned `true`. For a pod with a store, that can mean only that the store has the data.
    Delivered,
    /// `shutdown` has returned `true`, and a peer that stays was in reach.
    DeliveredToHealthyPeer,
}

impl Ledger {
    pub(super) fn new(settings: Settings) -> Self {
        Self {
            model: Model::default(),
            origin: None,
            kept_disks: BTreeMap::new(),
            awaited_members: BTreeSet::new(),
            recent_departures: BTreeSet::new(),
            program: settings.program,
            written_at: Vec::new(),
            replicated: 0,
            connected_at: Instant::now(),
        }
    }

    /// Makes a write, and returns its id.
    pub(super) fn write(&mut self, node: &Node<App>, edit: Edit, rng: &mut SimRng) -> usize {
        self.model.write(node, edit, rng);
        self.written_at.push(Instant::now());
        self.written_at.len() - 1
    }

    /// Records the one write that the stores of an earlier release have.
    pub(super) fn inherit_origin(&mut self) {
        self.model.inherit(Edit::Hit(0));
        self.written_at.push(Instant::now());
        self.origin = Some(0);
    }

    /// Decides the fate of the writes that only this pod had.
    pub(super) fn record_exit(&mut self, pod: &mut Pod, exit: Exit, others: &mut BTreeMap<String, Pod>) {
        let held = pod.writes();
        let elsewhere: WriteIds = others.values().filter_map(Pod::node).flat_map(journal).collect();
        let only_here = &held - &elsewhere;
        match (exit, &pod.disk) {
            (Exit::Crash | Exit::Undelivered, _) => self.model.may_be_lost.extend(&only_here),
            (Exit::Delivered, Some(disk)) if !only_here.is_empty() => {
                self.kept_disks.insert(pod.name.clone(), (disk.clone(), held.clone()));
            }
            _ => {}
        }
        if exit != Exit::Crash {
            for joining in others.values_mut().filter(|other| other.is_running() && other.node().is_none()) {
                if joining.may_have_met(&pod.name) {
                    joining.may_hold.extend(&only_here);
                }
            }
        }
        if exit == Exit::DeliveredToHealthyPeer && pod.disk.is_none() {
            self.awaited_members.remove(&pod.name);
            self.recent_departures.insert(pod.name.clone());
        } else {
            self.awaited_members.insert(pod.name.clone());
        }
        if exit != Exit::DeliveredToHealthyPeer {
            self.awaited_members.append(&mut self.recent_departures);
        }
        pod.may_hold = if pod.disk.is_some() { held } else { WriteIds::new() };
    }

    /// Marks the writes that are still on their way when an eviction becomes possible.
    pub(super) fn track_replication(&mut self, pods: &BTreeMap<String, Pod>) {
        if self.program != (Program::Node { evicts: true }) {
            return;
        }
        let underway = self.replicated..self.written_at.len();
        if self.connected_at.elapsed() > EVICT_AFTER {
            self.model.late.extend(underway.clone());
        }
        if !self.kept_disks.is_empty() || !pods.values().all(Pod::is_available) {
            return;
        }
        let journals: Vec<WriteIds> = pods.values().map(Pod::writes).collect();
        for id in underway {
            let holders = journals.iter().filter(|journal| journal.contains(&id)).count();
            if holders == journals.len() {
                self.connected_at = self.written_at[id];
            } else if holders > 0 {
                return;
            }
            self.replicated = id + 1;
        }
    }
}
