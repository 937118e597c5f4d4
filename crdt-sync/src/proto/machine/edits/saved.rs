//! Fills an empty document from a saved copy.

use crdt_core::codec::{DecodeError, Limits, Wire};

use crate::proto::document::{Typed, is_v6};
use crate::proto::machine::Machine;
use crate::proto::time::Now;

impl<T: Wire> Machine<Typed<T>> {
    pub(crate) fn load_saved(
        &mut self,
        now: Now,
        bytes: &[u8],
        progress: &mut dyn FnMut(),
    ) -> Result<bool, DecodeError> {
        let typed = self.state.doc_mut();
        if !(T::SHARES_PATHS && is_v6(bytes) && typed.doc.is_new() && typed.journal.is_none()) {
            return Ok(false);
        }
        let mut stamps = Vec::new();
        typed.doc.merge_tree(bytes, &Limits::default(), &mut |stamp| {
            progress();
            if stamps.last() != Some(&stamp) {
                stamps.push(stamp);
            }
        })?;
        let this = self.erased_mut();
        this.state.observe_by(now, &this.config, &mut |_, each| stamps.iter().copied().for_each(each));
        Ok(true)
    }
}
