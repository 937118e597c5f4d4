//! Barriers to run before reading all documents under a prefix.

use std::time::Duration;

use super::host::Host;
use crate::net::env::{self, BoxFuture};
use crate::net::error::WaitError;
use crate::net::hub::Hub;
use crate::net::tasks::keepers::poll_until;
use crate::proto::Silent;
use crate::proto::machine::Machine;
use crate::proto::replica_hosts::barrier::SyncBarrier;

/// # Waiting for a prefix
impl Host {
    /// Like [`try_catch_up`](Host::try_catch_up), but for all names that start with `prefix`, including names unknown
    /// to this host. Queries only members that [keep all documents](crate::HostBuilder::keep_all), and takes at least
    /// two round trips.
    ///
    /// # Errors
    /// The members that did not respond within `limit`.
    pub async fn catch_up_below(&self, prefix: &str, limit: Duration) -> Result<(), Silent> {
        catch_up(self.hub(), prefix, limit).await
    }

    /// Like [`catch_up_below`](Host::catch_up_below), but skips disconnected or unresponsive members.
    #[doc(hidden)]
    pub async fn hear_links_below(&self, prefix: &str, limit: Duration) -> Result<(), Silent> {
        self.unheard_below(prefix, limit).await.map(drop)
    }

    /// Like [`hear_links_below`](Host::hear_links_below), but returns the skipped members. The error lists the members
    /// whose changes are still arriving after `limit`.
    #[doc(hidden)]
    pub async fn unheard_below(&self, prefix: &str, limit: Duration) -> Result<Silent, Silent> {
        catch_up_reachable(self.hub(), prefix, limit).await
    }

    /// Waits until the current state of all documents under `prefix` is durable, and therefore visible in the
    /// [feed](Host::feed).
    ///
    /// # Errors
    /// As [`Node::durable`](crate::Node::durable). Volatile documents and stores are no error.
    pub async fn durable_below(&self, prefix: &str, limit: Duration) -> Result<(), WaitError> {
        let hub = self.hub();
        let started_at = env::instant();
        let remaining = || limit.saturating_sub(started_at.elapsed());
        let mut awaiting_commit = Vec::new();
        for document in hub.documents.loaded().into_iter().filter(|it| it.name.starts_with(prefix)) {
            let token =
                document.read(|engine| if Machine::is_stored(engine) { None } else { Some(engine.token()) });
            if let Some(token) = token {
                // Request all flushes before waiting, so that the documents share one commit.
                document.input(hub, |engine, now| engine.flush_store(&token, now));
                awaiting_commit.push((document, token));
            }
            tokio::task::coop::consume_budget().await;
        }
        for (document, token) in awaiting_commit {
            match document.durable(hub, &token, remaining()).await {
                Err(_) if document.is_deleted() => {}
                result => ignore_volatile(result)?,
            }
        }
        ignore_volatile(self.deletions_durable(remaining()).await)
    }
}

#[inline(never)]
fn catch_up<'a>(hub: &'a Hub, prefix: &'a str, limit: Duration) -> BoxFuture<'a, Result<(), Silent>> {
    let mut barrier = SyncBarrier::for_prefix(prefix);
    hub.boxed(poll_until(hub, limit, move |host| barrier.poll(host).check_hosts_below(prefix)))
}

#[inline(never)]
fn catch_up_reachable<'a>(
    hub: &'a Hub,
    prefix: &'a str,
    limit: Duration,
) -> BoxFuture<'a, Result<Silent, Silent>> {
    let mut barrier = SyncBarrier::for_prefix(prefix);
    let started_at = hub.started.elapsed();
    hub.boxed(poll_until(hub, limit, move |host| {
        let responses = barrier.poll(host);
        if responses.check_hosts_below(prefix).is_err() {
            barrier.check_links(host, &responses, started_at)?;
        }
        Ok(responses.unacked_for_prefix(prefix))
    }))
}

/// Treats a wait as successful if its data has no persistent store.
fn ignore_volatile(result: Result<(), WaitError>) -> Result<(), WaitError> {
    match result {
        Err(WaitError::Volatile) => Ok(()),
        result => result,
    }
}
