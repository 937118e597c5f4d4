//! Connection errors and QUIC close codes.

use std::mem::{Discriminant, discriminant};

use quinn::VarInt;

use crate::proto::{Fault, PeerError};

/// A peer's close message is truncated to this many characters.
const MAX_REASON_CHARS: usize = 200;

/// The reason why a connection to a peer failed or ended. Other connections are not affected, and no applied
/// data is lost.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LinkError {
    /// The host name of the peer has no address. The node continues to dial.
    #[error("the host name of the peer has no address; check the name and DNS")]
    Unresolved,
    /// The handshake failed: the address does not respond, or one side rejects the other's certificate, cluster or
    /// protocol. The node keeps dialling.
    #[error("handshake failed: {reason}")]
    Handshake {
        /// The error of the transport.
        reason: String,
    },
    /// The handshake took longer than [`NetConfig::handshake_timeout`](crate::NetConfig). The node continues
    /// to dial.
    #[error("timed out during the handshake; check that the peer runs at this address, and that UDP passes")]
    Timeout,
    /// The certificate at this address names a different node than expected. Nothing was sent to it. The node keeps
    /// dialling.
    #[error("expected {expected:?} at this address, but {found:?} answered")]
    WrongName {
        /// The name that was given to [`Builder::peer`](crate::Builder::peer).
        expected: String,
        /// The name in the certificate.
        found: String,
    },
    /// Two live processes share this name. Both sides reject the second one's connection until one of them stops. Give
    /// each a unique name.
    #[error("two running nodes have the name {name:?}; the first one stays connected, so rename the other")]
    DuplicateName {
        /// The duplicated name. It is the peer's, or this node's if the peer knows another node with that name.
        name: String,
    },
    /// The peer was accepted earlier, and is not acceptable any more. Its name was revoked, its certificate
    /// expired, or its authority is no longer trusted since [`Node::reload`](crate::Node::reload).
    #[error("the certificate of the peer is no longer accepted: {reason}")]
    Untrusted {
        /// The problem with the certificate.
        reason: String,
    },
    /// The peer announced a frame that is longer than allowed. The frame was not read.
    #[error("the peer announced a frame of {len} bytes, but only {allowed} are allowed")]
    FrameTooLong {
        /// The announced length in bytes, as far as it was read.
        len: u64,
        /// [`Config::max_frame`](crate::proto::Config::max_frame).
        allowed: u64,
    },
    /// The peer ended its stream, perhaps inside a frame. A healthy peer never does this.
    #[error("the peer ended its stream without closing the connection; check the peer's log if this repeats")]
    StreamEnded,
    /// The peer violated the protocol, or has a different value for a setting that must match on all nodes.
    #[error("{0}")]
    Protocol(#[source] PeerError),
    /// The peer rejected this node.
    #[error("the peer refuses this node: {reason}")]
    RefusedByPeer {
        /// The message of the peer.
        reason: String,
    },
    /// This node or the peer is simulating a network partition.
    #[error("connections to this peer are blocked by `Node::cut`")]
    Cut,
    /// The peer announced its shutdown.
    #[error("the peer was stopped")]
    Stopped,
    /// The connection was lost.
    #[error("the connection was lost: {reason}")]
    Lost {
        /// The error of the transport.
        reason: String,
    },
    /// The peer rejected this node, because an operator has retired its name or its store.
    #[error("the peer refuses this node: {reason}")]
    Retired {
        /// The message of the peer.
        reason: String,
    },
    /// The store of this node or of the peer has missed deletions whose tombstones are gone. It is usually a restored backup.
    #[error(
        "the store of {name} is older than the tombstones of the cluster, and could bring deleted documents back; start {name} \
         with an empty store, or restore it with `--as-new`"
    )]
    OutdatedStore {
        /// The name of the node with that store.
        name: String,
    },
    /// The peer sent a compressed frame that is damaged, or has a wrong length. The frame was not applied.
    #[error("the peer sent a compressed frame that is damaged or has a wrong length")]
    InvalidCompression,
    /// The peer did not respond, and is unreachable from this socket: the node [listens](crate::Builder::listen) on
    /// loopback, or on a different IP version than the peer. The node keeps dialling.
    #[error(
        "this node listens on {listen}, from where it cannot reach the peer; listen on [::], or for IPv4 on 0.0.0.0"
    )]
    OutOfReach {
        /// The address of this node's socket.
        listen: std::net::SocketAddr,
    },
}

/// The kind of an error without its details, which can differ in each attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::net) struct Cause {
    variant: Discriminant<LinkError>,
    is_rejection: bool,
}

impl LinkError {
    /// Returns which side has to change something.
    #[must_use]
    pub fn fault(&self) -> Fault {
        match self {
            Self::Unresolved | Self::WrongName { .. } | Self::DuplicateName { .. } => Fault::Configuration,
            Self::Handshake { .. } | Self::RefusedByPeer { .. } | Self::OutOfReach { .. } => {
                Fault::Configuration
            }
            Self::Untrusted { .. } | Self::Retired { .. } | Self::OutdatedStore { .. } => {
                Fault::Configuration
            }
            Self::FrameTooLong { .. } | Self::StreamEnded | Self::InvalidCompression => Fault::Peer,
            Self::Protocol(error) => error.fault(),
            Self::Timeout | Self::Cut | Self::Stopped | Self::Lost { .. } => Fault::Circumstance,
        }
    }

    /// Returns whether the error is the rejection of a member, which an operator should investigate. Other errors are
    /// transient, or can be triggered at will by unauthenticated peers.
    pub(in crate::net) fn needs_attention(&self) -> bool {
        match self {
            Self::WrongName { .. } | Self::DuplicateName { .. } | Self::Protocol(_) => true,
            Self::Untrusted { .. } | Self::Retired { .. } | Self::OutdatedStore { .. } => true,
            Self::FrameTooLong { .. } | Self::StreamEnded | Self::RefusedByPeer { .. } => true,
            Self::InvalidCompression => true,
            Self::Unresolved | Self::Handshake { .. } | Self::Timeout | Self::OutOfReach { .. } => false,
            Self::Cut | Self::Stopped | Self::Lost { .. } => false,
        }
    }

    /// Returns whether one side has retired the other.
    pub(in crate::net) fn is_retirement(&self) -> bool {
        matches!(self, Self::Retired { .. }) || matches!(Close::for_rejection(self), Close::Retired)
    }

    /// Returns whether the peer responded, and one side rejected the other.
    pub(in crate::net) fn is_rejection(&self) -> bool {
        // Only the transport's error text distinguishes a rejected certificate from a missing response.
        self.needs_attention()
            || matches!(self, Self::Handshake { reason } if reason.contains("cryptographic handshake"))
    }

    /// Returns whether the peer has ended a handshake because it shuts down, or is busy with other handshakes.
    pub(in crate::net) fn is_postponement(&self) -> bool {
        match self {
            Self::Handshake { reason } => !self.is_rejection() && reason.contains(" by peer"),
            _ => *self == Self::Stopped,
        }
    }

    pub(in crate::net) fn cause(&self) -> Cause {
        Cause { variant: discriminant(self), is_rejection: self.is_rejection() }
    }

    pub(in crate::net) fn handshake(reason: &impl ToString) -> Self {
        let mut reason = reason.to_string();
        // The usual cause is that each node has generated its own authority. The transport reports this only in its
        // error text.
        if ["BadSignature", "UnknownIssuer"].iter().any(|pattern| reason.contains(pattern)) {
            reason.push_str(" (signed by an authority that this node does not trust)");
            reason.push_str("; the peer has another secret, cluster name or ca.pem");
        }
        Self::Handshake { reason }
    }

    /// Converts the transport's close reason. Returns `None` if this node closed the connection, or if another
    /// connection replaces it.
    pub(in crate::net) fn from_close(error: &quinn::ConnectionError, local_name: &str) -> Option<Self> {
        let quinn::ConnectionError::ApplicationClosed(close) = error else {
            let is_local = matches!(error, quinn::ConnectionError::LocallyClosed);
            return (!is_local).then(|| Self::Lost { reason: error.to_string() });
        };
        match Close::from_peer(error) {
            Some(Close::Redundant | Close::SelfDial) => None,
            Some(Close::Shutdown) => Some(Self::Stopped),
            Some(Close::Partitioned) => Some(Self::Cut),
            Some(Close::DuplicateName) => Some(Self::DuplicateName { name: local_name.to_owned() }),
            Some(Close::StoreOutdated) => Some(Self::OutdatedStore { name: local_name.to_owned() }),
            Some(Close::Retired) => Some(Self::Retired { reason: sanitize(&close.reason) }),
            _ => Some(Self::RefusedByPeer { reason: sanitize(&close.reason) }),
        }
    }
}

/// Escapes and truncates a peer's message, so that it cannot forge or flood log lines.
pub(crate) fn sanitize(message: &[u8]) -> String {
    let mut text = String::new();
    for c in String::from_utf8_lossy(message).chars().take(MAX_REASON_CHARS) {
        match c {
            '"' | '\'' => text.push(c),
            _ => text.extend(c.escape_debug()),
        }
    }
    text.chars().take(MAX_REASON_CHARS).collect()
}

/// The reason for closing a connection, sent as its error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Close {
    /// The node is shutting down.
    Shutdown = 0,
    /// The peer violated the protocol.
    Rejected = 1,
    /// There are two connections to this peer, and the other one stays.
    Redundant = 2,
    /// Another live process has the same name.
    DuplicateName = 3,
    /// A network partition is being simulated.
    Partitioned = 4,
    /// The connection leads back to the node that dialled it.
    SelfDial = 5,
    /// The certificate names another node than the dialler expects.
    WrongName = 6,
    /// The peer's certificate is not accepted any more.
    Untrusted = 7,
    /// The peer, or the owner of its store, was retired.
    Retired = 8,
    /// The store of the peer is older than the tombstones of the cluster.
    StoreOutdated = 9,
    /// The sender's own store is older than the tombstones of the cluster.
    OwnStoreOutdated = 10,
}

impl Close {
    const ALL: [Self; 11] = [
        Self::Shutdown,
        Self::Rejected,
        Self::Redundant,
        Self::DuplicateName,
        Self::Partitioned,
        Self::SelfDial,
        Self::WrongName,
        Self::Untrusted,
        Self::Retired,
        Self::StoreOutdated,
        Self::OwnStoreOutdated,
    ];

    /// Returns the close code for a peer that is rejected with `error`.
    pub(in crate::net) fn for_rejection(error: &LinkError) -> Self {
        match error {
            LinkError::Protocol(PeerError::Retired { .. } | PeerError::RetiredStore { .. }) => Self::Retired,
            _ => Self::Rejected,
        }
    }

    pub(in crate::net) fn code(self) -> VarInt {
        VarInt::from_u32(self as u32)
    }

    /// Returns the reason that the peer gave for closing the connection, if any.
    pub(in crate::net) fn from_peer(error: &quinn::ConnectionError) -> Option<Self> {
        let quinn::ConnectionError::ApplicationClosed(close) = error else { return None };
        if is_dropped(error) {
            return None;
        }
        Self::ALL.into_iter().find(|reason| reason.code() == close.error_code)
    }

    /// Returns the error to report for a closed connection, if any.
    pub(in crate::net) fn explain(error: &quinn::ConnectionError, local_name: &str) -> Option<LinkError> {
        if is_dropped(error) {
            return Some(LinkError::Lost { reason: "the peer dropped the connection".to_owned() });
        }
        LinkError::from_close(error, local_name)
    }
}

/// How a link has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disconnect {
    /// The peer has announced its shutdown.
    Shutdown,
    /// The peer has crashed, or the network has failed.
    Lost,
    /// One side has closed the link for another reason, such as a rejection or the shutdown of this node.
    Closed,
}

impl Disconnect {
    /// Classifies the close reason of a connection. A silent one has none.
    pub(in crate::net) fn new(reason: Option<&quinn::ConnectionError>) -> Self {
        match reason.map(|reason| (reason, Close::from_peer(reason))) {
            Some((_, Some(Close::Shutdown))) => Self::Shutdown,
            Some((_, Some(_)) | (quinn::ConnectionError::LocallyClosed, _)) => Self::Closed,
            Some(_) | None => Self::Lost,
        }
    }

    pub(in crate::net) fn name(self) -> &'static str {
        match self {
            Self::Shutdown => "shutdown",
            Self::Lost => "lost",
            Self::Closed => "closed",
        }
    }
}

/// Returns whether the peer's transport closed the connection because its program dropped it. The code equals that of
/// [`Close::Shutdown`], but a real shutdown always includes a reason.
fn is_dropped(error: &quinn::ConnectionError) -> bool {
    let quinn::ConnectionError::ApplicationClosed(close) = error else { return false };
    close.error_code == Close::Shutdown.code() && close.reason.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_from_a_peer_can_neither_forge_nor_flood_log_lines() {
        let message = [b"no\n2026 ERROR forged \x1b[31m".as_slice(), &[b'x'; 1_000]].concat();
        let close = quinn::ApplicationClose { error_code: Close::Rejected.code(), reason: message.into() };
        let error = quinn::ConnectionError::ApplicationClosed(close);
        let Some(LinkError::RefusedByPeer { reason }) = LinkError::from_close(&error, "a") else {
            panic!("{error}")
        };
        assert!(reason.starts_with(r"no\n2026 ERROR forged \u{1b}[31m"), "{reason}");
        assert_eq!(reason.chars().count(), MAX_REASON_CHARS);
    }

    #[test]
    fn an_untrusted_authority_is_named_in_the_error() {
        use rustls::{CertificateError, Error};

        for unsigned in [CertificateError::BadSignature, CertificateError::UnknownIssuer] {
            let error = LinkError::handshake(&Error::InvalidCertificate(unsigned)).to_string();
            assert!(error.contains("signed by an authority"), "{error}");
        }
        let error = LinkError::handshake(&Error::InvalidCertificate(CertificateError::Revoked)).to_string();
        assert!(!error.contains("signed by an authority"), "{error}");
    }

    #[test]
    fn a_duplicate_name_close_reports_the_local_name() {
        let close = quinn::ApplicationClose {
            error_code: Close::DuplicateName.code(),
            reason: b"not kept".to_vec().into(),
        };
        let error = LinkError::from_close(&quinn::ConnectionError::ApplicationClosed(close), "a");
        assert_eq!(error, Some(LinkError::DuplicateName { name: "a".to_owned() }));
        assert_eq!(LinkError::from_close(&quinn::ConnectionError::LocallyClosed, "a"), None);
    }
}
