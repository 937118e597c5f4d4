//! Turns the rows of a table (RFC 4180) into records.
//!
//! The parser refuses a quote that is not closed properly. A lenient one would put the following rows into that cell.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Cursor;

use serde_json::value::RawValue;

use super::input::{Fault, Input, is_line_end, utf8};
use super::record::raw;

const DELIMITERS: [u8; 4] = *b"|\t;,";
/// The most rows above the header.
const MAX_TITLE: usize = 50;
/// The labels that spreadsheets and their users give to a row of totals.
const TOTALS: &str =
    "total,totals,grand total,subtotal,sum,summe,gesamt,ergebnis,gesamtergebnis,totale,totaal";

pub(super) struct Table {
    dialect: Dialect,
    keys: Vec<String>,
    /// The key of the column with the ids.
    pub(super) id: String,
    /// The number of rows above the header.
    pub(super) title_rows: usize,
    numbers: Vec<String>,
    /// The decimal mark, if the beginning of the file shows it.
    mark: Option<char>,
}

#[derive(Clone, Copy)]
struct Dialect {
    delimiter: u8,
    /// Whether spaces follow each delimiter.
    is_padded: bool,
}

impl Table {
    /// Reads up to the header. That is the first row with one of `ids`, if it is wider than the rows above it.
    pub(super) fn open(
        input: &mut Input,
        head: &str,
        ids: &[String],
        numbers: &[String],
    ) -> Result<Self, Fault> {
        let first = head.trim_start().split(['\r', '\n']).next().unwrap_or_default();
        let declared = first.trim_matches('"').strip_prefix("sep=").and_then(|rest| rest.bytes().next());
        let found =
            declared.map_or(DELIMITERS.to_vec(), |byte| vec![byte]).into_iter().filter_map(|delimiter| {
                let rows = Dialect { delimiter, is_padded: true }.sample(head);
                let at = rows.iter().take(MAX_TITLE).position(|row| find_column(row, ids).is_some())?;
                let width = |row: &Vec<String>| row.iter().filter(|cell| !cell.is_empty()).count();
                let is_widest =
                    rows[..at].iter().skip(declared.iter().len()).all(|row| width(row) < width(&rows[at]));
                is_widest.then_some((delimiter, at, rows))
            });
        let Some((delimiter, title_rows, rows)) = found.max_by_key(|(_, at, rows)| rows[*at].len()) else {
            return Err(Fault::File(format!(
                "found no header with the column `{}`; name the column of the ids with --id, and remove any title above the header; the first row is: {first:.200}",
                ids.join("` or `")
            )));
        };
        let mut dialect = Dialect { delimiter, is_padded: false };
        let unpadded = dialect.sample(head);
        dialect.is_padded = unpadded
            .get(title_rows)
            .is_some_and(|row| row.len() > 1 && row[1..].iter().all(|cell| cell.starts_with(' ')));
        for _ in 0..title_rows {
            if let Err(fault @ Fault::File(_)) = dialect.row(input) {
                return Err(fault);
            }
        }
        let header = Dialect { delimiter, is_padded: true }.row(input)?.unwrap_or_default();
        let keys =
            header.iter().map(|cell| Ok(utf8(cell)?.trim().to_owned())).collect::<Result<Vec<_>, _>>()?;
        let mut seen = BTreeSet::new();
        if let Some(key) = keys.iter().find(|key| !key.is_empty() && !seen.insert(*key)) {
            return Err(Fault::File(format!("the header has the column {key:?} twice; rename one of them")));
        }
        // A comma separates columns, unless it is a part of a column's name.
        let numbers = numbers.iter().flat_map(|list| list.split(|mark| mark == ',' && !keys.contains(list)));
        let column = |name: &str| {
            let missing = || Fault::File(format!("--numbers names {name:?}, but the columns are {keys:?}"));
            find_column(&keys, &[name.trim().to_owned()]).cloned().ok_or_else(missing)
        };
        let numbers = numbers.map(column).collect::<Result<Vec<_>, _>>()?;
        let cells = rows[title_rows + 1..].iter().flat_map(|row| keys.iter().zip(row));
        let cells = cells.filter(|(key, cell)| numbers.contains(key) && number(cell, None).is_ok());
        let marks: BTreeSet<_> = cells.flat_map(|(_, cell)| cell.chars()).collect();
        let mark = match (marks.contains(&'.'), marks.contains(&',')) {
            (false, true) => Some(','),
            (has_point, false) if has_point || delimiter != b';' => Some('.'),
            _ => None,
        };
        let id = find_column(&keys, ids).cloned().unwrap_or_default();
        Ok(Self { dialect, keys, id, title_rows, numbers, mark })
    }

    pub(super) fn next(&self, input: &mut Input) -> Result<Option<Box<RawValue>>, Fault> {
        let Some(row) = self.dialect.row(input)? else { return Ok(None) };
        let cells = row.iter().map(|cell| utf8(cell)).collect::<Result<Vec<_>, _>>()?;
        if cells.iter().map(|cell| cell.trim_start_matches('\u{feff}').trim()).eq(&self.keys) {
            return Err(Fault::Record("the row repeats the header".to_owned()));
        }
        if self.keys.iter().skip(cells.len()).any(|key| !key.is_empty())
            || cells.iter().skip(self.keys.len()).any(|cell| !cell.trim().is_empty())
        {
            return Err(Fault::Record(format!(
                "the header has {} cells, but this row has {}",
                self.keys.len(),
                cells.len()
            )));
        }
        let mut fields = BTreeMap::new();
        for (key, cell) in
            self.keys.iter().zip(cells).filter(|(key, cell)| !key.is_empty() || !cell.is_empty())
        {
            let value = if self.numbers.contains(key) { number(cell, self.mark) } else { Ok(raw(&cell)) };
            let value = value
                .map_err(|cause| Fault::Record(format!("`{cell:.40}` in the column {key:?} {cause}")))?;
            if fields.insert(key, value).is_some() {
                return Err(Fault::Record(
                    "several columns have a value but an empty header; name them".to_owned(),
                ));
            }
        }
        Ok(Some(raw(&fields)))
    }
}

/// Returns a warning if this id is a label for totals. The row stays a record, because a real id can be such a word.
pub(super) fn warning_of_totals(id: &str) -> Option<String> {
    let is_label = TOTALS.split(',').any(|label| id.trim_matches([' ', ':']).eq_ignore_ascii_case(label));
    is_label.then(|| format!("`{id:.40}` looks like a row of totals; if it is one, delete its document"))
}

/// Returns the cell of a header with one of these names. An exact match comes before one in another case.
fn find_column<'a>(row: &'a [String], names: &[String]) -> Option<&'a String> {
    let exact = names.iter().find_map(|name| row.iter().find(|cell| cell.trim() == name));
    exact.or_else(|| row.iter().find(|cell| names.iter().any(|name| cell.trim().eq_ignore_ascii_case(name))))
}

impl Dialect {
    /// Returns the rows at the beginning of a file. A bad row has no cells.
    fn sample(self, head: &str) -> Vec<Vec<String>> {
        let mut input = Input::new(Box::new(Cursor::new(head.to_owned())));
        let rows = std::iter::from_fn(|| self.row(&mut input).unwrap_or(Some(Vec::new())));
        rows.map(|row| row.iter().map(|cell| String::from_utf8_lossy(cell).into_owned()).collect()).collect()
    }

    /// Returns the cells of the next row that is not empty.
    fn row(self, input: &mut Input) -> Result<Option<Vec<Vec<u8>>>, Fault> {
        loop {
            input.skip(is_line_end)?;
            input.start = input.line;
            if input.peek()?.is_none() {
                return Ok(None);
            }
            let mut cells = vec![self.cell(input)?];
            while input.eat(self.delimiter)? {
                cells.push(self.cell(input)?);
            }
            if cells.iter().any(|cell| !cell.trim_ascii().is_empty()) {
                return Ok(Some(cells));
            }
        }
    }

    fn cell(self, input: &mut Input) -> Result<Vec<u8>, Fault> {
        let is_content = |byte| byte != self.delimiter && !is_line_end(byte);
        let is_space = |byte| byte == b' ' && is_content(byte);
        let mut cell = Vec::new();
        if self.is_padded {
            input.skip(is_space)?;
        }
        if !input.eat(b'"')? {
            input.copy(&mut cell, is_content)?;
            return Ok(cell);
        }
        loop {
            input.copy(&mut cell, |byte| byte != b'"')?;
            if !input.eat(b'"')? {
                return Err(Fault::File("a quote in this row is never closed".to_owned()));
            }
            if !input.eat(b'"')? {
                break;
            }
            cell.push(b'"');
        }
        input.skip(is_space)?;
        if !input.peek()?.is_some_and(is_content) {
            return Ok(cell);
        }
        input.skip(|byte| !is_line_end(byte))?;
        let cause = format!(
            "text follows a closing quote on line {}; a quote inside a cell must be doubled",
            input.line
        );
        Err(if input.line == input.start { Fault::Record(cause) } else { Fault::File(cause) })
    }
}

/// Returns a cell as a JSON number with the same digits, or `null` if it marks a missing value.
fn number(cell: &str, mark: Option<char>) -> Result<Box<RawValue>, &'static str> {
    const INVALID: &str = "is no number; write it without a unit and without thousands separators";
    let cell = cell.trim();
    if ["", "NA", "N/A", "#N/A", "NaN", "NULL", r"\N"].iter().any(|mark| cell.eq_ignore_ascii_case(mark)) {
        return Ok(raw(&()));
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
    let is_group = fraction.is_some_and(|digits| digits.len() == 3 && digits.parse::<u16>().is_ok());
    if is_group && (1..=3).contains(&whole.len()) && rest.chars().next() != mark {
        return Err("is ambiguous; remove a thousands separator, or append a 0 to a fraction");
    }
    RawValue::from_string(format!("{sign}{whole:0>1}{}", rest.replace(',', "."))).map_err(|_| INVALID)
}
