//! Tracks the plain strings that an edit converts to texts. `json/conversion.rs` has the rule.
//!
//! The entries of a conversion have their own replica id, which is not in the document's id table. So until the edit
//! commits, the *number* of the conversion stands for that id. It is an index into the edit's list of conversions.

use core::any::Any;

use super::Tx;
use crate::clock::CausalContext;
use crate::dot::{Dot, ReplicaId};
use crate::view::LocalDot;

/// The local number of the replica of an edit's first conversion. No id table is that long.
const FIRST_POSITION: u32 = 1 << 31;

/// The document of an edit, whatever its type.
pub(crate) trait AnyDoc: Any {
    /// Returns whether the document has seen a dot of this replica.
    fn has_seen(&self, replica: ReplicaId) -> bool;
}

/// A conversion of an edit that has not committed yet.
pub(crate) struct PendingConversion {
    /// The dot of the string.
    pub(crate) string: Dot,
    /// The dot of the register entry that replaces the string. The characters have the following dots.
    pub(crate) kind: Dot,
    /// The edit's own register entry, which represents `kind` in the editor, and never reaches the delta.
    pub(crate) placeholder: Dot,
    /// The string and the values that it hides.
    pub(crate) replaced: CausalContext,
    /// The converted characters that the edit has removed.
    pub(crate) removed: CausalContext,
}

/// Identifies an entry of a conversion on its way out of a scratch.
///
/// Only the containers around a string know its path, and they pass on nothing but a `u64` with each entry. The packed
/// form is above [`Dot::MAX_SEQ`], so it differs from the numbers of the edit's own entries.
#[derive(Clone, Copy)]
pub(crate) struct ConvertedSeq {
    pub(crate) number: u32,
    pub(crate) seq: u32,
}

impl ConvertedSeq {
    pub(crate) fn pack(self) -> u64 {
        u64::from(FIRST_POSITION + self.number) << 32 | u64::from(self.seq)
    }

    /// Returns `None` for the sequence number of an edit's own entry.
    pub(crate) fn unpack(packed: u64) -> Option<Self> {
        let number = ((packed >> 32) as u32).checked_sub(FIRST_POSITION)?;
        Some(Self { number, seq: packed as u32 })
    }

    pub(crate) fn local_dot(self) -> LocalDot {
        LocalDot::new(FIRST_POSITION + self.number, self.seq.into())
    }
}

impl Tx<'_> {
    /// Records a conversion, and returns its number.
    pub(crate) fn add_conversion(&self, conversion: PendingConversion) -> u32 {
        let mut conversions = self.json.conversions.borrow_mut();
        conversions.push(conversion);
        conversions.len() as u32 - 1
    }

    #[cold]
    pub(super) fn supersede_converted(&self, number: u32, first: u64, last: u64) {
        let conversion = &mut self.json.conversions.borrow_mut()[number as usize];
        conversion.removed.insert_range(conversion.kind.replica, first, last);
    }
}

/// Returns the number of the conversion that a dot belongs to, if any.
pub(super) fn number_of(dot: LocalDot) -> Option<u32> {
    dot.replica().checked_sub(FIRST_POSITION)
}
