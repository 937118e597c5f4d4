//! Fits the records of an import to `--kinds`, and finds the declarations without an effect.

use std::collections::BTreeSet;

use crdt_core::json::{Value, escape_key};
use serde_json::value::RawValue;

use super::record::{Fields, Kinds};

pub(super) struct Declared {
    pub(super) kinds: Kinds,
    /// The pointers that no record has had so far.
    pub(super) unused: BTreeSet<String>,
}

impl Declared {
    pub(super) fn new(kinds: Kinds) -> Self {
        Self { unused: kinds.keys().cloned().collect(), kinds }
    }

    /// Writes `5.0` as `5` in each stock and counter. MongoDB and pandas often keep integers as doubles.
    pub(super) fn fit(&mut self, value: Box<RawValue>) -> Box<RawValue> {
        let mut fractions = Vec::new();
        for (pointer, kind) in &self.kinds {
            let places = pointer.split('/').skip(1).fold(vec![&*value], |places, step| {
                places.into_iter().flat_map(|place| children(place, step)).collect()
            });
            if !places.is_empty() {
                self.unused.remove(pointer);
            }
            if kind == "stock" || kind == "counter" {
                fractions.extend(places.into_iter().filter_map(zero_fraction));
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

/// Returns the children that one step of a pointer names.
fn children<'a>(value: &'a RawValue, step: &str) -> Vec<&'a RawValue> {
    let fields: Fields<'_> = serde_json::from_str(value.get()).unwrap_or_default();
    let items: Vec<&RawValue> = serde_json::from_str(value.get()).unwrap_or_default();
    let fields = fields.into_iter().filter(|(key, _)| step == "*" || escape_key(key) == step);
    // An import appends all items.
    let items = items.into_iter().enumerate().filter(|(index, item)| {
        step == "*" || step == "-" || index.to_string() == step || is_selected(item, step)
    });
    fields.map(|(_, field)| field).chain(items.map(|(_, item)| item)).collect()
}

/// Returns whether a step such as `id=7` selects this list item.
fn is_selected(item: &RawValue, step: &str) -> bool {
    let is_found = |item| Value::List(vec![item]).pointer(&format!("/{step}")).is_some();
    step.contains('=') && serde_json::from_str(item.get()).is_ok_and(is_found)
}

/// Returns the end of a number such as `5.00`, from its point on.
fn zero_fraction(value: &RawValue) -> Option<&str> {
    let whole = value.get().trim_end_matches('0').strip_suffix('.')?;
    Some(&value.get()[whole.len()..])
}
