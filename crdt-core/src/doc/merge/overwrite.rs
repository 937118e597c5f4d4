//! A shortcut that applies both rules of the merge to an overwrite, such as one step of a counter.

use crate::clock::CausalContext;
use crate::doc::{Delta, Doc, ROOT};
use crate::dot::Dot;
use crate::view::{At, Crdt, Handover, LocalDot};

impl<T: Crdt> Doc<T> {
    /// Merges a delta that only replaces one live entry by a new one, in the same slot. Returns false, and changes nothing,
    /// for any other delta.
    #[inline]
    pub(super) fn join_overwrite(&mut self, delta: &mut Delta<T>, handover: Handover) -> bool {
        // `Json` replaces nothing in place, and the module for browsers is smaller without this code.
        if cfg!(crdt_client_only)
            || delta.dead.replicas() != 1
            || delta.has_kept_bytes()
            || self.has_kept_bytes()
        {
            return false;
        }
        let [(dot, entry)] = &mut delta.entries[..] else { return false };
        let Some((position, old, slot)) = self.find_overwritten(*dot, &delta.dead) else { return false };

        let mut at = At::new(&self.ids, &mut self.unknown, ROOT);
        if !self.root.replace_entry(&mut at, (old, slot), LocalDot::new(position, dot.seq), entry, handover) {
            return false;
        }
        self.has_all_causes = false;
        self.index.mark_seen(position, dot.seq, dot.seq);
        self.index.add(position, dot.seq, slot, T::is_same_slot);
        self.index.remove(old.replica(), old.seq());
        // The old writer may have lost its last entry.
        if self.index.should_repack(T::COLLECTION_DEPTH) {
            self.repack();
        }
        true
    }

    /// Returns the position of the writer of `new`, and the dead dot with its slot. Returns `None` unless `new` follows all
    /// seen dots of its writer, and the first replica of `dead` has exactly one dot, which is live.
    #[inline]
    fn find_overwritten(&self, new: Dot, dead: &CausalContext) -> Option<(u32, LocalDot, T::Slot)> {
        let (old_writer, seqs) = dead.iter().next()?;
        let position = self.ids.position(new.replica)?;
        if seqs.runs() != 1 || seqs.len() != 1 || self.index.replica(position)?.context.max() >= new.seq {
            return None;
        }
        let old_position =
            if old_writer == new.replica { position } else { self.ids.position(old_writer)? };
        let slot = self.index.replica(old_position)?.slot(seqs.max())?;
        Some((position, LocalDot::new(old_position, seqs.max()), slot))
    }
}
