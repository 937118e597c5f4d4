//! The items of an old list that a new one takes over.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use super::Value;
use super::diff::{Change, changes};
use crate::sort;

/// The old item that becomes an item of the new list.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Source {
    /// The index in the old list.
    pub(super) at: usize,
    /// Whether the order of the items changes at this one.
    pub(super) is_moved: bool,
}

/// Returns the source of each new item. Each old item is the source of at most one.
pub(super) fn sources(old: &[Value], new: &[Value]) -> Vec<Option<Source>> {
    let mut sources = vec![None; new.len()];
    let mut gaps = changes(old, new, is_same);
    gaps.push(Change { old: old.len()..old.len(), new: new.len()..new.len() });
    let (mut at, mut to) = (0, 0);
    for gap in &gaps {
        for (at, to) in (at..gap.old.start).zip(to..gap.new.start) {
            sources[to] = Some(Source { at, is_moved: false });
        }
        (at, to) = (gap.old.end, gap.new.end);
    }
    let mut lost: BTreeMap<Id, usize> =
        sort::map_of(gaps.iter().flat_map(|gap| gap.old.clone()).filter_map(|at| Some((id(&old[at])?, at))));
    for to in gaps.iter().flat_map(|gap| gap.new.clone()) {
        let found = id(&new[to]).and_then(|id| lost.remove(&id));
        sources[to] = found.map(|at| Source { at, is_moved: true });
    }
    for gap in gaps {
        for (at, to) in gap.old.zip(gap.new) {
            if can_become(&old[at], &new[to]) {
                sources[to] = Some(Source { at, is_moved: false });
            }
        }
    }
    sources
}

/// The `id` of an object, and whether it is a string.
type Id = (bool, String);

fn id(item: &Value) -> Option<Id> {
    match item.get("id")? {
        Value::String(id) => Some((true, id.clone())),
        Value::Number(id) => Some((false, id.to_string())),
        _ => None,
    }
}

fn is_same(old: &Value, new: &Value) -> bool {
    old == new || (old.get("id").is_some() && id(old).is_some() && id(old) == id(new))
}

/// Returns whether an item without an id can replace the value of an existing item at its index.
fn can_become(old: &Value, new: &Value) -> bool {
    let is_container = |value: &Value| matches!(value, Value::List(_) | Value::Map(_));
    match (old, new) {
        (Value::Map(_), Value::Map(_)) => id(old).is_none() && id(new).is_none(),
        (Value::List(_), Value::List(_)) => true,
        _ => !is_container(old) && !is_container(new),
    }
}
