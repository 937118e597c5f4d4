//! Converts a plain string to a collaborative text on its first edit. See `crdt-core/src/json/conversion.rs` for the
//! rule.

use crdt_core::codec::Wire;
use crdt_core::json::Conversion;
use crdt_core::{Dot, Json};
use crdt_sync::proto::Now;

use super::Client;
use super::outbox::{CONVERSION, ChangeId, Item};

impl Client<Json> {
    /// Converts a [copied string](crdt_core::editor::JsonEditor::copied_strings) to a text that all its writers share.
    #[doc(hidden)]
    pub fn convert_string(&mut self, now: Now, string: Dot) -> Option<Conversion> {
        // An unsent string is simply copied. No other writer can have it, and a copy needs no replica id.
        if self.is_unoffered(string) {
            return None;
        }
        let now = self.engine_time(now);
        let conversion = self.engine.convert_string(now, string)?;
        self.write_token = self.engine.token();
        self.record_conversion(conversion.text.encode().ok()?);
        Some(conversion)
    }

    /// Returns whether an entry belongs to a local change that was never offered to a host.
    fn is_unoffered(&self, dot: Dot) -> bool {
        let has_dot = |item: &Item| !item.is_update && self.outbox.footprint(item).provides.contains(dot);
        // Skip the conversions of the current write: they contain no strings, and there can be thousands.
        let earlier = self.outbox.items().range(..=self.before_conversions.unwrap_or(ChangeId::MAX));
        let mut unoffered = earlier.rev().take_while(|(id, _)| **id > self.last_offered);
        self.engine.key().is_some_and(|key| key.id() == dot.replica)
            && unoffered.any(|(_, item)| has_dot(item))
    }
}

impl<T: Wire> Client<T> {
    /// Runs a write that converts strings and then edits them. A host accepts or rejects all its changes together.
    #[doc(hidden)]
    pub fn with_one_verdict<R>(&mut self, write: impl FnOnce(&mut Self) -> R) -> R {
        let start = self.outbox.end();
        self.before_conversions = Some(start);
        let result = write(self);
        self.before_conversions = None;
        let ids: Vec<_> = self.offers.pending_ids().filter(|id| *id > start).collect();
        if let Some((edit, conversions)) = ids.split_last() {
            self.outbox.bind(conversions, *edit);
        }
        result
    }

    /// Records the engine's last edit, after the conversions that it has made.
    pub(super) fn record_edit(&mut self) {
        let texts = self.engine.take_converted_texts();
        if texts.is_empty() {
            return self.record_write();
        }
        self.with_one_verdict(|client| {
            for text in texts {
                client.record_conversion(text);
            }
            client.record_write();
        });
    }

    /// Records a conversion that the engine has written: its encoded text, and the removal of the string.
    fn record_conversion(&mut self, text: Vec<u8>) {
        let text = self.record_initial(text);
        self.record_write();
        let user = self.outbox.session().user.clone();
        for id in [text].into_iter().chain(self.last_change.take()) {
            self.outbox.modify(id, &mut |item| {
                item.note = CONVERSION.to_owned();
                item.user.clone_from(&user);
                // If the host rejects the text, the string must stay.
                if id != text {
                    item.bases.push(text);
                }
            });
        }
    }
}
