//! Barriers that wait for responses from other members.

use std::time::Duration;

use super::host::Host;
use crate::host::net::tasks::keepers::poll_until;
use crate::host::proto::replica_hosts::absence::are_unreachable;
use crate::host::proto::replica_hosts::barrier::SyncBarrier;
use crate::net::env::BoxFuture;
use crate::net::hub::Hub;
use crate::proto::Silent;

/// # Waiting for other members
impl Host {
    /// Waits until this host has all changes of a document that the other members had at the time of the call. This includes
    /// its creation and its deletion. Returns `false` if the limit passes first, for example because a member has no link.
    ///
    /// The call takes one to three round trips. Every host must [keep all documents](crate::HostBuilder::keep_all), store
    /// tombstones, and be connected. With a [placement](crate::HostBuilder::placement), only the document's
    /// replica hosts must be connected, except during rebalancing. After starting from an empty store, each configured
    /// peer counts as a member.
    #[doc(alias("barrier", "sync", "strong read"))]
    pub async fn catch_up(&self, name: &str, limit: Duration) -> bool {
        self.try_catch_up(name, limit).await.is_ok()
    }
}

#[inline(never)]
pub(super) fn catch_up<'a>(
    hub: &'a Hub,
    name: &'a str,
    limit: Duration,
) -> BoxFuture<'a, Result<(), Silent>> {
    let mut barrier = SyncBarrier::for_document(name);
    hub.boxed(poll_until(hub, limit, move |host| barrier.catch_up(host)))
}

#[inline(never)]
pub(super) fn wait_until_sure<'a>(
    hub: &'a Hub,
    name: &'a str,
    limit: Duration,
) -> BoxFuture<'a, Result<(), Silent>> {
    hub.boxed(poll_until(hub, limit, move |host| {
        let is_complete = {
            let completeness = host.host.placement.completeness.read();
            completeness.is_complete_for(name) && !completeness.is_refused()
        };
        if is_complete { Ok(()) } else { host.review().check_complete_for(name) }
    }))
}

#[inline(never)]
pub(super) fn is_sole_holder<'a>(
    hub: &'a Hub,
    name: &'a str,
    limit: Duration,
) -> BoxFuture<'a, Result<bool, Silent>> {
    hub.boxed(poll_until(hub, limit, move |host| host.review().is_sole_holder(host, name)))
}

#[inline(never)]
pub(super) fn sync_with_all(hub: &Hub, limit: Duration) -> BoxFuture<'_, Result<(), Silent>> {
    let mut barrier = SyncBarrier::for_all();
    let synced = poll_until(hub, limit, move |host| match barrier.poll(host).check_hosts() {
        // An outer `Err` keeps polling. `Ok(Err(_))` fails early, once only unreachable members remain.
        Err(silent) if !are_unreachable(host, &silent) => Err(silent),
        result => Ok(result),
    });
    hub.boxed(async { synced.await? })
}
