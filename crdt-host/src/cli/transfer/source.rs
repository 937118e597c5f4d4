//! Recognises the format of a file, and names its records.

use serde_json::value::RawValue;

use super::csv::{Table, warning_of_totals};
use super::input::{Fault, Input};
use super::json::{Layout, Splitter};
use super::mongo;
use super::record::{END, Fields, Record, START, raw, unquoted};
use crate::cli::settings::{Format, TransferOptions};
use crate::cli::{counted, text};

pub(super) enum Entry {
    Document(Record),
    /// A deleted document or a design document of CouchDB.
    Skipped,
    /// The first or the last line of an export.
    Frame,
}

enum Parser {
    Json(Splitter),
    Csv(Table),
}

pub(super) struct Source {
    parser: Parser,
    format: Format,
    /// Whether `--format` is absent.
    is_guessed: bool,
    /// The first of these fields that a record has is its id.
    ids: Vec<String>,
    /// The records since the first line of an export, until its last line.
    count: Option<u64>,
    /// A remark about the header, or about the last record.
    pub(super) warning: Option<String>,
}

impl Source {
    pub(super) fn open(
        input: &mut Input,
        file: &str,
        head: &str,
        options: &TransferOptions,
    ) -> Result<Self, Fault> {
        let ids = options.id.clone().map_or_else(|| vec!["_id".to_owned(), "id".to_owned()], |id| vec![id]);
        let splitter = Splitter::new(head, &ids, matches!(options.format, None | Some(Format::Couchdb)));
        let format = options.format.unwrap_or_else(|| recognise(file, head, splitter.layout));
        let is_guessed = options.format.is_none();
        if format == Format::Csv {
            let table = Table::open(input, head, &ids, &options.numbers)?;
            let warning = (table.title_rows > 0)
                .then(|| format!("skipped {} above this header", counted(table.title_rows, "row")));
            return Ok(Self {
                ids: vec![table.id.clone()],
                parser: Parser::Csv(table),
                format,
                is_guessed,
                count: None,
                warning,
            });
        }
        if !options.numbers.is_empty() {
            return Err(Fault::File("--numbers is only for CSV, and this file is JSON".to_owned()));
        }
        if format == Format::Export && options.id.is_some() {
            return Err(Fault::File("an export has its own names; leave out --id".to_owned()));
        }
        Ok(Self { parser: Parser::Json(splitter), format, is_guessed, ids, count: None, warning: None })
    }

    pub(super) fn next(&mut self, input: &mut Input) -> Result<Option<Entry>, Fault> {
        let (value, is_row) = match &mut self.parser {
            Parser::Json(splitter) => (splitter.next(input), splitter.layout == Layout::Rows),
            Parser::Csv(table) => (table.next(input), false),
        };
        self.count = self.count.map(|count| count + 1);
        let Some(value) = value? else { return self.check_end().map(|()| None) };
        let entry = match self.format {
            Format::Export => return self.of_export(&value).map(Some),
            Format::Couchdb => self.of_couchdb(&value, is_row),
            Format::Mongo if self.is_guessed && has_revision(&value) => {
                self.of_couchdb(&mongo::plain(&value, 0), false)
            }
            Format::Mongo => self.named(mongo::plain(&value, 0)),
            Format::Json | Format::Csv => self.named(value),
        };
        if let (Format::Csv, Ok(Entry::Document(record))) = (self.format, &entry) {
            self.warning = warning_of_totals(&record.name);
        }
        entry.map(Some).map_err(Fault::Record)
    }

    fn check_end(&self) -> Result<(), Fault> {
        match self.count {
            Some(_) => Err(Fault::File(
                r#"the export is truncated: its last line, {"end":COUNT}, is missing"#.to_owned(),
            )),
            None => Ok(()),
        }
    }

    fn of_export(&mut self, value: &RawValue) -> Result<Entry, Fault> {
        let error = match serde_json::from_str(value.get()) {
            Ok(record) => return Ok(Entry::Document(record)),
            Err(error) => error,
        };
        let fields = fields(value).map_err(Fault::Record)?;
        if let Some(version) = fields.get(START) {
            self.check_end()?;
            if version.get() != "1" {
                return Err(Fault::File(format!(
                    "unsupported export version {version}; use a newer crdt-host"
                )));
            }
            self.count = Some(0);
        } else if let Some(expected) = fields.get(END) {
            let found = self.count.take().map(|with_end| with_end - 1);
            if let Some(found) = found.filter(|found| found.to_string() != expected.get()) {
                return Err(Fault::File(format!(
                    "the export has {}, but its last line counts {expected}",
                    counted(found, "document")
                )));
            }
        } else {
            return Err(Fault::Record(format!("this is no document of an export: {error}")));
        }
        Ok(Entry::Frame)
    }

    fn of_couchdb(&mut self, value: &RawValue, is_row: bool) -> Result<Entry, String> {
        let mut doc = fields(value)?;
        if is_row {
            doc = match (doc.get("doc"), doc.get("error")) {
                (Some(inner), _) if inner.get() == "null" => return Ok(Entry::Skipped),
                (Some(inner), _) => fields(inner)?,
                (None, Some(error)) => return Err(format!("CouchDB reports {error} for this row")),
                (None, None) => {
                    return Err("the row has no `doc`; ask CouchDB with include_docs=true".to_owned());
                }
            };
        }
        let id = doc.get("_id").map(|id| unquoted(id)).unwrap_or_default();
        if id.starts_with("_design/") || doc.get("_deleted").is_some_and(|flag| flag.get() == "true") {
            return Ok(Entry::Skipped);
        }
        doc.remove("_rev");
        doc.remove("_revisions");
        if doc.contains_key("_attachments") {
            self.warning = Some(format!("{id} has attachments; only the JSON of `_attachments` is imported"));
        }
        self.named(raw(&doc))
    }

    fn named(&self, value: Box<RawValue>) -> Result<Entry, String> {
        let fields = fields(&value)?;
        let Some((key, id)) = self.ids.iter().find_map(|id| fields.get_key_value(id)) else {
            let keys = format!("{:?}", fields.keys());
            return Err(format!(
                "the record has no `{}`; --id names another field, of {keys:.200}",
                self.ids.join("` or `")
            ));
        };
        let name = if id.get().starts_with(['{', '[']) {
            // The name must not depend on white space, or on the order of the keys.
            raw(&serde_json::from_str::<crdt_core::json::Value>(id.get()).map_err(text)?).to_string()
        } else {
            unquoted(id)
        };
        if id.get() == "null" || name.trim().is_empty() {
            return Err(format!("the id in `{key}` is empty"));
        }
        Ok(Entry::Document(Record { name, value: Some(value), ..Record::default() }))
    }
}

fn fields(value: &RawValue) -> Result<Fields<'_>, String> {
    if !value.get().starts_with('{') {
        return Err(format!("a record must be an object, and not `{:.40}`", value.get()));
    }
    serde_json::from_str(value.get()).map_err(|error| format!("invalid JSON: {error}"))
}

/// Returns whether `_rev` is a revision of CouchDB: a number, a hyphen, and 32 hexadecimal digits.
fn has_revision(value: &RawValue) -> bool {
    if !value.get().contains(r#""_rev""#) {
        return false;
    }
    let revision = fields(value).ok().and_then(|doc| doc.get("_rev").map(|revision| unquoted(revision)));
    revision.unwrap_or_default().split_once('-').is_some_and(|(number, hash)| {
        number.parse::<u64>().is_ok() && hash.len() == 32 && hash.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

fn recognise(file: &str, head: &str, layout: Layout) -> Format {
    let file = file.to_ascii_lowercase();
    let ending = file.trim_end_matches(".gz").rsplit_once('.').unwrap_or_default().1;
    let has_json = head.trim_start().lines().take(3).any(|line| line.starts_with(['{', '[']));
    if head
        .trim_start()
        .strip_prefix('{')
        .is_some_and(|rest| rest.trim_start().starts_with(raw(&START).get()))
    {
        Format::Export
    } else if matches!(ending, "csv" | "tsv") || !has_json && !ending.contains("json") {
        Format::Csv
    } else if matches!(layout, Layout::Rows | Layout::Docs) {
        Format::Couchdb
    } else {
        // The first wrapper can be anywhere in the file, and a record without one stays as it is.
        Format::Mongo
    }
}
