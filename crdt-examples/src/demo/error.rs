//! Errors of the demo.

use std::fmt;
use std::io;
use std::time::Duration;

use super::messages::RegionId;

/// The reason for an early end of the demo.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The process of a region did not start, exited, or sent an unexpected response.
    Process { place: RegionId, what: String },
    /// A region could not execute a command.
    Refused { place: RegionId, reason: String },
    /// A wait timed out.
    Late { waited: Duration, what: String },
    /// A region shows a wrong state.
    Wrong(String),
    /// The reader of the output has closed it.
    Output(io::Error),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Process { place, what } => write!(f, "the process of {place} {what}"),
            Self::Refused { place, reason } => write!(f, "a command failed in {place}: {reason}"),
            Self::Late { waited, what } => write!(f, "timed out after {waited:?}: {what}"),
            Self::Wrong(what) => f.write_str(what),
            Self::Output(error) => write!(f, "cannot print: {error}"),
        }
    }
}

impl std::error::Error for Failure {}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}
