//! Remembers the entries that have survived their encoding, so that a later save need not read them back again.

use alloc::boxed::Box;
use std::sync::{Mutex, PoisonError};

use once_cell::race::OnceBox;

use crate::clock::CausalContext;

/// The entry under a dot never changes (I2), so its check holds forever. A document that is never saved pays one word.
#[derive(Default)]
pub(crate) struct CheckedDots(OnceBox<Mutex<CausalContext>>);

impl CheckedDots {
    pub(crate) fn get(&self) -> CausalContext {
        let dots = self.0.get().map(|dots| dots.lock().unwrap_or_else(PoisonError::into_inner).clone());
        dots.unwrap_or_default()
    }

    /// Records the context of a document whose live entries have all come back from their binary form.
    pub(crate) fn set(&self, dots: CausalContext) {
        *self.0.get_or_init(Box::default).lock().unwrap_or_else(PoisonError::into_inner) = dots;
    }
}
