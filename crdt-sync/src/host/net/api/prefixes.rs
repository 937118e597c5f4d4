//! Barriers to run before reading all documents under a prefix.

use std::time::Duration;

use crate::host::net::tasks::keepers::poll_until;
use crate::host::proto::replica_hosts::barrier::SyncBarrier;
use crate::net::env::BoxFuture;
use crate::net::error::WaitError;
use crate::net::hub::Hub;
use crate::proto::Silent;

#[inline(never)]
pub(super) fn catch_up<'a>(
    hub: &'a Hub,
    prefix: &'a str,
    limit: Duration,
) -> BoxFuture<'a, Result<(), Silent>> {
    let mut barrier = SyncBarrier::for_prefix(prefix);
    hub.boxed(poll_until(hub, limit, move |host| barrier.poll(host).check_hosts_below(prefix)))
}

#[inline(never)]
pub(super) fn catch_up_reachable<'a>(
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
pub(super) fn ignore_volatile(result: Result<(), WaitError>) -> Result<(), WaitError> {
    match result {
        Err(WaitError::Volatile) => Ok(()),
        result => result,
    }
}
