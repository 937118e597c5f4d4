//! Matches the rows of a form, the input of `set_from`, to the items of a `List`.
//!
//! A row can omit fields of its item, and these keep their content. A wrong match would lose that content or attach it
//! to another row, so an ambiguous match is an error.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::items::{self, Item, Source};
use super::layout::{FieldPaths, Layout};
use crate::json::Value;
use crate::sort;

pub(super) const NEEDS_ID: &str = "cannot match a changed or removed row to its list item, which has fields that the \
    rows lack; give the items and the rows a field `id`";

/// The normalized items of the list and rows of the input.
struct Form<'a> {
    layout: &'a Layout,
    items: Vec<Value>,
    rows: Vec<Value>,
    /// The fields that each row lacks.
    missing: Vec<FieldPaths>,
    /// The subset of `missing` that the row type does not have at all. Serde has skipped the others.
    hidden: Vec<FieldPaths>,
}

/// Returns the matching item of each row, and whether the match is ambiguous and could erase fields that the rows lack.
pub(super) fn match_rows(
    layout: &Layout,
    mut items: Vec<Value>,
    rows: &[Value],
) -> (Vec<Option<Source>>, bool) {
    for item in &mut items {
        layout.normalize(item);
    }
    let mut rows = rows.to_vec();
    let hidden: Vec<FieldPaths> = rows.iter_mut().map(|row| layout.normalize(row)).collect();
    let has_ids = rows.iter().any(has_id);
    if hidden.iter().any(|fields| !fields.is_empty()) {
        drop_new_ids(&items, &mut rows);
    }
    for row in &mut rows {
        Layout::Whole.drop_stray_placeholders(row);
    }
    let missing: Vec<FieldPaths> = rows.iter_mut().map(|row| layout.normalize(row)).collect();
    if missing.iter().all(FieldPaths::is_empty) {
        return (items::match_items(&to_items(&items), &to_items(&rows)), false);
    }
    // A field that only some structs in a row have is not compared.
    let rows = rows.iter().zip(&missing).map(|(row, missing)| layout.without(row, missing).0).collect();
    let form = Form { layout, items, rows, missing, hidden };
    let projected = form.projected_items(has_ids);
    let mut sources = items::match_items(&to_items(&projected), &to_items(&form.rows));
    let mut is_ambiguous = form.is_ambiguous(&projected, &sources);
    for (at, to) in form.weak_matches(&projected, &sources) {
        is_ambiguous |= layout.without(&form.items[at], &form.hidden[to]).1;
        // The row must not inherit a skipped field of another item.
        sources[to] = None;
    }
    (sources, is_ambiguous)
}

/// Removes unknown ids from the rows if some item has no id yet. Such rows are matched by their other fields.
fn drop_new_ids(items: &[Value], rows: &mut [Value]) {
    if items.iter().all(has_id) {
        return;
    }
    let id_of = |value: &Value| items::id_of(value, "id").map(Value::stable_hash);
    let known: BTreeSet<u64> = items.iter().filter_map(id_of).collect();
    for row in rows {
        if id_of(row).is_some_and(|id| !known.contains(&id))
            && let Value::Map(fields) = row
        {
            fields.remove("id");
        }
    }
}

impl Form<'_> {
    /// Projects each item onto the fields of a row that equals it, or else onto the most common set of fields.
    fn projected_items(&self, has_ids: bool) -> Vec<Value> {
        let project = |item, missing| self.layout.without(item, missing).0;
        if self.items.len() == self.rows.len() && (0..self.rows.len()).all(|at| self.is_unchanged(at)) {
            return self.rows.clone();
        }
        let mut counts: BTreeMap<&FieldPaths, usize> = BTreeMap::new();
        for missing in &self.missing {
            *counts.entry(missing).or_default() += 1;
        }
        let mut variants: Vec<&FieldPaths> = counts.keys().copied().collect();
        sort::by_key(&mut variants, |missing| missing.len());
        let most_common =
            variants.iter().copied().max_by_key(|missing| counts[missing]).expect("the form has a row");
        let rows: BTreeSet<u64> = self.rows.iter().map(Value::stable_hash).collect();
        let projected = self.items.iter().map(|item| {
            if has_ids && has_id(item) {
                return item.clone();
            }
            let mut candidates = variants.iter().map(|missing| project(item, missing));
            candidates
                .find(|candidate| rows.contains(&candidate.stable_hash()))
                .unwrap_or_else(|| project(item, most_common))
        });
        projected.collect()
    }

    /// Returns whether a row equals the item with its index, except for the fields that the row lacks.
    fn is_unchanged(&self, at: usize) -> bool {
        let item = &self.items[at];
        let (projected, _) = self.layout.without(item, &self.missing[at]);
        projected == self.rows[at] && !(has_id(item) && self.has_other_id(at))
    }

    /// Returns whether the row type has an id field, but this row's id is new or skipped.
    fn has_other_id(&self, to: usize) -> bool {
        let id = Value::from([("id", 0)]);
        let has = |fields| has_id(&self.layout.without(&id, fields).0);
        has(&self.hidden[to]) && !has(&self.missing[to])
    }

    /// Returns the item and row indices of matches that are too weak for the row to inherit the content of missing
    /// fields.
    fn weak_matches(&self, projected: &[Value], sources: &[Option<Source>]) -> Vec<(usize, usize)> {
        let used: BTreeSet<usize> = sources.iter().flatten().map(|source| source.at).collect();
        let pairs = sources.iter().enumerate().filter_map(|(to, source)| Some((source.as_ref()?.at, to)));
        pairs.filter(|&(at, to)| self.is_weak_match(at, to, projected, sources, &used)).collect()
    }

    /// Returns whether the match between an item and a row is doubtful. `used` has the indices of all matched items.
    fn is_weak_match(
        &self,
        item_index: usize,
        row_index: usize,
        projected: &[Value],
        sources: &[Option<Source>],
        used: &BTreeSet<usize>,
    ) -> bool {
        let item = &projected[item_index];
        let row = &self.rows[row_index];
        if item == row
            || has_id(row)
            || !self.layout.without(&self.items[item_index], &self.missing[row_index]).1
        {
            return false;
        }
        let kept = items::unchanged_weight(item, row);
        let changed = items::weight(item).saturating_sub(kept);
        // A changed string can mean a different record, unless half of the whole item is unchanged.
        let is_close =
            changed < items::STRING_WEIGHT.min(kept) || 2 * kept >= items::weight(&self.items[item_index]);
        let mut other_items = unmatched_neighbours(item_index, projected.len(), |at| !used.contains(at));
        let mut other_rows = unmatched_neighbours(row_index, sources.len(), |to| sources[*to].is_none());
        !is_close
            || other_items.any(|at| items::unchanged_weight(&projected[at], row) >= kept)
            || other_rows.any(|to| items::unchanged_weight(item, &self.rows[to]) >= kept)
    }

    /// Returns whether an item would be removed although a row may represent it: either a new row at its position, or
    /// the row of an equal neighbour.
    fn is_ambiguous(&self, projected: &[Value], sources: &[Option<Source>]) -> bool {
        if self.hidden.iter().all(FieldPaths::is_empty) {
            return false;
        }
        let kept: BTreeSet<usize> = sources.iter().flatten().map(|source| source.at).collect();
        // Positions are unreliable after a move, and for rows of only numbers and flags, which often equal another item
        // by chance.
        let use_positions =
            !sources.iter().flatten().any(|source| source.is_moved) && projected.iter().any(has_string);
        // The missing fields of the new rows, by the item before them.
        let mut new: BTreeMap<Option<usize>, BTreeSet<&FieldPaths>> = BTreeMap::new();
        let mut last = None;
        for ((source, row), missing) in sources.iter().zip(&self.rows).zip(&self.hidden) {
            match source {
                Some(source) if use_positions => last = Some(source.at),
                None if !has_id(row) => _ = new.entry(last).or_default().insert(missing),
                _ => {}
            }
        }
        (0..projected.len()).filter(|at| !kept.contains(at) && !has_id(&projected[*at])).any(|at| {
            let item = &self.items[at];
            let before = kept.range(..at).next_back().copied();
            let mut neighbours = before.iter().chain(kept.range(at..).next());
            let mut candidates = new.get(&if use_positions { before } else { None }).into_iter().flatten();
            neighbours.any(|other| projected[*other] == projected[at] && self.items[*other] != *item)
                || candidates.any(|missing| self.layout.without(item, missing).1)
        })
    }
}

/// Returns the consecutive unmatched indices on both sides of `at`.
fn unmatched_neighbours(
    at: usize,
    len: usize,
    is_unmatched: impl Fn(&usize) -> bool + Copy,
) -> impl Iterator<Item = usize> {
    (0..at).rev().take_while(is_unmatched).chain((at + 1..len).take_while(is_unmatched))
}

fn to_items(values: &[Value]) -> Vec<Item<'_>> {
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
