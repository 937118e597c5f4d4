//! Executes one query against a snapshot of the copy.

use std::time::{Duration, Instant};

use crdt_sync::Host;
use rusqlite::{Connection, Rows, Statement};

use super::answer::{Answer, Matches};
use super::copy;
use super::error::QueryError;
use super::key::{self, Document};
use super::plan::{Index, Plan, indexed};
use super::syntax::Query;
use crate::access::{Right, User};

const TIME: Duration = Duration::from_secs(2);
/// A query that visits more rows gets an index.
pub(super) const FEW_ROWS: usize = 1000;

/// The result of a search.
#[derive(Debug)]
pub(super) enum Found {
    Answer(Answer),
    Needs(Index),
}

/// One query of one user.
pub(super) struct Search<'a> {
    connection: &'a Connection,
    query: &'a Query,
    /// The excluded prefixes. They are sorted, and none contains another.
    other_parts: &'a [String],
    host: &'a Host,
    user: &'a User,
    begun: Instant,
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
        other_parts: &'a [String],
        host: &'a Host,
        user: &'a User,
    ) -> Self {
        Self { connection, query, other_parts, host, user, begun: Instant::now(), after: Vec::new() }
    }

    /// Runs the query. A scan without an index requests one after `max_rows` rows, or at the time limit. If the index
    /// exists, `note_use` receives its name.
    pub(super) fn run(mut self, rows: usize, note_use: impl FnOnce(&str)) -> Result<Found, QueryError> {
        let _state = self.connection.unchecked_transaction()?;
        if !copy::is_complete(self.connection)? {
            return Err(QueryError::later("the host makes a new copy for queries"));
        }
        let mut by_name =
            self.connection.prepare("SELECT name, checksum, value FROM documents WHERE name = ?")?;
        self.after = self.bookmark(&mut by_name)?;
        let plan = Plan::of(self.query);
        let name =
            plan.as_ref().map(|plan| copy::index_name(self.connection, &plan.index)).transpose()?.flatten();
        let matches = match (&plan, &name) {
            (Some(plan), Some(name)) => {
                note_use(name);
                self.with_index(plan, name)?
            }
            (Some(plan), None) => match self.in_names(rows) {
                Ok(None) | Err(QueryError::TooSlow) => return Ok(Found::Needs(plan.index.clone())),
                matches => matches?,
            },
            (None, _) => self.in_names(usize::MAX)?,
        };
        let answer = matches.ok_or(QueryError::TooSlow)?.into_answer(self.other_parts, |name| {
            self.check_time()?;
            let json = load(&mut by_name, name)?;
            json.ok_or_else(|| QueryError::Damaged("an index has a name without a row".to_owned()))
        })?;
        Ok(Found::Answer(Answer { duration: self.begun.elapsed(), ..answer }))
    }

    /// Returns the sort key of the bookmark. A truncated key is completed from its document, if that still matches.
    fn bookmark(&self, by_name: &mut Statement<'_>) -> Result<Vec<u8>, QueryError> {
        let Some(bookmark) = &self.query.bookmark else { return Ok(Vec::new()) };
        let name = &bookmark.name;
        let is_needed = bookmark.is_cut() && self.user.right(name) >= Right::Read;
        let json = if is_needed { load(by_name, name)? } else { None };
        let whole = json.map(|json| key::joined(&self.query.order, Document { name, json: &json }));
        Ok(whole.filter(|keys| keys.starts_with(&bookmark.keys)).unwrap_or_else(|| bookmark.keys.clone()))
    }

    fn with_index(&self, plan: &Plan<'_>, name: &str) -> Result<Option<Matches<'a>>, QueryError> {
        // If an unordered range has many rows, a scan by name fills a page sooner.
        if !plan.is_ordered && !self.query.has_totals() {
            if let Some(matches) = self.in_index(plan, name, FEW_ROWS)? {
                return Ok(Some(matches));
            }
            if let Some(matches) = self.in_names(FEW_ROWS + 10 * self.query.limit)? {
                return Ok(Some(matches));
            }
        }
        self.in_index(plan, name, usize::MAX)
    }

    /// Scans the ranges of an index. Returns `None` if that takes more than `max_rows` rows.
    fn in_index(&self, plan: &Plan<'_>, name: &str, rows: usize) -> Result<Option<Matches<'a>>, QueryError> {
        let Index { expression, rows: names, .. } = &plan.index;
        let mut select = self.connection.prepare(&format!(
            "SELECT name, checksum, value FROM documents INDEXED BY {name}
             WHERE {names} AND {expression} >= ? AND {expression} <= ? ORDER BY {expression}"
        ))?;
        let from = if self.query.has_totals() { &[] } else { &self.after[..] };
        let mut pass = Pass { matches: Matches::new(self.query), rows_left: rows };
        for head in &plan.heads {
            let rows = select.query(plan.range(head, from))?;
            if !self.visit(rows, &mut pass, plan.is_ordered.then_some(head.len()))? {
                return Ok(None);
            }
        }
        Ok(Some(pass.matches))
    }

    /// Scans the documents by name. Returns `None` if that takes more than `max_rows` rows.
    fn in_names(&self, rows: usize) -> Result<Option<Matches<'a>>, QueryError> {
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
        let mut pass = Pass { matches: Matches::new(query), rows_left: rows };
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
        head_bytes: Option<usize>,
    ) -> Result<bool, QueryError> {
        let Self { query, host, user, .. } = self;
        let Pass { matches, rows_left } = pass;
        while let Some(row) = rows.next()? {
            self.check_time()?;
            let Some(left) = rows_left.checked_sub(1) else { return Ok(false) };
            *rows_left = left;
            let document = copy::document(row)?;
            if self.is_left_out(document.name) {
                continue;
            }
            // An expired document stays in the copy until all members have agreed on its deletion.
            let name = document.name;
            if user.right(name) < Right::Read || !query.selector.matches(document) || !host.contains(name) {
                continue;
            }
            matches.expires = matches.expires.into_iter().chain(host.expires_at(name)).min();
            matches.total(document);
            if query.limit == 0 {
                if query.has_totals() {
                    continue;
                }
                break;
            }
            let keys = key::joined(&query.order, document);
            if keys > self.after {
                matches.offer(&keys, name);
            }
            if let Some(head) = head_bytes
                && let Some(end) = matches.end()
                && !query.has_totals()
                && indexed(&keys, head) > indexed(end, head)
            {
                break;
            }
        }
        Ok(true)
    }

    fn is_left_out(&self, name: &str) -> bool {
        let before = self.other_parts.partition_point(|part| part.as_str() <= name);
        self.other_parts[..before].last().is_some_and(|part| name.starts_with(part))
    }

    fn check_time(&self) -> Result<(), QueryError> {
        if self.begun.elapsed() > TIME { Err(QueryError::TooSlow) } else { Ok(()) }
    }
}

fn load(by_name: &mut Statement<'_>, name: &str) -> Result<Option<String>, QueryError> {
    let mut rows = by_name.query([name.as_bytes()])?;
    rows.next()?.map(|row| Ok(copy::document(row)?.json.to_owned())).transpose()
}
