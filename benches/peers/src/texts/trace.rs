//! The edits of people who wrote a text.

use std::error::Error;
use std::fs;

use serde_json::Value;

use super::together::Together;

/// A removal at an index, then an insertion there. Indices count characters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edit {
    /// The index.
    pub at: usize,
    /// How many characters are removed.
    pub removed: usize,
    /// The inserted text.
    pub text: String,
}

/// The edits in their order, and the text after all of them.
pub struct Trace {
    /// The name of its file.
    pub name: String,
    /// The edits.
    pub edits: Vec<Edit>,
    /// The text after all edits.
    pub end: String,
    /// The writers of the edits, if several typed at the same time.
    pub together: Option<Together>,
}

impl Trace {
    /// The trace in this repository, whose file names its author and its licence.
    pub fn own() -> Result<Self, Box<dyn Error>> {
        Self::new("friendsforever", lines(include_str!("../../traces/friendsforever.txt"))?)
    }

    /// Reads a file in the form of <https://github.com/josephg/editing-traces>, unpacked.
    pub fn read(path: &str) -> Result<Self, Box<dyn Error>> {
        let trace: Value = serde_json::from_slice(&fs::read(path)?)?;
        let transactions = trace["txns"].as_array().ok_or("the file has no list `txns`")?;
        let edits = transactions.iter().map(edits_of).collect::<Result<Vec<_>, _>>()?.concat();
        if trace["kind"] == "concurrent" {
            let end = trace["endContent"].as_str().ok_or("the file has no text `endContent`")?.to_owned();
            return Ok(Self { name: path.to_owned(), edits, end, together: Some(Together::read(&trace)?) });
        }
        let trace = Self::new(path, edits)?;
        if trace.end.is_empty() { Err("the trace ends without text".into()) } else { Ok(trace) }
    }

    /// Makes the edits of one writer on a plain list of characters.
    pub fn new(name: &str, edits: Vec<Edit>) -> Result<Self, Box<dyn Error>> {
        let mut end = Vec::new();
        for Edit { at, removed, text } in &edits {
            if at + removed > end.len() {
                return Err(format!("an edit at {at} is beyond the text").into());
            }
            end.splice(*at..at + removed, text.chars());
        }
        Ok(Self { name: name.to_owned(), edits, end: end.into_iter().collect(), together: None })
    }
}

/// Reads the edits of one transaction.
pub fn edits_of(transaction: &Value) -> Result<Vec<Edit>, &'static str> {
    let edit = |patch: &Value| {
        let number = |at: usize| usize::try_from(patch[at].as_u64()?).ok();
        Some(Edit { at: number(0)?, removed: number(1)?, text: patch[2].as_str()?.to_owned() })
    };
    let patches = transaction["patches"].as_array().into_iter().flatten();
    patches.map(edit).collect::<Option<_>>().ok_or("a patch is [index, removed, text]")
}

/// Reads the form that the header of the own trace describes.
fn lines(file: &str) -> Result<Vec<Edit>, Box<dyn Error>> {
    let mut edits = Vec::new();
    for line in file.lines().filter(|line| !line.starts_with('#')) {
        let mut words = line.splitn(3, ' ');
        let kind = words.next();
        let at = words.next();
        let rest = words.next();
        let at = at.ok_or("a line has an index")?.parse::<usize>()?;
        let rest = rest.unwrap_or_default();
        match kind {
            Some("type") => {
                let characters = plain(rest);
                let typed = characters.chars().zip(at..);
                edits.extend(typed.map(|(one, at)| Edit { at, removed: 0, text: one.into() }));
            }
            Some("back") => {
                let removed = (0..rest.parse::<usize>()?).map(|back| at - back);
                edits.extend(removed.map(|at| Edit { at, removed: 1, text: String::new() }));
            }
            _ => {
                let (removed, text) = rest.split_once(' ').ok_or("an edit has a count and a text")?;
                edits.push(Edit { at, removed: removed.parse()?, text: plain(text) });
            }
        }
    }
    Ok(edits)
}

/// Replaces `\n` and `\\`.
fn plain(text: &str) -> String {
    text.split("\\\\").map(|part| part.replace("\\n", "\n")).collect::<Vec<_>>().join("\\")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_own_trace_is_read_whole() {
        let trace = Trace::own().expect("the file has the form that its header describes");
        assert_eq!((trace.edits.len(), trace.end.len()), (26_078, 21_362));
    }
}
