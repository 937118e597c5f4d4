//! Splits JSON into records, and holds only one of them in memory.

use regex::Regex;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use super::input::{Fault, HEAD, Input, is_line_end, utf8};
use super::record::Fields;

/// An answer of CouchDB or a body for `_bulk_docs`, up to its array.
const COUCHDB: &str = r#"^\s*\{(?:\s*"(?:total_rows|offset|update_seq|new_edits|bookmark|warning)"\s*:\s*(?:"[^"]*"|[0-9a-z]+)\s*,)*\s*"(rows|docs)"\s*:\s*\["#;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    /// One record on each line, so a bad one does not affect the next.
    Lines,
    /// Records with line breaks, one after the other.
    Sequence,
    /// One array, or several.
    Array,
    /// The array `rows` or `docs` in an object of CouchDB.
    Rows,
    Docs,
}

pub(super) struct Splitter {
    pub(super) layout: Layout,
    is_in_array: bool,
}

impl Splitter {
    /// Finds the layout from the beginning of a file. `ids` are the fields that can name a record.
    pub(super) fn new(head: &str, ids: &[String], allows_couchdb: bool) -> Self {
        let start = head.trim_ascii_start();
        let mut values = serde_json::Deserializer::from_str(start).into_iter::<Fields<'_>>();
        let first = values.next();
        let has_id = matches!(&first, Some(Ok(fields)) if ids.iter().any(|id| fields.contains_key(id)));
        let line = start.split(['\r', '\n']).next().unwrap_or_default();
        let has_breaks = match first {
            Some(Err(error)) => {
                line.trim() == "{" || error.is_eof() && error.line() > 3 && head.len() >= HEAD
            }
            _ => values.byte_offset() > line.len(),
        };
        let layout = match Regex::new(COUCHDB).expect("the pattern is valid").captures(start) {
            Some(found) if allows_couchdb && !has_id => {
                if &found[1] == "rows" {
                    Layout::Rows
                } else {
                    Layout::Docs
                }
            }
            _ if start.starts_with('[') => Layout::Array,
            _ if has_breaks => Layout::Sequence,
            _ => Layout::Lines,
        };
        Self { layout, is_in_array: false }
    }

    pub(super) fn next(&mut self, input: &mut Input) -> Result<Option<Box<RawValue>>, Fault> {
        let has_next = match self.layout {
            Layout::Lines | Layout::Sequence => skip_space(input)?,
            _ => self.find_item(input)?,
        };
        if !has_next {
            return Ok(None);
        }
        let mut bytes = Vec::new();
        if self.layout == Layout::Lines {
            input.copy(&mut bytes, |byte| !is_line_end(byte))?;
        } else {
            copy_value(input, &mut bytes, 0)?;
        }
        // Files that were joined can have a byte order mark in the middle.
        let json = utf8(&bytes)?.trim_start_matches('\u{feff}');
        serde_json::from_str(json).map(Some).map_err(|error| {
            input.start += error.line().saturating_sub(1) as u64;
            let cause = explain(json, &error);
            if self.layout == Layout::Lines { Fault::Record(cause) } else { Fault::File(cause) }
        })
    }

    /// Moves to the next item of an array. Returns whether there is one.
    fn find_item(&mut self, input: &mut Input) -> Result<bool, Fault> {
        let is_wrapped = self.layout != Layout::Array;
        let expected = |what| Err(Fault::File(format!("invalid JSON: expected {what}")));
        while skip_space(input)? {
            if !self.is_in_array {
                if is_wrapped && input.eat(b'{')? {
                    input.skip(|byte| byte != b'[' && byte != b'}')?;
                }
                if !input.eat(b'[')? {
                    return expected("the end of the file");
                }
                self.is_in_array = true;
            } else if input.peek()? != Some(b']') && !input.eat(b',')? {
                return expected("`,` or `]`");
            }
            if !skip_space(input)? {
                break;
            }
            if !input.eat(b']')? {
                return Ok(true);
            }
            self.is_in_array = false;
            if is_wrapped {
                let mut rest = br#"{"":[]"#.to_vec();
                copy_value(input, &mut rest, 1)?;
                if serde_json::from_slice::<IgnoredAny>(&rest).is_err() {
                    return expected("the end of the object around the array");
                }
            }
        }
        if self.is_in_array { Err(truncated()) } else { Ok(false) }
    }
}

/// Returns whether anything follows the white space.
fn skip_space(input: &mut Input) -> Result<bool, Fault> {
    input.skip(|byte| byte.is_ascii_whitespace())?;
    input.start = input.line;
    Ok(input.peek()?.is_some())
}

fn truncated() -> Fault {
    Fault::File(
        "the file ends inside an array or an object, so it is truncated or lacks a bracket".to_owned(),
    )
}

/// Copies a value without its indentation, or the rest of one with `depth` open brackets. It checks no syntax.
fn copy_value(input: &mut Input, to: &mut Vec<u8>, mut depth: usize) -> Result<(), Fault> {
    loop {
        let is_inside = depth > 0;
        input.copy(to, |byte| {
            !matches!(byte, b'"' | b'[' | b']' | b'{' | b'}' | b'\n') && (is_inside || byte != b',')
        })?;
        if !is_inside && !to.is_empty() {
            return Ok(());
        }
        let byte = input.take_if(|_| true)?.ok_or_else(truncated)?;
        to.push(byte);
        match byte {
            b'[' | b'{' => depth += 1,
            b'\n' => input.skip(|byte| byte == b' ' || byte == b'\t')?,
            b'"' => {
                let mut is_escaped = false;
                input.copy(to, |byte| {
                    let is_end = byte == b'\n' || byte == b'"' && !is_escaped;
                    is_escaped = byte == b'\\' && !is_escaped;
                    !is_end
                })?;
                to.push(input.take_if(|_| true)?.ok_or_else(truncated)?);
                if to.ends_with(b"\n") {
                    return Ok(());
                }
            }
            _ => depth = depth.saturating_sub(1),
        }
        if depth == 0 {
            return Ok(());
        }
    }
}

/// Returns a syntax error with the text at its place, such as `NaN` or `ObjectId(`.
fn explain(json: &str, error: &serde_json::Error) -> String {
    let line = json.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
    let near = line.char_indices().skip_while(|(at, _)| at + 16 < error.column()).take(36);
    let near: String = near.map(|(_, character)| character).collect();
    let cause = error.to_string();
    format!("invalid JSON: {} near `{near}`", cause.split(" at line ").next().unwrap_or_default())
}
