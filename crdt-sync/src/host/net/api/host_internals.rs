//! The methods of `Host` that only `crdt-host`, `crdt-web` and the tests need.
//!
//! They are hidden from the rustdoc, and promise nothing: any release can change or remove them.

use std::cmp::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::host::Host;
use super::{keepers, prefixes};
use crate::host::DeletionMark;
use crate::host::net::error::{DeleteError, OpenError};
use crate::host::net::tasks::deletions;
use crate::host::net::tasks::documents::find_or_load;
use crate::host::proto::multidoc::mux::SubstreamParams;
use crate::host::proto::replica_hosts::absence::{self, AbsenceCheck, Obstacle};
use crate::host::proto::replica_hosts::coverage::{Coverage, coverage};
use crate::host::proto::replica_hosts::lookup::Lookup;
use crate::host::proto::tasks::moves;
use crate::net::api::node::Node;
use crate::net::document::loaded::Loaded;
use crate::net::env;
use crate::net::error::WaitError;
use crate::net::replicated::Replicated;
use crate::net::seam::HostLayer;
use crate::net::status::store_health::Health;
use crate::net::tasks::wait::{expedited, within};
use crate::proto::machine::Machine;
use crate::proto::{Silent, Token};

/// How often `wait_for_deletions` checks whether a deletion has arrived.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

#[doc(hidden)]
impl Host {
    /// Checks that a wait can still succeed without the unreachable members.
    pub fn check_absence(&self, check: &mut AbsenceCheck) -> Result<(), Silent> {
        check.poll(&mut &**self.hub())
    }

    /// Starts an attempt to spend escrow rights. Call it before each attempt, so that `check` does not confuse the
    /// attempt with another request's.
    pub fn begin_attempt(&self, check: &mut AbsenceCheck) {
        check.begin_attempt(&mut &**self.hub());
    }

    /// Checks that `count` other members can store a change. The error contains the number that can.
    pub fn check_copies(&self, name: &str, count: usize) -> Result<(), (usize, Silent)> {
        absence::check_copies(&mut &**self.hub(), name, count)
    }

    /// Returns whether the store works. Unlike [`status`](Host::status), the call reads no document.
    #[must_use]
    pub fn health(&self) -> Health {
        self.hub().store_health.health()
    }

    /// Returns whether the host has no member and no configured peer.
    #[must_use]
    pub fn is_single(&self) -> bool {
        absence::is_standalone(&mut &**self.hub())
    }

    /// Returns whether the host is still receiving documents that differed when a link was established.
    #[must_use]
    pub fn is_catching_up(&self) -> bool {
        absence::is_catching_up(&mut &**self.hub())
    }

    /// Checks that a request may be served from local data. Otherwise requests its document from the peers.
    pub fn look_up(&self, lookup: &mut Lookup<'_>) -> Result<(), Silent> {
        lookup.poll(&mut &**self.hub())
    }

    /// Returns how completely this host has replicated its peers' documents under `prefix`.
    #[must_use]
    pub fn coverage(&self, prefix: &str) -> Coverage {
        coverage(&mut &**self.hub(), prefix)
    }

    /// Returns whether the host may report every document that it lacks as nonexistent.
    #[must_use]
    pub fn may_report_missing(&self) -> bool {
        self.coverage("").is_complete()
    }

    /// Like `may_report_missing`, but for one document. It can be true while other documents are still catching up.
    #[must_use]
    pub fn may_report_missing_of(&self, name: &str) -> bool {
        absence::may_report_not_found(&mut &**self.hub(), name)
    }

    /// Like `may_report_missing_of`, but counts the time that a request has already waited in its lookup.
    #[must_use]
    pub fn may_report_missing_after(&self, lookup: &Lookup<'_>) -> bool {
        lookup.may_report_not_found(&mut &**self.hub())
    }

    /// Returns whether the host is ready and connected, so that `look_up` can fetch the missed changes of `name`.
    #[must_use]
    pub fn can_look_up(&self, name: &str) -> bool {
        absence::can_look_up(&mut &**self.hub(), name)
    }

    /// Returns whether the other replica hosts of `name` can have newer data, because this host is starting,
    /// partitioned from them or lagging behind them.
    #[must_use]
    pub fn is_isolated(&self, name: &str) -> bool {
        absence::is_isolated(&mut &**self.hub(), name)
    }

    /// Returns the members that currently block some operations.
    #[must_use]
    pub fn obstacles(&self) -> Vec<(String, Obstacle)> {
        absence::obstacles(&self.hub().view())
    }

    /// Deletes a document like [`delete`](Host::delete), but only if it has expired.
    pub async fn delete_expired(&self, name: &str) -> Result<bool, DeleteError> {
        let hub = self.hub();
        let should_delete =
            |document: &Loaded| hub.is_expired(&hub.key_of(name)) && deletions::always(document);
        deletions::delete(hub, name, Box::new(should_delete)).await
    }

    /// Returns whether this host has an expired document that covers `token`. Unlike `open`, it contacts no replica
    /// host.
    pub async fn has_expired_with(&self, name: &str, token: &Token) -> bool {
        let hub = self.hub();
        let key = hub.key_of(name);
        let is_expired = || hub.host.documents.contains(&key) && hub.is_expired(&key);
        let found = hub.boxed(find_or_load(hub, name, SubstreamParams::default(), is_expired));
        is_expired() && found.await.is_ok_and(|document| document.read(|engine| engine.covers(token)))
    }

    /// Works like [`expire`](Host::expire) for a JSON document that this host has just created. The expiry time is void
    /// if another host has created the document earlier, or without one.
    pub async fn expire_creation(&self, name: &str, after: Option<Duration>) -> Result<bool, DeleteError> {
        deletions::expire_creation(self.hub(), name, after).await
    }

    /// Returns whether this host has a record of an [`expire`](Host::expire) call for a document, even one that cleared
    /// the TTL.
    #[must_use]
    pub fn has_expiry(&self, name: &str) -> bool {
        self.hub().host.tombstones.lock().record(&self.hub().key_of(name)).has_expiry()
    }

    /// Checks that all members have announced support for deletion.
    ///
    /// # Errors
    /// [`DeleteError::OldMembers`], with which [`delete`](Host::delete) and [`expire`](Host::expire) would fail.
    pub fn check_deletion(&self) -> Result<(), DeleteError> {
        let names = deletions::old_members(self.hub());
        if names.is_empty() { Ok(()) } else { Err(DeleteError::OldMembers { names }) }
    }

    /// Checks that [`expire`](Host::expire) would not fail with [`DeleteError::ClockBehind`].
    pub fn check_clock(&self) -> Result<(), DeleteError> {
        deletions::check_clock(self.hub())
    }

    /// Returns the number of names with a recorded deletion or expiry time.
    #[must_use]
    pub fn tombstone_count(&self) -> usize {
        self.hub().host.tombstones.lock().len()
    }

    /// Returns a mark that identifies the locally known deletions of `name`. Loads no document.
    #[must_use]
    pub fn deletion_mark(&self, name: &str) -> DeletionMark {
        self.hub().host.tombstones.lock().mark(&self.hub().key_of(name), env::wall_ms())
    }

    /// Compares the locally known deletions of `name` with a mark from any host.
    ///
    /// - `Less`: this host lacks a deletion, and may still show the deleted document.
    /// - `Equal`: both hosts refer to the same document. The updates of a token taken with the mark will arrive.
    /// - `Greater`: that document has since been deleted, so those updates never arrive. This is also the result for a
    ///   mark older than [`keep_tombstones`](crate::NetConfig::keep_tombstones).
    #[must_use]
    pub fn compare_deletions(&self, name: &str, mark: DeletionMark) -> Ordering {
        self.hub().host.tombstones.lock().compare(&self.hub().key_of(name), mark, env::wall_ms())
    }

    /// Waits until this host has the deletions of a mark. Returns [`compare_deletions`](Host::compare_deletions), which is
    /// `Less` only after the time limit.
    pub async fn wait_for_deletions(&self, name: &str, mark: DeletionMark, limit: Duration) -> Ordering {
        let arrived = async {
            while self.compare_deletions(name, mark).is_lt() {
                sleep(POLL_INTERVAL).await;
            }
            // The tombstone arrives a moment before the copy is dropped.
            if self.hub().find(name).is_some_and(|document| document.is_deletion_pending()) {
                drop(self.hub().host.documents.loading.lock().await);
            }
        };
        self.hub().enter(within(limit, arrived)).await;
        self.compare_deletions(name, mark)
    }

    /// Opens a document like [`open`](Host::open), but does not create it. Use it on a host that [keeps all
    /// documents](crate::HostBuilder::keep_all), for client replicas that might never write.
    ///
    /// If this host lacks the document, the result is an empty *draft*. The host does not list, store or offer a draft, and
    /// discards it after its last handle. It becomes a document with its first change, with a call of `open`, or when a
    /// peer offers it. A type with a [`BoundedCounter`](crdt_core::BoundedCounter) has no drafts: its document is created.
    ///
    /// # Errors
    /// As [`open`](Host::open).
    pub async fn open_draft<T: Replicated>(&self, name: &str) -> Result<Node<T>, OpenError> {
        // The store must record the replica ids of a document with escrow rights before a client connects.
        self.open_as(name, !T::HAS_RIGHTS).await
    }

    /// Returns the names of the drafts from [`open_draft`](Host::open_draft).
    #[must_use]
    pub fn drafts(&self) -> Vec<String> {
        self.hub().host.documents.drafts()
    }

    /// Returns the names that a change through an open handle would add to [`documents`](Host::documents): drafts, and open
    /// documents [without a value](crate::HostBuilder::list_only).
    #[must_use]
    pub fn unlisted(&self) -> Vec<String> {
        self.hub().host.documents.unlisted()
    }

    /// Returns whether [`documents`](Host::documents) has this name: see [`list_only`](crate::HostBuilder::list_only).
    #[must_use]
    pub fn is_listed(&self, name: &str) -> bool {
        let key = self.hub().key_of(name);
        self.hub().host.documents.is_listed(&key) && !self.hub().is_expired(&key)
    }

    /// Returns the number of named documents, loaded or evicted.
    #[must_use]
    pub fn document_count(&self) -> usize {
        drop(self.hub().update_expired());
        self.hub().host.documents.count_listed()
    }

    /// Returns one page of [`documents`](Host::documents): the first `limit` names that begin with `prefix` and follow
    /// `after`. That name need not exist, and is empty for the first page. The call does not read the names of other pages.
    #[must_use]
    pub fn documents_after(&self, prefix: &str, after: &str, limit: usize) -> Vec<String> {
        drop(self.hub().update_expired());
        self.hub().host.documents.listed((prefix, after), limit)
    }

    /// Like [`documents`](Host::documents), but includes those that have expired or have [no
    /// value](crate::HostBuilder::list_only).
    #[must_use]
    pub fn all_documents(&self) -> Vec<String> {
        self.hub().host.documents.names()
    }

    /// Returns the number of idle documents that are evicted from memory.
    #[must_use]
    pub fn resting(&self) -> usize {
        self.hub().host.documents.evicted_len()
    }

    /// Returns the estimated memory use of the loaded documents, in bytes: see
    /// [`NetConfig::awake_bytes`](crate::NetConfig::awake_bytes).
    #[must_use]
    pub fn awake_bytes(&self) -> usize {
        self.hub().host.documents.bytes()
    }

    /// Waits like [`catch_up`](Host::catch_up).
    ///
    /// # Errors
    /// The members that did not respond within `limit`.
    pub async fn try_catch_up(&self, name: &str, limit: Duration) -> Result<(), Silent> {
        keepers::catch_up(self.hub(), name, limit).await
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
    pub async fn wait_until_sure(&self, name: &str, limit: Duration) -> Result<(), Silent> {
        keepers::wait_until_sure(self.hub(), name, limit).await
    }

    /// Returns whether this host is the only replica host of `name`, or the only member. If so, it first waits until no
    /// former replica host can have the document.
    ///
    /// # Errors
    /// The members that have not confirmed the placement within the limit.
    pub async fn is_sole_holder(&self, name: &str, limit: Duration) -> Result<bool, Silent> {
        keepers::is_sole_holder(self.hub(), name, limit).await
    }

    /// Awaits `wait`, which needs data of the document `name`. If it is slow, requests that the peers prioritize that
    /// document.
    pub async fn expedited<R>(&self, name: &str, wait: impl Future<Output = R>) -> R {
        expedited(wait, || self.hub().expedite(name)).await
    }

    /// Waits until every member that keeps all documents has responded and been compared with this host. Fails early if
    /// all remaining members are unreachable.
    pub async fn hear_all(&self, limit: Duration) -> Result<(), Silent> {
        keepers::sync_with_all(self.hub(), limit).await
    }

    /// Returns whether [`wait_until_sure`](Host::wait_until_sure) succeeds at once for all names.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.hub().review().is_complete()
    }

    /// Returns whether the peers reject this host's store, as in [`Reason::StoreRefused`](crate::Reason::StoreRefused).
    #[must_use]
    pub fn is_refused(&self) -> bool {
        self.hub().host.placement.completeness.read().is_refused()
    }

    /// Returns whether the peers consider this host retired, as in [`Reason::Retired`](crate::Reason::Retired).
    #[must_use]
    pub fn is_retired(&self) -> bool {
        self.hub().is_retired()
    }

    /// Returns whether all members have announced that they keep tombstones, and connect to each other for a stability
    /// round.
    #[must_use]
    pub fn all_keep_promises(&self) -> bool {
        self.hub().view().all_support_guarantees()
    }

    /// Like `all_keep_promises`, but all members must also have announced that they take escrow shares.
    #[must_use]
    pub fn all_take_shares(&self) -> bool {
        self.hub().view().all_take_shares()
    }

    /// Returns whether the program has opened a document in memory, other than for a [single use](Host::use_once).
    #[must_use]
    pub fn is_in_use(&self, name: &str) -> bool {
        self.hub().find(name).is_some_and(|document| !document.has_only_single_uses())
    }

    /// Returns whether the placement assigns `name` to this host.
    #[must_use]
    pub fn holds(&self, name: &str) -> bool {
        self.hub().holds(name)
    }

    /// Returns whether `name` is newly assigned to this host, and its document may still exist only on other hosts. A
    /// read would then miss it. A write is not lost, but is concurrent with the whole document.
    #[must_use]
    pub fn is_arriving(&self, name: &str) -> bool {
        moves::is_arriving(&mut &**self.hub(), name)
    }

    /// Like [`try_catch_up`](Host::try_catch_up), but for all names that start with `prefix`, including names unknown
    /// to this host. Queries only members that [keep all documents](crate::HostBuilder::keep_all), and takes at least
    /// two round trips.
    ///
    /// # Errors
    /// The members that did not respond within `limit`.
    pub async fn catch_up_below(&self, prefix: &str, limit: Duration) -> Result<(), Silent> {
        prefixes::catch_up(self.hub(), prefix, limit).await
    }

    /// Like [`catch_up_below`](Host::catch_up_below), but skips disconnected or unresponsive members.
    pub async fn hear_links_below(&self, prefix: &str, limit: Duration) -> Result<(), Silent> {
        self.unheard_below(prefix, limit).await.map(drop)
    }

    /// Like [`hear_links_below`](Host::hear_links_below), but returns the skipped members. The error lists the members
    /// whose changes are still arriving after `limit`.
    pub async fn unheard_below(&self, prefix: &str, limit: Duration) -> Result<Silent, Silent> {
        prefixes::catch_up_reachable(self.hub(), prefix, limit).await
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
        for document in hub.host.documents.loaded().into_iter().filter(|it| it.name.starts_with(prefix)) {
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
                result => prefixes::ignore_volatile(result)?,
            }
        }
        prefixes::ignore_volatile(self.deletions_durable(remaining()).await)
    }
}
