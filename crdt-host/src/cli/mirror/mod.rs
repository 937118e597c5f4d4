//! A table in PostgreSQL that follows the feed of a host.
//!
//! A *pass* begins without a position, and writes its number into each row. When it has reached the end of the feed, the
//! rows with other numbers are *leftovers*: the host has not named their documents.
//!
//! - `failure`: errors, and whether a new attempt can help
//! - `source`: the requests to the host
//! - `row`: turns a change into a row that PostgreSQL can store
//! - `database`: the connection to PostgreSQL
//! - `table`: the statements

mod database;
mod failure;
mod row;
mod source;
mod table;

use std::convert::Infallible;
use std::time::Duration;

use crdt_host::signals::{Signal, Signals};
use tokio::time::{Instant, sleep, sleep_until};

use self::database::Database;
use self::failure::Failure;
use self::source::Source;
use self::table::{Names, Table};
use super::settings::Settings;
use super::{block_on, text};

/// The shortest time between two requests at the end of the feed. Changes in between share a transaction.
const PACE: Duration = Duration::from_millis(50);
/// The longest wait for a change, in seconds. The mirror also notices an emptied table after this time.
const WAIT: u64 = 10;
/// The first and the longest pause after a failure.
const RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));
/// The first and the longest pause between two checks of leftovers.
const SWEEP: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));
/// The interval in which the log repeats a failure.
const REMINDER: Duration = Duration::from_secs(60);

/// Runs a mirror until a signal stops it.
pub(crate) fn run(settings: &Settings, url: &str) -> Result<(), String> {
    let mut mirror = Mirror {
        database: Database::new(url, &settings.mirror)?,
        names: Names::new(settings.mirror.table.as_deref().unwrap_or("documents"))?,
        source: Source::new(settings)?,
        prefix: &settings.mirror.prefix,
        pages: 0,
    };
    block_on(async {
        let mut signals = Signals::new().map_err(text)?;
        tokio::select! {
            error = mirror.keep_trying() => Err(error),
            // The database takes an open transaction back.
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
    pages: u64,
}

impl Mirror<'_> {
    /// Returns only for a wrong setting at the start. Later, a person can repair the other side while the mirror waits.
    async fn keep_trying(&mut self) -> String {
        let (mut pause, mut logged) = (RETRY.0, None::<(String, Instant)>);
        loop {
            let pages = self.pages;
            let Err(Failure { text, is_lasting }) = self.follow().await;
            if is_lasting && self.pages == 0 {
                return text;
            }
            if self.pages > pages {
                (pause, logged) = (RETRY.0, None);
            }
            if logged.as_ref().is_none_or(|(last, at)| *last != text || at.elapsed() >= REMINDER) {
                tracing::warn!(error = text, "mirror interrupted, retrying");
                logged = Some((text, Instant::now()));
            }
            sleep(pause).await;
            pause = RETRY.1.min(2 * pause);
        }
    }

    /// Connects to both sides, and copies changes until one of them fails.
    async fn follow(&mut self) -> Result<Infallible, Failure> {
        let mut table = Table::open(self.database.connect().await?, &self.names, self.prefix).await?;
        let (mut sweep_at, mut sweep_pause) = (Instant::now(), SWEEP.0);
        let (first_page, mut has_more) = (self.pages, true);
        loop {
            let next = Instant::now() + PACE;
            let wait = match (has_more, table.has_leftovers()) {
                (true, _) => 0,
                (false, true) => 1,
                (false, false) => WAIT,
            };
            let page = self.source.page(table.position(), wait).await;
            // The whole prefix has moved, so the feed names no single document.
            if self.source.is_redirected && self.pages > 0 && table.position().is_some() {
                table.begin_pass().await?;
                table.mark_leftovers().await?;
            }
            let page = match page? {
                Ok(page) => page,
                Err(reason) => {
                    tracing::warn!(reason, "the host cannot continue, reading all documents again");
                    table.begin_pass().await?;
                    (has_more, sweep_at, sweep_pause) = (true, Instant::now(), SWEEP.0);
                    sleep_until(next).await;
                    continue;
                }
            };
            has_more = page.more;
            table.write(page.changes.into_iter().map(row::Row::of).collect(), page.position).await?;
            if self.pages == first_page {
                tracing::info!(prefix = self.prefix, "mirror follows the host");
            }
            self.pages += 1;
            if has_more {
                continue;
            }
            if table.has_leftovers() && sweep_at <= Instant::now() {
                sweep(&mut self.source, &mut table).await?;
                sweep_at = Instant::now() + sweep_pause;
                sweep_pause = SWEEP.1.min(2 * sweep_pause);
            }
            sleep_until(next).await;
        }
    }
}

/// Removes the leftovers whose documents are gone, and marks the others.
///
/// A tombstone proves that. Without one, the host may only lack the document. Its word counts if it has the data of all
/// members, and at least half of the table.
async fn sweep(source: &mut Source<'_>, table: &mut Table<'_>) -> Result<(), Failure> {
    let (mut after, mut unknown, mut is_complete) = (String::new(), Vec::new(), true);
    loop {
        let names = table.leftovers(&after).await?;
        let Some(last) = names.last() else { break };
        after.clone_from(last);
        let absent = source.absent(names.iter().map(|name| row::document_name(name)).collect()).await?;
        let in_table = |names: Vec<String>| names.into_iter().map(|name| row::table_name(&name));
        table.remove(in_table(absent.deleted).collect()).await?;
        unknown.extend(in_table(absent.unknown));
        is_complete &= absent.complete;
    }
    if is_complete && !unknown.is_empty() && unknown.len() as i64 <= table.count_current().await? {
        table.remove(std::mem::take(&mut unknown)).await?;
    }
    match table.mark_leftovers().await? {
        0 => tracing::info!("the table has all documents, and no others"),
        rows => tracing::warn!(rows, "the host lacks documents of the table, keeping their rows"),
    }
    Ok(())
}
