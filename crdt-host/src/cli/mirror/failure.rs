//! The errors of a mirror.

use std::error::Error;

/// The cause of an interruption.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) text: String,
    /// Whether a person must change a setting or a right.
    pub(super) is_lasting: bool,
}

impl Failure {
    pub(super) fn passing(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_lasting: false }
    }

    pub(super) fn lasting(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_lasting: true }
    }
}

impl From<tokio_postgres::Error> for Failure {
    fn from(error: tokio_postgres::Error) -> Self {
        let text = format!("database: {}", describe(&error));
        // Signing in, a missing database or schema, and rights or columns.
        let is_refused = is_of_class(&error, &["28", "3D", "3F", "42"]);
        // The library has no types for these.
        let is_setting = ["invalid configuration", "invalid peer certificate", "does not support TLS"];
        Self { is_lasting: is_refused || is_setting.iter().any(|words| text.contains(words)), text }
    }
}

/// Returns whether the server has sent an SQLSTATE of one of these classes.
pub(super) fn is_of_class(error: &tokio_postgres::Error, classes: &[&str]) -> bool {
    error.code().is_some_and(|state| classes.iter().any(|class| state.code().starts_with(class)))
}

/// Returns an error with its cause. The details of a server's error can quote a whole value, and are left out.
pub(super) fn describe(error: &tokio_postgres::Error) -> String {
    match (error.as_db_error(), error.source()) {
        (Some(error), _) => error.message().chars().take(300).collect(),
        (None, Some(cause)) => format!("{error}: {cause}"),
        (None, None) => error.to_string(),
    }
}
