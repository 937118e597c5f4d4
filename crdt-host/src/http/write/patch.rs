//! PATCH requests.

use axum::extract::Request;
use axum::http::StatusCode;
use crdt_core::JsonEditor;
use crdt_core::json::{Kind, Value};

use super::acknowledgement::Pending;
use super::change::Change;
use super::json_patch::JsonPatch;
use crate::http::message::media::{self, JSON_PATCH, MERGE_PATCH};
use crate::http::message::problem::Problem;
use crate::http::request::call::Call;
use crate::http::request::seen::Dependence;

/// Applies a JSON Patch or a JSON Merge Patch. The media type decides.
pub(crate) async fn patch(call: Call, request: Request) -> Result<Pending, Problem> {
    let most = call.app.limits.request_bytes;
    let mut change = Change::new(call, request.headers())?;
    let kind = media::json_type(request.headers())?;
    let patch: Value = change.body(request).await?;
    if kind == JSON_PATCH {
        let patch = JsonPatch::parse(patch)?;
        change.is_heavy |= patch.copies();
        return change.write(&|json, at| patch.apply(json, at, most)).await;
    }
    refuse_operations(&patch)?;
    change.dependence = Dependence::Fields;
    change
        .write(&|json, at| {
            let place = json.at(at)?;
            refuse_wiping(place, &patch, at.is_empty(), kind == MERGE_PATCH)?;
            Ok(place.merge_patch(&patch)?)
        })
        .await
}

/// Refuses a list of operations. As a merge patch, it would become the value.
fn refuse_operations(patch: &Value) -> Result<(), Problem> {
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

/// Refuses a list that is probably meant as an object. PHP encodes an array without keys as a list. If the client names the
/// media type of RFC 7396, a list with items replaces an object as that standard says.
fn refuse_wiping(place: JsonEditor<'_>, patch: &Value, is_root: bool, is_named: bool) -> Result<(), Problem> {
    let Value::List(items) = patch else { return Ok(()) };
    let wipes = match place.kind() {
        None => false,
        Some(Kind::List) => items.is_empty() && is_root && place.size() > 0,
        Some(Kind::Map) => items.is_empty() || !is_named,
        Some(_) => items.is_empty() && is_root,
    };
    if !wipes {
        return Ok(());
    }
    let text = "nothing was written: a merge patch that is a list would replace the whole value; send `{}` for no \
                changes, or use PUT to replace the value";
    Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, text))
}
