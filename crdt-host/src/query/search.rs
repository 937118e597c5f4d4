//! Executes one query against a snapshot of the copy.

use std::time::{Duration, Instant};

use crdt_sync::Host;
use rusqlite::{Connection, Rows, Statement};

use super::copy;
use super::error::QueryError;
use super::key::{self, Document};
use super::plan::{Index, Plan, truncate_key};
use super::response::{Matches, QueryResult};
use super::syntax::Query;
use crate::access::{Right, User};

const TIME_LIMIT: Duration = Duration::from_secs(2);
/// A query that visits more rows gets an index.
pub(super) const INDEX_THRESHOLD: usize = 1000;

/// The result of a search.
#[derive(Debug)]
pub(super) enum SearchOutcome {
    Answer(QueryResult),
    NeedsIndex(Index),
}

/// One query of one user.
pub(super) struct Search<'a> {
    connection: &'a Connection,
    query: &'a Query,
    /// The excluded prefixes. They are sorted, and none contains another.
    excluded: &'a [String],
    host: &'a Host,
    user: &'a User,
    start: Instant,
    /// The page begins after this sort key, which is empty for the first page.
    after: Vec<u8>,
}

/// One attempt to find all matches.
struct Pass<'a> {
    matches: Matches<'a>,
    rows_left: usize,
}

impl<'a> Search<'a> {
    pub(super) fn new(
        connection: &'a Connection,
        query: &'a Query,
        excluded: &'a [String],
        host: &'a Host,
        user: &'a User,
    ) -> Self {
        Self { connection, query, excluded, host, user, start: Instant::now(), after: Vec::new() }
    }

    /// Runs the query. A scan without an index requests one after `max_rows` rows, or at the time limit. If the index
    /// exists, `note_use` receives its name.
    pub(super) fn run(
        mut self,
        max_rows: usize,
        note_use: impl FnOnce(&str),
    ) -> Result<SearchOutcome, QueryError> {
        let _snapshot = self.connection.unchecked_transaction()?;
        if !copy::is_complete(self.connection)? {
            return Err(QueryError::transient("the host is rebuilding its query database"));
        }
        let mut by_name =
            self.connection.prepare("SELECT name, checksum, value FROM documents WHERE name = ?")?;
        self.after = self.bookmark_key(&mut by_name)?;
        let plan = Plan::for_query(self.query);
        let name =
            plan.as_ref().map(|plan| copy::index_name(self.connection, &plan.index)).transpose()?.flatten();
        let matches = match (&plan, &name) {
            (Some(plan), Some(name)) => {
                note_use(name);
                self.with_index(plan, name)?
            }
            (Some(plan), None) => match self.scan_by_name(max_rows) {
                Ok(None) | Err(QueryError::TimedOut) => {
                    return Ok(SearchOutcome::NeedsIndex(plan.index.clone()));
                }
                matches => matches?,
            },
            (None, _) => self.scan_by_name(usize::MAX)?,
        };
        let result = matches.ok_or(QueryError::TimedOut)?.into_result(self.excluded, |name| {
            self.check_time()?;
            let json = load(&mut by_name, name)?;
            json.ok_or_else(|| QueryError::Damaged("an index entry refers to a missing row".to_owned()))
        })?;
        Ok(SearchOutcome::Answer(QueryResult { duration: self.start.elapsed(), ..result }))
    }

    /// Returns the sort key of the bookmark. A truncated key is completed from its document, if that still matches.
    fn bookmark_key(&self, by_name: &mut Statement<'_>) -> Result<Vec<u8>, QueryError> {
        let Some(bookmark) = &self.query.bookmark else { return Ok(Vec::new()) };
        let name = &bookmark.name;
        let is_needed = bookmark.is_truncated() && self.user.right(name) >= Right::Read;
        let json = if is_needed { load(by_name, name)? } else { None };
        let whole = json.map(|json| key::composite(&self.query.order, Document { name, json: &json }));
        Ok(whole.filter(|keys| keys.starts_with(&bookmark.keys)).unwrap_or_else(|| bookmark.keys.clone()))
    }

    fn with_index(&self, plan: &Plan<'_>, name: &str) -> Result<Option<Matches<'a>>, QueryError> {
        // If an unordered range has many rows, a scan by name fills a page sooner.
        if !plan.is_ordered && !self.query.has_totals() {
            if let Some(matches) = self.scan_index(plan, name, INDEX_THRESHOLD)? {
                return Ok(Some(matches));
            }
            if let Some(matches) = self.scan_by_name(INDEX_THRESHOLD + 10 * self.query.limit)? {
                return Ok(Some(matches));
            }
        }
        self.scan_index(plan, name, usize::MAX)
    }

    /// Scans the ranges of an index. Returns `None` if that takes more than `max_rows` rows.
    fn scan_index(
        &self,
        plan: &Plan<'_>,
        name: &str,
        max_rows: usize,
    ) -> Result<Option<Matches<'a>>, QueryError> {
        let Index { expression, predicate: names, .. } = &plan.index;
        let mut select = self.connection.prepare(&format!(
            "SELECT name, checksum, value FROM documents INDEXED BY {name}
             WHERE {names} AND {expression} >= ? AND {expression} <= ? ORDER BY {expression}"
        ))?;
        let from = if self.query.has_totals() { &[] } else { &self.after[..] };
        let mut pass = Pass { matches: Matches::new(self.query), rows_left: max_rows };
        for prefix in &plan.key_prefixes {
            let rows = select.query(plan.range(prefix, from))?;
            if !self.visit(rows, &mut pass, plan.is_ordered.then_some(prefix.len()))? {
                return Ok(None);
            }
        }
        Ok(Some(pass.matches))
    }

    /// Scans the documents by name. Returns `None` if that takes more than `max_rows` rows.
    fn scan_by_name(&self, max_rows: usize) -> Result<Option<Matches<'a>>, QueryError> {
        let query = self.query;
        let needs_values = !query.selector.is_empty() || query.sums.is_some() || query.order.len() > 1;
        let columns = if needs_values { "name, checksum, value" } else { "name" };
        let sql = format!("SELECT {columns} FROM documents WHERE name >= ? AND name < ? ORDER BY name");
        let mut select = self.connection.prepare(&sql)?;
        let first = match &query.bookmark {
            Some(bookmark) if query.is_by_name() && !query.has_totals() => {
                (&bookmark.name).max(&query.prefix)
            }
            _ => &query.prefix,
        };
        let found = select.query((first.as_bytes(), [query.prefix.as_bytes(), &[u8::MAX]].concat()))?;
        let mut pass = Pass { matches: Matches::new(query), rows_left: max_rows };
        let is_complete = self.visit(found, &mut pass, query.is_by_name().then_some(0))?;
        Ok(is_complete.then_some(pass.matches))
    }

    /// Collects the matches among `rows`. Returns `false` if the pass has exhausted its row limit.
    ///
    /// If the rows are in query order, `prefix_len` is the length of the equality prefix, and the scan can stop at a
    /// full page.
    fn visit(
        &self,
        mut rows: Rows<'_>,
        pass: &mut Pass<'_>,
        prefix_len: Option<usize>,
    ) -> Result<bool, QueryError> {
        let Self { query, host, user, .. } = self;
        let Pass { matches, rows_left } = pass;
        while let Some(row) = rows.next()? {
            self.check_time()?;
            let Some(left) = rows_left.checked_sub(1) else { return Ok(false) };
            *rows_left = left;
            let document = copy::document(row)?;
            if self.is_excluded(document.name) {
                continue;
            }
            // An expired document stays in the copy until all members have agreed on its deletion.
            let name = document.name;
            if user.right(name) < Right::Read || !query.selector.matches(document) || !host.contains(name) {
                continue;
            }
            matches.expires = matches.expires.into_iter().chain(host.expires_at(name)).min();
            matches.aggregate(document);
            if query.limit == 0 {
                if query.has_totals() {
                    continue;
                }
                break;
            }
            let keys = key::composite(&query.order, document);
            if keys > self.after {
                matches.offer(&keys, name);
            }
            if let Some(len) = prefix_len
                && let Some(end) = matches.cutoff()
                && !query.has_totals()
                && truncate_key(&keys, len) > truncate_key(end, len)
            {
                break;
            }
        }
        Ok(true)
    }

    fn is_excluded(&self, name: &str) -> bool {
        let before = self.excluded.partition_point(|part| part.as_str() <= name);
        self.excluded[..before].last().is_some_and(|part| name.starts_with(part))
    }

    fn check_time(&self) -> Result<(), QueryError> {
        if self.start.elapsed() > TIME_LIMIT { Err(QueryError::TimedOut) } else { Ok(()) }
    }
}

fn load(by_name: &mut Statement<'_>, name: &str) -> Result<Option<String>, QueryError> {
    let mut rows = by_name.query([name.as_bytes()])?;
    rows.next()?.map(|row| Ok(copy::document(row)?.json.to_owned())).transpose()
}
