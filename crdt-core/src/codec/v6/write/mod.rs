//! Builds the trie of routes for version 6 from entries in dot order.

mod output;

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::hash::BuildHasher;
use core::ops::Range;
use core::{fmt, mem};

use foldhash::fast::RandomState;
use hashbrown::HashTable;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{POSITIONS, STEP_BYTES, TEXT};
use crate::clock::{CausalContext, Stamp};
use crate::codec::{Checks, EncodeError, Wire, Writer};
use crate::dot::{Dot, ReplicaId};
use crate::growth::push_from_one;
use crate::sequence::{Branches, Path, Piece, Writer as Author};
use crate::view::Characters;

/// The null link. It is also the index of the root, which is never a child or a sibling.
const NONE: u32 = 0;
/// The usual size of a piece without its characters.
const PIECE_BYTES: usize = 4;

/// Collects entries in the order of their dots. Each type adds its steps of the route: see [`Wire::encode_part`].
#[doc(hidden)]
pub struct Tree {
    parts: Vec<Part>,
    /// The parts that can have children or several elements, by their parent and their label.
    table: HashTable<u32>,
    hasher: RandomState,
    /// The bytes of keys and entries.
    bytes: Writer,
    sequences: Vec<Elements>,
    /// The dots of all entries.
    live: CausalContext,
    /// The replicas of all referenced list items. The header must list them, even if they have no dot.
    item_replicas: BTreeSet<ReplicaId>,
    /// The dot of the current entry.
    dot: Dot,
    /// The part that the current entry's route has reached.
    cursor: u32,
    has_field: bool,
    /// The cost of the current route in the copy budget.
    route_bytes: u64,
    /// The cost of all routes in the copy budget. It must be at least the sum that `Parser::emit` charges, or
    /// the padding is too short and the decoder rejects valid data.
    copy_cost: u64,
    /// The approximate size of the entries in bytes, without their keys.
    content_bytes: usize,
    key_bytes: usize,
    has_positions: bool,
}

/// A node of the trie. The links are indices into `parts`: its first and last child, and its next sibling.
struct Part {
    label: Label,
    parent: u32,
    first: u32,
    last: u32,
    next: u32,
}

#[derive(Clone, PartialEq, Hash)]
enum Label {
    Field(u32),
    Key(Range<usize>),
    Item(Dot),
    Entry(Dot, Range<usize>),
    /// `TEXT` or `POSITIONS`. The part has no children, and its `first` is an index into `sequences`.
    Sequence(u8),
}

/// The elements of one text or list, in the order of their dots.
struct Elements {
    branches: Branches,
    pieces: Vec<(Piece, Content)>,
    text: String,
}

enum Content {
    /// The characters in the order of their dots.
    Text(Range<usize>),
    /// The item and the timestamp of a move, or `None` for an insertion.
    Position(Option<(Dot, Stamp)>),
}

impl fmt::Debug for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tree").finish_non_exhaustive()
    }
}

impl Tree {
    pub(in crate::codec) fn new(checks: Checks) -> Self {
        let root = Part { label: Label::Field(0), parent: NONE, first: NONE, last: NONE, next: NONE };
        Self {
            parts: vec![root],
            table: HashTable::new(),
            hasher: RandomState::default(),
            bytes: Writer::default().with_checks(checks),
            sequences: Vec::new(),
            live: CausalContext::default(),
            item_replicas: BTreeSet::new(),
            dot: Dot::new(ReplicaId::from_u128(0), 0),
            cursor: NONE,
            has_field: false,
            route_bytes: 0,
            copy_cost: 0,
            content_bytes: 0,
            key_bytes: 0,
            has_positions: true,
        }
    }

    /// Creates a tree with capacity for this many entries, because growing a large one would double its peak memory.
    pub(in crate::codec) fn with_capacity(entries: usize, checks: Checks) -> Self {
        let mut tree = Self::new(checks);
        // Most entries of a large tree have a key, a field and a leaf. If the reservation fails, the tree grows on
        // demand.
        let _ = tree.parts.try_reserve(if entries > 1024 { entries.saturating_mul(3) } else { 0 });
        tree
    }

    /// Returns a tree that only counts the elements of texts and lists.
    pub(super) fn without_positions() -> Self {
        Self { has_positions: false, ..Self::new(Checks::Stored) }
    }

    pub(super) fn content_bytes(&self) -> usize {
        self.content_bytes
    }

    pub(super) fn estimated_size(&self) -> usize {
        self.content_bytes + self.key_bytes + 2 * self.parts.len()
    }

    /// Begins the route of the next entry, which has `count` dots.
    pub(in crate::codec) fn begin(&mut self, dot: Dot, count: u64) -> &mut Self {
        self.live.insert_range(dot.replica, dot.seq, dot.seq + (count - 1));
        self.dot = dot;
        self.cursor = NONE;
        self.has_field = false;
        self.route_bytes = 0;
        self
    }

    /// Returns the replica of the current entry's dot.
    pub(crate) fn writer(&self) -> ReplicaId {
        self.dot.replica
    }

    /// Enters a field of a struct.
    pub fn field(&mut self, tag: u32) -> &mut Self {
        self.has_field = true;
        self.enter(Label::Field(tag));
        self
    }

    /// Enters the value of a key.
    pub(crate) fn key<K: PartialEq + Serialize + DeserializeOwned + 'static>(
        &mut self,
        key: &K,
    ) -> Result<(), EncodeError> {
        let start = self.bytes.len();
        self.bytes.checked_key(key)?;
        self.enter_key(start);
        Ok(())
    }

    /// Enters the value of a key that is encoded already.
    pub(super) fn raw_key(&mut self, key: &[u8]) {
        let start = self.bytes.len();
        self.bytes.raw(key);
        self.enter_key(start);
    }

    /// Enters the value of the key in the bytes from `start` on.
    #[inline]
    fn enter_key(&mut self, start: usize) {
        self.route_bytes += (self.bytes.len() - start) as u64;
        if !self.enter(Label::Key(start..self.bytes.len())) {
            self.bytes.truncate(start);
        }
        self.key_bytes += self.bytes.len() - start;
    }

    /// Enters an item of a list.
    pub(crate) fn item(&mut self, item: Dot) {
        if self.enter(Label::Item(item)) && !item.is_name() {
            self.item_replicas.insert(item.replica);
        }
    }

    /// Ends the route with an entry of the type that it has reached.
    ///
    /// # Errors
    /// As [`Wire::encode_entry`].
    pub fn entry<T: Wire>(&mut self, entry: &T::Entry) -> Result<(), EncodeError> {
        self.raw_entry(T::ENDS_WITH_FIELD, &|out| T::encode_entry(entry, out))
    }

    pub(in crate::codec) fn raw_entry(
        &mut self,
        ends_with_field: bool,
        encode: &dyn Fn(&mut Writer) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        let start = self.bytes.len();
        self.bytes.set_measured(ends_with_field && !self.has_field);
        encode(&mut self.bytes)?;
        self.add_child(Label::Entry(self.dot, start..self.bytes.len()));
        self.copy_cost += self.route_bytes;
        self.content_bytes += self.bytes.len() - start;
        Ok(())
    }

    /// Ends the route with characters.
    pub(crate) fn characters(&mut self, position: (&Path, bool), characters: &Characters) {
        self.content_bytes += PIECE_BYTES + characters.as_str(&mut [0; 4]).len();
        if !self.has_positions {
            return;
        }
        let (piece, elements) = self.element(TEXT, position, characters.len());
        let start = elements.text.len();
        elements.text.push_str(characters.as_str(&mut [0; 4]));
        let end = elements.text.len();
        // Dots arrive in ascending order, so negative keys descend and extend a piece at its front. The
        // decoder copies a route once per piece, so only a new piece is charged.
        match elements.pieces.last_mut() {
            Some((last, Content::Text(bytes)))
                if if piece.key < 0 { piece.joins(last) } else { last.joins(&piece) } =>
            {
                last.key = last.key.min(piece.key);
                last.len += piece.len;
                bytes.end = end;
            }
            _ => {
                push_from_one(&mut elements.pieces, (piece, Content::Text(start..end)));
                self.copy_cost += self.route_bytes;
            }
        }
    }

    /// Ends the route with the position of a new list item, or with the target position of a move.
    pub(crate) fn position(&mut self, place: (&Path, bool), moved: Option<(Dot, Stamp)>) {
        self.content_bytes += PIECE_BYTES + moved.map_or(0, |_| size_of::<Stamp>());
        if !self.has_positions {
            return;
        }
        let (piece, elements) = self.element(POSITIONS, place, 1);
        push_from_one(&mut elements.pieces, (piece, Content::Position(moved)));
        self.item_replicas.extend(moved.filter(|(item, _)| !item.is_name()).map(|(item, _)| item.replica));
        self.copy_cost += self.route_bytes;
    }

    /// Returns the positions of the current entry, and the sequence at the end of its route.
    fn element(&mut self, kind: u8, (path, is_back): (&Path, bool), len: u64) -> (Piece, &mut Elements) {
        if self.enter(Label::Sequence(kind)) {
            self.parts[self.cursor as usize].first = self.sequences.len() as u32;
            self.sequences.push(Elements {
                branches: Branches::EMPTY,
                pieces: Vec::new(),
                text: String::new(),
            });
        }
        let elements = &mut self.sequences[self.parts[self.cursor as usize].first as usize];
        let near = elements.pieces.last().map(|(piece, _)| piece.branch);
        let branch = elements.branches.intern_path(path, Author::unindexed(self.dot.replica), near);
        let first = self.dot.seq as i64;
        let last = (self.dot.seq + len - 1) as i64;
        (Piece { key: if is_back { -last } else { first }, branch, len: len as u32 }, elements)
    }

    /// Descends to the child with this label, creating it if necessary. Returns whether the child is new.
    fn enter(&mut self, label: Label) -> bool {
        self.route_bytes += STEP_BYTES;
        let Self { parts, table, hasher, bytes, cursor: at, .. } = self;
        let hash = |parent: u32, label: &Label| match label {
            Label::Key(key) => hasher.hash_one((parent, &bytes.bytes()[key.clone()])),
            label => hasher.hash_one((parent, label)),
        };
        let has_label = |part: &u32| {
            let part = &parts[*part as usize];
            part.parent == *at
                && match (&part.label, &label) {
                    (Label::Key(one), Label::Key(other)) => {
                        bytes.bytes()[one.clone()] == bytes.bytes()[other.clone()]
                    }
                    (one, other) => one == other,
                }
        };
        // The first child is not in the table, because most parts have only one.
        let Part { first, last, .. } = parts[*at as usize];
        if first != NONE {
            let hashed = || table.find(hash(*at, &label), has_label).copied();
            if let Some(found) = [last, first].into_iter().find(has_label).or_else(hashed) {
                *at = found;
                return false;
            }
            let rehash = |part: &u32| hash(parts[*part as usize].parent, &parts[*part as usize].label);
            table.insert_unique(hash(*at, &label), parts.len() as u32, rehash);
        }
        self.cursor = self.add_child(label);
        true
    }

    /// Appends a child to the current part.
    fn add_child(&mut self, label: Label) -> u32 {
        let new = self.parts.len() as u32;
        self.parts.push(Part { label, parent: self.cursor, first: NONE, last: NONE, next: NONE });
        match mem::replace(&mut self.parts[self.cursor as usize].last, new) {
            NONE => self.parts[self.cursor as usize].first = new,
            last => self.parts[last as usize].next = new,
        }
        new
    }
}
