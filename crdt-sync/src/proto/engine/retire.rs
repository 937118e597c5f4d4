//! Retirement of members.

use crdt_core::codec::Wire;

use super::Engine;
use crate::proto::error::{RecoverError, RetireError};
use crate::proto::time::Now;

/// An operator's confirmation that a member has stopped permanently, and that its store will never be used again.
///
/// A program cannot know this, because an unreachable member may be alive behind a network partition. If the member
/// still runs when it is retired, or restarts from its store without contact to the others:
///
/// - All other members reject it from then on. Its new writes never reach them.
/// - It can spend its escrow rights until a member rejects it. Its successor spends the same rights, so units can be
///   sold twice.
///
/// Data that only the retired member had is lost. To keep a sale safe from this, wait until it is
/// [`replicated`](crate::Node::replicated) before you confirm it to the customer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GoneForGood;

impl<T: Wire> Engine<T> {
    /// Permanently removes a stopped member, and makes this node its successor. From now on, all members reject its
    /// name, even after restarts, and its store under any name. The name cannot be reused.
    ///
    /// The member's escrow rights move to this node, after a stability round with all other members.
    /// [`Status::blockers`](crate::proto::Status::blockers) names the missing ones. If the successor is retired too,
    /// its own successor takes over.
    ///
    /// Does nothing if the member is retired already.
    ///
    /// ```
    /// use crdt_core::OrSet;
    /// use crdt_sync::proto::{Config, Engine, GoneForGood, Now, PeerError, PeerId};
    ///
    /// let now = Now::default();
    /// let start = |name: &str, seed| {
    ///     let mut config = Config::new("shop");
    ///     config.name = name.to_owned();
    ///     Engine::<OrSet<u8>>::new(config, [seed; 32], now)
    /// };
    /// let (mut london, mut tokyo) = (start("london", 1)?, start("tokyo", 2)?);
    /// london.connected(PeerId(0), "tokyo", now);
    /// tokyo.connected(PeerId(0), "london", now);
    /// let hello = tokyo.poll_transmit(PeerId(0), 1_200, now).expect("a hello");
    /// london.handle_frame(PeerId(0), &hello, now)?;
    /// assert!(london.retire("tokyo", GoneForGood, now).is_err(), "it is running");
    ///
    /// london.disconnected(PeerId(0), now);
    /// london.retire("tokyo", GoneForGood, now)?;
    /// london.connected(PeerId(1), "tokyo", now);
    /// let refused = london.poll_refused().expect("the driver closes the connection");
    /// assert_eq!(refused, (PeerId(1), PeerError::Retired { name: "tokyo".to_owned() }));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// If the member is linked to this node or unknown, or is this node itself. Nothing has changed.
    pub fn retire(&mut self, name: &str, _: GoneForGood, now: Now) -> Result<(), RetireError> {
        self.machine.erased_mut().retire(name, now)
    }

    /// Declares the membership list complete, so that stability rounds stop waiting for nodes that no member knows.
    ///
    /// A cluster needs this call if a node has recovered data without a complete list, for example from version 0.1.0 or from
    /// a custom store that keeps none. [`Status::blockers`](crate::proto::Status::blockers) then reports
    /// [`Blocker::Unlisted`](crate::proto::Blocker::Unlisted). Call it once, after all nodes have been upgraded and connected.
    ///
    /// An unlisted node is not rejected if it rejoins, but its old writes can then resurrect removed keys.
    pub fn retire_unlisted(&mut self, _: GoneForGood, now: Now) {
        self.machine.erased_mut().retire_unlisted(now);
    }

    /// Returns the state machine, which does not know the type of the document.
    #[cfg(feature = "sim")]
    pub(crate) fn machine(&mut self) -> &mut crate::proto::machine::Machine {
        self.machine.erased_mut()
    }

    /// Restores the membership list from the store: the last [`Batch::members`](crate::proto::Batch::members). Call
    /// this after [`recover`](Self::recover), before the first connection. Does nothing if `members` is empty.
    ///
    /// # Errors
    ///
    /// If the list is damaged.
    #[doc(alias = "restore members")]
    pub fn recall(&mut self, members: &[u8]) -> Result<(), RecoverError> {
        self.machine.erased_mut().restore_roster(members)
    }
}
