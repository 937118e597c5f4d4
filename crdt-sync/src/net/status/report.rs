//! The status of a node: its peers, connections and traffic.

use std::net::SocketAddr;
use std::ops::AddAssign;
use std::time::{Duration, SystemTime};

use super::conflicts::ConflictCounts;
use super::inbound::InboundStatus;
use super::store_health::Health;
use crate::net::transport::link_error::LinkError;
use crate::proto::{HostState, Member, MemberState, Status};

/// The state of one node, from [`Node::status`](crate::Node::status).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodeStatus {
    /// The name of the node.
    pub name: String,
    /// The address that the node listens on.
    pub address: SocketAddr,
    /// Whether the host may serve requests from local data. `None` unless it [keeps all
    /// documents](crate::HostBuilder::keep_all).
    pub state: Option<HostState>,
    /// Whether the store works.
    pub health: Health,
    /// The protocol: updates, log, state transfers, and the lag of each peer. From
    /// [`Host::status`](crate::Host::status), it is about all documents.
    pub engine: Status,
    /// The open connections.
    pub links: Vec<LinkStatus>,
    /// All configured peers, and those seen since startup. At most 1,024 entries are neither configured nor connected.
    pub peers: Vec<KnownPeer>,
    /// The known members of the cluster, linked or not, except this node and the retired ones.
    pub members: Vec<Member>,
    /// The revoked names: see [`Node::revoke`](crate::Node::revoke).
    pub revoked: Vec<String>,
    /// How many connections were opened, attempted and rejected.
    pub connections: Connections,
    /// All traffic since the start, including closed connections and failed attempts to dial.
    pub traffic: Traffic,
    /// The time when the node's own certificate expires: see [`Identity::ends`](crate::Identity::ends).
    pub certificate_ends: Option<SystemTime>,
    /// The number of conflicts by kind. [`Node::conflicts`](crate::Node::conflicts) lists the last ones.
    pub conflicts: ConflictCounts,
    /// Data from peers that waits for the document.
    pub inbound: InboundStatus,
    /// The named documents of the host.
    pub documents: DocumentCounts,
}

/// The numbers of named documents on a host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DocumentCounts {
    /// All documents, loaded or evicted.
    pub total: usize,
    /// The documents in memory.
    pub loaded: usize,
    /// The documents for which a peer had newer data when it connected, and which have not arrived yet. This is the
    /// maximum over all peers.
    pub missing: usize,
    /// `missing`, plus the documents already received from the same peer. It is 0 if none is missing.
    pub expected: usize,
}

/// The result of [`Host::drain`](crate::Host::drain). Volatile documents do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(not(feature = "host"), expect(unreachable_pub, reason = "only a `Host` returns it"))]
pub struct DrainReport {
    /// Whether no data exists only on this host. A host without other members and listed peers needs only its store.
    /// [`Host::shutdown`](crate::Host::shutdown) returns this value.
    pub is_complete: bool,
    /// The number of documents with data, a deletion or an expiry time that no peer has acknowledged as stored since
    /// this host started. Changes that arrive during shutdown are excluded. Without other members, a deletion counts
    /// only if the host has a persistent store.
    #[doc(alias = "unreplicated")]
    pub only_here: usize,
    /// How many of those documents are not in a persistent store either. Their data is lost when the process exits.
    pub unsaved: usize,
    /// The number of JSON documents whose escrow rights no other member took over in time. A host without other members
    /// reports 0.
    pub stock_documents: usize,
    /// The escrow rights in those documents, as far as the host has counted them. Only the next incarnation on this
    /// store can spend them.
    pub stock_units: u64,
}

impl NodeStatus {
    /// Returns whether this is the name of the node itself, or of a member that others can reach.
    ///
    /// Use it for presence: store each user's activity in the document under the node's name, and hide the values of
    /// unreachable members.
    #[doc(alias("online", "presence"))]
    #[must_use]
    pub fn is_here(&self, name: &str) -> bool {
        self.name == name
            || self.members.iter().any(|member| member.name == name && member.state == MemberState::Here)
    }
}

/// One connection.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LinkStatus {
    /// The name of the peer, from its certificate.
    pub name: String,
    /// The address of the peer.
    pub address: SocketAddr,
    /// Whether this node dialled.
    pub dialled: bool,
    /// The round-trip time that QUIC estimates.
    pub round_trip: Duration,
    /// The time since the last packet from the peer, including keep-alives, to a second.
    pub since_heard: Duration,
    /// Bytes of encoded frames that the stream does not accept yet. At most a batch of 64 KiB, or one frame.
    /// Data that is not encoded yet counts in `lag_bytes` of [`PeerStatus`](crate::proto::PeerStatus).
    pub waiting_bytes: usize,
    /// Bytes of datagrams that wait to be sent. At most 64 KiB; further datagrams are lost.
    pub waiting_datagram_bytes: usize,
    /// The traffic of this connection.
    pub traffic: Traffic,
}

/// A peer that is configured, or has been seen since startup.
///
/// A peer that is configured at two addresses has two entries.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct KnownPeer {
    /// The name from the configuration or the certificate, or `None` while it is unknown.
    pub name: Option<String>,
    /// The address to dial, as it was configured, or `None` if only the peer dials.
    pub configured: Option<String>,
    /// The last known address.
    pub address: Option<SocketAddr>,
    /// The state of the connection, or of the attempts to open one.
    pub state: LinkState,
    /// The number of connections after the first one.
    pub reconnects: u64,
    /// The last error with this peer, which may have recovered since.
    ///
    /// In a named document's status, it can also be a rejection of only that document.
    pub last_error: Option<LinkError>,
    /// The time since the last error.
    pub since_error: Option<Duration>,
    /// The time since the last packet from the peer, or `None` if there was none.
    pub since_heard: Option<Duration>,
    /// The number of updates that this node has and the peer has not acknowledged, or `None` while unknown. It keeps
    /// growing while the peer is disconnected.
    pub lag_updates: Option<u64>,
    /// The number of named documents with data that the peer has not confirmed. It continues to grow while there is no
    /// link, if the peer keeps all documents. The store keeps the number for such a peer: after a restart, it is a lower
    /// bound until the next link. `None` for other peers that were not linked since the start.
    pub lag_documents: Option<usize>,
    /// The age of the oldest data that the peer has not confirmed, or `None` if it has confirmed all data.
    pub lag: Option<Duration>,
}

/// The state of the connection to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LinkState {
    /// Connected. [`PeerStatus::state`](crate::proto::PeerStatus) shows the progress of the exchange.
    Up,
    /// Not connected. An attempt is under way.
    Dialling,
    /// Not connected. The node is backing off before the next attempt.
    Pausing,
    /// Not connected. The peer has to dial.
    Down,
    /// Blocked by a simulated network partition on this node.
    Cut,
    /// The name is revoked on this node. The connection is closed or closing.
    Revoked,
    /// The configured address leads to this node itself. The node redials it after the maximum backoff, because
    /// addresses can move to other machines.
    Own,
}

/// Counts of connections and attempts since the start of the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Connections {
    /// Connections that are open now.
    pub open: usize,
    /// Connections that were established and handed to the protocol.
    pub made: u64,
    /// Attempts to dial.
    pub dialled: u64,
    /// Attempts to dial that are under way.
    pub dialling: usize,
    /// Attempts to dial without a completed handshake between members.
    pub dials_failed: u64,
    /// Handshakes that peers began.
    pub incoming: u64,
    /// Incoming handshakes that were not completed between members.
    pub incoming_failed: u64,
    /// Attempts that had to validate their source address with a QUIC Retry before the handshake.
    pub asked_for_proof: u64,
    /// Attempts rejected before the handshake, because too many handshakes were in progress or had just failed.
    pub turned_away: u64,
    /// Connections with members that either side rejected, during the handshake or later.
    pub refused: u64,
    /// Connections rejected because another live process has the same name.
    pub duplicate_names: u64,
}

/// Sums of the network traffic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Traffic {
    /// Bytes sent as UDP payload, including acknowledgements and handshakes.
    pub bytes_sent: u64,
    /// Bytes received as UDP payload.
    pub bytes_received: u64,
    /// Protocol frames sent.
    pub frames_sent: u64,
    /// Protocol frames received.
    pub frames_received: u64,
    /// Bytes of the protocol frames sent, after compression. This excludes TLS, QUIC, retransmissions and datagrams.
    pub frame_bytes_sent: u64,
}

impl AddAssign for Traffic {
    fn add_assign(&mut self, other: Self) {
        self.bytes_sent += other.bytes_sent;
        self.bytes_received += other.bytes_received;
        self.frames_sent += other.frames_sent;
        self.frames_received += other.frames_received;
        self.frame_bytes_sent += other.frame_bytes_sent;
    }
}
