//! Encodes a document in version 4: the header, the texts, then all other entries.
//!
//! The parent module has the invariant and an example.

use alloc::vec::Vec;
use core::{fmt, mem};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{FIELD, KEY};
use crate::clock::CausalContext;
use crate::codec::grouped::Groups;
use crate::codec::header::{TEXTS, encode_header};
use crate::codec::pieces::{self, ReplicaTable};
use crate::codec::{EncodeError, Wire, Writer};
use crate::doc::Doc;
use crate::sequence::Sequence;

/// Collects the texts of a document: see [`Wire::texts`].
#[derive(Default)]
pub struct Texts<'a> {
    /// The number of fields and keys from the root to the current value. The format has one byte for it.
    steps: u8,
    /// The encoding of these steps.
    path: Vec<u8>,
    /// Each non-empty text with its encoded path, which begins with the number of steps.
    found: Vec<(Vec<u8>, &'a Sequence)>,
}

impl fmt::Debug for Texts<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Texts").field("found", &self.found.len()).finish_non_exhaustive()
    }
}

impl<'a> Texts<'a> {
    /// Collects the texts within a field of a struct.
    ///
    /// # Errors
    /// As `inner`.
    pub fn field(
        &mut self,
        tag: u32,
        inner: impl FnOnce(&mut Self) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        let mut step = Writer::default();
        step.number(u64::from(tag) * 2 + FIELD);
        self.with_step(&step.into_bytes(), inner)
    }

    /// Collects the texts under a key of a map.
    ///
    /// # Errors
    /// If the key cannot be serialised, and as `inner`.
    pub fn key<K: PartialEq + Serialize + DeserializeOwned + 'static>(
        &mut self,
        key: &K,
        inner: impl FnOnce(&mut Self) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        let mut bytes = Writer::verifying();
        bytes.checked_key(key)?;
        let mut step = Writer::with_capacity(bytes.len() + 2);
        // The length lets a decoder skip the key without knowing its type.
        step.number(bytes.len() as u64 * 2 + KEY);
        step.raw(bytes.bytes());
        self.with_step(&step.into_bytes(), inner)
    }

    /// Calls `inner` with `step` appended to the current path.
    fn with_step(
        &mut self,
        step: &[u8],
        inner: impl FnOnce(&mut Self) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        let parent_len = self.path.len();
        self.path.extend_from_slice(step);
        self.steps += 1;
        let result = inner(self);
        self.steps -= 1;
        self.path.truncate(parent_len);
        result
    }

    /// Adds the text at the current path. It must not be empty, because the decoder rejects an empty text.
    pub(crate) fn add(&mut self, text: &'a Sequence) {
        let mut path = Vec::with_capacity(self.path.len() + 1);
        path.push(self.steps);
        path.extend_from_slice(&self.path);
        self.found.push((path, text));
    }
}

impl<T: Wire> Doc<T> {
    /// Encodes a document in version 4, or returns `None` if no text in it has characters. The document must
    /// not have unreadable or partly read entries: this function encodes only the view, and would lose their
    /// original bytes.
    pub(in crate::codec) fn encode_texts(&self) -> Result<Option<Vec<u8>>, EncodeError> {
        let mut texts = Texts::default();
        self.texts(&mut texts)?;
        let mut texts = mem::take(&mut texts.found);
        if texts.is_empty() {
            return Ok(None);
        }
        // 1. Sort by encoded path, so that the bytes do not depend on the iteration order of a map. The
        // decoder rejects any other order.
        texts.sort_unstable_by(|(one, _), (two, _)| one.cmp(two));
        // 2. Find the live dots that no text contains. `is_character` must agree with `texts`. Otherwise a
        // dot is encoded twice, or is omitted and then decoded as removed.
        let context = self.context();
        let mut entry_dots = CausalContext::default();
        self.try_for_each_slot(|at, dot, slot| {
            if !T::is_character(slot) {
                entry_dots.insert(at.ids().dot(dot));
            }
            Ok::<_, EncodeError>(())
        })?;
        // 3. Write the header. Live characters are listed together with the removed dots, so deletions in a
        // text do not fragment the runs. The last argument is only a capacity hint.
        let mut out =
            encode_header(TEXTS, &entry_dots, &context.difference(&entry_dots), self.live_len() / 8);
        // 4. Write the texts. Pieces refer to replicas by index, so these ids must equal those in the header.
        // All texts share `writers`, because delta encoding continues from one text to the next.
        let mut writers = ReplicaTable::new(context.iter().map(|(id, _)| id).collect());
        out.number(texts.len() as u64);
        for (path, text) in texts {
            out.raw(&path);
            pieces::encode(text, &mut writers, &mut out);
        }
        // 5. Write the other entries. The decoder expects the layout of version 3, even if no two entries
        // share a key.
        Groups::from_doc(self)
            .unwrap_or_else(|| Groups::singletons(entry_dots.len() as usize))
            .encode(self, &mut out)?;
        Ok(Some(out.into_bytes()))
    }
}
