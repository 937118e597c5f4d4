//! The shared state of a node: its connections, its document, and the signals for waiting tasks.
//!
//! - `log`: logs the events of engines, and the errors of links
//! - `engine`: calls an engine, and performs the actions that it requests
//! - `peers`: connects peers to an engine, and disconnects them
//! - `awaited`: the configured addresses that a join waits for
//! - `store_task`: lets an abort cancel the store's task

mod awaited;
pub(crate) mod engine;
mod log;
mod peers;
mod store_task;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tracing::Instrument;

use self::store_task::StoreTask;
use super::config::NetConfig;
use super::document::loaded::{Loaded, PeerSink};
use super::document::presence::Presences;
use super::document::store::StoreHandle;
use super::error::NodeError;
use super::link::connection::Link;
use super::link::table::{Links, STABLE_LINK_AGE};
use super::replicated::SharedMachine;
use super::runtime::NodeRuntime;
use super::seam::HostLayer;
use super::status::clock::ClockWatch;
use super::status::inbound::Inbound;
use super::status::notice::Notice;
use super::status::report::DrainReport;
use super::status::store_health::{STORE_STALL_TIMEOUT, StoreHealth};
use super::status::warnings::{Warning, WarningLimits};
use super::tls::validity::Validity;
use super::transport::admission::HandshakeLimits;
use super::transport::allowlist::{HandshakeGate, Network};
use super::transport::link_error::{Close, LinkError};
use super::transport::trust::Trust;
use super::{env, layer};
use crate::net::document::guard::DocumentGuard;
use crate::net::document::node_task::node_task;
use crate::proto::activity::Flow;
use crate::proto::machine::Machine;
use crate::proto::readiness::join::Join;
use crate::proto::{Now, PeerError, PeerId};

/// The maximum number of events by which a subscriber may lag. The first subscription preallocates the whole buffer.
const MAX_SUBSCRIBER_EVENTS: usize = 1 << 20;

/// The state that all tasks of one node share. It does not depend on the types of the documents.
///
/// The table of links has its own lock. No task holds a lock across an await, or this one together with that of
/// an engine. The locks inside `trust` are held only to copy or replace a value.
pub(crate) struct Hub {
    pub(crate) name: String,
    pub(crate) cluster: String,
    /// A random id chosen at startup. It distinguishes a restarted peer from one that dials twice.
    pub(super) incarnation: [u8; 16],
    pub(crate) net: NetConfig,
    pub(super) endpoint: quinn::Endpoint,
    pub(super) trust: Trust,
    pub(super) runtime: NodeRuntime,
    pub(crate) max_frame: usize,
    pub(super) handshake_gate: HandshakeGate,
    pub(crate) store_health: StoreHealth,
    pub(super) clock: ClockWatch,
    pub(super) inbound: Inbound,
    pub(crate) warnings: WarningLimits,
    /// Whether the system has closed the socket, and there is no new one yet.
    pub(super) socket_lost: AtomicBool,
    /// The validity of the current certificate.
    validity: Mutex<Option<Validity>>,
    /// The root document, whose name is empty. Its engine also maintains the member list.
    pub(crate) root: Arc<Loaded>,
    /// Whether the application uses the root document.
    pub(crate) has_root: bool,
    pub(super) presences: Presences,
    /// The state of the layer for named documents.
    pub(crate) host: layer::State,
    /// The progress of the root document's initial sync. No other lock is taken under this one.
    pub(crate) join: Mutex<Join>,
    /// Wakes the task that reviews the readiness.
    pub(crate) needs_review: Notify,
    pub(crate) store_handle: Arc<StoreHandle>,
    pub(super) store_task: Arc<StoreTask>,
    /// Whether the node links to its neighbours only.
    pub(crate) few_links: bool,
    /// Whether a peer has rejected this node as retired.
    pub(super) rejected_as_retired: AtomicBool,
    /// Whether an operator has confirmed that all earlier incarnations of this node have stopped.
    pub(crate) reclaims_rights: AtomicBool,
    pub(crate) is_stop_announced: AtomicBool,
    pub(super) had_validated_clients: AtomicBool,
    links: Mutex<Links>,
    pub(crate) started: Instant,
    next_peer: AtomicU64,
    stopping: AtomicBool,
    wants_links: AtomicBool,
    /// The one shutdown of the host, once it has begun. The channel closes without a report after an abort.
    pub(super) shutdown: OnceLock<watch::Receiver<Option<DrainReport>>>,
    ended: watch::Sender<bool>,
    /// Counts the changes of the table of links. Dialling tasks watch it.
    link_changes: watch::Sender<u64>,
    /// Interrupts the backoff of all dial tasks.
    retry_now: watch::Sender<()>,
}

/// The parts of a node that its builder makes. The fields are those of [`Hub`].
pub(super) struct Parts {
    pub(super) name: String,
    /// The root document's engine.
    pub(super) engine: Arc<SharedMachine>,
    pub(super) has_root: bool,
    pub(super) net: NetConfig,
    pub(super) runtime: NodeRuntime,
    /// The networks from which the host accepts connections.
    pub(super) allowed: Vec<Network>,
    pub(super) endpoint: quinn::Endpoint,
    pub(super) trust: Trust,
    pub(super) store_handle: Arc<StoreHandle>,
    pub(super) host: layer::State,
}

impl Hub {
    pub(super) fn new(parts: Parts) -> Self {
        let Parts { name, engine, has_root, net, allowed, endpoint, trust, .. } = parts;
        let Parts { runtime, store_handle, host, .. } = parts;
        let root_engine = engine.read();
        let config = Machine::config(&*root_engine).clone();
        drop(root_engine);
        let root = Arc::new(Loaded::new("", false, engine));
        root.waits.blocks_in_place.store(net.block_in_place, Ordering::Relaxed);
        let few_links = config.few_links;
        let start_time = Now { mono: Duration::ZERO, wall_ms: env::wall_ms_of(&name) };
        Self {
            name,
            cluster: config.cluster,
            incarnation: env::random(),
            handshake_gate: HandshakeGate::new(allowed, HandshakeLimits::new(net.handshakes_per_ip)),
            store_health: StoreHealth::default(),
            store_task: StoreTask::new(net.drain_timeout.saturating_add(STORE_STALL_TIMEOUT)),
            clock: ClockWatch::new(start_time, config.max_drift),
            inbound: Inbound::default(),
            warnings: WarningLimits::default(),
            socket_lost: AtomicBool::new(false),
            validity: Mutex::default(),
            net,
            endpoint,
            trust,
            runtime,
            max_frame: config.max_frame,
            root,
            presences: Presences::default(),
            host,
            join: Mutex::default(),
            needs_review: Notify::new(),
            store_handle,
            has_root,
            few_links,
            rejected_as_retired: AtomicBool::new(false),
            reclaims_rights: AtomicBool::new(false),
            had_validated_clients: AtomicBool::new(false),
            is_stop_announced: AtomicBool::new(false),
            links: Mutex::default(),
            started: env::instant(),
            next_peer: AtomicU64::new(0),
            stopping: AtomicBool::new(false),
            wants_links: AtomicBool::new(true),
            shutdown: OnceLock::new(),
            ended: watch::Sender::new(false),
            link_changes: watch::Sender::new(0),
            retry_now: watch::Sender::new(()),
        }
    }

    /// Returns the span that names the node in its log messages.
    pub(super) fn span(&self) -> tracing::Span {
        tracing::info_span!(parent: None, "node", node = %self.name)
    }

    /// Returns the current time for the engine. Call it under the engine's lock. A time that was read before
    /// waiting for the lock could be earlier than the engine's last one.
    pub(crate) fn now(&self) -> Now {
        let now = Now { mono: self.runtime.instant() - self.started, wall_ms: env::wall_ms_of(&self.name) };
        if let Some(by_ms) = self.clock.detect_step(now)
            && let Some(count) = self.warnings.admit(Warning::ClockStep, ())
        {
            tracing::warn!(
                node = %self.name,
                by_ms,
                count,
                hint = "the system clock jumped, or the machine was suspended; check NTP",
                "this machine's clock was set"
            );
        }
        now
    }

    /// Returns a callback that records transferred bytes as progress on a link.
    pub(crate) fn progress_recorder(&self, flow: &Flow) -> impl Fn(usize) {
        |bytes| flow.add(bytes, || self.started.elapsed())
    }

    /// Reads the root document's engine.
    pub(crate) fn read<R>(&self, read: impl FnOnce(&Machine) -> R) -> R {
        self.root.read(read)
    }

    /// Passes an input to the root document's engine.
    pub(crate) fn input<R>(&self, input: impl FnOnce(&mut Machine, Now) -> R) -> R {
        self.root.input(self, input)
    }

    pub(crate) fn links(&self) -> MutexGuard<'_, Links> {
        self.links.lock()
    }

    /// Closes a link after a protocol violation by its peer, unless it is already closed.
    pub(crate) fn reject_link(&self, link: &Link, error: LinkError) {
        let (close, error) = match error {
            LinkError::Protocol(PeerError::OutdatedStore { is_ours: true }) => {
                (Close::OwnStoreOutdated, LinkError::OutdatedStore { name: self.name.clone() })
            }
            LinkError::Protocol(PeerError::OutdatedStore { is_ours: false }) => {
                (Close::StoreOutdated, LinkError::OutdatedStore { name: link.name.clone() })
            }
            error => (Close::for_rejection(&error), error),
        };
        self.close_link(link, close, error);
    }

    /// Closes a link because of an error, unless it is closed already.
    fn close_link(&self, link: &Link, close: Close, error: LinkError) {
        if link.connection.close_reason().is_some() {
            return;
        }
        let address = link.connection.remote_address();
        // Record the cause first, because another thread removes a closed link immediately.
        self.links().record_failure(&link.name, address, error.clone());
        link.close(close, &error.to_string());
        self.publish_error(&link.name, address, error);
    }

    /// Closes a link if its peer is no longer acceptable.
    pub(super) fn recheck(&self, link: &Link) -> Result<(), Close> {
        let Err(error) = self.trust.verify_peer(&link.connection) else { return Ok(()) };
        self.close_link(link, Close::Untrusted, LinkError::Untrusted { reason: error.to_string() });
        Err(Close::Untrusted)
    }

    /// Closes all links whose peers are no longer acceptable.
    pub(super) fn recheck_all(&self) {
        // A link that is established after this snapshot is rechecked when it is registered.
        for link in self.live_links() {
            let _ = self.recheck(&link);
        }
    }

    /// Records a link error for a member. Notifies subscribers if the error needs an operator's attention.
    pub(super) fn report_error(&self, name: &str, address: SocketAddr, error: LinkError) {
        // Set the flag first, so that a reader who sees this error in the status also sees the node as retired.
        if matches!(error, LinkError::Retired { .. }) {
            self.links().retired_by.insert(name.to_owned());
            self.rejected_as_retired.store(true, Ordering::Release);
        }
        self.links().record_failure(name, address, error.clone());
        self.publish_error(name, address, error);
    }

    /// Passes a recorded error to the log, the engine and the subscribers.
    fn publish_error(&self, name: &str, address: SocketAddr, error: LinkError) {
        self.log_link_error(name, address, &error);
        if matches!(&error, LinkError::DuplicateName { name } if *name == self.name) {
            self.root.input(self, |engine, now| engine.escrow_mut().rejected_as_duplicate(name, now));
        }
        if matches!(&error, LinkError::OutdatedStore { name } if *name == self.name) {
            self.store_rejected();
        }
        if error.needs_attention() {
            self.notify(&Notice::Refused { name: name.to_owned(), address, error });
        }
    }

    /// Closes the link of a peer that the root's engine has rejected.
    fn reject_peer(&self, sink: &dyn PeerSink, error: &PeerError) {
        let Some((name, _)) = sink.reject(error) else { return };
        let link = self.links().live.get(&name).cloned();
        if let Some(link) = link.filter(|link| std::ptr::addr_eq(Arc::as_ptr(link), sink)) {
            self.reject_link(&link, LinkError::Protocol(error.clone()));
        }
    }

    /// Returns the store of a document.
    pub(crate) fn store_of(&self, name: &str) -> &Arc<StoreHandle> {
        self.other_store(name).unwrap_or(&self.store_handle)
    }

    /// Returns a receiver that sees every change of the table of links from now on.
    pub(super) fn link_changes(&self) -> watch::Receiver<u64> {
        self.link_changes.subscribe()
    }

    pub(super) fn links_changed(&self) {
        self.link_changes.send_modify(|count| *count = count.wrapping_add(1));
        self.needs_review.notify_one();
    }

    /// Returns a receiver for future requests to redial immediately.
    pub(super) fn retries(&self) -> watch::Receiver<()> {
        self.retry_now.subscribe()
    }

    /// Interrupts all dial backoffs, because the cause of earlier failures may be gone.
    pub(crate) fn retry_now(&self) {
        self.retry_now.send_replace(());
        self.links_changed();
    }

    /// Returns all documents in memory.
    pub(crate) fn loaded(&self) -> Vec<DocumentGuard> {
        std::iter::once(DocumentGuard::new(self.root.clone())).chain(self.named_documents()).collect()
    }

    /// Calls `each` with every link, without the lock on their table.
    pub(crate) fn each_link(&self, mut each: impl FnMut(&Arc<Link>)) {
        for link in &self.live_links() {
            each(link);
        }
    }

    pub(crate) fn live_links(&self) -> Vec<Arc<Link>> {
        self.links().live.values().cloned().collect()
    }

    /// Sends a notice to the subscribers of all documents.
    pub(super) fn notify(&self, notice: &Notice) {
        for document in &self.loaded() {
            document.notify(notice.clone());
        }
    }

    /// Returns how many notices a subscriber can be behind.
    pub(super) fn subscriber_events(&self) -> usize {
        self.net.subscriber_events.min(MAX_SUBSCRIBER_EVENTS)
    }

    /// Returns an id for a new connection. Ids are never used again.
    pub(crate) fn next_peer(&self) -> PeerId {
        PeerId(self.next_peer.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns whether the node makes new links. During a shutdown, it does so only while it looks for a peer that stays.
    pub(super) fn wants_links(&self) -> bool {
        self.wants_links.load(Ordering::Acquire) && !*self.ended.borrow()
    }

    pub(super) fn set_wants_links(&self, wants_links: bool) {
        self.wants_links.store(wants_links, Ordering::Release);
        self.links_changed();
    }

    /// Returns whether the node rejects new work, because its shutdown has begun.
    pub(crate) fn is_stopped(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Returns whether the cluster has retired this node.
    ///
    /// Members reject a retired node immediately, so each stable link cancels out one peer's rejection. Thus no single
    /// peer can block a connected node's writes, and retired nodes cannot vouch for each other.
    pub(crate) fn is_retired(&self) -> bool {
        if !self.rejected_as_retired.load(Ordering::Acquire) {
            return false;
        }
        let links = self.links();
        links.retired_by.len()
            > links.live.values().filter(|link| link.since.elapsed() >= STABLE_LINK_AGE).count()
    }

    /// Stops the evictions of the root's engine, because the cluster has named documents. Their escrow rights and their placement
    /// assume that a departed member has no data.
    pub(crate) fn disable_eviction(&self, root: &mut Machine) {
        if root.disable_eviction() {
            tracing::error!(node = %self.name, hint = "use `retire_after`", "eviction disabled, the cluster has named documents");
        }
    }

    /// Returns the address that the node listens on.
    pub(crate) fn address(&self) -> SocketAddr {
        let unspecified = SocketAddr::from(([0, 0, 0, 0], 0));
        self.endpoint.local_addr().unwrap_or(unspecified)
    }

    /// Returns an error if the node rejects new work.
    pub(crate) fn check_running(&self) -> Result<(), NodeError> {
        if self.is_stopped() { Err(NodeError::Stopped) } else { Ok(()) }
    }

    pub(super) fn validity(&self) -> Option<Validity> {
        *self.validity.lock()
    }

    /// Records the validity of the current certificate.
    pub(super) fn set_validity(&self, validity: Option<Validity>) {
        *self.validity.lock() = validity;
    }

    /// Rejects writes from now on. Existing links stay open.
    pub(super) fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
        for link in self.links().live.values() {
            link.wake.notify_one();
        }
        for document in &self.loaded() {
            document.notify_end();
        }
        self.links_changed();
    }

    /// Closes all links and ends all tasks.
    pub(super) fn terminate(&self, reason: &str) {
        self.stop();
        self.endpoint.close(Close::Shutdown.code(), reason.as_bytes());
        if !self.ended.send_replace(true) {
            tracing::info!(node = %self.name, why = reason, "stopped");
        }
    }

    /// Returns a receiver that becomes `true` when the node has terminated.
    pub(crate) fn ended(&self) -> watch::Receiver<bool> {
        self.ended.subscribe()
    }

    /// Returns whether links to this peer, or to all peers, are forbidden.
    pub(super) fn is_blocked(&self, name: Option<&str>) -> bool {
        let links = self.links();
        let is_partitioned =
            links.all_partitioned || name.is_some_and(|name| links.partitioned.contains(name));
        drop(links);
        is_partitioned || name.is_some_and(|name| self.trust.is_revoked(name))
    }

    /// Returns whether there is a link to this name, or to this address.
    pub(crate) fn is_linked(&self, name: Option<&str>, address: Option<SocketAddr>) -> bool {
        let links = self.links();
        if name.is_some_and(|name| links.live.contains_key(name)) {
            return true;
        }
        links.live.values().any(|link| Some(link.connection.remote_address()) == address)
    }
}

/// The futures of the public API. Callers can await them on any executor.
impl Hub {
    /// Polls a future in the context of the node's runtime. Timers and the store need one.
    pub(crate) async fn enter<F: Future>(&self, future: F) -> F::Output {
        self.runtime.enter(future).await
    }

    /// Like `enter`, but boxes the future so that it is compiled only once.
    pub(crate) fn boxed<'a, T: 'a>(
        &'a self,
        future: impl Future<Output = T> + Send + 'a,
    ) -> env::BoxFuture<'a, T> {
        Box::pin(self.enter(future))
    }
}

/// Spawns a task that is cancelled when the node terminates. A task that outlived the node would keep its port bound.
///
/// The task runs on the node's runtime, because users call from any thread. Its log messages
/// name the node.
pub(crate) fn spawn(hub: &Arc<Hub>, task: impl Future<Output = ()> + Send + 'static) {
    let mut ended = hub.ended();
    let until_end = async move {
        tokio::select! {
            () = task => {}
            // The result locks the channel, so it must not live while the task is dropped.
            () = async { drop(ended.wait_for(|ended| *ended).await) } => {}
        }
    };
    hub.runtime.handle().spawn(node_task(until_end.instrument(hub.span())));
}
