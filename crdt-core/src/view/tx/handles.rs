//! Tells a map which of its keys an edit has changed.
//!
//! A program can keep the editor of a value, and write to it at any time without a call of the map. But each write
//! creates or supersedes a dot through its [`Tx`]. So the editor of a key gets its own *handle* to the transaction, which
//! records that key. This works for every type of value, including custom ones.

use alloc::boxed::Box;
use alloc::rc::Rc;
use alloc::vec::Vec;
use core::cell::{Cell, OnceCell, RefCell};
use core::iter::repeat_with;

use super::{Tx, TxState};
use crate::view::Native;

/// The number of handles in the first chunk. Each further chunk is twice as long.
const FIRST_CHUNK_LEN: usize = 8;

/// The keys of one map that have changed since it last asked. The map chooses a number for each key.
pub(crate) struct ChangedKeys {
    /// The key whose value contains the map.
    outer: Option<KeyMark>,
    /// `None` until the map asks, because most edits never do.
    numbers: RefCell<Option<Vec<u32>>>,
}

/// One key of one map.
#[derive(Clone)]
pub(super) struct KeyMark {
    map: Native<Rc<ChangedKeys>>,
    number: u32,
}

/// Identifies a handle within its edit. A scratch cannot hold a reference.
#[derive(Clone, Copy)]
pub(crate) struct HandleId(u32);

/// Keeps handles until the edit ends. Behind this trait, its cells do not make the lifetime of a [`Tx`] invariant.
pub(super) trait HandleStore {
    fn add(&self, key: KeyMark) -> HandleId;
    fn get(&self, id: HandleId) -> &Tx<'_>;
}

struct Handles<'a> {
    state: &'a TxState<'a>,
    /// The store itself, because each handle refers to it.
    this: Cell<Option<&'a dyn HandleStore>>,
    len: Cell<u32>,
    first: OnceCell<Native<Box<Chunk<'a>>>>,
}

struct Chunk<'a> {
    cells: Box<[OnceCell<Tx<'a>>]>,
    next: OnceCell<Box<Self>>,
}

impl TxState<'_> {
    /// Calls `edit` with the handle for the root of the document.
    #[inline]
    pub(crate) fn with_tx<R>(&self, edit: impl FnOnce(&Tx<'_>) -> R) -> R {
        let handles =
            Handles { state: self, this: Cell::new(None), len: Cell::new(0), first: OnceCell::new() };
        handles.this.set(Some(&handles));
        edit(&Tx { state: self, handles: &handles, key: None })
    }
}

impl<'a> Tx<'a> {
    /// Returns a handle that records its writes as changes of this key.
    pub(crate) fn for_key(&self, map: &Rc<ChangedKeys>, number: u32) -> Self {
        Self { key: Some(KeyMark { map: Native::new(|| Rc::clone(map)), number }), ..*self }
    }

    /// Works like [`for_key`](Self::for_key), but keeps the handle until the edit ends.
    pub(crate) fn add_handle(&self, map: &Rc<ChangedKeys>, number: u32) -> HandleId {
        self.handles.add(KeyMark { map: Native::new(|| Rc::clone(map)), number })
    }

    pub(crate) fn handle(&self, id: HandleId) -> &'a Tx<'a> {
        self.handles.get(id)
    }

    /// Records a change of all enclosing keys.
    #[inline(always)]
    pub(super) fn mark_keys(&self) {
        if let Some(key) = &self.key {
            key.mark();
        }
    }
}

impl ChangedKeys {
    /// Creates the list for a map whose editor has this handle.
    pub(crate) fn new(tx: &Tx<'_>) -> Rc<Self> {
        Rc::new(Self { outer: tx.key.clone(), numbers: RefCell::new(None) })
    }

    /// Takes the numbers of the changed keys, which can repeat. The first call returns `None`, and begins the recording.
    pub(crate) fn take(&self) -> Option<Vec<u32>> {
        self.numbers.replace(Some(Vec::new()))
    }
}

impl KeyMark {
    #[inline(never)]
    fn mark(&self) {
        if let Some(numbers) = &mut *self.map.numbers.borrow_mut()
            && numbers.last() != Some(&self.number)
        {
            numbers.push(self.number);
        }
        if let Some(outer) = &self.map.outer {
            outer.mark();
        }
    }
}

impl<'a> Handles<'a> {
    fn cell(&self, HandleId(index): HandleId) -> &OnceCell<Tx<'a>> {
        let mut index = index as usize;
        let mut chunk: &Chunk<'a> = self.first.get_or_init(|| Native::new(|| Chunk::new(FIRST_CHUNK_LEN)));
        while index >= chunk.cells.len() {
            index -= chunk.cells.len();
            chunk = chunk.next.get_or_init(|| Chunk::new(2 * chunk.cells.len()));
        }
        &chunk.cells[index]
    }
}

impl HandleStore for Handles<'_> {
    fn add(&self, key: KeyMark) -> HandleId {
        let id = HandleId(self.len.replace(self.len.get() + 1));
        let handles = self.this.get().expect("the store has its address before the edit begins");
        self.cell(id).get_or_init(|| Tx { state: self.state, handles, key: Some(key) });
        id
    }

    fn get(&self, id: HandleId) -> &Tx<'_> {
        self.cell(id).get().expect("a scratch is used by only one edit")
    }
}

impl Chunk<'_> {
    fn new(len: usize) -> Box<Self> {
        Box::new(Self { cells: repeat_with(OnceCell::new).take(len).collect(), next: OnceCell::new() })
    }
}
