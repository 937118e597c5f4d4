//! Edits of a text.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::{OnceCell, RefCell};
use core::fmt;
use core::ops::RangeBounds;

use super::{Anchor, IndexHint, Side, TextEntry, append, bounds, check_index};
use crate::few::Few;
use crate::sequence::{Draft, Inserted, Part, PlainText, Sequence};
use crate::view::{Characters, Tx};

/// A scan of the draft spends about as much time on one change as a copy of the text spends on this many characters.
const CHARACTERS_PER_CHANGE: usize = 64;

/// The changes of an edit of a [`Text`](super::Text) so far.
#[derive(Default)]
pub struct TextScratch {
    changes: RefCell<Changes>,
    /// The characters of a plain string that the edit has converted. They replace the stored text as the base.
    converted: OnceCell<Box<Sequence>>,
}

#[derive(Default)]
pub(super) struct Changes {
    pub(super) draft: Draft,
    /// The new characters, indexed by their creation number in the draft.
    characters: Few<char>,
    /// Whether one of them takes two units in UTF-16.
    has_wide: bool,
    /// The number of insertions and removals.
    count: usize,
    conversions: Conversions,
}

/// How the edit converts between indices and UTF-16 units.
enum Conversions {
    /// Each one scans the draft. Their `work` so far is in characters.
    Scan { work: usize },
    /// The scans have cost as much as a copy of the text, so a loop of changes and conversions continues with this copy.
    Copy(Box<PlainText>),
}

impl Default for Conversions {
    fn default() -> Self {
        Self::Scan { work: 0 }
    }
}

impl Changes {
    /// Returns to scans, before a change whose index is unknown.
    pub(super) fn drop_copy(&mut self) {
        self.conversions = Conversions::default();
    }

    /// Adds new characters. `insert` gets all characters of the edit and the index of the first new one, and chooses
    /// their positions.
    pub(super) fn add(
        &mut self,
        text: &str,
        insert: impl FnOnce(&mut Draft, &[char], usize) -> Inserted,
    ) -> Inserted {
        let old = self.characters.len();
        self.characters.reserve(text.len());
        if text.len() > 4 {
            self.characters.vec_mut().extend(text.chars());
        } else {
            self.characters.extend(text.chars());
        }
        self.has_wide |= !text.is_ascii() && text.bytes().any(|byte| byte >= 0xf0);
        let inserted = insert(&mut self.draft, &self.characters, old);
        if inserted.is_back {
            self.characters[old..].reverse();
        }
        inserted
    }
}

impl TextScratch {
    /// Calls `out` with the new entries: one for each run of characters, or else one for each character.
    pub(super) fn drain(&mut self, in_runs: bool, mut out: impl FnMut(u64, TextEntry)) {
        let Changes { draft, characters, .. } = self.changes.get_mut();
        let index_hint = draft.splice_index().map_or(IndexHint::UNKNOWN, IndexHint::new);
        draft.drain(|seq, path, is_back, numbers| {
            let characters = match &characters[numbers] {
                [one] => Characters::one(*one),
                run if in_runs => Characters::new(run.iter().collect(), run.len() as u64),
                run => {
                    for (seq, one) in (seq..).zip(run) {
                        out(
                            seq,
                            TextEntry {
                                path: path.clone(),
                                characters: Characters::one(*one),
                                is_back,
                                index_hint,
                            },
                        );
                    }
                    return;
                }
            };
            out(seq, TextEntry { path, characters, is_back, index_hint });
        });
    }
}

impl fmt::Debug for TextScratch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TextScratch").finish_non_exhaustive()
    }
}

/// Changes a [`Text`](super::Text) within one update. It reads the text with the changes so far.
///
/// An edit takes time logarithmic in the length of the text and in the number of earlier changes.
pub struct TextEditor<'a> {
    pub(super) base: &'a Sequence,
    scratch: &'a TextScratch,
    pub(super) tx: &'a Tx<'a>,
}

impl<'a> TextEditor<'a> {
    pub(super) fn new(base: &'a Sequence, scratch: &'a TextScratch, tx: &'a Tx<'a>) -> Self {
        Self { base: scratch.converted.get().map_or(base, |converted| converted), scratch, tx }
    }

    /// Makes all later editors of this text start from the characters of `run`, as if the document had only those.
    /// Their dots begin with `first`, and belong to the replica `id`.
    #[cfg(feature = "derive")]
    pub(crate) fn start_from(self, run: &TextEntry, first: crate::view::LocalDot, id: crate::dot::ReplicaId) {
        let writer = crate::sequence::Writer { index: first.replica(), id };
        let mut sequence = Box::new(Sequence::EMPTY);
        sequence.insert_text(writer, (&run.path, run.is_back, 0), first, &run.characters.text());
        self.scratch.changes.take();
        let is_first = self.scratch.converted.set(sequence).is_ok();
        debug_assert!(is_first, "a conversion supersedes its string, so an edit converts it once");
    }

    /// Inserts text before the character with this index.
    ///
    /// # Panics
    /// If the index exceeds the length.
    #[track_caller]
    #[doc(alias("insert_str"))]
    pub fn insert(&self, at: usize, text: &str) {
        check_index(at, self.len());
        self.insert_in_bounds(at, text);
    }

    fn insert_in_bounds(&self, at: usize, text: &str) {
        if !text.is_empty() {
            self.edit_range(at, at, |changes| {
                _ = changes.add(text, |draft, characters, from| {
                    draft.insert(self.base, self.tx, (at, characters.len() - from), characters)
                });
                if let Conversions::Copy(copy) = &mut changes.conversions {
                    copy.insert(at, text);
                }
            });
        }
    }

    /// Appends text at the end.
    pub fn push_str(&self, text: &str) {
        self.insert(self.len(), text);
    }

    /// Appends a character at the end.
    pub fn push(&self, character: char) {
        self.push_str(character.encode_utf8(&mut [0; 4]));
    }

    /// Removes all characters. Text that another replica inserts concurrently stays.
    pub fn clear(&self) {
        self.remove(..);
    }

    /// Removes a range of characters. Text that another replica inserts there concurrently stays.
    ///
    /// # Panics
    /// If the range exceeds the text.
    #[track_caller]
    #[doc(alias("pop", "drain", "truncate", "delete"))]
    pub fn remove(&self, range: impl RangeBounds<usize>) {
        self.remove_in_bounds(bounds(range, self.len()));
    }

    fn remove_in_bounds(&self, (from, to): (usize, usize)) {
        if from < to {
            self.edit_range(from, to, |changes| {
                changes.draft.remove(self.base, from, to, |first, last| self.tx.supersede_run(first, last));
                if let Conversions::Copy(copy) = &mut changes.conversions {
                    copy.remove(from, to);
                }
            });
        }
    }

    /// Replaces a range of characters by a text.
    ///
    /// # Panics
    /// If the range exceeds the text.
    #[track_caller]
    #[doc(alias("splice", "replace_range"))]
    pub fn replace(&self, range: impl RangeBounds<usize>, text: &str) {
        let (from, to) = bounds(range, self.len());
        self.remove_in_bounds((from, to));
        self.insert_in_bounds(from, text);
    }

    /// Returns the number of characters.
    #[must_use]
    pub fn len(&self) -> usize {
        let known = self.scratch.changes.borrow().draft.known_len(self.base, self.tx);
        known.unwrap_or_else(|| self.with_changes(|changes| changes.draft.len()))
    }

    /// Returns whether the text is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns a part of the text.
    ///
    /// # Panics
    /// If the range exceeds the text.
    #[must_use]
    #[track_caller]
    pub fn slice(&self, range: impl RangeBounds<usize>) -> String {
        let (from, to) = bounds(range, self.len());
        let mut text = String::new();
        self.with_changes(|Changes { draft, characters, .. }| {
            for part in draft.parts(from, to) {
                match part {
                    Part::Base { from, to } => append(self.base, from, to, &mut text),
                    Part::New { number, len, is_back: false } => {
                        text.extend(&characters[number..number + len])
                    }
                    Part::New { number, len, is_back: true } => {
                        text.extend(characters[number + 1 - len..=number].iter().rev());
                    }
                }
            }
        });
        text
    }

    /// Returns the characters in their order, as [`chars_at`](Self::chars_at) does.
    pub fn chars(&self) -> impl Iterator<Item = char> + '_ {
        self.chars_at(0)
    }

    /// Returns the characters from an index on. It reads a few at a time, so later characters include changes
    /// made in the meantime.
    ///
    /// # Panics
    /// If the index exceeds the length.
    #[track_caller]
    pub fn chars_at(&self, at: usize) -> impl Iterator<Item = char> + '_ {
        const STEP: usize = 256;
        check_index(at, self.len());
        let parts = (at..).step_by(STEP).map_while(move |from| {
            let len = self.len();
            if from >= len {
                return None;
            }
            Some(self.slice(from..len.min(from + STEP)).chars().collect::<Vec<_>>())
        });
        parts.flatten()
    }

    /// Returns the length in UTF-16 units, as browsers count it.
    #[must_use]
    pub fn len_utf16(&self) -> usize {
        self.char_to_utf16(self.len())
    }

    /// Returns the number of UTF-16 units before an index.
    ///
    /// # Panics
    /// If the index exceeds the length.
    #[must_use]
    #[track_caller]
    pub fn char_to_utf16(&self, at: usize) -> usize {
        check_index(at, self.len());
        if !self.has_wide() {
            return at;
        }
        self.prepare_conversion();
        self.with_changes(|changes| {
            if let Conversions::Copy(copy) = &changes.conversions {
                return copy.char_to_utf16(at);
            }
            let parts = changes.draft.parts(0, at);
            let wide: usize = parts.map(|part| self.wide_in(&changes.characters, part, part.len())).sum();
            at + wide
        })
    }

    /// Returns the index after this many UTF-16 units. Returns `None` beyond the end of the text, and between
    /// the two units of one character.
    #[must_use]
    pub fn utf16_to_char(&self, units: usize) -> Option<usize> {
        if !self.has_wide() {
            return (units <= self.len()).then_some(units);
        }
        self.prepare_conversion();
        self.with_changes(|Changes { draft, characters, conversions, .. }| {
            if let Conversions::Copy(copy) = conversions {
                return copy.utf16_to_char(units);
            }
            let mut index = 0;
            let mut remaining = units;
            for part in draft.parts(0, draft.len()) {
                let size = |len| len + self.wide_in(characters, part, len);
                // Find the largest number of characters of this part that fit into the remaining units.
                let mut low = 0;
                let mut high = part.len();
                while low < high {
                    let middle = high - (high - low) / 2;
                    if size(middle) <= remaining { low = middle } else { high = middle - 1 }
                }
                index += low;
                remaining -= size(low);
                if low < part.len() {
                    break;
                }
            }
            (remaining == 0).then_some(index)
        })
    }

    /// Counts the work of the next scan, and copies the text once that is cheaper.
    fn prepare_conversion(&self) {
        let is_copy_due = self.with_changes(|Changes { draft, characters, count, conversions, .. }| {
            let Conversions::Scan { work } = conversions else { return false };
            *work += *count * CHARACTERS_PER_CHANGE + characters.len();
            *work > draft.len()
        });
        if is_copy_due {
            let mut copy = Box::<PlainText>::default();
            copy.insert(0, &self.slice(..));
            self.scratch.changes.borrow_mut().conversions = Conversions::Copy(copy);
        }
    }

    fn has_wide(&self) -> bool {
        self.base.order.wide() > 0 || self.scratch.changes.borrow().has_wide
    }

    /// Returns how many of the first `count` characters of a part take two units in UTF-16.
    fn wide_in(&self, characters: &[char], part: Part, count: usize) -> usize {
        let first = match part {
            Part::Base { from, .. } => {
                let wide = |at| self.base.order.utf16_before(at) - at;
                return wide(from + count) - wide(from);
            }
            Part::New { number, is_back: true, .. } => number + 1 - count,
            Part::New { number, .. } => number,
        };
        characters[first..first + count].iter().filter(|character| character.len_utf16() == 2).count()
    }

    /// Returns a stable position for a caret or the end of a selection. See [`Text::anchor`](super::Text::anchor).
    ///
    /// # Panics
    /// If the index exceeds the length.
    #[must_use]
    #[track_caller]
    pub fn anchor(&self, at: usize, side: Side) -> Anchor {
        let len = self.len();
        check_index(at, len);
        self.with_changes(|Changes { draft, .. }| {
            let pos = side.index(at, len).map(|index| draft.at(self.base, index));
            Anchor::new(draft.nodes(self.base), pos, side)
        })
    }

    /// Returns the index of an anchor, with the changes so far.
    #[must_use]
    pub fn index_of(&self, anchor: &Anchor) -> usize {
        self.with_changes(|Changes { draft, .. }| {
            anchor.resolve(draft.len(), |element| draft.find_anchor(self.base, element))
        })
    }

    /// Opens the draft if necessary, and calls `read` with the pending changes.
    pub(super) fn with_changes<R>(&self, read: impl FnOnce(&mut Changes) -> R) -> R {
        let mut changes = self.scratch.changes.borrow_mut();
        self.open(&mut changes);
        read(&mut changes)
    }

    /// Calls `change` to edit this range of characters. The draft is opened only if a single splice is not enough.
    fn edit_range(&self, from: usize, to: usize, change: impl FnOnce(&mut Changes)) {
        let mut changes = self.scratch.changes.borrow_mut();
        if !changes.draft.can_splice(self.base, self.tx, from, to) {
            self.open(&mut changes);
        }
        changes.count += 1;
        change(&mut changes);
    }

    fn open(&self, changes: &mut Changes) {
        changes.draft.open(self.base, self.tx, |pos| !self.tx.is_superseded(self.base.dot(pos)));
    }
}

/// Appends to the text, as in `write!(text, "{count} items")`. It never fails.
impl fmt::Write for TextEditor<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.push_str(text);
        Ok(())
    }
}

impl fmt::Display for TextEditor<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.slice(..))
    }
}

impl fmt::Debug for TextEditor<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TextEditor").field(&self.slice(..)).finish()
    }
}
