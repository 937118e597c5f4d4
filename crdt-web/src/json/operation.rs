//! Parses and applies the edit operations that JavaScript sends.
//!
//! An operation is an array of a name, a route and arguments. A *route* is a JSON Pointer, or an array in which pointers
//! and the ids of list items alternate, such as `["/cards", ID, "/title"]`.

use std::fmt;

use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, Kind, Kinds, Value};
use wasm_bindgen::JsError;

use super::integers::with_exact_integers;
use super::tree::{read_id, write_id};

/// A browser client holds no escrow rights (I36), so units that it added to a bounded counter could never be spent.
const BOUNDED_READ_ONLY: &str =
    "a browser client can only read stock (bounded counters); create and change it over HTTP";

/// The reason why an operation has failed.
pub(super) struct OpError(String);

impl OpError {
    pub(super) fn new(reason: &str) -> Self {
        Self(reason.to_owned())
    }
}

impl fmt::Display for OpError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<Error> for OpError {
    fn from(error: Error) -> Self {
        Self(error.to_string())
    }
}

impl From<OpError> for JsError {
    fn from(error: OpError) -> Self {
        Self::new(&error.0)
    }
}

/// The operations of one update, and the declared kinds.
pub(super) struct Operations {
    all: Vec<Value>,
    kinds: Kinds,
}

impl Operations {
    pub(super) fn parse(operations: &str, kinds: Option<&str>) -> Result<Self, JsError> {
        let kinds: Kinds = kinds.map_or(Ok(Kinds::default()), serde_json::from_str)?;
        match serde_json::from_str(operations)? {
            _ if kinds.contains(Kind::Stock) => Err(JsError::new(BOUNDED_READ_ONLY)),
            Value::List(all) => Ok(Self { all, kinds }),
            _ => Err(JsError::new("operations must be an array")),
        }
    }

    pub(super) fn run(&self, doc: JsonEditor<'_>) -> Result<(), OpError> {
        let doc = doc.with_kinds(&self.kinds);
        doc.use_rules_of_page();
        for operation in &self.all {
            let [Value::String(name), route, arguments @ ..] = items(operation) else {
                return Err(OpError::new("an operation must begin with its name and a path"));
            };
            let removed = || OpError::new("the item of the handle was removed");
            let pointer = resolve_route(doc, route).ok_or_else(removed)?;
            // `copy` reads its value from another route, because passing it through JavaScript would round large
            // integers.
            if let ("copy", [source, at, marks @ ..]) = (name.as_str(), arguments) {
                let value = value_at(doc, source).ok_or_else(removed)?;
                doc.edit_at(&pointer, |doc, pointer| {
                    let list = doc.at(pointer)?;
                    let target = if let Value::Null = at { list.push()? } else { list.insert(index(at)?)? };
                    write(target, &value, marks)
                })?;
            } else {
                doc.edit_at(&pointer, |doc, pointer| run_at(doc, pointer, name, arguments))?;
            }
        }
        Ok(())
    }
}

fn items(value: &Value) -> &[Value] {
    if let Value::List(items) = value { items } else { &[] }
}

/// Resolves a route to its current JSON Pointer. Returns `None` if the route is malformed, or one of its items was
/// removed.
fn resolve_route(doc: JsonEditor<'_>, route: &Value) -> Option<String> {
    let parts = if let Value::List(parts) = route { parts } else { std::slice::from_ref(route) };
    let mut pointer = String::new();
    for (number, part) in parts.iter().enumerate() {
        let Value::String(part) = part else { return None };
        if number % 2 == 0 {
            pointer.push_str(part);
        } else {
            pointer = format!("{pointer}/{}", doc.at(&pointer).ok()?.index_of(read_id(part)?)?);
        }
    }
    Some(pointer)
}

/// Returns the pointer of a route, the ids of its items by their depth, and the value if there is one:
/// `[pointer or null, [id or null, …], value]`.
pub(super) fn find(doc: JsonEditor<'_>, route: &Value) -> Value {
    let mut ids = Vec::new();
    let pointer = resolve_route(doc, route);
    let value = pointer.as_ref().and_then(|pointer| {
        let mut target = doc;
        let mut rest = pointer.as_str();
        while let Some(steps) = rest.strip_prefix('/')
            && target.kind() != Some(Kind::Value)
        {
            let (step, below) = steps.split_at(steps.find('/').unwrap_or(steps.len()));
            if target.kind()? == Kind::List {
                let index = target.index(step).ok()?;
                ids.push(write_id(target.id(index)?).into());
                target = target.item(index).ok()?;
            } else {
                ids.push(Value::Null);
                target = target.get(&crdt_core::json::unescape_step(step).ok()?)?;
            }
            rest = below;
        }
        target.kind()?;
        if rest.is_empty() { Some(target.value()) } else { target.value().pointer(rest).cloned() }
    });
    Value::List(
        [pointer.map_or(Value::Null, Value::String), Value::List(ids)].into_iter().chain(value).collect(),
    )
}

/// Applies one operation at `pointer`. Writes have an optional last argument that [marks](apply_marks) texts and
/// counters in their value.
fn run_at(doc: JsonEditor<'_>, pointer: &str, name: &str, arguments: &[Value]) -> Result<(), OpError> {
    let exact = |value| with_exact_integers(value, || value_at(doc, &pointer.into()));
    match (name, arguments) {
        ("set", [value, marks @ ..]) => {
            doc.set_at(pointer, exact(value))?;
            apply_marks(doc, pointer, marks)
        }
        // Unlike `set`, this never replaces a list item by another one.
        ("assign", [value, marks @ ..]) => write(doc.at(pointer)?, &exact(value), marks),
        ("merge", [patch, marks @ ..]) => {
            doc.at(pointer)?.merge_patch(&exact(patch))?;
            apply_marks(doc, pointer, marks)
        }
        ("remove", []) => Ok(doc.remove_at(pointer)?),
        ("push", [value, marks @ ..]) => write(doc.at(pointer)?.push()?, value, marks),
        ("insert", [at, value, marks @ ..]) => write(doc.at(pointer)?.insert(index(at)?)?, value, marks),
        ("move", [from, to]) => Ok(doc.at(pointer)?.move_item(index(from)?, index(to)?)?),
        // This moves the item at the pointer. Without an index, it becomes the last one.
        ("place", to) => {
            let (list, step) = pointer.rsplit_once('/').ok_or(Error::Pointer)?;
            let list = doc.at(list)?;
            let to = to.first().map_or(Ok(list.size().saturating_sub(1)), index)?;
            Ok(list.move_item(list.index(step)?, to)?)
        }
        ("add", [amount]) => {
            let amount = integer(amount).ok_or_else(|| OpError::new("a counter takes only whole numbers"))?;
            let counter = doc.at(pointer)?;
            if counter.kind() == Some(Kind::Stock) {
                Err(OpError::new(BOUNDED_READ_ONLY))
            } else {
                Ok(counter.add(amount)?)
            }
        }
        ("text", [at, removed, Value::String(inserted)]) => {
            splice(doc.at(pointer)?, index(at)?, index(removed)?, inserted)
        }
        ("text", [_, _, _]) => Err(OpError::new("only a string can be inserted into a text")),
        _ => Err(OpError(format!("there is no operation {name:?} with {} arguments", arguments.len()))),
    }
}

fn write(target: JsonEditor<'_>, value: &Value, marks: &[Value]) -> Result<(), OpError> {
    target.set(value.clone())?;
    apply_marks(target, "", marks)
}

fn value_at(doc: JsonEditor<'_>, route: &Value) -> Option<Value> {
    items(&find(doc, route)).get(2).cloned()
}

/// Converts the values at the pointers in `marks`, which are relative to `base`: strings become texts, and numbers
/// become counters.
fn apply_marks(doc: JsonEditor<'_>, base: &str, marks: &[Value]) -> Result<(), OpError> {
    for mark in marks.iter().flat_map(items) {
        let Value::String(relative) = mark else { return Err(Error::Pointer.into()) };
        doc.edit_at(&format!("{base}{relative}"), |doc, pointer| {
            let target = doc.at(pointer)?;
            match (target.kind() == Some(Kind::Value)).then(|| target.value()) {
                Some(Value::String(_)) => target.text().map(drop),
                Some(_) => target.add(0),
                // When an edit reruns after a conversion, this call skips the dots that the first run used for its
                // copy.
                None if target.kind() == Some(Kind::Text) => target.text().map(drop),
                None => Ok(()),
            }
        })?;
    }
    Ok(())
}

/// Replaces a part of a text. Indices count UTF-16 units, as JavaScript does.
pub(super) fn splice(
    target: JsonEditor<'_>,
    at: usize,
    removed: usize,
    inserted: &str,
) -> Result<(), OpError> {
    let text = target.text()?;
    let index = |units| {
        text.utf16_to_char(units).ok_or_else(|| {
            OpError(format!("the index {units} splits a surrogate pair, or is beyond the text"))
        })
    };
    let from = index(at)?;
    let to = if removed == 0 { from } else { index(at.saturating_add(removed))? };
    text.replace(from..to, inserted);
    Ok(())
}

fn integer(value: &Value) -> Option<i64> {
    let Value::Number(number) = value else { return None };
    i64::try_from(number.as_integer()?).ok()
}

fn index(value: &Value) -> Result<usize, OpError> {
    let index = integer(value).and_then(|index| usize::try_from(index).ok());
    index.ok_or_else(|| OpError::new("an index must be a non-negative integer"))
}
