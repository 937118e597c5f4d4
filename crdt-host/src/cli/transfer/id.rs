//! The fields or columns that name a record, as `--id` gives them.

use crdt_core::json::{Value, escape_key};
use serde_json::value::RawValue;

use super::record::{fields, select, to_raw, unquoted};
use crate::cli::error_text;

/// The value of `--id` that numbers the records.
const NUMBER: &str = "#";

pub(super) struct Id {
    /// The first of these fields that a record has is its id. They take precedence, because a field name can itself
    /// contain `,` or be `#`.
    pub(super) names: Vec<String>,
    /// Otherwise, these fields or pointers form a composite id.
    pub(super) parts: Vec<String>,
    /// Otherwise, the number of the record is its id.
    pub(super) is_numbered: bool,
}

impl Id {
    pub(super) fn new(option: Option<&str>) -> Self {
        let names = option.map_or(vec!["_id", "id"], |name| vec![name]);
        let parts = option.filter(|list| *list != NUMBER).into_iter().flat_map(|list| list.split(','));
        Self {
            names: names.into_iter().map(str::to_owned).collect(),
            parts: parts.map(|part| part.trim().to_owned()).collect(),
            is_numbered: option == Some(NUMBER),
        }
    }

    /// Returns the id in the spelling of a header, if the header has its columns.
    pub(super) fn in_header(&self, header: &[String]) -> Option<Self> {
        let parts: Vec<String> = match find_column(header, &self.names) {
            Some(name) => vec![name.clone()],
            None => {
                let column = |part| find_column(header, std::slice::from_ref(part)).cloned();
                self.parts.iter().map(column).collect::<Option<_>>()?
            }
        };
        if parts.is_empty() {
            return None;
        }
        Some(Self { names: vec![parts.join(",")], parts, is_numbered: false })
    }

    /// Returns the name of a record, without `--prefix`.
    pub(super) fn name(&self, record: &RawValue, number: u64) -> Result<String, String> {
        let fields = fields(record)?;
        let part = |key: &String| match fields.get(key) {
            None if key.starts_with('/') => select(record, key).pop().map(|(_, place)| place),
            field => field.copied(),
        };
        let (key, ids) = match self.names.iter().find_map(|name| fields.get_key_value(name)) {
            Some((key, id)) => (key, vec![*id]),
            None if self.is_numbered => return Ok(number.to_string()),
            None => (&self.names[0], self.parts.iter().map(part).collect::<Option<_>>().unwrap_or_default()),
        };
        if ids.is_empty() {
            // A feature of GeoJSON has its own fields one level down.
            let property = select(record, "/properties/*").into_iter().next();
            let advice =
                property.map(|(at, _)| format!(", or a pointer, such as --id {at:.100}")).unwrap_or_default();
            return Err(format!(
                "the record has no `{}`; --id '#' numbers the records, or set --id to one of {:.200}{advice}",
                self.names.join("` or `"),
                format!("{:?}", fields.keys())
            ));
        }
        let segments = ids.iter().map(|id| name_segment(id)).collect::<Result<Vec<_>, _>>()?;
        if ids.iter().any(|id| id.get() == "null") || segments.iter().all(|step| step.trim().is_empty()) {
            return Err(format!("the id in `{key}` is empty"));
        }
        Ok(match &segments[..] {
            [only] => only.clone(),
            // Without the escapes, `a/b` and `c` would get the name of `a` and `b/c`.
            _ => segments.iter().map(|step| escape_key(step)).collect::<Vec<_>>().join("/"),
        })
    }
}

fn name_segment(id: &RawValue) -> Result<String, String> {
    if !id.get().starts_with(['{', '[']) {
        return Ok(unquoted(id));
    }
    // The name must not depend on white space, or on the order of the keys.
    Ok(to_raw(&serde_json::from_str::<Value>(id.get()).map_err(error_text)?).to_string())
}

/// Finds the header cell with one of these names. Prefers an exact match to a case-insensitive one.
pub(super) fn find_column<'a>(row: &'a [String], names: &[String]) -> Option<&'a String> {
    let exact = names.iter().find_map(|name| row.iter().find(|cell| cell.trim() == name));
    exact.or_else(|| row.iter().find(|cell| names.iter().any(|name| cell.trim().eq_ignore_ascii_case(name))))
}
