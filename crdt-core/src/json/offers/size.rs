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
const COUNTER_BYTES: u64 = 20;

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
    pub fn is_within(&mut self, doc: &Doc<Json>, limit: u64) -> bool {
        let added = self.progress.advance(doc, self.bound.is_some());
        self.bound = self.bound.zip(added).map(|(bound, news)| {
            let writes = news.entries.iter().map(|(dot, entry)| Write::new(*dot, entry, false));
            writes.fold(bound, |bound, write| bound.saturating_add(max_growth(&write)))
        });
        if self.bound.is_none_or(|bound| bound > limit && self.measured != doc.fingerprint()) {
            self.bound = Some(doc.json_size());
            self.measured = doc.fingerprint();
        }
        self.bound.is_some_and(|bound| bound <= limit)
    }
}

/// Returns an upper bound on the bytes that an entry adds. The entry can make every node on its path visible.
fn max_growth(write: &Write<'_>) -> u64 {
    content_size(&write.content) + write.path.steps().iter().map(|step| child_overhead(*step)).sum::<u64>()
}

impl Json {
    fn json_size(&self) -> u64 {
        let written = self.register().inner.iter().map(|written| &written.value);
        let register: u64 =
            written.map(|atom| atom.plain().as_ref().map_or(container_size(atom.kind()), value_size)).sum();
        let text = self.parts().and_then(|parts| parts.text.get());
        let mut sum = register + text.map_or(0, |text| text.slice(..).len() as u64);
        self.each_field(&mut |key, json, is_visible| {
            sum += u64::from(is_visible) * child_overhead(Step::Key(key)) + json.json_size()
        });
        sum += self.items().map(|(id, json)| child_overhead(Step::Item(id)) + json.json_size()).sum::<u64>();
        sum += self.leftover_items().map(|(_, json)| json.json_size()).sum::<u64>();
        sum
    }
}

/// Returns the bytes around a visible child: its quoted key with the colon, and its comma.
fn child_overhead(step: Step<'_>) -> u64 {
    let key = if let Step::Key(key) = step { key.len() as u64 + 3 } else { 0 };
    key + 1
}

fn content_size(content: &Content<'_>) -> u64 {
    match content {
        Content::Value(value) => value_size(value),
        Content::Container(kind) => container_size(*kind),
        Content::Characters(text) => text.len() as u64,
        _ => 0,
    }
}

fn container_size(kind: Kind) -> u64 {
    if matches!(kind, Kind::Counter | Kind::Stock) { COUNTER_BYTES } else { 2 }
}

fn value_size(value: &Value) -> u64 {
    match value {
        Value::Null | Value::Bool(true) => 4,
        Value::Bool(false) => 5,
        Value::Number(number) => number.to_string().len() as u64,
        Value::String(text) => text.len() as u64 + 2,
        Value::List(items) => 2 + items.iter().map(|item| 1 + value_size(item)).sum::<u64>(),
        Value::Map(map) => {
            2 + map.iter().map(|(key, value)| child_overhead(Step::Key(key)) + value_size(value)).sum::<u64>()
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
struct NetChange<'a> {
    children: BTreeMap<Step<'a>, Self>,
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
        let mut root = NetChange::default();
        let mut growth = Growth::default();
        for (entries, sign) in [(&self.added.entries, 1), (&self.removed.entries, -1)] {
            for (dot, entry) in entries.iter() {
                let write = Write::new(*dot, entry, sign < 0);
                growth.bytes += sign as i64 * content_size(&write.content) as i64;
                root.add(&write, *dot, sign);
            }
        }
        GrowthVisitor { doc, path: Path::default(), growth: &mut growth }.visit(&root, Some(doc));
        growth
    }
}

impl<'a> NetChange<'a> {
    fn add(&mut self, write: &Write<'a>, dot: Dot, sign: isize) {
        let steps = write.path.steps();
        let node = steps.iter().fold(self, |place, step| place.children.entry(*step).or_default());
        match &write.content {
            Content::Value(_) | Content::Container(_) => node.values += sign,
            Content::Characters(text) => node.characters += sign * text.chars().count() as isize,
            // The id of an item is the dot of its insertion. A move has another one.
            Content::Position if steps.last() == Some(&Step::Item(dot)) => node.insertions += sign,
            Content::Amount if write.is_removal => node.loses_amount = true,
            Content::Amount => node.gains_amount = true,
            _ => {}
        }
    }
}

/// Walks the touched nodes, and accumulates their growth.
struct GrowthVisitor<'a, 'b> {
    doc: &'b Doc<Json>,
    path: Path<'a>,
    growth: &'b mut Growth<'a>,
}

impl<'a> GrowthVisitor<'a, '_> {
    /// Records the growth of a subtree. `json` is its node before the change. Returns whether the node is visible
    /// afterwards.
    fn visit(&mut self, change: &NetChange<'a>, json: Option<&Json>) -> bool {
        let mut keys = 0;
        let mut items = 0;
        for (step, child) in &change.children {
            let gained = if step.container() == Kind::Map { &mut keys } else { &mut items };
            self.path.0.push(*step);
            *gained += self.visit_child(*step, child, json);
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
            len(Kind::Text, parts.and_then(|parts| Some(parts.text.get()?.len())), change.characters);
        let has_value =
            json.map_or(0, |json| json.register().inner.iter().len()).saturating_add_signed(change.values)
                > 0;
        let has_counter = change.gains_amount
            || (!change.loses_amount && json.is_some_and(|json| json.has_content(Kind::Counter)));
        let is_fragment = !self.doc.hides_fragments() && (keys > 0 || characters > 0 || has_counter);
        has_value || items > 0 || is_fragment
    }

    /// Visits a child of `parent`. Returns 1 if the child appears, -1 if it disappears, and otherwise 0.
    fn visit_child(&mut self, step: Step<'a>, change: &NetChange<'a>, parent: Option<&Json>) -> isize {
        let json = parent.and_then(|parent| parent.stored_child(step));
        let was_inserted = match (step, parent) {
            (Step::Item(item), Some(parent)) => parent.is_inserted(item),
            _ => false,
        };
        let had_content = json.is_some_and(|json| json.kind().is_some());
        let has_content = self.visit(change, json);
        let is_inserted = isize::from(was_inserted) + change.insertions > 0;
        if is_inserted && !has_content && (had_content || !was_inserted) {
            self.growth.empty_items.push(self.path.clone());
        }
        let gained = isize::from(is_inserted || has_content) - isize::from(was_inserted || had_content);
        self.growth.bytes += gained as i64 * child_overhead(step) as i64;
        gained
    }
}
