//! Advances the time of a history. Each tick runs the controller, the pods, the clients and the monitoring.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use crdt_sync::Node;
use crdt_sync::sim::SimRng;
use rand::RngExt;
use rand::seq::IteratorRandom;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::controller::Desired;
use super::environment::Environment;
use super::ledger::Ledger;
use super::pod::{Phase, Pod};
use super::recorder::Recorder;
use super::rules::Alerts;
use super::settings::Settings;
use super::warnings::Warnings;
use crate::model::{App, Edit};
use crate::network::Network;
#[cfg(not(feature = "host"))]
use crate::stand_in::AsHost;

/// The longest tick. A pod that becomes ready or exits ends the tick at once.
const TICK: Duration = Duration::from_millis(200);
const SCRAPE_INTERVAL: Duration = Duration::from_secs(15);
/// The time limit for each wait. It exceeds the longest `for` of the alerts on members.
const LIMIT: Duration = Duration::from_secs(15 * 60);

pub(super) struct Cluster {
    pub(super) settings: Settings,
    pub(super) environment: Environment,
    pub(super) desired: Desired,
    pub(super) pods: BTreeMap<String, Pod>,
    pub(super) ledger: Ledger,
    pub(super) alerts: Alerts,
    pub(super) warnings: Warnings,
    pub(super) rng: SimRng,
    /// Whether the cluster has no fault and has recovered from all earlier ones, so that each change must go smoothly.
    pub(super) is_calm: bool,
    /// The time of the next write of a client, unless the clients pause.
    pub(super) write_at: Option<Instant>,
    pub(super) tick_ended: Arc<Notify>,
    scrape_at: Instant,
    started_at: Instant,
    changed_at: Instant,
    steps: Vec<String>,
}

impl Cluster {
    pub(super) fn new(settings: Settings, network: Network, recorder: Recorder, rng: SimRng) -> Self {
        let now = Instant::now();
        Self {
            settings,
            environment: Environment::new(settings, network),
            desired: Desired::new(),
            pods: BTreeMap::new(),
            ledger: Ledger::new(settings),
            alerts: Alerts::new(recorder),
            warnings: Warnings::capture(),
            rng,
            is_calm: false,
            write_at: None,
            tick_ended: Arc::default(),
            scrape_at: now,
            started_at: now,
            changed_at: now,
            steps: vec![format!("{settings:?}")],
        }
    }

    /// Records a change of the pods or the network.
    pub(super) fn log(&mut self, change: impl Display) {
        self.check_warnings();
        self.warnings.forget_causes();
        self.changed_at = Instant::now();
        self.note(change);
    }

    pub(super) async fn write(&mut self, name: &str, edit: Edit) {
        // Each write gets a timestamp of its own.
        sleep(Duration::from_millis(1)).await;
        let id = self.ledger.write(self.pods[name].node().unwrap(), edit, &mut self.rng);
        self.note(format!("{name} writes {id}: {edit:?}"));
    }

    pub(super) async fn run(&mut self, duration: Duration) {
        self.hold(duration, |_| {}).await;
    }

    /// Runs for this time, and makes a check after each tick.
    pub(super) async fn hold(&mut self, duration: Duration, check: impl Fn(&Self)) {
        let end = Instant::now() + duration;
        while Instant::now() < end {
            self.tick(TICK.min(end - Instant::now())).await;
            check(self);
        }
    }

    pub(super) async fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let end = Instant::now() + LIMIT;
        while !holds(self) {
            assert!(Instant::now() < end, "waited in vain until {what}");
            self.tick(TICK).await;
        }
    }

    /// Waits for a condition that is expensive to check.
    pub(super) async fn until_all(&mut self, what: &str, holds: impl Fn(&Node<App>) -> bool) {
        let started_at = Instant::now();
        while !self.nodes().all(&holds) {
            assert!(started_at.elapsed() < LIMIT, "waited in vain until {what}");
            self.run(TICK + started_at.elapsed() / 10).await;
        }
    }

    pub(super) fn check_values(&mut self) {
        self.ledger.track_replication(&self.pods);
        if let Some(node) = self.pods.values().filter_map(Pod::node).choose(&mut self.rng) {
            self.ledger.model.check_values(node);
        }
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &Node<App>> {
        self.pods.values().filter_map(Pod::node)
    }

    async fn tick(&mut self, limit: Duration) {
        for fault in self.environment.end_faults() {
            self.log(format!("end of {fault:?}"));
        }
        self.reconcile();
        self.start_due_pods();
        let _ = timeout(limit, self.tick_ended.notified()).await;
        self.advance_pods().await;
        if self.write_at.is_some_and(|time| time <= Instant::now()) {
            self.write_as_client().await;
        }
        if self.scrape_at <= Instant::now() {
            self.scrape_at += SCRAPE_INTERVAL;
            let running = self.pods.values().filter(|pod| pod.is_running());
            self.alerts.scrape(&running.map(|pod| pod.name.as_str()).collect::<Vec<_>>());
        }
        self.check_warnings();
    }

    async fn write_as_client(&mut self) {
        // Most writes follow a change closely, because they can race with it there.
        let interval = Duration::from_secs(1) + self.changed_at.elapsed() / 2;
        self.write_at = Some(Instant::now() + interval.mul_f64(self.rng.random()));
        let Some(pod) = self.pods.values().filter(|pod| pod.node().is_some()).choose(&mut self.rng) else {
            return;
        };
        // Garbage collection cannot wait for a pod that has never joined, so such a pod only counts.
        let has_joined = self.ledger.origin.is_some_and(|origin| pod.writes().contains(&origin));
        let edit = if has_joined { Edit::random(&mut self.rng, self.settings.keys) } else { Edit::Hit(0) };
        self.write(&pod.name.clone(), edit).await;
        if self.rng.random_ratio(1, 8) {
            self.check_values();
        }
    }

    fn check_warnings(&mut self) {
        for warning in self.warnings.take_new() {
            self.note(&warning);
            self.warnings.check(warning);
        }
    }

    fn note(&mut self, line: impl Display) {
        self.steps.push(format!("{:8.3} {line}", self.started_at.elapsed().as_secs_f64()));
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        println!("{}\nalerts: {:?}", self.steps.join("\n"), self.alerts.pending());
        for (name, pod) in &self.pods {
            let host = match &pod.phase {
                Phase::Joining(join) => join.host.get().cloned(),
                _ => pod.node().map(Node::host),
            };
            let Some(host) = host else { continue };
            let status = host.status();
            let links: Vec<_> = status.links.iter().map(|link| &link.name).collect();
            let members: Vec<_> = status.members.iter().map(|member| (&member.name, member.state)).collect();
            let blockers = status.engine.blockers;
            println!(
                "{name}: links {links:?}, members {members:?}, blockers {blockers:?}, {}",
                host.readiness()
            );
        }
    }
}
