//! Mirrors the change feed of a host into a PostgreSQL table.
//!
//! A *pass* reads the feed from the beginning, and writes its pass number into each row. At the end of the feed, rows
//! with other numbers are *stale*: the feed did not list their documents. A sweep then deletes or marks them. The
//! `has_leftovers` column records whether any may remain.
//!
//! - `failure`: errors, and whether a retry can help
//! - `source`: the requests to the host
//! - `row`: turns a change into a row that PostgreSQL can store
//! - `parameters`: the settings and variables of libpq
//! - `passfile`: the password file of libpq
//! - `verifier`: the check of a server's certificate
//! - `tls`: the meaning of `sslmode`
//! - `session`: one connection, with timeouts
//! - `database`: server selection and authentication
//! - `table`: the SQL statements

mod database;
mod failure;
mod parameters;
mod passfile;
mod row;
mod session;
mod source;
mod table;
mod tls;
mod verifier;

use std::convert::Infallible;
use std::time::Duration;

use crdt_host::signals::{Signal, Signals};
use tokio::time::{Instant, sleep, sleep_until};

use self::database::Database;
use self::failure::Failure;
use self::session::INITIAL_TIMEOUT;
use self::source::Source;
use self::table::{Names, Table};
use super::settings::Settings;
use super::{block_on, error_text};

/// The minimum interval between requests at the end of the feed. Changes in between share a transaction.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The long-poll timeout. Every page, even an empty one, serves as a heartbeat for a standby mirror.
const LONG_POLL_SECS: u64 = 1;
/// The maximum number of documents per statement. A timeout divides the page size by four, and each written page adds
/// one.
const MAX_PAGE_SIZE: usize = 1000;
/// The initial and maximum backoff after a failure.
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// The initial and maximum interval between sweeps of stale rows.
const MIN_SWEEP_DELAY: Duration = Duration::from_secs(1);
const MAX_SWEEP_DELAY: Duration = Duration::from_secs(30);
/// The interval at which an unchanged failure is logged again.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Runs a mirror until a signal stops it.
pub(crate) fn run(settings: &Settings, url: &str) -> Result<(), String> {
    let mut mirror = Mirror {
        database: Database::new(url, &settings.mirror)?,
        names: Names::new(settings.mirror.table.as_deref().unwrap_or("documents"))?,
        source: Source::new(settings)?,
        prefix: &settings.prefix,
        pages_written: 0,
        page_size: MAX_PAGE_SIZE,
    };
    block_on(async {
        let mut signals = Signals::new().map_err(error_text)?;
        tokio::select! {
            error = mirror.run_with_retries() => Err(error),
            // The database rolls back any open transaction.
            () = async { while signals.next().await == Signal::HangUp {} } => Ok(()),
        }
    })
}

struct Mirror<'a> {
    database: Database<'a>,
    names: Names,
    source: Source<'a>,
    prefix: &'a str,
    /// The number of pages that this process has written.
    pages_written: u64,
    page_size: usize,
}

impl Mirror<'_> {
    /// Retries with exponential backoff. Returns only for a permanent error before the first page, which indicates a
    /// wrong setting. After that, an operator can fix the host or the database while the mirror waits.
    async fn run_with_retries(&mut self) -> String {
        let mut backoff = INITIAL_BACKOFF;
        let mut logged = None::<(String, Instant)>;
        loop {
            let pages_before = self.pages_written;
            let Err(Failure { mut text, is_permanent: is_lasting, is_timeout: is_slow, .. }) =
                self.follow().await;
            if is_lasting && self.pages_written == 0 {
                return text;
            }
            if is_slow {
                self.page_size = (self.page_size / 4).max(1);
                text += &format!("; the page size is now {}", self.page_size);
            }
            if self.pages_written > pages_before {
                backoff = INITIAL_BACKOFF;
                logged = None;
            }
            if logged.as_ref().is_none_or(|(last, at)| *last != text || at.elapsed() >= LOG_INTERVAL) {
                tracing::warn!(error = text, "mirror interrupted, retrying");
                logged = Some((text, Instant::now()));
            }
            sleep(backoff).await;
            backoff = MAX_BACKOFF.min(2 * backoff);
        }
    }

    /// Connects to both sides, and copies changes until one of them fails.
    async fn follow(&mut self) -> Result<Infallible, Failure> {
        let mut table = Table::open(self.database.connect().await?, &self.names, self.prefix).await?;
        let mut sweep_at = Instant::now();
        let mut sweep_delay = MIN_SWEEP_DELAY;
        let first_page = self.pages_written;
        let mut has_more = true;
        let mut has_caught_up = false;
        loop {
            let next_poll = Instant::now() + MIN_POLL_INTERVAL;
            let wait = if has_more { 0 } else { LONG_POLL_SECS };
            let page = self.source.page(table.position(), wait, self.page_size).await;
            // The whole prefix has moved to other hosts, so the feed lists no individual documents.
            if self.source.is_redirected && self.pages_written > 0 && table.position().is_some() {
                table.begin_pass().await?;
                table.mark_stale(self.page_size).await?;
            }
            let page = match page? {
                Ok(page) => page,
                Err(reason) => {
                    tracing::warn!(
                        reason,
                        hint = "the change feed cannot resume at the saved position; no action is needed",
                        "the host cannot continue, reading all documents again"
                    );
                    table.begin_pass().await?;
                    has_more = true;
                    sweep_at = Instant::now();
                    sweep_delay = MIN_SWEEP_DELAY;
                    sleep_until(next_poll).await;
                    continue;
                }
            };
            has_more = page.more;
            let rows = page.changes.into_iter().map(row::Row::from_change).collect();
            table.write(rows, page.position, self.page_size == 1).await?;
            if self.pages_written == first_page {
                tracing::info!(prefix = self.prefix, "mirror follows the host");
            }
            self.pages_written += 1;
            let size = self.page_size;
            self.page_size = MAX_PAGE_SIZE.min(size + 1);
            if has_more {
                continue;
            }
            let is_sweep_due = table.has_leftovers() && sweep_at <= Instant::now();
            if is_sweep_due && !has_caught_up {
                // Documents can still be in flight to the host. Read their pages before the sweep.
                has_caught_up = self.source.has_caught_up().await?;
                has_more = has_caught_up;
            } else if is_sweep_due {
                has_caught_up = false;
                sweep(&mut self.source, &mut table, size).await?;
                sweep_at = Instant::now() + sweep_delay;
                sweep_delay = MAX_SWEEP_DELAY.min(2 * sweep_delay);
            }
            // No long-running statements remain, so reset the timeout.
            if !table.has_leftovers() {
                self.database.query_timeout.set(INITIAL_TIMEOUT);
            }
            sleep_until(next_poll).await;
        }
    }
}

/// Deletes the stale rows whose documents no longer exist, and marks the others.
///
/// A tombstone proves a deletion. Without one, the host may merely lack the document. Its response is trusted only if
/// it has the data of all members, and at least half of the table's documents.
async fn sweep(source: &mut Source<'_>, table: &mut Table<'_>, size: usize) -> Result<(), Failure> {
    let mut after = String::new();
    let mut unknown = Vec::new();
    let mut is_complete = true;
    loop {
        let names = table.stale_names(&after).await?;
        let Some(last) = names.last() else { break };
        after.clone_from(last);
        let absent = source.absent(names.iter().map(|name| row::unescape_name(name)).collect()).await?;
        let in_table = |names: Vec<String>| names.into_iter().map(|name| row::escape_name(&name));
        table.remove(in_table(absent.deleted).collect(), size).await?;
        unknown.extend(in_table(absent.unknown));
        is_complete &= absent.complete;
    }
    if is_complete && !unknown.is_empty() && unknown.len() as i64 <= table.count_current().await? {
        table.remove(std::mem::take(&mut unknown), size).await?;
    }
    match table.mark_stale(size).await? {
        0 => tracing::info!("the table has all documents, and no others"),
        rows => tracing::warn!(rows, "the host lacks documents of the table, keeping their rows"),
    }
    Ok(())
}
