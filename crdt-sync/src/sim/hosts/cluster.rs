//! The calls for whole hosts: their faults, and the actions of an operator.

use std::time::Duration;

use crdt_core::Doc;
use crdt_core::codec::Wire;

use super::disk::{HostDisk, NameRecord};
use super::effects::run;
use super::host::{EPOCH_MS, Host, Settings};
use super::{Flying, Hosts};
use crate::proto::digest::key_of;
use crate::proto::duties::{deletions, expiry};
use crate::proto::keepers::view::ClusterView;
use crate::proto::{Config, HostState, Placement, TryUpdateError};
use crate::sim::error::SimError;

/// The settings of [`Hosts::cluster`]. The hosts are named `host-0`, `host-1` and so on.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct HostsConfig {
    /// The number of hosts.
    pub hosts: usize,
    /// The placement at the first start. By default all hosts hold all names.
    pub placement: Placement,
    /// The least lifetime of a tombstone. Default one minute.
    pub keep_tombstones: Duration,
    /// The idle time after which a document leaves memory. Default five seconds.
    pub rest_after: Duration,
    /// See [`Config::batch_bytes`]. With a low value, a state transfer has many chunks.
    pub batch_bytes: usize,
    /// See [`Config::store_log_bytes`]. With a low value, a returning host needs state transfers.
    pub store_log_bytes: usize,
}

/// Something that a whole host has done by itself, from [`Hosts::next_event`].
#[derive(Debug)]
#[non_exhaustive]
pub enum HostEvent<T: Wire> {
    /// A host has removed a document whose deadline has passed.
    Expired {
        /// The host.
        host: usize,
        /// The name of the document.
        name: String,
        /// The removed copy.
        doc: Box<Doc<T>>,
        /// The deletion, as in [`NameRecord::deletions`].
        stamp: u64,
    },
    /// A host has dropped a document that it no longer holds.
    HandedOver {
        /// The host.
        host: usize,
        /// The name of the document.
        name: String,
    },
    /// A host removes an old tombstone. Its disk still has it.
    Purged {
        /// The host.
        host: usize,
    },
    /// A link has ended, because a store has missed deletions whose tombstones are gone.
    Refused {
        /// The host with that store.
        host: usize,
    },
    /// A [wait for the keepers](Hosts::catch_up) has succeeded.
    CaughtUp {
        /// The host.
        host: usize,
        /// The number of the wait.
        number: u64,
    },
    /// A [stop](Hosts::stop) has ended.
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
    /// Returns whole hosts without links, as `crdt-host` runs them.
    ///
    /// Each one keeps all documents that it holds, and has all others as configured peers. Unlike the hosts of
    /// [`new`](Self::new), they exchange their rosters and clocks, remove expired documents and old tombstones, and follow a
    /// placement. Each commit takes a random time.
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
        Self::of((0..config.hosts).map(|at| Settings::whole(at, config)), seed)
    }

    /// Lets time pass until the next event, but not beyond this [`elapsed`](Self::elapsed) time. Events wait until they are
    /// taken.
    ///
    /// # Panics
    /// If a host refuses a frame of another one.
    pub fn next_event(&mut self, until: Duration) -> Option<HostEvent<T>> {
        while self.events.is_empty() && self.step(until) {}
        self.events.pop_front()
    }

    /// Returns the virtual time since the beginning.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.now
    }

    /// Returns the true time in milliseconds since 1970.
    #[must_use]
    pub fn wall_ms(&self) -> u64 {
        EPOCH_MS + self.now.as_millis() as u64
    }

    /// Sets the clock of a host this many milliseconds ahead of the true time. It stays so after a restart.
    pub fn set_clock(&mut self, host: usize, ahead_ms: i64) {
        let host = &mut self.hosts[host];
        host.duties.has_news |= std::mem::replace(&mut host.settings.ahead_ms, ahead_ms) != ahead_ms;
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
        match self.act(host, |host| host.write(name, |machine, now| machine.try_update(now, None, edit)))? {
            Ok(written) => Ok(Ok(written.value)),
            Err(TryUpdateError::Closure(error)) => Ok(Err(error)),
            Err(TryUpdateError::Update(error)) => Err(error.into()),
        }
    }

    /// Lets a document expire after this time, or never. Returns whether the host has set the deadline.
    pub fn expire(&mut self, host: usize, name: &str, after: Option<Duration>) -> bool {
        self.act(host, |host| host.is_up && run(deletions::expire(host, name, after)))
    }

    /// Returns whether a host hides a name, because its deadline has passed.
    pub fn is_expired(&mut self, host: usize, name: &str) -> bool {
        self.act(host, |host| expiry::is_expired(host, name))
    }

    /// Asks the keepers of an expired name and then removes its document, as a host does before a write to it.
    pub fn reap(&mut self, host: usize, name: &str) {
        self.act(host, |host| host.reap(name));
    }

    /// Begins to wait for the keepers of a name, or for all members and documents. Returns the number of the wait for
    /// [`HostEvent::CaughtUp`]. The host gives up after ten seconds.
    pub fn catch_up(&mut self, host: usize, name: Option<&str>) -> u64 {
        self.last_wait += 1;
        let number = self.last_wait;
        self.act(host, |host| host.catch_up(number, name));
        number
    }

    /// Returns whether a host runs.
    #[must_use]
    pub fn is_up(&self, host: usize) -> bool {
        self.hosts[host].is_up
    }

    /// Returns the state of a host, or `None` if it is down.
    pub fn state(&mut self, host: usize) -> Option<HostState> {
        if !self.is_up(host) {
            return None;
        }
        Some(self.act(host, |host| host.review().state))
    }

    /// Returns whether a host runs, and has the documents that it needs to serve.
    pub fn is_ready(&mut self, host: usize) -> bool {
        self.is_up(host) && self.act(host, Host::is_ready)
    }

    /// Returns whether a host knows that it has lost no data of a name. Requests with a key or a deadline need that.
    pub fn is_sure(&mut self, host: usize, name: &str) -> bool {
        self.is_up(host) && self.act(host, |host| host.is_sure(name))
    }

    /// Returns whether a loaded document is [partial](crate::proto::Engine::is_partial).
    #[doc(hidden)]
    #[must_use]
    pub fn is_partial(&self, host: usize, name: &str) -> bool {
        self.hosts[host].engine(name).is_some_and(|engine| engine.has_old_fragment())
    }

    /// Returns whether a loaded document has a part of a state transfer beside it.
    #[doc(hidden)]
    #[must_use]
    pub fn has_pending_chunks(&self, host: usize, name: &str) -> bool {
        self.hosts[host].engine(name).is_some_and(|engine| engine.has_pending_chunks())
    }

    /// Returns how many confirmations of a mesh the documents of a host have received since its start.
    #[doc(hidden)]
    #[must_use]
    pub fn confirmations(&self, host: usize) -> u64 {
        self.hosts[host].confirmations
    }

    /// Returns whether a host knows that all members have this version.
    #[doc(hidden)]
    pub fn all_keep_promises(&mut self, host: usize) -> bool {
        self.act(host, |host| ClusterView::of(host).all_keep_promises())
    }

    /// Ends a host at once. It loses everything that its disk lacks, and is down until its [`restart`](Self::restart).
    pub fn crash(&mut self, host: usize) {
        self.frozen.remove(&host);
        self.hosts[host].crash();
        for other in 0..self.hosts.len() {
            self.cut(host, other);
        }
    }

    /// Pauses the process of a host, as `SIGSTOP` does. Make no calls on it until its [`thaw`](Self::thaw).
    ///
    /// A [`cut`](Self::cut) meanwhile ends only the peer's side of a link, like a timeout there. The thawed host keeps its side
    /// until the next `cut` or [`link`](Self::link).
    pub fn freeze(&mut self, host: usize) {
        self.frozen.entry(host).or_default();
    }

    /// Lets a frozen host continue. It first reads the frames that have arrived meanwhile.
    pub fn thaw(&mut self, host: usize) {
        for Flying { from, stream, frame, .. } in self.frozen.remove(&host).unwrap_or_default() {
            if self.hosts[host].links.contains_key(&from) {
                self.act(host, |host| host.link_context(from).handle(stream, &frame));
            }
        }
    }

    /// Begins an orderly stop, which ends with [`HostEvent::Stopped`].
    pub fn stop(&mut self, host: usize) {
        if self.is_up(host) {
            self.act(host, Host::stop);
        }
    }

    /// Gives a host another placement, which closes its links. A host that is down uses it at its next start.
    pub fn place(&mut self, host: usize, placement: Placement) {
        self.hosts[host].settings.placement = placement;
        if self.is_up(host) {
            self.act(host, Host::place);
        }
    }

    /// Lets a host take over the stranded units of all stocks, as `crdt-host reclaim` does. It tries for a minute.
    pub fn reclaim(&mut self, host: usize) {
        if self.is_up(host) {
            self.act(host, Host::reclaim);
        }
    }

    /// Returns a backup of a host. Returns `None` if the host is down, or may lack documents.
    pub fn back_up(&mut self, host: usize) -> Option<HostDisk<T>> {
        if !self.is_up(host) {
            return None;
        }
        self.act(host, Host::back_up)
    }

    /// Ends a host, and replaces its disk by an empty one.
    pub fn wipe(&mut self, host: usize) {
        self.restore(host, &HostDisk::empty());
    }

    /// Ends a host, and replaces its disk by a copy of this one.
    pub fn restore(&mut self, host: usize, backup: &HostDisk<T>) {
        self.hosts[host].disk = backup.clone();
        // A single host has no cluster that it must join.
        self.hosts[host].settings.is_replaced = self.hosts.len() > 1;
        self.crash(host);
    }

    /// Ends both hosts, and puts the disk of the first one into the second one. So its store gets a new name.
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

    /// Returns what a host knows about the deletions and the deadline of a name.
    #[must_use]
    pub fn record(&self, host: usize, name: &str) -> NameRecord {
        let host = &self.hosts[host];
        NameRecord::of(&host.tombstones.record(&key_of(&host.config.cluster, name)))
    }
}
