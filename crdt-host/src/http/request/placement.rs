//! Redirects requests and browser clients to a replica host of their document.

use std::collections::BTreeSet;
use std::sync::PoisonError;
use std::time::Duration;

use axum::extract::ws::close_code;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use crdt_web::server::Refusal;
use serde_json::json;

use super::wait::{Deadline, wait_for_arrival};
use crate::http::app::App;
use crate::http::auth::caller::Caller;
use crate::http::message::failure::{Failure, Reason};
use crate::http::message::problem::{Problem, json_response};

/// How long a request waits for a document to arrive from its former replica hosts.
pub(crate) const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The outcome for a name that this host cannot serve.
pub(crate) enum Reroute {
    /// The public URL of a replica host, and the names of all replica hosts if they are unreachable.
    Redirect(String, Option<Vec<String>>),
    RetryLater(&'static str, Reason),
}

impl App {
    /// Checks that this host serves a name. Call it only for a user who may read the document.
    pub(crate) async fn route(&self, name: &str, deadline: Deadline) -> Result<(), Reroute> {
        let host = self.documents.host();
        let cause = "this host is still waiting for the document from the hosts that stored it before";
        let arrived =
            wait_for_arrival(host, name, deadline.limit(ARRIVAL_TIMEOUT), || !host.is_arriving(name)).await;
        arrived.map_err(|unmet| Reroute::RetryLater(cause, unmet.reason))?;
        self.reroute(name).map_or(Ok(()), Err)
    }

    /// Like `route`, for a prefix whose names all have the same replica hosts.
    pub(crate) async fn route_list(
        &self,
        prefix: &str,
        caller: &Caller,
        deadline: Deadline,
    ) -> Option<Reroute> {
        let is_split = {
            let file = self.placement.as_ref()?.read().unwrap_or_else(PoisonError::into_inner);
            file.placement.rules().any(|(rule, _)| rule != prefix && rule.starts_with(prefix))
        };
        if is_split || !caller.0.can_read_under(prefix) {
            None
        } else {
            self.route(prefix, deadline).await.err()
        }
    }

    /// Returns the prefixes within `prefix` that the user may read and that only other hosts store.
    pub(crate) fn remote_prefixes(&self, prefix: &str, caller: &Caller) -> BTreeSet<String> {
        let Some(file) = &self.placement else { return BTreeSet::new() };
        let file = file.read().unwrap_or_else(PoisonError::into_inner);
        let below = file.placement.rules().map(|(line, _)| line).filter(|line| line.starts_with(prefix));
        let is_elsewhere = |part: &&str| caller.0.can_read_under(part) && !self.documents.host().holds(part);
        below.chain([prefix]).filter(is_elsewhere).map(str::to_owned).collect()
    }

    /// Rejects a request for more copies than there are other replica hosts.
    pub(crate) fn check_copies(&self, name: &str, copies: usize) -> Result<(), Problem> {
        let Some(file) = &self.placement else { return Ok(()) };
        let holders =
            file.read().unwrap_or_else(PoisonError::into_inner).placement.holders(name).map(<[_]>::len);
        let Some(holders) = holders.filter(|holders| copies >= *holders) else { return Ok(()) };
        let text =
            format!("nothing was written: the placement allows at most copies={} for this name", holders - 1);
        Err(Problem::new(StatusCode::BAD_REQUEST, text))
    }

    fn reroute(&self, name: &str) -> Option<Reroute> {
        let host = self.documents.host();
        let file = self.placement.as_ref()?.read().unwrap_or_else(PoisonError::into_inner);
        if host.holds(name) {
            return None;
        }
        let url = host.other_holders(name).iter().find_map(|holder| file.urls.get(holder).cloned());
        Some(match url {
            // Redirect even to an unreachable host, because the client may be able to reach it.
            Some(url) => Reroute::Redirect(
                url,
                host.check_copies(name, 1).err().map(|(_, unreachable)| unreachable.names),
            ),
            None => Reroute::RetryLater(
                "the hosts disagree on where this document is stored (their --placement files differ); give all hosts the same file",
                Reason::Busy,
            ),
        })
    }
}

impl Reroute {
    /// Builds the HTTP response: a 307 or 421 with the new location, or a 503.
    pub(crate) fn respond(self, uri: &Uri, headers: &HeaderMap) -> Response {
        let (url, unreachable) = match self {
            Self::Redirect(url, unreachable) => (url, unreachable),
            Self::RetryLater(cause, reason) => {
                return Failure::new(retry_later(cause), reason).into_response();
            }
        };
        let location = format!("{url}{}", uri.path_and_query().map_or("/", |target| target.as_str()));
        let text = "another host stores this document; send the request to `location`, with the same headers";
        let status = if can_follow_redirect(headers) {
            StatusCode::TEMPORARY_REDIRECT
        } else {
            StatusCode::MISDIRECTED_REQUEST
        };
        let mut body = json!({ "error": text, "location": location });
        if let Some(members) = unreachable {
            body["reason"] = "away".into();
            body["members"] = members.into();
        }
        let mut response = json_response(status, &body);
        let headers = response.headers_mut();
        headers.extend(HeaderValue::try_from(location).ok().map(|location| (header::LOCATION, location)));
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }
}

/// Returns the error of a host that is still catching up.
pub(crate) fn not_ready() -> Problem {
    retry_later("this host is still receiving documents from its peers")
}

pub(crate) fn retry_later(reason: &str) -> Problem {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, format!("nothing was read or written: {reason}; try again"))
}

impl From<Reroute> for Refusal {
    fn from(reroute: Reroute) -> Self {
        match reroute {
            Reroute::Redirect(url, _) => Self::moved(&url),
            Reroute::RetryLater(cause, _) => Self::new(close_code::AGAIN, cause),
        }
    }
}

/// Returns `false` for a browser that would follow a redirect without its token, or with `Origin: null`. Its script
/// could read neither the redirect nor the resulting error.
fn can_follow_redirect(headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let fetch_site = text("sec-fetch-site");
    let origin = text("origin");
    // Over plain HTTP, browsers send no `Sec-Fetch-Site`, and a same-origin read has only `Referer`.
    let is_browser = fetch_site.or(origin).or(text("referer")).is_some();
    let is_same_origin = |origin: &str| match fetch_site {
        Some(relation) => relation == "same-origin",
        None => origin.split_once("://").is_some_and(|(_, site)| Some(site) == text("host")),
    };
    if !is_browser {
        return true;
    }
    !headers.contains_key(header::AUTHORIZATION) && origin.is_none_or(is_same_origin)
}
