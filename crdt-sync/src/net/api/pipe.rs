//! Links to client replicas, over a transport that the application provides.

use std::error::Error;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::node::Node;
use crate::net::document::guard::DocumentGuard;
use crate::net::document::loaded::{Loaded, PeerSink};
use crate::net::env;
use crate::net::error::NodeError;
use crate::net::hub::Hub;
use crate::net::replicated::Replicated;
use crate::net::seam::{HostLayer, Need};
use crate::proto::machine::Machine;
use crate::proto::{Checks, Now, PeerError, PeerId};

/// The preferred message size, used when the engine can split its output.
const TARGET_MESSAGE_BYTES: usize = 16 << 10;
/// After this many small messages within [`COALESCE_WINDOW`], sending pauses until the window ends. One message then
/// carries all accumulated updates, which reduces the cost of serving many clients.
const COALESCE_THRESHOLD: u32 = 8;
/// About one browser frame.
const COALESCE_WINDOW: Duration = Duration::from_millis(15);

/// A link to a replica outside the cluster, such as a browser. The application carries its messages, usually over
/// a WebSocket. For a stream of bytes to another node, call [`run`](Pipe::run).
///
/// The transport must deliver messages whole, in order and once. The application authenticates the replica and
/// encrypts the transport. Send the messages of [`next`](Pipe::next), and pass received ones to
/// [`take`](Pipe::take), in two loops. Close the transport if one of them fails. The link ends when this value is
/// dropped.
///
/// The replica runs a [`proto::Engine`](crate::proto::Engine) with the same document type and cluster name. This node
/// treats it as a [client replica](crate::proto::Engine::connected_guest): its updates reach all nodes, but it does not
/// count as a copy.
///
/// A slow replica costs one message and a position in the log. If it sends too fast, `take` waits.
///
/// ```
/// use crdt_core::OrSet;
/// use crdt_sync::proto::{Config, Engine, Now, PeerId};
/// use crdt_sync::{Node, certs::Ca};
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let identity = Ca::generate("shop")?.issue("tokyo")?;
/// # let node = Node::<OrSet<String>>::builder().listen("127.0.0.1:0".parse()?).identity(identity).start().await?;
/// let pipe = node.attach("alice")?;
/// node.update(|set| set.insert("book".to_owned()))?;
///
/// // The other end of the transport.
/// let (link, now) = (PeerId(0), Now::default());
/// let mut browser = Engine::<OrSet<String>>::new(Config::new("shop"), [1; 32], now)?;
/// browser.connected(link, node.name(), now);
/// while !browser.doc().contains("book") {
///     while let Some(message) = browser.poll_message(link, 1_200, now) {
///         pipe.take(&message).await?;
///     }
///     browser.handle_message(link, &pipe.next().await?, now)?;
/// }
/// # Ok(())
/// # }
/// ```
pub struct Pipe {
    pub(crate) hub: Arc<Hub>,
    pub(crate) document: DocumentGuard,
    peer: PeerId,
    local_end: Arc<LocalEnd>,
    /// Whether the node validates each change from this client.
    is_validated: bool,
}

/// This node's end of a pipe.
struct LocalEnd {
    /// Wakes [`Pipe::next`] when there may be something to send.
    wake: Notify,
    state: Mutex<State>,
}

struct State {
    rejection: Option<PeerError>,
    deletion_check: DeletionCheck,
    /// The bytes of the deletion mark from the client's previous link, if it supplied one.
    mark: Option<[u8; 12]>,
    /// The start of the current coalescing window.
    window_start: Instant,
    /// The number of small messages sent in the current window.
    small_messages: u32,
}

/// The result of checking whether the client's copy belongs to a deleted document.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DeletionCheck {
    Pending,
    Passed,
    Deleted,
}

impl PeerSink for LocalEnd {
    fn wake(&self) {
        self.wake.notify_one();
    }

    fn reject(&self, error: &PeerError) -> Option<(String, SocketAddr)> {
        self.lock().rejection = Some(error.clone());
        self.wake.notify_one();
        None
    }
}

/// # Client replicas
impl<T: Replicated> Node<T> {
    /// Attaches a replica outside the cluster, for example a browser. `name` appears in status and logs.
    ///
    /// [`NodeStatus::engine`](crate::status::NodeStatus::engine) lists attached replicas as `guests`. The limit is
    /// [`Config::max_guests`](crate::proto::Config::max_guests). [`Node::cut`] does not affect them.
    ///
    /// # Errors
    /// If the node was shut down, or the call comes from within the node's own `update` or `read`.
    #[doc(alias("browser", "websocket", "guest"))]
    pub fn attach(&self, name: &str) -> Result<Pipe, NodeError> {
        Pipe::new(self.hub(), self.loaded(), &mut |engine, peer, now| {
            engine.connected_guest(peer, name, true, now)
        })
    }

    /// Attaches an untrusted replica, such as any registered user's browser client. The node
    /// [validates](crate::proto::Engine::connected_checked) each of its changes. A replica that submits no changes
    /// for validation can only read.
    ///
    /// # Errors
    /// As [`attach`](Node::attach).
    #[doc(alias = "attach_validated")]
    pub fn attach_checked(&self, user: &str, checks: &Checks<T>) -> Result<Pipe, NodeError> {
        let connect = &mut |engine: &mut Machine, peer, now| {
            engine.connected_checked(peer, user, checks.policy.clone(), now)
        };
        let mut pipe = Pipe::new(self.hub(), self.loaded(), connect)?;
        pipe.is_validated = true;
        self.hub().had_validated_clients.store(true, Ordering::Relaxed);
        Ok(pipe)
    }

    /// Attaches a replica that may only read. Its first update fails with [`PeerError::ReadOnly`]. An engine of
    /// this project learns its access from the hello and sends none.
    ///
    /// # Errors
    /// As [`attach`](Node::attach).
    pub fn attach_reader(&self, name: &str) -> Result<Pipe, NodeError> {
        Pipe::new(self.hub(), self.loaded(), &mut |engine, peer, now| {
            engine.connected_guest(peer, name, false, now)
        })
    }
}

impl Pipe {
    fn new(
        hub: &Arc<Hub>,
        document: &Arc<Loaded>,
        connect: &mut dyn FnMut(&mut Machine, PeerId, Now),
    ) -> Result<Self, NodeError> {
        hub.check_running()?;
        // Fail on a reentrant call, which would otherwise deadlock in `attach`.
        document.user_read(|_| ())?;
        let state = State {
            rejection: None,
            deletion_check: DeletionCheck::Pending,
            mark: None,
            window_start: env::instant(),
            small_messages: 0,
        };
        let end = Arc::new(LocalEnd { wake: Notify::new(), state: Mutex::new(state) });
        let document = DocumentGuard::new(document.clone());
        document.acquire_handle();
        hub.request(&document, Need::Changes);
        let pipe =
            Self { hub: hub.clone(), document, peer: hub.next_peer(), local_end: end, is_validated: false };
        pipe.document
            .attach(hub, pipe.peer, pipe.local_end.clone(), |engine, now| connect(engine, pipe.peer, now));
        Ok(pipe)
    }

    /// Waits for the next message to the replica. If the future is dropped early, no message is lost.
    ///
    /// # Errors
    /// If the link was rejected or the node has stopped.
    pub async fn next(&self) -> Result<Vec<u8>, PipeError> {
        let mut ended = self.hub.ended();
        let mut deleted = self.document.watch_deleted();
        loop {
            let pause = self.local_end.lock().coalesce_delay();
            if let Some(pause) = pause {
                self.hub.enter(async { sleep(pause).await }).await;
            }
            self.check_open()?;
            let message = self.document.output(&self.hub, |engine, now| {
                let may_send = self.local_end.lock().may_send();
                if may_send { engine.poll_message(self.peer, TARGET_MESSAGE_BYTES, now) } else { None }
            });
            if let Some(message) = message {
                self.local_end.lock().record_sent(message.len());
                return Ok(message);
            }
            tokio::select! {
                () = self.local_end.wake.notified() => {}
                _ = ended.wait_for(|ended| *ended) => {}
                _ = deleted.wait_for(|deleted| *deleted) => {}
            }
        }
    }

    /// Applies a message from the replica. Waits if the replica sends too many messages without new data. Read the
    /// next message from the transport only after that.
    ///
    /// # Errors
    /// If the message is rejected, the link was rejected earlier, or the node has stopped.
    #[doc(alias = "receive")]
    pub async fn take(&self, message: &[u8]) -> Result<(), PipeError> {
        self.check_open()?;
        let is_sure = self.is_validated.then(|| self.hub.is_known_complete(&self.document.name));
        let (result, pause) = self.document.input(&self.hub, |engine, now| {
            if let Some(is_sure) = is_sure
                && !self.document.is_root()
            {
                engine.set_complete(is_sure);
            }
            let result = engine.handle_message(self.peer, message, now);
            self.run_deletion_check(engine, now);
            (result, engine.pause(self.peer, now))
        });
        self.check_not_deleted()?;
        if let Err(error) = result {
            self.local_end.reject(&error);
            return Err(PipeError::Refused(error));
        }
        if let Some(pause) = pause {
            self.hub.enter(async { sleep(pause).await }).await;
        }
        Ok(())
    }

    /// Reports that the transport moves data, although messages of this pipe may wait behind others.
    ///
    /// A state transfer starts again after [`Config::walk_timeout`](crate::proto::Config::walk_timeout) without a message or
    /// this call. Call it every few seconds if several pipes share a slow transport.
    pub fn note_progress(&self) {
        self.document.input(&self.hub, |engine, now| engine.extend_transfers(self.peer, now));
    }

    /// Returns the maximum message size in either direction, in bytes. Configure the transport to reject larger
    /// messages.
    #[must_use]
    pub fn max_message_bytes(&self) -> usize {
        self.hub.max_frame
    }

    pub(crate) fn expect_mark(&self, mark: [u8; 12]) {
        self.local_end.lock().mark = Some(mark);
    }

    /// Checks whether the client's copy belongs to a deleted document, as soon as its hello has arrived.
    fn run_deletion_check(&self, engine: &mut Machine, now: Now) {
        let mut state = self.local_end.lock();
        let client = (self.peer, state.mark.unwrap_or_default());
        if state.deletion_check == DeletionCheck::Pending
            && let Some(is_deleted) = self.hub.reject_deleted_copy(&self.document, (engine, now), client)
        {
            state.deletion_check = if is_deleted { DeletionCheck::Deleted } else { DeletionCheck::Passed };
            self.local_end.wake.notify_one();
        }
    }

    fn check_not_deleted(&self) -> Result<(), PipeError> {
        let is_deleted =
            self.local_end.lock().deletion_check == DeletionCheck::Deleted || self.document.is_deleted();
        if is_deleted { Err(PipeError::Deleted) } else { Ok(()) }
    }

    pub(super) fn check_open(&self) -> Result<(), PipeError> {
        self.check_not_deleted()?;
        let rejection = self.local_end.lock().rejection.clone();
        if let Some(error) = rejection {
            return Err(PipeError::Refused(error));
        }
        if *self.hub.ended().borrow() { Err(PipeError::Stopped) } else { Ok(()) }
    }
}

impl fmt::Debug for Pipe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pipe").field("peer", &self.peer).finish_non_exhaustive()
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        self.document.detach(&self.hub, self.peer);
        self.document.release_handle();
    }
}

impl LocalEnd {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    /// Returns whether sending is allowed. A client with a mark treats the first message as acceptance of its copy, so
    /// the deletion check must pass first.
    fn may_send(&self) -> bool {
        self.mark.is_none() || self.deletion_check == DeletionCheck::Passed
    }

    fn record_sent(&mut self, bytes: usize) {
        if self.window_start.elapsed() >= COALESCE_WINDOW {
            self.window_start = env::instant();
            self.small_messages = 0;
        }
        self.small_messages += u32::from(bytes < TARGET_MESSAGE_BYTES / 2);
    }

    /// Returns how long to delay the next message so that it can batch more updates.
    fn coalesce_delay(&self) -> Option<Duration> {
        let remaining = COALESCE_WINDOW.saturating_sub(self.window_start.elapsed());
        (self.small_messages > COALESCE_THRESHOLD && !remaining.is_zero()).then_some(remaining)
    }
}

/// The reason why a [`Pipe`] has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PipeError {
    /// The node rejected the replica. Send it the text of this error, and close the transport.
    Refused(PeerError),
    /// The node has stopped. The replica can connect to another node.
    Stopped,
    /// The document of the replica was deleted. The replica must drop its copy before it connects again.
    Deleted,
}

impl fmt::Display for PipeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(error) => write!(f, "the connection was rejected: {error}"),
            Self::Stopped => f.write_str("the node has stopped"),
            Self::Deleted => f.write_str("the document was deleted"),
        }
    }
}

impl Error for PipeError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Refused(error) => Some(error),
            Self::Stopped | Self::Deleted => None,
        }
    }
}
