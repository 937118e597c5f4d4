//! The simulated network of one history, and its faults.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::sync::{Arc, Once};
use std::time::Duration;

use crdt_sync::Simulation;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// The DNS name that lists the pods.
pub(crate) const SERVICE: &str = "pods.test:4433";
/// A slow downlink has 160 kbit/s.
const TIME_PER_BYTE: Duration = Duration::from_micros(50);
const MAX_QUEUE: Duration = Duration::from_millis(300);

thread_local! {
    static HAS_PANICKED: Cell<bool> = const { Cell::new(false) };
}

pub(crate) struct Network {
    pub(crate) simulation: Simulation,
    routes: Arc<Mutex<Routes>>,
}

#[derive(Default)]
pub(crate) struct Routes {
    pub(crate) latency: Duration,
    /// One side of a partition.
    pub(crate) far_side: BTreeSet<SocketAddr>,
    /// Further pairs of a sender and a receiver whose packets are lost.
    pub(crate) blocked: BTreeSet<(SocketAddr, SocketAddr)>,
    /// The slow downlinks, each with the time at which its queue is empty.
    pub(crate) slow: BTreeMap<SocketAddr, Instant>,
    /// The share of all other packets that is lost.
    pub(crate) loss_percent: u64,
    trace: DefaultHasher,
}

/// Runs a history. Returns a hash of the time, the addresses and the length of each packet.
pub(crate) fn simulate(seed: u64, history: impl AsyncFnOnce(Network)) -> u64 {
    record_panics();
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    #[cfg(tokio_unstable)]
    runtime.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    runtime.enable_time().start_paused(true).build().unwrap().block_on(async {
        let simulation = Simulation::install(seed);
        let routes = Arc::new(Mutex::new(Routes { latency: Duration::from_millis(20), ..Routes::default() }));
        let shared = routes.clone();
        let started = Instant::now();
        simulation.route(move |from, to, bytes| {
            let mut routes = shared.lock();
            (started.elapsed(), from, to, bytes).hash(&mut routes.trace);
            routes.latency_of(from, to, bytes)
        });
        history(Network { simulation, routes: routes.clone() }).await;
        assert!(!HAS_PANICKED.get(), "a task has panicked");
        routes.lock().trace.finish()
    })
}

/// The runtime catches the panic of a task, so a history could pass without this hook.
fn record_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let report = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            HAS_PANICKED.set(true);
            report(info);
        }));
    });
}

impl Network {
    pub(crate) fn routes(&self) -> MutexGuard<'_, Routes> {
        self.routes.lock()
    }
}

impl Routes {
    pub(crate) fn connects(&self, from: SocketAddr, to: SocketAddr) -> bool {
        self.far_side.contains(&from) == self.far_side.contains(&to) && !self.blocked.contains(&(from, to))
    }

    fn latency_of(&mut self, from: SocketAddr, to: SocketAddr, bytes: usize) -> Option<Duration> {
        // The hash of the packets so far serves as a random number.
        if !self.connects(from, to) || self.trace.finish() % 100 < self.loss_percent {
            return None;
        }
        let Some(free_at) = self.slow.get_mut(&to) else { return Some(self.latency) };
        let now = Instant::now();
        if *free_at > now + MAX_QUEUE {
            return None;
        }
        *free_at = now.max(*free_at) + TIME_PER_BYTE * bytes as u32;
        Some(*free_at - now + self.latency)
    }
}
