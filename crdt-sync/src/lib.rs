//! Replicates CRDTs between nodes until all nodes hold the same data.
//!
//! A [`Node`] holds one document of any replicated type of `crdt-core`. Every node accepts writes without
//! coordination, even offline or partitioned. All nodes converge, over mutually authenticated QUIC.
//!
//! ```
//! use crdt_core::OrSet;
//! use crdt_sync::{Identity, Node};
//! use std::time::Duration;
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let secret = Identity::new_secret();
//! let node = || Node::<OrSet<String>>::builder().listen(([127, 0, 0, 1], 0).into());
//! let tokyo = node().identity(Identity::from_secret("shop", "tokyo", &secret)?).start().await?;
//! let london = node().identity(Identity::from_secret("shop", "london", &secret)?);
//! let london = london.peers([tokyo.local_addr()]).start().await?;
//!
//! let written = tokyo.update(|cart| cart.insert("apple".to_owned()))?;
//! tokyo.replicated(&written.token, 1, Duration::from_secs(10)).await?;
//! assert!(london.read(|cart| cart.contains("apple"))?);
//! # Ok(())
//! # }
//! ```
//!
//! # Ten names
//! Most programs need only these. In the repository, `docs/rust/guide.md` builds an application with them.
//!
//! | name | purpose |
//! |---|---|
//! | [`Node`] | one document: [`read`](Node::read), [`update`](Node::update), [`commit`](Node::commit), [`migrate`](Node::migrate) |
//! | [`Builder`] | starts a node with its address, peers and store |
//! | [`Identity`] | the name of a node, and its proof of membership |
//! | [`store::RedbStore`](crate::store) | keeps a node in one file |
//! | [`Written`] | the result of a write |
//! | [`Token`] | names writes, to wait for the disk or for another node |
//! | [`Watch`] | reports the changed keys and texts |
//! | [`Host`] | many documents on one port, each as a `Node` |
//! | [`Pipe`] | a link over TCP or your own transport |
//! | [`NodeError`] | the reason why a call failed |
//!
//! # The modules
//! - [`proto`] is the protocol without any I/O. Its state machine takes frames, datagrams and the time as
//!   arguments, and returns the data to send. The driver behind `Node` leaves the decisions of replication to it.
//!   Only the driver has the presence of guests, so the simulator lacks that.
//! - [`store`] keeps the data that a node must not lose.
//! - `sim`, with the feature of that name, runs clusters in virtual time, with loss, duplication, reordering,
//!   partitions and crashes. One seed determines a whole run.
//! - [`certs`] makes a certificate authority and node certificates.
//! - [`status`], [`host`], [`pipe`], [`options`] and [`error`] have the types that fewer programs need. Each of these
//!   types can also be imported from the root.
//!
//! # How updates travel
//! A node pushes each update to its peers. Catch-up and state transfers repair all losses without a new write.
//! The module [`proto`] describes the three ways.
//!
//! # Watching a node
//! [`Node::readiness`] returns whether the node is well, with reasons, for load balancers, supervisors and
//! people. [`Node::status`] returns the state of one node: the lag of each peer in updates, bytes and
//! seconds, the history of its connections, and the health of its store. [`Node::subscribe`] returns a stream
//! of events, and [`Node::watch`] names the keys that change.
//!
//! The node logs through `tracing`; `docs/reference/troubleshooting.md` lists all events.
//! Each contains the name of the node, as the field
//! `node` or in a span `node` or `link`. Events about a link contain the name of the `peer`, or the number
//! `link` from the event `peer up`. Warnings and errors alone give a short log. The levels below `info` are
//! for debugging.
//!
//! With the feature `metrics`, a node passes the following metrics to the program's recorder every second,
//! with its name as the label `node`. They cover all its documents. If a node starts again in the same process, its counters continue from
//! the last values of that name.
//!
//! | counters, since the start | meaning |
//! |---|---|
//! | `crdt_sync_updates_written_total`, `…_applied_total`, `…_sent_total`, `…_received_twice_total`, `…_trimmed_total`, `…_compacted_total` | updates; trimmed ones have left the log, compacted ones were merged with others in the log |
//! | `crdt_sync_updates_not_held_total` | updates for which a frozen node had no room; peers send them again |
//! | `crdt_sync_differences_total`, `crdt_sync_divergences_total` | exchanges that found different version vectors; equal vectors with different states, which is a fault |
//! | `crdt_sync_walks_received_total`, `crdt_sync_walks_given_total`, `crdt_sync_walk_overflows_total` | state transfers received, sent, and restarted because of a limit |
//! | `crdt_sync_rights_asked_total`, `crdt_sync_rights_given_total` | counters for which this node requested rights, updates that gave rights away |
//! | `crdt_sync_changes_refused_total`, `crdt_sync_changes_put_off_total`, `crdt_sync_voids_total` | changes of checked guests that were refused or had to wait, and removals of entries with two contents |
//! | `crdt_sync_conflicts_total` | entries of peers that conflict with others |
//! | `crdt_sync_unreadable_received_total` | entries of peers with a key or value that this build cannot read |
//! | `crdt_sync_conflicts_replaced_total`, `…_outdone_total`, `…_all_shown_total`, `…_unseen_total` | the same conflicts by [`ConflictKind`] |
//! | `crdt_sync_conflicts_settled_total`, `crdt_sync_conflicts_settled_after_microseconds_total` | conflicts that a later write settled, and the sum of the times that they were open |
//! | `crdt_sync_inbound_waited_microseconds_total` | the sum of the times that frames of peers waited for the document |
//! | `crdt_sync_drifts_total`, `crdt_sync_events_lost_total` | timestamps ahead of the local clock, events that were lost because they were not read in time |
//! | `crdt_sync_sent_bytes_total`, `crdt_sync_received_bytes_total`, `crdt_sync_sent_frames_total`, `crdt_sync_received_frames_total` | UDP payload and frames |
//! | `crdt_sync_connections_made_total`, `crdt_sync_dials_failed_total`, `crdt_sync_connections_refused_total`, `crdt_sync_duplicate_names_total` | connections |
//! | `crdt_sync_handshakes_failed_total`, `crdt_sync_handshakes_turned_away_total` | incoming handshakes, mostly of strangers: those that failed, and those that were refused before they began |
//!
//! | gauges | meaning |
//! |---|---|
//! | `crdt_sync_updates`, `crdt_sync_updates_not_durable`, `crdt_sync_replicas` | applied updates, applied updates that the store lacks, replica ids |
//! | `crdt_sync_documents`, `crdt_sync_documents_loaded`, `crdt_sync_documents_missing` | named documents: all, those in memory, and those of a newly linked peer that have not arrived |
//! | `crdt_sync_log_updates`, `crdt_sync_log_bytes` | the log |
//! | `crdt_sync_held_updates`, `crdt_sync_held_bytes` | deferred updates of a frozen node; compare with [`Config::held_bytes`](proto::Config::held_bytes) |
//! | `crdt_sync_ready`, `crdt_sync_partial`, `crdt_sync_frozen`, `crdt_sync_store_healthy`, `crdt_sync_store_refused` | 1 means yes, 0 means no |
//! | `crdt_sync_certificate_end_timestamp_seconds` | the end of the node's own certificate, in Unix time |
//! | `crdt_sync_conflicts_open`, `crdt_sync_conflict_siblings_max` | listed conflicts that no later write has settled, and the highest number of writes in one of them |
//! | `crdt_sync_inbound_waiting`, `crdt_sync_inbound_waiting_max` | frames of peers that wait for the document: the current and the highest number |
//! | `crdt_sync_unreadable_entries` | live entries with a key or value that this build cannot read |
//! | `crdt_sync_stranded_units` | units that no node can sell, because a store was lost or restored: see [`Host::reclaim`] |
//! | `crdt_sync_limit_use` | the used fraction of each limit of [`Config`], by the label `limit` |
//! | `crdt_sync_members`, `crdt_sync_members_missed` | the members of the cluster, including this node; members that other nodes have lost |
//! | `crdt_sync_guests` | attached replicas outside the cluster, such as browsers |
//! | `crdt_sync_connections`, `crdt_sync_peers_reconciling`, `crdt_sync_walks_being_given` | linked peers, peers that need a state transfer, state transfers being sent |
//! | `crdt_sync_peer_lag_documents_max`, `crdt_sync_peer_lag_updates_max`, `crdt_sync_peer_lag_bytes_max`, `crdt_sync_peer_lag_seconds_max` | the lag of the slowest peer; formerly linked peers count too, unless their names are revoked |
//! | `crdt_sync_inbound_missing_updates` | updates that a linked peer has and this node does not have yet |
//!
//! # Features
//! | feature | default | adds |
//! |---|---|---|
//! | `quic` | yes | the node on tokio and quinn: [`Node`], [`certs`] |
//! | `mdns` | no | `Builder::find_peers`: finds the other nodes on the local network |
//! | `metrics` | no | metrics of a node through the [`metrics`](https://docs.rs/metrics) facade |
//! | `redb` | yes | [`store::RedbStore`](crate::store): keeps a node in one file across restarts |
//! | `sim` | no | the simulator |
#![cfg_attr(docsrs, feature(doc_cfg))]
#![warn(missing_debug_implementations)]

pub mod proto;
#[cfg(feature = "sim")]
pub mod sim;
pub mod store;

#[cfg(feature = "quic")]
mod net;

#[cfg(feature = "quic")]
pub use net::{
    Builder, Host, HostBuilder, Identity, NetConfig, Node, NodeError, Pipe, Replicated, StartError,
    Subscription, TryError, WaitError, Watch, certs,
};
#[cfg(all(fuzzing, feature = "quic"))]
pub use net::{fuzz_encode, fuzz_next_frame, fuzz_presence};
#[cfg(feature = "quic")]
pub use proto::{Config, Token, Written};

/// The errors of links, certificates, retirement and updates. The common errors are at the root.
#[cfg(feature = "quic")]
pub mod error {
    pub use crate::net::{LinkError, ReloadError};
    pub use crate::proto::{RetireError, UpdateError};
}

/// Replicas outside the cluster, which attach through a [`Pipe`]: their checks and their presence.
#[cfg(feature = "quic")]
pub mod pipe {
    pub use crate::net::{PipeError, Presence, PresenceChange, PresenceError};
    pub use crate::proto::Checks;
}

/// The arguments, results and errors of a [`Host`]: access, placement, deletion and the feed of changes.
#[cfg(feature = "quic")]
pub mod host {
    pub use crate::net::{
        Access, ChangeKind, DeleteError, DeletionMark, DrainReport, Feed, FeedEntry, FeedError, FeedPage,
        FeedPosition, OpenError, ReclaimReport, RestingCopy, SingleUse,
    };
    pub use crate::proto::{Placement, PlacementError};
}

/// The choices for congestion control, the format of a store, and the retirement of a member.
#[cfg(feature = "quic")]
pub mod options {
    pub use crate::net::Congestion;
    pub use crate::proto::{GoneForGood, StoreFormat};
}

/// The results of [`Node::status`] and [`Node::readiness`], and the events of [`Node::subscribe`].
#[cfg(feature = "quic")]
pub mod status {
    pub use crate::net::{
        ConflictCounts, ConflictKind, ConflictRecord, Connections, DocumentCounts, Health, InboundStatus,
        KnownPeer, LinkState, LinkStatus, NodeStatus, Notice, Readiness, Reason, Traffic,
    };
    pub use crate::proto::{
        Blocker, Event, HostState, Member, MemberState, PeerState, PeerStatus, Silent, Status,
    };
}

// Versions up to 0.1.4 have these names at the root, so the paths stay. The API check skips all methods and fields behind a
// hidden path, so it sets `crdt_api_check`.
#[cfg(feature = "quic")]
#[cfg_attr(not(crdt_api_check), doc(hidden))]
pub use net::{
    Access, ChangeKind, ConflictCounts, ConflictKind, ConflictRecord, Congestion, Connections, DeleteError,
    DeletionMark, DocumentCounts, DrainReport, Feed, FeedEntry, FeedError, FeedPage, FeedPosition, Health,
    InboundStatus, KnownPeer, LinkError, LinkState, LinkStatus, NodeStatus, Notice, OpenError, PipeError,
    Presence, PresenceChange, PresenceError, Readiness, Reason, ReclaimReport, ReloadError, Traffic,
};
#[cfg(feature = "quic")]
#[cfg_attr(not(crdt_api_check), doc(hidden))]
pub use proto::{
    Blocker, Checks, Event, GoneForGood, HostState, Member, MemberState, PeerState, PeerStatus, Placement,
    PlacementError, RetireError, Silent, Status, StoreFormat, UpdateError,
};

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
