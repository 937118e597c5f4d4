//! Writes documents with texts.

use alloc::vec::Vec;
use core::{fmt, mem};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{FIELD, KEY};
use crate::clock::CausalContext;
use crate::codec::grouped::Groups;
use crate::codec::head::{TEXTS, encode_head};
use crate::codec::pieces::{self, Writers};
use crate::codec::{EncodeError, Wire, Writer};
use crate::doc::Doc;
use crate::sequence::Sequence;

/// Collects the texts of a document: see [`Wire::texts`].
#[derive(Default)]
pub struct Texts<'a> {
    /// How many steps lead from the root to the current value, and their bytes.
    steps: u8,
    path: Vec<u8>,
    /// Each text with its path.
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
        self.within(&step.into_bytes(), inner)
    }

    /// Collects the texts under a key of a map.
    ///
    /// # Errors
    /// If the key cannot be serialised, and as `inner`.
    pub fn key<K: Serialize + DeserializeOwned + 'static>(
        &mut self,
        key: &K,
        inner: impl FnOnce(&mut Self) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        let mut bytes = Writer::checked();
        bytes.checked_value(key)?;
        let mut step = Writer::with_capacity(bytes.len() + 2);
        step.number(bytes.len() as u64 * 2 + KEY);
        step.raw(bytes.bytes());
        self.within(&step.into_bytes(), inner)
    }

    fn within(
        &mut self,
        step: &[u8],
        inner: impl FnOnce(&mut Self) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        let before = self.path.len();
        self.path.extend_from_slice(step);
        self.steps += 1;
        let result = inner(self);
        self.steps -= 1;
        self.path.truncate(before);
        result
    }

    /// Adds the text at the current path.
    pub(crate) fn add(&mut self, text: &'a Sequence) {
        let mut path = Vec::with_capacity(self.path.len() + 1);
        path.push(self.steps);
        path.extend_from_slice(&self.path);
        self.found.push((path, text));
    }
}

impl<T: Wire> Doc<T> {
    /// Encodes a document in version 4, or returns `None` if no text in it has characters. The document must not
    /// have unreadable entries.
    pub(in crate::codec) fn encode_texts(&self) -> Result<Option<Vec<u8>>, EncodeError> {
        let mut texts = Texts::default();
        self.texts(&mut texts)?;
        let mut texts = mem::take(&mut texts.found);
        if texts.is_empty() {
            return Ok(None);
        }
        texts.sort_unstable_by(|(one, _), (two, _)| one.cmp(two));
        let context = self.context();
        let mut others = CausalContext::default();
        self.try_for_each_slot(|at, dot, slot| {
            if !T::is_character(slot) {
                others.insert(at.ids().dot(dot));
            }
            Ok::<_, EncodeError>(())
        })?;
        let mut out = encode_head(TEXTS, &others, &context.difference(&others), self.live_len() / 8);
        let mut writers = Writers::new(context.iter().map(|(id, _)| id).collect());
        out.number(texts.len() as u64);
        for (path, text) in texts {
            out.raw(&path);
            pieces::encode(text, &mut writers, &mut out);
        }
        Groups::of(self).unwrap_or_else(|| Groups::none(others.len() as usize)).encode(self, &mut out)?;
        Ok(Some(out.into_bytes()))
    }
}
