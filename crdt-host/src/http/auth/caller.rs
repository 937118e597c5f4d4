//! Authenticates requests, and detects when a user's access expires or is revoked.

use std::future::pending;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, Uri, header};

use crate::access::{Credential, Right, User};
use crate::http::app::App;
use crate::http::message::problem::Problem;
use crate::jwt::Rejection;

/// The authenticated user of a request. As an extractor, it rejects requests that lack a valid token or exceed the
/// user's rate limit.
///
/// The token is in the header `Authorization: Bearer …`. Browsers cannot set this header for event streams, so the
/// query parameter `token` is possible too.
#[derive(Clone, Debug)]
pub struct Caller(pub Arc<User>);

impl Caller {
    /// Checks the permission for a document. Without read permission, the document appears not to exist.
    ///
    /// # Errors
    /// If the user lacks the permission.
    pub fn check(&self, document: &str, needed: Right) -> Result<(), Problem> {
        match self.0.right(document) {
            right if right >= needed => Ok(()),
            Right::None => Err(Problem::not_found()),
            _ => Err(Problem::new(StatusCode::FORBIDDEN, "you may only read this document")),
        }
    }

    pub(crate) fn check_operator(&self) -> Result<(), Problem> {
        let text = "this endpoint needs a token with the permission `operator`";
        if self.0.is_operator() { Ok(()) } else { Err(Problem::new(StatusCode::FORBIDDEN, text)) }
    }
}

impl FromRequestParts<Arc<App>> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Self, Problem> {
        let user = app.authenticate(token_of(parts)).await.map_err(|rejection| match rejection {
            Some(rejection @ Rejection::NoKeys) => {
                Problem::new(StatusCode::SERVICE_UNAVAILABLE, rejection.to_string())
            }
            Some(rejection) => Problem::new(StatusCode::UNAUTHORIZED, rejection.to_string()),
            None => {
                let text = "send a valid token in the header `Authorization: Bearer TOKEN`";
                Problem::new(StatusCode::UNAUTHORIZED, text)
            }
        })?;
        if app.admits_request(&user, 1.0) {
            return Ok(Self(user));
        }
        let text = format!(
            "rate limit exceeded: you may send {} requests per second (--max-rate); try again later",
            app.limits.rate
        );
        Err(Problem::new(StatusCode::TOO_MANY_REQUESTS, text))
    }
}

pub(crate) fn token_of(parts: &Parts) -> Option<&str> {
    bearer_token(&parts.headers).or_else(|| query_token(&parts.uri))
}

fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// Returns the `token` query parameter. Tokens are hexadecimal, or base64url with dots, so they need no
/// percent-decoding.
fn query_token(uri: &Uri) -> Option<&str> {
    uri.query()?.split('&').find_map(|pair| pair.strip_prefix("token="))
}

impl App {
    /// Returns the user of a token. The error is `None` for a token that is not in the token file and does not look
    /// like a JWT.
    pub(crate) async fn authenticate(&self, token: Option<&str>) -> Result<Arc<User>, Option<Rejection>> {
        if let Some(user) = self.users.find(token) {
            return Ok(user);
        }
        let Some(jwt) = &self.jwt else { return Err(None) };
        let Some(token) = token.filter(|token| token.contains('.')) else { return Err(None) };
        let user = jwt.authenticate(token).await?;
        // Prevent impersonation: documents, limits and presence are keyed by name, and JWT users can often choose
        // theirs.
        if self.users.has_name(&user.name) {
            let text = "the user name in the JWT is already taken by a user of the token file";
            return Err(Some(Rejection::Invalid(text.to_owned())));
        }
        Ok(Arc::new(user))
    }

    /// Waits until the user's token becomes invalid, the permission for `document` changes, or the document moves to
    /// other hosts. Permissions above `max_right` count as equal. Returns the reason.
    pub(crate) async fn access_ends(&self, user: &User, document: &str, max_right: Right) -> &'static str {
        let right_changes = async {
            let mut reloads = self.reloads.subscribe();
            while self.users.right(user, document).min(max_right) == user.right(document).min(max_right) {
                if !self.documents.host().holds(document) {
                    return "the document has moved to other hosts";
                }
                // The channel cannot close, because `self` owns the sender.
                let _ = reloads.changed().await;
            }
            "your permissions have changed"
        };
        tokio::select! {
            reason = right_changes => reason,
            reason = self.token_invalidated(user) => reason,
        }
    }

    /// Waits until the user's token becomes invalid, or the set of readable documents changes.
    pub(crate) async fn read_access_ends(&self, user: &User) {
        let rights_change = async {
            let mut reloads = self.reloads.subscribe();
            while self.users.has_same_read_access(user) {
                // The channel cannot close, because `self` owns the sender.
                let _ = reloads.changed().await;
            }
        };
        tokio::select! {
            () = rights_change => {}
            _ = self.token_invalidated(user) => {}
        }
    }

    async fn token_invalidated(&self, user: &User) -> &'static str {
        match (&self.jwt, user.credential) {
            (Some(jwt), Credential::Signed { key, ends }) => jwt.until_invalid(key, ends).await,
            _ => pending().await,
        }
    }
}
