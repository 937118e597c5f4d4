//! The limits of a search through the protocol.

use std::fmt;

use crate::NAMES;

/// A write to a key, which has a multi-value register and a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Edit {
    /// Sets the key to a value that names this write.
    Put(char),
    /// Adds the bit of this write to the counter. The oracle then needs streams that lose and reorder nothing.
    Add(char),
    /// Removes the key.
    Remove(char),
}

/// The store of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Store {
    /// The node has no store. A restart loses its data.
    None,
    /// The store writes each batch in the step that makes the batch.
    Instant,
    /// The write of a batch is a step of its own.
    Slow,
}

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The next frame or datagram of a link is lost.
    Loss,
    /// The next packet arrives, and arrives again after all others in transit on the link.
    Duplicate,
    /// The next packet arrives only after all others in transit on the link.
    Delay,
    /// A connection ends with its frames in transit, and a new one begins.
    Cut,
    /// A node loses its memory and its connections, and starts from its store.
    Restart,
    /// A node with a replica id begins a graceful shutdown. If the bounds allow this, all nodes reuse ids.
    Leave,
    /// A slow store reports a failure. The batch may or may not have been stored.
    FailedBatch,
}

/// A cluster, and the limits of one run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// The writes, each with the index of its node; at most 8. Each node performs its writes in this order.
    pub(crate) writes: &'static [(u8, Edit)],
    /// The faults. Each element allows one fault of any of its kinds, at any time; at most 8.
    pub(crate) faults: &'static [&'static [Fault]],
    /// How often the timers of any node run before the faults end.
    pub(crate) timers: u8,
    /// The store of each node.
    pub(crate) stores: [Store; 3],
    /// Whether only the links a–b and b–c exist.
    pub(crate) is_line: bool,
    /// Whether nodes have names, and so keep a member list and a roster. Hellos and the frames of these lists then
    /// arrive as soon as they are next on their link. Their orders alone would exceed the memory.
    pub(crate) has_names: bool,
    /// Whether a log holds only one value. Peers then need state transfers, and stores need snapshots.
    pub(crate) has_short_log: bool,
}

impl Bounds {
    pub(super) fn reuses_ids(&self) -> bool {
        self.faults.iter().any(|kinds| kinds.contains(&Fault::Leave))
    }

    /// Returns whether each stream delivers its frames once and in order, as QUIC does.
    pub(super) fn has_reliable_streams(&self) -> bool {
        let is_stream_fault = |kind: &Fault| matches!(kind, Fault::Loss | Fault::Duplicate | Fault::Delay);
        !self.faults.iter().any(|kinds| kinds.iter().any(is_stream_fault))
    }

    pub(super) fn are_linked(&self, one: u8, other: u8) -> bool {
        one != other && !(self.is_line && one.abs_diff(other) == 2)
    }
}

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let writes: Vec<String> =
            self.writes.iter().map(|(node, edit)| format!("{} {edit}", NAMES[usize::from(*node)])).collect();
        write!(f, "{}; ", writes.join(", "))?;
        for kinds in self.faults {
            let kinds: Vec<String> = kinds.iter().map(|kind| format!("{kind:?}")).collect();
            write!(f, "one {}; ", kinds.join(" or "))?;
        }
        write!(f, "timers {}; ", self.timers)?;
        write!(f, "stores {:?}; {}", self.stores, if self.is_line { "line" } else { "triangle" })?;
        f.write_str(if self.has_names { "; names" } else { "" })?;
        f.write_str(if self.has_short_log { "; short log" } else { "" })
    }
}

impl fmt::Display for Edit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Put(key) => write!(f, "puts {key}"),
            Self::Add(key) => write!(f, "adds to {key}"),
            Self::Remove(key) => write!(f, "removes {key}"),
        }
    }
}
