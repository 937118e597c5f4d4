//! The session of a request about all documents below a prefix.

use std::time::Duration;

use axum::http::HeaderMap;

use super::session::{ALL, LIMIT, late, tokens};
use crate::http::app::App;
use crate::http::message::problem::Problem;

/// The time that a request waits for other hosts if it can do without them.
const COURTESY: Duration = Duration::from_secs(1);

/// Waits for the states that the headers name. Returns whether they name any.
///
/// A token does not tell its document. So the host gets the changes of all linked hosts, and never refuses the request.
pub(crate) async fn wait_below(app: &App, prefix: &str, headers: &HeaderMap) -> Result<bool, Problem> {
    if tokens(headers).any(|token| token == ALL.as_bytes()) {
        let host = app.documents.host();
        host.catch_up_below(prefix, LIMIT).await.map_err(|silent| late(&silent.to_string()))?;
    } else if tokens(headers).next().is_some() {
        hear_links(app, prefix).await;
    } else {
        return Ok(false);
    }
    Ok(true)
}

/// Gets the changes of the linked hosts below a prefix, as far as a short wait allows.
pub(crate) async fn hear_links(app: &App, prefix: &str) {
    let _ = app.documents.host().hear_links_below(prefix, COURTESY).await;
}
