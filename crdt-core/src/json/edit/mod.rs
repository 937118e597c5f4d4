//! Edits of a JSON document.

mod access;
pub(super) mod conversion;
mod copied;
mod diff;
mod items;
pub(super) mod layout;
mod pointer;
mod rows;
mod set;
pub(super) mod typed;
pub(super) mod undo;

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::{Cell, OnceCell, RefCell};
use core::fmt;

use super::creation::strong_stamp;
use super::node::child::Child;
use super::node::lazy::{Lazy, LazyEditor};
use super::node::notes::Notes;
use super::node::parts;
use super::node::register::{Atom, Held, HeldEditor};
use super::path::Selector;
use super::stock::PooledDelivery;
use super::{Error, Json, Kind, Kinds, MAX_DEPTH, MAX_KEY_BYTES, Number, Value};
use crate::clock::Stamp;
use crate::counter::{BoundedCounter, PnCounter};
use crate::doc::Observed;
use crate::list::List;
use crate::map::OrMap;
use crate::register::Stamped;
use crate::sort;
use crate::text::{Text, TextEditor};
use crate::view::{Crdt, Reset, Tx};
use items::Naming;

/// Changes a [`Json`] within one update.
#[derive(Clone, Copy)]
pub struct JsonEditor<'a> {
    pub(super) base: Option<&'a Json>,
    pub(super) context: &'a Context,
    pub(super) tx: &'a Tx<'a>,
    pub(super) value: HeldEditor<'a>,
    pub(super) map: LazyEditor<'a, OrMap<String, Child>>,
    pub(super) list: LazyEditor<'a, List<Child>>,
    pub(super) text: LazyEditor<'a, Text>,
    pub(super) count: LazyEditor<'a, PnCounter>,
    pub(super) notes: LazyEditor<'a, Notes>,
    pub(super) stocks: LazyEditor<'a, OrMap<u64, BoundedCounter>>,
}

/// The changes of an edit to a [`Json`].
#[derive(Default)]
pub struct JsonScratch {
    pub(super) parts: parts::JsonScratch,
    context: Context,
    /// The expanded representation of a compact node, which the editors of maps and lists read.
    expanded: OnceCell<Box<parts::Json>>,
}

/// The data that a node inherits from its ancestors when an edit opens it.
#[derive(Default)]
pub(super) struct Context {
    /// The number of ancestors.
    depth: Cell<u8>,
    is_child: bool,
    /// Whether the node is a list item that exists only with content.
    pub(super) needs_content: Cell<bool>,
    /// Whether the node is a list item that this edit has added at the end.
    is_appended: Cell<bool>,
    pub(super) naming: Cell<Naming>,
    pub(super) pooled: Cell<Option<PooledDelivery>>,
    kinds: RefCell<Option<Box<Kinds>>>,
    selected: RefCell<Option<Box<pointer::CachedSelection>>>,
    converted: Cell<Option<Box<conversion::Converted>>>,
}

impl JsonScratch {
    pub(super) fn for_child() -> Self {
        Self { context: Context { is_child: true, ..Context::default() }, ..Self::default() }
    }
}

impl fmt::Debug for JsonScratch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JsonScratch").finish_non_exhaustive()
    }
}

impl fmt::Debug for JsonEditor<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("JsonEditor").field(&self.value()).finish()
    }
}

/// Each editor changes one node of the document: the root, the value of a key, or a list item. Reads include the
/// changes so far. A call that returns an error has written nothing.
impl<'a> JsonEditor<'a> {
    pub(super) fn new(
        base: Option<&'a Json>,
        JsonScratch { parts: scratch, context, expanded }: &'a JsonScratch,
        tx: &'a Tx<'a>,
    ) -> Self {
        let parts = base.and_then(|base| base.expanded_cached(expanded));
        let parts::JsonEditor { map, list, text, count, notes, stocks, .. } =
            parts::Json::edit(parts, scratch, tx);
        let value = Held::edit(base.map(Json::register), &scratch.value, tx);
        Self { base, context, tx, value, map, list, text, count, notes, stocks }
    }

    pub(super) fn parts(&self) -> parts::JsonEditor<'a> {
        let Self { value, map, list, text, count, notes, stocks, .. } = *self;
        parts::JsonEditor { value, map, list, text, count, notes, stocks }
    }

    /// Declares the kinds of the values that this edit writes here and below. Their pointers are relative to this node.
    #[must_use]
    pub fn with_kinds(self, kinds: &Kinds) -> Self {
        let declared = if kinds.is_empty() { None } else { Some(Box::new(kinds.clone())) };
        self.context.kinds.replace(declared);
        self
    }

    /// Applies the rules for browser clients to this edit. No other replica retries the edit, so a single new row never
    /// merges with another user's. The edit [copies](Self::copied_strings) plain strings, and the caller converts them.
    #[doc(hidden)]
    pub fn use_rules_of_page(&self) {
        self.tx.json.is_browser.set(true);
    }

    /// Returns this node as it was before the update. It includes data that an
    /// [observed](crate::Doc::update_observed) update does not see.
    #[must_use]
    pub fn before(&self) -> Option<&'a Json> {
        self.base
    }

    /// Returns the [observed](crate::Doc::observe) part of the value before the update. The result omits everything
    /// that was added, replaced or removed since the observation.
    #[doc(hidden)]
    #[must_use]
    pub fn observed_value(&self, observed: &Observed) -> Value {
        self.tx
            .observing(observed.dots(), |tx| JsonEditor::new(self.base, &JsonScratch::default(), tx).value())
    }

    /// Returns the kind of the visible value, or `None` if there is no value.
    #[must_use]
    pub fn kind(&self) -> Option<Kind> {
        let hides = self.hides_fragments();
        let has = |kind| self.has_content(kind);
        self.value.inner.read(|seen| Kind::visible(seen.first().map(|first| &first.value), hides, &has))
    }

    pub(super) fn hides_fragments(&self) -> bool {
        self.base.is_some_and(Json::hides_fragments)
    }

    /// Returns whether there is content of this kind, even if another kind is visible.
    pub(super) fn has_content(&self, kind: Kind) -> bool {
        match kind {
            Kind::Map => !self.map.is_empty(),
            Kind::List => !self.list.is_empty(),
            Kind::Text => !self.text.is_empty(),
            Kind::Counter => !self.count.is_empty(),
            Kind::Value | Kind::Stock => false,
        }
    }

    /// Returns the editor of a key, even if the key is absent. If this node has no value, it becomes a map.
    ///
    /// The key is in the map as soon as it has a value.
    ///
    /// # Errors
    /// If this node has a value of another kind, or a limit is exceeded.
    pub fn entry(&self, key: &str) -> Result<Self, Error> {
        if key.len() > MAX_KEY_BYTES {
            return Err(Error::LongKey);
        }
        self.check_depth()?;
        self.select_kinds(&|wanted| self.matches(wanted));
        self.declare(Atom::Map)?;
        Ok(self.key(key))
    }

    /// Returns the editor of a key, if this is a map that has it.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<Self> {
        let exists = self.kind() == Some(Kind::Map) && self.map.open().contains_key(key);
        self.select_kinds(&|wanted| self.matches(wanted));
        exists.then(|| self.key(key))
    }

    /// Removes a key and the observed part of its value. Returns whether the key was in the map.
    pub fn remove(&self, key: &str) -> bool {
        let exists = self.get(key).is_some();
        if exists {
            self.ensure_kind(Atom::Map);
        }
        if self.kind() == Some(Kind::Map) {
            self.map.open().remove(key);
        }
        exists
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
    /// If this is not a list, or the index is out of bounds.
    pub fn item(&self, index: usize) -> Result<Self, Error> {
        self.check_index(index, 0)?;
        let item = self.child_item(self.list.open().entry(index), index);
        item.context.needs_content.set(self.list.open().needs_content(index));
        Ok(item)
    }

    /// Inserts a list item before the one at an index, and returns its editor. If this node has no value, it becomes a
    /// list. The item is `null` until something is written to it.
    ///
    /// # Errors
    /// If this node has a value of another kind, the index exceeds the length, or a limit is exceeded.
    pub fn insert(&self, index: usize) -> Result<Self, Error> {
        self.check_depth()?;
        self.check_index(index, 1)?;
        self.declare(Atom::List)?;
        Ok(self.insert_item(index))
    }

    /// Appends a list item, and returns its editor.
    ///
    /// # Errors
    /// Like [`insert`](JsonEditor::insert).
    pub fn push(&self) -> Result<Self, Error> {
        let end = if self.kind() == Some(Kind::List) { self.size() } else { 0 };
        self.insert(end)
    }

    /// Removes a list item. A concurrent write of the whole item stays, at the end of the list.
    ///
    /// # Errors
    /// If this is not a list, or the index is out of bounds.
    pub fn remove_item(&self, index: usize) -> Result<(), Error> {
        self.check_index(index, 0)?;
        self.ensure_kind(Atom::List);
        self.list.open().remove(index);
        Ok(())
    }

    /// Moves a list item. It has the index `to` afterwards, and keeps concurrent changes.
    ///
    /// # Errors
    /// If this is not a list, or an index is out of bounds.
    pub fn move_item(&self, from: usize, to: usize) -> Result<(), Error> {
        self.check_index(from, 0)?;
        self.check_index(to, 0)?;
        self.ensure_kind(Atom::List);
        self.list.open().move_to(from, to);
        Ok(())
    }

    /// Returns the editor of a text. If this node has no value, it becomes an empty text.
    ///
    /// A plain string becomes a text. If several replicas convert one string concurrently, the text has it once, with
    /// the edits of all. Each converted string adds a replica id to the document. An undo does not revert the conversion.
    ///
    /// # Errors
    /// If this node has a value of another kind.
    pub fn text(&self) -> Result<TextEditor<'a>, Error> {
        if let Some(Stamped { stamp, value: Atom::String(plain) }) = self.value.inner.first() {
            // Keep the old timestamp, so that a concurrent write wins as it would against the string.
            self.convert_string(strong_stamp(stamp), &plain);
        } else {
            self.skip_dots_of_copy();
        }
        self.declare(Atom::Text)?;
        self.track_write();
        Ok(self.text.open())
    }

    /// Removes all observed content of this node. A concurrent write of the whole value stays. A list item becomes
    /// `null`.
    pub fn clear(&self) {
        self.remove_content();
        if self.context.needs_content.get() {
            self.write(Atom::Null);
        }
    }

    pub(super) fn remove_content(&self) {
        self.value.inner.clear();
        self.remove_content_except(Kind::Value);
    }

    /// Removes the content of all other kinds. The register stays.
    pub(super) fn remove_content_except(&self, kind: Kind) {
        if kind != Kind::Map {
            Lazy::<OrMap<_, _>>::reset(&self.map);
        }
        if kind != Kind::List {
            Lazy::<List<_>>::reset(&self.list);
        }
        if kind != Kind::Text {
            Lazy::<Text>::reset(&self.text);
        }
        if kind != Kind::Counter {
            Lazy::<PnCounter>::reset(&self.count);
            self.remove_number_notes();
        }
        self.remove_stocks();
    }

    /// Returns a copy of the value as plain JSON. A node without a value is `null`.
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
                Value::Map(sort::collect_map(
                    map.keys().into_iter().map(|key| (key.clone(), map.entry(&key).value())),
                ))
            }
            Some(Kind::List) => {
                let list = self.list.open();
                Value::List((0..list.len()).map(|at| list.entry(at).value()).collect::<Vec<_>>())
            }
            Some(Kind::Text) => Value::String(self.text.open().slice(..)),
            Some(Kind::Counter) => Value::Number(Number::from_wide(self.count())),
            Some(Kind::Stock) => Value::Number(Number::from_wide(self.units())),
        }
    }

    /// Returns the editor of a key. It writes nothing.
    pub(super) fn key(&self, key: &str) -> Self {
        self.child(self.map.open().entry(key), |kinds| kinds.below(Some(key)))
    }

    /// Passes this node's context to a child. `child_kinds` selects the child's declarations.
    pub(super) fn child(&self, child: Self, child_kinds: impl FnOnce(&Kinds) -> Kinds) -> Self {
        child.context.depth.set(self.context.depth.get() + 1);
        child.context.naming.set(self.context.naming.get().max(child.context.naming.get()));
        match &*self.context.kinds.borrow() {
            Some(kinds) => child.with_kinds(&child_kinds(kinds)),
            None => child,
        }
    }

    /// Passes this node's context to the list item at an index.
    fn child_item(&self, item: Self, index: usize) -> Self {
        let item = self.child(item, |kinds| kinds.below_item(index, item.context.is_appended.get()));
        item.select_kinds(&|wanted| item.matches(wanted));
        item
    }

    /// Applies the declarations that name this list item by a field. Each access repeats that, because an edit can write the field.
    fn select_kinds(&self, matches: &dyn Fn(&Selector<'_>) -> bool) {
        if let Some(kinds) = &mut *self.context.kinds.borrow_mut() {
            kinds.select(matches);
        }
    }

    pub(super) fn depth(&self) -> usize {
        self.context.depth.get().into()
    }

    pub(super) fn kinds(&self) -> Kinds {
        self.context.kinds.borrow().as_deref().cloned().unwrap_or_default()
    }

    pub(super) fn declared_kind(&self) -> Option<Kind> {
        self.context.kinds.borrow().as_ref()?.kind()
    }

    pub(super) fn check_depth(&self) -> Result<(), Error> {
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

    /// Makes this node a container of the kind of `atom` if it has no value. Fails if it has, or is declared as,
    /// another kind.
    pub(super) fn declare(&self, atom: Atom) -> Result<(), Error> {
        let needed = atom.kind();
        match (self.kind(), self.declared_kind()) {
            (Some(found), _) if found != needed => return Err(Error::Kind { found, needed }),
            (None, Some(kind)) if kind != needed => return Err(Error::Declared { kind }),
            (None, _) => self.drop_hidden(needed),
            (Some(_), _) => {}
        }
        self.ensure_kind(atom);
        Ok(())
    }

    /// Writes the kind if the register is empty. That happens if the node is new, or if another replica removed it
    /// concurrently with a write to its content.
    pub(super) fn ensure_kind(&self, atom: Atom) {
        if self.value.inner.is_empty() {
            self.write(atom);
        }
    }

    /// Removes the leftovers of a removed value that would appear in a new value of this kind. Other leftovers remain
    /// conflicts.
    ///
    /// An edit that has arrived before its value looks like a leftover, but must stay. So this removes nothing unless
    /// delivery is causal.
    fn drop_hidden(&self, kind: Kind) {
        // An observed edit may not see the kind of a visible value, so check the stored node.
        if !self.tx.has_all_causes || self.base.is_none_or(|base| base.kind().is_some() || base.has_rights())
        {
            return;
        }
        match kind {
            Kind::Map => self.map.open().retain(|_, _| false),
            Kind::Text => Lazy::<Text>::reset(&self.text),
            Kind::Counter => {
                Lazy::<PnCounter>::reset(&self.count);
                self.remove_number_notes();
            }
            // A list with items is never hidden.
            Kind::List | Kind::Value | Kind::Stock => {}
        }
    }

    pub(super) fn write(&self, value: Atom) {
        self.write_stamped(self.stamp(), value);
    }

    pub(super) fn stamp(&self) -> Stamp {
        match self.tx.json.creation.get() {
            Some(weak) => weak,
            None if self.context.naming.get() == Naming::RequestStep => {
                self.stamp_of_run().unwrap_or_default()
            }
            None => self.value.inner.stamp(),
        }
    }

    pub(super) fn write_stamped(&self, stamp: Stamp, value: Atom) {
        if !self.context.is_child && self.base.is_none_or(Json::is_bottom) {
            self.hide_fragments();
        }
        self.track_write();
        self.value.inner.write(Stamped { stamp, value });
    }
}
