//! The hint `Prefer: use=once`: the request is part of a scan, so its documents should not stay loaded.

use axum::http::{HeaderMap, StatusCode};

use crate::http::message::conditions::preference;
use crate::http::message::problem::Problem;

/// Whether the client expects to need a document again soon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize, serde::Serialize)]
pub(crate) enum Reuse {
    Likely,
    /// `Prefer: use=once`.
    Unlikely,
}

impl Reuse {
    pub(crate) fn from_headers(headers: &HeaderMap) -> Result<Self, Problem> {
        match preference(headers, "use") {
            None => Ok(Self::Likely),
            Some("once") => Ok(Self::Unlikely),
            Some(_) => {
                Err(Problem::new(StatusCode::BAD_REQUEST, "`use` in the header Prefer must be `once`"))
            }
        }
    }
}
