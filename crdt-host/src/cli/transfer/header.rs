//! Finds the dialect and the header of a table in the beginning of its file.

use super::id::Id;
use super::input::ReadError;
use super::rows::{Dialect, Rows};

const DELIMITERS: [u8; 4] = *b"|\t;,";
/// The number of rows that are searched for the header.
const MAX_TITLE_ROWS: usize = 50;

pub(super) struct Header {
    pub(super) dialect: Dialect,
    /// The number of rows above the header.
    pub(super) title_rows: usize,
    /// The first rows of the file.
    pub(super) sample: Vec<Vec<String>>,
}

impl Header {
    /// Finds the first row with the columns of `id`, if it is wider than the rows above it.
    pub(super) fn find(head: &str, id: &Id, is_escaped: bool) -> Result<Self, ReadError> {
        let first = head.trim_start().split(['\r', '\n']).next().unwrap_or_default();
        let declared = first.trim_matches('"').strip_prefix("sep=").and_then(|rest| rest.bytes().next());
        let padded = |delimiter| Dialect::Quoted { delimiter, is_padded: true };
        let dialects = match declared {
            _ if is_escaped => vec![Dialect::Escaped { has_crlf: line_end(head) == "\r\n" }],
            Some(delimiter) => vec![padded(delimiter)],
            None => DELIMITERS.map(padded).to_vec(),
        };
        let samples = dialects.into_iter().map(|dialect| Self {
            dialect,
            title_rows: declared.iter().len(),
            sample: Rows::sample(dialect, head),
        });
        let mut found = samples.clone().filter_map(|table| table.with_id(id)).max_by_key(Self::width);
        if found.is_none() && id.is_numbered {
            // No column name confirms the delimiter, so choose it by the row widths.
            found = samples.filter(|table| table.sample.len() > table.title_rows).max_by_key(Self::rank);
        }
        let Some(mut found) = found else {
            // The escapes reveal an invisible character in the name of a column.
            let first = format!("{first:?}");
            return Err(ReadError::File(format!(
                "found no header with the column `{}`; name the columns of the ids with --id, or number the rows with --id '#', and remove any title above the header; the first row is: {first:.200}",
                id.names.join("` or `")
            )));
        };
        if let Dialect::Quoted { delimiter, is_padded } = &mut found.dialect {
            let unpadded = Rows::sample(Dialect::Quoted { delimiter: *delimiter, is_padded: false }, head);
            *is_padded = unpadded
                .get(found.title_rows)
                .is_some_and(|row| row.len() > 1 && row[1..].iter().all(|cell| cell.starts_with(' ')));
        }
        Ok(found)
    }

    fn width(&self) -> usize {
        self.sample[self.title_rows].len()
    }

    /// Returns the number of rows below the header that have its width, minus the number of the others.
    fn width_score(&self) -> i64 {
        self.sample[self.title_rows + 1..]
            .iter()
            .map(|row| if row.len() == self.width() { 1 } else { -1 })
            .sum()
    }

    fn with_id(self, id: &Id) -> Option<Self> {
        let at = self.sample.iter().take(MAX_TITLE_ROWS).position(|row| id.in_header(row).is_some())?;
        let filled = |row: &Vec<String>| row.iter().filter(|cell| !cell.is_empty()).count();
        let mut title = self.sample[..at].iter().skip(self.title_rows);
        title.all(|row| filled(row) < filled(&self.sample[at])).then_some(Self { title_rows: at, ..self })
    }

    /// Scores the delimiter, assuming that the first row is the header. On a tie the last one wins, which is the comma.
    fn rank(&self) -> (bool, i64, usize) {
        // A single cell above mostly wider rows may be a title. Prefer their delimiter, so that the rows are rejected
        // instead of being imported as one column.
        let fit = if self.width() > 1 { self.width_score() } else { i64::from(self.width_score() < 0) };
        (self.width() > 1, fit, self.width())
    }
}

/// Returns the end of the first line.
pub(super) fn line_end(head: &str) -> &str {
    let rest = &head[head.find(['\r', '\n']).unwrap_or(head.len())..];
    ["\r\n", "\r"].into_iter().find(|end| rest.starts_with(end)).unwrap_or("\n")
}
