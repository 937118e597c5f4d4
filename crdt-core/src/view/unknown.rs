//! Entries of fields that this build does not know.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::{Ids, LocalDot, Tx};
use crate::growth::push_tight;

/// An entry of a field from a newer build: its tag and its original bytes.
///
/// It is merged, forwarded and included in fingerprints like any other entry, so an old build loses no data of a new
/// one. The entry becomes visible as soon as a build knows the field.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Opaque {
    /// The tag of the field.
    pub tag: u32,
    /// The rest of the entry, undecoded.
    pub bytes: Box<[u8]>,
}

impl Opaque {
    /// Returns the tombstone of a removed record.
    pub(crate) fn tombstone() -> Self {
        Self { tag: TOMBSTONE_TAG, bytes: Box::default() }
    }

    /// Returns whether this entry is the tombstone of a removed record.
    pub(crate) fn is_tombstone(&self) -> bool {
        self.tag == TOMBSTONE_TAG && self.bytes.is_empty()
    }
}

/// The opaque entries, stored outside the view and keyed by the holder number of their struct.
///
/// A struct has no field for them, so its parent stores them. The document does so for the root. A map does so for its
/// values, each under the slot number of its key, so that removing the key removes them too.
#[derive(Clone, Default, Debug)]
pub(crate) struct UnknownFields(BTreeMap<(u32, LocalDot), Block>);

/// The tag of the field with the receipts of client replicas. Its entries are always stored whole.
pub(crate) const LEDGER_TAG: u32 = 267_218_517;
/// The tag of a removed record's tombstone. No struct has this field, and receipts are never empty.
const TOMBSTONE_TAG: u32 = LEDGER_TAG;
/// The tag that marks an unreadable value. No real field has this tag.
const MARKER_TAG: u32 = 0;
/// The number of trailing bytes that each entry stores itself: the maximum length of a UTF-8 character.
const SUFFIX_LEN: usize = 4;

/// The prefix-compressed entries of one holder within a range of 256 dots.
///
/// Each character of a text repeats its whole path. Entries that differ only in their last bytes therefore share one
/// *model*, a complete entry that serves as their template.
#[derive(Clone, Default, Debug)]
struct Block {
    /// Ascending by dot.
    entries: Vec<Entry>,
    /// The templates, each with its reference count. A template with a count of 0 can be replaced.
    models: Vec<(Opaque, u16)>,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// The low byte of the dot's sequence number, which is its offset in the block.
    low: u8,
    /// The index in `Block::models`.
    model: u8,
    /// Replaces the last bytes of the model.
    tail: [u8; SUFFIX_LEN],
}

impl Entry {
    fn dot(self, base: LocalDot) -> LocalDot {
        LocalDot::new(base.replica(), base.seq() + u64::from(self.low))
    }
}

/// Returns the first dot of the block that contains `dot`, and the offset of `dot` in it.
fn block_of(dot: LocalDot) -> (LocalDot, u8) {
    (LocalDot::new(dot.replica(), dot.seq() & !0xff), dot.seq() as u8)
}

/// Returns whether two entries have the same tag and length, and agree in their first `prefix_len` bytes.
fn has_same_prefix(old: &Opaque, new: &Opaque, prefix_len: usize) -> bool {
    old.tag == new.tag
        && old.bytes.len() == new.bytes.len()
        && old.bytes[..prefix_len] == new.bytes[..prefix_len]
}

impl Block {
    fn find(&self, low: u8) -> Result<usize, usize> {
        self.entries.binary_search_by_key(&low, |entry| entry.low)
    }

    fn insert(&mut self, low: u8, new: Opaque) {
        self.remove(low);
        let prefix_len = new.bytes.len().saturating_sub(SUFFIX_LEN);
        let mut tail = [0; SUFFIX_LEN];
        tail[..new.bytes.len() - prefix_len].copy_from_slice(&new.bytes[prefix_len..]);
        // A run of text needs one model per UTF-8 character length, so only that many recent models are searched.
        let mut recent = (0..self.models.len()).rev().take(SUFFIX_LEN);
        let shared =
            recent.find(|at| new.tag != LEDGER_TAG && has_same_prefix(&self.models[*at].0, &new, prefix_len));
        let model = shared.unwrap_or_else(|| self.add_model(new));
        self.models[model].1 += 1;
        let (Ok(at) | Err(at)) = self.find(low);
        self.entries.insert(at, Entry { low, model: model as u8, tail });
    }

    /// Stores a model with a reference count of 0, and returns its index.
    fn add_model(&mut self, model: Opaque) -> usize {
        // An unused model is replaced, so a block never has more models than dots.
        if self.entries.len() < self.models.len()
            && let Some(free) = self.models.iter().position(|(_, uses)| *uses == 0)
        {
            self.models[free].0 = model;
            return free;
        }
        push_tight(&mut self.models, (model, 0));
        self.models.len() - 1
    }

    fn remove(&mut self, low: u8) {
        let Ok(at) = self.find(low) else { return };
        let (model, uses) = &mut self.models[usize::from(self.entries.remove(at).model)];
        *uses -= 1;
        if *uses == 0 {
            model.bytes = Box::default();
        }
    }

    fn get(&self, low: u8) -> Option<Opaque> {
        let Entry { model, tail, .. } = self.entries[self.find(low).ok()?];
        let mut entry = self.models[usize::from(model)].0.clone();
        let prefix_len = entry.bytes.len().saturating_sub(SUFFIX_LEN);
        for (byte, suffix_byte) in entry.bytes[prefix_len..].iter_mut().zip(tail) {
            *byte = suffix_byte;
        }
        Some(entry)
    }

    fn heap_bytes(&self) -> usize {
        let lists = self.entries.capacity() * size_of::<Entry>()
            + self.models.capacity() * size_of::<(Opaque, u16)>();
        lists + self.models.iter().map(|(model, _)| model.bytes.len()).sum::<usize>()
    }
}

impl UnknownFields {
    /// Returns whether no value has an entry.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether there are entries for the value at `holder`.
    pub(crate) fn has_entries(&self, holder: u32) -> bool {
        !self.is_empty() && self.blocks(holder).next().is_some()
    }

    /// Returns whether opaque entries make the record at `holder` visible, although its known fields are empty. If the
    /// record has a required field, only an unreadable value counts. With `tx`, entries hidden from that edit are
    /// ignored.
    #[inline]
    pub(crate) fn makes_visible(&self, holder: u32, has_required: bool, tx: Option<&Tx<'_>>) -> bool {
        !self.is_empty() && self.has_content(holder, has_required, tx)
    }

    fn has_content(&self, holder: u32, has_required: bool, tx: Option<&Tx<'_>>) -> bool {
        let is_content = |(model, _): &(Opaque, u16)| {
            if has_required { model.tag == MARKER_TAG } else { model.tag != TOMBSTONE_TAG }
        };
        // A block of a text has few models, so they are faster to check than its entries.
        self.blocks(holder).filter(|(_, block)| block.models.iter().any(is_content)).any(
            |(&(_, base), block)| {
                block.entries.iter().any(|entry| {
                    is_content(&block.models[usize::from(entry.model)])
                        && tx.is_none_or(|tx| !tx.is_superseded(entry.dot(base)))
                })
            },
        )
    }

    fn blocks(&self, holder: u32) -> impl Iterator<Item = (&(u32, LocalDot), &Block)> {
        self.0.range((holder, LocalDot::new(0, 0))..=(holder, LocalDot::new(u32::MAX, u64::MAX)))
    }

    /// Returns the heap memory in bytes. It assumes that the nodes of the tree are half full.
    pub(crate) fn heap_bytes(&self) -> usize {
        let nodes = 2 * self.0.len() * size_of::<((u32, LocalDot), Block)>();
        nodes + self.0.values().map(Block::heap_bytes).sum::<usize>()
    }

    /// Returns the dots of the entries for the value at `holder`, except for its tombstones.
    pub(crate) fn dots(&self, holder: u32) -> impl Iterator<Item = LocalDot> + '_ {
        self.models(holder).filter(|(_, model)| !model.is_tombstone()).map(|(dot, _)| dot)
    }

    /// Returns the dots of the tombstones of the record at `holder`.
    pub(crate) fn tombstones(&self, holder: u32) -> impl Iterator<Item = LocalDot> + '_ {
        self.models(holder).filter(|(_, model)| model.is_tombstone()).map(|(dot, _)| dot)
    }

    /// Returns the receipts of client replicas among the entries for the value at `holder`.
    #[cfg(feature = "codec")]
    pub(crate) fn receipts(&self, holder: u32) -> impl Iterator<Item = (LocalDot, &Opaque)> + '_ {
        self.models(holder).filter(|(_, model)| model.tag == LEDGER_TAG)
    }

    /// Returns the dot and the model of each entry for the value at `holder`.
    fn models(&self, holder: u32) -> impl Iterator<Item = (LocalDot, &Opaque)> + '_ {
        self.blocks(holder).flat_map(|(&(_, base), block)| {
            block
                .entries
                .iter()
                .map(move |entry| (entry.dot(base), &block.models[usize::from(entry.model)].0))
        })
    }
}

/// The context of a view during a change: the replica ids, and the store for unknown fields.
#[derive(Debug)]
#[doc(alias = "write context")]
pub struct At<'a> {
    pub(crate) ids: &'a Ids,
    pub(crate) unknown: &'a mut UnknownFields,
    pub(crate) holder: u32,
    /// Whether an enclosing `Json` hides leftovers, so that removed values stay removed.
    #[cfg_attr(not(feature = "derive"), expect(dead_code, reason = "only `Json` reads it"))]
    pub(crate) hides_fragments: bool,
    /// Whether the view has recorded the unreadable entry that is being marked. If so, the view reports no tombstone
    /// that could hide the entry. A custom type leaves this false, unless it forwards `Wire::mark`.
    pub(crate) is_tracked: bool,
}

impl<'a> At<'a> {
    pub(crate) fn new(ids: &'a Ids, unknown: &'a mut UnknownFields, holder: u32) -> Self {
        Self { ids, unknown, holder, hides_fragments: false, is_tracked: false }
    }

    /// Returns the document's replica ids.
    #[must_use]
    pub fn ids(&self) -> &Ids {
        self.ids
    }

    /// Stores an entry of an unknown field.
    pub fn keep(&mut self, dot: LocalDot, entry: Opaque) {
        let (base, low) = block_of(dot);
        self.unknown.0.entry((self.holder, base)).or_default().insert(low, entry);
    }

    /// Adds or removes a marker for an entry that the view cannot hold. The marker counts as an entry of the
    /// holder.
    #[cfg(feature = "codec")]
    pub(crate) fn mark(&mut self, dot: LocalDot, is_present: bool) {
        if is_present {
            self.keep(dot, Opaque { tag: MARKER_TAG, bytes: Box::default() });
        } else {
            self.release(dot);
        }
    }

    /// Works like `mark`, for a view that [tracks](Self::is_tracked) the entry.
    #[cfg(feature = "codec")]
    pub(crate) fn mark_tracked(&mut self, dot: LocalDot, is_present: bool) {
        self.mark(dot, is_present);
        self.is_tracked = true;
    }

    /// Drops an entry of an unknown field.
    pub fn release(&mut self, dot: LocalDot) {
        let (base, low) = block_of(dot);
        let Some(block) = self.unknown.0.get_mut(&(self.holder, base)) else { return };
        block.remove(low);
        if block.entries.is_empty() {
            self.unknown.0.remove(&(self.holder, base));
        }
    }
}

/// The context of a view during a read: the replica ids, and the store for unknown fields.
#[derive(Clone, Copy, Debug)]
#[doc(alias = "read context")]
pub struct Look<'a> {
    pub(crate) ids: &'a Ids,
    pub(crate) unknown: &'a UnknownFields,
    pub(crate) holder: u32,
}

impl Look<'_> {
    /// Returns the document's replica ids.
    #[must_use]
    pub fn ids(&self) -> &Ids {
        self.ids
    }

    /// Returns the entry of an unknown field under `dot`.
    ///
    /// # Panics
    /// If there is no such entry. Then a slot was used after the removal of its entry.
    #[must_use]
    pub fn kept(&self, dot: LocalDot) -> Opaque {
        let (base, low) = block_of(dot);
        self.unknown
            .0
            .get(&(self.holder, base))
            .and_then(|block| block.get(low))
            .expect("a live slot has its entry")
    }
}
