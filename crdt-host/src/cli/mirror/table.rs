//! The table of documents, and the table of positions beside it.
//!
//! A mirror holds an advisory lock for its table and prefix, so a second one waits. Each transaction also checks the stored
//! position. So a mirror without the lock, or with a database that has lost commits, writes nothing.

use std::time::Duration;

use tokio::time::sleep;
use tokio_postgres::{Client, Transaction};

use super::failure::{Failure, describe, is_of_class};
use super::row::{Action, Row, table_name};

/// PostgreSQL shortens longer names without an error.
const MAX_NAME: usize = 63;
const SUFFIX: &str = "_position";
/// The SQLSTATE classes with which a row is refused: data, constraints, limits, and errors of triggers.
/// An allocation above 1 GB is an internal error.
const REFUSALS: [&str; 7] = ["22", "23", "27", "44", "54", "P0", "XX000"];
/// The interval in which a second mirror asks for the lock.
const STANDBY: Duration = Duration::from_millis(500);
/// The server frees the lock of a mirror that has lost power after half a minute. Constraints must fail at their row.
const SESSION: &str = "SET tcp_keepalives_idle = 10; SET tcp_keepalives_interval = 5; SET tcp_keepalives_count = 4;
    SET tcp_user_timeout = 30000; SET client_min_messages = warning; SET default_transaction_isolation = 'read committed'";
const LACKING: &str = "the host lacks this document; the value can be old";
/// Selects the rows of the prefix `$1`.
const OWN: &str = "starts_with(name, $1) AND name >= $1";

/// The quoted names of both tables.
#[derive(Debug)]
pub(super) struct Names {
    rows: String,
    positions: String,
}

impl Names {
    pub(super) fn new(given: &str) -> Result<Self, String> {
        let (schema, table) =
            given.split_once('.').map_or((None, given), |(schema, table)| (Some(schema), table));
        let most = MAX_NAME - SUFFIX.len();
        if !(1..=most).contains(&table.len())
            || schema.is_some_and(|schema| !(1..=MAX_NAME).contains(&schema.len()))
        {
            return Err(format!("--table takes TABLE or SCHEMA.TABLE, and a table has 1 to {most} bytes"));
        }
        let quoted = |name: &str| format!("\"{}\"", name.replace('"', "\"\""));
        let schema = schema.map_or_else(String::new, |schema| quoted(schema) + ".");
        Ok(Self {
            rows: schema.clone() + &quoted(table),
            positions: schema + &quoted(&format!("{table}{SUFFIX}")),
        })
    }
}

/// The rows of one prefix.
pub(super) struct Table<'a> {
    client: Client,
    state: State<'a>,
}

/// The row of the prefix in the table of positions.
struct State<'a> {
    names: &'a Names,
    prefix: String,
    position: Option<String>,
    pass: i64,
    has_leftovers: bool,
}

impl<'a> Table<'a> {
    /// Creates missing tables, and waits until no other mirror has the prefix.
    pub(super) async fn open(mut client: Client, names: &'a Names, prefix: &str) -> Result<Self, Failure> {
        let (Names { rows, positions }, prefix) = (names, table_name(prefix));
        client.batch_execute(SESSION).await?;
        let encoding: String = client.query_one("SHOW server_encoding", &[]).await?.try_get(0)?;
        if !["UTF8", "SQL_ASCII"].contains(&encoding.as_str()) {
            return Err(Failure::lasting(format!(
                "the database has the encoding {encoding}; use one with UTF8"
            )));
        }
        create(&mut client, names, &prefix).await?;
        let lock = "SELECT pg_try_advisory_lock(hashtextextended($2, $1::text::regclass::oid::bigint))";
        let mut is_told = false;
        while !client.query_one(lock, &[positions, &prefix]).await?.try_get::<_, bool>(0)? {
            if !std::mem::replace(&mut is_told, true) {
                tracing::info!("another mirror has this table and prefix, waiting as its standby");
            }
            sleep(STANDBY).await;
        }
        // `TRUNCATE` and a new table change the file. The position is then wrong.
        let select = format!(
            "SELECT position, pass, has_leftovers, file = pg_relation_filenode($2::text::regclass)::bigint
             FROM {positions} WHERE prefix = $1"
        );
        let row = client.query_one(&select, &[&prefix, rows]).await?;
        let (position, pass, has_leftovers) = (row.try_get(0)?, row.try_get(1)?, row.try_get(2)?);
        let mut table = Self { client, state: State { names, prefix, position, pass, has_leftovers } };
        if pass == 0 || row.try_get::<_, Option<bool>>(3)? == Some(false) {
            table.begin_pass().await?;
        }
        Ok(table)
    }

    pub(super) fn position(&self) -> Option<&str> {
        self.state.position.as_deref()
    }

    pub(super) fn has_leftovers(&self) -> bool {
        self.state.has_leftovers
    }

    /// Drops the position, and makes all rows leftovers.
    pub(super) async fn begin_pass(&mut self) -> Result<(), Failure> {
        let State { names: Names { rows, positions }, prefix, pass, .. } = &self.state;
        // The rows can come from another database, or from a mirror with another prefix.
        let update = format!(
            "UPDATE {positions} SET position = NULL, has_leftovers = true,
                 pass = greatest(pass, (SELECT max(pass) FROM {rows} WHERE {OWN})) + 1,
                 file = pg_relation_filenode($3::text::regclass)::bigint
             WHERE prefix = $1 AND pass = $2 RETURNING pass"
        );
        let row = self.client.query_opt(&update, &[prefix, pass, rows]).await?.ok_or_else(overtaken)?;
        (self.state.position, self.state.pass, self.state.has_leftovers) = (None, row.try_get(0)?, true);
        Ok(())
    }

    /// Writes rows and the position after them in one transaction.
    pub(super) async fn write(&mut self, rows: Vec<Row>, position: String) -> Result<(), Failure> {
        let transaction = self.state.begin(&mut self.client, Some(&position)).await?;
        self.state.write(&transaction, &rows).await?;
        transaction.commit().await?;
        self.state.position = Some(position);
        self.state.has_leftovers |= rows.iter().any(|row| row.action == Action::Abandon);
        Ok(())
    }

    pub(super) async fn remove(&mut self, names: Vec<String>) -> Result<(), Failure> {
        let rows: Vec<_> = names.into_iter().map(|name| Row { name, action: Action::Delete }).collect();
        for rows in rows.chunks(1000) {
            let transaction = self.state.begin(&mut self.client, self.state.position.as_deref()).await?;
            self.state.write(&transaction, rows).await?;
            transaction.commit().await?;
        }
        Ok(())
    }

    /// Returns the next names of rows that this pass has not written. 500 names fit into a request of the default size.
    pub(super) async fn leftovers(&self, after: &str) -> Result<Vec<String>, Failure> {
        let State { names: Names { rows, .. }, prefix, pass, .. } = &self.state;
        let select = format!(
            "SELECT name FROM {rows} WHERE {OWN} AND pass <> $2 AND name > $3 ORDER BY name LIMIT 500"
        );
        let found = self.client.query(&select, &[prefix, pass, &after]).await?;
        Ok(found.iter().map(|row| row.try_get(0)).collect::<Result<_, _>>()?)
    }

    /// Returns the number of rows that this pass has written.
    pub(super) async fn count_current(&self) -> Result<i64, Failure> {
        let State { names: Names { rows, .. }, prefix, pass, .. } = &self.state;
        let select = format!("SELECT count(*) FROM {rows} WHERE {OWN} AND pass = $2");
        Ok(self.client.query_one(&select, &[prefix, pass]).await?.try_get(0)?)
    }

    /// Gives all leftovers a problem, and returns their number.
    pub(super) async fn mark_leftovers(&mut self) -> Result<i64, Failure> {
        let State { names: Names { rows, positions }, prefix, pass, position, .. } = &self.state;
        let transaction = self.state.begin(&mut self.client, position.as_deref()).await?;
        let leftover = format!("{OWN} AND pass <> $2");
        let mark = format!("UPDATE {rows} SET problem = $3 WHERE {leftover} AND problem IS NULL");
        transaction.execute(&mark, &[prefix, pass, &LACKING]).await?;
        let count = format!("SELECT count(*) FROM {rows} WHERE {leftover}");
        let count: i64 = transaction.query_one(&count, &[prefix, pass]).await?.try_get(0)?;
        let note = format!("UPDATE {positions} SET has_leftovers = $2 WHERE prefix = $1");
        transaction.execute(&note, &[prefix, &(count > 0)]).await?;
        transaction.commit().await?;
        self.state.has_leftovers = count > 0;
        Ok(count)
    }
}

impl State<'_> {
    /// Begins a transaction that ends at this position. Fails if the stored state is not the known one.
    async fn begin<'c>(
        &self,
        client: &'c mut Client,
        next: Option<&str>,
    ) -> Result<Transaction<'c>, Failure> {
        let Names { rows, positions } = self.names;
        let transaction = client.transaction().await?;
        // The lock keeps a `TRUNCATE` from coming between the check and the rows.
        transaction
            .batch_execute(&format!("SET CONSTRAINTS ALL IMMEDIATE; LOCK {rows} IN ROW EXCLUSIVE MODE"))
            .await?;
        let update = format!(
            "UPDATE {positions} SET position = $4, updated_at = clock_timestamp()
             WHERE prefix = $1 AND pass = $2 AND position IS NOT DISTINCT FROM $3
                 AND file IS NOT DISTINCT FROM pg_relation_filenode($5::text::regclass)::bigint"
        );
        match transaction.execute(&update, &[&self.prefix, &self.pass, &self.position, &next, rows]).await? {
            1 => Ok(transaction),
            _ => Err(overtaken()),
        }
    }

    /// Writes all rows at once. If the database refuses that, it gets each one alone, and then the problem of a refused one.
    async fn write(&self, transaction: &Transaction<'_>, rows: &[Row]) -> Result<(), Failure> {
        if rows.is_empty() || self.attempt(transaction, rows).await?.is_none() {
            return Ok(());
        }
        for row in rows {
            let Some(error) = self.attempt(transaction, std::slice::from_ref(row)).await? else { continue };
            tracing::warn!(document = row.name, error, "the database refuses a document");
            let action =
                Action::Write { json: None, problem: Some(format!("refused by the database: {error}")) };
            if self.attempt(transaction, &[Row { name: row.name.clone(), action }]).await?.is_some() {
                // An old value must not pass for the present one.
                self.attempt(transaction, &[Row { name: row.name.clone(), action: Action::Delete }]).await?;
                tracing::error!(document = row.name, "the database also refuses a row without a value");
            }
        }
        Ok(())
    }

    /// Writes all of these rows or none. Returns the reason of a refusal.
    async fn attempt(&self, transaction: &Transaction<'_>, rows: &[Row]) -> Result<Option<String>, Failure> {
        transaction.batch_execute("SAVEPOINT attempt").await?;
        let refusal = match self.execute(transaction, rows).await {
            Ok(()) => None,
            Err(error) if is_of_class(&error, &REFUSALS) => Some(describe(&error)),
            Err(error) => return Err(error.into()),
        };
        let end = if refusal.is_some() { "ROLLBACK TO attempt; RELEASE attempt" } else { "RELEASE attempt" };
        transaction.batch_execute(end).await?;
        Ok(refusal)
    }

    async fn execute(
        &self,
        transaction: &Transaction<'_>,
        rows: &[Row],
    ) -> Result<(), tokio_postgres::Error> {
        let table = &self.names.rows;
        let (mut names, mut values, mut problems) = (Vec::new(), Vec::new(), Vec::new());
        let (mut deleted, mut abandoned) = (Vec::new(), Vec::new());
        for Row { name, action } in rows {
            match action {
                Action::Write { json, problem } => {
                    names.push(name);
                    values.push(json);
                    problems.push(problem);
                }
                Action::Delete => deleted.push(name),
                Action::Abandon => abandoned.push(name),
            }
        }
        if !deleted.is_empty() {
            transaction.execute(&format!("DELETE FROM {table} WHERE name = ANY($1)"), &[&deleted]).await?;
        }
        if !abandoned.is_empty() {
            // The rows become leftovers, because the feed does not name a deletion on their new holders.
            let mark = format!("UPDATE {table} SET problem = $2, pass = 0 WHERE name = ANY($1)");
            transaction.execute(&mark, &[&abandoned, &LACKING]).await?;
            let note = format!("UPDATE {} SET has_leftovers = true WHERE prefix = $1", self.names.positions);
            transaction.execute(&note, &[&self.prefix]).await?;
        }
        if !names.is_empty() {
            let upsert = format!(
                "INSERT INTO {table} (name, value, problem, pass)
                 SELECT name, value::jsonb, problem, $4 FROM unnest($1::text[], $2::text[], $3::text[]) AS page (name, value, problem)
                 ON CONFLICT (name) DO UPDATE SET value = excluded.value, problem = excluded.problem, pass = excluded.pass"
            );
            transaction.execute(&upsert, &[&names, &values, &problems, &self.pass]).await?;
        }
        Ok(())
    }
}

/// Creates missing tables, and the row of the prefix. Refuses a prefix that overlaps another one.
async fn create(client: &mut Client, Names { rows, positions }: &Names, prefix: &str) -> Result<(), Failure> {
    let transaction = client.transaction().await?;
    // Concurrent `CREATE TABLE` statements fail, and concurrent checks would both pass.
    transaction
        .batch_execute("SELECT pg_advisory_xact_lock(hashtextextended('crdt-host mirror', 0))")
        .await?;
    let columns = [
        (rows, r#"name text COLLATE "C" PRIMARY KEY, value jsonb, problem text, pass bigint NOT NULL"#),
        (
            positions,
            "prefix text PRIMARY KEY, position text, pass bigint NOT NULL DEFAULT 0, file bigint,
             has_leftovers boolean NOT NULL DEFAULT true, updated_at timestamptz",
        ),
    ];
    for (table, columns) in columns {
        // `IF NOT EXISTS` would need the right to create tables.
        if transaction.query_one("SELECT to_regclass($1::text) IS NULL", &[table]).await?.try_get(0)? {
            transaction.batch_execute(&format!("CREATE TABLE {table} ({columns})")).await?;
        }
    }
    if let Err(error) = transaction.prepare(&format!("SELECT name, value, problem, pass FROM {rows}")).await {
        let Failure { text, is_lasting } = error.into();
        return Err(Failure {
            text: format!("cannot use {rows} as a mirror; --table names another: {text}"),
            is_lasting,
        });
    }
    let overlapping = format!(
        "SELECT prefix FROM {positions} WHERE prefix <> $1 AND (starts_with(prefix, $1) OR starts_with($1, prefix)) LIMIT 1"
    );
    if let Some(row) = transaction.query_opt(&overlapping, &[&prefix]).await? {
        let other: String = row.try_get(0)?;
        return Err(Failure::lasting(format!(
            "--prefix {prefix:?} overlaps the prefix {other:?} of another mirror in {rows}; \
             use another --table, or stop that mirror and delete its row in {positions}"
        )));
    }
    let insert = format!("INSERT INTO {positions} (prefix) VALUES ($1) ON CONFLICT DO NOTHING");
    transaction.execute(&insert, &[&prefix]).await?;
    Ok(transaction.commit().await?)
}

fn overtaken() -> Failure {
    Failure::passing("somebody else has changed the position or emptied the table")
}
