//! Host configuration and startup.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::host::Host;
use crate::host::net::document::access::Access;
use crate::host::net::document::factory::{make, value_check};
use crate::host::net::document::summary::Summaries;
use crate::host::proto::placement::PlacementError;
use crate::net::api::builder::Builder;
use crate::net::api::host_guard::HostGuard;
use crate::net::config::NetConfig;
use crate::net::env;
use crate::net::error::StartError;
use crate::net::replicated::{Replicated, SharedMachine};
use crate::net::tasks::timers;
use crate::net::tls::certs::Identity;
use crate::proto::machine::Machine;
use crate::proto::{Config, Now, Placement};
use crate::store::Store;

/// The settings of a host that is about to start, from [`Host::builder`].
#[derive(Debug, Default)]
#[must_use = "a builder does nothing until it is started"]
pub struct HostBuilder {
    /// The settings shared with `Node`. The document type is unused.
    node: Builder<()>,
}

/// # Starting
impl Host {
    /// Returns a builder for the settings of a host. They are those of a node.
    pub fn builder() -> HostBuilder {
        HostBuilder::default()
    }
}

impl HostBuilder {
    /// Sets the UDP address to listen on: see [`Builder::listen`]. Required.
    pub fn listen(self, address: SocketAddr) -> Self {
        Self { node: self.node.listen(address) }
    }

    /// Sets the certificate of the host: see [`Builder::identity`]. Required.
    pub fn identity(self, identity: Identity) -> Self {
        Self { node: self.node.identity(identity) }
    }

    /// Adds addresses of peers: see [`Builder::peers`].
    pub fn peers<P: ToString>(self, peers: impl IntoIterator<Item = P>) -> Self {
        Self { node: self.node.peers(peers) }
    }

    /// Adds the address of one peer, and its name: see [`Builder::peer`].
    pub fn peer(self, address: impl ToString, name: impl Into<String>) -> Self {
        Self { node: self.node.peer(address, name) }
    }

    /// Finds the other hosts on the local network: see [`Builder::find_peers`].
    #[cfg(feature = "mdns")]
    pub fn find_peers(self) -> Self {
        Self { node: self.node.find_peers() }
    }

    /// Sets the limits and intervals of the protocol: see [`Builder::config`].
    pub fn config(self, config: Config) -> Self {
        Self { node: self.node.config(config) }
    }

    /// Rejects peers with these names: see [`Builder::revoked`].
    pub fn revoked<N: Into<String>>(self, names: impl IntoIterator<Item = N>) -> Self {
        Self { node: self.node.revoked(names) }
    }

    /// Accepts connections only from these networks: see [`Builder::allow_from`].
    pub fn allow_from<N: ToString>(self, networks: impl IntoIterator<Item = N>) -> Self {
        Self { node: self.node.allow_from(networks) }
    }

    /// Sets the store for all documents.
    pub fn store(self, store: impl Store + 'static) -> Self {
        Self { node: self.node.store(store) }
    }

    /// Retires any member that has been unreachable for this long: see [`Builder::retire_after`].
    pub fn retire_after(self, absence: Duration) -> Self {
        Self { node: self.node.retire_after(absence) }
    }

    /// Links the host to about eight members instead of all: see [`Builder::few_links`].
    pub fn few_links(self) -> Self {
        Self { node: self.node.few_links() }
    }

    /// Sets the limits and intervals of the connections.
    pub fn net(self, net: NetConfig) -> Self {
        Self { node: self.node.net(net) }
    }

    /// Also keeps documents that this host never opened, for the peers that open them. Use it for servers.
    ///
    /// The host does not need the documents' types. It stores the documents, runs anti-entropy on them, and forwards
    /// their updates. After startup, it is not [ready](Host::readiness) until it has caught up with the peers that
    /// respond.
    #[doc(alias("relay", "hub", "server"))]
    pub fn keep_all(mut self) -> Self {
        self.node.settings.host.keeps_all = true;
        self
    }

    /// Like [`keep_all`](Self::keep_all) with [`count_conflicts`](Self::count_conflicts), for a program that opens only
    /// documents of type `T`. Knowing the type lets the host keep texts and lists in about the size of their content.
    ///
    /// If a document's data does not match the type, the host rejects it once. When the peer retries, the host keeps
    /// the document untyped.
    pub fn keep_all_as<T: Replicated>(mut self) -> Self {
        self.node.settings.host.kept_type = Some((make::<T>, T::IS_STRUCT));
        self.keep_all().count_conflicts::<T>()
    }

    /// Also counts the open conflicts of documents that no program has opened since the start, if they have this type.
    ///
    /// The store keeps the count of each document. If a document has changed without a new count, for example before a crash,
    /// the host reads a copy of it. This takes up to a tenth of one core.
    /// The result is part of [`ConflictCounts::open`](crate::status::ConflictCounts::open).
    pub fn count_conflicts<T: Replicated>(mut self) -> Self {
        self.node.settings.host.assumed_type = Some(Summaries::of::<T>());
        self
    }

    /// Omits documents of type `T` from [`Host::documents`] if `has_value` returns
    /// `false`. The host still stores and replicates them. `has_value` runs after every change, so it must be fast.
    ///
    /// After startup, an evicted document is listed until it is loaded, or until
    /// [`count_conflicts`](Self::count_conflicts) has evaluated it. The result is persisted, so `has_value` must behave
    /// the same across restarts.
    #[doc(hidden)]
    pub fn list_only<T: Replicated>(mut self, has_value: fn(&T) -> bool) -> Self {
        self.node.settings.host.value_check = Some(value_check(has_value));
        self
    }

    /// Announces that the program serves its [`incoming_calls`](Host::incoming_calls), so that it can own names.
    #[doc(hidden)]
    pub fn decide_creations(mut self) -> Self {
        self.node.settings.host.decides_creations = true;
        self
    }

    /// Keeps a new host from forming a cluster alone: see [`Builder::must_join`].
    #[doc(alias("replace", "bootstrap"))]
    pub fn must_join(self) -> Self {
        Self { node: self.node.must_join() }
    }

    /// Decides which peer may read or write which document. The rule gets the name of the peer from its
    /// certificate, and the name of the document. Default: every member may write every document.
    ///
    /// Each host decides for itself. Set the rule on all hosts, also on devices, because members link to each other.
    ///
    /// The rule must be fast. If its results change, call [`Host::recheck_access`]. It restricts replication with a
    /// peer, not authorship: a peer with write access can also forward other writers' updates.
    ///
    /// ```
    /// use crdt_sync::{Access, Host};
    ///
    /// let builder = Host::builder().access(|peer, document| match document.split_once('/') {
    ///     Some(("boards", _)) if peer.starts_with("server-") => Access::Write,
    ///     Some(("public", _)) => Access::Read,
    ///     _ => Access::None,
    /// });
    /// ```
    #[doc(alias("permissions", "authorization", "acl"))]
    pub fn access(mut self, rule: impl Fn(&str, &str) -> Access + Send + Sync + 'static) -> Self {
        self.node.settings.host.access = Some(Box::new(rule));
        self
    }

    /// Assigns each document to a subset of the hosts. Implies [`keep_all`](Self::keep_all) for the names assigned to
    /// this host, and further restricts the [`access`](Self::access) rule. Set the same placement on all hosts.
    /// [`Host::place`] changes it later.
    ///
    /// Other hosts receive neither the document nor its name. Opening it there fails with
    /// [`OpenError::Elsewhere`](crate::host::OpenError::Elsewhere). Startup fails if [`few_links`](Self::few_links) is also
    /// set.
    pub fn placement(mut self, placement: Placement) -> Self {
        self.node.settings.host.placement = placement;
        self.keep_all()
    }

    /// See [`Builder::on_current_runtime`].
    #[doc(hidden)]
    pub fn on_current_runtime(self) -> Self {
        Self { node: self.node.on_current_runtime() }
    }

    /// Starts the host on the [threads of the library](crate::Node#threads). It has no documents until [`Host::open`].
    ///
    /// # Errors
    /// As [`Builder::start`].
    pub async fn start(self) -> Result<Host, StartError> {
        let config = self.node.settings.check()?;
        if config.few_links && !self.node.settings.host.placement.is_empty() {
            return Err(PlacementError::Unsupported.into());
        }
        let engine = Machine::without_document(config, env::random(), Now::default())?;
        let hub = self.node.settings.start(Arc::new(SharedMachine::new(engine)), false).await?;
        timers::start_timer(&hub, &hub.root);
        Ok(Host::new(Arc::new(HostGuard(hub))))
    }
}
