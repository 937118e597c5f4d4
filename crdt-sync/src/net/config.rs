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

    /// The pause before the second attempt to dial a peer, from 1 ms. It doubles with each failure. The
    /// actual pause is a random part of it, from half to all, so that many nodes do not dial at once. Default
    /// 100 ms.
    pub dial_backoff_min: Duration,

    /// The upper limit of that pause, from `dial_backoff_min` to 1 h. Default 30 s.
    pub dial_backoff_max: Duration,

    /// Whether the node dials members that its configuration does not name. The node learns their addresses
    /// from its peers. One configured address is therefore enough to link all members to each other. If this
    /// is `false`, the node dials only its configured peers. Default `true`.
    pub dial_members: bool,

    /// The number of concurrent handshakes per IPv4 address or IPv6 /64 network, at least 1. Beyond it, the
    /// node refuses connections before any cryptography.
    ///
    /// A failed handshake of a non-member counts for one more second. This also limits the rate of such
    /// handshakes. Beyond that rate the node does not answer. Default 16, enough for a few nodes behind one
    /// NAT that all restart.
    pub handshakes_per_ip: usize,

    /// The number of events that a subscriber may fall behind, from 1 to 1,048,576. A slower subscriber loses
    /// events and gets a notice about it. Default 1,024.
    pub subscriber_events: usize,

    /// How long a named document may be unused before it leaves memory, from 100 ms to 24 h. After the same time
    /// without changes, hosts stop their conversation about it. The next change starts another one, which takes one
    /// round trip longer, unless a caller waits for the copy of a small change. Default 30 s.
    pub rest_after: Duration,

    /// About how much memory named documents may take, in bytes. Beyond it, the least recently used documents without a
    /// handle leave memory early. Until there is room, the host loads about a further eighth for peers, and they try the
    /// rest again later. The program can always open documents. Default 1 GiB.
    pub awake_bytes: usize,

    /// How long [`shutdown`](crate::Node::shutdown) waits for peers to receive the remaining data. Default 2
    /// s.
    pub drain_timeout: Duration,

    /// Whether a task of the application that waits long for a busy document first hands the other tasks of its thread to a new
    /// one, with tokio's `block_in_place`. The node's own tasks always do. Leave it off if you call the node inside a `LocalSet`,
    /// where tokio panics at that call. It has no effect on a runtime with one thread. Default `false`.
    pub block_in_place: bool,

    /// How long a host keeps the tombstone of a [deleted](crate::Host::delete) document, from 1 s. It stays longer while a
    /// member is away, or while the name has a new document. Afterwards, hosts refuse guests and restored stores that
    /// are older than it. Default 30 days.
    pub keep_tombstones: Duration,

    /// The congestion controller for the data that this node sends. Peers may use another one. Default
    /// [`Congestion::Cubic`].
    pub congestion: Congestion,

    /// Whether links compress frames from 1 KiB on, each one alone. A link does so only if both of its nodes allow it.
    ///
    /// Compression about halves the bytes of joins and bulk writes, and costs processor time. Switch it off if the network is
    /// faster than the processor. Also do so if a document has secrets beside the values of users who must not read them,
    /// because the size of a frame shows whether a value repeats a secret. Default `true`.
    pub compression: bool,
}

/// The algorithm that adapts the rate of a connection to the network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Congestion {
    /// CUBIC (RFC 9438), as in TCP on most systems. It takes each lost packet for congestion.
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
        let idle = (seconds(1)..=seconds(600)).contains(&self.idle_timeout);
        check("idle_timeout", idle, "takes 1 s to 10 min")?;
        let keep = !self.keep_alive.is_zero() && self.keep_alive * 2 <= self.idle_timeout;
        check("keep_alive", keep, "takes up to half of idle_timeout")?;
        let handshake = (Duration::from_millis(100)..=seconds(60)).contains(&self.handshake_timeout);
        check("handshake_timeout", handshake, "takes 100 ms to 1 min")?;
        check("dial_backoff_min", self.dial_backoff_min >= Duration::from_millis(1), "takes at least 1 ms")?;
        let max = self.dial_backoff_max >= self.dial_backoff_min && self.dial_backoff_max <= seconds(3600);
        check("dial_backoff_max", max, "takes dial_backoff_min to 1 h")?;
        let rest = (Duration::from_millis(100)..=seconds(24 * 3600)).contains(&self.rest_after);
        check("rest_after", rest, "takes 100 ms to 24 h")?;
        check("keep_tombstones", self.keep_tombstones >= seconds(1), "takes at least 1 s")?;
        check("handshakes_per_ip", self.handshakes_per_ip >= 1, "takes at least 1")?;
        check("subscriber_events", (1..=1 << 20).contains(&self.subscriber_events), "takes 1 to 1,048,576")
    }
}
