//! Describes which parts of a type's JSON value are structs. An input to `set_from` can omit struct fields to leave
//! them unchanged, whereas an omitted map key is a removal.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::mem;

use crate::json::Value;
use crate::sort;

/// A set of struct fields. Each is a path of field indices, which applies to all map keys and list items on the way.
pub(super) type FieldPaths = BTreeSet<Vec<usize>>;

/// Returns a key or value as its type serializes it, for example a UUID in lower case. Returns `None` if it does not
/// fit the type.
type Canonicalize<T> = fn(&T) -> Option<T>;

/// The structure of the plain value of a type.
#[doc(hidden)]
#[derive(Debug)]
pub enum Layout {
    /// Any value, or `null` without content.
    Whole,
    /// A value of one Rust type, or `null` without content.
    Register(Canonicalize<Value>),
    /// A text, a flag or a counter.
    Scalar,
    /// A set of elements of one Rust type.
    Set(Canonicalize<Value>),
    /// One value, or a list of concurrent ones.
    Siblings(Canonicalize<Value>),
    /// A map with its keys, or a list.
    Each(Box<Self>, Canonicalize<String>),
    /// A tuple struct, with the layouts of its fields.
    Tuple(Vec<Self>),
    /// A struct: the Rust names and the serde names of its fields, and their layouts.
    Struct([Vec<&'static str>; 2], Vec<Self>),
}

impl Layout {
    /// Returns the layout for `#[derive(Crdt)]`.
    #[must_use]
    pub fn of_fields<const N: usize>(
        names: [[&'static str; N]; 2],
        is_tuple: bool,
        fields: [Self; N],
    ) -> Self {
        match (is_tuple, N) {
            (true, 1) => fields.into_iter().next().unwrap_or(Self::Whole),
            (true, _) => Self::Tuple(fields.into()),
            (false, _) => Self::Struct(names.map(Vec::from), fields.into()),
        }
    }

    /// Keeps the placeholders of [skipped fields](Value::from_form) only in derived structs, which never store them.
    pub(super) fn drop_stray_placeholders(&self, value: &mut Value) {
        match (self, value) {
            (Self::Struct([names, aliases], fields), Value::Map(map)) => {
                map.retain(|key, value| {
                    !value.is_skipped() || names.iter().chain(aliases).any(|name| name == key)
                });
                let used = if uses_aliases(map, names, aliases) { aliases } else { names };
                for (name, field) in used.iter().zip(fields) {
                    if let Some(value) = map.get_mut(*name) {
                        field.drop_stray_placeholders(value);
                    }
                }
            }
            (Self::Tuple(fields), Value::List(values)) => {
                for (field, value) in fields.iter().zip(values) {
                    field.drop_stray_placeholders(value);
                }
            }
            (_, value) => {
                if let Value::Map(map) = value {
                    map.retain(|_, value| !value.is_skipped());
                }
                let each = if let Self::Each(each, _) = self { each } else { &Self::Whole };
                for part in children_mut(value) {
                    each.drop_stray_placeholders(part);
                }
            }
        }
    }

    /// Rewrites a value canonically, so that equivalent values compare equal. Returns the fields that the value lacks.
    pub(super) fn normalize(&self, value: &mut Value) -> FieldPaths {
        let prefixed =
            |at: usize, fields: FieldPaths| fields.into_iter().map(move |path| [&[at], &*path].concat());
        let mut missing = FieldPaths::new();
        match (self, value) {
            (Self::Set(respell), Value::List(elements)) => {
                for element in elements.iter_mut() {
                    if let Some(canonical) = respell(element) {
                        *element = canonical;
                    }
                }
                sort_distinct(elements);
            }
            (Self::Register(respell), value) => _ = canonicalize_id(value, *respell),
            (Self::Siblings(respell), value) => {
                canonicalize_id(value, *respell);
                if let Value::List(values) = value {
                    sort_distinct(values);
                    if values.len() <= 1 {
                        *value = values.pop().unwrap_or_default();
                        self.normalize(value);
                    }
                }
            }
            (Self::Each(each, respell), value) => {
                if let Value::Map(map) = value {
                    *map = mem::take(map)
                        .into_iter()
                        .map(|(key, part)| (respell(&key).unwrap_or(key), part))
                        .collect();
                }
                missing.extend(children_mut(value).flat_map(|part| each.normalize(part)));
            }
            (Self::Tuple(fields), Value::List(values)) => {
                for (at, (field, value)) in fields.iter().zip(values).enumerate() {
                    missing.extend(prefixed(at, field.normalize(value)));
                }
            }
            (Self::Struct([names, aliases], fields), Value::Map(map)) => {
                let used = if uses_aliases(map, names, aliases) { aliases } else { names };
                let values: Vec<_> = used.iter().map(|name| map.remove(*name)).collect();
                for (at, value) in values.into_iter().enumerate() {
                    let Some(mut value) = value else {
                        missing.insert([at].into());
                        continue;
                    };
                    missing.extend(prefixed(at, fields[at].normalize(&mut value)));
                    map.insert(names[at].into(), value);
                }
            }
            _ => {}
        }
        missing
    }

    /// Returns a normalized value without these fields, and whether any of them had content.
    pub(super) fn without(&self, value: &Value, fields: &FieldPaths) -> (Value, bool) {
        let mut rest = value.clone();
        let had_content = fields.iter().fold(false, |any, path| self.remove(&mut rest, path) | any);
        (rest, had_content)
    }

    /// Removes one field, and returns whether it had content.
    fn remove(&self, value: &mut Value, path: &[usize]) -> bool {
        match (self, value, path) {
            (Self::Each(each, _), value, _) => {
                children_mut(value).fold(false, |any, part| each.remove(part, path) | any)
            }
            (Self::Tuple(fields), Value::List(values), [at, rest @ ..]) => {
                values.get_mut(*at).is_some_and(|value| fields[*at].remove(value, rest))
            }
            (Self::Struct([names, _], fields), Value::Map(map), [at]) => {
                map.remove(names[*at]).is_some_and(|value| fields[*at].has_content(&value))
            }
            (Self::Struct([names, _], fields), Value::Map(map), [at, rest @ ..]) => {
                map.get_mut(names[*at]).is_some_and(|value| fields[*at].remove(value, rest))
            }
            _ => false,
        }
    }

    fn has_content(&self, value: &Value) -> bool {
        match (self, value) {
            (Self::Scalar, _) => ![false.into(), 0.into(), "".into()].contains(value),
            (Self::Set(_) | Self::Each(..), Value::List(items)) => !items.is_empty(),
            (Self::Each(..), Value::Map(map)) => !map.is_empty(),
            (Self::Tuple(fields), Value::List(values)) => {
                fields.iter().zip(values).any(|(field, value)| field.has_content(value))
            }
            (Self::Struct([names, _], fields), _) => names
                .iter()
                .zip(fields)
                .any(|(name, field)| value.get(name).is_some_and(|it| field.has_content(it))),
            _ => !value.is_null(),
        }
    }
}

/// Returns whether a map has the names that serde gives the fields, and not those in Rust.
pub(super) fn uses_aliases(map: &BTreeMap<String, Value>, names: &[&str], aliases: &[&str]) -> bool {
    let uses = |names: &[&str]| map.keys().all(|key| names.contains(&key.as_str()));
    !uses(names) && uses(aliases)
}

/// Canonicalizes a string, or the field `id` of a record. Other parts stay, because a `HashSet` would change its order.
fn canonicalize_id(value: &mut Value, canonicalize: Canonicalize<Value>) -> Option<()> {
    if value.get("id").unwrap_or(value).as_str().is_none() || value.is_skipped() {
        return None;
    }
    match (canonicalize(value)?, value) {
        (canonical, Value::Map(fields)) => _ = fields.insert("id".into(), canonical.get("id")?.clone()),
        (canonical, value) => *value = canonical,
    }
    Some(())
}

fn children_mut(value: &mut Value) -> impl Iterator<Item = &mut Value> {
    let children: Vec<_> = match value {
        Value::Map(map) => map.values_mut().collect(),
        Value::List(items) => items.iter_mut().collect(),
        _ => Vec::new(),
    };
    children.into_iter()
}

fn sort_distinct(values: &mut Vec<Value>) {
    sort::stable_by(values, |a, b| {
        let natural = (a.as_i64(), a.as_str()).cmp(&(b.as_i64(), b.as_str()));
        natural.then_with(|| a.stable_hash().cmp(&b.stable_hash()))
    });
    values.dedup();
}
