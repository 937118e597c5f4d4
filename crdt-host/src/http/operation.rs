//! Operations on counters, lists and texts.

use axum::http::StatusCode;
use crdt_core::JsonEditor;
use crdt_core::json::Value;
use serde::Deserialize;

use super::Problem;

/// A change in one place. `at` is a JSON Pointer. Missing maps on the way are created.
#[derive(Clone, Debug, Deserialize)]
#[serde(tag = "op", rename_all = "lowercase", deny_unknown_fields)]
pub(super) enum Operation {
    /// Makes a value equal to this one.
    Set { at: String, value: Value },
    /// Removes a key or a list item.
    Remove { at: String },
    /// Adds to a counter.
    Add { at: String, amount: i64 },
    /// Inserts a list item before the one at `at`, or at the end for `-`.
    Insert { at: String, value: Value },
    /// Moves an item of the list at `at`.
    Move { at: String, from: usize, to: usize },
    /// Replaces characters of a text. Without an index, it appends.
    Text {
        at: String,
        index: Option<usize>,
        #[serde(default)]
        remove: usize,
        #[serde(default)]
        insert: String,
    },
}

/// Performs the operations in their order. An error names the operation.
pub(super) fn perform(json: JsonEditor<'_>, operations: &[Operation]) -> Result<(), Problem> {
    for (number, operation) in (1..).zip(operations) {
        operation.perform(json).map_err(|problem| {
            Problem::new(problem.status, format!("nothing was written; operation {number}: {}", problem.text))
        })?;
    }
    Ok(())
}

impl Operation {
    fn perform(&self, json: JsonEditor<'_>) -> Result<(), Problem> {
        match self {
            Self::Set { at, value } => json.at(at)?.set(value.clone())?,
            Self::Remove { at } => json.remove_at(at)?,
            Self::Add { at, amount } => json.at(at)?.add(*amount)?,
            Self::Insert { at, value } => insert(json, at)?.set(value.clone())?,
            Self::Move { at, from, to } => json.at(at)?.move_item(*from, *to)?,
            Self::Text { at, index, remove, insert } => {
                let text = json.at(at)?.text()?;
                let len = text.len();
                let start = index.unwrap_or(len);
                let end = start.checked_add(*remove).filter(|end| *end <= len).ok_or_else(|| {
                    let range =
                        format!("the text has {len} characters, so {remove} cannot be removed at {start}");
                    Problem::new(StatusCode::CONFLICT, range)
                })?;
                text.replace(start..end, insert);
            }
        }
        Ok(())
    }
}

/// Inserts a list item and returns its editor.
fn insert<'a>(json: JsonEditor<'a>, at: &str) -> Result<JsonEditor<'a>, Problem> {
    let (list, index) = at.rsplit_once('/').unwrap_or((at, ""));
    let list = json.at(list)?;
    let index = if index == "-" { Ok(list.size()) } else { index.parse() };
    let text = "an insertion takes the index of a list item, such as `/cards/0`, or `/cards/-` for the end";
    let index = index.map_err(|_| Problem::new(StatusCode::BAD_REQUEST, text))?;
    Ok(list.insert(index)?)
}
