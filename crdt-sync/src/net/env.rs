//! The only source of time, randomness, DNS results and blocking threads for a node.
#![expect(clippy::disallowed_methods, reason = "the driver gives the protocol its time and its seed")]

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rand::Rng;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, dispatcher};

#[cfg(feature = "sim")]
use super::simulation::Simulation;

/// A boxed future that is compiled in this crate.
///
/// Rust generates the body of an `async fn` in the crate that awaits it, with every task that it spawns. A plain
/// function with `#[inline(never)]` that returns this type is compiled once, and not again in each program.
pub(crate) type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Monotonic time.
pub(crate) fn instant() -> Instant {
    Instant::now()
}

/// Returns the time until the next whole second since `start`. Periodic tasks sleep until then, and so share one wake-up.
pub(crate) fn until_tick(start: Instant) -> Duration {
    Duration::from_secs(1) - Duration::from_nanos(start.elapsed().subsec_nanos().into())
}

/// Returns the time of the system clock.
pub(super) fn wall() -> SystemTime {
    #[cfg(feature = "sim")]
    if let Some(simulation) = Simulation::current() {
        return simulation.wall();
    }
    SystemTime::now()
}

/// Milliseconds since the Unix epoch.
pub(crate) fn wall_ms() -> u64 {
    unix_ms(wall())
}

/// Like [`wall_ms`], for the documents of one node. A simulation can give each node its own clock.
#[cfg_attr(not(feature = "sim"), expect(unused_variables, reason = "real nodes share the system clock"))]
pub(crate) fn wall_ms_of(node: &str) -> u64 {
    #[cfg(feature = "sim")]
    if let Some(simulation) = Simulation::current() {
        return unix_ms(simulation.wall_of(node));
    }
    unix_ms(SystemTime::now())
}

fn unix_ms(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Returns unpredictable bytes from the operating system. A generator in memory is not safe after a fork:
/// both processes would draw the same bytes and write under the same replica id.
pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    #[cfg(feature = "sim")]
    if let Some(simulation) = Simulation::current() {
        simulation.fill(&mut bytes);
        return bytes;
    }
    UnwrapErr(SysRng).fill_bytes(&mut bytes);
    bytes
}

/// Reseeds this thread's generator. Quinn draws its keys from it, and a fork copies it.
pub(super) fn reseed() {
    rand::rng().reseed().expect("the operating system provides randomness");
}

/// Returns a random 50–100% of `delay`. Jitter only shortens the delay, so an upper limit still holds.
pub(crate) fn jitter(delay: Duration) -> Duration {
    let fraction = f64::from(u32::from_le_bytes(random())) / 2f64.powi(32);
    delay.mul_f64(0.5 + fraction / 2.0)
}

/// Runs work that may block. A simulation keeps it on its own thread, because a second one would race with the nodes.
pub(crate) fn spawn_blocking<R: Send + 'static>(work: impl FnOnce() -> R + Send + 'static) -> JoinHandle<R> {
    #[cfg(feature = "sim")]
    if Simulation::current().is_some() {
        return tokio::spawn(async { work() });
    }
    let log = Log::current();
    tokio::task::spawn_blocking(move || log.scope(work))
}

/// The `tracing` subscriber of the thread that spawns some work. A thread-local one would not reach the threads of the node.
pub(super) struct Log(Option<Dispatch>);

impl Log {
    pub(super) fn current() -> Self {
        // Without a subscriber, the work must see a global one that the program installs later.
        Self(dispatcher::get_default(|current| (!current.is::<NoSubscriber>()).then(|| current.clone())))
    }

    pub(super) fn scope<R>(&self, work: impl FnOnce() -> R) -> R {
        let _default = self.0.as_ref().map(dispatcher::set_default);
        work()
    }
}

/// Returns all addresses of `host:port`.
pub(super) async fn look_up(host: &str) -> io::Result<Vec<SocketAddr>> {
    #[cfg(feature = "sim")]
    if let Some(simulation) = Simulation::current() {
        return simulation.look_up(host);
    }
    Ok(tokio::net::lookup_host(host).await?.collect())
}
