//! Splits JSON into records, and holds only one of them in memory.

use regex::Regex;
use serde_json::value::RawValue;

use super::input::{Input, ReadError, SAMPLE_BYTES, is_line_end, utf8};
use super::record::{Fields, to_raw};

/// Matches a CouchDB response or a `_bulk_docs` body, up to its array.
const COUCHDB: &str = r#"^\s*\{(?:\s*"(?:total_rows|offset|update_seq|new_edits|bookmark|warning)"\s*:\s*(?:"[^"]*"|[0-9a-z]+)\s*,)*\s*"(rows|docs)"\s*:\s*\["#;
/// The first item of phpMyAdmin's array.
const PHPMYADMIN: &str = r#"^\[\s*\{\s*"type"\s*:\s*"header"[^}]*(?i)phpmyadmin"#;
/// Identifies the metadata lines of `couchbackup`.
const COUCHBACKUP: &[u8] = br#""@cloudant/couchbackup"#;
/// Distinguishes GeoJSON from a record with a `features` list. The type can follow the list.
const GEOJSON: &str = r#""FeatureCollection"|"geometry"\s*:"#;
/// Precedes each record of a JSON text sequence (RFC 7464), as in a sequence of GeoJSON.
pub(super) const SEPARATOR: char = '\x1e';

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    /// One record on each line, so a bad one does not affect the next.
    Lines,
    /// Records with line breaks, one after the other.
    Sequence,
    /// One array, or several, with the lines of `couchbackup` between them.
    Array,
    /// The array `rows` or `docs` in an object of CouchDB.
    Rows,
    Docs,
    /// The array `features` in an object of GeoJSON.
    Features,
    /// The array `data` in an item of phpMyAdmin's array.
    Tables,
}

pub(super) struct Splitter {
    pub(super) layout: Layout,
    /// The fields that can name a record.
    ids: Vec<String>,
    /// Whether the file can come from `couchbackup`.
    has_revisions: bool,
    is_in_array: bool,
    /// Whether phpMyAdmin's outer array is open.
    is_in_list: bool,
    has_items: bool,
}

impl Splitter {
    /// Detects the layout from the beginning of a file. `ids` are the fields that can name a record.
    pub(super) fn new(
        input: &mut Input,
        head: &str,
        ids: &[String],
        allows_couchdb: bool,
    ) -> Result<Self, ReadError> {
        let start = head.trim_ascii_start().trim_start_matches(SEPARATOR);
        let mut values = serde_json::Deserializer::from_str(start).into_iter::<Fields<'_>>();
        let first = values.next();
        let has_id = matches!(&first, Some(Ok(fields)) if ids.iter().any(|id| fields.contains_key(id)));
        let line = start.split(['\r', '\n']).next().unwrap_or_default();
        let has_breaks = match first {
            Some(Err(error)) => {
                let continues_after_head = error.is_eof() && error.line() > 3 && head.len() >= SAMPLE_BYTES;
                line.trim() == "{" || continues_after_head
            }
            _ => values.byte_offset() > line.len(),
        };
        let find = |pattern| Regex::new(pattern).expect("the pattern is valid").captures(start);
        let mut sample = Input::from_text(start);
        let mut is_backup = false;
        let has_features = matches!(sample.eat(b'{'), Ok(true))
            && seek_array(&mut sample, "features", |_, value| is_backup |= value.starts_with(COUCHBACKUP))
                .unwrap_or(false);
        let layout = match find(COUCHDB) {
            Some(found) if allows_couchdb && !has_id && &found[1] == "rows" => Layout::Rows,
            Some(_) if allows_couchdb && !has_id => Layout::Docs,
            // A collection with an id is one record, and that id can be its last member.
            _ if has_features
                && find(GEOJSON).is_some()
                && !begins_with_record(&input.long_sample()?, ids) =>
            {
                Layout::Features
            }
            _ if find(PHPMYADMIN).is_some() => Layout::Tables,
            _ if start.starts_with('[') => Layout::Array,
            _ if is_backup
                && start[line.len()..].trim_ascii_start().bytes().next().is_none_or(|byte| byte == b'[') =>
            {
                Layout::Array
            }
            _ if has_breaks => Layout::Sequence,
            _ => Layout::Lines,
        };
        let has_revisions = layout == Layout::Array && (is_backup || start.contains(r#""_rev""#));
        Ok(Self {
            layout,
            ids: ids.to_vec(),
            has_revisions,
            is_in_array: false,
            is_in_list: false,
            has_items: false,
        })
    }

    pub(super) fn next(&mut self, input: &mut Input) -> Result<Option<Box<RawValue>>, ReadError> {
        self.record(input).map_err(|error| match error {
            // The error may surface only on the line after the truncated one, so the advice avoids "this line".
            ReadError::File(cause) if self.has_revisions => ReadError::File(format!(
                "{cause}; if couchbackup was resumed, delete the truncated line, which begins with `[` but does not \
                 end with `]`, and import again"
            )),
            other => other,
        })
    }

    fn record(&mut self, input: &mut Input) -> Result<Option<Box<RawValue>>, ReadError> {
        let has_next = match self.layout {
            Layout::Lines | Layout::Sequence => skip_space(input)?,
            _ => self.find_item(input)?,
        };
        if !has_next {
            return Ok(None);
        }
        let mut bytes = Vec::new();
        if self.layout == Layout::Lines {
            input.copy_while(&mut bytes, |byte| !is_line_end(byte))?;
        } else {
            copy_value(input, &mut bytes, 0)?;
        }
        // Concatenated files can have a byte order mark in the middle.
        let json = utf8(&bytes)?.trim_start_matches('\u{feff}');
        serde_json::from_str(json).map(Some).map_err(|error| {
            input.record_line += error.line().saturating_sub(1) as u64;
            let cause = explain(json, &error);
            if self.layout == Layout::Lines { ReadError::Record(cause) } else { ReadError::File(cause) }
        })
    }

    /// Moves to the next item of an array. Returns whether there is one.
    fn find_item(&mut self, input: &mut Input) -> Result<bool, ReadError> {
        while skip_space(input)? {
            if !self.is_in_array {
                self.is_in_array = self.open_array(input)?;
                if !self.is_in_array {
                    continue;
                }
            } else if input.peek()? != Some(b']') && !input.eat(b',')? {
                return Err(expected("`,` or `]`"));
            }
            if !skip_space(input)? {
                break;
            }
            if !input.eat(b']')? {
                self.has_items = true;
                return Ok(true);
            }
            self.is_in_array = false;
            if self.layout != Layout::Array {
                let mut rest = br#"{"":[]"#.to_vec();
                copy_value(input, &mut rest, 1)?;
                let Ok(members) = serde_json::from_slice::<Fields<'_>>(&rest) else {
                    return Err(expected("the end of the object around the array"));
                };
                if self.layout == Layout::Features && self.ids.iter().any(|id| members.contains_key(id)) {
                    return Err(collection_id_error("its features have become documents"));
                }
            }
        }
        if self.is_in_array || self.is_in_list { Err(truncated()) } else { Ok(false) }
    }

    /// Reads the next token or object outside the record arrays. Returns whether it opened such an array.
    fn open_array(&mut self, input: &mut Input) -> Result<bool, ReadError> {
        let key = match self.layout {
            Layout::Rows => "rows",
            Layout::Docs => "docs",
            Layout::Features => "features",
            _ => "data",
        };
        let is_list = self.layout == Layout::Tables;
        let mut is_metadata = is_list;
        match input.take_if(|_| true)? {
            Some(byte @ (b'[' | b',' | b']')) if is_list => self.is_in_list = byte != b']',
            Some(b'[') => return Ok(true),
            Some(b'{') => {
                let mut has_id = false;
                let has_array = seek_array(input, key, |key, value| {
                    has_id |= self.ids.iter().any(|id| to_raw(id).get().as_bytes() == key);
                    is_metadata |= value.starts_with(COUCHBACKUP);
                })?;
                if has_id && self.layout == Layout::Features {
                    return Err(collection_id_error("it is not imported"));
                }
                if has_array && is_list && self.has_items {
                    return Err(ReadError::File(
                        "a second table begins here, and its ids could collide with those of the first; export each \
                         table alone, and give it its own --prefix".to_owned(),
                    ));
                }
                if has_array && self.layout != Layout::Array {
                    return input.eat(b'[');
                }
                if has_array || !is_metadata {
                    return Err(expected("the end of the file"));
                }
            }
            _ => return Err(expected("the end of the file")),
        }
        Ok(false)
    }
}

/// Reads the members of an open object up to an array with this key, or to its end. Returns whether the array follows.
fn seek_array(
    input: &mut Input,
    wanted: &str,
    mut visit: impl FnMut(&[u8], &[u8]),
) -> Result<bool, ReadError> {
    loop {
        let mut key = Vec::new();
        let mut value = Vec::new();
        input.skip(|byte| byte.is_ascii_whitespace() || byte == b',')?;
        if input.eat(b'}')? {
            return Ok(false);
        }
        copy_value(input, &mut key, 0)?;
        input.skip(|byte| byte.is_ascii_whitespace() || byte == b':')?;
        if key == to_raw(&wanted).get().as_bytes() && input.peek()? == Some(b'[') {
            return Ok(true);
        }
        copy_value(input, &mut value, 0)?;
        visit(&key, &value);
    }
}

/// Returns whether the first value is a complete object with an id.
fn begins_with_record(json: &[u8], ids: &[String]) -> bool {
    let start = json.iter().position(|byte| !is_space(*byte)).unwrap_or(0);
    let first = serde_json::Deserializer::from_slice(&json[start..]).into_iter::<Fields<'_>>().next();
    matches!(first, Some(Ok(fields)) if ids.iter().any(|id| fields.contains_key(id)))
}

fn collection_id_error(result: &str) -> ReadError {
    ReadError::File(format!(
        "this GeoJSON collection has its own id, but is invalid, too long for a record, or follows one without an \
         id, so {result}; import it alone, or name its features with a pointer such as --id /id"
    ))
}

fn is_space(byte: u8) -> bool {
    byte.is_ascii_whitespace() || char::from(byte) == SEPARATOR
}

fn expected(what: &str) -> ReadError {
    ReadError::File(format!("invalid JSON: expected {what}"))
}

/// Returns whether anything follows the white space.
fn skip_space(input: &mut Input) -> Result<bool, ReadError> {
    input.skip(is_space)?;
    input.record_line = input.line;
    Ok(input.peek()?.is_some())
}

fn truncated() -> ReadError {
    ReadError::File(
        "the file ends inside an array or an object, so it is truncated or lacks a bracket".to_owned(),
    )
}

/// Copies a value without its indentation, or the rest of one with `depth` open brackets. It checks no syntax.
fn copy_value(input: &mut Input, to: &mut Vec<u8>, mut depth: usize) -> Result<(), ReadError> {
    loop {
        let is_inside = depth > 0;
        input.copy_while(to, |byte| {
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
                input.copy_while(to, |byte| {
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

/// Formats a syntax error with the surrounding text, such as `NaN` or `ObjectId(`.
fn explain(json: &str, error: &serde_json::Error) -> String {
    let line = json.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
    let near = line.char_indices().skip_while(|(at, _)| at + 16 < error.column()).take(36);
    let near: String = near.map(|(_, character)| character).collect();
    let cause = error.to_string();
    format!("invalid JSON: {} near `{near}`", cause.split(" at line ").next().unwrap_or_default())
}
