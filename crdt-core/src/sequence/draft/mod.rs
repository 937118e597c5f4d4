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

use super::between::{Insertion, New, Target};
use super::branches::{Branches, Nodes, Piece, Spot, Writer};
use super::cursor::Cursor;
use super::order::{Around, Order};
use super::path::{Path, tag_of};
use super::{Element, REMOVED, Sequence, dot_at};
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
    seen: Seen,
    branches: Branches,
    /// The new elements, ascending by dot.
    runs: Few<Run>,
    /// The first position of each recent removal.
    removed: Few<Spot>,
    /// The end of the last insertion, if the next one can continue there.
    cursor: Option<Cursor>,
}

/// The elements that the edit sees. Most edits replace one range, and need no order index.
enum Seen {
    /// The document, without a change.
    All,
    /// The document without the elements from `from` to `to`, and with new ones in their place.
    One { from: usize, to: usize, new: Option<Piece> },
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
            seen: Seen::All,
            branches: Branches::EMPTY,
            runs: Few::default(),
            removed: Few::default(),
            cursor: None,
        }
    }
}

impl Draft {
    /// Returns whether the edit has changed nothing and sees the whole document.
    pub(crate) fn is_untouched(&self, base: &Sequence, tx: &Tx<'_>) -> bool {
        matches!(self.seen, Seen::All) && (tx.sees_all() || base.order.len() == 0)
    }

    /// Returns whether the draft has its order index.
    pub(crate) fn is_open(&self) -> bool {
        matches!(self.seen, Seen::Parts(_))
    }

    /// Returns the index of the change, if there is only one.
    pub(crate) fn only_place(&self) -> Option<usize> {
        if let Seen::One { from, .. } = self.seen { Some(from) } else { None }
    }

    /// Builds the order index of the draft. If the edit has a limited view, `is_seen` selects its elements.
    pub(crate) fn open(&mut self, base: &Sequence, tx: &Tx<'_>, is_seen: impl Fn(Spot) -> bool) {
        let order = match self.seen {
            Seen::All => {
                self.branches = Branches::on(&base.branches);
                seen(base, tx, is_seen)
            }
            Seen::One { from, to, new } => {
                let mut order = Order::EMPTY;
                let parts = [part(0, from), new, part(to, base.order.len())];
                for piece in parts.into_iter().flatten() {
                    order.insert(order.gap(order.len()), piece, &[]);
                }
                order
            }
            Seen::Parts(_) => return,
        };
        self.seen = Seen::Parts(Box::new(order));
    }

    /// Returns whether a draft that is not open can replace this range of elements.
    pub(crate) fn takes(&self, base: &Sequence, tx: &Tx<'_>, from: usize, to: usize) -> bool {
        match self.seen {
            Seen::All => self.is_untouched(base, tx),
            Seen::One { from: at, new: None, .. } => (from, to) == (at, at),
            Seen::One { .. } => false,
            Seen::Parts(_) => true,
        }
    }

    /// Returns the number of elements with the changes so far, or `None` if that requires opening the draft.
    pub(crate) fn known_len(&self, base: &Sequence, tx: &Tx<'_>) -> Option<usize> {
        let all = base.order.len();
        match &self.seen {
            Seen::All => self.is_untouched(base, tx).then_some(all),
            Seen::One { from, to, new } => Some(all - (to - from) + new.map_or(0, |new| new.len as usize)),
            Seen::Parts(order) => Some(order.len()),
        }
    }

    /// Returns how many elements there are, with the changes so far.
    pub(crate) fn len(&self) -> usize {
        self.order().len()
    }

    fn order(&self) -> &Order {
        match &self.seen {
            Seen::Parts(order) => order,
            _ => unreachable!("a draft is opened before it is used"),
        }
    }

    /// Returns the branches of the document, and those of the edit.
    pub(crate) fn nodes<'a>(&'a self, base: &'a Sequence) -> Nodes<'a> {
        self.branches.nodes_on(&base.branches)
    }

    /// Inserts new elements before the one at `at`. Returns the first sequence number, and whether the numbers descend.
    /// The draft must be open, or [accept](Draft::can_splice) the range `at..at`.
    ///
    /// `characters` has all new characters of the edit, and ends with those of this insertion. It is empty for a list.
    pub(crate) fn insert(
        &mut self,
        base: &Sequence,
        tx: &Tx<'_>,
        (at, len): (usize, usize),
        characters: &[char],
    ) -> (u64, bool) {
        let seq = tx.mint_run(len as u64);
        if self.try_continue_branch(base, tx.replica(), at, (seq, len)) {
            return (seq, false);
        }
        let (gap, around) = match &self.seen {
            Seen::Parts(order) => {
                let gap = order.gap(at);
                (Some(gap), self.resolve(base, order.around(gap)))
            }
            Seen::All => {
                self.branches = Branches::on(&base.branches);
                (None, base.order.around(base.order.gap(at)))
            }
            Seen::One { from, to, .. } => {
                let left = base.order.around(base.order.gap(*from)).left;
                (None, Around { left, right: base.order.around(base.order.gap(*to)).right })
            }
        };
        let new = New { owner: tag_of(tx.replica()), seq: seq as i64, len: len as i64 };
        // Few insertions need these two values, so they are computed on demand.
        let in_word = || self.joins_words(base, tx, around, characters, len);
        let removed = || self.removed_in(base, around);
        let target = self.nodes(base).between(around, removed, new, Insertion::Fresh(&in_word));
        let piece = self.piece_at(base, tx, target, new);
        match (&mut self.seen, gap) {
            (Seen::Parts(order), Some(gap)) => {
                order.insert(gap, piece, &[]);
                let nodes = self.branches.nodes_on(&base.branches);
                self.cursor = Some(Cursor::behind(piece, at + len, around.right, nodes));
            }
            (Seen::One { new, .. }, _) => *new = Some(piece),
            (seen, _) => *seen = Seen::One { from: at, to: at, new: Some(piece) },
        }
        (seq, piece.key < 0)
    }

    /// Returns for the left and the right neighbour whether it forms a word with the last `len` of the `characters`.
    fn joins_words(
        &self,
        base: &Sequence,
        tx: &Tx<'_>,
        around: Around,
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
            let old = neighbour.and_then(|spot| self.character(base, tx.replica(), spot, characters));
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
        match &mut self.seen {
            Seen::All => {
                let Some((branch, path)) = base.goes_on(at, writer, keys) else { return false };
                self.branches = Branches::on(&base.branches);
                self.runs.push(Run { seq, number: 0, len, branch, is_back: false, path });
                self.seen = Seen::One { from: at, to: at, new: Some(Piece { key, branch, len: len as u32 }) };
                true
            }
            Seen::Parts(order) => {
                let nodes = self.branches.nodes_on(&base.branches);
                let Some(cursor) = &mut self.cursor else { return false };
                let Some(branch) = cursor.goes_on(at, nodes, keys) else { return false };
                let is_in = cursor.insert(order, Piece { key, branch, len: len as u32 }, &[]);
                if is_in {
                    self.add_run(base, branch, false, seq, len);
                }
                is_in
            }
            Seen::One { .. } => false,
        }
    }

    /// Returns the character of an element. `new` are those of the new elements.
    fn character(&self, base: &Sequence, writer: ReplicaId, spot: Spot, new: &[char]) -> Option<char> {
        let is_own = self.nodes(base).get(spot.branch).writer.is_some_and(|owner| owner.id == writer);
        match self.number(spot.key.unsigned_abs()) {
            Some(number) if is_own => new.get(number).copied(),
            _ => base.order.character(base.order.find(base.nodes(), spot)),
        }
    }

    /// Records new elements at a target, creating its branch if necessary, and returns them as a piece.
    fn piece_at(&mut self, base: &Sequence, tx: &Tx<'_>, Target { link, key }: Target, new: New) -> Piece {
        let writer = Writer { place: tx.me(), id: tx.replica() };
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
    fn resolve(&self, base: &Sequence, Around { left, right }: Around) -> Around {
        if let (Some(left), Some(right)) = (left, right)
            && (left.branch, right.branch, left.key + 1) == (BASE, BASE, right.key)
        {
            return base.order.around(base.order.gap(right.key as usize));
        }
        let spot = |spot: Spot| if spot.branch == BASE { base.order.at(spot.key as usize) } else { spot };
        Around { left: left.map(spot), right: right.map(spot) }
    }

    /// Returns the first removal hint between two neighbours.
    fn removed_in(&self, base: &Sequence, Around { left, right }: Around) -> Option<Spot> {
        let nodes = self.nodes(base);
        let is_between = |spot: &Spot| {
            left.is_none_or(|left| nodes.compare(left, *spot).is_lt())
                && right.is_none_or(|right| nodes.compare(*spot, right).is_lt())
        };
        let removed = self.removed.iter().chain(&base.removed).copied().filter(is_between);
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
        if let Seen::Parts(order) = &mut self.seen {
            let mut left = (to - from) as u32;
            let mut cursor = self.cursor.take();
            // Fast path: a backspace at the cursor needs no search.
            if let Some(at) = &mut cursor
                && let Some(Spot { branch, key }) = at.before(to)
                && left == 1
                && let Some(stays) = at.remove(order)
            {
                each_piece(self.branches.nodes_on(&base.branches), Piece { key, branch, len: 1 });
                left = 0;
                if stays {
                    self.cursor = cursor;
                }
            }
            while left > 0 {
                let piece = order.remove(order.gap(from), left);
                left -= piece.len;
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
            if let Some(Spot { branch, key }) = base.before(to)
                && to - from == 1
            {
                each_piece(base.nodes(), Piece { key, branch, len: 1 });
            } else {
                for piece in base.order.pieces_in(from, to) {
                    each_piece(base.nodes(), piece);
                }
            }
            self.branches = Branches::on(&base.branches);
            self.seen = Seen::One { from, to, new: None };
        }
        if let Some(first) = first {
            if self.removed.len() == REMOVED {
                self.removed.remove(0);
            }
            self.removed.push(first);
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
            let room = if run.is_back { in_run + 1 } else { run.len - in_run };
            let len = room.min(piece.len as usize);
            rest = Some(piece.from(len as u32)).filter(|rest| rest.len > 0);
            Some(Part::New { number: run.number + in_run, len, is_back: run.is_back })
        })
    }

    /// Returns the position of the element at an index.
    pub(crate) fn at(&self, base: &Sequence, index: usize) -> Spot {
        let spot = self.order().at(index);
        if spot.branch == BASE { base.order.at(spot.key as usize) } else { spot }
    }

    /// Works like [`Sequence::find_anchor`], with the changes so far.
    pub(crate) fn find_anchor(&mut self, base: &Sequence, element: &Element) -> (usize, bool) {
        let spot = element.locate(&mut self.branches, &base.branches);
        self.find_spot(base, base.follow_copies(self.nodes(base), spot))
    }

    /// Returns the creation number of the new element with this sequence number.
    pub(crate) fn number(&self, seq: u64) -> Option<usize> {
        let run = self.runs.get(self.runs.partition_point(|run| run.seq <= seq).checked_sub(1)?)?;
        let at = (seq - run.seq) as usize;
        (at < run.len).then_some(run.number + at)
    }

    /// Returns the position of a new element.
    pub(crate) fn spot(&self, number: usize) -> Spot {
        let run = &self.runs[self.runs.partition_point(|run| run.number <= number) - 1];
        let key = (run.seq + (number - run.number) as u64) as i64;
        Spot { branch: run.branch, key: if run.is_back { -key } else { key } }
    }

    /// Returns how many elements are before a position, and whether there is one at it.
    pub(crate) fn find_spot(&self, base: &Sequence, spot: Spot) -> (usize, bool) {
        let nodes = self.nodes(base);
        let mut low = 0;
        let mut high = self.len();
        while low < high {
            let middle = low.midpoint(high);
            if nodes.compare(self.at(base, middle), spot).is_lt() {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        (low, low < self.len() && self.at(base, low) == spot)
    }

    /// Calls `out` for each run of new elements that were not removed again, ascending by dot. It passes the first
    /// sequence number, the path, whether the keys are negative, and the creation numbers.
    pub(crate) fn drain(&mut self, mut out: impl FnMut(u64, Path, bool, Range<usize>)) {
        let Seen::Parts(order) = mem::replace(&mut self.seen, Seen::All) else {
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
fn part(from: usize, to: usize) -> Option<Piece> {
    if from >= to {
        return None;
    }
    Some(Piece { key: from as i64, branch: BASE, len: (to - from) as u32 })
}

/// Returns the elements of the document that are visible to an edit.
fn seen(base: &Sequence, tx: &Tx<'_>, is_seen: impl Fn(Spot) -> bool) -> Order {
    let mut order = Order::EMPTY;
    let mut add = |from: usize, to: usize| {
        if let Some(piece) = part(from, to) {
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
