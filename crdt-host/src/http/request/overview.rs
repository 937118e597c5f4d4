//! The session of a request about all documents below a prefix.

use axum::http::{HeaderMap, StatusCode};
use crdt_sync::proto::Need;

use super::session::{ALL, LIMIT, late, tokens};
use super::wait::{Deadline, unless_away};
use crate::http::app::App;
use crate::http::message::failure::Failure;
use crate::http::message::problem::Problem;

/// Waits for the states that the headers name. Returns whether they name any.
///
/// A token does not tell its document. So the host gets the changes of all linked hosts.
pub(crate) async fn wait_below(
    app: &App,
    prefix: &str,
    headers: &HeaderMap,
    deadline: Deadline,
) -> Result<bool, Failure> {
    if tokens(headers).any(|token| token == ALL.as_bytes()) {
        let host = app.documents.host();
        let wait = |limit| host.catch_up_below(prefix, limit);
        let heard = unless_away(host, (prefix, Need::AllBelow), deadline.limit(LIMIT), wait).await;
        heard.map_err(|unmet| unmet.refusal(|silent| late(&silent.to_string())))?;
    } else if tokens(headers).next().is_some() {
        hear_links(app, prefix, deadline).await?;
    } else {
        return Ok(false);
    }
    Ok(true)
}

/// Gets the changes of the linked hosts below a prefix. Fails if they still arrive after the limit.
pub(crate) async fn hear_links(app: &App, prefix: &str, deadline: Deadline) -> Result<(), Problem> {
    app.documents.host().hear_links_below(prefix, deadline.limit(LIMIT)).await.map_err(|busy| {
        let hosts = busy.names.join(", ");
        let text = format!("nothing was read or written: changes from {hosts} are still arriving; try again, or use that host");
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, text)
    })
}
