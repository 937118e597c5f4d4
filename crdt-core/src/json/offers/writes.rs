//! Presents the entries of a submitted change to the application's validation rules.

use alloc::borrow::Cow;
use alloc::vec::Vec;
use core::fmt;

use crate::counter::RunEntry;
use crate::doc::Offered;
use crate::dot::Dot;
use crate::json::node::notes::{
    self, ACCEPTED, BID, CLAIM, FLOOR, HOLD, LASTING, MARKER, OPEN, ORIGINAL, RECEIPT, RESPONSE, RUN, SHARE,
    START, UNITS,
};
use crate::json::path;
use crate::json::{Json, JsonEntry, Kind, Value};
use crate::view::Crdt;

/// An entry that a change adds to a [`Json`] or removes from it: see [`Offered::writes`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Write<'a> {
    /// The path of the entry.
    pub path: Path<'a>,
    /// The meaning of the entry.
    pub content: Content<'a>,
    /// Whether the change removes the entry. A replacement is a removal and an addition.
    pub is_removal: bool,
}

/// The steps from the root of a [`Json`] to a node. It prints as a JSON Pointer with the ids of list items.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Path<'a>(pub(in crate::json) Vec<Step<'a>>);

/// One step of a [`Path`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step<'a> {
    /// To the value of a key in a map.
    Key(&'a str),
    /// To the list item with this [id](Json::id). An index would differ between replicas.
    Item(Dot),
}

/// The meaning of the entry in a [`Write`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Content<'a> {
    /// A plain value. An array or an object here is [replaced as a whole](crate::json::Kinds).
    Value(Value),
    /// The node is a map, a list, a text, a counter or a bounded counter. Its content is in other entries.
    Container(Kind),
    /// Characters of a text.
    Characters(Cow<'a, str>),
    /// The position of a list item, from an insertion or a move. The path ends with the item.
    Position,
    /// The additions of one replica to a counter, or the number that the counter was set to.
    Amount,
    /// A record that additions to a counter were removed. It is part of a removal, and has no visible value.
    Reset,
    /// The units or the escrow rights of one replica in a bounded counter.
    Units,
    /// A record that an addition to a plain or bounded counter belongs to an [idempotent
    /// request](crate::json::JsonEditor::run_once).
    Receipt,
    /// The marker of [`hide_fragments`](crate::json::JsonEditor::hide_fragments). The first change of a document adds it.
    Marker,
    /// A host's metadata at the root: an idempotency key, or data for session tokens. It changes no value.
    Note,
    /// An entry that this build does not know.
    Unknown,
}

impl Offered<'_, Json> {
    /// Returns the added entries and then the removed ones. A run of characters is one entry.
    ///
    /// A modified browser client can send any entry at any path, even below a node of another kind or without a value.
    /// A later change can make such an entry visible. So validate each addition individually, and not the resulting
    /// value. [`PathPattern`](crate::json::PathPattern) checks permissions, and [`growth`](Offered::growth) gives
    /// lengths.
    ///
    /// ```
    /// use crdt_core::json::{Content, PathPattern, Value};
    /// use crdt_core::{Doc, Json, Offered, Replica};
    ///
    /// let own: PathPattern = "/cards/{user}".parse()?;
    /// let rule = |change: &Offered<'_, Json>, doc: &Doc<Json>| {
    ///     change.writes().try_for_each(|write| match &write.content {
    ///         _ if !own.permits(&write, doc, "ann") => Err(format!("{} is not yours", write.path)),
    ///         Content::Value(Value::String(text)) if !write.is_removal && text.len() > 20 => Err("too long".into()),
    ///         _ => Ok(()),
    ///     })
    /// };
    ///
    /// let doc = Doc::<Json>::new();
    /// let offer = |at: &str, title: &str| {
    ///     let ((), change) = doc.stage(&mut Replica::random(), |doc| doc.set_at(at, title)).expect("the edit is valid");
    ///     rule(&doc.offered(&change), &doc)
    /// };
    /// assert_eq!(offer("/cards/ann/title", "Dig"), Ok(()));
    /// assert_eq!(offer("/cards/bob", "Dig"), Err("/cards/bob is not yours".to_owned()));
    /// assert_eq!(offer("/cards/ann/title", &"Dig".repeat(7)), Err("too long".to_owned()));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn writes(&self) -> impl Iterator<Item = Write<'_>> + '_ {
        let added = self.added.entries.iter().map(|(dot, entry)| Write::new(*dot, entry, false));
        added.chain(self.removed.entries.iter().map(|(dot, entry)| Write::new(*dot, entry, true)))
    }
}

impl<'a> Write<'a> {
    pub(in crate::json) fn new(dot: Dot, mut entry: &'a JsonEntry, is_removal: bool) -> Self {
        let mut steps = Vec::new();
        let content = loop {
            entry = match entry {
                JsonEntry::Map((key, child)) => {
                    steps.push(Step::Key(key));
                    &child.0
                }
                JsonEntry::List(entry) => {
                    steps.push(Step::Item(entry.item(dot)));
                    let Some(child) = entry.content() else { break Content::Position };
                    &child.0
                }
                _ => break Content::from_leaf(entry, steps.is_empty()),
            };
        };
        Self { path: Path(steps), content, is_removal }
    }
}

impl<'a> Content<'a> {
    /// Classifies a leaf entry.
    fn from_leaf(entry: &'a JsonEntry, is_root: bool) -> Self {
        match entry {
            JsonEntry::Value(written) => {
                written.value.plain().map_or(Self::Container(written.value.kind()), Self::Value)
            }
            JsonEntry::Count(RunEntry::Run { .. }) => Self::Amount,
            JsonEntry::Count(RunEntry::Taken { .. }) => Self::Reset,
            JsonEntry::Stocks(_) => Self::Units,
            JsonEntry::Notes((topic, _)) => match notes::subject(*topic) {
                _ if *topic == MARKER => Self::Marker,
                _ if *topic == START => Self::Amount,
                RECEIPT | UNITS | HOLD | OPEN | SHARE | BID | ORIGINAL => Self::Receipt,
                _ if *topic == ACCEPTED => Self::Receipt,
                CLAIM | LASTING | FLOOR | RUN if is_root => Self::Note,
                subject if is_root && RESPONSE.contains(&subject) => Self::Note,
                _ => Self::Unknown,
            },
            _ => match Json::positioned(entry).and_then(|found| found.characters) {
                Some(characters) => Self::Characters(characters.text()),
                None => Self::Unknown,
            },
        }
    }
}

impl<'a> Path<'a> {
    /// Returns the steps. The root has none.
    #[must_use]
    pub fn steps(&self) -> &[Step<'a>] {
        &self.0
    }
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|step| match step {
            Step::Key(key) => write!(f, "/{}", path::escape_key(key)),
            Step::Item(item) => write!(f, "/{item}"),
        })
    }
}

impl Step<'_> {
    /// Returns the kind of container that this step applies to: a map or a list.
    #[must_use]
    pub fn container(self) -> Kind {
        match self {
            Self::Key(_) => Kind::Map,
            Self::Item(_) => Kind::List,
        }
    }
}

impl Json {
    /// Returns the node at the end of a path, even if it is hidden.
    pub(in crate::json) fn stored_descendant(&self, path: &[Step<'_>]) -> Option<&Self> {
        path.iter().try_fold(self, |node, step| node.stored_child(*step))
    }

    /// Returns a child of this node, even if it is hidden.
    pub(in crate::json) fn stored_child(&self, step: Step<'_>) -> Option<&Self> {
        match step {
            Step::Key(key) => self.stored_field(key),
            Step::Item(item) => self.stored_item(item),
        }
    }
}
