//! Builds the result of a query: the page, the count and the sums.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use crdt_core::json::step_index;
use serde_json::json;

use super::bookmark::Bookmark;
use super::error::QueryError;
use super::key::{self, Document, Field};
use super::syntax::Query;
use crate::json_text;

/// A page has at most this many bytes, unless it has one document.
const PAGE_BYTES: usize = 4 << 20;

/// The serialized result of a query.
#[derive(Debug)]
pub(crate) struct QueryResult {
    pub(crate) json: String,
    /// The earliest expiry time of a match. The result can change then, without a change in the feed.
    pub(crate) expires: Option<SystemTime>,
    /// The time that the search has taken.
    pub(crate) duration: Duration,
    pub(crate) is_incomplete: bool,
}

/// Accumulates the matches of a query.
#[derive(Debug)]
pub(super) struct Matches<'a> {
    query: &'a Query,
    /// The names of the first matches, by sort key.
    page: BTreeMap<Vec<u8>, String>,
    key_bytes: usize,
    has_more: bool,
    count: u64,
    sums: Vec<Sum>,
    pub(super) expires: Option<SystemTime>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Sum {
    integers: i128,
    /// The sum of the other numbers, and its rounding error (Neumaier, 1974).
    doubles: Option<(f64, f64)>,
}

impl QueryResult {
    /// Returns the result of a query without matches.
    pub(crate) fn empty(query: &Query) -> Result<Self, QueryError> {
        Matches::new(query).into_result(&[], |_| Ok(String::new()))
    }

    /// Adds the field `incomplete`, which indicates that the host lacks documents of its peers.
    pub(crate) fn mark_incomplete(&mut self) {
        debug_assert!(self.json.ends_with('}') && !self.is_incomplete);
        self.json.insert_str(self.json.len() - 1, r#","incomplete":true"#);
        self.is_incomplete = true;
    }
}

impl<'a> Matches<'a> {
    pub(super) fn new(query: &'a Query) -> Self {
        let sums = vec![Sum::default(); query.sums.as_ref().map_or(0, BTreeMap::len)];
        Self { query, page: BTreeMap::new(), key_bytes: 0, has_more: false, count: 0, sums, expires: None }
    }

    /// Adds a match to the count and the sums.
    pub(super) fn aggregate(&mut self, document: Document<'_>) {
        self.count += 1;
        for (sum, (_, field)) in self.sums.iter_mut().zip(self.query.sums.iter().flatten()) {
            sum.add(field.find(document.json).unwrap_or_default());
        }
    }

    /// Adds a match to the page, if it is among the first ones.
    pub(super) fn offer(&mut self, keys: &[u8], name: &str) {
        if self.cutoff().is_some_and(|end| keys > end) {
            return;
        }
        self.key_bytes += keys.len();
        self.page.insert(keys.to_vec(), name.to_owned());
        while self.page.len() > self.query.limit || self.key_bytes > PAGE_BYTES && self.page.len() > 1 {
            self.key_bytes -= self.page.pop_last().map_or(0, |(keys, _)| keys.len());
            self.has_more = true;
        }
    }

    /// Returns the last sort key of the page, if the page is full.
    pub(super) fn cutoff(&self) -> Option<&[u8]> {
        if !self.has_more {
            return None;
        }
        self.page.keys().next_back().map(Vec::as_slice)
    }

    /// Serializes the result. `load` returns the JSON of a document.
    pub(super) fn into_result(
        self,
        other_parts: &[String],
        mut load: impl FnMut(&str) -> Result<String, QueryError>,
    ) -> Result<QueryResult, QueryError> {
        let Self { query, mut has_more, .. } = self;
        let mut json = r#"{"docs":["#.to_owned();
        let mut last = None;
        for (keys, name) in &self.page {
            let whole = load(name)?;
            let value = query.fields.as_ref().map(|fields| project(&whole, fields));
            let entry = format!(r#"{{"name":{},"value":{}}}"#, json!(name), value.unwrap_or(whole));
            if last.is_some() {
                if json.len() + entry.len() > PAGE_BYTES {
                    has_more = true;
                    break;
                }
                json.push(',');
            }
            json += &entry;
            last = Some((name, keys));
        }
        let bookmark = match last {
            Some((name, keys)) if has_more => Some(Bookmark::encode(name, keys, &query.order)),
            _ => None,
        };
        json += &format!(r#"],"bookmark":{}"#, json!(bookmark));
        if query.has_count {
            json += &format!(r#","count":{}"#, self.count);
        }
        if let Some(fields) = &query.sums {
            let sums = self.sums.iter().map(|sum| sum.json()).collect::<Result<Vec<_>, _>>()?;
            json += &format!(r#","sum":{}"#, json_object(fields.keys().cloned().zip(sums)));
        }
        if query.is_part {
            json += &format!(r#","parts":{}"#, json!(other_parts));
        }
        json.push('}');
        Ok(QueryResult { json, expires: self.expires, duration: Duration::ZERO, is_incomplete: false })
    }
}

impl Sum {
    /// Adds a value if it is a number.
    fn add(&mut self, json: &str) {
        if let Some(integer) = key::integer(json) {
            self.integers += integer;
        } else if let Ok(double) = json.parse::<f64>() {
            let (old, error) = self.doubles.unwrap_or_default();
            let new = old + double;
            let lost = if old.abs() >= double.abs() { old - new + double } else { double - new + old };
            self.doubles = Some((new, error + lost));
        }
    }

    fn json(self) -> Result<String, QueryError> {
        match self.doubles.map(|(sum, error)| sum + self.integers as f64 + error) {
            None => Ok(self.integers.to_string()),
            Some(sum) if sum.is_finite() => Ok(json!(sum).to_string()),
            Some(_) => Err(QueryError::Overflow),
        }
    }
}

/// Returns these fields of a value, each at its path.
fn project(json: &str, fields: &[Field]) -> String {
    let paths = fields.iter().filter_map(|field| match field {
        Field::Path(steps) => Some(&steps[..]),
        Field::Name => None,
    });
    pick(json, &paths.collect::<Vec<_>>()).unwrap_or_else(|| "{}".to_owned())
}

/// Projects a value onto `paths`. Returns `None` if it has none of them.
fn pick(json: &str, paths: &[&[String]]) -> Option<String> {
    if paths.is_empty() {
        return None;
    }
    if paths.iter().any(|path| path.is_empty()) {
        return Some(json.to_owned());
    }
    let subpaths =
        |key: &str| paths.iter().filter(|path| path[0] == key).map(|path| &path[1..]).collect::<Vec<_>>();
    let found: BTreeMap<String, String> = match json.as_bytes().first()? {
        b'{' => {
            let entries = json_text::entries(json)?.into_iter();
            entries
                .filter_map(|(key, json)| pick(json, &subpaths(&key)).map(|json| (key.into_owned(), json)))
                .collect()
        }
        b'[' => {
            // A step that is no index applies to each item.
            let shared: Vec<_> =
                paths.iter().copied().filter(|path| step_index(&path[0]).is_none()).collect();
            let items = json_text::items(json)?.into_iter().enumerate();
            let items =
                items.map(|(at, json)| pick(json, &[&subpaths(&at.to_string())[..], &shared].concat()));
            if !shared.is_empty() {
                return json_list(&items.collect::<Vec<_>>());
            }
            // As in Mango, the index of an item becomes a key.
            items.enumerate().filter_map(|(at, json)| json.map(|json| (at.to_string(), json))).collect()
        }
        _ => return None,
    };
    if found.is_empty() {
        return None;
    }
    Some(json_object(found.into_iter()))
}

/// Joins projected items into a list. An item without the fields becomes `{}`, so that the others keep their indexes.
fn json_list(items: &[Option<String>]) -> Option<String> {
    if !items.is_empty() && items.iter().all(Option::is_none) {
        return None;
    }
    let texts: Vec<_> = items.iter().map(|item| item.as_deref().unwrap_or("{}")).collect();
    Some(format!("[{}]", texts.join(",")))
}

fn json_object(entries: impl Iterator<Item = (String, String)>) -> String {
    let entries: Vec<_> = entries.map(|(key, json)| format!("{}:{json}", json!(key))).collect();
    format!("{{{}}}", entries.join(","))
}
