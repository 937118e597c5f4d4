//! Limits and intervals of the connections.

use std::time::Duration;

use crate::proto::ConfigError;
use crate::proto::config::check;

/// Limits and intervals of the connections of one node. Those of the protocol are in
/// [`proto::Config`](crate::proto::Config).
///
/// ```
/// use crdt_sync::NetConfig;
/// use std::time::Duration;
///
/// let mut config = NetConfig::default();
/// config.dial_backoff_max = Duration::from_secs(5);
/// assert!(config.validate().is_ok());
/// config.keep_alive = config.idle_timeout;
/// assert!(config.validate().is_err());
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NetConfig {
    /// How long a connection may be silent before it counts as lost, from 1 s to 10 min. A shorter time
    /// detects a dead peer sooner, and a longer time tolerates worse networks. If the certificate of a linked
    /// peer expires, the node closes the link within this time, too. Default 10 s.
    pub idle_timeout: Duration,

    /// How often the node sends a keep-alive of 73 bytes on a silent connection that it dialled. At most half
    /// of `idle_timeout`, so that a lost packet does not end the connection. Default 5 s.
    ///
    /// The lower `idle_timeout` of both sides applies to a connection. If the dialler sends too rarely for
    /// the other side, that side sends keep-alives too.
    pub keep_alive: Duration,

    /// How long a handshake may take, from 100 ms to 1 min. An authenticated peer gets this time again for its first
    /// bytes, plus three round trips. Default 5 s.
    pub handshake_timeout: Duration,

    /// The initial reconnect backoff, at least 1 ms. It doubles after each failure. Jitter scales each delay to
    /// 50–100%, so that many nodes do not dial at once. Default 100 ms.
    pub dial_backoff_min: Duration,

    /// The maximum reconnect backoff, from `dial_backoff_min` to 1 h. Default 30 s.
    pub dial_backoff_max: Duration,

    /// Whether the node dials members that its configuration does not name. The node learns their addresses
    /// from its peers. One configured address is therefore enough to link all members to each other. If this
    /// is `false`, the node dials only its configured peers. Default `true`.
    pub dial_members: bool,

    /// The maximum number of concurrent handshakes per IPv4 address or IPv6 /64 network, at least 1. Beyond it, the
    /// node rejects connections before any cryptographic work.
    ///
    /// A non-member's failed handshake keeps its slot for one more second, which also limits the rate of such
    /// handshakes. Beyond that rate the node does not respond. Default 16, enough for a few nodes that restart together
    /// behind one NAT.
    pub handshakes_per_ip: usize,

    /// The number of events that a subscriber may fall behind, from 1 to 1,048,576. A slower subscriber loses
    /// events and gets a notice about it. Default 1,024.
    pub subscriber_events: usize,

    /// How long a named document may be idle before it is evicted from memory, from 100 ms to 24 h. After the same time
    /// without changes, hosts close its substream. The next change opens a new one, which costs an extra round trip,
    /// unless the change is small and a caller is waiting for its replication. Default 30 s.
    #[doc(alias = "evict_after")]
    pub rest_after: Duration,

    /// The approximate memory budget for loaded named documents, in bytes. Beyond it, the least recently used documents
    /// without a handle are evicted early. Until memory is available, the host exceeds the budget by about one eighth
    /// for peers, which retry other documents later. The application can always open documents. Default 1 GiB.
    ///
    /// The host does not evict a document with an open handle, a browser client, or changes that are not yet stored. If a
    /// document is reopened within a second of its eviction, it stays until it has been idle for a second.
    #[doc(alias = "memory budget")]
    pub awake_bytes: usize,

    /// How long [`shutdown`](crate::Node::shutdown) waits for peers to receive the remaining data. Default 2
    /// s.
    pub drain_timeout: Duration,

    /// Whether application tasks use tokio's `block_in_place` for long waits on a document's lock, so that other tasks
    /// move to another thread. The node's own tasks always do. It has no effect on a single-threaded runtime, or in a
    /// `LocalSet`. Default `false`.
    ///
    /// With this option, stop your own tasks before the runtime ends, for example with `JoinSet::shutdown`. Otherwise a
    /// task that waited for the lock can continue after the runtime's timers have stopped, and panic.
    pub block_in_place: bool,

    /// How long a host retains the tombstone of a [deleted](crate::Host::delete) document, at least 1 s. Retention is
    /// extended while a member is unreachable, or while the name has a new document. After the purge, hosts reject
    /// client replicas and restored stores that predate the tombstone. Default 30 days.
    pub keep_tombstones: Duration,

    /// The congestion controller for the data that this node sends. Peers may use another one. Default
    /// [`Congestion::Cubic`].
    pub congestion: Congestion,

    /// Whether links compress frames of 1 KiB or more, each independently. Both nodes of a link must enable it.
    ///
    /// Compression roughly halves the traffic of joins and bulk writes, at the cost of CPU time. Disable it if the CPU
    /// is the bottleneck. Also disable it if a document mixes secrets with values from users who must not read them,
    /// because a frame's size reveals whether a value repeats a secret. Default `true`.
    pub compression: bool,
}

/// The algorithm that adapts the rate of a connection to the network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Congestion {
    /// CUBIC (RFC 9438), as in TCP on most systems. It treats every packet loss as congestion.
    #[default]
    Cubic,
    /// BBR, for long links that lose packets at random, such as radio links. It can fill queues and take bandwidth from
    /// other connections. The implementation in quinn is experimental.
    Bbr,
}

impl Default for NetConfig {
    fn default() -> Self {
        Self {
            idle_timeout: Duration::from_secs(10),
            keep_alive: Duration::from_secs(5),
            handshake_timeout: Duration::from_secs(5),
            dial_backoff_min: Duration::from_millis(100),
            dial_backoff_max: Duration::from_secs(30),
            dial_members: true,
            handshakes_per_ip: 16,
            subscriber_events: 1024,
            rest_after: Duration::from_secs(30),
            awake_bytes: 1 << 30,
            drain_timeout: Duration::from_secs(2),
            block_in_place: false,
            keep_tombstones: Duration::from_secs(30 * 24 * 3600),
            congestion: Congestion::default(),
            compression: true,
        }
    }
}

impl NetConfig {
    /// Checks every field against its range and against the others.
    ///
    /// # Errors
    /// If a field cannot work. The error names the first such field and its rule.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let seconds = Duration::from_secs;
        let idle_ok = (seconds(1)..=seconds(600)).contains(&self.idle_timeout);
        check("idle_timeout", idle_ok, "must be from 1 s to 10 min")?;
        let keep_alive_ok = !self.keep_alive.is_zero() && self.keep_alive <= self.idle_timeout / 2;
        check("keep_alive", keep_alive_ok, "must be at most half of idle_timeout")?;
        let handshake_ok = (Duration::from_millis(100)..=seconds(60)).contains(&self.handshake_timeout);
        check("handshake_timeout", handshake_ok, "must be from 100 ms to 1 min")?;
        check(
            "dial_backoff_min",
            self.dial_backoff_min >= Duration::from_millis(1),
            "must be at least 1 ms",
        )?;
        let backoff_ok =
            self.dial_backoff_max >= self.dial_backoff_min && self.dial_backoff_max <= seconds(3600);
        check("dial_backoff_max", backoff_ok, "must be from dial_backoff_min to 1 h")?;
        let eviction_ok = (Duration::from_millis(100)..=seconds(24 * 3600)).contains(&self.rest_after);
        check("rest_after", eviction_ok, "must be from 100 ms to 24 h")?;
        check("keep_tombstones", self.keep_tombstones >= seconds(1), "must be at least 1 s")?;
        check("handshakes_per_ip", self.handshakes_per_ip >= 1, "must be at least 1")?;
        check(
            "subscriber_events",
            (1..=1 << 20).contains(&self.subscriber_events),
            "must be from 1 to 1,048,576",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unlimited_keep_alive_is_an_error() {
        let config = NetConfig { keep_alive: Duration::MAX, ..NetConfig::default() };
        assert!(config.validate().unwrap_err().to_string().contains("keep_alive"));
    }
}
