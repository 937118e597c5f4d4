//! The size of a document, and its growth by a change that is not merged yet.
//!
//! The size is the length of the compact JSON without escapes, plus that of the hidden values.

use alloc::collections::BTreeMap;
use alloc::string::ToString;
use alloc::vec::Vec;

use crate::doc::{Doc, Offered, Progress};
use crate::dot::Dot;
use crate::json::{Content, Json, Kind, Path, Step, Value, Write};

/// A plain or bounded counter counts as the longest number, so that an addition never changes the size.
const NUMBER: u64 = 20;

/// Checks the size of one document against a limit incrementally, so that it rarely reads the whole document.
///
/// The size is about the length of the compact JSON. Values that lost against concurrent changes count too. A counter counts
/// as 20 bytes. [`Growth::bytes`] has the same unit.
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
    /// The cost is proportional to the changes since the last call, plus one comparison for each writer. The meter
    /// reads the whole document only if the bytes added since its last measurement could exceed the limit.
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

/// Returns an upper bound on the bytes that an entry adds. The entry can make every node on its path visible.
fn bound_of(write: &Write<'_>) -> u64 {
    of_content(&write.content) + write.path.steps().iter().map(|step| frame(*step)).sum::<u64>()
}

impl Json {
    fn bytes(&self) -> u64 {
        let written = self.held().inner.iter().map(|written| &written.value);
        let own: u64 = written.map(|atom| atom.plain().as_ref().map_or(of_kind(atom.kind()), of_value)).sum();
        let text = self.parts().and_then(|parts| parts.text.get());
        let mut sum = own + text.map_or(0, |text| text.slice(..).len() as u64);
        self.each_field(&mut |key, json, shows| {
            sum += u64::from(shows) * frame(Step::Key(key)) + json.bytes()
        });
        sum += self.items().map(|(id, json)| frame(Step::Item(id)) + json.bytes()).sum::<u64>();
        sum += self.leftover_items().map(|(_, json)| json.bytes()).sum::<u64>();
        sum
    }
}

/// Returns the bytes around a visible child: its quoted key with the colon, and its comma.
fn frame(step: Step<'_>) -> u64 {
    let key = if let Step::Key(key) = step { key.len() as u64 + 3 } else { 0 };
    key + 1
}

fn of_content(content: &Content<'_>) -> u64 {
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

/// The effect of a change on the lengths and the size of a document: see [`Offered::growth`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Growth<'a> {
    /// The added bytes minus the removed ones, as a [`SizeMeter`] counts them.
    pub bytes: i64,
    /// The maps, lists and texts that get longer, also those that a value of another kind hides.
    pub longer: Vec<Length<'a>>,
    /// The list items that the change inserts or leaves without a value. They read as `null`.
    pub empty_items: Vec<Path<'a>>,
}

/// The length of a map, a list or a text after a change.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Length<'a> {
    /// The path of the value.
    pub path: Path<'a>,
    /// A map, a list or a text.
    pub kind: Kind,
    /// The number of keys, items or characters.
    pub len: usize,
}

/// The added minus the removed entries of one node, and the same for its descendants.
#[derive(Default)]
struct Balance<'a> {
    below: BTreeMap<Step<'a>, Self>,
    values: isize,
    characters: isize,
    /// For a list item, 1 if its insertion entry is added, and -1 if it is removed.
    insertions: isize,
    gains_amount: bool,
    loses_amount: bool,
}

impl Offered<'_, Json> {
    /// Returns the effect of the change on the lengths and the size of its document. The cost is that of the change.
    ///
    /// A limit on these values is enforced per replica. Changes that several replicas accept concurrently can exceed it
    /// together.
    #[must_use]
    pub fn growth(&self, doc: &Doc<Json>) -> Growth<'_> {
        let mut root = Balance::default();
        let mut growth = Growth::default();
        for (entries, sign) in [(&self.added.entries, 1), (&self.removed.entries, -1)] {
            for (dot, entry) in entries.iter() {
                let write = Write::new(*dot, entry, sign < 0);
                growth.bytes += sign as i64 * of_content(&write.content) as i64;
                root.add(&write, *dot, sign);
            }
        }
        Survey { doc, path: Path::default(), growth: &mut growth }.visit(&root, Some(doc));
        growth
    }
}

impl<'a> Balance<'a> {
    fn add(&mut self, write: &Write<'a>, dot: Dot, sign: isize) {
        let steps = write.path.steps();
        let place = steps.iter().fold(self, |place, step| place.below.entry(*step).or_default());
        match &write.content {
            Content::Value(_) | Content::Container(_) => place.values += sign,
            Content::Characters(text) => place.characters += sign * text.chars().count() as isize,
            // The id of an item is the dot of its insertion. A move has another one.
            Content::Position if steps.last() == Some(&Step::Item(dot)) => place.insertions += sign,
            Content::Amount if write.is_removal => place.loses_amount = true,
            Content::Amount => place.gains_amount = true,
            _ => {}
        }
    }
}

/// Walks the touched nodes, and accumulates their growth.
struct Survey<'a, 'b> {
    doc: &'b Doc<Json>,
    path: Path<'a>,
    growth: &'b mut Growth<'a>,
}

impl<'a> Survey<'a, '_> {
    /// Records the growth of a subtree. `json` is its node before the change. Returns whether the node is visible
    /// afterwards.
    fn visit(&mut self, balance: &Balance<'a>, json: Option<&Json>) -> bool {
        let mut keys = 0;
        let mut items = 0;
        for (step, below) in &balance.below {
            let gained = if step.container() == Kind::Map { &mut keys } else { &mut items };
            self.path.0.push(*step);
            *gained += self.visit_child(*step, below, json);
            self.path.0.pop();
        }
        let parts = json.and_then(Json::parts);
        let mut len = |kind, before: Option<usize>, gained: isize| {
            let len = before.unwrap_or(0).saturating_add_signed(gained);
            if gained > 0 {
                self.growth.longer.push(Length { path: self.path.clone(), kind, len });
            }
            len
        };
        let keys = len(Kind::Map, json.map(Json::field_count), keys);
        let items = len(Kind::List, json.map(Json::item_count), items);
        let characters =
            len(Kind::Text, parts.and_then(|parts| Some(parts.text.get()?.len())), balance.characters);
        let has_value =
            json.map_or(0, |json| json.held().inner.iter().len()).saturating_add_signed(balance.values) > 0;
        let counts = balance.gains_amount
            || (!balance.loses_amount && json.is_some_and(|json| json.has(Kind::Counter)));
        let is_fragment = !self.doc.hides_fragments() && (keys > 0 || characters > 0 || counts);
        has_value || items > 0 || is_fragment
    }

    /// Visits a child of `parent`. Returns 1 if the child appears, -1 if it disappears, and otherwise 0.
    fn visit_child(&mut self, step: Step<'a>, balance: &Balance<'a>, parent: Option<&Json>) -> isize {
        let json = parent.and_then(|parent| parent.stored_at(step));
        let was_inserted = match (step, parent) {
            (Step::Item(item), Some(parent)) => parent.is_inserted(item),
            _ => false,
        };
        let had_content = json.is_some_and(|json| json.kind().is_some());
        let has_content = self.visit(balance, json);
        let is_inserted = isize::from(was_inserted) + balance.insertions > 0;
        if is_inserted && !has_content && (had_content || !was_inserted) {
            self.growth.empty_items.push(self.path.clone());
        }
        let gained = isize::from(is_inserted || has_content) - isize::from(was_inserted || had_content);
        self.growth.bytes += gained as i64 * frame(step) as i64;
        gained
    }
}
