//! The routes of one document.

use axum::body::Bytes;
use axum::extract::Request;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use tokio::time::Instant;

use crate::access::Right;
use crate::http::message::conditions::Conditions;
use crate::http::message::failure::Failure;
use crate::http::message::{body, download};
use crate::http::request::call::Call;
use crate::http::request::read;
use crate::http::write::change::ChangeHeader;
use crate::http::write::forward::{self, Parts};

/// Returns a document or a part of it, or the conflicts in it.
pub(crate) async fn read(call: Call, headers: HeaderMap) -> Result<Response, Failure> {
    call.caller.check(&call.name, Right::Read)?;
    let memory = call.app.memory.reservation(&call.caller.0.name);
    let reply = read::read(&call, &Conditions::from_headers(&headers)?, &memory, None).await?;
    let caching = reply.etag.is_some().then_some([(header::CACHE_CONTROL, "no-store")]);
    Ok(download::with_reservation((caching, reply).into_response(), memory))
}

/// Changes a document, and responds once the change has the requested durability and replication.
pub(crate) async fn change(call: Call, request: Request) -> Result<Response, Failure> {
    let limit = call.app.limits.request_bytes;
    let memory = call.app.memory.reservation(&call.caller.0.name);
    let (method, headers) = (request.method(), request.headers());
    let creation = forward::is_creation(&call, method, headers).then(|| (method.clone(), headers.clone()));
    let head = ChangeHeader::new(call, method.clone(), Some(headers))?;
    let body = if head.has_body() { body::read_utf8(request, limit, &memory).await? } else { Bytes::new() };
    if let Some((method, headers)) = &creation {
        let parts = Parts { method, headers, batch_key: None, body: &body };
        head.call().wait_for_tokens().await?;
        if forward::needs_owner(head.call())
            && let Some(reply) = Box::pin(forward::forward(head.call(), parts)).await?
        {
            return Ok(reply.into_response());
        }
    }
    let change = head.with_body(&body, &memory).await?;
    drop(body);
    let pending = change.begin().await?;
    memory.shrink_to(pending.value_bytes());
    Ok(download::with_reservation(pending.reply(Instant::now()).await.into_response(), memory))
}
