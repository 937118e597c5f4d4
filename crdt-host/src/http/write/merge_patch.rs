//! JSON Merge Patch (RFC 7396).

use axum::http::StatusCode;
use crdt_core::Json;
use crdt_core::editor::JsonEditor;
use crdt_core::json::{Kind, Value};

use super::edit_error::EditError;
use crate::http::message::media::{self, JSON_PATCH};
use crate::http::message::problem::Problem;

/// A merge patch that does not look like a mislabelled list of operations.
pub(crate) struct MergePatch {
    patch: Value,
    /// Whether the media type is `application/merge-patch+json`, rather than plain JSON.
    is_explicit: bool,
}

impl MergePatch {
    pub(crate) fn parse(patch: Value, is_explicit: bool) -> Result<Self, Problem> {
        reject_operations(&patch)?;
        Ok(Self { patch, is_explicit })
    }

    pub(crate) fn apply(&self, json: JsonEditor<'_>, at: &str) -> Result<(), EditError> {
        let target = json.at(at)?;
        reject_accidental_list(target, &self.patch, at.is_empty(), self.is_explicit)?;
        Ok(target.merge_patch(&self.patch)?)
    }

    /// Returns the steps to each value that the patch writes or removes.
    pub(crate) fn paths(&self) -> Vec<Vec<String>> {
        let mut paths = Vec::new();
        collect_paths(&self.patch, &mut Vec::new(), &mut paths);
        paths
    }

    /// Returns whether the patch only sets keys of existing objects to `null`. A missing object would be created.
    pub(crate) fn only_removes(&self, json: &Json) -> bool {
        only_removes_keys(&self.patch, json)
    }

    /// Returns whether the patch has `null` for a key that exists.
    pub(crate) fn has_removal(&self, json: &Json) -> bool {
        removes_any_key(&self.patch, json)
    }
}

fn collect_paths(patch: &Value, path: &mut Vec<String>, paths: &mut Vec<Vec<String>>) {
    let Some(fields) = patch.as_map().filter(|fields| !fields.is_empty()) else {
        return paths.push(path.clone());
    };
    for (key, patch) in fields {
        path.push(key.clone());
        collect_paths(patch, path, paths);
        path.pop();
    }
}

fn removes_any_key(patch: &Value, json: &Json) -> bool {
    let Value::Map(fields) = patch else { return *patch == Value::Null };
    fields.iter().any(|(key, patch)| json.get(key).is_some_and(|json| removes_any_key(patch, json)))
}

fn only_removes_keys(patch: &Value, json: &Json) -> bool {
    let Value::Map(fields) = patch else { return false };
    json.kind() == Some(Kind::Map)
        && fields.iter().all(|(key, patch)| {
            *patch == Value::Null || json.get(key).is_some_and(|json| only_removes_keys(patch, json))
        })
}

/// Rejects a list of operations, which a merge patch would store as the new value.
fn reject_operations(patch: &Value) -> Result<(), Problem> {
    let Value::List(items) = patch else { return Ok(()) };
    let has = |key| items.iter().any(|item| item.get("op").is_some() && item.get(key).is_some());
    let advice = if has("path") {
        format!("a JSON Patch needs the header `Content-Type: {JSON_PATCH}`")
    } else if has("at") {
        "operations with `at` need the method POST".to_owned()
    } else {
        return Ok(());
    };
    Err(media::unsupported(format!("nothing was written: {advice}; to store this list, use PUT")))
}

/// Rejects a list that is probably meant as an object, because PHP encodes an array without keys as a list. With the
/// explicit media type of RFC 7396, a non-empty list replaces an object, as the standard requires.
fn reject_accidental_list(
    target: JsonEditor<'_>,
    patch: &Value,
    is_root: bool,
    is_explicit: bool,
) -> Result<(), Problem> {
    let Value::List(items) = patch else { return Ok(()) };
    let wipes = match target.kind() {
        None => false,
        Some(Kind::List) => items.is_empty() && is_root && target.size() > 0,
        Some(Kind::Map) => items.is_empty() || !is_explicit,
        Some(_) => items.is_empty() && is_root,
    };
    if !wipes {
        return Ok(());
    }
    let text = "nothing was written: a merge patch that is a list would replace the whole value; send `{}` for no \
                changes, or use PUT to replace the value";
    Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, text))
}
