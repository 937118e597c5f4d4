//! A request about one document.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{FromRequestParts, Path, Query};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use super::placement::Detour;
use super::session::{After, with_token};
use crate::access::Right;
use crate::http::accounting::Hold;
use crate::http::app::App;
use crate::http::auth::caller::Caller;
use crate::http::message::problem::Problem;
use crate::http::options::Commit;

/// The document that a request names, the user, and the parameters.
pub(crate) struct Call {
    pub(crate) app: Arc<App>,
    pub(crate) caller: Caller,
    /// The name of the document.
    pub(crate) name: String,
    pub(crate) parameters: Parameters,
    /// The states that the host must have before it answers.
    pub(crate) after: Vec<After>,
    /// Keeps a change in the usage of its user until the answer.
    pub(crate) hold: Option<Hold>,
}

/// The parameters of a request.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Parameters {
    /// A JSON Pointer to a part of the document.
    pub(crate) at: String,
    /// The number of other hosts that must have a change before the answer.
    pub(crate) copies: usize,
    /// The time at which the host commits a change.
    pub(crate) commit: Option<Commit>,
    /// The time after which the document is deleted.
    pub(crate) expires: Option<Expires>,
    /// Whether an event stream sends changes instead of whole values.
    pub(crate) changes: bool,
    /// Whether a read returns the values that lost, instead of the value.
    pub(crate) conflicts: bool,
    /// Whether a value is written only into a document that never had one.
    pub(crate) initial: bool,
    /// See [`Caller`].
    #[serde(rename = "token")]
    pub(crate) _token: Option<String>,
}

/// The value of the parameter `expires`. `None` is never.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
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

impl FromRequestParts<Arc<App>> for Call {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Self, Response> {
        let call = Self::read(parts, app).await.map_err(Problem::into_response)?;
        match call.detour().await.map_err(Problem::into_response)? {
            Some(detour) => Err(detour.answer(&parts.uri, &parts.headers)),
            None => Ok(call),
        }
    }
}

impl Call {
    async fn read(parts: &mut Parts, app: &Arc<App>) -> Result<Self, Problem> {
        let invalid = |text| Problem::new(StatusCode::BAD_REQUEST, text);
        let caller = Caller::from_request_parts(parts, app).await?;
        let name = Path::<String>::from_request_parts(parts, app).await;
        let Path(name) = name.map_err(|error| invalid(error.body_text()))?;
        let parameters = Query::try_from_uri(&parts.uri);
        let Query::<Parameters>(parameters) = parameters.map_err(|error| invalid(error.body_text()))?;
        if parameters.expires.is_some() && parts.method.is_safe() {
            return Err(invalid("only a change can have the parameter `expires`".to_owned()));
        }
        if parameters.conflicts && !(parts.method.is_safe() && parts.uri.path().starts_with("/documents/")) {
            return Err(invalid("only a read of a document can have the parameter `conflicts`".to_owned()));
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
        if parameters.initial && (method != Method::PUT || !parameters.at.is_empty()) {
            let text = "only a PUT of a whole document can have the parameter `initial`";
            return Err(Problem::new(StatusCode::BAD_REQUEST, text));
        }
        let after = After::from_headers(headers, &name)?;
        Ok(Self { app: app.clone(), caller, name, parameters, after, hold: None })
    }

    /// Returns why this host does not serve the document. A user without a right gets the same refusal from each host.
    pub(crate) async fn detour(&self) -> Result<Option<Detour>, Problem> {
        if self.caller.0.right(&self.name) < Right::Read {
            return Ok(None);
        }
        match self.app.route(&self.name).await {
            Ok(()) => self.app.check_copies(&self.name, self.parameters.copies).map(|()| None),
            Err(detour) => Ok(Some(detour)),
        }
    }

    /// Waits until this host has the states that the request names.
    pub(crate) async fn wait_for_session(&self) -> Result<(), Problem> {
        for state in &self.after {
            state.wait(&self.app, &self.name).await?;
        }
        Ok(())
    }

    /// Adds a token to an answer, also to a refusal that depends on the document. The request must have waited for its
    /// own tokens.
    pub(crate) async fn with_session(&self, answer: Result<Response, Problem>) -> Response {
        let token = After::now(&self.app, &self.name, None).await.encode(&self.name);
        with_token(answer.into_response(), &token)
    }
}
