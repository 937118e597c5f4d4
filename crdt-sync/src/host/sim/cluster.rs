//! Fault injection and operator actions for cluster hosts.

use std::time::Duration;

use crdt_core::Doc;
use crdt_core::codec::Wire;

use super::disk::{HostDisk, NameRecord};
use super::effects::run;
use super::host::{EPOCH_MS, Host, Settings};
use super::{Hosts, InFlightFrame};
use crate::host::proto::replica_hosts::view::ClusterView;
use crate::host::proto::tasks::{deletions, expiry};
use crate::proto::names::key_of;
use crate::proto::{Config, HostState, Placement, TryUpdateError};
use crate::sim::error::SimError;

/// The settings of [`Hosts::cluster`]. The hosts are named `host-0`, `host-1` and so on.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct HostsConfig {
    /// The number of hosts.
    pub hosts: usize,
    /// The initial placement. By default, every host stores every document.
    pub placement: Placement,
    /// The minimum lifetime of a tombstone. Default: one minute.
    pub keep_tombstones: Duration,
    /// The idle time after which a document is evicted. Default: five seconds.
    #[doc(alias = "evict_after")]
    pub rest_after: Duration,
    /// See [`Config::batch_bytes`]. With a low value, a state transfer has many chunks.
    pub batch_bytes: usize,
    /// See [`Config::store_log_bytes`]. With a low value, a rejoining host needs state transfers.
    pub store_log_bytes: usize,
}

/// An event from the background tasks of a cluster host. See [`Hosts::next_event`].
#[derive(Debug)]
#[non_exhaustive]
pub enum HostEvent<T: Wire> {
    /// A host has removed an expired document.
    Expired {
        /// The host.
        host: usize,
        /// The name of the document.
        name: String,
        /// The removed copy.
        doc: Box<Doc<T>>,
        /// The timestamp of the deletion, as in [`NameRecord::deletions`].
        stamp: u64,
    },
    /// A host has dropped a document that the placement no longer assigns to it.
    HandedOver {
        /// The host.
        host: usize,
        /// The name of the document.
        name: String,
    },
    /// A host is garbage-collecting an old tombstone. The removal is not on disk yet.
    Purged {
        /// The host.
        host: usize,
    },
    /// A link was rejected, because a store has missed deletions whose tombstones were garbage-collected.
    Refused {
        /// The host with that store.
        host: usize,
    },
    /// A [wait for the replica hosts](Hosts::catch_up) has succeeded.
    CaughtUp {
        /// The host.
        host: usize,
        /// The id that `catch_up` returned.
        number: u64,
    },
    /// A [graceful shutdown](Hosts::stop) has completed.
    Stopped {
        /// The host.
        host: usize,
        /// The number of names with data that no peer has stored.
        only_here: usize,
    },
}

impl HostsConfig {
    /// Returns the default settings for this number of hosts.
    #[must_use]
    pub fn new(hosts: usize) -> Self {
        let Config { batch_bytes, store_log_bytes, .. } = Config::new("");
        Self {
            hosts,
            placement: Placement::default(),
            keep_tombstones: Duration::from_secs(60),
            rest_after: Duration::from_secs(5),
            batch_bytes,
            store_log_bytes,
        }
    }
}

impl<T: Wire> Hosts<T> {
    /// Creates unlinked cluster hosts, which behave like those of `crdt-host`.
    ///
    /// Each host stores all documents that are placed on it, and has all other hosts as configured peers. Unlike the
    /// hosts of [`new`](Self::new), they exchange membership lists and clock readings, remove expired documents and old
    /// tombstones, and follow a placement. Commits have random latency.
    ///
    /// ```
    /// use crdt_core::OrSet;
    /// use crdt_sync::sim::{Hosts, HostsConfig};
    /// use std::time::Duration;
    ///
    /// let mut hosts = Hosts::<OrSet<u8>>::cluster(&HostsConfig::new(3), 7)?;
    /// [(0, 1), (0, 2), (1, 2)].into_iter().for_each(|(a, b)| hosts.link(a, b));
    /// hosts.run_for(Duration::from_secs(5));
    /// hosts.write(0, "session", |set| set.insert(1))?;
    /// hosts.expire(0, "session", Some(Duration::from_secs(60)));
    ///
    /// // One clock is a day ahead.
    /// hosts.set_clock(1, 86_400_000);
    /// hosts.run_for(Duration::from_secs(50));
    /// assert_eq!(hosts.names(1), ["session"]);
    /// hosts.run_for(Duration::from_secs(20));
    /// assert!(hosts.names(1).is_empty());
    /// # Ok::<(), crdt_sync::sim::SimError>(())
    /// ```
    ///
    /// # Errors
    /// Never with the default configuration of the engine.
    pub fn cluster(config: &HostsConfig, seed: u64) -> Result<Self, SimError> {
        Self::from_settings((0..config.hosts).map(|at| Settings::clustered(at, config)), seed)
    }

    /// Returns the next queued event. If there is none, runs until one occurs or [`elapsed`](Self::elapsed) reaches
    /// `until`.
    ///
    /// # Panics
    /// If a host rejects a frame from another host.
    pub fn next_event(&mut self, until: Duration) -> Option<HostEvent<T>> {
        while self.events.is_empty() && self.step(until) {}
        self.events.pop_front()
    }

    /// Returns the virtual time since the beginning.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.now
    }

    /// Returns the wall-clock time without skew, in Unix milliseconds.
    #[must_use]
    pub fn wall_ms(&self) -> u64 {
        EPOCH_MS + self.now.as_millis() as u64
    }

    /// Sets the clock skew of a host in milliseconds. The skew persists across restarts.
    pub fn set_clock(&mut self, host: usize, ahead_ms: i64) {
        let host = &mut self.hosts[host];
        host.tasks.needs_review |= std::mem::replace(&mut host.settings.clock_skew_ms, ahead_ms) != ahead_ms;
    }

    /// Edits a document like [`write`](Self::write), but writes nothing if the closure fails.
    ///
    /// # Errors
    /// As `write`. The inner error is that of the closure.
    pub fn try_write<R, E>(
        &mut self,
        host: usize,
        name: &str,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<Result<R, E>, SimError> {
        match self.drive(host, |host| host.write(name, |machine, now| machine.try_update(now, None, edit)))? {
            Ok(written) => Ok(Ok(written.value)),
            Err(TryUpdateError::Closure(error)) => Ok(Err(error)),
            Err(TryUpdateError::Update(error)) => Err(error.into()),
        }
    }

    /// Sets the TTL of a document, or clears it with `None`. Returns whether the host accepted the change.
    pub fn expire(&mut self, host: usize, name: &str, after: Option<Duration>) -> bool {
        self.drive(host, |host| host.is_up && run(deletions::expire(host, name, after)))
    }

    /// Works like [`expire`](Self::expire) for a JSON document that the host has just created.
    #[doc(hidden)]
    pub fn expire_creation(&mut self, host: usize, name: &str, after: Option<Duration>) -> bool {
        self.drive(host, |host| host.is_up && run(deletions::expire_creation(host, name, after)))
    }

    /// Returns whether a host hides a name because it has expired.
    pub fn is_expired(&mut self, host: usize, name: &str) -> bool {
        self.drive(host, |host| expiry::is_expired(host, name))
    }

    /// Syncs with the replica hosts of an expired name and then removes its document, as a host does before it reuses
    /// the name.
    pub fn reap(&mut self, host: usize, name: &str) {
        self.drive(host, |host| host.reap(name));
    }

    /// Starts to sync with the replica hosts of `name`, or with all members for `None`. Returns an id that
    /// [`HostEvent::CaughtUp`] repeats. Times out after ten seconds.
    pub fn catch_up(&mut self, host: usize, name: Option<&str>) -> u64 {
        self.last_wait += 1;
        let number = self.last_wait;
        self.drive(host, |host| host.catch_up(number, name));
        number
    }

    /// Returns whether a host is running.
    #[must_use]
    pub fn is_up(&self, host: usize) -> bool {
        self.hosts[host].is_up
    }

    /// Returns the state of a host, or `None` if it is down.
    pub fn state(&mut self, host: usize) -> Option<HostState> {
        if !self.is_up(host) {
            return None;
        }
        Some(self.drive(host, |host| host.review().state))
    }

    /// Returns whether a host runs, and has the documents that it needs to serve.
    pub fn is_ready(&mut self, host: usize) -> bool {
        self.is_up(host) && self.drive(host, Host::is_ready)
    }

    /// Returns whether a host's data for a name is known to be complete. Requests with an idempotency key or a TTL
    /// require that.
    #[doc(alias = "is_complete")]
    pub fn is_sure(&mut self, host: usize, name: &str) -> bool {
        self.is_up(host) && self.drive(host, |host| host.is_complete(name))
    }

    /// Returns whether a loaded document is [partial](crate::proto::Engine::is_partial).
    #[doc(hidden)]
    #[must_use]
    pub fn is_partial(&self, host: usize, name: &str) -> bool {
        self.hosts[host].engine(name).is_some_and(|engine| engine.has_old_fragment())
    }

    /// Returns whether a loaded document has buffered chunks of an unfinished state transfer.
    #[doc(hidden)]
    #[must_use]
    pub fn has_pending_chunks(&self, host: usize, name: &str) -> bool {
        self.hosts[host].engine(name).is_some_and(|engine| engine.has_pending_chunks())
    }

    /// Returns how many mesh confirmations the documents of a host have received in this incarnation.
    #[doc(hidden)]
    #[must_use]
    pub fn confirmations(&self, host: usize) -> u64 {
        self.hosts[host].confirmations
    }

    /// Returns whether a host knows that all members have this version.
    #[doc(hidden)]
    pub fn all_keep_promises(&mut self, host: usize) -> bool {
        self.drive(host, |host| ClusterView::capture(host).all_support_guarantees())
    }

    /// Crashes a host. It loses all data that is not on disk, and stays down until its [`restart`](Self::restart).
    pub fn crash(&mut self, host: usize) {
        self.frozen.remove(&host);
        self.hosts[host].crash();
        for other in 0..self.hosts.len() {
            self.cut(host, other);
        }
    }

    /// Pauses the process of a host, as `SIGSTOP` does. Make no calls on it until its [`thaw`](Self::thaw).
    ///
    /// While the host is frozen, a [`cut`](Self::cut) closes only the peer's side of a link, like a timeout on the
    /// peer. The thawed host keeps its half-open side until the next `cut` or [`link`](Self::link).
    pub fn freeze(&mut self, host: usize) {
        self.frozen.entry(host).or_default();
    }

    /// Resumes a frozen host. It first reads the frames that arrived in the meantime.
    pub fn thaw(&mut self, host: usize) {
        for InFlightFrame { from, stream, frame, .. } in self.frozen.remove(&host).unwrap_or_default() {
            if self.hosts[host].links.contains_key(&from) {
                self.drive(host, |host| host.link_context(from).handle(stream, &frame));
            }
        }
    }

    /// Begins a graceful shutdown, which ends with [`HostEvent::Stopped`].
    pub fn stop(&mut self, host: usize) {
        if self.is_up(host) {
            self.drive(host, Host::stop);
        }
    }

    /// Changes the placement of a host, which closes its links. A host that is down applies it on restart.
    pub fn place(&mut self, host: usize, placement: Placement) {
        self.hosts[host].settings.placement = placement;
        if self.is_up(host) {
            self.drive(host, Host::apply_placement);
        }
    }

    /// Makes a host take over the stranded escrow rights of all bounded counters, as `crdt-host reclaim` does. Times
    /// out after a minute.
    pub fn reclaim(&mut self, host: usize) {
        if self.is_up(host) {
            self.drive(host, Host::reclaim);
        }
    }

    /// Returns a backup of a host. Returns `None` if the host is down, or may lack documents.
    pub fn back_up(&mut self, host: usize) -> Option<HostDisk<T>> {
        if !self.is_up(host) {
            return None;
        }
        self.drive(host, Host::back_up)
    }

    /// Crashes a host, and replaces its disk with an empty one.
    pub fn wipe(&mut self, host: usize) {
        self.restore(host, &HostDisk::empty());
    }

    /// Crashes a host, and replaces its disk with a copy of `backup`.
    pub fn restore(&mut self, host: usize, backup: &HostDisk<T>) {
        self.hosts[host].disk = backup.clone();
        // A single host has no cluster that it must join.
        self.hosts[host].settings.is_replaced = self.hosts.len() > 1;
        self.crash(host);
    }

    /// Crashes both hosts, and moves the disk of `from` into `to`. The store then runs under a new host name.
    pub fn move_disk(&mut self, from: usize, to: usize) {
        self.hosts[to].disk = self.hosts[from].disk.shared();
        self.crash(to);
        self.wipe(from);
    }

    /// Replaces the configured peers of a host.
    pub fn set_peers(&mut self, host: usize, peers: &[usize]) {
        if let Some(configured) = &mut self.hosts[host].settings.peers {
            *configured = peers.iter().copied().filter(|peer| *peer != host).collect();
        }
    }

    /// Returns the disk of a host.
    #[must_use]
    pub fn disk(&self, host: usize) -> &HostDisk<T> {
        &self.hosts[host].disk
    }

    /// Returns the deletions and the expiry time that a host has recorded for a name.
    #[must_use]
    pub fn record(&self, host: usize, name: &str) -> NameRecord {
        let host = &self.hosts[host];
        NameRecord::from_tombstone(&host.tombstones.record(&key_of(&host.config.cluster, name)))
    }
}
