//! Edit errors, classified so that the host can decide whether to retry.

use axum::http::StatusCode;
use crdt_core::codec::InitialError;
use crdt_core::json::{self, Kind};
use crdt_sync::TryError;

use crate::http::message::problem::Problem;
use crate::http::request::seen;

/// A failed edit. The host branches only on `cause`; `problem` is the response for the client.
#[derive(Debug)]
pub(crate) struct EditError {
    pub(crate) cause: Cause,
    pub(crate) problem: Problem,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The document lacks a path or a value that the request expects.
    Mismatch,
    /// A bounded counter has too few units.
    SoldOut,
    /// The edit could undo a change that the client has not read.
    Stale,
    /// Other hosts hold the escrow rights. The edit can succeed after a transfer.
    MissingRights,
    /// A value cannot be converted to its declared kind.
    WrongKind,
    Other,
}

impl EditError {
    pub(crate) fn mismatch(problem: Problem) -> Self {
        Self { cause: Cause::Mismatch, problem }
    }

    pub(crate) fn stale() -> Self {
        Self { cause: Cause::Stale, problem: seen::conflict() }
    }

    /// Names the operation that has failed. The first one has the number 1.
    pub(crate) fn in_operation(mut self, number: usize) -> Self {
        self.problem.text = format!("nothing was written; operation {number}: {}", self.problem.text);
        self
    }
}

impl From<json::Error> for EditError {
    fn from(error: json::Error) -> Self {
        let cause = match error {
            json::Error::Absent { .. }
            | json::Error::Kind { .. }
            | json::Error::Index { .. }
            | json::Error::Stock { .. } => Cause::Mismatch,
            json::Error::SoldOut { .. } => Cause::SoldOut,
            json::Error::Rights { .. } => Cause::MissingRights,
            json::Error::Declared { kind: Kind::Text | Kind::Counter | Kind::Stock | Kind::List } => {
                Cause::WrongKind
            }
            _ => Cause::Other,
        };
        Self { cause, problem: error.into() }
    }
}

impl From<Problem> for EditError {
    fn from(problem: Problem) -> Self {
        Self { cause: Cause::Other, problem }
    }
}

impl From<InitialError> for EditError {
    fn from(error: InitialError) -> Self {
        Problem::from(error).into()
    }
}

/// Converts a failed write to its error response.
pub(crate) fn into_problem(error: TryError<EditError>) -> Problem {
    match error {
        TryError::Closure(error) => error.problem,
        TryError::Node(error) => error.into(),
        _ => Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "nothing was written"),
    }
}
