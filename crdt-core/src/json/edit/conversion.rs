//! Converts a plain string to a text within an edit. `json/conversion.rs` has the rule.
//!
//! The editor works on the characters of the conversion from the start. So the positions, removals and anchors of the
//! edit refer to the dots that all replicas share.

use alloc::boxed::Box;
use core::convert::Infallible;
use core::hash::Hasher;

use siphasher::sip128::{Hasher128, SipHasher24};

use super::JsonScratch;
use crate::clock::{CausalContext, Stamp};
use crate::doc::{Delta, Doc};
use crate::dot::{Dot, ReplicaId};
use crate::json::node::register::Atom;
use crate::json::{Json, JsonEditor, JsonEntry};
use crate::register::Stamped;
use crate::replica::Replica;
use crate::view::{ConvertedSeq, PendingConversion};

/// The conversion of one node, as entries of that node.
pub(super) struct Converted {
    number: u32,
    text: Delta<Json>,
}

impl JsonEditor<'_> {
    /// Replaces the visible plain string by a text with this timestamp.
    pub(super) fn convert_string(&self, stamp: Stamp, content: &str) {
        // No other writer has a string that this edit has written, so a copy of it is safe.
        let Some(string) = self.stored_string() else { return self.create_text(stamp, content) };
        if self.tx.json.is_browser.get() {
            self.create_text(stamp, content);
            return self.record_copy(string, self.tx.next_seq());
        }
        // The hash of the content needs a document that is a `Json` as a whole. It is also used up if its text was
        // removed, and an undo or a creation has brought the string back. The dot of the string works in both cases.
        let from_dot = (!self.tx.may_be_validated).then(|| id_from_dot(string, content));
        for id in [self.id_from_content(string, stamp, content), from_dot].into_iter().flatten() {
            if !self.tx.doc.has_seen(id) {
                return self.stage_conversion(string, id, stamp, content);
            }
            if self.sees_value(Dot::new(id, 1)) {
                // The text has arrived before the removal of the string.
                return self.value.inner.retain(|seen| seen.value == Atom::Text);
            }
        }
        self.create_text(stamp, content);
    }

    #[cfg(feature = "codec")]
    fn id_from_content(&self, string: Dot, stamp: Stamp, content: &str) -> Option<ReplicaId> {
        let doc: &dyn core::any::Any = self.tx.doc;
        doc.downcast_ref::<Doc<Json>>()?.conversion_id(string, stamp, content)
    }

    #[cfg(not(feature = "codec"))]
    #[expect(clippy::unused_self, reason = "the hash needs the encoding")]
    fn id_from_content(&self, _: Dot, _: Stamp, _: &str) -> Option<ReplicaId> {
        None
    }

    /// Returns whether the edit sees a stored register entry with this dot.
    fn sees_value(&self, dot: Dot) -> bool {
        let mut stored = self.base.into_iter().flat_map(|base| base.register().inner.dots());
        stored.any(|local| self.tx.ids().dot(local) == dot && !self.tx.is_superseded(local))
    }

    fn stage_conversion(&self, string: Dot, id: ReplicaId, stamp: Stamp, content: &str) {
        self.write_stamped(stamp, Atom::Text);
        let number = self.tx.add_conversion(PendingConversion {
            string,
            kind: Dot::new(id, 1),
            placeholder: Dot::new(self.tx.replica(), self.tx.next_seq() - 1),
            replaced: self.replaced_by_text(),
            removed: CausalContext::default(),
        });
        let text = text_delta(id, stamp, content);
        if let Some((first, JsonEntry::Text(run))) = text.entries.last() {
            let first = ConvertedSeq { number, seq: first.seq as u32 };
            self.text.open().start_from(run, first.local_dot(), id);
        }
        self.context.converted.set(Some(Box::new(Converted { number, text })));
    }

    /// Returns the observed dots of the stored values, and of hidden characters, which would appear in the new text.
    fn replaced_by_text(&self) -> CausalContext {
        let Some(base) = self.base else { return CausalContext::default() };
        let mut dots: CausalContext =
            base.register().inner.dots().map(|dot| self.tx.ids().dot(dot)).collect();
        base.add_character_dots(&mut dots);
        match self.tx.observed {
            Some(observed) => dots.intersection(observed),
            None => dots,
        }
    }
}

impl Json {
    /// Adds the dots of this node's characters, even if they are hidden.
    pub(in crate::json) fn add_character_dots(&self, dots: &mut CausalContext) {
        let Some(text) = self.parts().and_then(|parts| parts.text.get()) else { return };
        for piece in text.sequence().order.pieces() {
            let (first, last) = piece.seqs();
            dots.insert_range(text.sequence().global_dot(piece.at(0)).replica, first, last);
        }
    }
}

impl JsonScratch {
    /// Passes on the entries of this node's conversion, if it has one.
    pub(in crate::json) fn drain_conversion(&mut self, in_runs: bool, out: &mut dyn FnMut(u64, JsonEntry)) {
        let Some(converted) = self.context.converted.take() else { return };
        let Converted { number, text } = *converted;
        for (dot, entry) in if in_runs { &text.entries[..] } else { text.entries() } {
            out(ConvertedSeq { number, seq: dot.seq as u32 }.pack(), entry.clone());
        }
    }
}

/// Returns the entries of a text at the root: its kind, and one run of characters. They are built in an empty document,
/// so that no other content changes them.
pub(in crate::json) fn text_delta(id: ReplicaId, stamp: Stamp, content: &str) -> Delta<Json> {
    let Ok(((), text)) = Doc::<Json>::new().stage(&mut Replica::new(id), |root: JsonEditor<'_>| {
        root.value.inner.write(Stamped { stamp, value: Atom::Text });
        root.text.open().push_str(content);
        Ok::<_, Infallible>(())
    });
    text
}

/// Returns a replica id for the conversion of the string with this dot. A dot determines its path and timestamp (I2).
/// All releases must compute the same id.
fn id_from_dot(string: Dot, content: &str) -> ReplicaId {
    let mut hasher = SipHasher24::new_with_key(b"crdt-core/string");
    hasher.write(string.replica.as_bytes());
    hasher.write(&string.seq.to_le_bytes());
    hasher.write(content.as_bytes());
    ReplicaId::from_bytes(hasher.finish128().as_bytes())
}
