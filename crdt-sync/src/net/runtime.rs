//! The tokio runtime of the nodes.
//!
//! Nodes run on the library's own runtime. Their tasks therefore outlive the application's runtime, and a thread of the
//! application can block while a node delivers its last writes.
#![expect(clippy::disallowed_methods, reason = "this module selects the clock of a node")]

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};
use tokio::time::Instant;

/// With one worker, a slow closure of one node would stop all nodes. More than the maximum would be idle threads.
const MIN_WORKERS: usize = 2;
const MAX_WORKERS: usize = 8;

/// The library's runtime, and the process that has started it. Its threads sleep while no node runs.
static OWN: Mutex<Option<(u32, &Runtime)>> = Mutex::new(None);

thread_local! {
    /// Whether [`NodeRuntime::enter`] hides a single-threaded runtime, which this thread runs.
    static HIDES_SINGLE_THREAD: Cell<bool> = const { Cell::new(false) };
}

/// The runtime of one node.
#[derive(Clone, Debug)]
pub(super) enum NodeRuntime {
    Own(Handle),
    /// The runtime of the caller of `start`.
    Borrowed(Handle),
}

impl NodeRuntime {
    /// Returns the runtime for a node that this thread starts.
    ///
    /// A test with a paused clock keeps its nodes on its runtime. Otherwise its time would jump while they work.
    pub(super) fn select(borrows: bool) -> io::Result<Self> {
        match Handle::try_current() {
            Ok(current) if borrows || is_clock_paused() => Ok(Self::Borrowed(current)),
            _ => own_runtime().map(Self::Own),
        }
    }

    pub(super) fn handle(&self) -> &Handle {
        let (Self::Own(handle) | Self::Borrowed(handle)) = self;
        handle
    }

    /// Returns the node's monotonic time, even if the caller has paused its own clock since the start.
    pub(super) fn instant(&self) -> Instant {
        match self {
            Self::Own(_) => std::time::Instant::now().into(),
            Self::Borrowed(_) => Instant::now(),
        }
    }

    /// Returns whether the node's tasks go on while the caller blocks.
    pub(super) fn has_workers(&self) -> bool {
        has_workers(self.handle())
    }

    /// Polls a future on the caller's executor. Its timers, sockets and tasks belong to the node's runtime.
    pub(super) async fn enter<F: Future>(&self, future: F) -> F::Output {
        let mut future = pin!(future);
        poll_fn(|context| {
            let _restore = RestoreOnDrop(HIDES_SINGLE_THREAD.replace(runs_single_thread()));
            let _entered = self.handle().enter();
            future.as_mut().poll(context)
        })
        .await
    }
}

/// The earlier value of [`HIDES_SINGLE_THREAD`].
struct RestoreOnDrop(bool);

impl Drop for RestoreOnDrop {
    fn drop(&mut self) {
        HIDES_SINGLE_THREAD.set(self.0);
    }
}

/// Returns whether this thread is a worker of a multi-threaded runtime, which `block_in_place` can replace. That call panics
/// on a single-threaded runtime, and in a `LocalSet`.
pub(super) fn is_worker() -> bool {
    if Handle::try_current().is_err() || runs_single_thread() {
        return false;
    }
    // Tokio has no stable query for this. A scheduler defers the wake-up of a yield, and any other thread makes it at once.
    let is_woken = Arc::new(WakeFlag::default());
    let waker = Waker::from(is_woken.clone());
    let _ = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&waker));
    !is_woken.0.load(Ordering::Relaxed)
}

#[derive(Default)]
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn own_runtime() -> io::Result<Handle> {
    let mut own = OWN.lock();
    let process = std::process::id();
    // The child of a fork has none of its parent's threads, so it needs a new runtime.
    if let Some((_, runtime)) = own.filter(|(owner, _)| *owner == process) {
        return Ok(runtime.handle().clone());
    }
    let workers = std::thread::available_parallelism().map_or(0, usize::from).clamp(MIN_WORKERS, MAX_WORKERS);
    let runtime =
        Builder::new_multi_thread().worker_threads(workers).thread_name("crdt-sync").enable_all().build()?;
    let runtime = &*Box::leak(Box::new(runtime));
    *own = Some((process, runtime));
    Ok(runtime.handle().clone())
}

/// Returns whether tokio's clock differs from that of the system.
fn is_clock_paused() -> bool {
    let before = std::time::Instant::now();
    let now = Instant::now().into_std();
    !(before..=std::time::Instant::now()).contains(&now)
}

fn runs_single_thread() -> bool {
    HIDES_SINGLE_THREAD.get() || Handle::try_current().is_ok_and(|current| !has_workers(&current))
}

pub(super) fn has_workers(runtime: &Handle) -> bool {
    runtime.runtime_flavor() == RuntimeFlavor::MultiThread
}
