//! The document type of the npm package: JSON whose shape is chosen at run time.

use crdt_core::json::{Kind, Kinds, Number, Value};
use crdt_core::{Delta, Json, JsonEditor, Text};
use crdt_sync::proto::TryUpdateError;
use wasm_bindgen::prelude::*;

crate::replica! {
    /// A replica of a [`Json`] document.
    pub struct JsonReplica(Json);
}

#[wasm_bindgen]
impl JsonReplica {
    /// Returns the value at a JSON Pointer as JSON. Returns `undefined` if there is no value.
    #[must_use]
    pub fn value(&self, pointer: &str) -> Option<String> {
        let doc = self.page.0.doc();
        match doc.pointer(pointer) {
            Some(place) => serde_json::to_string(place.kind().and(Some(place))?).ok(),
            None => serde_json::to_string(&doc.value_at(pointer)?).ok(),
        }
    }

    /// Returns the values at or below a JSON Pointer that lost against concurrent changes, as a JSON array.
    #[must_use]
    pub fn conflicts(&self, pointer: &str) -> Option<String> {
        serde_json::to_string(&self.page.0.doc().conflicts_at(pointer)).ok()
    }

    /// Writes initial content if the document never had an entry. Both arguments are JSON.
    ///
    /// # Errors
    /// If the content exceeds a limit or does not fit the kinds. Nothing was written.
    pub fn initialize(&mut self, value: &str, kinds: Option<String>) -> Result<(), JsError> {
        let (value, kinds): (Value, _) = (serde_json::from_str(value)?, parse_kinds(kinds)?);
        let content =
            Delta::<Json>::initial(|doc| Ok::<_, JsError>(doc.with_kinds(&kinds).set(value.clone())?))?;
        Ok(self.page.0.initialize(crate::now(), content)?)
    }

    /// Returns the concurrent values at a JSON Pointer that do not show, as a JSON array.
    #[must_use]
    pub fn others(&self, pointer: &str) -> Option<String> {
        serde_json::to_string(&self.page.0.doc().pointer(pointer)?.others()).ok()
    }

    /// Runs operations, a JSON array of arrays such as `["set", "/title", "Garden"]`. All of them become one update, or
    /// none if one fails.
    ///
    /// # Errors
    /// If an operation is invalid or does not fit the document. Nothing was written.
    pub fn run(&mut self, operations: &str) -> Result<(), JsError> {
        self.run_with_kinds(operations, None)
    }

    /// Works like [`run`](Self::run), with the declared kinds as JSON.
    ///
    /// # Errors
    /// As [`run`](Self::run). If the kinds are not valid.
    #[wasm_bindgen(js_name = runWithKinds)]
    pub fn run_with_kinds(&mut self, operations: &str, kinds: Option<String>) -> Result<(), JsError> {
        let (operations, kinds): (Vec<Vec<Value>>, _) =
            (serde_json::from_str(operations)?, parse_kinds(kinds)?);
        let edit = |doc: JsonEditor<'_>| {
            let doc = doc.with_kinds(&kinds);
            operations.iter().try_for_each(|operation| run(doc, operation))
        };
        match self.page.0.try_update(crate::now(), edit) {
            Ok(()) => Ok(()),
            Err(TryUpdateError::Closure(error)) => Err(JsError::new(&error.0)),
            Err(error) => Err(JsError::new(&error.to_string())),
        }
    }

    /// Returns a copy of the text at a JSON Pointer, for an editor that shows it.
    #[must_use]
    pub fn text(&self, pointer: &str) -> TextCopy {
        TextCopy(self.page.0.doc().pointer(pointer).and_then(Json::as_text).cloned().unwrap_or_default())
    }
}

/// A page holds no rights (I36), so units that it added could never be sold.
const STOCK: &str = "a page can only read stock; create and change it over HTTP";

/// The reason why an operation has failed.
struct Refusal(String);

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<crdt_core::json::Error> for Refusal {
    fn from(error: crdt_core::json::Error) -> Self {
        Self(error.to_string())
    }
}

fn parse_kinds(kinds: Option<String>) -> Result<Kinds, JsError> {
    let kinds: Kinds = kinds.map_or(Ok(Kinds::default()), |kinds| serde_json::from_str(&kinds))?;
    if kinds.contains(Kind::Stock) { Err(JsError::new(STOCK)) } else { Ok(kinds) }
}

/// Runs one operation.
fn run(doc: JsonEditor<'_>, operation: &[Value]) -> Result<(), Refusal> {
    let [Value::String(name), Value::String(pointer), arguments @ ..] = operation else {
        return Err(Refusal("an operation begins with its name and a path".to_owned()));
    };
    doc.edit_at(pointer, |doc, pointer| run_at(doc, pointer, name, arguments).map_err(Refusal))
}

fn run_at(doc: JsonEditor<'_>, pointer: &str, name: &str, arguments: &[Value]) -> Result<(), String> {
    let done = match (name, arguments) {
        ("set", [value]) => doc.set_at(pointer, value.clone()),
        ("merge", [patch]) => doc.at(pointer).and_then(|place| place.merge_patch(patch)),
        ("remove", []) => doc.remove_at(pointer),
        ("push", [value]) => {
            doc.at(pointer).and_then(|list| list.push()).and_then(|item| item.set(value.clone()))
        }
        ("insert", [index, value]) => {
            let index = self::index(index)?;
            doc.at(pointer).and_then(|list| list.insert(index)).and_then(|item| item.set(value.clone()))
        }
        ("move", [from, to]) => {
            let (from, to) = (index(from)?, index(to)?);
            doc.at(pointer).and_then(|list| list.move_item(from, to))
        }
        ("add", [amount]) => {
            let amount = integer(amount).ok_or("a counter takes whole numbers")?;
            match doc.at(pointer) {
                Ok(stock) if stock.kind() == Some(Kind::Stock) => return Err(STOCK.to_owned()),
                counter => counter.and_then(|counter| counter.add(amount)),
            }
        }
        ("text", [at, removed, inserted]) => return splice(doc, pointer, (at, removed), inserted),
        _ => return Err(format!("there is no operation {name:?} with {} arguments", arguments.len())),
    };
    done.map_err(|error| error.to_string())
}

/// Replaces a part of a text. Indices count UTF-16 units, as JavaScript does.
fn splice(
    doc: JsonEditor<'_>,
    pointer: &str,
    (at, removed): (&Value, &Value),
    inserted: &Value,
) -> Result<(), String> {
    let text = doc.at(pointer).and_then(|place| place.text()).map_err(|error| error.to_string())?;
    let (from, Value::String(inserted)) = (index(at)?, inserted) else {
        return Err("only a string can be inserted into a text".to_owned());
    };
    let to = from.saturating_add(index(removed)?);
    let place = |units| {
        text.utf16_to_char(units).ok_or_else(|| format!("no character begins at {units} in the text"))
    };
    text.replace(place(from)?..place(to)?, inserted);
    Ok(())
}

fn integer(value: &Value) -> Option<i64> {
    let Value::Number(number) = value else { return None };
    i64::try_from(Number::as_integer(*number)?).ok()
}

fn index(value: &Value) -> Result<usize, String> {
    let index = integer(value).and_then(|index| usize::try_from(index).ok());
    index.ok_or_else(|| "an index is a whole number from 0".to_owned())
}

/// The text that an editor shows.
#[wasm_bindgen]
#[derive(Debug)]
pub struct TextCopy(Text);

#[wasm_bindgen]
impl TextCopy {
    /// Returns the text.
    #[must_use]
    pub fn value(&self) -> String {
        self.0.to_string()
    }

    /// Adopts a newer copy. Returns the changes in their order, as a JSON array of `[at, removed, inserted]`. Indices
    /// count UTF-16 units.
    pub fn update(&mut self, newer: &Self) -> String {
        let (mut grown, mut shrunk) = (0, 0);
        let changes = newer.0.changes_since(&self.0).into_iter().map(|change| {
            // Everything before this change is equal to the newer text.
            let old = change.at + shrunk - grown;
            let removed = self.0.char_to_utf16(old + change.removed) - self.0.char_to_utf16(old);
            grown += change.inserted.chars().count();
            shrunk += change.removed;
            (newer.0.char_to_utf16(change.at), removed, change.inserted)
        });
        let changes = serde_json::to_string(&changes.collect::<Vec<_>>()).unwrap_or_default();
        self.0 = newer.0.clone();
        changes
    }
}
