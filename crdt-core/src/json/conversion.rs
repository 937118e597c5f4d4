//! Idempotent conversion of plain strings to texts, so that concurrent first edits do not duplicate the string.
//!
//! If two first edits each copied the string under their own replica id, the text would have it twice. A *conversion* is
//! a separate change. Like [initial content](Delta::initial), it uses its content hash as its replica id. So all replicas
//! write the same characters, and a host that validates changes accepts them from any user.
//!
//! [`JsonEditor::text`] adds the conversion to the delta of its edit (`edit/conversion.rs`). A browser client instead
//! cancels an edit that [has copied strings](JsonEditor::copied_strings), writes the conversions, and runs the edit again.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

#[cfg(doc)]
use super::JsonEditor;
use super::creation::strong_stamp;
use super::edit::conversion::text_delta;
use super::node::register::Atom;
use super::rival_creations::with_path_of;
use super::{Content, Json, JsonEntry, Value, Write};
use crate::clock::{CausalContext, Stamp};
use crate::doc::{Delta, Doc};
use crate::dot::{Dot, ReplicaId};
use crate::guest::{Ledger, Screened};
use crate::register::Stamped;

/// The change that makes one plain string of a JSON document a text.
pub type Conversion = crate::doc::Conversion<Json>;

impl Doc<Json> {
    /// Returns a delta that makes the plain string at a [pointer](Json::pointer) a text, without an edit. Merge and send
    /// it, or pass it to `Node::import`. The first [edit](JsonEditor::text) of the string makes the same conversion.
    ///
    /// If several replicas convert one string, the text has it once. Each converted string adds a replica id to the document.
    /// The delta is empty for an empty string, and for any other value.
    ///
    /// ```
    /// use crdt_core::{Doc, Json, Replica};
    ///
    /// let mut here = Doc::<Json>::new();
    /// let _ = here.try_update(&mut Replica::random(), |doc| doc.set_at("/note", "Buy milk"))?;
    /// let mut there = here.clone();
    /// for (doc, at, typed) in [(&mut here, 8, "!"), (&mut there, 4, "oat ")] {
    ///     doc.merge(doc.text_conversion("/note"));
    ///     let _ = doc.try_update(&mut Replica::random(), |doc| doc.at("/note")?.text().map(|note| note.insert(at, typed)))?;
    /// }
    /// here.merge_from(&there);
    /// assert_eq!(here.to_string(), r#"{"note":"Buy oat milk!"}"#);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(hidden)]
    pub fn text_conversion(&self, pointer: &str) -> Delta<Json> {
        let visible = self.pointer(pointer).and_then(|node| node.register().inner.dots().next());
        let conversion = visible.and_then(|dot| self.conversion(self.ids().dot(dot)));
        conversion.map(|conversion| conversion.to_delta()).unwrap_or_default()
    }

    /// Returns the conversion of the string with this dot, which must be the winning value of its register.
    #[doc(hidden)]
    #[must_use]
    pub fn conversion(&self, string: Dot) -> Option<Conversion> {
        let mut dead = CausalContext::default();
        dead.insert(string);
        let found = self.entries_of(&dead);
        let (_, entry) = found.entries.first()?;
        let node = self.stored_descendant(Write::new(string, entry, false).path.steps())?;
        let Stamped { stamp, value: Atom::String(plain) } = node.register().inner.first()? else {
            return None;
        };
        if plain.is_empty() {
            return None;
        }
        let stamp = strong_stamp(*stamp);
        let id = self.conversion_id(string, stamp, plain)?;
        let kind = Dot::new(id, 1);
        if self.last_seen(id) == 0 {
            node.add_character_dots(&mut dead);
        } else if !self.is_live(kind) {
            // The text was removed, and an undo or a creation has brought the string back. A merge never revives a dot.
            return None;
        }
        for dot in node.register().inner.dots().map(|dot| self.ids().dot(dot)).filter(|dot| *dot != kind) {
            dead.insert(dot);
        }
        let text = text_delta_at((string, entry), id, stamp, plain);
        Some(Conversion { string, kind, text, removal: Delta::new(Vec::new(), dead) })
    }

    /// Returns the hash of a text with this timestamp and content, at the path of the live entry `string`.
    pub(super) fn conversion_id(&self, string: Dot, stamp: Stamp, content: &str) -> Option<ReplicaId> {
        let found = self.entries_of(&[string].into_iter().collect());
        let (_, entry) = found.entries.first()?;
        // The hash cannot depend on the id, so build the text with a placeholder id.
        text_delta_at((string, entry), ReplicaId::from_u128(0), stamp, content).content_id().ok()
    }
}

impl Ledger {
    /// Attributes each [conversion](Doc::text_conversion) of a member's string in `change` to the host. Such a
    /// conversion gets no receipt and uses no quota. `bytes` is the size of the submitted change.
    ///
    /// This is safe because the string determines the whole conversion, and is converted only once. Strings from client
    /// replicas are excluded, because a client could write and convert an unlimited number of them.
    #[doc(hidden)]
    pub fn adopt_conversions(&mut self, doc: &Doc<Json>, change: &mut Screened<Json>, mut bytes: usize) {
        let mut adopted = BTreeSet::new();
        for (write, dot) in
            Doc::<Json>::new().offered(&change.removed).writes().zip(change.removed.first_dots())
        {
            let Content::Value(Value::String(string)) = write.content else { continue };
            // A small change must not make the host convert large strings.
            if !self.is_client(doc.look(), dot.replica)
                && let Some(remaining) = bytes.checked_sub(string.len())
            {
                bytes = remaining;
                adopted.extend(doc.conversion(dot).map(|conversion| conversion.kind.replica));
            }
        }
        change.clients.retain(|id| !adopted.contains(id));
    }
}

/// Returns a delta with a text at the path of `target`.
fn text_delta_at(target: (Dot, &JsonEntry), id: ReplicaId, stamp: Stamp, content: &str) -> Delta<Json> {
    let mut text = text_delta(id, stamp, content);
    for (_, entry) in text.entries.iter_mut() {
        *entry = with_path_of(target, entry);
    }
    text
}
