//! The routes of one document.

use axum::body::Bytes;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Response};
use crdt_core::json::pointer_steps;
use crdt_core::{Doc, Json};
use tokio::time::Instant;

use crate::access::Right;
use crate::http::limits::heavy;
use crate::http::message::conditions::{self, Conditions};
use crate::http::message::problem::{Problem, json_bytes};
use crate::http::message::{body, download};
use crate::http::request::call::Call;
use crate::http::request::seen;
use crate::http::request::session::{self, After};
use crate::http::write::change::Head;

/// Returns a document or a part of it, or the conflicts in it.
pub(crate) async fn read(call: Call, headers: HeaderMap) -> Result<Response, Problem> {
    let Call { app, name, parameters, .. } = &call;
    call.caller.check(name, Right::Read)?;
    let (at, conditions) = (&parameters.at, Conditions::from_headers(&headers)?);
    pointer_steps(at)?;
    call.wait_for_session().await?;
    let Some(node) = app.documents.find(name).await? else {
        return Ok(call.with_session(Err(Problem::absent())).await);
    };
    let look = |doc: &Doc<Json>| {
        let is_small =
            doc.live_len() < heavy::ENTRIES || doc.pointer(at).is_some_and(|json| json.size() == 0);
        heavy::run(!is_small, || {
            let body = match parameters.conflicts {
                true => conditions::json_of(&doc.conflicts_at(at)),
                false => conditions::json_at(doc, at)?,
            };
            Some((conditions::digest(&body), body, doc.observe_live(), seen::items_at(doc, at)))
        })
    };
    let share = app.memory.share(&call.caller.0.name);
    let found = loop {
        let found = node.read(look)?;
        let bytes = found.as_ref().map_or(0, |(_, body, ..)| body.len());
        if share.try_resize(bytes).is_ok() {
            break found;
        }
        // The wait must not keep the answer.
        drop(found);
        share.resize(bytes).await?;
    };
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
    Ok(download::with_share(session::with_token(answer.into_response(), &token), share))
}

/// Changes a document, and answers when the change is as safe as the client wants.
pub(crate) async fn change(call: Call, request: Request) -> Result<Response, Problem> {
    let most = call.app.limits.request_bytes;
    let share = call.app.memory.share(&call.caller.0.name);
    let head = Head::new(call, request.method().clone(), request.headers())?;
    let body = if head.has_body() { body::decoded(request, most, &share).await? } else { Bytes::new() };
    let change = head.with_body(&body, &share).await?;
    drop(body);
    let pending = change.begin().await?;
    drop(share);
    Ok(pending.reply(Instant::now()).await.into_response())
}
