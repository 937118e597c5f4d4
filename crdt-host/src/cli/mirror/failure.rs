//! The errors of a mirror.

use std::error::Error;
use std::time::Duration;

use tokio_postgres::error::SqlState;

/// The SQLSTATE classes of misconfiguration: authentication, a missing database or schema, privileges or columns, and
/// invalid parameter values.
const PERMANENT_STATES: [&str; 5] = ["28", "3D", "3F", "42", "22023"];
/// Message fragments of other permanent errors. The driver has no types for them, and PgBouncer uses one SQLSTATE for
/// all errors.
const PERMANENT_MESSAGES: [&str; 11] = [
    "invalid configuration",
    "invalid peer certificate",
    "does not support TLS",
    "received fatal alert",
    "channel binding",
    "unsupported authentication method",
    "authentication failed",
    "SSL required",
    "no such database",
    "unsupported startup parameter",
    "not allowed in statement pooling mode",
];
const CERTIFICATE_HINT: &str = "; pass the server's CA certificate with --database-ca; to skip the host name check, also set sslmode=verify-ca";

/// The cause of an interruption.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) text: String,
    /// Whether the error persists until an operator changes a setting or a permission.
    pub(super) is_permanent: bool,
    /// Whether a statement timed out, so that a smaller batch may succeed.
    pub(super) is_timeout: bool,
    state: Option<SqlState>,
}

impl Failure {
    pub(super) fn transient(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_permanent: false, is_timeout: false, state: None }
    }

    pub(super) fn permanent(text: impl Into<String>) -> Self {
        Self { is_permanent: true, ..Self::transient(text) }
    }

    pub(super) fn timed_out(time: Duration) -> Self {
        let text = format!("database: no answer within {} s, replacing the connection", time.as_secs());
        Self { is_timeout: true, ..Self::transient(text) }
    }

    /// Returns whether the server has sent an SQLSTATE of one of these classes.
    pub(super) fn is_of_class(&self, classes: &[&str]) -> bool {
        self.state.as_ref().is_some_and(|state| classes.iter().any(|class| state.code().starts_with(class)))
    }
}

impl From<tokio_postgres::Error> for Failure {
    fn from(error: tokio_postgres::Error) -> Self {
        let cause = describe(&error);
        let hint = if cause.contains("invalid peer certificate") { CERTIFICATE_HINT } else { "" };
        let mut failure =
            Self { state: error.code().cloned(), ..Self::transient(format!("database: {cause}{hint}")) };
        failure.is_permanent = failure.is_of_class(&PERMANENT_STATES)
            || PERMANENT_MESSAGES.iter().any(|words| cause.contains(words));
        // `statement_timeout`, `transaction_timeout`, and the limit of PgBouncer.
        failure.is_timeout = failure.is_of_class(&["57014", "25P04"]) || cause == "query_timeout";
        failure
    }
}

/// Formats an error with its cause. Omits the details of a server error, which can quote a whole value.
fn describe(error: &tokio_postgres::Error) -> String {
    match (error.as_db_error(), error.source()) {
        (Some(error), _) => error.message().chars().take(300).collect(),
        (None, Some(cause)) => format!("{error}: {cause}"),
        (None, None) => error.to_string(),
    }
}
