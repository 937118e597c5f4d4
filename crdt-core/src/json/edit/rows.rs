//! Matches the rows of a form, the input of `set_from`, to the items of a `List`.
//!
//! A row can omit fields of its item, and these keep their content. A wrong match would lose that content or attach it
//! to another row, so an ambiguous match is an error.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::items::{self, Item, Source};
use super::layout::{Fields, Layout};
use crate::json::Value;
use crate::sort;

pub(super) const NEEDS_ID: &str = "cannot tell which item a changed or removed row was, and the item has fields that the rows lack; \
    give the items and the rows a field `id`";

/// The normalized items of the list and rows of the input.
struct Form<'a> {
    layout: &'a Layout,
    items: Vec<Value>,
    rows: Vec<Value>,
    /// The fields that each row lacks.
    missing: Vec<Fields>,
    /// The subset of `missing` that the row type does not have at all. Serde has skipped the others.
    hidden: Vec<Fields>,
}

/// Returns the matching item of each row, and whether the match is ambiguous and could erase fields that the rows lack.
pub(super) fn sources(layout: &Layout, mut items: Vec<Value>, rows: &[Value]) -> (Vec<Option<Source>>, bool) {
    for item in &mut items {
        layout.normalize(item);
    }
    let mut rows = rows.to_vec();
    let hidden: Vec<Fields> = rows.iter_mut().map(|row| layout.normalize(row)).collect();
    let has_ids = rows.iter().any(has_id);
    if hidden.iter().any(|fields| !fields.is_empty()) {
        drop_new_ids(&items, &mut rows);
    }
    for row in &mut rows {
        Layout::Whole.drop_stray_placeholders(row);
    }
    let missing: Vec<Fields> = rows.iter_mut().map(|row| layout.normalize(row)).collect();
    if missing.iter().all(Fields::is_empty) {
        return (items::sources(&compared(&items), &compared(&rows)), false);
    }
    // A field that only some structs in a row have is not compared.
    let rows = rows.iter().zip(&missing).map(|(row, missing)| layout.without(row, missing).0).collect();
    let form = Form { layout, items, rows, missing, hidden };
    let shown = form.shown_items(has_ids);
    let mut sources = items::sources(&compared(&shown), &compared(&form.rows));
    let mut is_ambiguous = form.is_ambiguous(&shown, &sources);
    for (at, to) in form.guesses(&shown, &sources) {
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
    fn shown_items(&self, has_ids: bool) -> Vec<Value> {
        let show = |item, missing| self.layout.without(item, missing).0;
        if self.items.len() == self.rows.len() && (0..self.rows.len()).all(|at| self.is_unchanged(at)) {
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
        let shown = self.items.iter().map(|item| {
            if has_ids && has_id(item) {
                return item.clone();
            }
            let mut shown = variants.iter().map(|missing| show(item, missing));
            shown.find(|shown| rows.contains(&shown.stable_hash())).unwrap_or_else(|| show(item, usual))
        });
        shown.collect()
    }

    /// Returns whether a row equals the item with its index, except for the fields that the row lacks.
    fn is_unchanged(&self, at: usize) -> bool {
        let item = &self.items[at];
        let (shown, _) = self.layout.without(item, &self.missing[at]);
        shown == self.rows[at] && !(has_id(item) && self.has_other_id(at))
    }

    /// Returns whether the row type has an id field, but this row's id is new or skipped.
    fn has_other_id(&self, to: usize) -> bool {
        let id = Value::from([("id", 0)]);
        let has = |fields| has_id(&self.layout.without(&id, fields).0);
        has(&self.hidden[to]) && !has(&self.missing[to])
    }

    /// Returns the item and row indices of matches that are too weak for the row to inherit the content of missing
    /// fields.
    fn guesses(&self, shown: &[Value], sources: &[Option<Source>]) -> Vec<(usize, usize)> {
        let used: BTreeSet<usize> = sources.iter().flatten().map(|source| source.at).collect();
        let pairs = sources.iter().enumerate().filter_map(|(to, source)| Some((source.as_ref()?.at, to)));
        pairs.filter(|&(at, to)| self.is_guess(at, to, shown, sources, &used)).collect()
    }

    /// Returns whether the match between an item and a row is doubtful. `used` has the indices of all matched items.
    fn is_guess(
        &self,
        at: usize,
        to: usize,
        shown: &[Value],
        sources: &[Option<Source>],
        used: &BTreeSet<usize>,
    ) -> bool {
        let item = &shown[at];
        let row = &self.rows[to];
        if item == row || has_id(row) || !self.layout.without(&self.items[at], &self.missing[to]).1 {
            return false;
        }
        let kept = items::kept(item, row);
        let changed = items::weight(item).saturating_sub(kept);
        // A changed string can mean a different record, unless half of the whole item is unchanged.
        let is_close = changed < items::STRING.min(kept) || 2 * kept >= items::weight(&self.items[at]);
        let mut other_items = beside(at, shown.len(), |at| !used.contains(at));
        let mut other_rows = beside(to, sources.len(), |to| sources[*to].is_none());
        !is_close
            || other_items.any(|at| items::kept(&shown[at], row) >= kept)
            || other_rows.any(|to| items::kept(item, &self.rows[to]) >= kept)
    }

    /// Returns whether an item would be removed although a row may represent it: either a new row at its position, or
    /// the row of an equal neighbour.
    fn is_ambiguous(&self, shown: &[Value], sources: &[Option<Source>]) -> bool {
        if self.hidden.iter().all(Fields::is_empty) {
            return false;
        }
        let kept: BTreeSet<usize> = sources.iter().flatten().map(|source| source.at).collect();
        // Positions are unreliable after a move, and for rows of only numbers and flags, which often equal another item
        // by chance.
        let has_places =
            !sources.iter().flatten().any(|source| source.is_moved) && shown.iter().any(has_string);
        // The missing fields of the new rows, by the item before them.
        let mut new: BTreeMap<Option<usize>, BTreeSet<&Fields>> = BTreeMap::new();
        let mut last = None;
        for ((source, row), missing) in sources.iter().zip(&self.rows).zip(&self.hidden) {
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

/// Returns the consecutive unmatched indices on both sides of `at`.
fn beside(at: usize, len: usize, is_free: impl Fn(&usize) -> bool + Copy) -> impl Iterator<Item = usize> {
    (0..at).rev().take_while(is_free).chain((at + 1..len).take_while(is_free))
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
