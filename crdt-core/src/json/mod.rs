//! Documents whose shape is chosen at run time.
//!
//! [`Json`] is the type, [`Value`] is a plain JSON value, and [`JsonEditor`] makes the changes.

// `node/` stores the entries, `edit/` writes them, and `value/` has plain JSON. `changes/` describes the effect of a
// merge, and `offers/` validates changes before they merge. Each other module implements one feature.

mod changes;
mod conflicts;
#[cfg(feature = "codec")]
mod conversion;
mod counter;
mod creation;
mod edit;
mod error;
mod idempotency;
mod kinds;
mod node;
mod offers;
mod path;
mod rival_creations;
mod shares;
mod stock;
mod tree;
mod value;

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use serde::ser::{SerializeMap, SerializeSeq};
use serde::{Serialize, Serializer};

pub use changes::patch::Patch;
#[doc(hidden)]
pub use changes::touched::Touched;
pub use conflicts::{Conflict, Reason};
#[cfg(feature = "codec")]
#[doc(hidden)]
pub use conversion::Conversion;
#[doc(hidden)]
pub use edit::layout::Layout;
pub use edit::typed::SetFrom;
pub use edit::{JsonEditor, JsonScratch};
pub use error::Error;
pub use idempotency::Request;
pub use kinds::Kinds;
pub use node::parts::{JsonEntry, JsonSlot};
#[cfg(feature = "laws")]
pub(crate) use node::switch;
pub use offers::pattern::PathPattern;
pub use offers::size::{Growth, Length, SizeMeter};
pub use offers::writes::{Content, Path, Step, Write};
#[doc(hidden)]
pub use path::{escape_key, index as step_index, steps as pointer_steps, unescape_step};
#[doc(hidden)]
pub use shares::Taker;
pub use tree::{TreeError, TreeId};
pub use value::de::to_serde;
pub use value::{Number, Value};

use crate::sort;
use crate::text::Text;
use crate::view::Crdt;
use node::Node;
use node::register::Atom;

/// The maximum number of levels below the root. It equals the default of
/// [`Limits::max_depth`](crate::codec::Limits::max_depth).
pub const MAX_DEPTH: usize = 64;
/// The maximum length of a key in bytes.
pub const MAX_KEY_BYTES: usize = 1 << 10;
/// The maximum length of a plain string in bytes. A [text](Kind::Text) can be longer.
pub const MAX_STRING_BYTES: usize = 1 << 24;

/// A JSON document of maps, lists, texts, counters and plain values, nested in any way.
///
/// Use it if the program does not know the shape of the data when it is compiled. Otherwise a struct with
/// [`#[derive(Crdt)]`](derive@crate::Crdt) is faster, and the compiler checks it.
///
/// Each part of the document merges like the type of this crate that it is made of:
///
/// | kind | merges like | in JSON |
/// |---|---|---|
/// | map | [`OrMap`](crate::OrMap) | object |
/// | list | [`List`](crate::List) | array |
/// | text | [`Text`] | string |
/// | counter | [`PnCounter`](crate::PnCounter) | number |
/// | stock (bounded counter) | [`BoundedCounter`](crate::BoundedCounter) | number |
/// | plain value | [`LwwRegister`](crate::LwwRegister) | `null`, boolean, number, string |
///
/// | concurrent changes | result |
/// |---|---|
/// | changes at different paths | both apply |
/// | two maps under one new key | one map with the keys of both |
/// | two plain values at one path | the later one wins, the other is in [`others`](Json::others) |
/// | values of different kinds at one path | the later one wins, the other is in [`others`](Json::others) |
/// | a new bounded counter, and any other value at its path | the bounded counter wins, and is charged for subtractions from a counter there |
/// | a plain value replaces a map, and an edit in that map | the plain value wins, and the edit is in [`others`](Json::others) |
/// | a removal, and an edit inside the removed value | the value is removed, and the edit is in [`conflicts`](Json::conflicts) |
/// | a removal, and a write of the whole value | the written value stays |
/// | a new value at the path of a removed one, and an edit inside the old one | the edit appears in the new value; `set`, or a `remove` first, drops an edit that had arrived before |
/// | a list is removed, and an item is inserted | the list stays, with only that item |
/// | one list item is written by two calls of `set` | one item |
/// | a counter is set twice | the later number, plus the additions that neither call has seen |
///
/// A document from version 0.1.1 shows edits inside removed values until [`hide_fragments`](JsonEditor::hide_fragments).
///
/// ```
/// use crdt_core::json::{Kind, Value};
/// use crdt_core::{Doc, Json, Replica};
///
/// let (mut me, mut board) = (Replica::random(), Doc::<Json>::default());
/// let _ = board.try_update(&mut me, |board| {
///     board.entry("title")?.set("Garden")?;
///     board.entry("visits")?.add(1)?;
///     board.entry("notes")?.text()?.push_str("Buy seeds");
///     board.at("/done/today")?.set(3)?;
///     board.entry("cards")?.push()?.set([("name", "dig")])
/// })?;
/// let json = r#"{"cards":[{"name":"dig"}],"done":{"today":3},"notes":"Buy seeds","title":"Garden","visits":1}"#;
/// assert_eq!(serde_json::to_string(&*board)?, json);
/// assert_eq!(board.pointer("/cards/0/name").map(|name| name.value()), Some(Value::from("dig")));
/// assert_eq!(board.get("notes").and_then(|notes| notes.kind()), Some(Kind::Text));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Whole values
/// [`set`](JsonEditor::set) takes a whole JSON value and writes only the differences. It also removes data that has
/// arrived since the program read the document. To keep such data, read from a [`Fork`](crate::Fork),
/// and write to that fork. [`merge_patch`](JsonEditor::merge_patch) applies a
/// JSON Merge Patch.
///
/// # Texts and strings
/// A string in a JSON value becomes a plain value, which is replaced as a whole. [`text`](JsonEditor::text) makes it a text, in
/// which several users can type. From then on, `set` with a string changes only the words that differ. In the same way,
/// [`add`](JsonEditor::add) makes an integer a counter. [`Kinds`] declare texts, counters and bounded counters in
/// advance.
///
/// # Limits
/// Values nest up to [`MAX_DEPTH`] levels. Keys have up to [`MAX_KEY_BYTES`], and plain strings up to
/// [`MAX_STRING_BYTES`]. A change beyond these limits is an [`Error`] and writes nothing.
#[derive(Clone)]
#[doc(alias("dynamic", "schemaless", "object", "automerge"))]
pub struct Json(Node);

/// The kind of a value in a [`Json`] document.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Kind {
    /// A plain value, which is replaced as a whole.
    Value,
    /// A map with text keys.
    Map,
    /// A list.
    List,
    /// A text that several users can edit.
    Text,
    /// A counter.
    Counter,
    /// A bounded counter, which never falls below zero. Declare it with [`Kinds`].
    Stock,
}

impl Kind {
    const CONTAINERS: [Self; 4] = [Self::Map, Self::List, Self::Text, Self::Counter];

    /// Returns the visible kind of a node. `first` is the latest value of its register, and `has_content` returns
    /// whether the node stores content of a kind.
    fn visible(
        first: Option<&Atom>,
        hides_fragments: bool,
        has_content: &dyn Fn(Self) -> bool,
    ) -> Option<Self> {
        match first {
            Some(atom) if hides_fragments && atom.integer().is_some() && has_content(Self::Counter) => {
                Some(Self::Counter)
            }
            Some(atom) => Some(atom.kind()),
            // Another replica removed the value while this content was written. Inserted items are whole values.
            None if hides_fragments => has_content(Self::List).then_some(Self::List),
            None => Self::CONTAINERS.into_iter().find(|kind| has_content(*kind)),
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Value => "plain value",
            Self::Map => "map",
            Self::List => "list",
            Self::Text => "text",
            Self::Counter => "counter",
            Self::Stock => "stock",
        })
    }
}

impl Json {
    /// Returns the kind of the visible value, or `None` if there is no value, as in a new document.
    #[must_use]
    pub fn kind(&self) -> Option<Kind> {
        Kind::visible(
            self.register().inner.first().map(|first| &first.value),
            self.hides_fragments(),
            &|kind| self.has_content(kind),
        )
    }

    /// Returns whether there is content of this kind, even if another kind is visible.
    fn has_content(&self, kind: Kind) -> bool {
        match kind {
            Kind::Map => self.has_fields(),
            Kind::List => self.item_count() > 0,
            Kind::Text => self.parts().is_some_and(|parts| !Crdt::is_empty(&parts.text)),
            Kind::Counter => self.parts().is_some_and(|parts| !Crdt::is_empty(&parts.count)),
            Kind::Value | Kind::Stock => false,
        }
    }

    /// Returns the value of a key, if this is a map that has it.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Self> {
        self.as_kind(Kind::Map)?.field(key)
    }

    /// Returns the list item at an index, if this is a list that has it.
    #[must_use]
    pub fn item(&self, index: usize) -> Option<&Self> {
        self.as_kind(Kind::List)?.item_at(index)
    }

    /// Returns the keys of a map in their order, and nothing for other kinds.
    pub fn keys(&self) -> impl Iterator<Item = &str> + '_ {
        self.entries().map(|(key, _)| key)
    }

    /// Returns the number of keys, items or characters. It is 0 for a counter and a plain value.
    #[must_use]
    pub fn size(&self) -> usize {
        match self.kind() {
            Some(Kind::Map) => self.field_count(),
            Some(Kind::List) => self.item_count(),
            Some(Kind::Text) => self.parts().and_then(|parts| parts.text.get()).map_or(0, Text::len),
            _ => 0,
        }
    }

    /// Returns the text if this is a [text](Kind::Text), for example to track the position of a caret.
    #[must_use]
    pub fn as_text(&self) -> Option<&Text> {
        let text = self.parts().and_then(|parts| parts.text.get());
        (self.kind() == Some(Kind::Text)).then(|| text.unwrap_or(Text::empty()))
    }

    /// Returns this node if its visible value is of this kind.
    fn as_kind(&self, kind: Kind) -> Option<&Self> {
        (self.kind() == Some(kind)).then_some(self)
    }

    /// Returns a copy of the value as plain JSON. A node without a value is `null`.
    #[must_use]
    pub fn value(&self) -> Value {
        match self.kind() {
            Some(Kind::Value) => {
                self.register().inner.first().and_then(|shown| shown.value.plain()).unwrap_or_default()
            }
            Some(kind) => self.content(kind),
            None => Value::Null,
        }
    }

    /// Returns the content of a container, even if another kind is visible.
    fn content(&self, kind: Kind) -> Value {
        match kind {
            Kind::Value => Value::Null,
            Kind::Map => {
                Value::Map(sort::collect_map(self.fields().map(|(key, json)| (key.into(), json.value()))))
            }
            Kind::List => {
                let mut items = Vec::with_capacity(self.item_count());
                items.extend(self.items().map(|(_, json)| json.value()));
                Value::List(items)
            }
            Kind::Text => Value::String(
                self.parts()
                    .and_then(|parts| parts.text.get())
                    .map_or_else(String::new, |text| text.slice(..)),
            ),
            Kind::Counter => Value::Number(Number::from_wide(self.count())),
            Kind::Stock => Value::Number(Number::from_wide(self.units())),
        }
    }
}

impl fmt::Debug for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Json").field(&self.value()).finish()
    }
}

/// Serializes the visible value, with sorted keys.
impl Serialize for Json {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.kind() {
            Some(Kind::Map) => {
                let mut map = serializer.serialize_map(Some(self.field_count()))?;
                self.fields().try_for_each(|(key, json)| map.serialize_entry(key, json))?;
                map.end()
            }
            Some(Kind::List) => {
                let mut list = serializer.serialize_seq(Some(self.item_count()))?;
                self.items().try_for_each(|(_, json)| list.serialize_element(json))?;
                list.end()
            }
            _ => self.value().serialize(serializer),
        }
    }
}
