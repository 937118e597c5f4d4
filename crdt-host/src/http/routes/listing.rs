//! Lists document names by prefix, with pagination.

use std::num::NonZeroUsize;
use std::sync::Arc;

use axum::body::HttpBody;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::Response;
use crdt_sync::Host;
use crdt_sync::host::Coverage;
use serde::Deserialize;

use crate::access::Right;
use crate::http::app::App;
use crate::http::auth::caller::Caller;
use crate::http::limits::heavy;
use crate::http::message::download;
use crate::http::message::failure::Failure;
use crate::http::message::problem::{Problem, json_response};
use crate::http::request::isolation::HostPreference;
use crate::http::request::overview::{Gaps, wait_for_new_links, wait_for_prefix};
use crate::http::request::wait::Deadline;

/// The number of names copied at a time. Each copy blocks other requests.
const NAMES_PER_CHUNK: usize = 256;

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Page {
    prefix: String,
    /// The page begins after this name. The name need not exist.
    after: String,
    limit: Option<NonZeroUsize>,
    /// See [`Caller`].
    #[serde(rename = "token")]
    _token: Option<String>,
}

/// Lists the documents that the user may read, in byte order. If more follow, `Link` points to the next page.
pub(crate) async fn list(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let page = Query::<Page>::try_from_uri(&uri);
    let Query(page) = page.map_err(|error| Problem::new(StatusCode::BAD_REQUEST, error.body_text()))?;
    let until = Deadline::from_headers(&headers)?;
    HostPreference::from_headers(&headers)?.check_prefix(&app, &caller, &page.prefix)?;
    if let Some(reroute) = app.route_list(&page.prefix, &caller, until).await {
        return Ok(reroute.respond(&uri, &headers));
    }
    let silent = wait_for_prefix(&app, &page.prefix, &headers, until).await?;
    let host = app.documents.host();
    // Ignore a failed wait, because operators also list the documents of a host that is not ready.
    if host.coverage(&page.prefix) == Coverage::Arriving {
        let _ = wait_for_new_links(host, &page.prefix, until).await;
    }
    // Check completeness first, because the last documents can arrive while the names are copied.
    let gaps = Gaps { is_incomplete: !host.coverage(&page.prefix).is_complete(), silent };
    let mut response = heavy::run(host.document_count() > heavy::ENTRIES / 4, || page.respond(host, &caller));
    response.headers_mut().extend(gaps.headers());
    let remote_prefixes = app.remote_prefixes(&page.prefix, &caller);
    if !remote_prefixes.is_empty() {
        let pairs = remote_prefixes.iter().map(|part| ("prefix", part));
        let query = HeaderValue::try_from(
            form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish(),
        );
        response.headers_mut().insert("crdt-elsewhere", query.expect("an encoded query is visible ASCII"));
    }
    let memory = app.memory.reservation(&caller.0.name);
    memory.try_resize(response.body().size_hint().lower() as usize)?;
    Ok(download::with_reservation(response, memory))
}

impl Page {
    fn respond(&self, host: &Host, caller: &Caller) -> Response {
        let chunk = |after: &str| {
            Some(host.documents_after(&self.prefix, after, NAMES_PER_CHUNK)).filter(|names| !names.is_empty())
        };
        let matching = std::iter::successors(chunk(&self.after), |names| chunk(names.last()?)).flatten();
        let mut readable = matching.filter(|name| caller.0.right(name) >= Right::Read);
        let names: Vec<_> =
            readable.by_ref().take(self.limit.map_or(usize::MAX, NonZeroUsize::get)).collect();
        let mut response = json_response(StatusCode::OK, &names);
        if let (Some(last), Some(_)) = (names.last(), readable.next()) {
            let query = form_urlencoded::Serializer::new(String::new())
                .extend_pairs([
                    ("prefix", &self.prefix),
                    ("after", last),
                    ("limit", &names.len().to_string()),
                ])
                .finish();
            // A proxy can serve the host below a path, so the link is relative.
            let link = HeaderValue::try_from(format!("<documents?{query}>; rel=\"next\""));
            response.headers_mut().insert(header::LINK, link.expect("an encoded query is visible ASCII"));
        }
        response
    }
}
