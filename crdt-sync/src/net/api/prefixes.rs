//! The waits that precede a look at all documents below a prefix.

use std::time::Duration;

use super::host::Host;
use crate::net::env::{self, Boxed};
use crate::net::error::WaitError;
use crate::net::hub::Hub;
use crate::net::tasks::keepers::until;
use crate::proto::Silent;
use crate::proto::keepers::barrier::SyncBarrier;
use crate::proto::machine::Machine;

/// # Waiting for a prefix
impl Host {
    /// Waits like [`try_catch_up`](Host::try_catch_up) for all names with this beginning, also for names that this host does not
    /// know yet. It asks only members that [keep all documents](crate::HostBuilder::keep_all), and takes two round trips or more.
    ///
    /// # Errors
    /// The members that have not answered within the limit.
    pub async fn catch_up_below(&self, prefix: &str, limit: Duration) -> Result<(), Silent> {
        catch_up(self.hub(), prefix, limit).await
    }

    /// Waits like [`catch_up_below`](Host::catch_up_below), but not for members whose link is down or silent.
    #[doc(hidden)]
    pub async fn hear_links_below(&self, prefix: &str, limit: Duration) -> Result<(), Silent> {
        self.unheard_below(prefix, limit).await.map(drop)
    }

    /// Waits like [`hear_links_below`](Host::hear_links_below), and returns the members that it has not waited for. The error
    /// has those whose changes still arrive after the limit.
    #[doc(hidden)]
    pub async fn unheard_below(&self, prefix: &str, limit: Duration) -> Result<Silent, Silent> {
        hear_links(self.hub(), prefix, limit).await
    }

    /// Waits until the store has the present state of all documents with this beginning, so that the [feed](Host::feed) has it.
    ///
    /// # Errors
    /// As [`Node::durable`](crate::Node::durable). Volatile documents and stores are no error.
    pub async fn durable_below(&self, prefix: &str, limit: Duration) -> Result<(), WaitError> {
        let hub = self.hub();
        let begun = env::instant();
        let left = || limit.saturating_sub(begun.elapsed());
        let mut unstored = Vec::new();
        for document in hub.documents.loaded().into_iter().filter(|it| it.name.starts_with(prefix)) {
            let token =
                document.read(|engine| if Machine::is_stored(engine) { None } else { Some(engine.token()) });
            if let Some(token) = token {
                // All documents share the next commit.
                document.input(hub, |engine, now| engine.flush_store(&token, now));
                unstored.push((document, token));
            }
            tokio::task::coop::consume_budget().await;
        }
        for (document, token) in unstored {
            match document.durable(hub, &token, left()).await {
                Err(_) if document.is_deleted() => {}
                result => ignore_volatile(result)?,
            }
        }
        ignore_volatile(self.deletions_durable(left()).await)
    }
}

#[inline(never)]
fn catch_up<'a>(hub: &'a Hub, prefix: &'a str, limit: Duration) -> Boxed<'a, Result<(), Silent>> {
    let mut question = SyncBarrier::below(prefix);
    hub.boxed(until(hub, limit, move |host| question.poll(host).check_hosts_below(prefix)))
}

#[inline(never)]
fn hear_links<'a>(hub: &'a Hub, prefix: &'a str, limit: Duration) -> Boxed<'a, Result<Silent, Silent>> {
    let mut question = SyncBarrier::below(prefix);
    let begun = hub.started.elapsed();
    hub.boxed(until(hub, limit, move |host| {
        let answers = question.poll(host);
        if answers.check_hosts_below(prefix).is_err() {
            question.check_links(host, &answers, begun)?;
        }
        Ok(answers.silent_below(prefix))
    }))
}

/// Counts a wait as successful if no lasting store exists for its data.
fn ignore_volatile(result: Result<(), WaitError>) -> Result<(), WaitError> {
    match result {
        Err(WaitError::Volatile) => Ok(()),
        result => result,
    }
}
