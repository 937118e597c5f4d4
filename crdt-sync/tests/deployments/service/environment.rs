//! The network around the pods: addresses, DNS, and faults that end by themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use crdt_sync::Node;
use tokio::time::Instant;

use super::pod::Secrets;
use super::settings::{Discovery, Settings};
use crate::model::App;
use crate::network::{Network, SERVICE};
use crate::pod::address;

/// A link can be dead on one side only until its idle timeout.
const LINK_RECOVERY: Duration = Duration::from_secs(12);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    Partition,
    PacketLoss,
    DnsOutage,
    /// A node of another cluster has the address of a former pod.
    Stranger,
}

pub(super) struct Environment {
    pub(super) network: Network,
    /// The addresses in the static list, or in the resolver's cache.
    pub(super) listed: BTreeSet<SocketAddr>,
    /// The share of new pods that start on the far side of the current partition.
    pub(super) far_share: f64,
    /// A further listed address, at which no pod runs.
    silent: Option<SocketAddr>,
    settings: Settings,
    /// The current faults, each with its end.
    faults: BTreeMap<Fault, Instant>,
    stranger: Option<Node<App>>,
    resolve_at: Instant,
    /// From this time on, an existing link between connected addresses works.
    stable_at: Instant,
    last_number: u8,
    last_freed: Option<SocketAddr>,
}

impl Environment {
    pub(super) fn new(settings: Settings, network: Network) -> Self {
        network.routes().latency = settings.latency;
        let list = (1..=settings.replicas as u8).map(address);
        Self {
            network,
            listed: if settings.discovery == Discovery::List { list.collect() } else { BTreeSet::new() },
            far_share: 0.0,
            silent: None,
            settings,
            faults: BTreeMap::new(),
            stranger: None,
            resolve_at: Instant::now(),
            stable_at: Instant::now(),
            last_number: 0,
            last_freed: None,
        }
    }

    /// Records a fault whose effect the caller has set up.
    pub(super) fn begin(&mut self, fault: Fault, duration: Duration) {
        self.faults.insert(fault, Instant::now() + duration);
        self.stable_at = Instant::now() + LINK_RECOVERY;
    }

    pub(super) async fn start_stranger(&mut self, address: SocketAddr, duration: Duration) {
        let node = Node::builder().listen(address).identity(Secrets::only(u8::MAX).identity("stranger"));
        self.stranger = Some(node.start().await.unwrap());
        self.begin(Fault::Stranger, duration);
    }

    /// Adds an address without a pod to the DNS records, or removes it. A static list cannot change.
    pub(super) fn list_silent_address(&mut self, is_listed: bool) {
        self.silent = is_listed.then(|| address(u8::MAX));
    }

    /// Makes all faults end at the next tick.
    pub(super) fn repair(&mut self) {
        for end in self.faults.values_mut() {
            *end = Instant::now();
        }
    }

    /// Ends the faults that are due, and returns them.
    pub(super) fn end_faults(&mut self) -> Vec<Fault> {
        let now = Instant::now();
        let ended: Vec<Fault> =
            self.faults.iter().filter(|(_, end)| **end <= now).map(|(fault, _)| *fault).collect();
        self.faults.retain(|_, end| *end > now);
        for fault in &ended {
            match fault {
                Fault::Partition => {
                    self.network.routes().far_side.clear();
                    self.far_share = 0.0;
                }
                Fault::PacketLoss => self.network.routes().loss_percent = 0,
                Fault::DnsOutage => {}
                Fault::Stranger => self.network.simulation.unbind(self.stranger.take().unwrap().local_addr()),
            }
            self.stable_at = now + LINK_RECOVERY;
        }
        ended
    }

    /// Updates the DNS records. Returns whether the result of a lookup has changed.
    pub(super) fn publish(&mut self, mut records: BTreeSet<SocketAddr>) -> bool {
        records.extend(self.silent);
        let Discovery::Dns { cache } = self.settings.discovery else { return false };
        let mut has_changed = false;
        if Instant::now() >= self.resolve_at {
            self.resolve_at = Instant::now() + cache;
            has_changed = self.listed != records;
            self.listed = records;
        }
        let result =
            if self.has(Fault::DnsOutage) { Vec::new() } else { self.listed.iter().copied().collect() };
        self.network.simulation.set_addresses(SERVICE, result);
        has_changed
    }

    pub(super) fn free(&mut self, address: SocketAddr) {
        self.last_freed = Some(address);
    }

    /// Returns an address for a new pod.
    pub(super) fn allocate(&mut self, mut used: BTreeSet<SocketAddr>) -> SocketAddr {
        used.extend(self.stranger.as_ref().map(Node::local_addr));
        if self.settings.discovery == Discovery::List {
            return *self.listed.difference(&used).next().unwrap();
        }
        if self.settings.reuses_addresses
            && let Some(freed) = self.last_freed.take()
            && !used.contains(&freed)
        {
            return freed;
        }
        loop {
            self.last_number = self.last_number % 250 + 1;
            if !used.contains(&address(self.last_number)) {
                return address(self.last_number);
            }
        }
    }

    /// Returns the configured peers of each pod.
    pub(super) fn peers(&self) -> Vec<String> {
        match self.settings.discovery {
            Discovery::Dns { .. } => vec![SERVICE.to_owned()],
            Discovery::List => self.listed.iter().map(ToString::to_string).collect(),
        }
    }

    pub(super) fn has(&self, fault: Fault) -> bool {
        self.faults.contains_key(&fault)
    }

    pub(super) fn connects(&self, from: SocketAddr, to: SocketAddr) -> bool {
        self.network.routes().connects(from, to)
    }

    /// Returns whether the links between connected addresses have worked since this time.
    pub(super) fn is_stable_since(&self, time: Instant) -> bool {
        self.stable_at <= time && !self.has(Fault::PacketLoss)
    }
}
