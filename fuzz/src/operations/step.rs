//! The steps of a program. Each takes one or a few bytes.

use arbitrary::{Arbitrary, Result, Unstructured};

/// The number of replicas.
pub const SITES: usize = 3;
/// All keys are below this number. There are few, so that edits often conflict.
pub const KEYS: u8 = 3;
/// All elements and values are below this number.
pub const VALUES: u8 = 4;

const MAX_STEPS: usize = 200;

/// A sequence of steps.
#[derive(Clone, Debug)]
pub struct Program {
    /// The steps in their order.
    pub steps: Vec<Step>,
    /// The whole input. The target also reads it as a history of one replica with several copies.
    pub bytes: Vec<u8>,
}

/// One event.
#[derive(Clone, Debug)]
pub enum Step {
    /// A replica makes several changes in one update. The update can fail at the end.
    Update {
        /// The replica.
        at: usize,
        /// The changes.
        edits: Vec<Edit>,
        /// Whether the update fails. It then changes nothing.
        fails: bool,
    },
    /// A delta arrives. It may have arrived before.
    Deliver {
        /// The receiver.
        to: usize,
        /// The delta, counted from the latest one.
        which: u8,
    },
    /// Two deltas arrive merged into one.
    Group {
        /// The receiver.
        to: usize,
        /// The deltas, counted from the latest one.
        which: [u8; 2],
    },
    /// A replica merges a whole state.
    Join {
        /// The receiver.
        to: usize,
        /// The replica that sends its state.
        from: usize,
    },
    /// A replica sends its digest, and receives the missing data as an encoded delta.
    Ask {
        /// The replica that sends the digest.
        to: usize,
        /// The replica that responds.
        from: usize,
    },
    /// A state transfer begins. It replaces an earlier one to the same replica.
    Walk {
        /// The receiver.
        to: usize,
        /// The donor.
        from: usize,
        /// The maximum number of entries that the transfer may keep.
        keep: usize,
    },
    /// Some chunks of a state transfer arrive.
    Chunks {
        /// The receiver.
        to: usize,
        /// The number of chunks.
        count: u8,
        /// The number of entries in each chunk.
        size: usize,
    },
    /// A replica restarts from its bytes under a new id.
    Restart {
        /// The replica.
        at: usize,
    },
    /// A replica's clock is set, forwards or backwards.
    Clock {
        /// The replica.
        at: usize,
        /// The new time.
        millis: u64,
    },
}

/// One change.
#[derive(Clone, Copy, Debug)]
pub enum Edit {
    /// An element is added to the set.
    Tag(u8),
    /// An element is removed from the set.
    Untag(u8),
    /// The set is cleared.
    ClearTags,
    /// The register is written.
    Name(u8),
    /// The register is cleared.
    ClearName,
    /// A key of the map of registers is written.
    Profile(u8, u8),
    /// A key of the map of registers is removed.
    Unprofile(u8),
    /// The map of registers is cleared.
    ClearProfile,
    /// The counter is incremented or decremented.
    Sell(i64),
    /// The counter is reset.
    Unsell,
    /// An element is added under a key.
    Cart(u8, u8),
    /// An element is removed under a key.
    Uncart(u8, u8),
    /// A key of the map of sets is removed.
    RemoveCart(u8),
    /// The map of sets is cleared.
    ClearCarts,
    /// The counter under a key is incremented or decremented.
    Stock(u8, i64),
    /// A key of the map of counters is removed.
    RemoveStock(u8),
    /// The map of counters is cleared.
    ClearStock,
    /// The grow-only counter in a struct under a key is incremented.
    Visit(u8, u8),
    /// A register in a map in a struct under a key is written.
    Label(u8, bool, u8),
    /// A key of the map in a struct under a key is removed.
    Unlabel(u8, bool),
    /// A key of the map of structs is removed.
    RemoveShelf(u8),
}

impl<'a> Arbitrary<'a> for Program {
    fn arbitrary(from: &mut Unstructured<'a>) -> Result<Self> {
        let bytes = from.peek_bytes(from.len()).unwrap_or_default().to_vec();
        let mut steps = Vec::new();
        while !from.is_empty() && steps.len() < MAX_STEPS {
            steps.push(from.arbitrary()?);
        }
        Ok(Self { steps, bytes })
    }
}

impl<'a> Arbitrary<'a> for Step {
    fn arbitrary(from: &mut Unstructured<'a>) -> Result<Self> {
        let byte: u8 = from.arbitrary()?;
        let at = usize::from(byte / 16) % SITES;
        let other = (at + 1 + usize::from(byte / 16) / SITES % (SITES - 1)) % SITES;
        Ok(match byte % 16 {
            kind @ 0..=5 => {
                let edits = if kind < 4 { 1 } else { 3 };
                let edits = (0..edits).map(|_| from.arbitrary()).collect::<Result<_>>()?;
                Self::Update { at, edits, fails: kind == 5 && other == 0 }
            }
            6..=8 => Self::Deliver { to: at, which: from.arbitrary()? },
            9 => Self::Group { to: at, which: [from.arbitrary()?, from.arbitrary()?] },
            10 => Self::Join { to: at, from: other },
            11 => Self::Ask { to: at, from: other },
            12 => Self::Walk { to: at, from: other, keep: usize::from(from.arbitrary::<u8>()? % 8) },
            13 => {
                let byte: u8 = from.arbitrary()?;
                Self::Chunks { to: at, count: byte / 16, size: usize::from(byte % 4) + 1 }
            }
            14 => Self::Restart { at },
            _ => Self::Clock { at, millis: u64::from(from.arbitrary::<u8>()?) },
        })
    }
}

impl<'a> Arbitrary<'a> for Edit {
    fn arbitrary(from: &mut Unstructured<'a>) -> Result<Self> {
        let what: u8 = from.arbitrary()?;
        let operand: u8 = from.arbitrary()?;
        let key = operand % KEYS;
        let value = operand / 4 % VALUES;
        let side = operand & 0x40 != 0;
        Ok(match what % 21 {
            0 => Self::Tag(value),
            1 => Self::Untag(value),
            2 => Self::ClearTags,
            3 => Self::Name(value),
            4 => Self::ClearName,
            5 => Self::Profile(key, value),
            6 => Self::Unprofile(key),
            7 => Self::ClearProfile,
            8 => Self::Sell(amount(operand)),
            9 => Self::Unsell,
            10 => Self::Cart(key, value),
            11 => Self::Uncart(key, value),
            12 => Self::RemoveCart(key),
            13 => Self::ClearCarts,
            14 => Self::Stock(key, amount(operand)),
            15 => Self::RemoveStock(key),
            16 => Self::ClearStock,
            17 => Self::Visit(key, value),
            18 => Self::Label(key, side, value),
            19 => Self::Unlabel(key, side),
            _ => Self::RemoveShelf(key),
        })
    }
}

/// Returns a small amount of either sign, zero, or an extreme value of `i64`.
fn amount(byte: u8) -> i64 {
    match byte / 4 {
        0 => i64::MAX,
        1 => i64::MIN,
        small => i64::from(small % 16) - 6,
    }
}
