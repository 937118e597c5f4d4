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
    /// A member is refused, or refuses this node. Two live processes have one name, an unexpected node
    /// answers, or a node breaks the protocol. A person should look. The notice comes again with each
    /// attempt. [`NodeStatus::peers`](crate::NodeStatus::peers) keeps the last error of each peer.
    Refused {
        /// The peer's name, from its certificate.
        name: String,
        /// The address of the peer.
        address: SocketAddr,
        /// The reason.
        error: LinkError,
    },
    /// The store began to fail, fails with another error than before, or works again.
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
