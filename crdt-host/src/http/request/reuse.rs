//! The preference `use=once`: a request belongs to one pass over many documents, and keeps none of them in memory.

use axum::http::{HeaderMap, StatusCode};

use crate::http::message::conditions::preference;
use crate::http::message::problem::Problem;

/// Whether the client expects to need a document again soon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
