//! The task that keeps the value watches and the indexes of a document up to date, after its changes and its deadlines.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use crdt_core::clock::Stamp;
use futures_util::future::OptionFuture;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::node::Node;
use super::subscription::Subscription;
use crate::net::document::guard::DocumentGuard;
use crate::net::document::held_locks::{HeldLock, LockMode};
use crate::net::document::jobs::{Job, Maintain, Progress, Refresh};
use crate::net::document::loaded::Loaded;
use crate::net::document::node_task::node_task;
use crate::net::document::reentrancy::ReentrancyGuard;
use crate::net::document::typed::Document;
use crate::net::env;
use crate::net::hub::Hub;
use crate::net::replicated::Replicated;
use crate::net::seam::{HostLayer, Need};
use crate::net::tasks::shutdown;

/// After a round of all closures, the task pauses for as long as it held the lock, within these limits. So a burst of
/// writes costs few rounds, and slow closures leave time for writers.
const MIN_PAUSE: Duration = Duration::from_millis(1);
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// The state of the task. It counts as a handle of the document, but does not keep the host running.
struct Refresher<T: Replicated> {
    hub: Arc<Hub>,
    document: Arc<Document<T>>,
    guard: DocumentGuard,
    /// Only value watches need it. An index wakes the task itself, which costs a write less.
    subscription: Option<Subscription<T>>,
    /// Its drop would end the subscription.
    subscription_end: watch::Sender<()>,
    watches: Vec<Refresh<T>>,
    indexes: Vec<Maintain>,
    /// Whether the task has ended by itself. The inbox then belongs to its successor.
    has_finished: bool,
}

/// The time at which a round of all closures began.
#[derive(Clone, Copy)]
struct RoundStart {
    wall: Stamp,
    /// The node's first tick after it.
    next_tick: Instant,
}

impl<T: Replicated> Node<T> {
    /// Passes a job to the document's task, and starts that task if necessary.
    pub(super) fn add_job(&self, job: Job<T>) {
        if self.typed().jobs.add(job) {
            // The task outlives the shutdown by one round, which publishes the last values.
            self.hub().runtime.handle().spawn(node_task(Refresher::new(self).run()));
        }
        // A named document gets the writes of peers at once only after it was offered to them.
        self.hub().request(self.loaded(), Need::Changes);
    }
}

impl<T: Replicated> Refresher<T> {
    fn new(node: &Node<T>) -> Self {
        let guard = DocumentGuard::new(node.loaded().clone());
        guard.acquire_handle();
        Self {
            hub: node.hub().clone(),
            document: node.typed().clone(),
            guard,
            subscription: None,
            subscription_end: watch::Sender::default(),
            watches: Vec::new(),
            indexes: Vec::new(),
            has_finished: false,
        }
    }

    async fn run(mut self) {
        let mut is_shut_down = self.guard.is_shut_down.subscribe();
        let mut is_stopped = self.hub.ended();
        let mut is_deleted = self.guard.watch_deleted();
        let mut last_round = RoundStart::now(&self.hub);
        loop {
            tokio::select! {
                biased;
                () = self.document.jobs.wake().notified() => {}
                Some(_) = OptionFuture::from(self.subscription.as_mut().map(Subscription::changed)) => {}
                _ = is_stopped.wait_for(|is_stopped| *is_stopped) => {}
                _ = is_deleted.wait_for(|is_deleted| *is_deleted) => {}
                _ = is_shut_down.wait_for(|is_shut_down| *is_shut_down) => {}
                () = until_expiry(&self.hub, &self.guard, last_round), if T::HAS_EXPIRY => {}
            }
            if self.hub.shutdown.get().is_some() {
                // A closure that waits for the dropping thread would hold the lock that the shutdown needs.
                shutdown::drain(&self.hub).await;
            }
            // The order matters. A watch of a reopened document must not end with the earlier shutdown, and the last round
            // must begin after the last change.
            self.take_added();
            let has_ended = *is_stopped.borrow() || *is_shut_down.borrow() || *is_deleted.borrow();
            last_round = RoundStart::now(&self.hub);
            let (held, ended) = self.refresh();
            for watch in ended.into_iter().chain(self.watches.extract_if(.., |_| has_ended)) {
                drop_quietly(watch);
            }
            self.maintain_indexes(has_ended);
            if self.watches.is_empty() && self.indexes.is_empty() && self.document.jobs.try_close() {
                self.has_finished = true;
                return;
            }
            sleep(held.clamp(MIN_PAUSE, MAX_PAUSE)).await;
        }
    }

    fn take_added(&mut self) {
        for job in self.document.jobs.take_added() {
            match job {
                Job::Value(refresh) => self.watches.push(refresh),
                Job::Index(maintain) => self.indexes.push(maintain),
            }
        }
        let subscribe =
            || Subscription::new(&self.hub, &self.document.loaded, self.subscription_end.subscribe());
        self.subscription =
            (!self.watches.is_empty()).then(|| self.subscription.take().unwrap_or_else(subscribe));
    }

    /// Gives each index a round. After the document's end, an index stays until its watches have their last values.
    fn maintain_indexes(&mut self, has_ended: bool) {
        let is_finished = |maintain: &mut Maintain| {
            let _entered = ReentrancyGuard::enter(&self.guard);
            let _running = self.guard.watch_closures.begin();
            match catch_unwind(AssertUnwindSafe(maintain)).unwrap_or(Progress::Ended) {
                Progress::Idle => has_ended,
                Progress::Ended => true,
                Progress::Behind => {
                    self.document.jobs.wake().notify_one();
                    false
                }
            }
        };
        self.indexes.extract_if(.., is_finished).for_each(drop_quietly);
    }

    /// Runs all closures. Returns how long it held the lock, and the watches that were dropped or have panicked.
    fn refresh(&mut self) -> (Duration, Vec<Refresh<T>>) {
        if self.watches.is_empty() {
            return (Duration::ZERO, Vec::new());
        }
        let _entered = ReentrancyGuard::enter(&self.guard);
        let engine = self.guard.read_lock(&self.document.engine);
        let _held = HeldLock::new(&self.document.engine, LockMode::Read);
        let _running = self.guard.watch_closures.begin();
        let locked_at = env::instant();
        let has_ended = |refresh: &mut Refresh<T>| {
            !catch_unwind(AssertUnwindSafe(|| refresh(engine.doc()))).unwrap_or(false)
        };
        let ended = self.watches.extract_if(.., has_ended).collect();
        (locked_at.elapsed(), ended)
    }
}

impl<T: Replicated> Drop for Refresher<T> {
    fn drop(&mut self) {
        if !self.has_finished {
            self.document.jobs.close();
        }
        self.guard.release_handle();
    }
}

impl RoundStart {
    fn now(hub: &Hub) -> Self {
        Self {
            wall: Stamp::from_millis(env::wall_ms_of(&hub.name)),
            next_tick: env::instant() + env::until_tick(hub.started),
        }
    }
}

/// Waits for the first tick at which a key may have expired since a round. The other ticks run no closure.
async fn until_expiry(hub: &Hub, document: &Loaded, round: RoundStart) {
    let mut tick = round.next_tick;
    loop {
        sleep_until(tick).await;
        let now = RoundStart::now(hub);
        if document.read(|engine| engine.may_have_expired(round.wall, now.wall)) {
            return;
        }
        tick = now.next_tick;
    }
}

/// Drops a closure without the document's lock. That runs the application's code too, which can call the node or panic.
pub(super) fn drop_quietly<F>(closure: F) {
    let _ = catch_unwind(AssertUnwindSafe(|| drop(closure)));
}
