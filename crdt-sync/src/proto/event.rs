//! Events that the engine reports to the application.

use std::collections::VecDeque;
use std::time::Duration;

use crdt_core::{Dot, ReplicaId};

use super::membership::list::Member;
use super::peer_id::PeerId;

/// Something that happened inside the engine, from [`Engine::poll_event`](super::Engine::poll_event).
///
/// Events are for information. The protocol works without any reaction to them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The peer has sent a compatible hello, and the nodes exchange updates.
    PeerUp {
        /// The connection.
        peer: PeerId,
        /// The peer's name.
        name: String,
    },
    /// A live peer has disconnected.
    PeerDown {
        /// The connection. Its id is not used again.
        peer: PeerId,
        /// The peer's name.
        name: String,
    },
    /// An update was applied, written by this node or another. A group of merged updates reports each new
    /// update id, but the document changes only once.
    Applied {
        /// The update id: the writer's replica id and a sequence number.
        update: Dot,
        /// The peer that sent the update or submitted its change, or `None` for a local write.
        from: Option<PeerId>,
    },
    /// A state transfer began.
    WalkStarted {
        /// The other side.
        peer: PeerId,
        /// The role of this node.
        role: WalkRole,
    },
    /// A complete state transfer changed this node's state: it brought entries that no applied update had brought.
    WalkMerged {
        /// The donor.
        peer: PeerId,
    },
    /// A state transfer ended.
    WalkFinished {
        /// The other side.
        peer: PeerId,
        /// The role of this node.
        role: WalkRole,
        /// How it ended.
        outcome: WalkOutcome,
    },
    /// Two nodes have applied the same updates, but their states differ and both are complete. This indicates
    /// faulty memory or code. A state transfer in each direction repairs both nodes.
    Diverged {
        /// The other side.
        peer: PeerId,
        /// This node's fingerprint.
        ours: u128,
        /// The peer's fingerprint.
        theirs: u128,
    },
    /// Two nodes wrote to the same slot concurrently, and the slot can show only one entry. Both entries stay
    /// until a write that has seen both. Until then, [`Doc::find_conflicts`](crdt_core::Doc::find_conflicts)
    /// lists the conflict. An update that was still in transit can have resolved it. Every
    /// node shows the same entry, so no action is needed. Conflicts from state transfers are not reported one
    /// by one.
    Conflict {
        /// The update that brought the entry. For a group of merged updates, it is the last one of that
        /// writer.
        update: Dot,
        /// The entry.
        dot: Dot,
    },
    /// Peers sent, or the store has, keys or values that this build cannot read, for example a variant that a newer release added to
    /// an enum. The node keeps and forwards them, and reads skip them ([`codec`](crdt_core::codec)). There is at
    /// most one of these events per second.
    Unreadable {
        /// The update that brought the first one, or nothing if a state transfer or the store did.
        update: Option<Dot>,
        /// The fields and keys that lead to it, as text.
        path: String,
        /// The message of its deserialiser.
        reason: String,
        /// The number of such entries since the last event.
        entries: u64,
    },
    /// Records in the store are hidden, because they lack a new required field. The node keeps them.
    HiddenRecords(crdt_core::codec::HiddenRecords),
    /// Clock skew: a timestamp is ahead of this node's wall clock by more than
    /// [`Config::max_drift`](super::Config::max_drift). The node merges the entry but does not advance its own clock.
    /// One of the clocks is wrong, possibly that of this node.
    Drift {
        /// The update with the timestamp, or `None` if it came in a state transfer or a group of merged
        /// updates.
        update: Option<Dot>,
        /// The difference between the timestamp and the wall clock.
        ahead: Duration,
    },
    /// A cluster member has joined, become unreachable, rejoined or changed its address.
    Member(Member),
    /// Data is larger than the peer accepts, see
    /// [`Config::max_update_bytes`](super::Config::max_update_bytes). Other peers are not affected. Raise the
    /// limit of the peer.
    TooLarge {
        /// The connection.
        peer: PeerId,
        /// The peer's name.
        name: String,
        /// The update, which the peer gets by a state transfer. `None` if a part of the state exceeds the
        /// peer's `max_chunk_bytes`. The peer then lacks this part and all newer data until its limit is
        /// raised.
        update: Option<Dot>,
        /// Bytes of the data.
        size: usize,
        /// The peer's limit in bytes.
        allowed: u64,
    },
    /// Usage of a limit in the configuration has reached 80 %. The event repeats only after usage was below
    /// 70 %.
    NearLimit {
        /// The field of [`Config`](super::Config).
        limit: &'static str,
        /// The current usage.
        used: usize,
        /// The value of the field.
        allowed: usize,
    },
    /// The wall clock of this node stepped back by more than [`Config::max_drift`](super::Config::max_drift).
    /// It was wrong before, or it is wrong now. New writes use the new time. Values that this node wrote
    /// before the step may win over later writes by nodes that had not seen them. A write that replaces
    /// such a value inherits its timestamp. So `clear` a register in one update, and `set` it in the next. Remove the key
    /// of a map, and insert it again after garbage collection.
    ClockStep {
        /// The size of the step.
        back: Duration,
    },
    /// Two hosts have accepted different contents under the same dots of a validated client. This node has removed
    /// these entries. An honest client never causes this.
    Voided {
        /// The update with the removal.
        update: Dot,
        /// The users who submitted the contents.
        users: Vec<String>,
    },
    /// Older events were dropped because the application did not poll them.
    Lost {
        /// The number of events dropped since the last event of this kind.
        events: u64,
    },
    /// Nodes have run one [migration](super::Engine::migrate) on different data. This node has removed the losing copy.
    MigrationRepaired {
        /// The removal.
        update: Dot,
    },
    /// This node has [evicted](super::Config::evict_after) a member. The other nodes adopt the eviction without an event.
    Evicted {
        /// The name of the member.
        name: String,
    },
    /// This node has received writes under its own replica id that it has not made. Usually its machine was reverted to a
    /// memory snapshot, or cloned while it ran. The next write uses a new id.
    ///
    /// If the node has written between the revert and this event, these writes share their ids with others. **The replicas
    /// then differ, and no state transfer repairs that.** Save the data that you need from this node, and restart it with
    /// an empty store. There is one event for each id.
    ReplicaIdReused {
        /// The former id of this node.
        replica: ReplicaId,
    },
}

/// The role of a node in a state transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
#[doc(alias = "state transfer role")]
pub enum WalkRole {
    /// This node sends its state.
    Donor,
    /// This node receives the peer's state.
    Receiver,
}

/// The result of a state transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
#[doc(alias = "state transfer outcome")]
pub enum WalkOutcome {
    /// The transfer is complete. The receiver adds the donor's version vector from the start to its own.
    Complete,
    /// The transfer was interrupted by a lost connection, a lost frame, a timeout or a freeze of the
    /// receiver. The receiver's version vector does not change, and a new transfer begins with any donor.
    Cut,
    /// The donor exceeded a limit of its configuration: too many entries were removed, or too much was
    /// written. A new transfer begins.
    Overflow,
    /// The donor serves its maximum number of transfers. The receiver asks another donor, or the same one
    /// later.
    Busy,
}

/// Events that the application has not polled yet.
#[derive(Debug, Default)]
pub(super) struct Events {
    queue: VecDeque<Event>,
    dropped: u64,
}

impl Events {
    /// Adds an event. If there are already `limit` events, drops the oldest. Returns whether one was dropped.
    pub(super) fn push(&mut self, event: Event, limit: usize) -> bool {
        let full = self.queue.len() >= limit;
        if full {
            self.queue.pop_front();
            self.dropped += 1;
        }
        self.queue.push_back(event);
        full
    }

    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    /// Returns the next event. A loss is reported first, in the position of the lost events.
    pub(super) fn pop(&mut self) -> Option<Event> {
        match std::mem::take(&mut self.dropped) {
            0 => self.queue.pop_front(),
            events => Some(Event::Lost { events }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_that_are_not_polled_are_dropped_and_counted() {
        let mut events = Events::default();
        let up = |peer| Event::PeerUp { peer: PeerId(peer), name: String::new() };
        let dropped: Vec<bool> = (0..5).map(|peer| events.push(up(peer), 3)).collect();
        assert_eq!(dropped, [false, false, false, true, true]);
        assert_eq!(events.pop(), Some(Event::Lost { events: 2 }));
        let left: Vec<Event> = std::iter::from_fn(|| events.pop()).collect();
        assert_eq!(left, [up(2), up(3), up(4)]);
    }
}
