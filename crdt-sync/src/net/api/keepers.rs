//! Barriers that wait for responses from other members.

use std::time::Duration;

use super::host::Host;
use crate::net::env::BoxFuture;
use crate::net::hub::Hub;
use crate::net::tasks::keepers::poll_until;
use crate::proto::Silent;
use crate::proto::replica_hosts::absence::are_unreachable;
use crate::proto::replica_hosts::barrier::SyncBarrier;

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

    /// Waits like [`catch_up`](Host::catch_up).
    ///
    /// # Errors
    /// The members that did not respond within `limit`.
    pub async fn try_catch_up(&self, name: &str, limit: Duration) -> Result<(), Silent> {
        catch_up(self.hub(), name, limit).await
    }

    /// Waits until the local copy of `name` is known to be complete: this host has received all its data that the
    /// cluster still has. Call it before a decision that depends on earlier writes, such as deduplicating a retried
    /// request.
    ///
    /// Returns immediately, even offline, unless the host started from an empty or restored store, or a placement
    /// change assigned it the name. The host then needs the data of one replica host that has lost nothing, or of all
    /// members. The first host of a new cluster does not wait, unless it [must join](crate::HostBuilder::must_join).
    ///
    /// # Errors
    /// The members whose data is missing after the limit.
    #[doc(alias = "wait_until_complete")]
    pub async fn wait_until_sure(&self, name: &str, limit: Duration) -> Result<(), Silent> {
        wait_until_sure(self.hub(), name, limit).await
    }

    /// Returns whether this host is the only replica host of `name`, or the only member. If so, it first waits until no
    /// former replica host can have the document.
    ///
    /// # Errors
    /// The members that have not confirmed the placement within the limit.
    #[doc(hidden)]
    pub async fn is_sole_holder(&self, name: &str, limit: Duration) -> Result<bool, Silent> {
        is_sole_holder(self.hub(), name, limit).await
    }

    /// Awaits `wait`, which needs data of the document `name`. If it is slow, requests that the peers prioritize that
    /// document.
    #[doc(hidden)]
    pub async fn expedited<R>(&self, name: &str, wait: impl Future<Output = R>) -> R {
        self.hub().expedited(name, wait).await
    }

    /// Waits until every member that keeps all documents has responded and been compared with this host. Fails early if
    /// all remaining members are unreachable.
    #[doc(hidden)]
    pub async fn hear_all(&self, limit: Duration) -> Result<(), Silent> {
        sync_with_all(self.hub(), limit).await
    }

    /// Returns whether [`wait_until_sure`](Host::wait_until_sure) succeeds at once for all names.
    #[doc(hidden)]
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.hub().review().is_complete()
    }

    /// Returns whether the peers reject this host's store, as in [`Reason::StoreRefused`](crate::Reason::StoreRefused).
    #[doc(hidden)]
    #[must_use]
    pub fn is_refused(&self) -> bool {
        self.hub().placement.completeness.read().is_refused()
    }

    /// Returns whether the peers consider this host retired, as in [`Reason::Retired`](crate::Reason::Retired).
    #[doc(hidden)]
    #[must_use]
    pub fn is_retired(&self) -> bool {
        self.hub().is_retired()
    }

    /// Returns whether all members have announced that they keep tombstones, and connect to each other for a stability
    /// round.
    #[doc(hidden)]
    #[must_use]
    pub fn all_keep_promises(&self) -> bool {
        self.hub().view().all_support_guarantees()
    }

    /// Like `all_keep_promises`, but all members must also have announced that they take escrow shares.
    #[doc(hidden)]
    #[must_use]
    pub fn all_take_shares(&self) -> bool {
        self.hub().view().all_take_shares()
    }
}

#[inline(never)]
fn catch_up<'a>(hub: &'a Hub, name: &'a str, limit: Duration) -> BoxFuture<'a, Result<(), Silent>> {
    let mut barrier = SyncBarrier::for_document(name);
    hub.boxed(poll_until(hub, limit, move |host| barrier.catch_up(host)))
}

#[inline(never)]
fn wait_until_sure<'a>(hub: &'a Hub, name: &'a str, limit: Duration) -> BoxFuture<'a, Result<(), Silent>> {
    hub.boxed(poll_until(hub, limit, move |host| {
        let is_complete = {
            let completeness = host.placement.completeness.read();
            completeness.is_complete_for(name) && !completeness.is_refused()
        };
        if is_complete { Ok(()) } else { host.review().check_complete_for(name) }
    }))
}

#[inline(never)]
fn is_sole_holder<'a>(hub: &'a Hub, name: &'a str, limit: Duration) -> BoxFuture<'a, Result<bool, Silent>> {
    hub.boxed(poll_until(hub, limit, move |host| host.review().is_sole_holder(host, name)))
}

#[inline(never)]
fn sync_with_all(hub: &Hub, limit: Duration) -> BoxFuture<'_, Result<(), Silent>> {
    let mut barrier = SyncBarrier::for_all();
    let synced = poll_until(hub, limit, move |host| match barrier.poll(host).check_hosts() {
        // An outer `Err` keeps polling. `Ok(Err(_))` fails early, once only unreachable members remain.
        Err(silent) if !are_unreachable(host, &silent) => Err(silent),
        result => Ok(result),
    });
    hub.boxed(async { synced.await? })
}
