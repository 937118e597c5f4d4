//! The errors of a node, and the state that is left after each of them.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use super::status::store_health::Health;
use super::tls::certs::CertError;
use crate::proto::{ConfigError, RecoverError, RetireError, TryUpdateError, UpdateError};
use crate::store::StoreError;

/// Why a node did not start. Nothing is left running.
#[derive(Debug)]
#[non_exhaustive]
pub enum StartError {
    /// A required setting is missing.
    Missing {
        /// The method of the builder.
        what: &'static str,
    },
    /// A setting cannot work.
    Config(ConfigError),
    /// The certificate or key cannot be used, no peer that trusts the same authorities would ever accept it,
    /// or a peer is expected to have a name that no certificate can have. An expired certificate does not
    /// cause this error: [`Node::readiness`](crate::Node::readiness) reports it.
    Identity {
        /// The problem.
        reason: String,
    },
    /// The configuration contradicts the certificate. Peers only see the certificate.
    NotCertified {
        /// The field of [`Config`](crate::proto::Config).
        field: &'static str,
        /// The configured value.
        configured: String,
        /// The value in the certificate.
        certified: String,
    },
    /// The address of a peer is invalid, or has no port.
    PeerAddress {
        /// The invalid address.
        address: String,
    },
    /// A text for [`Builder::allow_from`](crate::Builder::allow_from) is not a network.
    Network {
        /// The invalid text.
        text: String,
    },
    /// The store cannot be read. It was not changed.
    Store(StoreError),
    /// The node cannot start from the data in the store. The store was not changed.
    Recover {
        /// The store: the path of its file.
        place: String,
        /// The cause.
        error: RecoverError,
    },
    /// The node cannot listen on the address.
    Listen {
        /// The address.
        address: SocketAddr,
        /// The error of the operating system.
        error: io::Error,
    },
    /// There is no tokio runtime to run on.
    NoRuntime,
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing { what } => write!(f, "a node needs {what}"),
            Self::Config(error) => error.fmt(f),
            Self::Identity { reason } => write!(f, "the certificate or key cannot be used: {reason}"),
            Self::NotCertified { field, configured, certified } => {
                write!(
                    f,
                    "the {field} is {configured:?} in the configuration, but {certified:?} in the certificate"
                )
            }
            Self::PeerAddress { address } => no_peer_address(f, address),
            Self::Network { text } => {
                write!(f, "invalid network {text:?}; write it as 10.0.0.0/8, 2001:db8::/32 or 192.0.2.7")
            }
            Self::Store(error) => write!(f, "the store cannot be read: {error}"),
            Self::Recover { place, error } => {
                write!(
                    f,
                    "cannot start from the store {place}: {error}; the store is unchanged, choose another one"
                )
            }
            Self::Listen { address, error } => write!(f, "cannot listen on {address}: {error}"),
            Self::NoRuntime => f.write_str("no tokio runtime here; start the node on one"),
        }
    }
}

fn no_peer_address(f: &mut fmt::Formatter<'_>, address: &str) -> fmt::Result {
    write!(f, "a peer is dialled as host:port, such as london.example:4433, not {address:?}")
}

impl std::error::Error for StartError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Config(error) => Some(error),
            Self::Listen { error, .. } => Some(error),
            Self::Store(error) => Some(error),
            Self::Recover { error, .. } => Some(error),
            _ => None,
        }
    }
}

impl From<ConfigError> for StartError {
    fn from(error: ConfigError) -> Self {
        Self::Config(error)
    }
}

impl From<CertError> for StartError {
    fn from(error: CertError) -> Self {
        Self::Identity { reason: error.to_string() }
    }
}

/// The reason why a node does not accept another certificate. It continues with its current one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReloadError {
    /// The certificate is another node's: cluster and name stay as long as a node runs.
    OtherNode {
        /// `cluster` or `name`.
        field: &'static str,
        /// The node's.
        current: String,
        /// The certificate's.
        offered: String,
    },
    /// The certificate or key cannot be used, or no peer that trusts the same authorities would
    /// accept it.
    Identity {
        /// The problem.
        reason: String,
    },
    /// The node was shut down.
    Stopped,
}

impl fmt::Display for ReloadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherNode { field, current, offered } => {
                write!(f, "the {field} of the node is {current:?}, but {offered:?} in the new certificate")
            }
            Self::Identity { reason } => write!(f, "the new certificate or key cannot be used: {reason}"),
            Self::Stopped => f.write_str("the node was shut down"),
        }
    }
}

impl std::error::Error for ReloadError {}

/// The reason why a node did not perform a call. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NodeError {
    /// The node was called from within its own `update` or `read`, and would wait for itself.
    Reentrant,
    /// The node was shut down.
    Stopped,
    /// The tokio runtime on which the node was started is gone. Nothing would be stored or sent. Reads go on.
    /// Start the node again on another runtime.
    NoRuntime,
    /// The engine refused the update of the closure.
    Update(UpdateError),
    /// The address of a peer is invalid, or has no port.
    PeerAddress {
        /// The invalid address.
        address: String,
    },
    /// The member was not retired.
    Retire(RetireError),
    /// An operator has retired this node, and a peer has told it so. No write would reach the cluster.
    Retired,
}

impl fmt::Display for NodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Reentrant => f.write_str(
                "the node was called from within its own update or read; use the argument of the closure",
            ),
            Self::Stopped => f.write_str("the node was shut down"),
            Self::NoRuntime => f.write_str("the tokio runtime of the node is gone; start the node again"),
            Self::Update(error) => error.fmt(f),
            Self::PeerAddress { address } => no_peer_address(f, address),
            Self::Retire(error) => error.fmt(f),
            Self::Retired => f.write_str("this node was retired; give it a new name and an empty store"),
        }
    }
}

impl std::error::Error for NodeError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Update(error) => Some(error),
            Self::Retire(error) => Some(error),
            _ => None,
        }
    }
}

/// The reason why a host did not open or forget a document. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OpenError {
    /// The name is empty or longer than 255 bytes.
    Name {
        /// The length of the name in bytes.
        len: usize,
    },
    /// The document is open with another type.
    OtherType {
        /// The name of the document.
        name: String,
    },
    /// The store has no room for named documents. Use [`RedbStore`](crate::store::RedbStore), for example.
    OneDocument {
        /// The store: the path of its file.
        place: String,
    },
    /// The store cannot be read or written.
    Store(StoreError),
    /// The content of the store is damaged, or belongs to another type, cluster or version. It was not changed.
    Recover {
        /// The name of the document.
        name: String,
        /// The cause.
        error: RecoverError,
    },
    /// The document cannot be forgotten, because it has handles. Drop them first.
    InUse {
        /// The name of the document.
        name: String,
    },
    /// The document cannot be forgotten, because this host has rights of a
    /// [`BoundedCounter`](crdt_core::BoundedCounter) in it, and no linked peer took them. Open it here and on a peer first.
    HoldsRights {
        /// The name of the document.
        name: String,
    },
    /// The host was shut down, or its runtime is gone.
    Host(NodeError),
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name { len } => write!(f, "a document name has 1 to 255 bytes, not {len}"),
            Self::OtherType { name } => write!(f, "the document {name:?} is open with another type"),
            Self::OneDocument { place } => {
                write!(f, "{place}: this store holds one document, without a name; use `RedbStore` for more")
            }
            Self::Store(error) => write!(f, "the store cannot be used: {error}"),
            Self::Recover { name, error } => {
                write!(f, "cannot load the document {name:?}: {error}; the store is unchanged")
            }
            Self::HoldsRights { name } => write!(
                f,
                "the document {name:?} has rights that no peer took; open it here and on a linked peer first"
            ),
            Self::InUse { name } => write!(f, "the document {name:?} is in use; drop its handles first"),
            Self::Host(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for OpenError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Host(error) => Some(error),
            Self::Store(error) => Some(error),
            Self::Recover { error, .. } => Some(error),
            _ => None,
        }
    }
}

impl From<NodeError> for OpenError {
    fn from(error: NodeError) -> Self {
        Self::Host(error)
    }
}

/// The reason why a fallible update failed. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TryError<E> {
    /// The error that the closure returned.
    Closure(E),
    /// The error of the node.
    Node(NodeError),
}

impl<E> From<TryUpdateError<E>> for TryError<E> {
    fn from(error: TryUpdateError<E>) -> Self {
        match error {
            TryUpdateError::Closure(error) => Self::Closure(error),
            TryUpdateError::Update(error) => Self::Node(NodeError::Update(error)),
        }
    }
}

impl<E> From<NodeError> for TryError<E> {
    fn from(error: NodeError) -> Self {
        Self::Node(error)
    }
}

impl<E: fmt::Display> fmt::Display for TryError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Closure(error) => error.fmt(f),
            Self::Node(error) => error.fmt(f),
        }
    }
}

impl<E: std::error::Error + 'static> std::error::Error for TryError<E> {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Closure(error) => Some(error),
            Self::Node(error) => Some(error),
        }
    }
}

/// The reason why waiting for a token failed. The data stays on this node and continues to spread.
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
        /// The number of nodes that have reported all updates.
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
                write!(f, "timed out after {waited:?}: {missing} updates of the token have not arrived")
            }
            Self::NotReplicated { waited, wanted, replicas, linked } => write!(
                f,
                "timed out after {waited:?}: {replicas} of {wanted} other nodes have all updates, {linked} are linked"
            ),
            Self::TooManyReplicas { wanted, most } => write!(
                f,
                "this node can learn from at most {most} others what they have, not from {wanted}; raise max_peers"
            ),
            Self::NotDurable { waited, missing, health } => {
                write!(
                    f,
                    "timed out after {waited:?}: {missing} updates of the token are not in the store; {health}"
                )
            }
            Self::Volatile => {
                f.write_str("the node has no store that survives its process; pass one to `Builder::store`")
            }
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
