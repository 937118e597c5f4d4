//! The lengths and the size of a document after a change that is not merged yet.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::size;
use crate::doc::{Doc, Offered};
use crate::dot::Dot;
use crate::json::{Content, Json, Kind, Path, Step, Write};

/// The effect of a change on the lengths and the size of a document: see [`Offered::growth`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Growth<'a> {
    /// The added bytes minus the removed ones, as a [`SizeMeter`](crate::json::SizeMeter) counts them.
    pub bytes: i64,
    /// The maps, lists and texts that get longer, also those that a value of another kind hides.
    pub longer: Vec<Length<'a>>,
    /// The list items that the change inserts or leaves without a value. They show as `null`.
    pub empty_items: Vec<Path<'a>>,
}

/// The length of a map, a list or a text after a change.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Length<'a> {
    /// The place.
    pub path: Path<'a>,
    /// A map, a list or a text.
    pub kind: Kind,
    /// The number of keys, items or characters.
    pub len: usize,
}

/// The added entries of one place minus the removed ones, and the same for the places below it.
#[derive(Default)]
struct Balance<'a> {
    below: BTreeMap<Step<'a>, Self>,
    values: isize,
    characters: isize,
    /// For a list item, 1 or -1 if its insertion comes or goes.
    insertions: isize,
    gains_amount: bool,
    loses_amount: bool,
}

impl Offered<'_, Json> {
    /// Returns the effect of the change on the lengths and the size of its document. The cost is that of the change.
    ///
    /// A limit for them holds on one replica. Changes that several replicas accept at the same time can exceed it together.
    #[must_use]
    pub fn growth(&self, doc: &Doc<Json>) -> Growth<'_> {
        let (mut root, mut growth) = (Balance::default(), Growth::default());
        for (entries, sign) in [(&self.added.entries, 1), (&self.removed.entries, -1)] {
            for (dot, entry) in entries.iter() {
                let write = Write::new(*dot, entry, sign < 0);
                growth.bytes += sign as i64 * size::of_content(&write.content) as i64;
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

/// A walk over the touched places.
struct Survey<'a, 'b> {
    doc: &'b Doc<Json>,
    path: Path<'a>,
    growth: &'b mut Growth<'a>,
}

impl<'a> Survey<'a, '_> {
    /// Notes the growth at and below a place. `json` is the place before the change. Returns whether it has a kind afterwards.
    fn visit(&mut self, balance: &Balance<'a>, json: Option<&Json>) -> bool {
        let (mut keys, mut items) = (0, 0);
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
        let keys = len(Kind::Map, parts.and_then(|parts| Some(parts.map.get()?.len())), keys);
        let items = len(Kind::List, parts.and_then(|parts| Some(parts.list.get()?.len())), items);
        let characters =
            len(Kind::Text, parts.and_then(|parts| Some(parts.text.get()?.len())), balance.characters);
        let has_value =
            json.map_or(0, |json| json.held().inner.iter().len()).saturating_add_signed(balance.values) > 0;
        let counts =
            balance.gains_amount || !balance.loses_amount && json.is_some_and(|json| json.has(Kind::Counter));
        let is_fragment = !self.doc.hides_fragments() && (keys > 0 || characters > 0 || counts);
        has_value || items > 0 || is_fragment
    }

    /// Visits the place at a step from `parent`. Returns 1 if the place appears, and -1 if it disappears.
    fn visit_child(&mut self, step: Step<'a>, balance: &Balance<'a>, parent: Option<&Json>) -> isize {
        let json = parent.and_then(|parent| parent.stored_at(step));
        let was_inserted = match (step, parent.and_then(|parent| parent.parts()?.list.get())) {
            (Step::Item(item), Some(list)) => list.is_inserted(item),
            _ => false,
        };
        let had_content = json.is_some_and(|json| json.kind().is_some());
        let has_content = self.visit(balance, json);
        let is_inserted = isize::from(was_inserted) + balance.insertions > 0;
        if is_inserted && !has_content && (had_content || !was_inserted) {
            self.growth.empty_items.push(self.path.clone());
        }
        let gained = isize::from(is_inserted || has_content) - isize::from(was_inserted || had_content);
        self.growth.bytes += gained as i64 * size::frame(step) as i64;
        gained
    }
}
