//! The text CRDT, for collaborative editing.

mod anchor;
mod changes;
mod editor;
#[cfg(test)]
mod tests;
#[cfg(feature = "derive")]
mod touched;
mod undo;
#[cfg(feature = "codec")]
mod wire;

use alloc::boxed::Box;
use alloc::string::String;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::{Bound, RangeBounds};

pub use anchor::{Anchor, Side};
pub use changes::TextChange;
pub use editor::{TextEditor, TextScratch};

use crate::clock::Stamp;
use crate::sequence::{EMPTY, Path, Piece, Sequence, Writer};
use crate::view::{At, Change, Characters, Crdt, Flaw, LocalDot, Look, Positioned, Reset, Tx, Vetting};

/// A text that every replica can edit at any character.
///
/// | concurrent changes | result |
/// |---|---|
/// | insertions at different indices | both apply |
/// | insertions at one index | both, one after the other: words do not interleave |
/// | an insertion and a removal around it | the new text stays, and the old text is removed |
/// | two removals of one character | the character is removed |
/// | a correction of a word, and text added after it | the correction stays in the word |
///
/// All indices count characters (`char`). A visible symbol can consist of several. Browsers count UTF-16 units:
/// see [`utf16_to_char`](Text::utf16_to_char). Methods panic like those of `String` if an index or the end of a
/// range exceeds the length, or if a range ends before it starts. A panic in an update changes no document.
///
/// ```
/// use crdt_core::{Doc, Replica, Text};
///
/// let (mut ann, mut bob) = (Replica::random(), Replica::random());
/// let (mut here, mut there) = (Doc::<Text>::default(), Doc::<Text>::default());
/// there.merge(here.update(&mut ann, |text| text.push_str("Take the cat")));
///
/// let ours = here.update(&mut ann, |text| text.replace(9..12, "dog"));
/// let theirs = there.update(&mut bob, |text| text.push_str(" and food"));
/// here.merge(theirs);
/// there.merge(ours);
/// assert_eq!(here.to_string(), "Take the dog and food");
/// assert_eq!(there.to_string(), "Take the dog and food");
/// ```
///
/// # Indices of a screen
/// A merge can invalidate an index, so a user interface should keep an [`Anchor`], and convert it within the update. An
/// editor component can keep a copy of the text and apply the [changes](Text::changes_since).
///
/// # Cost
/// An edit takes time logarithmic in the length of the text. A removed character leaves no tombstone, only its dot in
/// the causal context.
///
/// Repeated insertions into the middle of the previous insertion take a few more bytes each time.
///
/// In an [`OrMap`](crate::OrMap), a key with an empty text is absent. To keep the key, use a struct with a flag.
#[doc(alias("string", "sequence", "RGA", "rich text"))]
#[derive(Clone, Default)]
pub struct Text {
    /// `None` until the first insertion, so that an empty text needs no allocation.
    sequence: Option<Box<Sequence>>,
}

impl Text {
    #[cfg(feature = "derive")]
    pub(crate) fn empty() -> &'static Self {
        static NONE: Text = Text { sequence: None };
        &NONE
    }

    pub(crate) fn sequence(&self) -> &Sequence {
        self.sequence.as_deref().unwrap_or(&EMPTY)
    }

    /// Returns the index range that the characters of an entry span. They may have been removed.
    #[cfg(feature = "derive")]
    pub(crate) fn range_of(&self, dot: crate::dot::Dot, entry: &TextEntry) -> core::ops::Range<usize> {
        let piece =
            Piece::from_dots(0, entry.is_back, LocalDot::new(0, dot.seq), entry.characters.len() as u32);
        let find = |key| {
            self.sequence().find(&crate::sequence::Element {
                path: entry.path.clone(),
                replica: dot.replica,
                key,
            })
        };
        let (before_last, exists) = find(piece.end() - 1);
        find(piece.key).0..before_last + usize::from(exists)
    }

    /// Returns the number of characters.
    #[must_use]
    pub fn len(&self) -> usize {
        self.sequence().order.len()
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
        append(self.sequence(), from, to, &mut text);
        text
    }

    /// Returns the characters in their order.
    ///
    /// For the methods of `str`, such as `contains` and `lines`, call `to_string` first.
    #[doc(alias("contains", "lines"))]
    pub fn chars(&self) -> impl Iterator<Item = char> + '_ {
        self.chars_at(0)
    }

    /// Returns the characters from an index on.
    ///
    /// # Panics
    /// If the index exceeds the length.
    #[track_caller]
    pub fn chars_at(&self, at: usize) -> impl Iterator<Item = char> + '_ {
        check_index(at, self.len());
        self.sequence().order.text_from(at).flat_map(str::chars)
    }

    /// Returns the length in UTF-16 units, as browsers count it.
    #[must_use]
    pub fn len_utf16(&self) -> usize {
        self.len() + self.sequence().order.wide()
    }

    /// Returns the number of UTF-16 units before an index.
    ///
    /// # Panics
    /// If the index exceeds the length.
    #[must_use]
    #[track_caller]
    pub fn char_to_utf16(&self, at: usize) -> usize {
        check_index(at, self.len());
        self.sequence().order.utf16_before(at)
    }

    /// Returns the index after this many UTF-16 units. Returns `None` beyond the end of the text, and between
    /// the two units of one character.
    ///
    /// ```
    /// use crdt_core::{Doc, Replica, Text};
    ///
    /// let mut text = Doc::<Text>::default();
    /// let _ = text.update(&mut Replica::random(), |text| text.push_str("a😀b"));
    /// assert_eq!((text.len(), text.len_utf16()), (3, 4));
    /// assert_eq!([1, 2, 3, 4, 5].map(|units| text.utf16_to_char(units)), [Some(1), None, Some(2), Some(3), None]);
    /// ```
    #[must_use]
    pub fn utf16_to_char(&self, units: usize) -> Option<usize> {
        self.sequence().order.chars_in_utf16(units)
    }
}

/// Appends a part of a text to a string.
fn append(sequence: &Sequence, from: usize, to: usize, text: &mut String) {
    sequence.order.read(sequence.order.gap(from), to - from, text);
}

/// Returns the start and the end of a range in `len` elements.
#[track_caller]
fn bounds(range: impl RangeBounds<usize>, len: usize) -> (usize, usize) {
    let from = match range.start_bound() {
        Bound::Included(from) => *from,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(to) => *to,
        Bound::Unbounded => len,
    };
    assert!(from <= to, "range starts at {from} but ends at {to}");
    check_index(to, len);
    (from, to)
}

#[track_caller]
fn check_index(at: usize, len: usize) {
    assert!(at <= len, "index {at} is out of range for a text of {len} characters");
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.sequence().order.text_from(0).try_for_each(|part| f.write_str(part))
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Text").field(&self.slice(..)).finish()
    }
}

/// Texts are equal if they have the same characters, even from different writers.
impl PartialEq for Text {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.chars().eq(other.chars())
    }
}

impl Eq for Text {}

impl PartialEq<str> for Text {
    fn eq(&self, other: &str) -> bool {
        self.chars().eq(other.chars())
    }
}

impl PartialEq<&str> for Text {
    fn eq(&self, other: &&str) -> bool {
        *self == **other
    }
}

impl PartialEq<String> for Text {
    fn eq(&self, other: &String) -> bool {
        *self == **other
    }
}

/// Serializes as a string.
impl serde::Serialize for Text {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The entry of one dot of a [`Text`]: a character and its position.
#[derive(Clone)]
pub struct TextEntry {
    path: Path,
    /// One character, except within deltas, where an entry can stand for a run.
    characters: Characters,
    /// Whether the branch grows backwards, so that the key is the negated sequence number of the dot.
    is_back: bool,
    /// The index at which the writer inserted the character, if it is known here. It saves a search, and is not sent.
    index_hint: IndexHint,
}

/// An index of up to 24 bits. Larger indices are [`IndexHint::UNKNOWN`].
#[derive(Clone, Copy)]
struct IndexHint([u8; 3]);

impl IndexHint {
    const UNKNOWN: Self = Self([u8::MAX; 3]);

    fn new(index: usize) -> Self {
        let [a, b, c, rest @ ..] = index.to_le_bytes();
        if rest.iter().all(|byte| *byte == 0) { Self([a, b, c]) } else { Self::UNKNOWN }
    }

    fn index(self) -> usize {
        let [a, b, c] = self.0;
        u32::from_le_bytes([a, b, c, 0]) as usize
    }
}

impl TextEntry {
    /// Returns the character.
    #[must_use]
    pub const fn character(&self) -> char {
        self.characters.single().expect("only deltas have runs, and they show single characters")
    }
}

impl PartialEq for TextEntry {
    fn eq(&self, other: &Self) -> bool {
        (&self.characters, self.is_back, &self.path) == (&other.characters, other.is_back, &other.path)
    }
}

impl Eq for TextEntry {}

impl Hash for TextEntry {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.characters, self.is_back, &self.path).hash(state);
    }
}

impl fmt::Debug for TextEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.characters.fmt(f)
    }
}

/// The storage location of an entry in a [`Text`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TextSlot {
    /// The branch times two, plus one if the key is negative.
    branch: u32,
}

impl TextSlot {
    fn new(branch: u32, is_back: bool) -> Self {
        Self { branch: branch << 1 | u32::from(is_back) }
    }

    fn is_back(self) -> bool {
        self.branch & 1 == 1
    }

    /// Returns the piece of `count` consecutive dots, starting at `first`.
    fn piece(self, first: LocalDot, count: u64) -> Piece {
        // The cast is lossless, because a text has fewer than 2^32 characters.
        Piece::from_dots(self.branch >> 1, self.is_back(), first, count as u32)
    }
}

impl Text {
    /// Inserts characters with consecutive dots. `text` has them in that order.
    fn insert_run(&mut self, at: &At<'_>, first: LocalDot, entry: &TextEntry, text: &str) -> TextSlot {
        let reversed: String;
        let text = if entry.is_back && text.len() > 1 {
            reversed = text.chars().rev().collect();
            &reversed
        } else {
            text
        };
        let sequence = self.sequence.get_or_insert_with(|| Box::new(Sequence::EMPTY));
        let writer = Writer { index: first.replica(), id: at.ids().id(first.replica()) };
        let position = (&entry.path, entry.is_back, entry.index_hint.index());
        TextSlot::new(sequence.insert_text(writer, position, first, text), entry.is_back)
    }

    /// Returns the entry of `count` characters with consecutive dots.
    fn read_entry(&self, first: LocalDot, count: u64, slot: TextSlot) -> TextEntry {
        let path = self.sequence().nodes().path(slot.branch >> 1);
        let is_back = slot.is_back();
        let mut text = String::with_capacity(count as usize);
        self.sequence().read_run(slot.piece(first, count), &mut text);
        if is_back {
            text = text.chars().rev().collect();
        }
        TextEntry { path, characters: Characters::new(text, count), is_back, index_hint: IndexHint::UNKNOWN }
    }
}

impl Crdt for Text {
    type Entry = TextEntry;
    type Slot = TextSlot;
    type Scratch = TextScratch;
    type Editor<'a> = TextEditor<'a>;

    const HAS_STAMPS: bool = false;
    const HAS_RUNS: bool = true;

    fn take_in(&mut self, at: &mut At<'_>, dot: LocalDot, entry: TextEntry) -> TextSlot {
        self.take_in_copy(at, dot, &entry)
    }

    fn take_in_copy(&mut self, at: &mut At<'_>, dot: LocalDot, entry: &TextEntry) -> TextSlot {
        self.insert_run(at, dot, entry, entry.characters.as_str(&mut [0; 4]))
    }

    fn take_out(&mut self, _at: &mut At<'_>, dot: LocalDot, slot: TextSlot) {
        if let Some(sequence) = &mut self.sequence {
            sequence.remove(slot.piece(dot, 1).at(0));
        }
    }

    fn entry_at(&self, _at: Look<'_>, dot: LocalDot, slot: TextSlot) -> TextEntry {
        self.read_entry(dot, 1, slot)
    }

    fn is_same_slot(one: TextSlot, other: TextSlot) -> bool {
        one == other
    }

    #[inline]
    fn joins(one: &TextEntry, next: &TextEntry) -> bool {
        let are_single = one.characters.len() == 1 && next.characters.len() == 1;
        are_single && one.is_back == next.is_back && one.path == next.path
    }

    fn take_in_run(
        &mut self,
        at: &mut At<'_>,
        first: LocalDot,
        run: &mut dyn Iterator<Item = &TextEntry>,
    ) -> TextSlot {
        let mut run = run.peekable();
        let entry = *run.peek().expect("a run has an entry");
        let text: String = run.map(TextEntry::character).collect();
        self.insert_run(at, first, entry, &text)
    }

    fn take_out_run(&mut self, _at: &mut At<'_>, first: LocalDot, count: u64, slot: TextSlot) {
        if let Some(sequence) = &mut self.sequence {
            sequence.remove_run(slot.piece(first, count));
        }
    }

    fn run_at(
        &self,
        _at: Look<'_>,
        first: LocalDot,
        count: u64,
        slot: TextSlot,
        each: &mut dyn FnMut(TextEntry),
    ) {
        let run = self.read_entry(first, count, slot);
        for character in run.characters.as_str(&mut [0; 4]).chars() {
            each(TextEntry { path: run.path.clone(), characters: Characters::one(character), ..run });
        }
    }

    fn run_entry(&self, _at: Look<'_>, first: LocalDot, count: u64, slot: TextSlot) -> Option<TextEntry> {
        Some(self.read_entry(first, count, slot))
    }

    #[inline]
    fn positioned(entry: &TextEntry) -> Option<Positioned<'_>> {
        Some(Positioned {
            characters: Some(&entry.characters),
            shows: true,
            depth: entry.path.depth(),
            is_copy: entry.path.is_copy(),
        })
    }

    fn characters_mut(entry: &mut TextEntry) -> Option<&mut Characters> {
        Some(&mut entry.characters)
    }

    fn siblings(&self, dot: LocalDot, _slot: TextSlot, each: &mut dyn FnMut(LocalDot)) {
        each(dot);
    }

    fn is_bottom(&self) -> bool {
        self.is_empty()
    }

    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn stamp(_entry: &TextEntry) -> Option<Stamp> {
        None
    }

    fn edit<'a>(base: Option<&'a Self>, scratch: &'a TextScratch, tx: &'a Tx<'a>) -> TextEditor<'a> {
        TextEditor::new(base.map_or(&EMPTY, Self::sequence), scratch, tx)
    }

    fn discard(editor: &Self::Editor<'_>) {
        <Self as Reset>::reset(editor);
    }

    fn reads_empty(editor: &TextEditor<'_>) -> bool {
        editor.is_empty()
    }

    fn heap_bytes(&self) -> usize {
        self.sequence.as_ref().map_or(0, |sequence| size_of::<Sequence>() + sequence.heap_bytes())
    }

    fn drain(scratch: &mut TextScratch, out: impl FnMut(u64, TextEntry)) {
        scratch.drain(false, out);
    }

    fn drain_as(scratch: &mut TextScratch, in_runs: bool, out: impl FnMut(u64, TextEntry)) {
        scratch.drain(in_runs, out);
    }

    fn take_back(editor: &TextEditor<'_>, change: &Change<'_, Self>) {
        editor.undo(change);
    }

    fn vet(
        view: Option<&Self>,
        entry: &TextEntry,
        _: crate::dot::Dot,
        vetting: Vetting<'_>,
    ) -> Result<(), Flaw> {
        vetting.check_depth(entry.path.depth(), view.map_or(0, |text| text.sequence().branches.deepest()))
    }
}

impl Reset for Text {
    fn reset(editor: &TextEditor<'_>) {
        editor.remove(..);
    }
}
