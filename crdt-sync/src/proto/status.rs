//! The status report of the engine.

use std::fmt;
use std::time::Duration;

use crdt_core::ReplicaId;

use super::peer_id::PeerId;

/// A snapshot of one engine's status, from [`Engine::status`](super::Engine::status).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The replica id of this incarnation. `None` until the node writes or may receive escrow rights. With
    /// [`reuse_replica_ids`](super::Config::reuse_replica_ids), it can change once, and other nodes use it before and
    /// after this one.
    pub replica: Option<ReplicaId>,
    /// The number of applied updates.
    pub updates: u64,
    /// The number of updates in this node's store, or `None` without a store.
    pub durable: Option<u64>,
    /// Replica ids in the version vector. More than `Config::max_replicas` is not an error.
    pub replicas: usize,
    /// Updates in the log, including those in groups.
    pub log_len: u64,
    /// Bytes of the log. The limit is `Config::log_bytes`.
    pub log_bytes: usize,
    /// Live entries with a key or value that this build cannot read. An upgrade of the program makes them visible.
    pub unreadable: usize,
    /// Expired and removed keys of expiring maps that wait for garbage collection. The node
    /// counts them every 10 to 25 seconds.
    pub expired: usize,
    /// Stored records that a [new required field](crdt_core::codec::HiddenRecords) hid when the node loaded the document.
    pub hidden_records: usize,
    /// Whether a state transfer is bringing new updates, or the document has a fragment. Reads
    /// show the previous state until the transfer ends.
    pub partial: bool,
    /// Whether another process continued from a copy of this node's store, for example because the disk was cloned
    /// while it ran. See [`Reason::StoreCloned`](crate::Reason::StoreCloned).
    pub store_cloned: bool,
    /// Escrow rights that belong to earlier incarnations of this node, and that it has not taken over. The node counts
    /// them after each new link, and then every ten seconds or, in large documents, less often. See
    /// [`Node::reclaim_rights`](crate::Node::reclaim_rights).
    ///
    /// The first replica host of a named document also counts the rights of former replica hosts.
    pub stranded_rights: u64,
    /// Whether the node is frozen and applies nothing, see [`Engine::freeze`](super::Engine::freeze). Waits
    /// for tokens with deferred updates continue until it thaws.
    pub frozen: bool,
    /// Deferred updates.
    #[doc(alias = "deferred")]
    pub held: usize,
    /// Bytes of the deferred updates. The limit is `Config::held_bytes`.
    pub held_bytes: usize,
    /// The donor of the current incoming state transfer.
    #[doc(alias = "incoming state transfer")]
    pub receiving_walk: Option<PeerId>,
    /// Outgoing state transfers in progress.
    #[doc(alias = "outgoing state transfers")]
    pub donor_walks: usize,
    /// The usage of each limit in the configuration.
    pub limits: Vec<LimitUse>,
    /// The status of each connection to a member.
    pub peers: Vec<PeerStatus>,
    /// The status of each connection to a client replica, see
    /// [`Engine::connected_guest`](super::Engine::connected_guest).
    #[doc(alias = "clients")]
    pub guests: Vec<PeerStatus>,
    /// Peers that were connected since the start and are not connected now, sorted by name. There are at most
    /// `Config::max_peers`. With [few links](super::Config::few_links), only unreachable members are listed.
    pub absent: Vec<AbsentPeer>,
    /// The obstacles to causal stability, at most 16. Nodes garbage-collect tombstones, and take over the escrow rights
    /// of a retired member, only after a stability round with all members. No timeout replaces that round.
    pub blockers: Vec<Blocker>,
    /// Totals since the start.
    pub counters: Counters,
}

/// An obstacle to causal stability, and therefore to garbage collection.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Blocker {
    /// The member is unreachable from this node. Start it, or [retire](super::Engine::retire) it if it will never
    /// rejoin.
    Away {
        /// The member's name.
        name: String,
    },
    /// The member keeps no list of members, and so cannot take part. Its engine has no [name](super::Config::name), or
    /// may only read the document.
    OldVersion {
        /// The member's name.
        name: String,
    },
    /// Members may be missing on the list of members. The data is older than the list, or the list is full.
    /// In the first case, start all nodes once. Then call [`retire_unlisted`](super::Engine::retire_unlisted) on one of them.
    /// In the second case, raise [`Config::max_members`](super::Config::max_members) on all nodes.
    Unlisted,
    /// A client replica with write access has connected to some node. It could send older writes of removed keys, so
    /// their tombstones stay. So could a node of the cluster whose newer counts came by [`import`](super::Engine::import). See
    /// [`Config::free_beside_guests`](super::Config::free_beside_guests). This does not block the takeover of a retired
    /// member's rights.
    Guests,
    /// The member's clock is more than a minute behind this node's. It can still extend keys that have expired here, so they
    /// stay. This blocks nothing else.
    SlowClock {
        /// The member's name.
        name: String,
    },
}

impl Blocker {
    pub(super) fn remedy(&self) -> &'static str {
        match self {
            Self::Away { .. } => "start it, retire it, or set `retire_after` or `evict_after`",
            Self::OldVersion { .. } => "give its engine a name and write access, or retire it",
            Self::Unlisted => {
                "call `retire_unlisted` if a store had data but no list, or else raise `max_members`"
            }
            Self::Guests => "consider `free_beside_guests`",
            Self::SlowClock { .. } => "correct the clock that is wrong",
        }
    }
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Away { name } => write!(f, "{name:?} is unreachable"),
            Self::OldVersion { name } => write!(f, "{name:?} keeps no list of members"),
            Self::Unlisted => f.write_str("there may be members that are not listed"),
            Self::Guests => f.write_str(
                "client replicas, or a node whose counts came by `import`, may still send older writes to removed keys",
            ),
            Self::SlowClock { name } => write!(f, "the clock of {name:?} is behind this node's"),
        }
    }
}

/// The usage of one limit.
///
/// ```
/// use crdt_core::OrSet;
/// use crdt_sync::proto::{Config, Engine, Now};
///
/// let engine = Engine::<OrSet<u8>>::new(Config::new("shop"), [1; 32], Now::default())?;
/// assert!(engine.status().limits.iter().all(|line| line.share() < 0.8));
/// # Ok::<(), crdt_sync::proto::ConfigError>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LimitUse {
    /// The field of `Config`.
    pub limit: &'static str,
    /// The current usage. For `max_update_bytes` and `max_chunk_bytes`, it is the largest size since the
    /// start.
    pub used: usize,
    /// The value of the field.
    pub allowed: usize,
}

impl LimitUse {
    /// Returns the usage as a fraction: 1 at the limit.
    #[must_use]
    pub fn share(&self) -> f64 {
        self.used as f64 / self.allowed.max(1) as f64
    }

    /// Returns whether usage is at least 80 %.
    pub(super) fn is_near(&self) -> bool {
        self.used > 0 && self.used as u128 * 5 >= self.allowed as u128 * 4
    }

    /// Returns whether usage is below 70 %. Only then can a new warning follow.
    pub(super) fn has_headroom(&self) -> bool {
        self.used as u128 * 10 < self.allowed as u128 * 7
    }
}

/// One connection.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerStatus {
    /// The connection.
    pub peer: PeerId,
    /// The peer's name.
    pub name: String,
    /// The phase of the connection.
    pub state: PeerState,
    /// The replication lag in updates: those that this node has, deferred ones included, and the peer has not
    /// acknowledged. `None` while this is unknown.
    pub lag_updates: Option<u64>,
    /// Bytes of these updates. `None` unless the connection is [`PeerState::Live`], for example while the peer
    /// needs a state transfer. Beyond the first 64 updates, it is an estimate from their mean size.
    pub lag_bytes: Option<u64>,
    /// The age of the oldest update that the peer has not acknowledged. `None` if it has acknowledged all, or while
    /// this is unknown.
    pub lag: Option<Duration>,
    /// Updates that the peer has announced and that this node lacks. `None` while this is unknown.
    pub missing_updates: Option<u64>,
    /// Whether the peer's state was incomplete at the last exchange.
    pub partial: bool,
    /// The size in bytes of an update that is larger than the peer accepts. This update and all newer ones
    /// wait for this peer only. They wait until a state transfer has brought the update or the peer has a
    /// higher limit.
    pub too_large: Option<usize>,
}

/// A peer that was connected and is not connected now. It may have received updates from other nodes since.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AbsentPeer {
    /// The peer's name.
    pub name: String,
    /// Updates that this node has and that the peer had not acknowledged.
    pub lag_updates: u64,
    /// Bytes of these updates. `None` if the log has dropped some of them. The peer will then need a state
    /// transfer.
    pub lag_bytes: Option<u64>,
    /// The age of the oldest of these updates, or `None` if there is none.
    pub lag: Option<Duration>,
}

/// The phase of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum PeerState {
    /// The peer has not sent its hello yet.
    Greeting,
    /// The nodes exchange updates.
    Live,
    /// The peer lacks updates that the log has dropped. It needs a state transfer.
    Reconciling,
    /// A frame of the peer was rejected. The driver must close the connection.
    Failed,
}

/// Totals since the creation of the engine. They do not overflow in practice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// Frames received from peers.
    pub frames_in: u64,
    /// Frames given to the driver.
    pub frames_out: u64,
    /// Datagrams received from peers.
    pub datagrams_in: u64,
    /// Datagrams given to the driver.
    pub datagrams_out: u64,
    /// Received frames and datagrams without new data. `Config::max_chatter` limits them per peer and second.
    pub chatter_in: u64,
    /// Updates written by this node.
    pub writes: u64,
    /// Updates of other writers that were applied.
    pub applied: u64,
    /// Updates of other writers that were deferred.
    pub held: u64,
    /// Updates of other writers that exceeded the space for deferred updates. Peers send them again.
    pub not_held: u64,
    /// New updates of other writers that arrived in groups.
    pub in_groups: u64,
    /// Updates that were received more than once.
    pub duplicates: u64,
    /// Frames with an id prefix that matches no known replica id, or several. The rest of such a frame is
    /// lost, and peers send it again. This needs a very new member, and a coincidence or an attack.
    pub unresolved: u64,
    /// Updates sent, counted once per peer.
    pub sent: u64,
    /// Updates that were dropped from the log because they were delivered, or the log was full.
    pub trimmed: u64,
    /// Updates that were merged into groups because the log was full.
    pub compacted: u64,
    /// Anti-entropy exchanges that found different version vectors.
    pub differences: u64,
    /// State transfers started as receiver.
    pub walks_in: u64,
    /// State transfers completed as receiver.
    pub walks_in_complete: u64,
    /// Requests of donors to compare range hashes, to which this node responded.
    pub walk_questions_in: u64,
    /// State transfers started as donor.
    pub walks_out: u64,
    /// State transfers that this node restarted as donor because they exceeded a limit.
    pub walk_overflows: u64,
    /// Exchanges with equal version vectors and different states, although both states were complete. It also counts
    /// each [reused replica id](super::Event::ReplicaIdReused), which can cause such a difference without changing a
    /// fingerprint.
    pub diverged: u64,
    /// Timestamps beyond `Config::max_drift`, and backward steps of this node's clock, which leave such
    /// timestamps behind.
    pub drifts: u64,
    /// Backward steps of this node's wall clock by more than `Config::max_drift`.
    pub clock_steps: u64,
    /// Entries of peers that conflicted with others.
    pub conflicts: u64,
    /// Entries of peers with a key or value that this build cannot read.
    pub unreadable: u64,
    /// Requests by this node for the rights of a counter.
    pub rights_asked: u64,
    /// Updates of this node that only transferred rights.
    pub rights_given: u64,
    /// Changes of validated clients that were rejected permanently.
    pub changes_refused: u64,
    /// Changes of validated clients that were deferred. A change counts each time that it is submitted.
    pub changes_put_off: u64,
    /// Updates that removed entries of a validated client, because it submitted different contents under one dot.
    pub voids: u64,
    /// Stability rounds that this node has begun, for example to collect garbage.
    pub stability_rounds: u64,
    /// Events that were dropped because the application did not poll them.
    pub events_lost: u64,
}

#[cfg(feature = "quic")]
impl Counters {
    /// Adds the totals of another engine.
    pub(crate) fn add(&mut self, other: &Self) {
        // The list must name all fields, or the value does not compile.
        macro_rules! sum {
            ($($field:ident)*) => { Self { $($field: self.$field + other.$field),* } };
        }
        *self = sum!(
            frames_in frames_out datagrams_in datagrams_out chatter_in writes applied held
            not_held in_groups duplicates unresolved sent trimmed compacted differences
            walks_in walks_in_complete walk_questions_in walks_out walk_overflows diverged drifts clock_steps
            conflicts unreadable rights_asked rights_given changes_refused changes_put_off voids
            stability_rounds events_lost
        );
    }
}
