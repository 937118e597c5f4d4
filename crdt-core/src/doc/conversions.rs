//! Joins an edit and its conversions of plain strings into one delta. `json/conversion.rs` has the rule.

use alloc::vec::Vec;

use super::Delta;
use crate::dot::Dot;
use crate::view::Crdt;
#[cfg(feature = "derive")]
use crate::{
    clock::CausalContext,
    cold_box::ColdBox,
    dot::ReplicaId,
    view::{AnyDoc, ConvertedSeq, PendingConversion},
};

/// The change that makes one plain string a text.
#[derive(Debug)]
pub struct Conversion<T: Crdt> {
    /// The dot of the string.
    pub string: Dot,
    /// The dot of the register entry that replaces the string.
    pub kind: Dot,
    /// The new register entry and the characters, which are identical on all replicas.
    pub text: Delta<T>,
    /// Removes the string and the values that it hides. Those can differ between replicas, so the hash leaves them out.
    pub removal: Delta<T>,
}

impl<T: Crdt> Conversion<T> {
    /// Returns both parts as one delta.
    pub fn to_delta(&self) -> Delta<T> {
        let mut delta = self.text.clone();
        delta.merge(self.removal.clone());
        delta
    }
}

impl<T: Crdt> Clone for Conversion<T> {
    fn clone(&self) -> Self {
        Self { text: self.text.clone(), removal: self.removal.clone(), ..*self }
    }
}

/// The changes that the delta of an edit consists of.
pub(super) struct Parts<T: Crdt> {
    conversions: Vec<Conversion<T>>,
    edit: Delta<T>,
}

impl<T: Crdt> Clone for Parts<T> {
    fn clone(&self) -> Self {
        Self { conversions: self.conversions.clone(), edit: self.edit.clone() }
    }
}

impl<T: Crdt> Delta<T> {
    /// Returns the conversions in the delta of an edit, and the writer's own change, which follows them. An undo
    /// reverts only that change, and a validating host needs each part separately.
    #[doc(hidden)]
    pub fn parts(&self) -> (&[Conversion<T>], &Self) {
        self.parts.as_ref().map_or((&[], self), |parts| (&parts.conversions, &parts.edit))
    }

    /// Completes the delta of an edit, in which the entries of conversions still have [packed](ConvertedSeq) numbers.
    #[cfg(feature = "derive")]
    #[cold]
    pub(super) fn add_conversions(&mut self, pending: Vec<PendingConversion>) {
        let mut own = Vec::new();
        let mut texts: Vec<Vec<(Dot, T::Entry)>> = pending.iter().map(|_| Vec::new()).collect();
        for (dot, entry) in core::mem::take(&mut self.entries) {
            let Some(ConvertedSeq { number, seq }) = ConvertedSeq::unpack(dot.seq) else {
                own.push((dot, entry));
                continue;
            };
            let id = pending[number as usize].kind.replica;
            texts[number as usize].push((Dot::new(id, seq.into()), entry));
        }

        let mut conversions = Vec::new();
        let mut removed = CausalContext::default();
        let mut replaced = CausalContext::default();
        for (conversion, text) in pending.into_iter().zip(texts) {
            let PendingConversion { string, kind, placeholder, .. } = conversion;
            if self.dead.contains(placeholder) {
                removed.insert(kind);
            }
            removed.insert(placeholder);
            removed.union_with(&conversion.removed);
            replaced.union_with(&conversion.replaced);
            let text = Self::new(text, CausalContext::default());
            conversions.push(Conversion {
                string,
                kind,
                text,
                removal: Self::new(Vec::new(), conversion.replaced),
            });
        }

        let mut edit = Self::new(own, self.dead.difference(&replaced));
        edit.merge(Self::new(Vec::new(), removed));
        *self = conversions.iter().map(Conversion::to_delta).collect();
        self.merge(edit.clone());
        self.parts = Some(ColdBox::new(Parts { conversions, edit }));
    }
}

#[cfg(feature = "derive")]
impl<T: Crdt> AnyDoc for super::Doc<T> {
    fn has_seen(&self, replica: ReplicaId) -> bool {
        self.last_seen(replica) > 0
    }
}
