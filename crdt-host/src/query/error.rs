//! Errors during the execution of a query.

use std::fmt;

use rusqlite::ErrorCode;

/// The reason why a valid query has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum QueryError {
    /// The query has exceeded its time limit.
    TimedOut,
    /// A sum is beyond the range of a double.
    Overflow,
    /// The user has exceeded the rate limit.
    RateLimited,
    /// A later attempt can succeed.
    Transient(String),
    /// The file needs to be replaced.
    Damaged(String),
    /// The file cannot be read or written, for example because the disk is full.
    Disk(String),
}

impl QueryError {
    pub(super) fn transient(cause: impl ToString) -> Self {
        Self::Transient(cause.to_string())
    }
}

impl fmt::Display for QueryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TimedOut => f.write_str(
                "the query needs more than 2 s; use a longer prefix, compare a field for equality, or leave out \
                 `count` and `sum`",
            ),
            Self::Overflow => f.write_str("a sum is too large for a JSON number"),
            Self::RateLimited => {
                f.write_str("rate limit exceeded: each 5 ms of your queries count as one request for \
                    --max-rate; try again later")
            }
            Self::Transient(cause) => write!(f, "{cause}; try again"),
            Self::Damaged(cause) => write!(f, "the query database is damaged ({cause}); try again"),
            Self::Disk(cause) => write!(f, "the host cannot update its query database ({cause}); try again later"),
        }
    }
}

impl From<rusqlite::Error> for QueryError {
    fn from(error: rusqlite::Error) -> Self {
        match error.sqlite_error_code() {
            // Without a code, a row is missing or has a wrong type.
            None
            | Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase | ErrorCode::ConstraintViolation) => {
                Self::Damaged(error.to_string())
            }
            Some(ErrorCode::DatabaseBusy) => Self::transient("the query database is busy"),
            // SQLite's message would reveal the path of the file.
            Some(ErrorCode::CannotOpen) => Self::Disk("cannot open the file".to_owned()),
            Some(_) => Self::Disk(error.to_string()),
        }
    }
}

impl From<std::io::Error> for QueryError {
    fn from(error: std::io::Error) -> Self {
        Self::Disk(error.to_string())
    }
}

/// Runs disk I/O on the blocking thread pool.
pub(super) async fn blocking<R: Send + 'static>(
    work: impl FnOnce() -> Result<R, QueryError> + Send + 'static,
) -> Result<R, QueryError> {
    tokio::task::spawn_blocking(work).await.map_err(QueryError::transient)?
}
