//! Tracks the plain strings that a browser client has copied into texts. `json/conversion.rs` replaces these copies.

use alloc::vec::Vec;

use crate::dot::Dot;
use crate::json::JsonEditor;
use crate::json::node::register::Atom;
use crate::sort;
use crate::view::LocalDot;

impl JsonEditor<'_> {
    /// Takes the dots of the stored strings that this edit has copied, each with the first sequence number after its
    /// copy.
    #[doc(hidden)]
    #[must_use]
    pub fn copied_strings(&self) -> Vec<(Dot, u64)> {
        let mut copied = self.tx.json.copied.take();
        sort::by_key(&mut copied, |(_, end)| *end);
        copied
    }

    /// Makes the rerun of an edit skip the dots that a copy used in the first run. `kind` is the register entry of the
    /// conversion. New list items then keep their ids, to which a browser client's handles already refer.
    #[doc(hidden)]
    pub fn skip_copy(&self, kind: Dot, end: u64) {
        self.record_copy(kind, end);
    }

    /// Records a copy. The list stays sorted, because each text edit binary-searches it.
    pub(super) fn record_copy(&self, dot: Dot, end: u64) {
        let mut copied = self.tx.json.copied.borrow_mut();
        let at = copied.partition_point(|copy| *copy < (dot, end));
        copied.insert(at, (dot, end));
    }

    /// Returns the dot of this node's value, if that is a non-empty plain string from before this edit.
    pub(super) fn stored_string(&self) -> Option<Dot> {
        let register = &self.base?.register().inner;
        let dot = register.dots().next()?;
        let is_string = matches!(&register.first()?.value, Atom::String(plain) if !plain.is_empty());
        if !is_string || self.tx.is_superseded(dot) {
            return None;
        }
        Some(self.tx.ids().dot(dot))
    }

    /// Consumes the sequence numbers that `skip_copy` has registered for this text, if any.
    pub(super) fn skip_dots_of_copy(&self) {
        let visible_dot = || Some(self.tx.ids().dot(self.base?.register().inner.dots().next()?));
        let next = self.tx.next_seq();
        let copied = self.tx.json.copied.borrow();
        let at = copied.partition_point(|(kind, end)| (Some(*kind), *end) <= (visible_dot(), next));
        if let Some((_, end)) = copied.get(at).filter(|(kind, _)| Some(*kind) == visible_dot()) {
            // Allocate and remove the dots, so that the causal context has no gap.
            let first = self.tx.mint_run(end - next);
            self.tx.supersede_run(LocalDot::new(self.tx.me(), first), end - 1);
        }
    }
}
