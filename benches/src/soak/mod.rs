//! Ages a cluster that runs five recipes of `crdt-examples`, in virtual time.
//!
//! It includes the source files of those examples, and calls their edit and read functions on one document. The pods are
//! engines without stores, on a network without latency or loss.
//!
//! Each day has a rolling deployment, with new or stable [`PodNames`]. One minute of traffic follows, in which all pods write
//! concurrently. The clock skips the rest of the day. After each round of writes, and after garbage collection, each pod must
//! show the values of an independent model.

mod app;
mod mesh;
mod model;

use std::any::Any;
use std::net::{Ipv6Addr, SocketAddr};
use std::time::Duration;

use crdt_sync::proto::Config;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use self::app::{AppEntry, Traffic, rate_limit, registry};
use self::mesh::Mesh;
use self::model::Model;
use crate::Failure;

const DAY: Duration = Duration::from_secs(24 * 3600);
/// The clients of the rate limit on a normal day.
const CLIENTS: usize = 20;

/// How a deployment replaces a pod. The address always changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodNames {
    /// A pod with a new name joins and writes, and then the old one shuts down, as in a Deployment.
    New,
    /// The old pod shuts down, and then one with its name joins, as in a StatefulSet.
    Stable,
}

/// The parameters of a soak run.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// The number of pods between two deployments. A retirement needs at least 3.
    pub pods: usize,
    /// The kind of deployment.
    pub names: PodNames,
    /// The number of days between two crashes.
    pub crash_every: u32,
    /// The day with ten times the clients and their requests.
    pub burst_day: u32,
    /// The value of [`Config::reuse_replica_ids`].
    pub reuse_replica_ids: bool,
    /// Determines the requests, the replica ids and the pods that crash.
    pub seed: u64,
}

/// The costs of one day.
#[derive(Debug)]
pub struct Day {
    /// The entries of a counter that each pod increments, and that is never reset.
    pub counter_entries: usize,
    /// The entries of the document, including tombstones.
    pub entries: usize,
    /// The same, before the counters of the rate limit have expired.
    pub peak_entries: usize,
    /// The mean bytes on all links from the start of a pod until it has the data.
    pub join_bytes: usize,
    /// The last engine that the deployment has stopped. Drop it to measure the heap of a pod at the end of its life.
    pub stopped_pod: Box<dyn Any>,
}

/// A cluster and its model.
pub struct Soak {
    plan: Plan,
    mesh: Mesh,
    model: Model,
    rng: ChaCha8Rng,
    day: u32,
    pods_started: u64,
}

impl Soak {
    /// Starts the first pods.
    ///
    /// # Errors
    /// If the plan has fewer than three pods, or as [`next_day`](Self::next_day).
    pub fn new(plan: Plan) -> Result<Self, Failure> {
        if plan.pods < 3 {
            return Err("the retirement of a crashed pod needs at least 3 pods".into());
        }
        let rng = ChaCha8Rng::seed_from_u64(plan.seed);
        let mut soak =
            Self { plan, mesh: Mesh::default(), model: Model::default(), rng, day: 0, pods_started: 0 };
        for _ in 0..plan.pods {
            soak.start_pod(None)?;
        }
        Ok(soak)
    }

    /// Runs one day, and returns its costs.
    ///
    /// # Errors
    /// If a pod differs from the model, rejects a frame or an update, or does not finish its join or shutdown.
    pub fn next_day(&mut self) -> Result<Day, Failure> {
        self.day += 1;
        let mut join_bytes = 0;
        let mut stopped_pod = None;
        for old in self.mesh.numbers() {
            if self.plan.names == PodNames::New {
                join_bytes += self.start_pod(None)?;
            }
            let stopped = stopped_pod.insert(self.mesh.shut_down(old)?);
            self.model.routes.remove(&address(old));
            if self.plan.names == PodNames::Stable {
                join_bytes += self.start_pod(Some(stopped.config().name.clone()))?;
            }
        }
        if self.day.is_multiple_of(self.plan.crash_every) {
            self.crash()?;
        }
        let clients = if self.day == self.plan.burst_day { 10 * CLIENTS } else { CLIENTS };
        self.serve(&self.mesh.numbers(), clients)?;
        let peak_entries = self.mesh.pods[&self.pods_started].doc().live_len();
        self.prune_registry()?;
        self.skip_to_next_day()?;

        let state = self.mesh.pods[&self.pods_started].doc().to_delta();
        let views = state.entries().iter().filter(|(_, entry)| matches!(entry, AppEntry::Views(_)));
        Ok(Day {
            counter_entries: views.count(),
            entries: state.entries().len(),
            peak_entries,
            join_bytes: join_bytes / self.plan.pods,
            stopped_pod: Box::new(stopped_pod),
        })
    }

    /// Starts a pod, which registers and serves requests as soon as it has the data. Returns the bytes of its join.
    fn start_pod(&mut self, name: Option<String>) -> Result<usize, Failure> {
        self.pods_started += 1;
        let mut config = Config::new("soak");
        config.name =
            name.unwrap_or_else(|| format!("web-{:05}-{:08x}", self.pods_started, self.rng.random::<u32>()));
        config.evict_after = Some(rate_limit::EVICT_AFTER);
        config.reuse_replica_ids = self.plan.reuse_replica_ids;
        let instance = (config.name.clone(), address(self.pods_started));
        let before = self.mesh.bytes;
        self.mesh.join(self.pods_started, config, self.rng.random())?;
        let join_bytes = self.mesh.bytes - before;

        self.mesh.update(self.pods_started, |app| registry::register(&app.registry, "web", &instance))?;
        self.model.routes.insert(instance.1);
        self.serve(&[self.pods_started], 0)?;
        Ok(join_bytes)
    }

    /// Kills a pod that has an unsent write, replaces it, and waits for `evict_after`.
    fn crash(&mut self) -> Result<(), Failure> {
        // An engine treats a clock step of more than five seconds as a process pause, which does not count.
        const STEP: Duration = Duration::from_secs(5);
        let victim = self.mesh.numbers()[self.rng.random_range(0..self.plan.pods)];
        // Only the QUIC driver reports a graceful close, so engines need 70 seconds to mark the last deployment's pods
        // unreachable.
        self.idle(16, STEP)?;
        self.mesh.update(victim, |app| app.views.add(1))?;
        let name = self.mesh.kill(victim).config().name.clone();
        self.model.routes.remove(&address(victim));
        self.start_pod((self.plan.names == PodNames::Stable).then_some(name))?;
        self.idle(6, STEP)?;
        self.check()?;
        self.idle(rate_limit::EVICT_AFTER.as_secs() / STEP.as_secs(), STEP)
    }

    /// Lets these pods write concurrently.
    fn serve(&mut self, pods: &[u64], clients: usize) -> Result<(), Failure> {
        let minute = self.minute();
        let mut round = Vec::new();
        for pod in pods {
            let traffic = Traffic::random(&mut self.rng, minute, clients);
            self.mesh.update(*pod, |app| traffic.serve(&app))?;
            round.push((self.mesh.now.wall_ms, traffic));
        }
        self.model.apply(&round);
        // All pods have the same fingerprint afterwards, so checking one is enough.
        self.mesh.converge()?;
        self.model.check_values(self.mesh.pods[&self.pods_started].doc(), self.mesh.now.wall_ms)
    }

    /// Removes the instances of former members.
    fn prune_registry(&mut self) -> Result<(), Failure> {
        let pod = &self.mesh.pods[&self.pods_started];
        let mut members = vec![pod.config().name.clone()];
        members.extend(pod.members().into_iter().map(|member| member.name));
        self.mesh.update(self.pods_started, |app| {
            registry::retain_pods(&app.registry, |pod| members.iter().any(|member| member == pod));
        })
    }

    /// Skips to the next day, and leaves time for a stability round.
    fn skip_to_next_day(&mut self) -> Result<(), Failure> {
        self.idle(2, Duration::from_secs(1))?;
        self.idle(2, (DAY * self.day - self.mesh.now.mono) / 2)?;
        self.idle(6, Duration::from_millis(500))?;
        self.check()
    }

    fn idle(&mut self, steps: u64, step: Duration) -> Result<(), Failure> {
        (0..steps).try_for_each(|_| self.mesh.tick(step))
    }

    fn check(&self) -> Result<(), Failure> {
        for pod in self.mesh.pods.values() {
            self.model.check_values(pod.doc(), self.mesh.now.wall_ms)?;
            self.model.check_routes(pod)?;
        }
        Ok(())
    }

    fn minute(&self) -> u64 {
        self.mesh.now.wall_ms / 60_000
    }
}

/// Returns the address that a pod registers. It is in the range for documentation, and only serves as data.
fn address(pod: u64) -> SocketAddr {
    (Ipv6Addr::from(0x2001_0db8 << 96 | u128::from(pod)), 80).into()
}
