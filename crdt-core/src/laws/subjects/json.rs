//! The edit generator and `Subject` implementation for JSON documents.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use proptest::prelude::*;

use super::common_cases_with;
use crate::json::{Json, JsonEditor, Kind, Value};
use crate::laws::{Case, Subject};

/// An edit of a [`Json`]: a path, and the change at that path.
#[derive(Clone, Debug)]
pub struct JsonEdit {
    /// The path. Each step selects a key or an index, modulo the number of choices.
    #[doc(alias = "path")]
    pub way: Vec<usize>,
    /// The change.
    pub change: JsonChange,
}

/// A change to one JSON value. It does nothing if the value is of another kind.
#[derive(Clone, Debug)]
pub enum JsonChange {
    /// `set(value)`
    Set(Value),
    /// `merge_patch(value)`
    Patch(Value),
    /// `clear()`
    Clear,
    /// `add(amount)`
    Add(i64),
    /// `text()`, and an insertion of this text at an index.
    Type(usize, String),
    /// `insert(at)`, and `set(value)` of the new item.
    Insert(usize, Value),
    /// `move_item(from, to)`
    Move(usize, usize),
    /// `remove_item(at)`
    Remove(usize),
}

fn values() -> BoxedStrategy<Value> {
    let scalar = prop_oneof![
        1 => Just(Value::Null),
        1 => any::<bool>().prop_map(Value::Bool),
        3 => (0..4u8).prop_map(Value::from),
        3 => prop_oneof!["a", "a b", "b c"].prop_map(Value::from),
    ];
    let nested = scalar.prop_recursive(2, 6, 3, |inner| {
        let list = prop::collection::vec(inner.clone(), 0..3).prop_map(Value::List);
        let map = prop::collection::btree_map("[ab]", inner, 0..3).prop_map(Value::Map);
        prop_oneof![list, map]
    });
    nested.boxed()
}

/// Follows `path`, and stops early at a value that is not a container.
fn resolve_path<'a>(mut current: JsonEditor<'a>, path: &[usize]) -> JsonEditor<'a> {
    for step in path {
        let next = match current.kind() {
            Some(Kind::List) if current.size() > 0 => current.item(step % current.size()),
            _ => current.entry(["a", "b"][step % 2]),
        };
        let Ok(next) = next else { return current };
        current = next;
    }
    current
}

/// Collects all hidden concurrent values into `others`, by path.
fn collect_hidden(json: &Json, path: &str, others: &mut BTreeMap<String, Vec<Value>>) {
    let hidden = json.others();
    if !hidden.is_empty() {
        others.insert(path.into(), hidden);
    }
    for key in json.keys() {
        let child = json.get(key).expect("a listed key is in the map");
        collect_hidden(child, &format!("{path}/{key}"), others);
    }
    if json.kind() == Some(Kind::List) {
        for at in 0..json.size() {
            let item = json.item(at).expect("an index below the length has an item");
            collect_hidden(item, &format!("{path}/{at}"), others);
        }
    }
}

impl Subject for Json {
    type Crdt = Self;
    type Edit = JsonEdit;
    type Shown = (Value, BTreeMap<String, Vec<Value>>);

    fn edits() -> BoxedStrategy<JsonEdit> {
        let at = || 0..4usize;
        let change = prop_oneof![
            4 => values().prop_map(JsonChange::Set),
            2 => values().prop_map(JsonChange::Patch),
            1 => Just(JsonChange::Clear),
            2 => (-2..3i64).prop_map(JsonChange::Add),
            2 => (at(), "[a-c ]{1,3}").prop_map(|(at, text)| JsonChange::Type(at, text)),
            3 => (at(), values()).prop_map(|(at, value)| JsonChange::Insert(at, value)),
            2 => (at(), at()).prop_map(|(from, to)| JsonChange::Move(from, to)),
            1 => at().prop_map(JsonChange::Remove),
        ];
        let way = prop::collection::vec(0..2usize, 0..3);
        (way, change).prop_map(|(way, change)| JsonEdit { way, change }).boxed()
    }

    fn apply(editor: &JsonEditor<'_>, JsonEdit { way, change }: &JsonEdit) {
        let target = resolve_path(*editor, way);
        let items = if target.kind() == Some(Kind::List) { target.size() } else { 0 };
        // A rejected call writes nothing, which is a valid edit.
        _ = match change {
            JsonChange::Set(value) => {
                let result = target.set(value.clone());
                assert_eq!(target.value(), *value, "a write is visible to its writer");
                result
            }
            JsonChange::Patch(patch) => target.merge_patch(patch),
            JsonChange::Clear => {
                target.clear();
                assert_eq!(target.value(), Value::Null, "a removal is visible to its writer");
                Ok(())
            }
            JsonChange::Add(amount) => target.add(*amount),
            JsonChange::Type(at, new) => target.text().map(|text| text.insert(at % (text.len() + 1), new)),
            JsonChange::Insert(at, value) => {
                target.insert(at % (items + 1)).and_then(|item| item.set(value.clone()))
            }
            JsonChange::Move(from, to) if items > 0 => target.move_item(from % items, to % items),
            JsonChange::Remove(at) if items > 0 => target.remove_item(at % items),
            JsonChange::Move(..) | JsonChange::Remove(_) => Ok(()),
        };
    }

    fn show(value: &Self) -> Self::Shown {
        let mut others = BTreeMap::new();
        collect_hidden(value, "", &mut others);
        (value.value(), others)
    }

    fn facts(value: &Self) -> BTreeSet<String> {
        value.keys().map(String::from).collect()
    }

    fn hard_cases() -> Vec<Case> {
        common_cases_with([Case::Tie, Case::RemovalOnly])
    }
}
