//! Distinguishes a repeated import from a record that conflicts with an existing document.
//!
//! The idempotency key is not enough: a document keeps it only for minutes, and it does not cover the kinds.

use crdt_core::json::Value;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::client::Client;
use super::declared::lacking_kind;
use super::record::{Kinds, Record};
use super::source::Document;

/// The value and the kinds of a document.
#[derive(Deserialize)]
pub(super) struct Stored {
    value: Box<RawValue>,
    kinds: Kinds,
}

pub(super) enum Likeness {
    Same,
    /// The document matches the record as version 0.1.4 imported it.
    Former,
    Different(String),
}

/// Returns each document, or `None` if it cannot be read. One bad name must not stop an import.
pub(super) async fn read(client: &mut Client, names: Vec<&str>) -> Result<Vec<Option<Stored>>, String> {
    let item = |name| json!({"method": "GET", "name": name, "kinds": true}).to_string();
    let items: Vec<_> = names.into_iter().map(item).collect();
    let mut all = Vec::new();
    while all.len() < items.len() {
        let answers = client.batch(&items[all.len()..]).await?;
        // Documents that do not fit into the response get status 413.
        let fitting = 1 + answers.iter().skip(1).take_while(|answer| answer.status != 413).count();
        all.extend(answers[..fitting].iter().map(|answer| answer.parse().ok()));
    }
    Ok(all)
}

/// Compares a record with its document. `is_repeated` means that the record was imported before, so later changes to
/// the value are not a conflict.
pub(super) fn compare(document: &Document, stored: &Stored, declared: &Kinds, is_repeated: bool) -> Likeness {
    let parse = |json| serde_json::from_str::<Value>(json).ok();
    let value = parse(stored.value.get());
    let is_equal = |record: &Record| serde_json::from_str(record.content()).ok() == value;
    let Document { record, former, .. } = document;
    let has_value = is_equal(record);
    let lost = record.kinds.iter().find(|(at, kind)| has_value && stored.kinds.get(*at) != Some(kind));
    let lost = lost.map(|(at, kind)| (at.clone(), kind));
    match lacking_kind(declared, &stored.value, &stored.kinds).or(lost) {
        Some((at, kind)) => Likeness::Different(format!("lacks the kind {kind} at {at:?}")),
        None if has_value || is_repeated => Likeness::Same,
        None if former.as_ref().is_some_and(is_equal) => Likeness::Former,
        None => Likeness::Different("has another value".to_owned()),
    }
}

/// Compares a record that has a Yjs update with its document.
pub(super) async fn compare_yjs(client: &mut Client, record: &Record) -> Likeness {
    match client.read_yjs(record).await {
        Ok(Some(found)) if found.yjs == record.yjs => Likeness::Same,
        _ => Likeness::Different("has other content".to_owned()),
    }
}
