//! Documents whose shape is chosen at run time.
//!
//! [`Json`] is the type, [`Value`] is a plain JSON value, and [`JsonEditor`] makes the changes.

mod atom;
mod child;
mod diff;
mod editor;
mod error;
mod held;
mod items;
mod lazy;
mod patch;
mod path;
mod routes;
mod set;
mod undo;
mod value;

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use serde::{Serialize, Serializer};

pub use error::Error;
pub use patch::Patch;
pub use value::{Number, Value};

use crate::counter::PnCounter;
use crate::list::List;
use crate::map::OrMap;
use crate::sort;
use crate::text::Text;
use crate::view::Crdt;
use atom::Atom;
use child::Child;
use held::Held;
use lazy::Lazy;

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
/// | map | [`OrMap`] | object |
/// | list | [`List`] | array |
/// | text | [`Text`] | string |
/// | counter | [`PnCounter`] | number |
/// | plain value | [`LwwRegister`](crate::LwwRegister) | `null`, boolean, number, string |
///
/// | at the same time | result |
/// |---|---|
/// | changes in different places | both |
/// | two maps under one new key | one map with the keys of both |
/// | two plain values in one place | the later one shows, the other is in [`others`](Json::others) |
/// | values of different kinds in one place | the later one shows, the other is in [`others`](Json::others) |
/// | a plain value replaces a map, and an edit in that map | the plain value shows, and the edit is in [`others`](Json::others) |
/// | a removal, and an edit inside the removed value | the value stays, with only the data of that edit |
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
/// arrived since the program read the document. To keep such data, call [`observe`](crate::Doc::observe) with the read,
/// and write with [`update_observed`](crate::Doc::update_observed). [`merge_patch`](JsonEditor::merge_patch) applies a
/// JSON Merge Patch.
///
/// # Texts and strings
/// A string in a JSON value becomes a plain value, which is replaced as a whole. Call
/// [`text`](JsonEditor::text) once in an empty place to create a text, in which several users can type. From
/// then on, `set` with a string changes only the words that differ. In the same way, [`add`](JsonEditor::add)
/// creates a counter, and `set` with an integer adds the difference.
///
/// # Limits
/// Values nest up to [`MAX_DEPTH`] levels. Keys have up to [`MAX_KEY_BYTES`], and plain strings up to
/// [`MAX_STRING_BYTES`]. A change beyond these limits is an [`Error`] and writes nothing.
#[derive(Clone, crdt_core_derive::Crdt)]
#[crdt(crate = crate, __undo = undo)]
#[doc(alias("dynamic", "schemaless", "object", "automerge"))]
pub struct Json {
    value: Held,
    map: Lazy<OrMap<String, Child>>,
    list: Lazy<List<Child>>,
    text: Lazy<Text>,
    count: Lazy<PnCounter>,
}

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
}

impl Kind {
    const CONTAINERS: [Self; 4] = [Self::Map, Self::List, Self::Text, Self::Counter];
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Value => "plain value",
            Self::Map => "map",
            Self::List => "list",
            Self::Text => "text",
            Self::Counter => "counter",
        })
    }
}

impl Json {
    /// Returns the kind of the value that shows. Returns `None` if there is no value, as in a new document.
    #[must_use]
    pub fn kind(&self) -> Option<Kind> {
        match self.value.inner.first() {
            Some(shown) => Some(shown.value.kind()),
            // Another replica removed the value while this data was written.
            None => Kind::CONTAINERS.into_iter().find(|kind| self.has(*kind)),
        }
    }

    /// Returns whether there is content of this kind, even if another kind shows.
    fn has(&self, kind: Kind) -> bool {
        match kind {
            Kind::Value => !self.value.inner.is_empty(),
            Kind::Map => !Crdt::is_empty(&self.map),
            Kind::List => !Crdt::is_empty(&self.list),
            Kind::Text => !Crdt::is_empty(&self.text),
            Kind::Counter => !Crdt::is_empty(&self.count),
        }
    }

    /// Returns the value of a key, if this is a map that has it.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Self> {
        Some(&self.as_map()?.get(key)?.json)
    }

    /// Returns the list item at an index, if this is a list that has it.
    #[must_use]
    pub fn item(&self, index: usize) -> Option<&Self> {
        Some(&self.as_list()?.get(index)?.json)
    }

    /// Returns the value at a JSON Pointer (RFC 6901), such as `/cards/0/name`. The root has the empty pointer.
    #[must_use]
    pub fn pointer(&self, pointer: &str) -> Option<&Self> {
        let steps = path::steps(pointer).ok()?;
        steps.iter().try_fold(self, |json, step| match json.kind()? {
            Kind::List => json.item(path::index(step)?),
            _ => json.get(step),
        })
    }

    /// Returns the keys of a map in their order, and nothing for other kinds.
    pub fn keys(&self) -> impl Iterator<Item = &str> + '_ {
        self.as_map().into_iter().flat_map(OrMap::sorted).map(|(key, _)| key.as_str())
    }

    /// Returns the number of keys, items or characters. It is 0 for a counter and a plain value.
    #[must_use]
    pub fn size(&self) -> usize {
        match self.kind() {
            Some(Kind::Map) => self.map.get().map_or(0, OrMap::len),
            Some(Kind::List) => self.list.get().map_or(0, List::len),
            Some(Kind::Text) => self.text.get().map_or(0, Text::len),
            _ => 0,
        }
    }

    /// Returns the text if this is a [text](Kind::Text) with characters, for example to keep the place of a
    /// caret.
    #[must_use]
    pub fn as_text(&self) -> Option<&Text> {
        if self.kind() == Some(Kind::Text) { self.text.get() } else { None }
    }

    fn as_map(&self) -> Option<&OrMap<String, Child>> {
        if self.kind() == Some(Kind::Map) { self.map.get() } else { None }
    }

    fn as_list(&self) -> Option<&List<Child>> {
        if self.kind() == Some(Kind::List) { self.list.get() } else { None }
    }

    /// Returns a copy of the value as plain JSON. A place without a value is `null`.
    #[must_use]
    pub fn value(&self) -> Value {
        match self.kind() {
            Some(Kind::Value) => {
                self.value.inner.first().and_then(|shown| shown.value.plain()).unwrap_or_default()
            }
            Some(kind) => self.content(kind),
            None => Value::Null,
        }
    }

    /// Returns the content of a container, even if another kind shows.
    fn content(&self, kind: Kind) -> Value {
        match kind {
            Kind::Value => Value::Null,
            Kind::Map => {
                let map = self.map.get().into_iter().flat_map(OrMap::iter);
                Value::Map(sort::map_of(map.map(|(key, child)| (key.clone(), child.json.value()))))
            }
            Kind::List => {
                let items = self.list.get().into_iter().flat_map(List::iter);
                Value::List(items.map(|child| child.json.value()).collect())
            }
            Kind::Text => Value::String(self.text.get().map_or_else(String::new, |text| text.slice(..))),
            Kind::Counter => Value::Number(Number::from_wide(self.count.get().map_or(0, PnCounter::value))),
        }
    }

    /// Returns the values that do not show, because another one was written in the same place at the same time.
    /// The next [`set`](JsonEditor::set) of this place removes them.
    #[must_use]
    pub fn others(&self) -> Vec<Value> {
        let atoms: Vec<&Atom> = self.value.inner.iter().map(|written| &written.value).collect();
        let mut plain = Vec::new();
        for atom in atoms.iter().skip(1).filter(|atom| Some(*atom) != atoms.first()) {
            plain.extend(atom.plain().filter(|value| !plain.contains(value)));
        }
        let shown = self.kind();
        let is_hidden = |kind: &Kind| {
            Some(*kind) != shown && (self.has(*kind) || atoms.iter().any(|atom| atom.kind() == *kind))
        };
        plain.extend(Kind::CONTAINERS.into_iter().filter(is_hidden).map(|kind| self.content(kind)));
        plain
    }
}

impl fmt::Debug for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Json").field(&self.value()).finish()
    }
}

/// As the value that shows. Keys are sorted.
impl Serialize for Json {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.kind() {
            Some(Kind::Map) => {
                let map = self.map.get().map(OrMap::sorted).unwrap_or_default();
                to.collect_map(map.into_iter().map(|(key, child)| (key, &child.json)))
            }
            Some(Kind::List) => {
                to.collect_seq(self.list.get().into_iter().flat_map(List::iter).map(|child| &child.json))
            }
            _ => self.value().serialize(to),
        }
    }
}
