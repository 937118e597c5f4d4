//! Parses a query, and enforces its limits.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::bookmark::Bookmark;
use super::key::{Column, Field};
use super::selector::Selector;
use crate::json_text;

const MAX_BYTES: usize = 16 << 10;
const DEFAULT_ROWS: usize = 25;
const MAX_ROWS: usize = 1000;
const MAX_SORT: usize = 3;
/// The largest number of entries in `fields`, and in `sum`.
const MAX_FIELDS: usize = 64;
const MAX_TOKENS: usize = 32;

/// A valid query.
#[derive(Debug)]
pub(crate) struct Query {
    pub(crate) prefix: String,
    /// Whether the query excludes the longer prefixes that have their own placement rules.
    pub(crate) is_part: bool,
    /// Session tokens, by the name of their document.
    pub(crate) after: BTreeMap<String, String>,
    pub(super) selector: Selector,
    /// The sort order. The name is always the last column, as a tie-breaker.
    pub(super) order: Vec<Column>,
    pub(super) fields: Option<Vec<Field>>,
    pub(super) limit: usize,
    pub(super) bookmark: Option<Bookmark>,
    pub(super) has_count: bool,
    /// By the text of the field in the query.
    pub(super) sums: Option<BTreeMap<String, Field>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body<'a> {
    prefix: Option<String>,
    part: Option<bool>,
    #[serde(borrow)]
    selector: Option<&'a RawValue>,
    #[serde(borrow)]
    sort: Option<Vec<&'a RawValue>>,
    fields: Option<Vec<String>>,
    limit: Option<usize>,
    bookmark: Option<String>,
    count: Option<bool>,
    sum: Option<Vec<String>>,
    after: Option<BTreeMap<String, String>>,
}

impl Query {
    /// Parses a query from JSON. The error is a message for the user.
    pub(crate) fn parse(json: &[u8]) -> Result<Self, String> {
        check_limit(json.len(), MAX_BYTES, "bytes")?;
        if !json.trim_ascii_start().starts_with(b"{") {
            return Err("a query must be a JSON object, such as {\"prefix\": \"posts/\"}".to_owned());
        }
        let body: Body<'_> = serde_json::from_slice(json).map_err(|error| error.to_string())?;
        let prefix = body.prefix.unwrap_or_default();
        if prefix.starts_with("volatile/") {
            return Err("queries find only stored documents, and none below `volatile/`".to_owned());
        }
        let limit = body.limit.unwrap_or(DEFAULT_ROWS);
        let after = body.after.unwrap_or_default();
        check_limit(limit, MAX_ROWS, "documents in `limit`")?;
        check_limit(after.len(), MAX_TOKENS, "names in `after`")?;
        let order = parse_sort(&body.sort.unwrap_or_default())?;
        let named = |texts: Vec<String>| {
            let fields = parse_fields(&texts, "entries in `sum`")?;
            Ok::<_, String>(texts.into_iter().zip(fields).collect())
        };
        Ok(Self {
            prefix,
            is_part: body.part.unwrap_or(false),
            after,
            selector: Selector::parse(body.selector.map_or("{}", RawValue::get))?,
            fields: body.fields.map(|texts| parse_fields(&texts, "entries in `fields`")).transpose()?,
            limit,
            bookmark: body.bookmark.map(|text| Bookmark::parse(&text, &order)).transpose()?,
            order,
            has_count: body.count.unwrap_or(false),
            sums: body.sum.map(named).transpose()?,
        })
    }

    /// Returns whether the query has a count or sums, and so must visit all matches.
    pub(super) fn has_totals(&self) -> bool {
        self.has_count || self.sums.is_some()
    }

    pub(super) fn is_by_name(&self) -> bool {
        self.order[0] == Column::ascending(Field::Name)
    }
}

fn parse_sort(sort: &[&RawValue]) -> Result<Vec<Column>, String> {
    check_limit(sort.len(), MAX_SORT, "fields in `sort`")?;
    let mut order = sort.iter().map(|entry| parse_column(entry.get())).collect::<Result<Vec<_>, _>>()?;
    let is_descending = order.last().is_some_and(|last| last.is_descending);
    order.push(Column { field: Field::Name, is_descending });
    // Names are unique, so later columns have no effect.
    order.truncate(order.iter().take_while(|column| column.field != Field::Name).count() + 1);
    Ok(order)
}

fn parse_column(json: &str) -> Result<Column, String> {
    if let Ok(name) = serde_json::from_str::<String>(json) {
        return Field::parse(&name).map(Column::ascending);
    }
    match json_text::entries(json).as_deref() {
        Some([(name, direction @ (r#""asc""# | r#""desc""#))]) => {
            Ok(Column { field: Field::parse(name)?, is_descending: *direction == r#""desc""# })
        }
        _ => Err(r#"an entry of `sort` must be "FIELD", {"FIELD": "asc"} or {"FIELD": "desc"}"#.to_owned()),
    }
}

fn parse_fields(texts: &[String], unit: &str) -> Result<Vec<Field>, String> {
    check_limit(texts.len(), MAX_FIELDS, unit)?;
    texts.iter().map(|text| Field::parse(text)).collect()
}

fn check_limit(count: usize, max: usize, unit: &str) -> Result<(), String> {
    if count > max {
        Err(format!("a query can have at most {max} {unit}, but this one has {count}"))
    } else {
        Ok(())
    }
}
