//! Edits of a JSON document.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use super::atom::Atom;
use super::child::Child;
use super::lazy::LazyEditor;
use super::{Error, Json, JsonEditor, Kind, MAX_DEPTH, MAX_KEY_BYTES, Number, Value, path};
use crate::counter::{PnCounter, PnCounterEditor};
use crate::list::List;
use crate::map::OrMap;
use crate::register::Stamped;
use crate::sort;
use crate::text::{Text, TextEditor};
use crate::view::Reset;

impl Clone for JsonEditor<'_> {
    fn clone(&self) -> Self {
        *self
    }
}

impl Copy for JsonEditor<'_> {}

/// Each editor changes one place in the document: the root, the value of a key, or a list item. It reads the
/// document with the changes so far. A call that returns an error has written nothing.
impl<'a> JsonEditor<'a> {
    /// Returns the kind of the value that shows. Returns `None` if there is no value.
    #[must_use]
    pub fn kind(&self) -> Option<Kind> {
        let shown = self.value.inner.read(|seen| seen.first().map(|written| written.value.kind()));
        shown.or_else(|| Kind::CONTAINERS.into_iter().find(|kind| self.has(*kind)))
    }

    /// Returns whether there is content of this kind, even if another kind shows.
    pub(super) fn has(&self, kind: Kind) -> bool {
        match kind {
            Kind::Value => !self.value.inner.is_empty(),
            Kind::Map => !self.map.is_empty(),
            Kind::List => !self.list.is_empty(),
            Kind::Text => !self.text.is_empty(),
            Kind::Counter => !self.count.is_empty(),
        }
    }

    /// Returns the editor of a key, even if the key is absent. Without a value, this place becomes a map.
    ///
    /// The key is in the map as soon as it has a value.
    ///
    /// # Errors
    /// If this place has a value of another kind, or a limit is exceeded.
    pub fn entry(&self, key: &str) -> Result<Self, Error> {
        if key.len() > MAX_KEY_BYTES {
            return Err(Error::LongKey);
        }
        self.check_depth()?;
        self.declare(Atom::Map)?;
        Ok(self.child(self.map.open().entry(key)))
    }

    /// Returns the editor of a key, if this is a map that has it.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<Self> {
        let is_in = self.kind() == Some(Kind::Map) && self.map.open().contains_key(key);
        is_in.then(|| self.child(self.map.open().entry(key)))
    }

    /// Removes a key with all that this replica has seen of its value, and returns whether it was in the map.
    pub fn remove(&self, key: &str) -> bool {
        self.kind() == Some(Kind::Map) && self.map.open().remove(key)
    }

    /// Returns the number of keys, items or characters. It is 0 for a counter and a plain value.
    #[must_use]
    pub fn size(&self) -> usize {
        match self.kind() {
            Some(Kind::Map) => self.map.open().len(),
            Some(Kind::List) => self.list.open().len(),
            Some(Kind::Text) => self.text.open().len(),
            _ => 0,
        }
    }

    /// Returns the editor of a list item.
    ///
    /// # Errors
    /// If this is no list, or the index is not below its length.
    pub fn item(&self, index: usize) -> Result<Self, Error> {
        self.check_index(index, 0)?;
        Ok(self.child(self.list.open().entry(index)))
    }

    /// Inserts a list item before the one at an index, and returns its editor. Without a value, this place
    /// becomes a list. The item is `null` until something is written to it.
    ///
    /// # Errors
    /// If this place has a value of another kind, the index exceeds the length, or a limit is exceeded.
    pub fn insert(&self, index: usize) -> Result<Self, Error> {
        self.check_depth()?;
        self.check_index(index, 1)?;
        self.declare(Atom::List)?;
        Ok(self.child(self.list.open().insert(index)))
    }

    /// Appends a list item, and returns its editor.
    ///
    /// # Errors
    /// Like [`insert`](JsonEditor::insert).
    pub fn push(&self) -> Result<Self, Error> {
        let end = if self.kind() == Some(Kind::List) { self.size() } else { 0 };
        self.insert(end)
    }

    /// Removes a list item. Concurrent changes to it stay, at the end of the list.
    ///
    /// # Errors
    /// If this is no list, or the index is not below its length.
    pub fn remove_item(&self, index: usize) -> Result<(), Error> {
        self.check_index(index, 0)?;
        self.list.open().remove(index);
        Ok(())
    }

    /// Moves a list item. It has the index `to` afterwards, and keeps concurrent changes.
    ///
    /// # Errors
    /// If this is no list, or an index is not below its length.
    pub fn move_item(&self, from: usize, to: usize) -> Result<(), Error> {
        self.check_index(from, 0)?;
        self.check_index(to, 0)?;
        self.list.open().move_to(from, to);
        Ok(())
    }

    /// Returns the editor of a text. Without a value, this place becomes an empty text.
    ///
    /// # Errors
    /// If this place has a value of another kind, such as a plain string.
    pub fn text(&self) -> Result<TextEditor<'a>, Error> {
        self.declare(Atom::Text)?;
        Ok(self.text.open())
    }

    /// Adds to a counter. The amount can be negative. Without a value, this place becomes a counter.
    ///
    /// # Errors
    /// If this place has a value of another kind, such as a plain number.
    pub fn add(&self, amount: i64) -> Result<(), Error> {
        self.declare(Atom::Counter)?;
        step(&self.count.open(), amount < 0, amount.unsigned_abs());
        Ok(())
    }

    /// Returns the editor at a JSON Pointer (RFC 6901). It creates missing maps on the way. The step `-` appends
    /// an item to a list.
    ///
    /// # Errors
    /// If the pointer is invalid, a list lacks an index, a value on the way is no container, or a limit is
    /// exceeded. Maps that were created on the way stay, so return the error from
    /// [`try_update`](crate::Doc::try_update) to cancel them.
    pub fn at(&self, pointer: &str) -> Result<Self, Error> {
        let steps = path::steps(pointer)?;
        steps.iter().try_fold(*self, |place, step| match (place.kind(), path::index(step)) {
            (Some(Kind::List), Some(index)) => place.item(index),
            (Some(Kind::List), None) if step == "-" => place.push(),
            (Some(Kind::List), None) => Err(Error::Absent { step: step.clone() }),
            _ => place.entry(step),
        })
    }

    /// Removes the value at a JSON Pointer: a key, a list item, or the whole document.
    ///
    /// # Errors
    /// If the pointer is invalid or there is no value.
    pub fn remove_at(&self, pointer: &str) -> Result<(), Error> {
        let mut steps = path::steps(pointer)?;
        let Some(last) = steps.pop() else {
            self.clear();
            return Ok(());
        };
        let absent = |step: &String| Error::Absent { step: step.clone() };
        let parent = steps.iter().try_fold(*self, |place, step| match place.kind() {
            Some(Kind::List) => place.item(path::index(step).ok_or_else(|| absent(step))?),
            _ => place.get(step).ok_or_else(|| absent(step)),
        })?;
        match parent.kind() {
            Some(Kind::List) => parent.remove_item(path::index(&last).ok_or_else(|| absent(&last))?),
            _ if parent.remove(&last) => Ok(()),
            _ => Err(absent(&last)),
        }
    }

    /// Removes all that this replica has seen here. Concurrent changes stay.
    pub fn clear(&self) {
        Json::reset(self);
    }

    /// Returns a copy of the value as plain JSON. A place without a value is `null`.
    #[must_use]
    pub fn value(&self) -> Value {
        match self.kind() {
            None => Value::Null,
            Some(Kind::Value) => self
                .value
                .inner
                .read(|seen| seen.first().and_then(|shown| shown.value.plain()))
                .unwrap_or_default(),
            Some(Kind::Map) => {
                let map = self.map.open();
                Value::Map(sort::map_of(
                    map.keys().into_iter().map(|key| (key.clone(), map.entry(&key).value())),
                ))
            }
            Some(Kind::List) => {
                let list = self.list.open();
                Value::List((0..list.len()).map(|at| list.entry(at).value()).collect::<Vec<_>>())
            }
            Some(Kind::Text) => Value::String(self.text.open().slice(..)),
            Some(Kind::Counter) => Value::Number(Number::from_wide(self.count.open().value())),
        }
    }

    /// Sets the depth of a node below this one.
    pub(super) fn child(&self, child: Self) -> Self {
        child.map.set_depth(self.map.depth() + 1);
        child
    }

    pub(super) fn depth(&self) -> usize {
        self.map.depth().into()
    }

    fn check_depth(&self) -> Result<(), Error> {
        if self.depth() < MAX_DEPTH { Ok(()) } else { Err(Error::TooDeep) }
    }

    /// Checks that this is a list and that an index is below its length plus `extra`.
    fn check_index(&self, index: usize, extra: usize) -> Result<(), Error> {
        let len = match self.kind() {
            Some(Kind::List) => self.list.open().len(),
            Some(found) => return Err(Error::Kind { found, needed: Kind::List }),
            None => 0,
        };
        if index < len + extra { Ok(()) } else { Err(Error::Index { index, len }) }
    }

    /// Makes this place a container of the kind of `atom`, if it has no value.
    fn declare(&self, atom: Atom) -> Result<(), Error> {
        let needed = atom.kind();
        match self.kind() {
            Some(found) if found != needed => return Err(Error::Kind { found, needed }),
            // The kind is written again if another replica has removed it while this content was written.
            _ if self.value.inner.is_empty() => self.write(atom),
            _ => {}
        }
        Ok(())
    }

    pub(super) fn write(&self, value: Atom) {
        self.value.inner.write(Stamped { stamp: self.value.inner.stamp(), value });
    }
}

/// Changes a counter by an amount.
pub(super) fn step(counter: &PnCounterEditor<'_>, is_negative: bool, amount: u64) {
    if is_negative { counter.sub(amount) } else { counter.add(amount) }
}

/// Prints the parts of a place. `JsonEditor` prints all of them, because a bound on `T::Editor` would refer to
/// `JsonEditor` itself.
macro_rules! shown {
    ($($part:ty),+) => {$(
        impl fmt::Debug for LazyEditor<'_, $part> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                if self.is_empty() { f.write_str("none") } else { self.open().fmt(f) }
            }
        }
    )+};
}

shown!(OrMap<String, Child>, List<Child>, Text, PnCounter);
