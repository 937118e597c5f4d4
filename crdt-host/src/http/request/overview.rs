//! The session of a request about all documents below a prefix.

use axum::http::{HeaderMap, StatusCode};

use super::session::{ALL, LIMIT, late, tokens};
use crate::http::app::App;
use crate::http::message::problem::Problem;

/// Waits for the states that the headers name. Returns whether they name any.
///
/// A token does not tell its document. So the host gets the changes of all linked hosts.
pub(crate) async fn wait_below(app: &App, prefix: &str, headers: &HeaderMap) -> Result<bool, Problem> {
    if tokens(headers).any(|token| token == ALL.as_bytes()) {
        let host = app.documents.host();
        host.catch_up_below(prefix, LIMIT).await.map_err(|silent| late(&silent.to_string()))?;
    } else if tokens(headers).next().is_some() {
        hear_links(app, prefix).await?;
    } else {
        return Ok(false);
    }
    Ok(true)
}

/// Gets the changes of the linked hosts below a prefix. Fails if they still arrive after the limit.
pub(crate) async fn hear_links(app: &App, prefix: &str) -> Result<(), Problem> {
    app.documents.host().hear_links_below(prefix, LIMIT).await.map_err(|busy| {
        let hosts = busy.names.join(", ");
        let text = format!("nothing was read or written: changes from {hosts} are still arriving; try again, or use that host");
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, text)
    })
}
