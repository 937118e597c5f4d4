//! Detects a MySQL or PostgreSQL dump that is being read as CSV.
//!
//! Both formats can be tab-separated, and most rows parse identically in both. An ambiguous row stops the import.

use super::header::{Header, line_end};
use super::input::{Input, ReadError};
use super::rows::{Cell, Dialect, ESCAPED_NULL, Rows, unescape};

const ADVICE: &str = "use --format mysql for `mysql --batch`, --format postgresql for the text of COPY, or --format csv for a spreadsheet";

const BACKSLASH: &str = "a backslash that can be an escape";

pub(super) struct DumpDetector {
    delimiter: u8,
    has_crlf: bool,
}

impl DumpDetector {
    /// Returns `None` if the beginning of the file rules out a database dump with backslash escapes.
    pub(super) fn from_sample(
        head: &str,
        header: &Header,
        input: &mut Input,
    ) -> Result<Option<Self>, ReadError> {
        let Dialect::Quoted { delimiter, .. } = header.dialect else { return Ok(None) };
        let has_tabs = delimiter == b'\t' || header.sample[header.title_rows].len() == 1;
        let has_crlf = line_end(head) == "\r\n";
        // The sample can end inside an escape.
        let head = head.trim_end_matches('\\');
        let rows = Rows::sample(Dialect::Escaped { has_crlf }, head);
        let has_quotes = rows.get(header.title_rows).into_iter().flatten().any(|key| key.starts_with('"'));
        let is_possible = line_end(head) != "\r" && !has_quotes && rows.iter().all(|row| !row.is_empty());
        if !has_tabs || !is_possible {
            return Ok(None);
        }
        // Rejecting early also protects rows whose ambiguity is undetectable, such as one whose last value ends with a
        // CR.
        let has_escape =
            |line: &str| line.split('\t').any(|cell| cell.contains('\\') && cell != ESCAPED_NULL);
        if let Some(index) = head.lines().position(has_escape) {
            input.record_line = index as u64 + 1;
            return Err(ambiguous(BACKSLASH));
        }
        Ok(Some(Self { delimiter, has_crlf }))
    }

    /// Rejects the row just read from `input` if it would parse differently with backslash escapes.
    pub(super) fn check(&self, row: &[Cell], input: &mut Input) -> Result<(), ReadError> {
        let contents: Option<Vec<_>> = row.iter().map(|cell| unescape(&cell.bytes)).collect();
        let Some(contents) = contents else { return Ok(()) };
        let ambiguity = if contents.iter().zip(row).any(|(content, cell)| *content != cell.bytes) {
            BACKSLASH
        } else if input.is_after_lone_cr()? {
            "a CR that can be a part of a cell"
        } else if row.iter().any(|cell| cell.is_literal && !self.needs_quotes(&cell.bytes, row.len())) {
            "quotes that can be a part of a cell"
        } else {
            return Ok(());
        };
        Err(ambiguous(ambiguity))
    }

    /// Returns whether a writer of CSV has a reason to quote this text.
    fn needs_quotes(&self, text: &[u8], width: usize) -> bool {
        let count = |wanted| text.iter().filter(|byte| **byte == wanted).count();
        // A quote at the start of a value and one at the end of a later value enclose whole rows.
        let has_rows = width > 1 && count(b'\n') > 0 && count(b'\t') == count(b'\n') * (width - 1);
        // Excel also quotes a comma between tabs.
        let has_comma = self.has_crlf && count(b',') + count(b';') > 0;
        let has_syntax = [b'"', b'\r', b'\n', self.delimiter].into_iter().any(|byte| count(byte) > 0);
        !has_rows && (has_syntax || has_comma || matches!(text, b"" | b"NULL"))
    }
}

fn ambiguous(ambiguity: &str) -> ReadError {
    ReadError::File(format!("the row has {ambiguity}; {ADVICE}"))
}

/// Appends a hint about `--format` to the error of a bad row.
pub(super) fn with_advice(mut error: ReadError) -> ReadError {
    let (ReadError::File(cause) | ReadError::Record(cause)) = &mut error;
    *cause += &format!("; {ADVICE}");
    error
}
