//! Edits that a rule can refuse.

use crdt_core::codec::Wire;
use crdt_core::{Delta, Doc, Observed, Offered, Replica};

use super::typed::place;
use super::{Drawn, Typed};

impl<T: Wire> Typed<T> {
    /// Stages an edit like [`edit`](Self::edit), or an empty delta if `accepts` returns false for its change.
    pub(crate) fn edit_if(
        &mut self,
        writer: &mut Replica,
        observed: Option<&Observed>,
        edit: &mut dyn FnMut(T::Editor<'_>) -> bool,
        accepts: &mut dyn FnMut(&Offered<'_, T>, &Doc<T>) -> bool,
    ) -> Vec<Drawn> {
        let (doc, mut drawn, mut is_refused) = (&self.doc, Vec::new(), false);
        let mut note = |at: T::Entry, lacking| drawn.extend(place::<T>(&at).map(|place| (place, lacking)));
        self.staged = Delta::default();
        doc.stage_if(writer, observed, &mut self.staged, &mut note, edit, &mut |delta| {
            is_refused = !delta.is_empty() && !accepts(&doc.offered(delta), doc);
            !is_refused
        });
        // A refused edit has used no rights, and must not attract any.
        if is_refused { Vec::new() } else { drawn }
    }
}
