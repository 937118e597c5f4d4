//! The items of a `List` that the rows of a form stand for. A row can lack fields of its item.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::items::{self, Item, Source};
use super::layout::{Fields, Layout};
use crate::json::Value;
use crate::sort;

pub(super) const NEEDS_ID: &str = "cannot tell which item a changed or removed row was, and the item has fields that the rows lack; \
    give the items and the rows a field `id`";

struct Form<'a> {
    layout: &'a Layout,
    items: Vec<Value>,
    rows: Vec<Value>,
    /// The fields that each row lacks.
    missing: Vec<Fields>,
}

/// Returns the item of each row, and whether that is a guess that could erase fields that the rows lack.
pub(super) fn sources(layout: &Layout, mut items: Vec<Value>, rows: &[Value]) -> (Vec<Option<Source>>, bool) {
    for item in &mut items {
        layout.normalize(item);
    }
    let mut rows = rows.to_vec();
    let missing: Vec<Fields> = rows.iter_mut().map(|row| layout.normalize(row)).collect();
    if missing.iter().all(Fields::is_empty) {
        return (items::sources(&compared(&items), &compared(&rows)), false);
    }
    // A field that only some structs in a row have is not compared.
    let rows = rows.iter().zip(&missing).map(|(row, missing)| layout.without(row, missing).0).collect();
    let form = Form { layout, items, rows, missing };
    let shown = form.shown_items();
    let sources = items::sources(&compared(&shown), &compared(&form.rows));
    let is_ambiguous = form.is_ambiguous(&shown, &sources);
    (sources, is_ambiguous)
}

impl Form<'_> {
    /// Returns each item with the fields of a row that equals it, or else with those of most rows.
    fn shown_items(&self) -> Vec<Value> {
        let show = |item, missing| self.layout.without(item, missing).0;
        let is_unchanged = |at: usize| show(&self.items[at], &self.missing[at]) == self.rows[at];
        if self.items.len() == self.rows.len() && (0..self.rows.len()).all(is_unchanged) {
            return self.rows.clone();
        }
        let mut counts: BTreeMap<&Fields, usize> = BTreeMap::new();
        for missing in &self.missing {
            *counts.entry(missing).or_default() += 1;
        }
        let mut variants: Vec<&Fields> = counts.keys().copied().collect();
        sort::by_key(&mut variants, |missing| missing.len());
        let usual =
            variants.iter().copied().max_by_key(|missing| counts[missing]).expect("the form has a row");
        let rows: BTreeSet<u64> = self.rows.iter().map(Value::stable_hash).collect();
        let has_ids = self.rows.iter().any(has_id);
        let shown = self.items.iter().map(|item| {
            if has_ids && has_id(item) {
                return item.clone();
            }
            let mut shown = variants.iter().map(|missing| show(item, missing));
            shown.find(|shown| rows.contains(&shown.stable_hash())).unwrap_or_else(|| show(item, usual))
        });
        shown.collect()
    }

    /// Returns whether an item would go although a row may stand for it: a new row in its place, or that of an equal neighbour.
    fn is_ambiguous(&self, shown: &[Value], sources: &[Option<Source>]) -> bool {
        let kept: BTreeSet<usize> = sources.iter().flatten().map(|source| source.at).collect();
        // Rows have no certain place after a move. Rows of numbers and flags often equal another item by chance.
        let has_places =
            !sources.iter().flatten().any(|source| source.is_moved) && shown.iter().any(has_string);
        // The missing fields of the new rows, by the item before them.
        let mut new: BTreeMap<Option<usize>, BTreeSet<&Fields>> = BTreeMap::new();
        let mut last = None;
        for ((source, row), missing) in sources.iter().zip(&self.rows).zip(&self.missing) {
            match source {
                Some(source) if has_places => last = Some(source.at),
                None if !has_id(row) => _ = new.entry(last).or_default().insert(missing),
                _ => {}
            }
        }
        (0..shown.len()).filter(|at| !kept.contains(at) && !has_id(&shown[*at])).any(|at| {
            let item = &self.items[at];
            let before = kept.range(..at).next_back().copied();
            let mut neighbours = before.iter().chain(kept.range(at..).next());
            let mut rivals = new.get(&if has_places { before } else { None }).into_iter().flatten();
            neighbours.any(|other| shown[*other] == shown[at] && self.items[*other] != *item)
                || rivals.any(|missing| self.layout.without(item, missing).1)
        })
    }
}

fn compared(values: &[Value]) -> Vec<Item<'_>> {
    values.iter().map(|value| Item::new(value, "id", false)).collect()
}

fn has_id(value: &Value) -> bool {
    items::id_of(value, "id").is_some()
}

fn has_string(value: &Value) -> bool {
    match value {
        Value::Map(map) => map.values().any(has_string),
        Value::List(items) => items.iter().any(has_string),
        plain => plain.as_str().is_some(),
    }
}
