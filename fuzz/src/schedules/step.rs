//! The steps of a program. Each takes one or two bytes, and any bytes are a valid program.

use arbitrary::{Arbitrary, Result, Unstructured};

use super::board::Edit;

const MAX_STEPS: usize = 120;

/// The settings of a cluster, and the steps.
#[derive(Clone, Debug)]
pub struct Program {
    /// The settings of the cluster.
    pub knobs: Knobs,
    /// The steps in their order.
    pub steps: Vec<Step>,
}

/// The settings that differ between clusters.
#[derive(Clone, Copy, Debug)]
pub struct Knobs {
    /// The number of nodes: two or three.
    pub nodes: usize,
    /// Whether streams may lose frames. A driver guarantees that they do not, but nodes must converge even then.
    pub lossy: bool,
    /// The number of entries in a chunk of a state transfer.
    pub walk_entries: usize,
    /// The number of entries that a state transfer may keep.
    pub walk_stash: usize,
    /// The number of log bytes that a state transfer may keep.
    pub pinned_bytes: usize,
    /// The number of concurrent state transfers per donor.
    pub donor_walks: usize,
    /// The number of bytes that a stream accepts at once.
    pub budget: usize,
    /// The number of ranges that a state transfer compares at once. It is either enough for all ranges, or so small
    /// that the node needs further requests.
    pub walk_ranges: usize,
    /// A bit for each node that reuses replica ids. If any does, all nodes have names.
    pub reusing: u8,
}

/// One event. A link or side that does not exist is ignored.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// A node writes.
    Write {
        /// The node.
        at: usize,
        /// The change.
        edit: Edit,
    },
    /// A node writes more than its log holds.
    Flood {
        /// The node.
        at: usize,
    },
    /// A stream accepts frames.
    Send {
        /// The connection.
        link: usize,
        /// The sending side.
        side: usize,
        /// The maximum number of frames.
        frames: u8,
    },
    /// Frames arrive, in order.
    Arrive {
        /// The connection.
        link: usize,
        /// The sending side.
        side: usize,
        /// The maximum number of frames.
        frames: u8,
    },
    /// A frame is sent and delivered in each direction, several times.
    Talk {
        /// The connection.
        link: usize,
        /// The number of repetitions.
        rounds: u8,
    },
    /// Two nodes are disconnected while one writes more than its log holds. They connect again, and the other
    /// one needs a state transfer. It progresses as far as these rounds allow.
    Lag {
        /// The connection.
        link: usize,
        /// The side that writes.
        side: usize,
        /// The number of times that a frame is sent and delivered in each direction.
        rounds: u8,
    },
    /// The next frame is lost.
    Lose {
        /// The connection.
        link: usize,
        /// The sending side.
        side: usize,
    },
    /// A pending datagram is sent, if any. Then an in-flight one arrives.
    Datagram {
        /// The connection.
        link: usize,
        /// The sending side.
        side: usize,
        /// The datagram that arrives, if there is one.
        which: usize,
        /// Whether it may arrive again.
        again: bool,
    },
    /// A connection is lost, with all undelivered frames.
    Cut {
        /// The connection.
        link: usize,
        /// The ends that notice it now. The others continue for a while.
        noticed: [bool; 2],
    },
    /// Two nodes connect. They may be connected already.
    Connect {
        /// The first node.
        a: usize,
        /// The second node.
        b: usize,
    },
    /// A node restarts without data.
    Restart {
        /// The node.
        at: usize,
        /// Whether the other nodes notice.
        noticed: bool,
    },
    /// A node begins a graceful shutdown, and so offers its replica id.
    Leave {
        /// The node.
        at: usize,
        /// The number of times that each connection then delivers a frame in each direction.
        rounds: u8,
        /// Whether the node restarts after these rounds. The same number of rounds follows the restart.
        restarts: bool,
    },
    /// Time passes.
    Later {
        /// The duration.
        millis: u64,
    },
    /// A node's wall clock jumps.
    Clock {
        /// The node.
        at: usize,
        /// The new clock skew, in milliseconds ahead of the simulated time.
        ahead_ms: u64,
    },
}

impl<'a> Arbitrary<'a> for Program {
    fn arbitrary(from: &mut Unstructured<'a>) -> Result<Self> {
        let knobs = Knobs::arbitrary(from)?;
        let mut steps = Vec::new();
        while !from.is_empty() && steps.len() < MAX_STEPS {
            steps.push(Step::arbitrary(from)?);
        }
        Ok(Self { knobs, steps })
    }
}

impl<'a> Arbitrary<'a> for Knobs {
    fn arbitrary(from: &mut Unstructured<'a>) -> Result<Self> {
        let byte: u8 = from.arbitrary()?;
        let bit = |place: u8, off: usize, on: usize| if byte & 1 << place == 0 { off } else { on };
        Ok(Self {
            nodes: bit(0, 3, 2),
            lossy: bit(1, 0, 1) == 1,
            walk_entries: bit(2, 1, 3),
            walk_stash: bit(3, 16, 1),
            pinned_bytes: bit(4, 4_096, 0),
            donor_walks: bit(5, 4, 1),
            budget: bit(6, 2_000, 100),
            walk_ranges: bit(7, 2, 1_024),
            reusing: *from.choose(&[0, 0, 0, 0, 0b111, 0b111, 0b111, 0b011])?,
        })
    }
}

impl<'a> Arbitrary<'a> for Step {
    fn arbitrary(from: &mut Unstructured<'a>) -> Result<Self> {
        let byte: u8 = from.arbitrary()?;
        let kind = byte % 16;
        let at = usize::from(byte / 16);
        let link = at / 2;
        let side = at % 2;
        let mut operand = || from.arbitrary::<u8>();
        Ok(match kind {
            0..=2 => Self::Write { at, edit: Edit::from(operand()?) },
            3 => Self::Flood { at },
            4 => Self::Send { link, side, frames: 1 + operand()? % 8 },
            5 => Self::Arrive { link, side, frames: 1 + operand()? % 8 },
            6..=8 => Self::Talk { link: at, rounds: 1 + operand()? % 16 },
            9 => Self::Lose { link, side },
            10 => {
                let byte = operand()?;
                Self::Datagram { link, side, which: usize::from(byte % 4), again: byte & 4 != 0 }
            }
            11 => {
                let notice = operand()? % 4;
                Self::Cut { link: at, noticed: [notice != 1, notice != 2] }
            }
            12 => Self::Connect { a: at / 4, b: at % 4 },
            // This step is rare, because it loses most of the earlier state.
            13 if at < 6 => Self::Restart { at: link, noticed: side == 0 },
            13 => Self::Lag { link: at / 2, side, rounds: operand()? % 16 },
            14 => Self::Later { millis: 1 << (at * 10 / 16) },
            15 if at >= 7 => {
                let byte = operand()?;
                Self::Leave { at, rounds: byte % 32, restarts: byte >= 64 }
            }
            _ => Self::Clock { at, ahead_ms: u64::from(operand()?) * 1_000 },
        })
    }
}
