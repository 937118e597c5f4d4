//! Turns the text that `--numbers` names into numbers.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::value::RawValue;

use super::record::{fields, to_raw, unquoted};

/// The fields of JSON records that have numbers as strings, as phpMyAdmin writes them.
#[derive(Default)]
pub(super) struct NumberFields {
    names: BTreeSet<String>,
    unused: BTreeSet<String>,
}

impl NumberFields {
    pub(super) fn new(lists: &[String]) -> Self {
        let names = lists.iter().flat_map(|list| list.split(',')).map(|name| name.trim().to_owned());
        Self { names: names.clone().collect(), unused: names.collect() }
    }

    pub(super) fn convert(&mut self, record: Box<RawValue>) -> Result<Box<RawValue>, String> {
        if self.names.is_empty() {
            return Ok(record);
        }
        let mut converted = BTreeMap::new();
        for (key, field) in fields(&record)? {
            self.unused.remove(&key);
            let value = if self.names.contains(&key) && field.get().starts_with('"') {
                let text = unquoted(field);
                parse_number(&text, Some('.'))
                    .map_err(|cause| format!("`{text:.40}` in the field {key:?} {cause}"))?
            } else {
                field.to_owned()
            };
            converted.insert(key, value);
        }
        Ok(to_raw(&converted))
    }

    /// Returns the warnings about all records.
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        self.unused.iter().map(|name| format!("--numbers names {name:?}, but no record has that field"))
    }
}

/// Returns a cell as a JSON number with the same digits, or `null` if it marks a missing value.
pub(super) fn parse_number(cell: &str, mark: Option<char>) -> Result<Box<RawValue>, &'static str> {
    const INVALID: &str = "is not a number; write it without a unit and without thousands separators";
    let cell = cell.trim();
    if ["", "NA", "N/A", "#N/A", "NaN", "NULL", r"\N"].iter().any(|mark| cell.eq_ignore_ascii_case(mark)) {
        return Ok(to_raw(&()));
    }
    let sign = if cell.starts_with(['-', '\u{2212}']) { "-" } else { "" };
    let digits = cell.strip_prefix(['-', '\u{2212}', '+']).unwrap_or(cell);
    let (whole, rest) =
        digits.split_at(digits.find(|digit: char| !digit.is_ascii_digit()).unwrap_or(digits.len()));
    let fraction = rest.strip_prefix(['.', ',']);
    if whole.is_empty() && fraction.is_none() {
        return Err(INVALID);
    }
    let whole = whole.trim_start_matches('0');
    // `1,234` can be a fraction or a thousands group, unless the decimal separator is known.
    let is_group = fraction.is_some_and(|digits| digits.len() == 3 && digits.parse::<u16>().is_ok());
    if is_group && (1..=3).contains(&whole.len()) && rest.chars().next() != mark {
        return Err("is ambiguous; remove a thousands separator, or append a 0 to a fraction");
    }
    RawValue::from_string(format!("{sign}{whole:0>1}{}", rest.replace(',', "."))).map_err(|_| INVALID)
}
