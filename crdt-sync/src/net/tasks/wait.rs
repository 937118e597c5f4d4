//! Waiting for updates to be applied, durable or replicated.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::timeout_at;

use crate::net::document::loaded::Loaded;
use crate::net::env;
use crate::net::env::Boxed;
use crate::net::error::{NodeError, WaitError};
use crate::net::hub::Hub;
use crate::proto::Token;
use crate::proto::machine::Machine;
use crate::proto::multidoc::policy;

/// With `few_links`, a call doubles its demand for links after each such interval without enough replicas.
const MORE_LINKS: Duration = Duration::from_secs(2);
/// How often a waiting caller repeats its request that peers commit its updates.
const ASK_AGAIN: Duration = Duration::from_secs(1);

/// After this delay, a reader assumes that its document is queued behind others.
const QUEUED: Duration = Duration::from_millis(250);

impl Hub {
    /// Awaits `wait`, which needs data of the document `name`. If it is slow, requests that the peers prioritize that
    /// document.
    pub(in crate::net) async fn expedited<R>(&self, name: &str, wait: impl Future<Output = R>) -> R {
        let mut wait = std::pin::pin!(wait);
        if let Some(result) = within(QUEUED, &mut wait).await {
            return result;
        }
        if !name.is_empty() {
            self.each_link(|link| policy::expedite(&mut self.link_context(link), name));
        }
        wait.await
    }
}

impl Loaded {
    #[inline(never)]
    pub(in crate::net) fn wait_for<'a>(
        &'a self,
        hub: &'a Hub,
        token: &'a Token,
        limit: Duration,
    ) -> Boxed<'a, Result<(), WaitError>> {
        hub.boxed(async move {
            if hub.expedited(&self.name, self.wait(hub, limit, |engine| engine.covers(token))).await? {
                return Ok(());
            }
            let missing = self.ask(|engine| token.updates().difference(engine.vector()).len())?;
            Err(WaitError::Timeout { waited: limit, missing })
        })
    }

    #[inline(never)]
    pub(in crate::net) fn durable<'a>(
        &'a self,
        hub: &'a Hub,
        token: &'a Token,
        limit: Duration,
    ) -> Boxed<'a, Result<(), WaitError>> {
        hub.boxed(async move {
            match self.ask(|engine| engine.durable().map(|_| engine.covers_durably(token)))? {
                None => return Err(WaitError::Volatile),
                Some(true) => return still_durable(hub, token, limit).await,
                Some(false) => {}
            }
            self.input(hub, |engine, now| engine.flush_store(token, now));
            if self.wait(hub, limit, |engine| engine.covers_durably(token)).await? {
                return Ok(());
            }
            let missing = self.ask(|engine| {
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
    ) -> Boxed<'a, Result<(), WaitError>> {
        hub.boxed(async move {
            let most = hub.read(Machine::most_replicas);
            if count > most {
                return Err(WaitError::TooManyReplicas { wanted: count, most });
            }
            let begun = env::instant();
            // Only connected peers send acks, so a node with `few_links` opens more links for this call.
            let mut links = count;
            loop {
                let _demand = Demand::new(hub, links);
                // A peer without a substream acknowledges its updates only in a new one.
                hub.offer_for_copy(&self.name);
                let left = limit.saturating_sub(begun.elapsed());
                if self.have_copies(hub, token, count, left.min(MORE_LINKS)).await? {
                    return Ok(());
                }
                if left <= MORE_LINKS {
                    break;
                }
                // Some members may be unresponsive, or may not have this document.
                links = links.saturating_mul(2);
            }
            let replicas = self.ask(|engine| engine.replicas_covering(token))?;
            let linked = hub.links().live.len();
            Err(WaitError::NotReplicated { waited: limit, wanted: count, replicas, linked })
        })
    }

    /// Waits until `count` other nodes have the updates, and requests that they commit them immediately.
    async fn have_copies(
        &self,
        hub: &Hub,
        token: &Token,
        count: usize,
        limit: Duration,
    ) -> Result<bool, NodeError> {
        let have = |engine: &Machine| engine.replicas_covering(token) >= count;
        let begun = env::instant();
        while !self.look(have)? {
            // A peer can receive the request only after its hello, so repeat it for each new peer.
            let greeted = self.greeted.load(Ordering::Relaxed);
            self.input(hub, |engine, now| engine.ask_to_save(token, now));
            let left = limit.saturating_sub(begun.elapsed());
            let has_news = |engine: &Machine| have(engine) || self.greeted.load(Ordering::Relaxed) != greeted;
            if !self.wait(hub, left.min(ASK_AGAIN), has_news).await? && left <= ASK_AGAIN {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Waits until this node has received all data of one peer. Returns `false` on timeout.
    #[inline(never)]
    pub(in crate::net) fn asked<'a>(
        &'a self,
        hub: &'a Hub,
        limit: Duration,
    ) -> Boxed<'a, Result<bool, NodeError>> {
        hub.boxed(async move {
            self.wait(hub, limit, |engine| self.was_shared() || engine.has_all_of_a_peer()).await
        })
    }

    /// Waits until the condition holds. Returns `false` if the limit passes first.
    pub(in crate::net) async fn wait(
        &self,
        hub: &Hub,
        limit: Duration,
        done: impl Fn(&Machine) -> bool,
    ) -> Result<bool, NodeError> {
        let mut progress = self.progress();
        let held = async {
            loop {
                progress.mark_unchanged();
                if self.look(&done)? {
                    return Ok(());
                }
                hub.check_running()?;
                self.check_present()?;
                // The channel cannot close, because `self` owns the sender.
                let _ = progress.changed().await;
            }
        };
        within(limit, held).await.map_or(Ok(false), |held| held.map(|()| true))
    }
}

/// Awaits `future`, or returns `None` after `limit`. A limit that overflows the clock never expires.
pub(in crate::net) async fn within<R>(limit: Duration, result: impl Future<Output = R>) -> Option<R> {
    match env::instant().checked_add(limit) {
        Some(deadline) => timeout_at(deadline, result).await.ok(),
        None => Some(result.await),
    }
}

/// Registers a call's required number of links, until dropped.
struct Demand<'a> {
    hub: &'a Hub,
    links: usize,
}

impl<'a> Demand<'a> {
    fn new(hub: &'a Hub, links: usize) -> Self {
        hub.links().demands.push(links);
        // Without `few_links`, the node already dials all members.
        if hub.few_links {
            hub.links_changed();
        }
        Self { hub, links }
    }
}

impl Drop for Demand<'_> {
    fn drop(&mut self) {
        let demands = &mut self.hub.links().demands;
        if let Some(place) = demands.iter().position(|links| *links == self.links) {
            demands.swap_remove(place);
        }
    }
}

/// Commits all current updates before a backup. Returns `false` on timeout.
pub(in crate::net) async fn flush_store(hub: &Hub) -> bool {
    let mut waiting = Vec::new();
    for document in hub.loaded() {
        let token = document.read(Machine::token);
        document.input(hub, |engine, now| engine.flush_store(&token, now));
        waiting.push((document, token));
    }
    let begun = env::instant();
    for (document, token) in waiting {
        let is_stored = |engine: &Machine| engine.durable().is_none() || engine.covers_durably(&token);
        let left = hub.net.drain_timeout.saturating_sub(begun.elapsed());
        if document.wait(hub, left, is_stored).await == Ok(false) {
            return false;
        }
    }
    true
}

/// Confirms updates that the store has acknowledged, unless it has lost its data since then.
async fn still_durable(hub: &Hub, token: &Token, limit: Duration) -> Result<(), WaitError> {
    let missing = token.updates().len();
    let store = &hub.store_health;
    if missing == 0 || !store.has_lost_data() || within(limit, store.regained()).await.is_some() {
        return Ok(());
    }
    Err(WaitError::NotDurable { waited: limit, missing, health: store.health() })
}
