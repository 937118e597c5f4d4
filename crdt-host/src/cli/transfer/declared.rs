//! Adapts imported records to `--kinds`, and finds declarations that have no effect.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::value::RawValue;

use super::record::{Kinds, select};

pub(super) struct DeclaredKinds {
    pub(super) kinds: Kinds,
    /// The pointers that have not matched any record yet.
    pub(super) unused: BTreeSet<String>,
}

impl DeclaredKinds {
    pub(super) fn new(kinds: Kinds) -> Self {
        Self { unused: kinds.keys().cloned().collect(), kinds }
    }

    /// Rewrites `5.0` as `5` in counters and bounded counters. MongoDB and pandas often store integers as doubles.
    pub(super) fn normalize(&mut self, value: Box<RawValue>) -> Box<RawValue> {
        let mut fractions = Vec::new();
        for (pointer, kind) in &self.kinds {
            let selected = select(&value, pointer);
            if !selected.is_empty() {
                self.unused.remove(pointer);
            }
            if kind == "stock" || kind == "counter" {
                fractions.extend(selected.into_iter().filter_map(|(_, place)| zero_fraction(place)));
            }
        }
        if fractions.is_empty() {
            return value;
        }
        // Each fraction is a slice of the value. Spaces keep the other offsets valid.
        let mut json = value.get().to_owned();
        for fraction in fractions {
            let start = fraction.as_ptr().addr() - value.get().as_ptr().addr();
            json.replace_range(start..start + fraction.len(), &" ".repeat(fraction.len()));
        }
        RawValue::from_string(json).expect("a number without its fraction is JSON")
    }
}

/// Returns the first path in a document that lacks its declared kind. Additional kinds are ignored, because rules can
/// add them.
pub(super) fn find_missing_kind<'a>(
    declared: &'a Kinds,
    value: &RawValue,
    present: &Kinds,
) -> Option<(String, &'a serde_json::Value)> {
    let mut wanted = BTreeMap::<_, Vec<_>>::new();
    for (pointer, kind) in declared {
        for (path, node) in select(value, pointer) {
            let has_effect = match node.get().bytes().next() {
                Some(b'"') => kind == "text",
                Some(b'{' | b'[') => kind == "whole",
                Some(b'-' | b'0'..=b'9') => kind == "stock" || kind == "counter",
                _ => false,
            };
            let is_in_whole = path.match_indices('/').any(|(end, _)| present.contains_key(&path[..end]));
            if has_effect && !is_in_whole {
                wanted.entry(path).or_default().push(kind);
            }
        }
    }
    wanted.retain(|at, kinds| !present.get(at).is_some_and(|kind| kinds.contains(&kind)));
    wanted.pop_first().map(|(at, kinds)| (at, kinds[0]))
}

/// Returns the all-zero fraction of a number, such as the `.00` of `5.00`.
fn zero_fraction(value: &RawValue) -> Option<&str> {
    let whole = value.get().trim_end_matches('0').strip_suffix('.')?;
    Some(&value.get()[whole.len()..])
}
