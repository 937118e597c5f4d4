//! Sets each bounded counter in a recovered value to its current value, or to 0, because the old units may have been
//! sold.
//!
//! The host creates a new list item with any count that the write contains. So an old item inherits the count of a
//! current one only if they are certainly the same item.

use std::collections::{BTreeMap, BTreeSet};

use crdt_core::json::{Value, escape_key};

use super::record::Kinds;

pub(super) struct CounterReconciler<'a> {
    /// The whole old value.
    pub(super) root: &'a Value,
    pub(super) old_kinds: &'a mut Kinds,
    pub(super) current_kinds: &'a Kinds,
    /// The id field declarations of `--kinds`.
    pub(super) ids: &'a Kinds,
    /// The pointers in `ids` that have not matched a list yet.
    pub(super) unused: &'a mut BTreeSet<String>,
    /// One line for each counter whose old value is not recovered.
    pub(super) notes: String,
    /// The error message if list items cannot be matched. The value must then not be written.
    pub(super) ambiguity: Option<String>,
}

/// The keys by which old and current list items are matched.
struct Item {
    id: Option<String>,
    /// The item's JSON, with all bounded counters set to 0.
    content: String,
    /// The item's JSON without bounded counters and the inner lists that contain them, which are matched separately.
    outline: String,
    has_stock: bool,
}

impl<'a> CounterReconciler<'a> {
    /// Replaces the bounded counters in `value`. `current` is the corresponding value in the current document, with its
    /// pointer there.
    pub(super) fn reconcile(&mut self, value: &mut Value, path: &str, current: Option<(&Value, String)>) {
        let units = current
            .as_ref()
            .filter(|(_, at)| is_stock(self.current_kinds, at))
            .map(|(units, _)| (*units).clone());
        if units.is_some() || is_stock(self.old_kinds, path) {
            let units = units.unwrap_or_else(|| 0.into());
            if units != *value {
                self.notes += &format!("  the stock {path:?} was {value}, and will be {units}\n");
            }
            *value = units;
            self.old_kinds.insert(path.to_owned(), "stock".into());
            return;
        }
        let (current, current_path) = current.unwrap_or((&Value::Null, String::new()));
        match value {
            Value::Map(map) => {
                for (key, child) in map {
                    let step = escape_key(key);
                    let current = current.get(key).map(|now| (now, format!("{current_path}/{step}")));
                    self.reconcile(child, &format!("{path}/{step}"), current);
                }
            }
            Value::List(items) => {
                let field = self.id_field(path);
                let mut partners = BTreeMap::new();
                if let Some(present) = current.as_list()
                    && has_stock(self.current_kinds, &current_path)
                {
                    let present = describe(present, &current_path, self.current_kinds, field);
                    match match_items(&describe(items, path, self.old_kinds, field), &present) {
                        Some(pairs) => partners = pairs,
                        None => self.ambiguity = Some(ambiguity_error(path)),
                    }
                }
                for (index, item) in items.iter_mut().enumerate() {
                    let current = partners
                        .get(&index)
                        .map(|index| (&current[*index], format!("{current_path}/{index}")));
                    self.reconcile(item, &format!("{path}/{index}"), current);
                }
            }
            _ => {}
        }
    }

    /// Returns the field that identifies the items of a list. As on the host, the pointer with the fewest `*` wins.
    fn id_field(&mut self, path: &str) -> &'a str {
        let declared =
            Vec::from_iter(self.ids.iter().filter(|(pointer, _)| pointer_matches(pointer, path, self.root)));
        for (pointer, _) in &declared {
            self.unused.remove(*pointer);
        }
        let stars = |pointer: &str| pointer.split('/').filter(|step| *step == "*").count();
        let closest = declared.into_iter().min_by_key(|(pointer, _)| stars(pointer));
        closest.and_then(|(_, kind)| kind["id"].as_str()).unwrap_or("id")
    }
}

/// Returns whether a pointer with steps such as `*` and `id=7` matches `path`.
fn pointer_matches(pointer: &str, path: &str, root: &Value) -> bool {
    let Some((before, step)) = pointer.rsplit_once('/') else { return pointer == path };
    let Some((parent, key)) = path.rsplit_once('/') else { return pointer == path };
    let is_selected =
        || step.contains('=') && root.pointer(&format!("{parent}/{step}")) == root.pointer(path);
    pointer_matches(before, parent, root) && (step == "*" || step == key || is_selected())
}

fn ambiguity_error(at: &str) -> String {
    let example = serde_json::json!({at: {"id": "FIELD"}});
    format!(
        "the list {at:?} has changed, and no unique id tells which item has which stock; name such a field with \
         --kinds '{example}', or write a copy with --prefix"
    )
}

fn is_stock(kinds: &Kinds, path: &str) -> bool {
    kinds.get(path).is_some_and(|kind| kind == "stock")
}

/// Returns whether there is a bounded counter at or under `path`.
fn has_stock(kinds: &Kinds, path: &str) -> bool {
    // `0` is the character after `/`.
    is_stock(kinds, path)
        || kinds.range(format!("{path}/")..format!("{path}0")).any(|(_, kind)| kind == "stock")
}

fn describe(items: &[Value], path: &str, kinds: &Kinds, field: &str) -> Vec<Item> {
    items
        .iter()
        .enumerate()
        .map(|(index, item)| describe_item(item, &format!("{path}/{index}"), kinds, field))
        .collect()
}

fn describe_item(item: &Value, path: &str, kinds: &Kinds, field: &str) -> Item {
    let [content, outline] = [false, true].map(|is_outline| without_stock(item, path, kinds, is_outline));
    let id = item.get(field).filter(|id| matches!(id, Value::String(_) | Value::Number(_)));
    Item {
        id: id.map(Value::to_string),
        content: content.unwrap_or_default().to_string(),
        outline: outline.unwrap_or_default().to_string(),
        has_stock: has_stock(kinds, path),
    }
}

fn without_stock(value: &Value, path: &str, kinds: &Kinds, is_outline: bool) -> Option<Value> {
    let below = |step: String, child| without_stock(child, &format!("{path}/{step}"), kinds, is_outline);
    match value {
        _ if is_stock(kinds, path) => (!is_outline).then(|| 0.into()),
        Value::List(items) if is_outline && (items.is_empty() || has_stock(kinds, path)) => None,
        Value::List(items) => Some(Value::List(
            (0_usize..).zip(items).filter_map(|(index, item)| below(index.to_string(), item)).collect(),
        )),
        Value::Map(map) => Some(Value::Map(
            map.iter()
                .filter_map(|(key, child)| Some((key.clone(), below(escape_key(key), child)?)))
                .collect(),
        )),
        _ => Some(value.clone()),
    }
}

/// Maps the index of each surviving old item to its current index. Returns `None` if that is ambiguous for an item with
/// a bounded counter.
fn match_items(old: &[Item], present: &[Item]) -> Option<BTreeMap<usize, usize>> {
    let mut partners = BTreeMap::new();
    let mut unmatched = [old, present].map(|items| BTreeMap::from_iter(items.iter().enumerate()));
    for by_outline in [false, true] {
        let mut groups: BTreeMap<_, [Vec<usize>; 2]> = BTreeMap::new();
        for (side, items) in unmatched.iter().enumerate() {
            for (index, item) in items {
                let key = item.id.as_ref().ok_or(if by_outline { &item.outline } else { &item.content });
                groups.entry(key).or_default()[side].push(*index);
            }
        }
        for [before, now] in groups.into_values() {
            // Items with equal keys can be matched only by order, so none of them may have changed.
            let is_unchanged =
                before.iter().map(|at| &old[*at].content).eq(now.iter().map(|at| &present[*at].content));
            if is_unchanged || (before.len(), now.len()) == (1, 1) {
                for (before, now) in before.into_iter().zip(now) {
                    partners.insert(before, now);
                    unmatched[0].remove(&before);
                    unmatched[1].remove(&now);
                }
            }
        }
    }
    // An unmatched item could be either an edit or a replacement of an old one, unless their ids differ.
    let old_ids = BTreeSet::from_iter(unmatched[0].values().map(|item| &item.id));
    let is_uncertain = unmatched[1].values().any(|item| item.has_stock && old_ids.contains(&item.id));
    (!is_uncertain).then_some(partners)
}
