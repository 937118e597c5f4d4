//! The errors of the public API. Each documents the state that it leaves behind.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use super::status::store_health::Health;
use super::tls::certs::CertError;
use crate::proto::{ConfigError, RecoverError, RetireError, TryUpdateError, UpdateError};
use crate::store::StoreError;

/// Why a node did not start. Nothing is left running.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A required setting is missing.
    #[error("cannot start: a node needs {what}")]
    Missing {
        /// The method of the builder.
        what: &'static str,
    },
    /// A setting is invalid.
    #[error("{0}")]
    Config(#[from] ConfigError),
    /// The placement does not fit the other settings.
    #[cfg(feature = "host")]
    #[error("{0}")]
    Placement(#[from] crate::proto::PlacementError),
    /// The certificate or key cannot be used, no peer that trusts the same authorities would ever accept it,
    /// or a peer is expected to have a name that no certificate can have. An expired certificate does not
    /// cause this error: [`Node::readiness`](crate::Node::readiness) reports it.
    #[error("the certificate or key cannot be used: {reason}")]
    Identity {
        /// The problem.
        reason: String,
    },
    /// The configuration contradicts the certificate. Peers only see the certificate.
    #[error("the {field} is {configured:?} in the configuration, but {certified:?} in the certificate")]
    NotCertified {
        /// The field of [`Config`](crate::proto::Config).
        field: &'static str,
        /// The configured value.
        configured: String,
        /// The value in the certificate.
        certified: String,
    },
    /// The address of a peer is invalid, or has no port.
    #[error("{PEER_ADDRESS}, not {address:?}")]
    PeerAddress {
        /// The invalid address.
        address: String,
    },
    /// A text for [`Builder::allow_from`](crate::Builder::allow_from) is not a network.
    #[error("invalid network {text:?}; write it as 10.0.0.0/8, 2001:db8::/32 or 192.0.2.7")]
    Network {
        /// The invalid text.
        text: String,
    },
    /// The store cannot be read. It was not changed.
    #[error("the store cannot be read: {0}")]
    Store(#[source] StoreError),
    /// The node cannot start from the data in the store. The store was not changed.
    #[error("cannot start from the store {place}: {error}; the store is unchanged, choose another one")]
    Recover {
        /// The store: the path of its file.
        place: String,
        /// The cause.
        #[source]
        error: RecoverError,
    },
    /// The node cannot listen on the address.
    #[error("cannot listen on {address}: {error}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The error of the operating system.
        #[source]
        error: io::Error,
    },
    /// The operating system has no resources for the runtime of the library.
    #[error("cannot start the runtime of the node: {0}; raise the resource limits of this process")]
    Runtime(io::Error),
}

const PEER_ADDRESS: &str = "a peer address must be host:port, such as london.example:4433";

impl From<CertError> for StartError {
    fn from(error: CertError) -> Self {
        Self::Identity { reason: error.to_string() }
    }
}

/// The reason why a node rejected a new certificate. It keeps using its current one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReloadError {
    /// The certificate belongs to another node. The cluster and name cannot change while a node runs.
    #[error("the {field} of the node is {current:?}, but {offered:?} in the new certificate")]
    OtherNode {
        /// `cluster` or `name`.
        field: &'static str,
        /// The node's current value.
        current: String,
        /// The value in the new certificate.
        offered: String,
    },
    /// The certificate or key cannot be used, or no peer that trusts the same authorities would
    /// accept it.
    #[error("the new certificate or key cannot be used: {reason}")]
    Identity {
        /// The problem.
        reason: String,
    },
    /// The node was shut down.
    #[error("the node was shut down")]
    Stopped,
}

/// The reason why a node did not perform a call. Nothing was changed, except after [`NotStored`](Self::NotStored).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The node was called from within its own `update` or `read`, which would deadlock. A call that cannot return this
    /// error panics with its text.
    #[error("the node was called from within its own update or read; use the argument of the closure")]
    Reentrant,
    /// The node was shut down.
    #[error("the node was shut down")]
    Stopped,
    /// The engine rejected the closure's update.
    #[error("{0}{advice}", advice = node_advice(.0))]
    Update(#[source] UpdateError),
    /// The address of a peer is invalid, or has no port.
    #[error("{PEER_ADDRESS}, not {address:?}")]
    PeerAddress {
        /// The invalid address.
        address: String,
    },
    /// The member was not retired.
    #[error("{0}")]
    Retire(#[source] RetireError),
    /// The retirement applies and replicates, but a crash of this node can undo it until a store has it.
    #[error(
        "the retirement was applied but not stored: {0}; repair the disk, or repeat the call on another member"
    )]
    NotStored(#[source] StoreError),
    /// A peer has notified this node that an operator retired it. No write would reach the cluster.
    #[error(
        "this node was retired (permanently removed from the cluster); give it a new name and an empty store"
    )]
    Retired,
    /// The document was deleted, here or on another host. [`Host::open`](crate::Host::open) starts a new one.
    #[error("the document was deleted; open the same name again to create a new one")]
    Deleted,
    /// The map for an [index](crate::Node::index) is neither the document nor a field of its derived structs.
    #[error(
        "cannot index a map that is not a field of the document; for a map inside a map, use one map with pairs as keys"
    )]
    NotAField,
}

/// Completes an error of the engine with a remedy that only a node has. Browser clients get the engine's text alone.
fn node_advice(error: &UpdateError) -> &'static str {
    match error {
        UpdateError::TooLarge { .. } => ", for example with `update_each`",
        _ => "",
    }
}

/// The reason why a fallible update failed. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TryError<E> {
    /// The error that the closure returned.
    #[error("{0}")]
    Closure(#[source] E),
    /// The error of the node.
    #[error("{0}")]
    Node(#[from] NodeError),
}

impl<E: From<NodeError>> TryError<E> {
    /// Returns the closure's error, or the node's error converted to that type.
    ///
    /// `anyhow::Error` and `Box<dyn Error>` do not implement `Error`, so `?` cannot convert a `TryError` that contains
    /// one. Call this method first. A downcast to [`NodeError`] still identifies an error of the node.
    ///
    /// ```
    /// use crdt_core::PnCounter;
    /// use crdt_sync::{Node, TryError};
    /// use std::error::Error;
    ///
    /// fn sell(node: &Node<PnCounter>) -> Result<(), Box<dyn Error>> {
    ///     let sale = node.try_update(|stock| -> Result<(), Box<dyn Error>> {
    ///         stock.sub(1);
    ///         if stock.value() < 0 { Err("sold out".into()) } else { Ok(()) }
    ///     });
    ///     sale.map_err(TryError::flatten)?;
    ///     Ok(())
    /// }
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn Error>> {
    /// # let identity = crdt_sync::certs::Ca::generate("shop")?.issue("tokyo")?;
    /// # let node = Node::builder().listen("127.0.0.1:0".parse()?).identity(identity).start().await?;
    /// assert_eq!(sell(&node).unwrap_err().to_string(), "sold out");
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias("anyhow", "into_inner"))]
    pub fn flatten(self) -> E {
        match self {
            Self::Closure(error) => error,
            Self::Node(error) => error.into(),
        }
    }
}

impl<E> From<TryUpdateError<E>> for TryError<E> {
    fn from(error: TryUpdateError<E>) -> Self {
        match error {
            TryUpdateError::Closure(error) => Self::Closure(error),
            TryUpdateError::Update(error) => Self::Node(NodeError::Update(error)),
        }
    }
}

/// The reason why waiting for a token failed. The data stays on this node and continues to replicate.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WaitError {
    /// The time limit passed before this node had applied all updates of the token.
    Timeout {
        /// The time limit.
        waited: Duration,
        /// The number of the token's updates that this node has not applied.
        missing: u64,
    },
    /// The time limit passed before enough other nodes had all updates of the token.
    NotReplicated {
        /// The time limit.
        waited: Duration,
        /// The required number of other nodes.
        wanted: usize,
        /// The number of nodes that have acknowledged all updates.
        replicas: usize,
        /// The number of nodes that are linked to this one.
        linked: usize,
    },
    /// More nodes were required than this node can have links. The call returns at once.
    TooManyReplicas {
        /// The required number of other nodes.
        wanted: usize,
        /// The largest possible number. [`Config::max_peers`](crate::Config::max_peers) limits it.
        most: usize,
    },
    /// The time limit passed before this node's store had all updates of the token.
    NotDurable {
        /// The time limit.
        waited: Duration,
        /// The number of the token's updates that are not in the store.
        missing: u64,
        /// Whether the store works.
        health: Health,
    },
    /// The node has no store, or one that does not outlive the process.
    Volatile,
    /// The node was shut down, or called from within its own `update` or `read`.
    Node(NodeError),
}

impl fmt::Display for WaitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Timeout { waited, missing } => {
                write!(
                    f,
                    "timed out after {waited:?}: {missing} updates of the session token have not arrived"
                )
            }
            Self::NotReplicated { waited, wanted, replicas, linked } => write!(
                f,
                "timed out after {waited:?}: {replicas} of {wanted} other nodes have acknowledged the updates, \
                 {linked} are connected"
            ),
            Self::TooManyReplicas { wanted, most } => write!(
                f,
                "cannot wait for acknowledgements from {wanted} nodes: the limit is {most}; wait for fewer, or raise \
                 max_peers"
            ),
            Self::NotDurable { waited, missing, health } => {
                write!(
                    f,
                    "timed out after {waited:?}: {missing} updates of the session token are not durable yet; {health}"
                )
            }
            Self::Volatile => f.write_str("the node has no persistent store; pass one to `Builder::store`"),
            Self::Node(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for WaitError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Node(error) => Some(error),
            Self::NotDurable { health: Health::StoreFailing { error, .. }, .. } => Some(error),
            _ => None,
        }
    }
}

impl From<NodeError> for WaitError {
    fn from(error: NodeError) -> Self {
        Self::Node(error)
    }
}
