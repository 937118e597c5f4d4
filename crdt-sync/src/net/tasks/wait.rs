//! Waiting for updates to be applied, durable or replicated.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crdt_core::Dot;
use tokio::time::timeout_at;

use crate::net::document::loaded::Loaded;
use crate::net::env;
use crate::net::env::BoxFuture;
use crate::net::error::{NodeError, WaitError};
use crate::net::hub::Hub;
use crate::net::seam::{DocumentLayer, HostLayer, Need};
use crate::proto::Token;
use crate::proto::machine::Machine;

/// The polling interval of a task that is waiting for peers.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// With `few_links`, a call doubles its demand for links after each such interval without enough replicas.
const WIDEN_INTERVAL: Duration = Duration::from_secs(2);
/// How often a waiting caller repeats its request that peers commit its updates.
const RESEND_INTERVAL: Duration = Duration::from_secs(1);

/// After this delay, a reader assumes that its document is queued behind others.
const EXPEDITE_AFTER: Duration = Duration::from_millis(250);

impl Loaded {
    #[inline(never)]
    pub(in crate::net) fn wait_for<'a>(
        &'a self,
        hub: &'a Hub,
        token: &'a Token,
        limit: Duration,
    ) -> BoxFuture<'a, Result<(), WaitError>> {
        hub.boxed(async move {
            if let Some(result) =
                expedited(within(limit, self.until_applied(hub, token)), || hub.request(self, Need::Priority))
                    .await
            {
                return Ok(result?);
            }
            let missing = self.user_read(|engine| token.updates().difference(engine.vector()).len())?;
            Err(WaitError::Timeout { waited: limit, missing })
        })
    }

    async fn until_applied(&self, hub: &Hub, token: &Token) -> Result<(), NodeError> {
        let register = |engine: &Machine| {
            if engine.covers(token) {
                return None;
            }
            // A writer's last update usually arrives last, so one wake-up covers all of its updates.
            let missing = token.updates().difference(engine.vector());
            let (writer, seqs) = missing.iter().next()?;
            Some(self.update_waiters.register(Dot::new(writer, seqs.max())))
        };
        while let Some(mut waiter) = self.guarded_read(register)? {
            // These checks follow the registration, so that a later stop or deletion wakes the waiter.
            hub.check_running()?;
            self.check_not_deleted()?;
            waiter.woken().await;
        }
        Ok(())
    }

    #[inline(never)]
    pub(crate) fn durable<'a>(
        &'a self,
        hub: &'a Hub,
        token: &'a Token,
        limit: Duration,
    ) -> BoxFuture<'a, Result<(), WaitError>> {
        hub.boxed(async move {
            match self.user_read(|engine| engine.durable().map(|_| engine.covers_durably(token)))? {
                None => return Err(WaitError::Volatile),
                Some(true) => return still_durable(hub, token, limit).await,
                Some(false) => {}
            }
            self.input(hub, |engine, now| engine.flush_store(token, now));
            if self.wait(hub, limit, |engine| engine.covers_durably(token)).await? {
                return Ok(());
            }
            let missing = self.user_read(|engine| {
                engine.durable().map_or(0, |durable| token.updates().difference(durable).len())
            })?;
            Err(WaitError::NotDurable { waited: limit, missing, health: hub.store_health.health() })
        })
    }

    #[inline(never)]
    pub(in crate::net) fn replicated<'a>(
        &'a self,
        hub: &'a Hub,
        token: &'a Token,
        count: usize,
        limit: Duration,
    ) -> BoxFuture<'a, Result<(), WaitError>> {
        hub.boxed(async move {
            let most = hub.read(Machine::max_acking_peers);
            if count > most {
                return Err(WaitError::TooManyReplicas { wanted: count, most });
            }
            let started_at = env::instant();
            // Only connected peers send acks, so a node with `few_links` opens more links for this call.
            let mut links = count;
            loop {
                let _demand = LinkDemand::new(hub, links);
                // A peer without a substream acknowledges its updates only in a new one.
                hub.request(self, Need::Copies);
                let remaining = limit.saturating_sub(started_at.elapsed());
                if self.wait_for_replicas(hub, token, count, remaining.min(WIDEN_INTERVAL)).await? {
                    return Ok(());
                }
                if remaining <= WIDEN_INTERVAL {
                    break;
                }
                // Some members may be unresponsive, or may not have this document.
                links = links.saturating_mul(2);
            }
            let replicas = self.user_read(|engine| engine.replicas_covering(token))?;
            let linked = hub.links().live.len();
            Err(WaitError::NotReplicated { waited: limit, wanted: count, replicas, linked })
        })
    }

    /// Waits until `count` other nodes have the updates, and requests that they commit them immediately.
    async fn wait_for_replicas(
        &self,
        hub: &Hub,
        token: &Token,
        count: usize,
        limit: Duration,
    ) -> Result<bool, NodeError> {
        let has_enough = |engine: &Machine| engine.replicas_covering(token) >= count;
        let started_at = env::instant();
        while !self.guarded_read(has_enough)? {
            // A peer can receive the request only after its hello, so repeat it for each new peer.
            let hellos = self.hello_count.load(Ordering::Relaxed);
            self.input(hub, |engine, now| engine.ask_to_save(token, now));
            let remaining = limit.saturating_sub(started_at.elapsed());
            let should_wake =
                |engine: &Machine| has_enough(engine) || self.hello_count.load(Ordering::Relaxed) != hellos;
            if !self.wait(hub, remaining.min(RESEND_INTERVAL), should_wake).await?
                && remaining <= RESEND_INTERVAL
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Waits until this node has received all data of one peer. Returns `false` on timeout.
    #[inline(never)]
    pub(in crate::net) fn wait_for_sync<'a>(
        &'a self,
        hub: &'a Hub,
        limit: Duration,
    ) -> BoxFuture<'a, Result<bool, NodeError>> {
        hub.boxed(async move {
            self.wait(hub, limit, |engine| self.named.was_shared() || engine.has_caught_up_with_any()).await
        })
    }

    /// Waits until the condition holds. Returns `false` if the limit passes first.
    pub(crate) async fn wait(
        &self,
        hub: &Hub,
        limit: Duration,
        done: impl Fn(&Machine) -> bool,
    ) -> Result<bool, NodeError> {
        let mut progress = self.progress();
        let satisfied = async {
            loop {
                progress.mark_unchanged();
                if self.guarded_read(&done)? {
                    return Ok(());
                }
                hub.check_running()?;
                self.check_not_deleted()?;
                // The channel cannot close, because `self` owns the sender.
                let _ = progress.changed().await;
            }
        };
        within(limit, satisfied).await.map_or(Ok(false), |held| held.map(|()| true))
    }
}

/// Awaits `wait`, which needs data of a document. If it is slow, calls `expedite` once.
pub(crate) async fn expedited<R>(wait: impl Future<Output = R>, expedite: impl FnOnce()) -> R {
    let mut wait = std::pin::pin!(wait);
    if let Some(result) = within(EXPEDITE_AFTER, &mut wait).await {
        return result;
    }
    expedite();
    wait.await
}

/// Awaits `future`, or returns `None` after `limit`. A limit that overflows the clock never expires.
pub(crate) async fn within<R>(limit: Duration, future: impl Future<Output = R>) -> Option<R> {
    match env::instant().checked_add(limit) {
        Some(deadline) => timeout_at(deadline, future).await.ok(),
        None => Some(future.await),
    }
}

/// Registers a call's required number of links, until dropped.
struct LinkDemand<'a> {
    hub: &'a Hub,
    links: usize,
}

impl<'a> LinkDemand<'a> {
    fn new(hub: &'a Hub, links: usize) -> Self {
        hub.links().demands.push(links);
        // Without `few_links`, the node already dials all members.
        if hub.few_links {
            hub.links_changed();
        }
        Self { hub, links }
    }
}

impl Drop for LinkDemand<'_> {
    fn drop(&mut self) {
        let demands = &mut self.hub.links().demands;
        if let Some(index) = demands.iter().position(|links| *links == self.links) {
            demands.swap_remove(index);
        }
    }
}

/// Commits all current updates before a backup. Returns `false` on timeout.
pub(crate) async fn flush_store(hub: &Hub) -> bool {
    let mut waiting = Vec::new();
    for document in hub.loaded() {
        let token = document.read(Machine::token);
        document.input(hub, |engine, now| engine.flush_store(&token, now));
        waiting.push((document, token));
    }
    let started_at = env::instant();
    for (document, token) in waiting {
        let is_stored = |engine: &Machine| engine.durable().is_none() || engine.covers_durably(&token);
        let remaining = hub.net.drain_timeout.saturating_sub(started_at.elapsed());
        if document.wait(hub, remaining, is_stored).await == Ok(false) {
            return false;
        }
    }
    true
}

/// Confirms updates that the store has acknowledged, unless it has lost its data since then.
async fn still_durable(hub: &Hub, token: &Token, limit: Duration) -> Result<(), WaitError> {
    let missing = token.updates().len();
    let store = &hub.store_health;
    if missing == 0 || !store.has_lost_data() || within(limit, store.wait_until_restored()).await.is_some() {
        return Ok(());
    }
    Err(WaitError::NotDurable { waited: limit, missing, health: store.health() })
}
