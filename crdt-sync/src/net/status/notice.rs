//! The messages to subscribers.

use std::net::SocketAddr;

use super::store_health::Health;
use crate::net::transport::link_error::LinkError;
use crate::proto::{Event, Token};

/// A message to a subscriber.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Notice {
    /// An event of the protocol.
    Event(Event),
    /// This node rejected a member, or was rejected by one: two live processes share a name, an unexpected node
    /// responded, or a node violated the protocol. An operator should investigate. The notice repeats with each
    /// attempt. [`NodeStatus::peers`](crate::status::NodeStatus::peers) keeps each peer's last error.
    Refused {
        /// The peer's name, from its certificate.
        name: String,
        /// The address of the peer.
        address: SocketAddr,
        /// The reason.
        error: LinkError,
    },
    /// The store started failing, failed with a different error, or recovered.
    Health(Health),
    /// The subscriber was slower than the node, and older events are lost. If the subscriber builds its own
    /// state from events, it should read the document now. The document contains at least the updates of
    /// `resume`, and all later events will arrive.
    Lagged {
        /// The number of lost events.
        missed: u64,
        /// The updates that the node had applied when it sent this notice.
        resume: Token,
    },
}

impl Notice {
    /// Returns whether the content of the document may have changed.
    pub(in crate::net) fn is_change(&self) -> bool {
        matches!(self, Self::Event(Event::Applied { .. } | Event::WalkMerged { .. }) | Self::Lagged { .. })
    }
}
