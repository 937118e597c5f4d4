//! The session of a request about all documents below a prefix.

use std::time::Duration;

use axum::http::HeaderMap;

use super::session::{ALL, LIMIT, late, tokens};
use crate::http::app::App;
use crate::http::message::problem::Problem;

/// The time that a request with the token of one document waits for other hosts.
const COURTESY: Duration = Duration::from_secs(1);

/// Waits for the states that the headers name. Returns whether they name any.
///
/// A token does not tell its document. So the host gets the changes of all linked hosts, and never refuses the request.
pub(crate) async fn wait_below(app: &App, prefix: &str, headers: &HeaderMap) -> Result<bool, Problem> {
    let host = app.documents.host();
    if tokens(headers).any(|token| token == ALL.as_bytes()) {
        host.catch_up_below(prefix, LIMIT).await.map_err(|silent| late(&silent.to_string()))?;
    } else if tokens(headers).next().is_some() {
        let _ = host.hear_links_below(prefix, COURTESY).await;
    } else {
        return Ok(false);
    }
    Ok(true)
}
