//! Performs the creations that other hosts have [forwarded](super::forward) to this one.

use std::sync::Arc;

use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use crdt_sync::host::IncomingCall;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::change::ChangeHeader;
use super::forward::{Creation, Delivery};
use crate::access::User;
use crate::http::app::App;
use crate::http::auth::caller::Caller;
use crate::http::message::conditions::json_of;
use crate::http::message::failure::Failure;
use crate::http::message::problem::Problem;
use crate::http::request::call::Call;
use crate::http::request::reply::Reply;
use crate::http::request::wait::Deadline;

/// Serves the calls of other hosts until the host stops. Then answers those that it has accepted.
pub(crate) async fn serve(app: Arc<App>) {
    let mut calls = app.documents.host().incoming_calls();
    let mut running = JoinSet::new();
    loop {
        tokio::select! {
            call = calls.recv() => match call {
                Some(call) => _ = running.spawn(respond(app.clone(), call)),
                None => break,
            },
            Some(_) = running.join_next() => {}
            () = app.stopped(), if !calls.is_closed() => calls.close(),
        }
    }
    while running.join_next().await.is_some() {}
}

async fn respond(app: Arc<App>, call: IncomingCall) {
    let reply = perform(&app, &call.request).await.unwrap_or_else(|failure| Some(failure.into()));
    call.respond(&reply.as_ref().map(json_of).unwrap_or_default());
}

/// Returns the response, or `None` if this host can neither decide nor pass the request on.
async fn perform(app: &Arc<App>, request: &[u8]) -> Result<Option<Reply>, Failure> {
    let mut creation: Creation = serde_json::from_slice(request).map_err(malformed)?;
    let until = Deadline::default().within(creation.wait);
    match creation.deliver(app.documents.host(), until).await? {
        Delivery::Local => {}
        Delivery::Decided(reply) => return Ok(Some(reply)),
        Delivery::NoRoute => return Ok(None),
    }
    let Creation { name, user, roles, method, parameters, headers: pairs, batch_key, body, reuse, .. } =
        creation;
    let method = Method::try_from(method.as_str()).map_err(malformed)?;
    let mut headers = HeaderMap::new();
    for (header, value) in pairs {
        let header = HeaderName::try_from(header).map_err(malformed)?;
        headers.append(header, HeaderValue::try_from(value).map_err(malformed)?);
    }
    let caller = Caller(Arc::new(User::forwarded(&user, roles)));
    let mut call = Call::new(app, caller, name, parameters, (&method, &headers))?;
    call.until = until;
    call.expect_reuse(reuse);
    let memory = app.memory.reservation(&call.caller.0.name);
    let head = ChangeHeader::new(call, method, Some(&headers))?.in_batch(batch_key, false);
    let pending = head.with_body(body.as_bytes(), &memory).await?.begin().await?;
    Ok(Some(pending.reply(Instant::now()).await))
}

fn malformed(error: impl std::fmt::Display) -> Problem {
    let text =
        format!("nothing was written: the owner of the name cannot read the forwarded request: {error}");
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, text)
}
