//! The facts about a member's configured peers that the readiness rule needs.

use super::status_note::JoinBlocker;

/// A member's progress in connecting to its configured peers.
#[derive(Debug, Default)]
pub(crate) struct DialStatus {
    /// The addresses that have had no link since startup.
    pub(crate) unreached: Vec<String>,
    /// The names of the configured peers that had a link, but have none now.
    pub(crate) unlinked: Vec<String>,
    /// Whether a silent or rejecting address keeps a new member from assuming that its cluster is new. Unlike `unreached`, this
    /// covers each address of a host name, and ends with the join.
    pub(crate) awaits_addresses: bool,
    /// Whether such an address can lead to a member that has just connected by another route, as behind a NAT. The next
    /// dial shows that, so the address does not count as unreachable.
    pub(crate) may_reach_addresses: bool,
    /// The blocker of the dials to those addresses, or of the unnamed document's join.
    pub(crate) blocker: JoinBlocker,
    /// Whether a configured address leads to the host itself.
    pub(crate) lists_itself: bool,
    /// Whether the join of the unnamed document keeps the member from being ready.
    pub(crate) awaits_root: bool,
    /// Whether known peers are neither linked nor found to be down.
    pub(crate) awaits_peers: bool,
    /// Whether a configured peer runs, and one side does not accept the other.
    pub(crate) is_rejected: bool,
}
