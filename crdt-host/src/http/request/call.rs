//! Parses a request for one document, and waits until this host can serve it.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use axum::extract::{FromRequestParts, Path, Query};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use crdt_core::Json;
use crdt_core::json::pointer_steps;
use crdt_sync::Host;
use crdt_sync::host::{Dependence, Lookup, Need, OpenError, SingleUse};
use crdt_sync::status::Silent;
use serde::{Deserialize, Serialize};

use super::isolation::{HostPreference, Scope};
use super::placement::{Reroute, not_ready};
use super::reuse::Reuse;
use super::seen::SEEN;
use super::session::{REPEAT, SESSION_TIMEOUT, SessionToken};
use super::wait::{Deadline, look_up, unless_unreachable, wait_for_arrival};
use crate::access::Right;
use crate::documents::Refused;
use crate::http::accounting::UsageGuard;
use crate::http::app::App;
use crate::http::auth::caller::Caller;
use crate::http::compatibility;
use crate::http::message::failure::Failure;
use crate::http::message::media::{JSON_PATCH, json_type};
use crate::http::message::problem::Problem;
use crate::http::options::Commit;

/// The document that a request names, the user, and the parameters.
pub(crate) struct Call {
    pub(crate) app: Arc<App>,
    pub(crate) caller: Caller,
    /// The name of the document.
    pub(crate) name: String,
    pub(crate) parameters: Parameters,
    /// The states that the host must have before it responds.
    pub(crate) after: Vec<SessionToken>,
    /// The deadline for all waits of the request.
    pub(crate) until: Deadline,
    pub(crate) preference: HostPreference,
    /// `None` if the request has already waited for the document's current state.
    pub(crate) dependence: Option<Dependence>,
    /// Keeps the change charged to the user's quota until the response.
    pub(crate) usage_guard: Option<UsageGuard>,
    /// Set by `Prefer: use=once`. It ends with the request.
    pub(crate) single_use: Option<SingleUse>,
}

/// The parameters of a request.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Parameters {
    /// A JSON Pointer to a part of the document.
    pub(crate) at: String,
    /// The number of other hosts that must acknowledge a change before the response.
    pub(crate) copies: usize,
    /// The time at which the host commits a change.
    pub(crate) commit: Option<Commit>,
    /// The time after which the document is deleted.
    pub(crate) expires: Option<Expires>,
    /// Whether an event stream sends changes instead of whole values.
    pub(crate) changes: bool,
    /// Whether a read returns the losing concurrent values instead of the winner.
    pub(crate) conflicts: bool,
    /// Whether a read returns the kinds together with the value.
    pub(crate) kinds: bool,
    /// Whether a value is written only into a document that never had one.
    pub(crate) initial: bool,
    /// Whether a value is written only if the name is unused and no other host can assign it.
    pub(crate) unique: bool,
    /// A JSON Pointer to a value to include in the response to a change.
    #[serde(rename = "return")]
    pub(crate) returned: Option<String>,
    /// See [`Caller`].
    #[serde(rename = "token", skip_serializing)]
    pub(crate) _token: Option<String>,
}

impl Parameters {
    /// Rejects parameters that conflict with the method or with each other.
    fn check(&self, method: &Method) -> Result<(), &'static str> {
        let puts_document = method == Method::PUT && self.at.is_empty();
        let violations = [
            (self.kinds && !method.is_safe(), "only a read of a document can have the parameter `kinds`"),
            (self.kinds && self.conflicts, "a read can have only one of `kinds` and `conflicts`"),
            (
                self.expires.is_some() && method.is_safe(),
                "only a write request can have the parameter `expires`",
            ),
            (
                self.returned.is_some() && method.is_safe(),
                "only a write request can have the parameter `return`",
            ),
            (
                self.returned.as_deref().is_some_and(|pointer| pointer_steps(pointer).is_err()),
                "the parameter `return` must be a JSON Pointer, such as `/views`",
            ),
            (
                self.initial && !puts_document,
                "only a PUT of a whole document can have the parameter `initial`",
            ),
            (self.unique && !puts_document, "only a PUT of a whole document can have the parameter `unique`"),
            (self.unique && self.initial, "a request can have only one of `unique` and `initial`"),
            (
                self.unique && matches!(self.commit, Some(Commit::Gathered)),
                "`unique` needs a durable write before the response; leave out `commit=gathered`",
            ),
        ];
        violations.into_iter().find(|(is_violated, _)| *is_violated).map_or(Ok(()), |(_, text)| Err(text))
    }

    /// Returns how a request depends on the document's current state.
    fn dependence(&self, method: &Method, headers: &HeaderMap, exists: impl Fn() -> bool) -> Dependence {
        let has_condition = self.initial
            || self.unique
            || headers.contains_key(SEEN)
            // Each operation of a JSON Patch demands that its target or the parent exists.
            || method == Method::PATCH && json_type(method, headers).is_ok_and(|media| media == JSON_PATCH)
            || [header::IF_MATCH, header::IF_NONE_MATCH].iter().any(|name| headers.contains_key(name));
        match *method {
            _ if method.is_safe() => Dependence::Read,
            // A deletion removes only the data that this host has.
            Method::DELETE if self.at.is_empty() && !exists() => Dependence::Absence,
            Method::DELETE => Dependence::Condition,
            _ if has_condition => Dependence::Condition,
            _ => Dependence::Merge,
        }
    }
}

/// The time to live from the parameter `expires`. `None` means no expiry.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Expires(pub(crate) Option<Duration>);

impl TryFrom<String> for Expires {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        match text.parse::<u32>() {
            Ok(seconds @ 1..) => Ok(Self(Some(Duration::from_secs(seconds.into())))),
            _ if text == "never" => Ok(Self(None)),
            _ => Err(format!("use 1 to {} seconds, or `never`", u32::MAX)),
        }
    }
}

impl From<Expires> for String {
    fn from(Expires(ttl): Expires) -> Self {
        ttl.map_or_else(|| "never".to_owned(), |ttl| ttl.as_secs().to_string())
    }
}

impl FromRequestParts<Arc<App>> for Call {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Self, Response> {
        let call = Self::parse(parts, app).await.map_err(Problem::into_response)?;
        call.check_preference().map_err(Failure::into_response)?;
        let reroute = call.reroute().await.map_err(Problem::into_response)?;
        match reroute {
            Some(reroute) => Err(reroute.respond(&parts.uri, &parts.headers)),
            None => Ok(call),
        }
    }
}

impl Call {
    async fn parse(parts: &mut Parts, app: &Arc<App>) -> Result<Self, Problem> {
        let invalid = |text| Problem::new(StatusCode::BAD_REQUEST, text);
        let caller = Caller::from_request_parts(parts, app).await?;
        let name = Path::<String>::from_request_parts(parts, app).await;
        let Path(name) = name.map_err(|error| invalid(error.body_text()))?;
        let parameters = Query::try_from_uri(&parts.uri);
        let Query::<Parameters>(parameters) = parameters.map_err(|error| invalid(error.body_text()))?;
        for (name, is_set) in [("conflicts", parameters.conflicts), ("kinds", parameters.kinds)] {
            if is_set && !(parts.method.is_safe() && parts.uri.path().starts_with("/documents/")) {
                return Err(invalid(format!("only a read of a document can have the parameter `{name}`")));
            }
        }
        Self::new(app, caller, name, parameters, (&parts.method, &parts.headers))
    }

    pub(crate) fn new(
        app: &Arc<App>,
        caller: Caller,
        name: String,
        parameters: Parameters,
        (method, headers): (&Method, &HeaderMap),
    ) -> Result<Self, Problem> {
        parameters.check(method).map_err(|text| Problem::new(StatusCode::BAD_REQUEST, text))?;
        let mut after = SessionToken::from_headers(headers, &name)?;
        let first_attempt = SessionToken::from_retry_header(headers, &name)?;
        if let Some(first) = first_attempt {
            if method.is_safe() {
                return Err(Problem::new(
                    StatusCode::BAD_REQUEST,
                    format!("only a write request can have the header {REPEAT}"),
                ));
            }
            if compatibility::retries_in_first_session(app.documents.host()) {
                after.retain(|state| !matches!(state, SessionToken::All));
                after.push(first);
            }
        }
        let dependence =
            Some(parameters.dependence(method, headers, || app.documents.host().is_listed(&name)));
        let until = Deadline::from_headers(headers)?;
        let preference = HostPreference::from_headers(headers)?;
        let reuse = Reuse::from_headers(headers)?;
        let mut call = Self {
            app: app.clone(),
            caller,
            name,
            parameters,
            after,
            until,
            preference,
            dependence,
            usage_guard: None,
            single_use: None,
        };
        call.expect_reuse(reuse);
        Ok(call)
    }

    /// Applies the `Prefer: use=once` hint of the request or its batch.
    pub(crate) fn expect_reuse(&mut self, reuse: Reuse) {
        if reuse == Reuse::Unlikely && self.single_use.is_none() {
            self.single_use = Some(self.app.documents.host().use_once(&self.name));
        }
    }

    /// Declines the request if this host is isolated and the client prefers a linked one. Skipped without read
    /// permission, so that the replica hosts are not revealed.
    pub(crate) fn check_preference(&self) -> Result<(), Failure> {
        if self.caller.0.right(&self.name) < Right::Read {
            return Ok(());
        }
        self.preference.check(&self.app, Scope::Document(&self.name))
    }

    /// Returns a redirect or retry hint if this host cannot serve the document. Users without read permission get
    /// neither, so every host rejects them alike.
    pub(crate) async fn reroute(&self) -> Result<Option<Reroute>, Problem> {
        if self.caller.0.right(&self.name) < Right::Read {
            return Ok(None);
        }
        match self.app.route(&self.name, self.until).await {
            Ok(()) => self.app.check_copies(&self.name, self.parameters.copies).map(|()| None),
            Err(reroute) => Ok(Some(reroute)),
        }
    }

    /// Returns whether the request can run at once: it waits for no session, no placement and no document.
    pub(crate) fn is_ready(&self) -> bool {
        let documents = &self.app.documents;
        let is_current = |dependence| {
            documents.knows(&self.name)
                && documents.host().look_up(&mut Lookup::new(&self.name, dependence)).is_ok()
        };
        self.after.is_empty() && self.app.placement.is_none() && self.dependence.is_none_or(is_current)
    }

    /// Waits until this host has the states that the request names, and the changes of the document that it has missed.
    pub(crate) async fn wait_for_session(&self) -> Result<(), Failure> {
        let until = self.until.within(SESSION_TIMEOUT);
        self.wait_for_tokens().await?;
        let Some(dependence) = self.dependence else { return Ok(()) };
        let host = self.app.documents.host();
        let mut lookup = Lookup::new(&self.name, dependence);
        look_up(host, &mut lookup, until.limit(SESSION_TIMEOUT)).await?;
        let is_known = || host.is_listed(&self.name) || host.may_report_missing_after(&lookup);
        if is_known() {
            return Ok(());
        }
        let known = wait_for_arrival(host, &self.name, until.limit(SESSION_TIMEOUT), is_known).await;
        known.map_err(|unmet| unmet.into_failure(|_| not_ready()))?;
        // More peers may have connected during that wait.
        look_up(host, &mut lookup, until.limit(SESSION_TIMEOUT)).await
    }

    #[cfg(feature = "yjs")]
    pub(crate) async fn look_up(&self, dependence: Dependence) -> Result<(), Failure> {
        let mut lookup = Lookup::new(&self.name, dependence);
        look_up(self.app.documents.host(), &mut lookup, self.until.limit(SESSION_TIMEOUT)).await
    }

    pub(crate) async fn wait_for_tokens(&self) -> Result<(), Failure> {
        let until = self.until.within(SESSION_TIMEOUT);
        for state in &self.after {
            state.wait(&self.app, &self.name, until).await?;
        }
        Ok(())
    }

    /// If the document has expired, waits until its replica hosts have released the name or supplied a later expiry
    /// time.
    pub(crate) async fn wait_for_name(&self) -> Result<(), Failure> {
        let host = self.app.documents.host();
        let name = self.name.as_str();
        if host.expires_at(name).is_none() || host.contains(name) {
            return Ok(());
        }
        let wait = |limit| open_expired(host, name, limit);
        // Opening has its own timeout, whose error names the unresponsive members.
        let freed = Box::pin(unless_unreachable(
            host,
            (name, Need::ExpiredName),
            self.until.limit(Duration::MAX),
            wait,
        ))
        .await;
        let problem = |silent| Refused::Host(OpenError::Expired { name: name.to_owned(), silent }).into();
        freed.map_err(|unmet| unmet.into_failure(problem))
    }

    /// Flags an error about a missing document as `isolated` if unreachable hosts may have the document.
    pub(crate) fn mark_if_missing(&self, mut failure: Failure) -> Failure {
        let host = self.app.documents.host();
        failure.isolated |= matches!(failure.problem.status.as_u16(), 404 | 409 | 412)
            && !host.is_listed(&self.name)
            && host.is_isolated(&self.name);
        failure
    }

    /// Returns the document's expiry time in Unix seconds, if it has one.
    pub(crate) fn expires_at(&self) -> Option<u64> {
        Some(self.app.documents.host().expires_at(&self.name)?.duration_since(UNIX_EPOCH).ok()?.as_secs())
    }
}

/// Opens an expired document, which releases its name. On timeout, fails with the members that block the release.
async fn open_expired(host: &Host, name: &str, limit: Duration) -> Result<(), Silent> {
    match tokio::time::timeout(limit, host.open_draft::<Json>(name)).await {
        Err(_) => Err(Silent::default()),
        Ok(Err(OpenError::Expired { silent, .. })) => Err(silent),
        // The caller opens the name again, and gets any other error.
        Ok(_) => Ok(()),
    }
}
