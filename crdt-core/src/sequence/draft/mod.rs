//! A sequence as an edit sees it: an overlay of uncommitted changes on the sequence of the document, the *base*.
//!
//! An edit must read its own writes, but never changes the base (I6). The draft refers to index ranges of the base,
//! and copies no elements. For example, after replacing the elements `3..5` of ten by one new element, it has three
//! parts: base `0..3`, the new element, and base `5..10`.
//!
//! A single replacement needs no order index. For anything else, the caller first *opens* the draft, which builds one.

mod undo;

use alloc::boxed::Box;
use core::mem;
use core::ops::Range;

use super::between::{Insertion, NewElements, Target};
use super::branches::{Branches, LocalPosition, Nodes, Piece, Writer};
use super::cursor::Cursor;
use super::order::{Neighbours, Order};
use super::path::{Path, tag_of};
use super::{Element, MAX_REMOVAL_HINTS, Sequence, dot_at};
use crate::clock::Intervals;
use crate::dot::ReplicaId;
use crate::few::Few;
use crate::view::{LocalDot, Tx};

/// The sentinel branch of pieces that represent a range of base elements. Their key is the first index of the range.
const BASE: u32 = u32::MAX;

/// The changes of one edit. An insertion or removal takes time logarithmic in the number of earlier changes.
///
/// New elements are numbered in the order of their creation, so that callers can attach data to them.
pub(crate) struct Draft {
    view: View,
    branches: Branches,
    /// The new elements, ascending by dot.
    runs: Few<Run>,
    /// The first position of each recent removal.
    removal_hints: Few<LocalPosition>,
    /// The end of the last insertion, if the next one can continue there.
    cursor: Option<Cursor>,
}

/// The elements that the edit sees. Most edits replace one range, and need no order index.
enum View {
    /// The document, without a change.
    Unchanged,
    /// The document without the elements from `from` to `to`, and with new ones in their place.
    Splice { from: usize, to: usize, new: Option<Piece> },
    /// Ranges of the document's elements, and new elements between them.
    Parts(Box<Order>),
}

/// New elements with consecutive dots on one branch.
struct Run {
    seq: u64,
    /// The number of the first element among all new ones.
    number: usize,
    len: usize,
    branch: u32,
    is_back: bool,
    path: Path,
}

/// The dots of the elements of one insertion.
#[derive(Clone, Copy)]
pub(crate) struct Inserted {
    /// The lowest of their consecutive sequence numbers.
    pub(crate) seq: u64,
    /// Whether the numbers descend in the order of the sequence, so that the last element has `seq`.
    pub(crate) is_back: bool,
}

/// A part of a sequence as an edit sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Part {
    /// These elements of the document.
    Base { from: usize, to: usize },
    /// New elements: the number of the first one, how many there are, and whether their numbers descend.
    New { number: usize, len: usize, is_back: bool },
}

impl Part {
    pub(crate) fn len(self) -> usize {
        match self {
            Self::Base { from, to } => to - from,
            Self::New { len, .. } => len,
        }
    }
}

impl Default for Draft {
    fn default() -> Self {
        Self {
            view: View::Unchanged,
            branches: Branches::EMPTY,
            runs: Few::default(),
            removal_hints: Few::default(),
            cursor: None,
        }
    }
}

impl Draft {
    /// Returns whether the edit has changed nothing and sees the whole document.
    pub(crate) fn is_untouched(&self, base: &Sequence, tx: &Tx<'_>) -> bool {
        matches!(self.view, View::Unchanged) && (tx.sees_all() || base.order.len() == 0)
    }

    /// Returns whether the draft has its order index.
    pub(crate) fn is_open(&self) -> bool {
        matches!(self.view, View::Parts(_))
    }

    /// Returns the index of the change, if there is only one.
    pub(crate) fn splice_index(&self) -> Option<usize> {
        if let View::Splice { from, .. } = self.view { Some(from) } else { None }
    }

    /// Builds the order index of the draft. If the edit has a limited view, `is_seen` selects its elements.
    pub(crate) fn open(&mut self, base: &Sequence, tx: &Tx<'_>, is_seen: impl Fn(LocalPosition) -> bool) {
        let order = match self.view {
            View::Unchanged => {
                self.branches = Branches::overlay(&base.branches);
                visible_order(base, tx, is_seen)
            }
            View::Splice { from, to, new } => {
                let mut order = Order::EMPTY;
                let parts = [base_piece(0, from), new, base_piece(to, base.order.len())];
                for piece in parts.into_iter().flatten() {
                    order.insert(order.gap(order.len()), piece, &[]);
                }
                order
            }
            View::Parts(_) => return,
        };
        self.view = View::Parts(Box::new(order));
    }

    /// Returns whether a draft that is not open can replace this range of elements.
    pub(crate) fn can_splice(&self, base: &Sequence, tx: &Tx<'_>, from: usize, to: usize) -> bool {
        match self.view {
            View::Unchanged => self.is_untouched(base, tx),
            View::Splice { from: at, new: None, .. } => (from, to) == (at, at),
            View::Splice { .. } => false,
            View::Parts(_) => true,
        }
    }

    /// Returns the number of elements with the changes so far, or `None` if that requires opening the draft.
    pub(crate) fn known_len(&self, base: &Sequence, tx: &Tx<'_>) -> Option<usize> {
        let all = base.order.len();
        match &self.view {
            View::Unchanged => self.is_untouched(base, tx).then_some(all),
            View::Splice { from, to, new } => Some(all - (to - from) + new.map_or(0, |new| new.len as usize)),
            View::Parts(order) => Some(order.len()),
        }
    }

    /// Returns how many elements there are, with the changes so far.
    pub(crate) fn len(&self) -> usize {
        self.order().len()
    }

    fn order(&self) -> &Order {
        match &self.view {
            View::Parts(order) => order,
            _ => unreachable!("a draft is opened before it is used"),
        }
    }

    /// Returns the branches of the document, and those of the edit.
    pub(crate) fn nodes<'a>(&'a self, base: &'a Sequence) -> Nodes<'a> {
        self.branches.nodes_on(&base.branches)
    }

    /// Inserts new elements before the one at `at`. The draft must be open, or [accept](Draft::can_splice) the range
    /// `at..at`.
    ///
    /// `characters` has all new characters of the edit, and ends with those of this insertion. It is empty for a list.
    pub(crate) fn insert(
        &mut self,
        base: &Sequence,
        tx: &Tx<'_>,
        (at, len): (usize, usize),
        characters: &[char],
    ) -> Inserted {
        let seq = tx.mint_run(len as u64);
        if self.try_continue_branch(base, tx.replica(), at, (seq, len)) {
            return Inserted { seq, is_back: false };
        }
        let (gap, around) = match &self.view {
            View::Parts(order) => {
                let gap = order.gap(at);
                (Some(gap), self.resolve(base, order.neighbours(gap)))
            }
            View::Unchanged => {
                self.branches = Branches::overlay(&base.branches);
                (None, base.order.neighbours(base.order.gap(at)))
            }
            View::Splice { from, to, .. } => {
                let left = base.order.neighbours(base.order.gap(*from)).left;
                (None, Neighbours { left, right: base.order.neighbours(base.order.gap(*to)).right })
            }
        };
        let new = NewElements { owner: tag_of(tx.replica()), seq: seq as i64, len: len as i64 };
        // Few insertions need these two values, so they are computed on demand.
        let in_word = || self.joins_words(base, tx, around, characters, len);
        let removed = || self.hint_between(base, around);
        let target = self.nodes(base).between(around, removed, new, Insertion::Fresh(&in_word));
        let piece = self.create_piece(base, tx, target, new);
        match (&mut self.view, gap) {
            (View::Parts(order), Some(gap)) => {
                order.insert(gap, piece, &[]);
                let nodes = self.branches.nodes_on(&base.branches);
                self.cursor = Some(Cursor::after(piece, at + len, around.right, nodes));
            }
            (View::Splice { new, .. }, _) => *new = Some(piece),
            (view, _) => *view = View::Splice { from: at, to: at, new: Some(piece) },
        }
        Inserted { seq, is_back: piece.key < 0 }
    }

    /// Returns for the left and the right neighbour whether it forms a word with the last `len` of the `characters`.
    fn joins_words(
        &self,
        base: &Sequence,
        tx: &Tx<'_>,
        around: Neighbours,
        characters: &[char],
        len: usize,
    ) -> [bool; 2] {
        let Some((last, first)) = characters.last().zip(characters.iter().nth_back(len - 1)) else {
            return [false; 2];
        };
        [(around.left, first), (around.right, last)].map(|(neighbour, new)| {
            if new.is_whitespace() {
                return false;
            }
            let old = neighbour.and_then(|pos| self.character(base, tx.replica(), pos, characters));
            old.is_some_and(|old| !old.is_whitespace())
        })
    }

    /// Inserts new elements after the last insertion, if they continue its branch. Returns `false` otherwise.
    fn try_continue_branch(
        &mut self,
        base: &Sequence,
        writer: ReplicaId,
        at: usize,
        (seq, len): (u64, usize),
    ) -> bool {
        let key = seq as i64;
        let keys = (key, key + len as i64 - 1);
        match &mut self.view {
            View::Unchanged => {
                let Some((branch, path)) = base.extendable_branch(at, writer, keys) else { return false };
                self.branches = Branches::overlay(&base.branches);
                self.runs.push(Run { seq, number: 0, len, branch, is_back: false, path });
                self.view =
                    View::Splice { from: at, to: at, new: Some(Piece { key, branch, len: len as u32 }) };
                true
            }
            View::Parts(order) => {
                let nodes = self.branches.nodes_on(&base.branches);
                let Some(cursor) = &mut self.cursor else { return false };
                let Some(branch) = cursor.extendable_branch(at, nodes, keys) else { return false };
                let is_inserted = cursor.insert(order, Piece { key, branch, len: len as u32 }, &[]);
                if is_inserted {
                    self.add_run(base, branch, false, seq, len);
                }
                is_inserted
            }
            View::Splice { .. } => false,
        }
    }

    /// Returns the character of an element. `new` are those of the new elements.
    fn character(
        &self,
        base: &Sequence,
        writer: ReplicaId,
        pos: LocalPosition,
        new: &[char],
    ) -> Option<char> {
        let is_local = self.nodes(base).get(pos.branch).writer.is_some_and(|owner| owner.id == writer);
        match self.number(pos.key.unsigned_abs()) {
            Some(number) if is_local => new.get(number).copied(),
            _ => base.order.character(base.order.find(base.nodes(), pos)),
        }
    }

    /// Records new elements at a target, creating its branch if necessary, and returns them as a piece.
    fn create_piece(
        &mut self,
        base: &Sequence,
        tx: &Tx<'_>,
        Target { link, key }: Target,
        new: NewElements,
    ) -> Piece {
        let writer = Writer { index: tx.me(), id: tx.replica() };
        let branch = match base.branches.find_for_edit(link, Some(writer)) {
            Some(branch) => branch,
            None => self.branches.intern(Some(&base.branches), link, Some(writer)),
        };
        self.add_run(base, branch, key < 0, new.seq as u64, new.len as usize);
        Piece { key, branch, len: new.len as u32 }
    }

    fn add_run(&mut self, base: &Sequence, branch: u32, is_back: bool, seq: u64, len: usize) {
        let last = self.runs.last_mut();
        let number = last.as_ref().map_or(0, |run| run.number + run.len);
        let path = match last {
            Some(run) if run.branch == branch => {
                if run.is_back == is_back && run.seq + run.len as u64 == seq {
                    run.len += len;
                    return;
                }
                run.path.clone()
            }
            _ => self.nodes(base).path(branch),
        };
        self.runs.push(Run { seq, number, len, branch, is_back, path });
    }

    /// Replaces neighbours that are base indices by their real positions.
    fn resolve(&self, base: &Sequence, Neighbours { left, right }: Neighbours) -> Neighbours {
        if let (Some(left), Some(right)) = (left, right)
            && (left.branch, right.branch, left.key + 1) == (BASE, BASE, right.key)
        {
            return base.order.neighbours(base.order.gap(right.key as usize));
        }
        let pos =
            |spot: LocalPosition| if spot.branch == BASE { base.order.at(spot.key as usize) } else { spot };
        Neighbours { left: left.map(pos), right: right.map(pos) }
    }

    /// Returns the first removal hint between two neighbours.
    fn hint_between(&self, base: &Sequence, Neighbours { left, right }: Neighbours) -> Option<LocalPosition> {
        let nodes = self.nodes(base);
        let is_between = |pos: &LocalPosition| {
            left.is_none_or(|left| nodes.compare(left, *pos).is_lt())
                && right.is_none_or(|right| nodes.compare(*pos, right).is_lt())
        };
        let removed = self.removal_hints.iter().chain(&base.removal_hints).copied().filter(is_between);
        removed.min_by(|one, two| nodes.compare(*one, *two))
    }

    /// Removes a range of elements. Calls `each` for each run of their dots, with the first dot and the last sequence
    /// number. The draft must be open, or [accept](Draft::can_splice) the range.
    pub(crate) fn remove(
        &mut self,
        base: &Sequence,
        from: usize,
        to: usize,
        mut each: impl FnMut(LocalDot, u64),
    ) {
        let mut first = None;
        let mut each_piece = |nodes: Nodes<'_>, piece: Piece| {
            first.get_or_insert(piece.at(0));
            let one = dot_at(nodes, piece.at(0));
            let other = dot_at(nodes, piece.at(piece.len - 1));
            each(one.min(other), one.max(other).seq());
        };
        if let View::Parts(order) = &mut self.view {
            let mut remaining = (to - from) as u32;
            let mut cursor = self.cursor.take();
            // Fast path: a backspace at the cursor needs no search.
            if let Some(at) = &mut cursor
                && let Some(LocalPosition { branch, key }) = at.before(to)
                && remaining == 1
                && let Some(is_valid) = at.remove(order)
            {
                each_piece(self.branches.nodes_on(&base.branches), Piece { key, branch, len: 1 });
                remaining = 0;
                if is_valid {
                    self.cursor = cursor;
                }
            }
            while remaining > 0 {
                let piece = order.remove(order.gap(from), remaining);
                remaining -= piece.len;
                if piece.branch == BASE {
                    let from = piece.key as usize;
                    let to = piece.end() as usize;
                    for piece in base.order.pieces_in(from, to) {
                        each_piece(base.nodes(), piece);
                    }
                } else {
                    each_piece(self.branches.nodes_on(&base.branches), piece);
                }
            }
        } else if from < to {
            if let Some(LocalPosition { branch, key }) = base.before(to)
                && to - from == 1
            {
                each_piece(base.nodes(), Piece { key, branch, len: 1 });
            } else {
                for piece in base.order.pieces_in(from, to) {
                    each_piece(base.nodes(), piece);
                }
            }
            self.branches = Branches::overlay(&base.branches);
            self.view = View::Splice { from, to, new: None };
        }
        if let Some(first) = first {
            if self.removal_hints.len() == MAX_REMOVAL_HINTS {
                self.removal_hints.remove(0);
            }
            self.removal_hints.push(first);
        }
    }

    /// Returns the parts that a range of elements consists of.
    pub(crate) fn parts(&self, from: usize, to: usize) -> impl Iterator<Item = Part> + '_ {
        self.order().pieces_in(from, to).flat_map(|piece| self.parts_of(piece))
    }

    /// Returns the parts of a piece. New elements that are neighbours may have been made at different times.
    fn parts_of(&self, piece: Piece) -> impl Iterator<Item = Part> + '_ {
        let mut rest = Some(piece).filter(|piece| piece.len > 0);
        core::iter::from_fn(move || {
            let piece = rest.take()?;
            if piece.branch == BASE {
                return Some(Part::Base { from: piece.key as usize, to: piece.end() as usize });
            }
            let seq = piece.key.unsigned_abs();
            let run = &self.runs[self.runs.partition_point(|run| run.seq <= seq) - 1];
            let in_run = (seq - run.seq) as usize;
            let available = if run.is_back { in_run + 1 } else { run.len - in_run };
            let len = available.min(piece.len as usize);
            rest = Some(piece.skip(len as u32)).filter(|rest| rest.len > 0);
            Some(Part::New { number: run.number + in_run, len, is_back: run.is_back })
        })
    }

    /// Returns the position of the element at an index.
    pub(crate) fn at(&self, base: &Sequence, index: usize) -> LocalPosition {
        let pos = self.order().at(index);
        if pos.branch == BASE { base.order.at(pos.key as usize) } else { pos }
    }

    /// Works like [`Sequence::find_anchor`], with the changes so far.
    pub(crate) fn find_anchor(&mut self, base: &Sequence, element: &Element) -> (usize, bool) {
        let pos = element.locate(&mut self.branches, &base.branches);
        self.search(base, base.follow_copies(self.nodes(base), pos))
    }

    /// Returns the creation number of the new element with this sequence number.
    pub(crate) fn number(&self, seq: u64) -> Option<usize> {
        let run = self.runs.get(self.runs.partition_point(|run| run.seq <= seq).checked_sub(1)?)?;
        let at = (seq - run.seq) as usize;
        (at < run.len).then_some(run.number + at)
    }

    /// Returns the position of a new element.
    pub(crate) fn position(&self, number: usize) -> LocalPosition {
        let run = &self.runs[self.runs.partition_point(|run| run.number <= number) - 1];
        let key = (run.seq + (number - run.number) as u64) as i64;
        LocalPosition { branch: run.branch, key: if run.is_back { -key } else { key } }
    }

    /// Returns how many elements are before a position, and whether there is one at it.
    pub(crate) fn search(&self, base: &Sequence, pos: LocalPosition) -> (usize, bool) {
        let nodes = self.nodes(base);
        let mut low = 0;
        let mut high = self.len();
        while low < high {
            let middle = low.midpoint(high);
            if nodes.compare(self.at(base, middle), pos).is_lt() {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        (low, low < self.len() && self.at(base, low) == pos)
    }

    /// Calls `out` for each run of new elements that were not removed again, ascending by dot. It passes the first
    /// sequence number, the path, whether the keys are negative, and the creation numbers.
    pub(crate) fn drain(&mut self, mut out: impl FnMut(u64, Path, bool, Range<usize>)) {
        let View::Parts(order) = mem::replace(&mut self.view, View::Unchanged) else {
            return self
                .runs
                .drain(|run| out(run.seq, run.path, run.is_back, run.number..run.number + run.len));
        };
        let mut live = Intervals::default();
        for piece in order.pieces().filter(|piece| piece.branch != BASE) {
            let (first, last) = piece.seqs();
            live.insert_range(first, last);
        }
        self.runs.drain(|Run { seq, number, len, is_back, path, .. }| {
            let end = seq + len as u64 - 1;
            for (first, last) in live.overlapping(seq, end) {
                let first = first.max(seq);
                let last = last.min(end);
                let from = number + (first - seq) as usize;
                out(first, path.clone(), is_back, from..from + (last - first) as usize + 1);
            }
        });
    }

    /// Calls `out` for each new element, ascending by dot. It passes the sequence number, the path, whether the key is
    /// negative, and the creation number.
    pub(crate) fn drain_all(&mut self, mut out: impl FnMut(u64, Path, bool, usize)) {
        self.runs.drain(|Run { seq, number, len, is_back, path, .. }| {
            for at in 0..len - 1 {
                out(seq + at as u64, path.clone(), is_back, number + at);
            }
            // Move the path into the last call, so that a single element needs no clone.
            out(seq + len as u64 - 1, path, is_back, number + len - 1);
        });
    }
}

/// Returns this range of elements of the document as a piece. Returns `None` if the range is empty.
fn base_piece(from: usize, to: usize) -> Option<Piece> {
    if from >= to {
        return None;
    }
    Some(Piece { key: from as i64, branch: BASE, len: (to - from) as u32 })
}

/// Returns the elements of the document that are visible to an edit.
fn visible_order(base: &Sequence, tx: &Tx<'_>, is_seen: impl Fn(LocalPosition) -> bool) -> Order {
    let mut order = Order::EMPTY;
    let mut add = |from: usize, to: usize| {
        if let Some(piece) = base_piece(from, to) {
            order.insert(order.gap(order.len()), piece, &[]);
        }
    };
    let len = base.order.len();
    if len == 0 || tx.sees_all() {
        add(0, len);
        return order;
    }
    let mut from = 0;
    let mut at = 0;
    for piece in base.order.pieces() {
        for offset in 0..piece.len {
            if !is_seen(piece.at(offset)) {
                add(from, at);
                from = at + 1;
            }
            at += 1;
        }
    }
    add(from, at);
    order
}
