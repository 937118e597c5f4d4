//! Operations on counters, lists and texts.

use axum::http::StatusCode;
use crdt_core::editor::JsonEditor;
use crdt_core::json::{Value, pointer_steps, step_index, unescape_step};
use serde::Deserialize;

use super::edit_error::EditError;
use super::pointer::ResolvedPointer;
use super::room::EditBudget;
use crate::http::message::conditions::json_of;
use crate::http::message::problem::Problem;
use crate::http::request::seen::Dependence;

/// The operations of one request rewrite at most this many bytes of whole values.
const MAX_COPIED_BYTES: usize = 1 << 20;

/// One operation of a POST. `at` is a JSON Pointer. Missing parent maps are created.
#[derive(Clone, Debug, Deserialize)]
#[serde(tag = "op", rename_all = "lowercase", deny_unknown_fields)]
pub(crate) enum Operation {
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
    /// Makes removed values stay removed in a document of version 0.1.1.
    Upgrade { at: String },
}

/// Performs the operations in their order. An error names the operation. `base` is the pointer of `json`.
pub(crate) fn perform(
    json: JsonEditor<'_>,
    base: &str,
    operations: &[Operation],
    budget: &EditBudget<'_>,
) -> Result<(), EditError> {
    let mut copied = 0;
    for (number, operation) in (1..).zip(operations) {
        let target = ResolvedPointer::new(json, operation.at());
        let result = match operation {
            Operation::Upgrade { at } if !at.is_empty() || !base.is_empty() => Err(Problem::new(
                StatusCode::BAD_REQUEST,
                "`upgrade` applies to a whole document, so `at` must be empty",
            )
            .into()),
            _ => budget.edit_at(json, target.text(), |json, at| {
                // A shorter pointer leads into the copy of a whole value.
                if at.len() < target.text().len() {
                    if copied > MAX_COPIED_BYTES {
                        let text =
                            "too many operations inside a `whole` value, each of which rewrites it; write the value \
                             once instead";
                        return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text).into());
                    }
                    copied += json_of(&json.value()).len();
                } else if let Operation::Set { value, .. } = operation {
                    return Ok(target.set(json, value.clone())?);
                }
                operation.perform(json, at)
            }),
        };
        result.map_err(|error| error.in_operation(number))?;
    }
    Ok(())
}

/// Returns how much these operations below a pointer depend on an earlier read.
pub(crate) fn dependence(operations: &[Operation], base: &str) -> Dependence {
    operations.iter().map(|operation| dependence_of(operation, base)).max().unwrap_or(Dependence::Nothing)
}

fn dependence_of(operation: &Operation, base: &str) -> Dependence {
    let has_index = |at: &str| at.split('/').any(|step| step.parse::<usize>().is_ok());
    match operation {
        Operation::Set { value: Value::Map(_) | Value::List(_), .. }
        | Operation::Move { .. }
        | Operation::Text { index: Some(_), .. } => Dependence::Everything,
        // The field check rejects any change inside a list, so a numeric step can be treated as a map key here.
        Operation::Set { .. } | Operation::Remove { .. } => Dependence::Fields,
        Operation::Insert { at, .. } if !at.ends_with("/-") => Dependence::Everything,
        _ if has_index(base) || has_index(operation.at()) => Dependence::Fields,
        _ => Dependence::Nothing,
    }
}

/// Returns the pointers of the operations that depend on an earlier read.
pub(crate) fn dependent_pointers(operations: &[Operation], base: &str) -> Vec<String> {
    let dependent =
        operations.iter().filter(|operation| dependence_of(operation, base) > Dependence::Nothing);
    dependent.map(|operation| format!("{base}{}", operation.at())).collect()
}

impl Operation {
    pub(crate) fn only_removes(&self) -> bool {
        match self {
            Self::Remove { .. } => true,
            Self::Text { remove, insert, .. } => insert.is_empty() && *remove > 0,
            _ => false,
        }
    }

    /// Returns the steps to the value that the operation writes or removes.
    pub(crate) fn path(&self) -> Vec<String> {
        pointer_steps(if let Self::Insert { at, .. } = self { at } else { self.at() }).unwrap_or_default()
    }

    /// Returns the pointer of the changed value. An insertion changes its list.
    fn at(&self) -> &str {
        if let Self::Insert { at, .. } = self {
            return at.rsplit_once('/').map_or(at, |(list, _)| list);
        }
        let (Self::Set { at, .. }
        | Self::Remove { at }
        | Self::Add { at, .. }
        | Self::Insert { at, .. }
        | Self::Move { at, .. }
        | Self::Text { at, .. }
        | Self::Upgrade { at }) = self;
        at
    }

    /// Performs the operation at the already resolved pointer `at`.
    fn perform(&self, json: JsonEditor<'_>, at: &str) -> Result<(), EditError> {
        match self {
            Self::Set { value, .. } => json.set_at(at, value.clone())?,
            Self::Remove { .. } => json.remove_at(at)?,
            Self::Add { amount, .. } => json.at(at)?.add(*amount)?,
            Self::Insert { at: item, value } => insert(json.at(at)?, item)?.set(value.clone())?,
            Self::Move { from, to, .. } => json.at(at)?.move_item(*from, *to)?,
            Self::Upgrade { .. } if json.kind().is_some() => json.hide_fragments(),
            Self::Upgrade { .. } => return Err(EditError::mismatch(Problem::not_found())),
            Self::Text { index, remove, insert, .. } => {
                let text = json.at(at)?.text()?;
                let len = text.len();
                let start = index.unwrap_or(len);
                let end = start.checked_add(*remove).filter(|end| *end <= len).ok_or_else(|| {
                    let range =
                        format!("the text has {len} characters, so {remove} cannot be removed at {start}");
                    EditError::mismatch(Problem::new(StatusCode::CONFLICT, range))
                })?;
                text.replace(start..end, insert);
            }
        }
        Ok(())
    }
}

/// Inserts a list item and returns its editor.
fn insert<'a>(list: JsonEditor<'a>, at: &str) -> Result<JsonEditor<'a>, EditError> {
    let index = at.rsplit_once('/').map_or("", |(_, index)| index);
    let index = match index {
        "-" => Some(list.size()),
        _ if index.contains('=') => Some(list.index(&unescape_step(index)?)?),
        _ => step_index(index),
    };
    let text = "an insertion takes the index of a list item, such as `/cards/0`, or `/cards/-` for the end";
    let index = index.ok_or_else(|| Problem::new(StatusCode::BAD_REQUEST, text))?;
    Ok(list.insert(index)?)
}
