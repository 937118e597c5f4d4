//! The tree of branches, and the total order of positions. A position is a key on a branch.
//!
//! Paths are interned here, so an element needs only a branch number and a key. These numbers are local and are
//! reused. The order must never depend on them, or replicas would diverge.
//!
//! Branches are reference-counted. A branch keeps its ancestors alive, because comparisons read the whole path.
//! Freeing an unused branch is safe without causal stability: a late entry carries its path, which creates the
//! branch again.

mod paths;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::hash::BuildHasher;

use foldhash::fast::RandomState;
use hashbrown::HashTable;

use super::key_of;
use super::path::{Path, SEGMENT};
use crate::dot::ReplicaId;
use crate::growth::push_from_one;
use crate::view::LocalDot;

/// The value of `Link::after` for a branch that sorts before all elements of its parent.
pub(crate) const START: i64 = i64::MIN;
/// The value of `Link::after` for a branch that sorts after all elements of its parent, including future ones.
pub(crate) const END: i64 = i64::MAX;
/// The root. All other branches descend from it, and it has no elements.
pub(crate) const ROOT: u32 = 0;
/// No branch.
pub(super) const NONE: u32 = u32::MAX;
/// From this depth on, a new branch gets the same parent as an existing one, if possible. So paths stay
/// short.
pub(super) const DEEP: u32 = 8;
/// Up to this many branches, a linear scan is faster than a lookup, and needs no table.
const LINEAR_SCAN_LIMIT: usize = 8;

/// A position: a local branch number and a key on that branch. The key is the sequence number of the element's dot, or
/// its negation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LocalPosition {
    pub(crate) branch: u32,
    pub(crate) key: i64,
}

/// The attachment point of a branch: after the key `after` of its parent. Ties are broken by rank, then by tag.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Link {
    pub(crate) parent: u32,
    pub(crate) after: i64,
    pub(crate) rank: i32,
    /// The [tag](super::path::tag_of) of the replica that writes on the branch.
    pub(crate) owner: u32,
}

/// The replica that wrote the elements of a branch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Writer {
    /// Its index in the document's id table, or `u32::MAX` while the document has no entry from it.
    pub(crate) index: u32,
    pub(crate) id: ReplicaId,
}

impl Writer {
    /// Returns a writer that may have no entry in this document.
    pub(crate) fn unindexed(id: ReplicaId) -> Self {
        Self { index: u32::MAX, id }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Branch {
    pub(crate) link: Link,
    pub(crate) depth: u32,
    /// A skew-binary jump pointer to an ancestor (Myers 1983). Any ancestor is reached in logarithmic time, so a
    /// deep path does not make each comparison linear.
    jump: u32,
    /// Counts elements, child branches, twins, removal hints and callers that hold the branch.
    ref_count: u32,
    /// The number of the *main* branch with this link, usually this one. If the tags of replicas collide, each
    /// further replica gets a *twin* with the same link, so that a position still identifies one dot (I33). Children
    /// are always attached to the main branch.
    main: u32,
    /// `None` until the branch gets its first element.
    pub(crate) writer: Option<Writer>,
    /// The cached path to this branch, if that ends with a full segment.
    path: Option<Path>,
}

impl Branch {
    /// Records the writer of the branch. Replaces it when the replica gets an index in the id table.
    fn set_writer(&mut self, writer: Option<Writer>) {
        if writer.is_some_and(|writer| writer.index != u32::MAX) || self.writer.is_none() {
            self.writer = writer;
        }
    }
}

static ROOT_ONLY: [Branch; 1] = [Branch {
    link: Link { parent: ROOT, after: 0, rank: 0, owner: 0 },
    depth: 0,
    jump: ROOT,
    ref_count: 1,
    main: ROOT,
    writer: None,
    path: None,
}];

/// The location of a position relative to a piece.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Side {
    Before,
    /// After this many elements of the piece. For an element of the piece itself, this is its offset.
    Inside(u32),
    After,
}

/// A run of adjacent elements on one branch, with consecutive keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Piece {
    pub(crate) key: i64,
    pub(crate) branch: u32,
    pub(crate) len: u32,
}

impl Piece {
    /// Returns the elements with `len` consecutive dots on a branch.
    pub(crate) fn from_dots(branch: u32, is_back: bool, first: LocalDot, len: u32) -> Self {
        let key = key_of(first, is_back);
        Self { key: if is_back { key + 1 - i64::from(len) } else { key }, branch, len }
    }

    pub(crate) fn end(&self) -> i64 {
        self.key + i64::from(self.len)
    }

    pub(crate) fn at(&self, offset: u32) -> LocalPosition {
        LocalPosition { branch: self.branch, key: self.key + i64::from(offset) }
    }

    /// Returns the lowest and the highest sequence number of its dots.
    pub(crate) fn seqs(&self) -> (u64, u64) {
        let first = self.key.unsigned_abs();
        let last = (self.end() - 1).unsigned_abs();
        (first.min(last), first.max(last))
    }

    /// Returns whether `next` continues where this piece ends.
    pub(crate) fn joins(&self, next: &Self) -> bool {
        self.branch == next.branch && self.end() == next.key
    }

    /// Returns the piece without its first `offset` elements.
    pub(crate) fn skip(&self, offset: u32) -> Self {
        Self { key: self.key + i64::from(offset), len: self.len - offset, ..*self }
    }
}

/// A read-only view of the tree: the branches of a document, followed by those that an edit has added.
#[derive(Clone, Copy)]
pub(crate) struct Nodes<'a> {
    base: &'a [Branch],
    new: &'a [Branch],
}

impl Nodes<'_> {
    #[inline]
    pub(crate) fn get(&self, branch: u32) -> &Branch {
        let at = branch as usize;
        self.base.get(at).unwrap_or_else(|| &self.new[at - self.base.len()])
    }

    pub(crate) fn link(&self, branch: u32) -> Link {
        self.get(branch).link
    }

    pub(crate) fn depth(&self, branch: u32) -> u32 {
        self.get(branch).depth
    }

    /// Returns whether the writer of this branch always continues it, because it is neither a twin nor deep.
    pub(super) fn is_extendable(&self, branch: u32) -> bool {
        let at = self.get(branch);
        at.main == branch && at.depth < DEEP
    }

    /// Returns the main branch of a twin. Any other branch is its own main branch.
    pub(crate) fn main(&self, branch: u32) -> u32 {
        self.get(branch).main
    }

    /// Returns the child of `parent` on the path to `from`, if `from` descends from `parent`. Neither may be a twin.
    pub(crate) fn child_toward(&self, from: u32, parent: u32) -> Option<u32> {
        let step = self.ancestor(from, self.depth(parent) + 1)?;
        (self.link(step).parent == parent).then_some(step)
    }

    /// Returns the ancestor of `from` at this depth, which may be `from` itself.
    fn ancestor(&self, mut from: u32, depth: u32) -> Option<u32> {
        while self.depth(from) > depth {
            let jump = self.get(from).jump;
            from = if self.depth(jump) < depth { self.link(from).parent } else { jump };
        }
        (self.depth(from) == depth).then_some(from)
    }

    /// Returns the order of branches on one parent.
    pub(crate) fn compare_links(one: Link, two: Link) -> Ordering {
        (one.after, one.rank, one.owner).cmp(&(two.after, two.rank, two.owner))
    }

    /// Compares two positions by the first step at which their paths differ. All replicas and releases must agree
    /// on this order, or they would show the same entries as different texts.
    pub(crate) fn compare(&self, one: LocalPosition, two: LocalPosition) -> Ordering {
        if one.branch == two.branch {
            return one.key.cmp(&two.key);
        }
        let a = self.main(one.branch);
        let b = self.main(two.branch);
        if a == b {
            // Twins can have equal keys, so the full replica id breaks the tie.
            let id = |pos: LocalPosition| self.get(pos.branch).writer.map(|writer| writer.id);
            return one.key.cmp(&two.key).then_with(|| id(one).cmp(&id(two)));
        }
        if let Some(step) = self.child_toward(b, a) {
            // A branch that is attached after an element sorts after it.
            return if one.key <= self.link(step).after { Ordering::Less } else { Ordering::Greater };
        }
        if let Some(step) = self.child_toward(a, b) {
            return if self.link(step).after < two.key { Ordering::Less } else { Ordering::Greater };
        }
        let (a, b) = self.fork(a, b);
        Self::compare_links(self.link(a), self.link(b))
    }

    /// Returns the sibling branches at which the paths to `a` and `b` diverge. Neither may be a twin, or an ancestor of
    /// the other.
    pub(super) fn fork(&self, a: u32, b: u32) -> (u32, u32) {
        let depth = self.depth(a).min(self.depth(b));
        let mut a = self.ancestor(a, depth).unwrap_or(ROOT);
        let mut b = self.ancestor(b, depth).unwrap_or(ROOT);
        while self.link(a).parent != self.link(b).parent {
            if self.get(a).jump == self.get(b).jump {
                a = self.link(a).parent;
                b = self.link(b).parent;
            } else {
                a = self.get(a).jump;
                b = self.get(b).jump;
            }
        }
        (a, b)
    }

    /// Returns whether a position is before, in or after a piece.
    pub(crate) fn side(&self, pos: LocalPosition, piece: &Piece) -> Side {
        let count = if pos.branch == piece.branch {
            if pos.key >= piece.end() {
                return Side::After;
            }
            if pos.key == piece.key {
                return Side::Inside(0);
            }
            pos.key.saturating_sub(piece.key)
        } else {
            let a = self.main(pos.branch);
            let b = self.main(piece.branch);
            if a == b {
                // Of equal keys, the smaller id comes first.
                let is_after =
                    self.compare(pos, LocalPosition { branch: piece.branch, key: pos.key }).is_gt();
                pos.key.saturating_sub(piece.key).saturating_add(i64::from(is_after))
            } else if let Some(step) = self.child_toward(a, b) {
                self.link(step).after.saturating_sub(piece.key).saturating_add(1)
            } else {
                let order = self.compare(pos, piece.at(0));
                return if order == Ordering::Less { Side::Before } else { Side::After };
            }
        };
        if count <= 0 {
            Side::Before
        } else if count >= i64::from(piece.len) {
            Side::After
        } else {
            Side::Inside(count as u32)
        }
    }
}

/// The branches of a sequence, or those that an edit adds to them.
#[derive(Clone)]
pub(crate) struct Branches {
    list: Vec<Branch>,
    /// The number of the first branch in the list.
    first: u32,
    /// The head of the free list, which is linked through the `parent` fields.
    free: Option<u32>,
    /// The highest depth that a branch in the list ever had.
    deepest: u32,
    table: Option<Box<Table>>,
}

/// Finds branches by their links. It uses a keyed hash, because links come from peers.
#[derive(Clone, Default)]
struct Table {
    branches: HashTable<u32>,
    hasher: RandomState,
    segment_cache: paths::SegmentCache,
}

impl Branches {
    pub(crate) const EMPTY: Self = Self { list: Vec::new(), first: 0, free: None, deepest: 0, table: None };

    /// Creates an empty overlay for the branches that an edit adds to `base`.
    pub(crate) fn overlay(base: &Self) -> Self {
        Self { first: base.nodes().base.len() as u32, ..Self::EMPTY }
    }

    pub(crate) fn nodes(&self) -> Nodes<'_> {
        Nodes { base: if self.list.is_empty() { &ROOT_ONLY } else { &self.list }, new: &[] }
    }

    /// Returns the number after that of the last branch. If none was ever freed, parents have lower numbers than their children.
    #[cfg(feature = "codec")]
    pub(crate) fn len(&self) -> usize {
        self.list.len()
    }

    pub(crate) fn deepest(&self) -> usize {
        self.deepest as usize
    }

    /// Returns the branches of an edit, together with those of the document.
    pub(crate) fn nodes_on<'a>(&'a self, base: &'a Self) -> Nodes<'a> {
        Nodes { new: &self.list, ..base.nodes() }
    }

    /// Looks up a link. With a writer, returns the branch for that writer's elements. Without one, returns the main
    /// branch, to which children attach.
    pub(crate) fn find(&self, link: Link, writer: Option<Writer>) -> Option<u32> {
        let fits = |branch: u32| {
            let at = &self.list[(branch - self.first) as usize];
            if at.link != link || at.ref_count == 0 {
                return false;
            }
            match writer {
                None => at.main == branch,
                // A branch without a writer gets this one.
                Some(new) => at.writer.is_none_or(|writer| writer.id == new.id),
            }
        };
        match &self.table {
            Some(table) => table.branches.find(table.hasher.hash_one(link), |at| fits(*at)).copied(),
            None => {
                (self.first..).take(self.list.len()).skip(usize::from(self.first == 0)).find(|at| fits(*at))
            }
        }
    }

    /// Like `find`, for an edit. An edit cannot give a writer to a branch of the document.
    pub(crate) fn find_for_edit(&self, link: Link, writer: Option<Writer>) -> Option<u32> {
        let found = self.find(link, writer)?;
        (writer.is_none() || self.list[found as usize].writer.is_some()).then_some(found)
    }

    /// Like `find`, but creates a missing branch. `base` has the branches of the document, if these belong to
    /// an edit.
    ///
    /// The caller holds a reference to the branch, and must [release](Branches::release) it.
    pub(crate) fn intern(&mut self, base: Option<&Self>, link: Link, writer: Option<Writer>) -> u32 {
        if let Some(found) = self.find(link, writer) {
            let branch = &mut self.list[(found - self.first) as usize];
            branch.set_writer(writer);
            branch.ref_count += 1;
            return found;
        }
        if self.list.is_empty() && base.is_none() {
            self.list = Vec::with_capacity(2);
            self.list.extend_from_slice(&ROOT_ONLY);
        }
        let main = writer.and_then(|_| self.find(link, None).or_else(|| base?.find(link, None)));
        let nodes = base.map_or_else(|| self.nodes(), |base| self.nodes_on(base));
        let parent = nodes.get(link.parent);
        let near = nodes.get(parent.jump);
        // Two consecutive jumps of equal length combine into one. So the length depends only on the depth, and
        // `fork` can move two branches up in lockstep.
        let is_even = parent.depth + nodes.depth(near.jump) == 2 * near.depth;
        let jump = if is_even { near.jump } else { link.parent };
        let depth = parent.depth + 1;
        let at = self.free.unwrap_or(self.first + self.list.len() as u32);
        let path = if (depth as usize).is_multiple_of(SEGMENT) { Some(nodes.path_to(link)) } else { None };
        let branch = Branch { link, depth, jump, ref_count: 1, main: main.unwrap_or(at), writer, path };
        self.deepest = self.deepest.max(depth);
        self.retain(main.unwrap_or(link.parent));
        if self.free.is_some() {
            let old = core::mem::replace(&mut self.list[(at - self.first) as usize], branch);
            self.free = (old.link.parent != NONE).then_some(old.link.parent);
        } else {
            push_from_one(&mut self.list, branch);
        }
        self.add_to_table(at);
        at
    }

    /// Adds a branch to the table. Creates the table if there are more than a few branches.
    fn add_to_table(&mut self, at: u32) {
        let Self { list, first, table, .. } = self;
        let link = |at: u32| list[(at - *first) as usize].link;
        let fresh = table.is_none();
        if fresh && list.len() <= LINEAR_SCAN_LIMIT {
            return;
        }
        let Table { branches, hasher, .. } = &mut **table.get_or_insert_default();
        let hash = |at: &u32| hasher.hash_one(link(*at));
        if fresh {
            for at in (*first..).take(list.len()).skip(usize::from(*first == 0)) {
                if list[(at - *first) as usize].ref_count != 0 {
                    branches.insert_unique(hash(&at), at, hash);
                }
            }
        } else {
            branches.insert_unique(hash(&at), at, hash);
        }
    }

    /// Adds a reference to a branch. An edit counts only for its own branches, because it cannot change the document.
    pub(crate) fn retain(&mut self, branch: u32) {
        self.retain_many(branch, 1);
    }

    /// Adds several references to a branch.
    pub(crate) fn retain_many(&mut self, branch: u32, count: u32) {
        if branch >= self.first {
            self.list[(branch - self.first) as usize].ref_count += count;
        }
    }

    /// Drops the references of all these elements except one, so the branch stays allocated.
    pub(crate) fn release_all_but_one(&mut self, branch: u32, elements: u32) {
        self.list[branch as usize].ref_count -= elements - 1;
    }

    /// Drops a reference. Frees the branch if it was the last one, and likewise each ancestor that becomes unused.
    pub(crate) fn release(&mut self, mut branch: u32) {
        loop {
            let at = &mut self.list[branch as usize];
            at.ref_count -= 1;
            if at.ref_count > 0 {
                return;
            }
            let Branch { link, main, .. } = *at;
            at.path = None;
            at.link.parent = self.free.unwrap_or(NONE);
            self.free = Some(branch);
            if let Some(table) = &mut self.table {
                let hash = table.hasher.hash_one(link);
                if let Ok(found) = table.branches.find_entry(hash, |at| *at == branch) {
                    found.remove();
                }
            }
            branch = if main == branch { link.parent } else { main };
        }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let in_table = self.table.as_deref().map_or(0, |table| {
            size_of::<Table>() + table.branches.allocation_size() + table.segment_cache.heap_bytes()
        });
        self.list.capacity() * size_of::<Branch>() + in_table
    }
}
