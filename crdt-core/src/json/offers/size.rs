//! The size of a document in bytes: its compact JSON without escapes, plus the values that do not show.

use alloc::string::ToString;

use crate::doc::{Doc, Progress};
use crate::json::{Content, Json, Kind, Step, Value, Write};

/// A counter or a stock counts as the longest number, so that an addition never changes the size.
const NUMBER: u64 = 20;

/// Compares the size of one document with a limit, and rarely has to read all of it.
///
/// The size is about the length of the compact JSON. Values that lost against concurrent changes count too. A counter counts
/// as 20 bytes. [`Growth::bytes`](crate::json::Growth::bytes) has the same unit.
#[derive(Clone, Debug, Default)]
pub struct SizeMeter {
    progress: Progress,
    /// The last measured size, plus a bound for each entry since then. `None` before the first measurement.
    bound: Option<u64>,
    /// The fingerprint of the document at the last measurement.
    measured: u128,
}

impl SizeMeter {
    /// Returns whether the document has at most this many bytes. Pass the same document each time.
    ///
    /// The cost is that of the changes since the last call, plus a comparison for each writer. The meter reads the whole
    /// document if the bytes that were added since its last reading could exceed the limit.
    pub fn is_within(&mut self, doc: &Doc<Json>, most: u64) -> bool {
        let news = self.progress.advance(doc, self.bound.is_some());
        self.bound = self.bound.zip(news).map(|(bound, news)| {
            let writes = news.entries.iter().map(|(dot, entry)| Write::new(*dot, entry, false));
            writes.fold(bound, |bound, write| bound.saturating_add(bound_of(&write)))
        });
        if self.bound.is_none_or(|bound| bound > most && self.measured != doc.fingerprint()) {
            self.bound = Some(doc.bytes());
            self.measured = doc.fingerprint();
        }
        self.bound.is_some_and(|bound| bound <= most)
    }
}

/// Returns the most bytes that an entry adds. It can make each place on its path show.
fn bound_of(write: &Write<'_>) -> u64 {
    of_content(&write.content) + write.path.steps().iter().map(|step| frame(*step)).sum::<u64>()
}

impl Json {
    fn bytes(&self) -> u64 {
        let written = self.held().inner.iter().map(|written| &written.value);
        let own: u64 = written.map(|atom| atom.plain().as_ref().map_or(of_kind(atom.kind()), of_value)).sum();
        let Some(parts) = self.parts() else { return own };
        let shown = |step, json: &Self| frame(step) + json.bytes();
        let mut sum = own + parts.text.get().map_or(0, |text| text.slice(..).len() as u64);
        if let Some(map) = parts.map.get() {
            sum += map.iter().map(|(key, child)| shown(Step::Key(key), &child.json)).sum::<u64>();
            sum += map.leftovers().map(|(_, child)| child.json.bytes()).sum::<u64>();
        }
        if let Some(list) = parts.list.get() {
            sum += list.ids().zip(list).map(|(id, child)| shown(Step::Item(id), &child.json)).sum::<u64>();
            sum += list.leftovers().map(|(_, child)| child.json.bytes()).sum::<u64>();
        }
        sum
    }
}

/// Returns the bytes around a place that shows: its key and its comma.
pub(in crate::json) fn frame(step: Step<'_>) -> u64 {
    let key = if let Step::Key(key) = step { key.len() as u64 + 3 } else { 0 };
    key + 1
}

pub(in crate::json) fn of_content(content: &Content<'_>) -> u64 {
    match content {
        Content::Value(value) => of_value(value),
        Content::Container(kind) => of_kind(*kind),
        Content::Characters(text) => text.len() as u64,
        _ => 0,
    }
}

fn of_kind(kind: Kind) -> u64 {
    if matches!(kind, Kind::Counter | Kind::Stock) { NUMBER } else { 2 }
}

fn of_value(value: &Value) -> u64 {
    match value {
        Value::Null | Value::Bool(true) => 4,
        Value::Bool(false) => 5,
        Value::Number(number) => number.to_string().len() as u64,
        Value::String(text) => text.len() as u64 + 2,
        Value::List(items) => 2 + items.iter().map(|item| 1 + of_value(item)).sum::<u64>(),
        Value::Map(map) => {
            2 + map.iter().map(|(key, value)| frame(Step::Key(key)) + of_value(value)).sum::<u64>()
        }
    }
}
