//! The tree of paths that a change affects.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use crate::doc::{Doc, Journal};
use crate::dot::Dot;
use crate::json::node::notes::MARKER;
use crate::json::{Json, JsonEntry, Value};
use crate::text::{Text, TextChange, TextEntry};

/// A path segment that is stable across merges: it names a list item by id, not by index.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::json) enum Step {
    Key(String),
    Item(Dot),
}

/// A node of a [`Json`] at or below which entries were added or removed: see [`Doc::touched`].
#[derive(Default)]
pub struct Touched {
    pub(in crate::json) children: BTreeMap<Step, Self>,
    /// The changed text entries, each with `true` if it was added and `false` if it was removed.
    pub(in crate::json) characters: Vec<(Dot, TextEntry, bool)>,
    pub(in crate::json) is_placed: bool,
    has_marker: bool,
    /// The list index and the value before a merge, if the node was visible. Only patches need them.
    pub(in crate::json) before: Option<(usize, OldValue)>,
}

/// The state of a node before a merge, in as much detail as its patches need.
#[derive(PartialEq)]
pub(in crate::json) enum OldValue {
    Map,
    List,
    /// The length, and the numbers of characters before and after the removed ones.
    Text(usize, (usize, usize)),
    Plain(Value),
}

/// # Changed JSON paths
impl Doc<Json> {
    /// Returns the paths that the merges of a journal have changed.
    ///
    /// A change can also reveal content that another kind was hiding. So compare the [size](Json::size) of each touched
    /// container with the size of your copy. If they differ, read the container again.
    ///
    /// ```
    /// use crdt_core::{Doc, Journal, Json, Replica};
    ///
    /// let (mut me, mut here, mut there) = (Replica::random(), Doc::<Json>::new(), Doc::<Json>::new());
    /// there.merge(here.try_update(&mut me, |doc| doc.at("/note")?.text().map(|note| note.push_str("the cat")))?.1);
    /// let (_, delta) = here.try_update(&mut me, |doc| doc.at("/note")?.text().map(|note| note.replace(4..7, "dog")))?;
    ///
    /// let mut journal = Journal::default();
    /// journal.note(&there, &delta);
    /// there.merge(delta);
    /// let touched = there.touched(&journal);
    /// let (key, note) = touched.keys().next().expect("a key has changed");
    /// let changes = note.text_changes(there.get(key).and_then(Json::as_text).expect("it is a text"));
    /// assert_eq!((key, changes[0].at, changes[0].removed, changes[0].inserted.as_str()), ("note", 4, 3, "dog"));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(hidden)]
    #[must_use]
    pub fn touched(&self, journal: &Journal<Json>) -> Touched {
        Touched::new(&journal.removed, &self.entries_of(&journal.added).entries)
    }
}

impl Touched {
    pub(in crate::json) fn new(removed: &[(Dot, JsonEntry)], added: &[(Dot, JsonEntry)]) -> Self {
        let mut root = Self::default();
        for (entries, is_added) in [(removed, false), (added, true)] {
            for (dot, entry) in entries {
                root.add(*dot, entry, is_added);
            }
        }
        root
    }

    pub(crate) fn add(&mut self, dot: Dot, entry: &JsonEntry, is_added: bool) {
        match entry {
            JsonEntry::Map((key, entry)) => {
                self.children.entry(Step::Key(key.clone())).or_default().add(dot, &entry.0, is_added);
            }
            JsonEntry::List(entry) => {
                let item = self.children.entry(Step::Item(entry.item(dot))).or_default();
                match entry.content() {
                    Some(entry) => item.add(dot, &entry.0, is_added),
                    None => item.is_placed = true,
                }
            }
            JsonEntry::Text(entry) => self.characters.push((dot, entry.clone(), is_added)),
            JsonEntry::Notes((MARKER, _)) => self.has_marker = true,
            _ => {}
        }
    }

    /// Returns `false` if this document has started or stopped [hiding fragments](Json::hides_fragments), as with its
    /// first write. Values can then appear or disappear without a changed entry, so read the whole node again.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        !self.has_marker
    }

    /// Returns the touched keys in order, including removed ones.
    pub fn keys(&self) -> impl Iterator<Item = (&str, &Self)> + '_ {
        self.children.iter().filter_map(|(step, child)| match step {
            Step::Key(key) => Some((key.as_str(), child)),
            Step::Item(_) => None,
        })
    }

    /// Returns the touched list items by their [ids](Json::id), including removed ones.
    pub fn items(&self) -> impl Iterator<Item = (Dot, &Self)> + '_ {
        self.children.iter().filter_map(|(step, child)| match step {
            Step::Item(item) => Some((*item, child)),
            Step::Key(_) => None,
        })
    }

    /// Returns whether this list item was inserted, moved or removed. All other items have kept their relative order.
    #[must_use]
    pub fn is_placed(&self) -> bool {
        self.is_placed
    }

    /// Returns the changes that led to the current text of this node, in order.
    #[must_use]
    pub fn text_changes(&self, text: &Text) -> Vec<TextChange> {
        text.changes_from_entries(&self.characters)
    }
}

impl fmt::Debug for Touched {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Touched").finish_non_exhaustive()
    }
}
