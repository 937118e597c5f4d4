//! One connection to PostgreSQL, with a timeout for each response.
//!
//! A connection pooler can run each transaction on a different backend, so no lock, setting or prepared statement
//! outlives its transaction. After an error, the caller drops the session, and the server rolls back any open
//! transaction.

use std::cell::Cell;
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::timeout;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Row};

use super::failure::Failure;

/// The initial and maximum response timeout. The timeout doubles whenever it expires, because a statement can
/// legitimately be that slow.
pub(super) const INITIAL_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_TIMEOUT: Duration = Duration::from_secs(3600);
/// Begins a transaction whose locks the server releases after 30 seconds if the mirror hangs or loses power.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL client_min_messages = warning;
    SET LOCAL tcp_keepalives_idle = 10; SET LOCAL tcp_keepalives_interval = 5; SET LOCAL tcp_keepalives_count = 4;
    SET LOCAL tcp_user_timeout = 30000;
    SELECT set_config('idle_in_transaction_session_timeout', '30s', true)
    WHERE current_setting('idle_in_transaction_session_timeout') = '0'";
/// The variables that libpq turns into settings of the server. Triggers can depend on them.
const VARIABLES: [(&str, &str); 3] = [("PGTZ", "timezone"), ("PGDATESTYLE", "datestyle"), ("PGGEQO", "geqo")];

/// A statement parameter. The explicit type avoids a named prepared statement.
pub(super) type Argument<'a> = (&'a (dyn ToSql + Sync), Type);

pub(super) struct Session<'a> {
    pub(super) client: Client,
    /// The task that owns the socket.
    pub(super) task: AbortHandle,
    pub(super) query_timeout: &'a Cell<Duration>,
}

impl Session<'_> {
    /// Begins a transaction, and runs these statements in it.
    pub(super) async fn begin(&self, statements: &str) -> Result<(), Failure> {
        self.run(&format!("{BEGIN}; {statements}")).await?;
        for (variable, setting) in VARIABLES {
            let value = std::env::var(variable).unwrap_or_default();
            if !value.is_empty() && !value.eq_ignore_ascii_case("default") {
                self.query("SELECT set_config($1, $2, true)", &[text(&setting), text(&value)]).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn run(&self, statements: &str) -> Result<(), Failure> {
        self.with_timeout(self.client.batch_execute(statements)).await
    }

    pub(super) async fn query(
        &self,
        statement: &str,
        arguments: &[Argument<'_>],
    ) -> Result<Vec<Row>, Failure> {
        self.with_timeout(self.client.query_typed(statement, arguments)).await
    }

    /// Returns the first row. An empty result is an error: another writer has modified the position table.
    pub(super) async fn query_row(
        &self,
        statement: &str,
        arguments: &[Argument<'_>],
    ) -> Result<Row, Failure> {
        let first = self.query(statement, arguments).await?.into_iter().next();
        first.ok_or_else(|| {
            Failure::transient("another process has changed the mirror's feed position or emptied its table")
        })
    }

    async fn with_timeout<T>(
        &self,
        response: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, Failure> {
        let limit = self.query_timeout.get();
        let Ok(response) = timeout(limit, response).await else {
            // Otherwise the task would keep the socket open until the response arrives.
            self.task.abort();
            self.query_timeout.set(MAX_TIMEOUT.min(2 * limit));
            return Err(Failure::timed_out(limit));
        };
        Ok(response?)
    }
}

pub(super) fn text(value: &(dyn ToSql + Sync)) -> Argument<'_> {
    (value, Type::TEXT)
}

pub(super) fn texts(values: &(dyn ToSql + Sync)) -> Argument<'_> {
    (values, Type::TEXT_ARRAY)
}

pub(super) fn number(value: &i64) -> Argument<'_> {
    (value, Type::INT8)
}
