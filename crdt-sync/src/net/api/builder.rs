//! Node configuration and startup.

use std::collections::BTreeSet;
use std::fmt;
use std::marker::PhantomData;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tracing::Instrument;

use super::exit;
use super::host_guard::HostGuard;
use super::node::Node;
use crate::net::config::NetConfig;
use crate::net::document::guard::DocumentGuard;
use crate::net::document::node_task::node_task;
use crate::net::document::store::StoreHandle;
use crate::net::document::typed::Document;
use crate::net::env::BoxFuture;
use crate::net::error::StartError;
use crate::net::hub::{Hub, Parts, spawn};
use crate::net::link::peer_table::DialTarget;
use crate::net::replicated::{Replicated, SharedMachine};
use crate::net::runtime::NodeRuntime;
use crate::net::seam::{HostLayer, Start};
#[cfg(feature = "mdns")]
use crate::net::tasks::dial::lan::Lan;
use crate::net::tasks::dial::members::link_members;
use crate::net::tasks::dial::start_dialling;
use crate::net::tasks::persist::root;
use crate::net::tasks::{accept, join, monitor, presence, timers};
use crate::net::tls::certs::{Identity, check_name};
use crate::net::transport::allowlist::Network;
use crate::net::transport::socket;
use crate::net::transport::trust::{Trust, explain};
use crate::net::{env, layer};
use crate::proto::document::Typed;
use crate::proto::machine::Machine;
use crate::proto::readiness::origin::StoreOrigin;
use crate::proto::{Config, Now};
use crate::store::Store;

/// The settings of a node that is about to start, from [`Node::builder`].
#[must_use = "a builder does nothing until it is started"]
pub struct Builder<T> {
    pub(crate) settings: Box<Settings>,
    value: PhantomData<fn() -> T>,
}

/// # Starting
impl<T: Replicated> Node<T> {
    /// Returns a builder for the settings of a node.
    pub fn builder() -> Builder<T> {
        Builder::default()
    }
}

/// All settings except the type of the document.
#[derive(Default)]
pub(crate) struct Settings {
    listen: Option<SocketAddr>,
    identity: Option<Identity>,
    peers: Vec<DialTarget>,
    config: Option<Config>,
    net: NetConfig,
    revoked: BTreeSet<String>,
    allowed: Vec<String>,
    store: Option<Box<dyn Store>>,
    frozen: bool,
    few_links: bool,
    reuse_replica_ids: bool,
    retire_after: Option<Duration>,
    evict_after: Option<Duration>,
    #[cfg(feature = "mdns")]
    finds_peers: bool,
    must_join: bool,
    borrows_runtime: bool,
    pub(crate) host: layer::Settings,
}

impl<T> Default for Builder<T> {
    fn default() -> Self {
        Self { settings: Settings::boxed(), value: PhantomData }
    }
}

impl<T> fmt::Debug for Builder<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Settings { listen, identity, peers, store, .. } = &*self.settings;
        f.debug_struct("Builder")
            .field("listen", listen)
            .field("identity", identity)
            .field("peers", &peers.iter().map(|peer| &peer.host).collect::<Vec<_>>())
            .field("store", &store.as_ref().map(|store| store.place()))
            .finish_non_exhaustive()
    }
}

impl<T> Builder<T> {
    /// Sets the UDP address to listen on. Port 0 selects a free port. Required.
    pub fn listen(mut self, address: SocketAddr) -> Self {
        self.settings.listen = Some(address);
        self
    }

    /// Sets the certificate of the node, which contains its name, and the trusted authorities. Required.
    /// [`Identity::from_secret`] is the simplest way to create an identity.
    pub fn identity(mut self, identity: Identity) -> Self {
        self.settings.set_identity(identity);
        self
    }

    /// Adds addresses of peers, as `host:port`. The node dials all addresses of a host name, and looks the
    /// name up again regularly. One address of one member is enough: the node learns of the others from it.
    /// [`Node::add_peer`] adds more addresses later.
    ///
    /// A new node is not [ready](Node::wait_ready) until it has the data of an established member, or every address has responded.
    #[doc(alias("bootstrap", "seeds"))]
    pub fn peers<P: ToString>(mut self, peers: impl IntoIterator<Item = P>) -> Self {
        self.settings.peers.extend(peers.into_iter().map(|peer| DialTarget::new(peer.to_string(), None)));
        self
    }

    /// Adds a peer's address and its expected name. Any other node at that address, even a member, is rejected with
    /// [`LinkError::WrongName`](crate::LinkError::WrongName) before anything is sent. If the address now belongs to
    /// another machine, the error names that node.
    ///
    /// ```
    /// use crdt_core::OrSet;
    /// use crdt_sync::{LinkError, Node, Notice, certs::Ca};
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let (ca, any) = (Ca::generate("shop")?, "127.0.0.1:0".parse()?);
    /// let paris = Node::<OrSet<String>>::builder().listen(any).identity(ca.issue("paris")?).start().await?;
    /// let tokyo = Node::<OrSet<String>>::builder().listen(any).identity(ca.issue("tokyo")?);
    /// let tokyo = tokyo.peer(paris.local_addr(), "london").start().await?;
    /// let Some(Notice::Refused { error, .. }) = tokyo.subscribe().next().await else { panic!() };
    /// let (expected, found) = ("london".to_owned(), "paris".to_owned());
    /// assert_eq!(error, LinkError::WrongName { expected, found });
    /// # Ok(())
    /// # }
    /// ```
    pub fn peer(mut self, address: impl ToString, name: impl Into<String>) -> Self {
        self.settings.peers.push(DialTarget::new(address.to_string(), Some(name.into())));
        self
    }

    /// Finds the other nodes of the cluster on the local network, with multicast DNS. All of them need this setting, or a link
    /// to one that has it.
    ///
    /// The node announces its address with a hash of the cluster's name, on the interfaces of [`listen`](Builder::listen). So
    /// listen on `0.0.0.0:0`, and allow UDP port 5353. A found node must pass the same check of its certificate as any peer.
    /// Routers and most cloud networks do not forward multicast, so use [`peers`](Builder::peers) there.
    #[cfg(feature = "mdns")]
    #[doc(alias("discovery", "mDNS", "zeroconf", "bonjour", "LAN"))]
    pub fn find_peers(mut self) -> Self {
        self.settings.finds_peers = true;
        self
    }

    /// Sets the limits and intervals of the protocol. The default is [`Config::new`] with the cluster of the
    /// identity. The cluster must be that of the certificate. The name must be too, unless it is empty.
    pub fn config(mut self, config: Config) -> Self {
        self.settings.config = Some(config);
        self
    }

    /// Rejects nodes with these names from startup. In contrast, [`Node::revoke`] lasts only until the node stops.
    pub fn revoked<N: Into<String>>(mut self, names: impl IntoIterator<Item = N>) -> Self {
        self.settings.revoked.extend(names.into_iter().map(Into::into));
        self
    }

    /// Accepts connections only from these networks, such as `10.0.0.0/8`, `2001:db8::/32` or `192.0.2.7`.
    /// Packets from other addresses are dropped without a response or any cryptographic work. By default any address
    /// may connect, given a valid certificate.
    ///
    /// This does not limit the addresses that the node dials. A firewall with the same rule needs one UDP
    /// port: that of [`listen`](Builder::listen).
    #[doc(alias("firewall", "allow-list", "whitelist"))]
    pub fn allow_from<N: ToString>(mut self, networks: impl IntoIterator<Item = N>) -> Self {
        self.settings.allowed.extend(networks.into_iter().map(|network| network.to_string()));
        self
    }

    /// Sets the store that persists data across restarts. The node recovers its state from it. Without a store, all
    /// data is lost when the process exits, and the node announces to its peers that it is volatile.
    pub fn store(mut self, store: impl Store + 'static) -> Self {
        self.settings.store = Some(Box::new(store));
        self
    }

    /// Keeps a new node from forming a cluster alone: it is not [ready](Node::wait_ready) until another member has responded.
    ///
    /// A new node always waits for its listed addresses. So this call matters only if the list is empty or leads to the node itself,
    /// for example a DNS name that omits the other nodes while they are down. It has no effect on a store that has been ready.
    #[doc(alias("replace", "bootstrap"))]
    pub fn must_join(mut self) -> Self {
        self.settings.must_join = true;
        self
    }

    /// Starts the node frozen, with the data of its store: see [`Node::freeze`].
    pub fn frozen(mut self) -> Self {
        self.settings.frozen = true;
        self
    }

    /// Links the node to about eight members instead of all. Use it on all nodes of a cluster with more than 100.
    ///
    /// All nodes still receive everything, because members forward updates. Propagation then takes several round trips
    /// instead of one. The node also stores the [named documents](Node::host) of other members in order to forward
    /// them. See [`HostBuilder::keep_all`](crate::HostBuilder::keep_all).
    ///
    /// Nodes without this setting can be in the same cluster. They keep links to all members.
    ///
    /// - [`Node::replicated`] opens extra connections for the duration of the call. For more than 96 nodes, raise
    ///   [`Config::max_peers`](crate::Config::max_peers).
    /// - For garbage collection, the node with the lowest name contacts all members. If the tombstones remain, the other nodes
    ///   try in name order.
    /// - A seed accepts `max_peers` new nodes at a time, so list several seeds if hundreds start at once.
    #[doc(alias("partial mesh", "neighbours", "overlay", "scale"))]
    pub fn few_links(mut self) -> Self {
        self.settings.few_links = true;
        self
    }

    /// Makes [`start`](Self::start) wait up to two seconds for a used replica id, so that the first write can continue it.
    ///
    /// A counter has one entry for each replica id that has changed it. If the type has a counter, [`Node::shutdown`] therefore
    /// hands the id to a peer, and a later node continues it, under any name. By default, only [`Node::wait_ready`] waits for
    /// such an id, and an earlier write can cost a new one. So do a crash, and a shutdown without a peer. An id does not identify
    /// one node or one author.
    ///
    /// This call also enables the reuse for a type without a counter. A type with `Json` or `BoundedCounter` reuses no ids, and
    /// its start fails with this call. The named documents of [`Node::host`] reuse none either.
    #[doc(alias("pruning", "handoff", "actor id"))]
    pub fn reuse_replica_ids(mut self) -> Self {
        self.settings.reuse_replica_ids = true;
        self
    }

    /// Lets garbage collection continue without a member that has been unreachable for this long, such as a crashed pod. The
    /// member can rejoin at any time, and loses no write.
    ///
    /// Choose more than the longest partition: see [`Config::evict_after`]. Escrow rights and named documents need
    /// [`retire_after`](Self::retire_after) instead. The start fails with both settings, and for a type with `Json` or
    /// `BoundedCounter`.
    pub fn evict_after(mut self, absence: Duration) -> Self {
        self.settings.evict_after = Some(absence);
        self
    }

    /// Retires any member that has been unreachable for this long, provided that a majority is reachable. Read
    /// [`Config::retire_after`] first, because retirement is permanent.
    pub fn retire_after(mut self, absence: Duration) -> Self {
        self.settings.retire_after = Some(absence);
        self
    }

    /// Sets the limits and intervals of the connections.
    pub fn net(mut self, net: NetConfig) -> Self {
        self.settings.net = net;
        self
    }

    /// Runs the node on the tokio runtime that calls `start`, so that a server hands no request to another thread. The program
    /// must await `shutdown` before that runtime ends.
    #[doc(hidden)]
    pub fn on_current_runtime(mut self) -> Self {
        self.settings.borrows_runtime = true;
        self
    }
}

impl<T: Replicated> Builder<T> {
    /// Starts the node on the [threads of the library](Node#threads). Any executor can await this call.
    ///
    /// The node accepts writes immediately, even without a peer. If its certificate has expired, it still starts and
    /// serves its local data. Peers reject it until [`Node::reload`] installs a new certificate.
    ///
    /// # Errors
    /// If a setting is missing, cannot work or contradicts the certificate, if another authority signed the
    /// certificate, so that no peer would accept it, if a peer's address has no port, if the store cannot be
    /// read, or if the listen address is in use. Nothing is left running.
    pub async fn start(self) -> Result<Node<T>, StartError> {
        let awaits_id = self.settings.requests_id_reuse();
        let engine = self.build_engine()?;
        let hub = self.settings.start(engine.clone(), true).await?;
        let node = Self::build_node(hub, engine);
        if awaits_id {
            join::await_id(node.hub()).await;
        }
        Ok(node)
    }

    // The compiler copies the body of an `async fn` into each caller. These two helpers are separate to limit code
    // size.
    #[inline(never)]
    fn build_engine(&self) -> Result<Arc<SharedMachine<Typed<T>>>, StartError> {
        let mut config = self.settings.check()?;
        config.reuse_replica_ids |= T::HAS_COUNTER && !T::HAS_RIGHTS && !T::GAINS_RIGHTS;
        let engine = Machine::new(config, env::random(), Now::default())?;
        Ok(Arc::new(SharedMachine::new(engine)))
    }

    #[inline(never)]
    fn build_node(hub: Arc<Hub>, engine: Arc<SharedMachine<Typed<T>>>) -> Node<T> {
        let document = Document::new(hub.root.clone(), engine);
        timers::start(&hub, &hub.root, Arc::<Document<T>>::downgrade(&document));
        let guard = DocumentGuard::new(hub.root.clone());
        Node::new(Arc::new(HostGuard(hub)), guard, document)
    }
}

impl Settings {
    #[inline(never)]
    fn boxed() -> Box<Self> {
        Box::default()
    }

    #[inline(never)]
    fn set_identity(&mut self, identity: Identity) {
        self.identity = Some(identity);
    }

    fn requests_id_reuse(&self) -> bool {
        self.reuse_replica_ids || self.config.as_ref().is_some_and(|config| config.reuse_replica_ids)
    }

    /// Checks the settings: none may be missing, unusable or in conflict with the certificate. Returns the
    /// configuration of the engine.
    pub(crate) fn check(&self) -> Result<Config, StartError> {
        let (_, identity) = required_settings(self.listen, self.identity.as_ref())?;
        self.net.validate()?;
        let mut config = self.config.clone().unwrap_or_else(|| Config::new(identity.cluster()));
        if config.name.is_empty() {
            identity.name().clone_into(&mut config.name);
        }
        config.few_links |= self.few_links;
        config.reuse_replica_ids |= self.reuse_replica_ids;
        config.retire_after = self.retire_after.or(config.retire_after);
        config.evict_after = self.evict_after.or(config.evict_after);
        check_names(identity, &config, &self.peers)?;
        Ok(config)
    }

    /// Starts the hub and its tasks for `engine`. `has_root` is true if the engine's document is persisted in the
    /// store.
    #[inline(never)]
    pub(crate) fn start(
        self: Box<Self>,
        engine: Arc<SharedMachine>,
        has_root: bool,
    ) -> BoxFuture<'static, Result<Arc<Hub>, StartError>> {
        Box::pin(async move {
            let runtime = NodeRuntime::select(self.borrows_runtime).map_err(StartError::Runtime)?;
            let hub = runtime.enter(self.start_hub(engine, has_root, runtime.clone())).await?;
            exit::flush_at_exit(&hub);
            #[cfg(any(feature = "metrics", feature = "metrics-0-25"))]
            crate::net::tasks::metrics::spawn(&hub);
            Ok(hub)
        })
    }

    async fn start_hub(
        self,
        engine: Arc<SharedMachine>,
        has_root: bool,
        runtime: NodeRuntime,
    ) -> Result<Arc<Hub>, StartError> {
        let (listen, identity) = required_settings(self.listen, self.identity)?;
        let (trust, quic, server) = Trust::new(&identity, self.revoked, self.net.clone())
            .map_err(|error| StartError::Identity { reason: explain(&error) })?;
        let allowed = parse_networks(&self.allowed)?;
        let store = match self.store {
            Some(store) => Some(root::recover(engine.clone(), store, has_root).await?),
            None => None,
        };
        let has_store = store.is_some();
        let (store_handle, documents) = StoreHandle::open(store).await.map_err(StartError::Store)?;
        let has_confirmation = store_handle.with(|store| store.is_confirmed()).await == Some(true);
        let settings = StoreOrigin {
            must_join: self.must_join,
            has_peers: !self.peers.is_empty(),
            is_empty: documents.is_empty(),
            ..StoreOrigin::default()
        };
        let mut origin = settings.with_root(&*engine.read(), has_confirmation);
        let config = Machine::config(&*engine.read()).clone();
        let start = Start {
            config: &config,
            net: &self.net,
            store: &store_handle,
            documents,
            has_confirmation,
            origin: &mut origin,
        };
        let host = Hub::open(self.host, start).await.map_err(StartError::Store)?;
        let opened = socket::open(listen, quic, server);
        let cannot_listen = |error| StartError::Listen { address: listen, error };
        let (endpoint, replacement) = opened.map_err(cannot_listen)?;
        #[cfg(feature = "mdns")]
        let lan = self.finds_peers.then(|| Lan::start(identity.cluster(), endpoint.local_addr()?));
        #[cfg(feature = "mdns")]
        let lan = lan.transpose().map_err(cannot_listen)?;
        let parts = Parts {
            name: identity.name().to_owned(),
            engine,
            has_root,
            net: self.net,
            runtime,
            allowed,
            endpoint,
            trust,
            store_handle,
            host,
        };
        let hub = Arc::new(Hub::new(parts));
        hub.links().socket = replacement.shared.clone();
        join::begin(&hub, origin);
        hub.restore().await;
        hub.set_validity(identity.validity());
        if self.frozen {
            hub.input(Machine::freeze);
        }
        hub.store_health.set_open(has_store);
        spawn(&hub, monitor::supervise_socket(hub.clone(), replacement));
        start_tasks(&hub, self.peers);
        #[cfg(feature = "mdns")]
        if let Some(lan) = lan {
            spawn(&hub, lan.discover(hub.clone()));
        }
        tracing::info!(node = %hub.name, address = %hub.address(), "started");
        Ok(hub)
    }
}

/// Spawns a node's background tasks.
fn start_tasks(hub: &Arc<Hub>, peers: Vec<DialTarget>) {
    tokio::spawn(node_task(root::run_store(hub.clone()).instrument(hub.span())));
    spawn(hub, presence::refresh(hub.clone()));
    spawn(hub, monitor::close_expired_links(hub.clone()));
    if hub.has_named_documents() {
        hub.input(|engine, _| hub.disable_eviction(engine));
    }
    for peer in peers {
        start_dialling(hub, peer);
    }
    // Spawn these tasks after registering the peers, because they evaluate readiness. Without peers, the node would
    // assume that it is the first of a new cluster.
    spawn(hub, accept::accept(hub.clone()));
    spawn(hub, link_members(hub.clone()));
    spawn(hub, join::run(hub.clone()));
    monitor::spawn(hub);
    hub.spawn_tasks();
}

fn parse_networks(allowed: &[String]) -> Result<Vec<Network>, StartError> {
    allowed.iter().map(|text| text.parse().map_err(|_| StartError::Network { text: text.clone() })).collect()
}

/// Returns the two required settings, or an error if one is missing.
fn required_settings<I>(
    listen: Option<SocketAddr>,
    identity: Option<I>,
) -> Result<(SocketAddr, I), StartError> {
    let missing = |what| StartError::Missing { what };
    let listen = listen.ok_or(missing("an address: Builder::listen"))?;
    Ok((listen, identity.ok_or(missing("a certificate: Builder::identity"))?))
}

/// Rejects conflicting names and invalid addresses at startup. Otherwise these mistakes would look like peers that
/// reject this node or never respond.
fn check_names(identity: &Identity, config: &Config, peers: &[DialTarget]) -> Result<(), StartError> {
    let names = [("cluster", &config.cluster, identity.cluster()), ("name", &config.name, identity.name())];
    for (field, configured, certified) in names {
        if configured != certified {
            let configured = configured.clone();
            let certified = certified.to_owned();
            return Err(StartError::NotCertified { field, configured, certified });
        }
    }
    if let Some(peer) = peers.iter().find(|peer| !peer.is_address()) {
        return Err(StartError::PeerAddress { address: peer.host.clone() });
    }
    for name in peers.iter().filter_map(|peer| peer.expected.as_deref()) {
        check_name(name)?;
    }
    Ok(())
}
