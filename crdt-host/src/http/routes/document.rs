//! The routes of one document.

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use crdt_core::json::Value;
use tokio::time::Instant;

use crate::access::Right;
use crate::http::limits::heavy;
use crate::http::message::conditions::{self, Conditions};
use crate::http::message::problem::{Problem, json_bytes};
use crate::http::request::call::Call;
use crate::http::request::seen;
use crate::http::request::session::{self, After};
use crate::http::write::acknowledgement::Pending;
use crate::http::write::change::Change;
use crate::http::write::json_patch::check_pointer;
use crate::http::write::operation::{self, Operation};
use crate::http::write::{deletion, patch};

/// Returns a document or a part of it, or the conflicts in it.
pub(crate) async fn read(call: Call, headers: HeaderMap) -> Result<Response, Problem> {
    let Call { app, name, parameters, .. } = &call;
    call.caller.check(name, Right::Read)?;
    let (at, conditions) = (&parameters.at, Conditions::from_headers(&headers)?);
    check_pointer(at)?;
    call.wait_for_session().await?;
    let Some(node) = app.documents.find(name).await? else {
        return Ok(call.with_session(Err(Problem::absent())).await);
    };
    let found = node.read(|doc| {
        let is_small =
            doc.live_len() < heavy::ENTRIES || doc.pointer(at).is_some_and(|json| json.size() == 0);
        heavy::run(!is_small, || {
            let body = match parameters.conflicts {
                true => conditions::json_of(&doc.conflicts_at(at)),
                false => conditions::json_at(doc, at)?,
            };
            Some((conditions::digest(&body), body, doc.observe_live(), seen::items_at(doc, at)))
        })
    })?;
    let Some((digest, body, observed, items)) = found else {
        return Ok(call.with_session(Err(Problem::absent())).await);
    };
    let token = After::now(app, name, Some(node)).await.encode(name);
    let seen = if parameters.conflicts {
        None
    } else if app.documents.host().all_members_have_0_1_2() {
        Some(seen::encode(&token, at, (items, &digest), &observed))
    } else {
        // The next request can reach a host of version 0.1.1.
        seen::encode_old(&observed)
    };
    let answer = conditions.is_known(Some(&digest)).map(|is_known| {
        let answer = if is_known {
            StatusCode::NOT_MODIFIED.into_response()
        } else {
            json_bytes(StatusCode::OK, body)
        };
        let headers =
            [(header::ETAG, conditions::etag(&digest)), (header::CACHE_CONTROL, "no-store".to_owned())];
        (headers, seen.map(|seen| [(HeaderName::from_static(seen::SEEN), seen)]), answer)
    });
    Ok(session::with_token(answer.into_response(), &token))
}

/// Changes a document, and answers when the change is as safe as the client wants.
pub(crate) async fn change(call: Call, request: Request) -> Result<Response, Problem> {
    Ok(begin_change(call, request).await?.reply(Instant::now()).await.into_response())
}

/// Changes a document in memory.
pub(crate) async fn begin_change(call: Call, request: Request) -> Result<Pending, Problem> {
    match *request.method() {
        Method::PUT => replace(call, request).await,
        Method::PATCH => patch::patch(call, request).await,
        Method::DELETE => deletion::remove(call, &request.into_parts().0.headers).await,
        _ => operate(call, request).await,
    }
}

/// Makes a document or a part of it equal to a JSON value.
async fn replace(call: Call, request: Request) -> Result<Pending, Problem> {
    let mut change = Change::new(call, request.headers())?;
    let value: Value = change.body(request).await?;
    if change.call.parameters.initial {
        return change.initialize(&value).await;
    }
    change.write(&|json, at| Ok(json.set_at(at, value.clone())?)).await
}

/// Performs operations, all or none.
async fn operate(call: Call, request: Request) -> Result<Pending, Problem> {
    let mut change = Change::new(call, request.headers())?;
    let operations: Vec<Operation> = change.body(request).await?;
    change.dependence = operation::dependence(&operations, &change.call.parameters.at);
    change.write(&|json, at| operation::perform(json.at(at)?, at, &operations)).await
}
