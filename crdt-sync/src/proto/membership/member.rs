//! A member as the application sees it.

/// A member of the cluster, from [`Engine::members`](crate::proto::Engine::members).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// The member's unique name in the cluster.
    pub name: String,
    /// Its addresses as `host:port`. There are at most four, and none if no node knows any.
    pub addresses: Vec<String>,
    /// Whether other members can reach it.
    pub state: MemberState,
    /// Whether the member is unreachable because of a graceful shutdown.
    pub(crate) has_stopped: bool,
}

/// Whether a member is reachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum MemberState {
    /// Reachable: no member reports it as unreachable.
    Here,
    /// Unreachable: the member has shut down, or another member has lost its last link to it. It has not responded
    /// since, and may rejoin at any time.
    Missed,
    /// Removed permanently, see [`Engine::retire`](crate::proto::Engine::retire). All members reject its connections.
    Retired,
}
