//! Documents that get their first rights while they are open, such as `Json` with its first stock.
//!
//! Until then, such a document takes no id for rights, and the store lists none.

use super::Machine;
use crate::proto::time::Now;

impl Machine {
    /// Returns whether the store must list this start before it writes the next batch.
    pub(crate) fn needs_listing(&self) -> bool {
        self.rights.lists_later && self.state.doc().has_rights()
    }

    /// Returns whether peers may transfer rights to this start.
    pub(super) fn takes_rights(&self) -> bool {
        self.moves_rights() && !self.rights.lists_later
    }

    /// Tells the peers an id for rights, when the document has got some.
    pub(super) fn gain_rights(&mut self, now: Now) {
        let has_rights = self.state.doc().gains_rights() && self.takes_rights();
        if !std::mem::replace(&mut self.rights.has_gained, has_rights) && has_rights {
            self.ready_writer(now);
            self.list_ids();
            self.announce();
        }
    }
}
