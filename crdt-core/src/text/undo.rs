//! Undo for texts.

use super::{Text, TextEditor};
use crate::dot::Dot;
use crate::sequence::{EMPTY, Inserted, Restored};
use crate::view::{Change, DotMapping};

impl TextEditor<'_> {
    /// If other users have written into the text, removes the characters of `added` whose indices satisfy `is_typed`,
    /// and returns `true`. Otherwise it changes nothing.
    #[cfg(feature = "derive")]
    pub(crate) fn undo_typed(&self, added: &Text, is_typed: impl Fn(usize) -> bool) -> bool {
        let ranges = |sequence| self.with_changes(|changes| changes.draft.ranges_of(self.base, sequence));
        if ranges(added.sequence()).iter().map(ExactSizeIterator::len).sum::<usize>() == self.len() {
            return false;
        }
        let mut typed = added.sequence().clone();
        let positions =
            added.sequence().order.pieces().flat_map(|piece| (0..piece.len).map(move |at| piece.at(at)));
        for (at, pos) in positions.enumerate() {
            if !is_typed(at) {
                typed.remove(pos);
            }
        }
        for range in ranges(&typed).into_iter().rev() {
            self.remove(range);
        }
        true
    }

    /// Returns the characters that other undos have restored since a change.
    pub(crate) fn restored<T>(&self, removed: &Text, change: &Change<'_, T>) -> Restored {
        self.with_changes(|changes| {
            changes.draft.restored(self.base, removed.sequence(), &|dot| change.knows(dot))
        })
    }

    /// Removes the characters that the change inserted, and reinserts the removed ones at their old positions.
    pub(super) fn undo(&self, change: &Change<'_, Text>) {
        if let Some(added) = change.added().filter(|added| !added.is_empty()) {
            if change.keeps(added.sequence().global_dot(added.sequence().order.at(0))) {
                return;
            }
            let ranges = self.with_changes(|changes| changes.draft.ranges_of(self.base, added.sequence()));
            // Remove from the back, so that the remaining indices stay valid.
            for range in ranges.into_iter().rev() {
                self.remove(range);
            }
        }
        let Some(removed) = change.removed().filter(|removed| !removed.is_empty()) else { return };
        let old = removed.sequence();
        let waiting = change.restorable().map_or(&EMPTY, Text::sequence);
        let restored = self.restored(removed, change);
        for span in
            self.with_changes(|changes| changes.draft.removed_spans(self.base, old, waiting, &restored))
        {
            let Inserted { seq, is_back } = self.with_changes(|changes| {
                let text = removed.slice(span.range.clone());
                changes.drop_copy();
                changes.add(&text, |draft, _, _| draft.insert_copy(self.base, self.tx, &span))
            });
            let mut done = 0;
            for piece in old.order.pieces_in(span.range.start, span.range.end) {
                let len = u64::from(piece.len);
                let offset = if is_back { span.range.len() as u64 - done - len } else { done };
                change.remap_run(DotMapping {
                    old: Dot::new(old.global_dot(piece.at(0)).replica, piece.seqs().0),
                    new: Dot::new(self.tx.replica(), seq + offset),
                    len,
                    is_reversed: is_back != (piece.key < 0),
                });
                done += len;
            }
        }
    }
}
