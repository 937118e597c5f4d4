//! The driver: sockets, TLS, time, and the [`Node`] handle. It makes no decisions about the protocol.
//!
//! It gives these guarantees to the engine and to operators:
//! - The engine learns of a peer only after both sides have verified the certificates: chain, time, and a
//!   name in the cluster that is not revoked. There is no resumption and no early data.
//! - If a peer's name is revoked or its authority is no longer trusted, it is disconnected at once. If its
//!   certificate expires, it is disconnected soon after.
//! - Frames of one connection arrive whole, in order and once, or the connection is closed. Time never goes
//!   back between two calls of the engine.
//! - A frame that is too long is refused before memory is allocated for it. The memory for a frame grows with
//!   the received data. Data that the engine refuses closes only its connection.
//! - There is one connection to each peer, and the node with the lower name decides which. It stays as long
//!   as the peer answers on it. A restarted peer replaces its dead connection. A second live process with the
//!   same name is refused: both sides report an error, and the first process stays.
//! - Data is encoded when the stream accepts it. A slow peer costs a cursor and a send window, not a queue.
//! - A link locks the engine for tens of microseconds at a time, or for one frame if that takes longer. It
//!   then hands the lock to a waiting thread. If the application uses the node now and then, bulk transfers
//!   pause between batches. Neither a new node that receives all data nor a fast peer can starve reads and
//!   writes.
//! - The number of concurrent handshakes is limited for each address and in total. Packets with forged
//!   addresses do not use up the limit of the real owner.
//! - The store blocks only its own threads. While it fails, the node tries it again with pauses, and
//!   everything except `durable` continues.
//! - No lock is held across an await, and a panic in a user's closure does not damage the node.

use crdt_core::codec::Wire;
use parking_lot::RwLock;

use crate::proto::{Document, Machine};

mod access;
mod admission;
mod allow;
mod archive;
mod awake;
mod backup;
mod blind;
mod builder;
mod cert_files;
pub mod certs;
mod clock;
mod config;
mod conflicts;
#[cfg(feature = "metrics")]
mod described;
mod dial;
mod documents;
mod error;
mod fault;
mod few;
mod health;
mod host;
mod host_builder;
mod hub;
mod inbound;
mod keeper;
mod link;
mod mesh;
#[cfg(feature = "metrics")]
mod metrics;
mod names;
mod node;
mod notice;
mod operate;
mod peer_table;
mod picture;
mod pipe;
mod ready;
mod reset;
mod retire;
mod saver;
mod settle;
mod socket;
mod status;
mod stream;
mod subscribe;
mod talks;
mod tasks;
mod tls;
mod transport;
mod trust;
mod typed;
mod undo;
mod user;
mod validity;
mod watch;
mod world;

pub use access::Access;
pub use builder::Builder;
pub use certs::Identity;
pub use config::NetConfig;
pub use conflicts::{ConflictCounts, ConflictKind, ConflictRecord};
pub use error::{NodeError, OpenError, ReloadError, StartError, TryError, WaitError};
pub use fault::LinkError;
pub use health::Health;
pub use host::Host;
pub use host_builder::HostBuilder;
pub use inbound::InboundStatus;
pub use node::Node;
pub use notice::Notice;
pub use pipe::{Pipe, PipeError};
pub use ready::{Readiness, Reason};
pub use status::{Connections, KnownPeer, LinkState, LinkStatus, NodeStatus, Traffic};
pub use subscribe::Subscription;

/// A type that a node can replicate: any type that can be encoded and shared between threads.
///
/// All such types implement this trait. It is a short name for bounds on four types.
pub trait Replicated: Wire<Entry: Send + Sync, Slot: Send + Sync> + Send + Sync {}

impl<T: Wire<Entry: Send + Sync, Slot: Send + Sync> + Send + Sync> Replicated for T {}

/// The engine of a document of any type. All tasks share it. A panic in a user's closure does not damage it,
/// because edits happen in a scratch.
type SharedMachine<D = dyn Document + Send + Sync> = RwLock<Machine<D>>;
