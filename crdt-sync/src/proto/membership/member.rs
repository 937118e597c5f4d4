//! A member as the application sees it.

/// A member of the cluster, from [`Engine::members`](crate::proto::Engine::members).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// Its name.
    pub name: String,
    /// Its addresses as `host:port`. There are at most four, and none if no node knows any.
    pub addresses: Vec<String>,
    /// Whether other members can reach it.
    pub state: MemberState,
    /// Whether it is missed because of an orderly stop.
    pub(crate) has_stopped: bool,
}

/// Whether a member is reachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum MemberState {
    /// No member misses it.
    Here,
    /// It has stopped, or a member has lost its last link to it. It has not answered since, and
    /// may be back at any time.
    Missed,
    /// It was retired, see [`Engine::retire`](crate::proto::Engine::retire). All members refuse it for good.
    Retired,
}
