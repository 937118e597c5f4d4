//! Persisted conflict counts, which save reading every document after a restart.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::host::net::document::factory::{DocumentFactory, ValueCheck, make};
use crate::net::document::loaded::Loaded;
use crate::net::document::store::is_volatile;
use crate::net::document::typed::{AnyDocument, Document};
use crate::net::replicated::Replicated;
use crate::net::status::conflicts::count_open;
use crate::proto::names::{Key, key_of};

/// Metadata about one state of a document. Computing it requires the document's type.
#[derive(Clone, Copy)]
pub(crate) struct Summary {
    /// The hash of that state.
    pub(crate) state: u64,
    pub(crate) open_conflicts: usize,
    pub(crate) has_value: bool,
}

/// The result of scanning an evicted document.
#[derive(Clone, Copy)]
pub(crate) struct ScanResult {
    pub(crate) open_conflicts: usize,
    pub(crate) has_value: bool,
    /// Whether the document contains an incomplete state transfer. It then gets no summary, so each restart detects it
    /// again.
    pub(crate) is_partial: bool,
}

/// Computes, encodes and decodes the summaries for one document type.
pub(crate) struct Summaries {
    pub(crate) make: DocumentFactory,
    /// A hash of the type and the library version. Summaries with a different hash are ignored.
    schema_hash: Key,
    count: fn(&dyn AnyDocument) -> Option<usize>,
    /// The encoded summaries that are not yet stored, by document name.
    pub(crate) unsaved: Mutex<BTreeMap<String, Vec<u8>>>,
}

impl Summaries {
    pub(crate) fn of<T: Replicated>() -> Self {
        let schema_hash = key_of(env!("CARGO_PKG_VERSION"), &format!("{:?}", T::shape().to_bytes()));
        Self { make: make::<T>, schema_hash, count: count::<T>, unsaved: Mutex::default() }
    }

    /// Queues the summary of a loaded document, if it has this type and does not change during the count.
    pub(crate) fn record(&self, loaded: &Loaded, typed: &dyn AnyDocument, check: Option<&ValueCheck>) {
        let Some(state) = try_state_hash(loaded) else { return };
        let Some(open) = (self.count)(typed) else { return };
        let mut flags = 0;
        if let Some(check) = check {
            check(typed, &mut |has_value| flags = if has_value { HAS_VALUE } else { HAS_NO_VALUE });
        }
        if try_state_hash(loaded) == Some(state) && !is_volatile(&loaded.name) {
            let row = [&self.schema_hash[..], &state.to_le_bytes(), &(open as u64).to_le_bytes(), &[flags]]
                .concat();
            self.unsaved.lock().insert(loaded.name.clone(), row);
        }
    }

    /// Decodes a row. Returns `None` if it is for another type, or lacks a required `has_value` result.
    pub(crate) fn decode(&self, row: &[u8], checks_values: bool) -> Option<Summary> {
        let (state, rest) = row.strip_prefix(&self.schema_hash[..])?.split_first_chunk()?;
        let (open, flags) = rest.split_first_chunk()?;
        let has_value = match flags {
            [_] if !checks_values => true,
            [HAS_VALUE] => true,
            [HAS_NO_VALUE] => false,
            _ => return None,
        };
        let open_conflicts = u16::try_from(u64::from_le_bytes(*open)).ok()?.into();
        Some(Summary { state: u64::from_le_bytes(*state), open_conflicts, has_value })
    }
}

const HAS_VALUE: u8 = 1;
const HAS_NO_VALUE: u8 = 2;

/// Returns the number of open conflicts, if the document has type `T`. Scans the document, because an import adds
/// conflicts without an event.
fn count<T: Replicated>(document: &dyn AnyDocument) -> Option<usize> {
    let document = (document as &dyn std::any::Any).downcast_ref::<Document<T>>()?;
    Some(count_open(document.loaded.read_lock(&document.engine).doc()))
}

/// Returns the state hash, unless the engine is locked or contains an incomplete state transfer.
fn try_state_hash(loaded: &Loaded) -> Option<u64> {
    loaded.try_read(std::time::Duration::ZERO, |engine| {
        if engine.has_old_fragment() { None } else { Some(engine.state_hash()) }
    })?
}
