//! The sequence CRDT under texts and lists: a set of elements, sorted by immutable position identifiers.
//!
//! **Invariant:** a position never changes, and two positions compare without the rest of the sequence. So replicas
//! with the same live elements show the same order, in whichever order the entries arrived. A removed element needs
//! no tombstone.
//!
//! A *position* (`LocalPosition`) is a *branch* of a tree and a *key* on that branch. The key is the sequence number of
//! the element's dot, negated if the branch grows backwards. Dots are unique, so positions are too. An entry carries
//! the whole *path* from the root to its branch. The root has no elements. Four rules define the order:
//!
//! 1. Elements of one branch ascend by key.
//! 2. A branch is attached after one key of its parent. The element with this key need not exist.
//! 3. Branches after one key ascend by rank, then by *tag*, which is a hash of the writer's replica id (I33).
//! 4. The elements of a branch and of its descendants are contiguous. This keeps concurrent words from interleaving.
//!
//! # Example
//!
//! Replica A types "cat" with its dots 1 to 3. Replica B then inserts "he" after the "c" with its dots 1 and 2, while
//! A appends "s". Both converge to "cheats":
//!
//! ```text
//! root
//! └─ (after 0, rank 0, tag A)      1:c ─┬───────── 2:a  3:t  4:s
//!    └─ (after 1, rank 0, tag B)        └ 1:h  2:e
//!
//! position of "e": path (0, 0, A) (1, 0, B), key 2
//! ```
//!
//! If A removes the "c", the branch of B still sorts between the keys 1 and 2, so the text is "heats".
//!
//! # Relation to published algorithms
//!
//! As in Logoot (Weiss, Urso, Molli 2009), positions are variable-length paths with a total order. As in `LogootSplit`
//! (André et al. 2013), a run of characters shares one path and differs only in a final number. RGA and YATA instead
//! refer to neighbouring elements, which must therefore stay as tombstones. The cost here is that nested insertions
//! lengthen paths. The allocation strategy in `between.rs` is this crate's own, and its non-interleaving is tested,
//! not proved.

mod between;
mod branches;
mod copies;
mod cursor;
mod draft;
mod order;
mod path;
mod plain;

use alloc::string::String;
use alloc::vec::Vec;

use branches::Side;
pub(crate) use branches::{Branches, END, LocalPosition, Nodes, Piece, Writer};
#[cfg(feature = "codec")]
pub(crate) use branches::{Link, ROOT, START};
pub(crate) use copies::Restored;
use cursor::Cursor;
pub(crate) use draft::{Draft, Inserted, Part};
#[cfg(feature = "codec")]
pub(crate) use order::Builder;
use order::Neighbours;
pub(crate) use order::Order;
#[cfg(feature = "codec")]
pub(crate) use path::SEGMENT;
#[cfg(any(feature = "codec", feature = "derive", test))]
pub(crate) use path::tag_of;
pub(crate) use path::{OWN, Path, Step};
pub(crate) use plain::PlainText;

use crate::dot::{Dot, ReplicaId};
use crate::few::Few;
use crate::view::LocalDot;
use crate::view::runs::byte_offset;

/// The number of removals that are kept as hints.
const MAX_REMOVAL_HINTS: usize = 4;

/// The elements of a text or a list in their order.
#[derive(Clone)]
pub(crate) struct Sequence {
    pub(crate) branches: Branches,
    pub(crate) order: Order,
    /// The first position of each recent removal. These are local hints for insertions into the same gaps, and not part
    /// of the replicated state. See [`Nodes::between`].
    removal_hints: Vec<LocalPosition>,
    /// The location of the last change, if it is known, and the path of the element before it.
    cursor: Option<(Cursor, Option<Path>)>,
}

/// The sequence of an empty text or list.
pub(crate) static EMPTY: Sequence = Sequence::EMPTY;

impl Sequence {
    pub(crate) const EMPTY: Self =
        Self { branches: Branches::EMPTY, order: Order::EMPTY, removal_hints: Vec::new(), cursor: None };

    /// Creates a sequence of these elements. The reference counts in `branches` must already include them.
    #[cfg(feature = "codec")]
    pub(crate) fn new(branches: Branches, order: Order) -> Self {
        Self { branches, order, removal_hints: Vec::new(), cursor: None }
    }

    pub(crate) fn nodes(&self) -> Nodes<'_> {
        self.branches.nodes()
    }

    /// Returns the branch at the end of a path for elements of this writer. The caller releases it.
    pub(crate) fn intern_path(&mut self, path: &Path, writer: Writer) -> u32 {
        self.branches.intern_path(path, writer, self.order.last_branch())
    }

    /// Inserts an element at the end. The position depends only on its dot, so it is the same on every
    /// replica.
    pub(crate) fn insert_at_end(&mut self, dot: Dot) -> LocalPosition {
        let Element { path, replica, key } = Element::at_end(dot);
        let branch = self.intern_path(&path, Writer::unindexed(replica));
        let pos = LocalPosition { branch, key };
        self.insert(pos, &[]);
        self.branches.release(branch);
        pos
    }

    /// Inserts an element at its position, with its character if it has one. The element holds a reference to its
    /// branch.
    pub(crate) fn insert(&mut self, pos: LocalPosition, text: &[u8]) {
        self.cursor = None;
        let gap = self.order.find(self.branches.nodes(), pos);
        let left = self.order.neighbours(gap).left;
        self.order.insert(gap, Piece { key: pos.key, branch: pos.branch, len: 1 }, text);
        self.branches.retain(pos.branch);
        self.drop_passed_hints(left, pos);
    }

    /// Inserts characters at their positions, and returns their branch. They have one path and consecutive dots from
    /// `first` on. `index_hint` is an index at which they probably belong.
    pub(crate) fn insert_text(
        &mut self,
        writer: Writer,
        (path, is_back, index_hint): (&Path, bool, usize),
        first: LocalDot,
        text: &str,
    ) -> u32 {
        let len = if text.len() == 1 { 1 } else { text.chars().count() as u32 };
        let piece = |branch| Piece::from_dots(branch, is_back, first, len);
        if len <= order::MAX_INSERT
            && let Some(branch) = self.insert_at_cursor((path, writer), piece, text.as_bytes())
        {
            return branch;
        }
        let branch = self.intern_path(path, writer);
        self.order.seek(index_hint);
        self.insert_run(piece(branch), text);
        self.branches.release(branch);
        self.move_cursor(Some(path));
        branch
    }

    /// Inserts a run of characters at their positions. Other elements may already be between them.
    fn insert_run(&mut self, mut piece: Piece, mut text: &str) {
        self.cursor = None;
        self.branches.retain_many(piece.branch, piece.len);
        while piece.len > 0 {
            let nodes = self.branches.nodes();
            let gap = self.order.find(nodes, piece.at(0));
            let Neighbours { left, right } = self.order.neighbours(gap);
            // Entries arrive in any order, so an element that was inserted into this run can be here already. The
            // run is split there, or the index would no longer be sorted.
            let max_len = match right.map(|right| nodes.side(right, &piece)) {
                Some(Side::Inside(offset)) => offset.max(1),
                _ => piece.len,
            };
            let is_ascii =
                text.as_bytes().get(..4 * order::MAX_INSERT as usize).is_some_and(<[u8]>::is_ascii);
            let len =
                max_len.min(piece.len).min(if is_ascii { 4 * order::MAX_INSERT } else { order::MAX_INSERT });
            let (part, rest) = text.split_at(byte_offset(text, len.into()));
            self.order.insert(gap, Piece { len, ..piece }, part.as_bytes());
            self.drop_passed_hints(left, piece.at(0));
            piece = piece.skip(len);
            text = rest;
        }
    }

    /// Removes an element.
    pub(crate) fn remove(&mut self, pos: LocalPosition) {
        if self.remove_at_cursor(pos) {
            return self.add_removal_hint(pos);
        }
        self.remove_run(Piece { key: pos.key, branch: pos.branch, len: 1 });
        self.move_cursor(None);
    }

    /// Removes a run of elements. Other elements may be between them.
    pub(crate) fn remove_run(&mut self, piece: Piece) {
        self.cursor = None;
        let mut rest = piece;
        while rest.len > 0 {
            let gap = self.order.find(self.branches.nodes(), rest.at(0));
            let removed = self.order.remove(gap, rest.len);
            debug_assert_eq!(removed.at(0), rest.at(0), "a live element is found at its position");
            rest = rest.skip(removed.len);
        }
        // The last reference passes to the hint. Otherwise the hint could name a freed and reused branch.
        self.branches.release_all_but_one(piece.branch, piece.len);
        self.add_removal_hint(piece.at(0));
    }

    /// Appends the characters of elements, in the order of their keys.
    pub(crate) fn read_run(&self, mut piece: Piece, text: &mut String) {
        while piece.len > 0 {
            let gap = self.order.find(self.nodes(), piece.at(0));
            let here = self.order.pieces_from(gap).next().expect("a live element is found at its position");
            let len = here.len.min(piece.len);
            self.order.read(gap, len as usize, text);
            piece = piece.skip(len);
        }
    }

    /// Keeps a removed position as a hint. Neighbours that are removed one after the other become one hint. The hint
    /// takes over the element's reference to the branch.
    fn add_removal_hint(&mut self, pos: LocalPosition) {
        if let Some(last) = self.removal_hints.last_mut() {
            let nodes = self.branches.nodes();
            let is_next = last.branch == pos.branch && last.key.abs_diff(pos.key) == 1;
            if is_next || is_in_last_gap(&self.order, nodes, *last) {
                let is_first = nodes.compare(pos, *last).is_lt();
                let other = if is_first { core::mem::replace(last, pos) } else { pos };
                return self.branches.release(other.branch);
            }
        }
        if self.removal_hints.len() == MAX_REMOVAL_HINTS {
            let oldest = self.removal_hints.remove(0);
            self.branches.release(oldest.branch);
        }
        self.removal_hints.push(pos);
    }

    /// Drops the hints between a new element and its left neighbour, because typing has continued past them.
    fn drop_passed_hints(&mut self, left: Option<LocalPosition>, new: LocalPosition) {
        for at in (0..self.removal_hints.len()).rev() {
            let nodes = self.branches.nodes();
            let hint = self.removal_hints[at];
            if nodes.compare(hint, new).is_lt() && left.is_none_or(|left| nodes.compare(left, hint).is_lt()) {
                self.branches.release(self.removal_hints.remove(at).branch);
            }
        }
    }

    /// Returns the dot of the element at a position, with the replica's index in the id table.
    pub(crate) fn dot(&self, pos: LocalPosition) -> LocalDot {
        dot_at(self.nodes(), pos)
    }

    /// Returns the dot of the element at a position, with the replica id.
    pub(crate) fn global_dot(&self, pos: LocalPosition) -> Dot {
        let writer = self.nodes().get(pos.branch).writer.expect("the branch of an element has a writer");
        Dot::new(writer.id, pos.key.unsigned_abs())
    }

    /// Returns the number of elements before a position.
    pub(crate) fn index_of(&self, pos: LocalPosition) -> usize {
        self.order.index_of(self.order.find(self.nodes(), pos))
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.branches.heap_bytes()
            + self.order.heap_bytes()
            + self.removal_hints.capacity() * size_of::<LocalPosition>()
    }
}

/// A stable reference to an element, which may have been removed.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Element {
    pub(crate) path: Path,
    /// The replica of its dot.
    pub(crate) replica: ReplicaId,
    pub(crate) key: i64,
}

impl Element {
    pub(crate) fn new(nodes: Nodes<'_>, pos: LocalPosition) -> Self {
        let writer = nodes.get(pos.branch).writer.expect("the branch of an element has a writer");
        Self { path: nodes.path(pos.branch), replica: writer.id, key: pos.key }
    }

    /// Returns the element that [`Sequence::insert_at_end`] makes for a dot.
    pub(crate) fn at_end(dot: Dot) -> Self {
        let path = Path::new(None, Few::One(Some(Step { after: END, rank: 0, owner: OWN })));
        Self { path, replica: dot.replica, key: dot.seq as i64 }
    }

    /// Returns the position of the element. Adds branches that `base` lacks to `new`.
    fn locate(&self, new: &mut Branches, base: &Branches) -> LocalPosition {
        let branch = new.intern_overlay_path(base, &self.path, Writer::unindexed(self.replica));
        LocalPosition { branch, key: self.key }
    }
}

impl Sequence {
    /// Returns the number of elements before this one, and whether this one still exists.
    #[cfg(feature = "derive")]
    pub(crate) fn find(&self, element: &Element) -> (usize, bool) {
        let mut new = Branches::overlay(&self.branches);
        let pos = element.locate(&mut new, &self.branches);
        self.search(new.nodes_on(&self.branches), pos)
    }

    /// Returns the number of elements before this one, and whether it exists. If an undo has restored the element,
    /// the result is that of its [copy](copies).
    pub(crate) fn find_anchor(&self, element: &Element) -> (usize, bool) {
        let mut new = Branches::overlay(&self.branches);
        let pos = element.locate(&mut new, &self.branches);
        let nodes = new.nodes_on(&self.branches);
        self.search(nodes, self.follow_copies(nodes, pos))
    }

    fn search(&self, nodes: Nodes<'_>, pos: LocalPosition) -> (usize, bool) {
        let gap = self.order.find(nodes, pos);
        (self.order.index_of(gap), self.order.neighbours(gap).right == Some(pos))
    }
}

/// Returns the dot of an existing element at a position.
fn dot_at(nodes: Nodes<'_>, pos: LocalPosition) -> LocalDot {
    let writer = nodes.get(pos.branch).writer.expect("the branch of an element has a writer");
    LocalDot::new(writer.index, pos.key.unsigned_abs())
}

/// Returns the key of an element with this dot. `is_back` is true if the branch grows backwards.
pub(crate) fn key_of(dot: LocalDot, is_back: bool) -> i64 {
    // A decoder rejects numbers above 2^62, and no replica writes that many entries.
    let key = dot.seq() as i64;
    if is_back { -key } else { key }
}

/// Returns whether a position lies between the two elements around the last gap of `order`.
fn is_in_last_gap(order: &Order, nodes: Nodes<'_>, pos: LocalPosition) -> bool {
    let Neighbours { left, right } = order.neighbours(order.last_gap());
    left.is_none_or(|left| nodes.compare(left, pos).is_lt())
        && right.is_none_or(|right| nodes.compare(pos, right).is_lt())
}
