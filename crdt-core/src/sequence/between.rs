//! Allocates the position of a new element.
//!
//! **Invariant:** the new positions sort strictly between the two neighbours. All other rules are heuristics with
//! two aims: concurrent words at one index must not interleave, and paths must stay short. Only the writer runs
//! them, so they can change without a new format. But the first edit of an empty sequence must keep its positions,
//! because the id of initial content is a hash of its bytes (I32).
//!
//! For example, replica A has typed "cat" with the keys 1 to 3. The next dot of A is 4, and that of B is 1:
//!
//! | next insertion | branch | key |
//! |---|---|---|
//! | A appends | the same | 4 |
//! | A prepends | the same | -4 |
//! | A inserts after "c" | a child after key 1, with rank 0 | 4 |
//! | B appends | a child at `END`, with rank -3 | 1 |
//!
//! B attaches at `END` and not after key 3, so it does not split the word if A concurrently extends it to "cats".
//!
//! From the depth `DEEP` on, a writer prefers an ancestor or a sibling to a further level. Inside a word, that limit
//! is higher, because the shorter path could let concurrent text into the word.

use super::branches::{DEEP, END, Link, LocalPosition, Nodes, ROOT, START};
use super::order::Neighbours;

/// `at_border` creates siblings only at depths that are multiples of this.
const BORDER_PERIOD: u32 = 32;
/// The distance between the ranks of the two sides of a border.
const BORDER_RANK_GAP: i32 = 1 << 30;

/// A new element, or several with consecutive sequence numbers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NewElements {
    /// The [tag](super::path::tag_of) of its writer.
    pub(crate) owner: u32,
    /// The sequence number of the first dot. It is larger than all earlier ones of the writer.
    pub(crate) seq: i64,
    pub(crate) len: i64,
}

/// The branch and the smallest key for new elements.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Target {
    pub(crate) link: Link,
    pub(crate) key: i64,
}

/// The kind of an insertion.
#[derive(Clone, Copy)]
pub(crate) enum Insertion<'a> {
    /// New elements. The function returns for the left and the right side whether they continue a word there.
    Fresh(&'a dyn Fn() -> [bool; 2]),
    /// Elements that an undo restores. They must sort directly after the left neighbour (I41).
    Restored,
}

/// The rules for one insertion.
#[derive(Clone, Copy)]
struct Rules {
    owner: u32,
    is_fresh: bool,
    /// For each side, the depth from which the writer avoids adding a level.
    depth_limit: [u32; 2],
}

impl Nodes<'_> {
    /// Finds a position between two neighbours. Nothing else limits it.
    ///
    /// `removed` returns a removed position between them, if any. The new elements come before it. So a
    /// corrected word comes before text that another replica adds after the old word.
    pub(crate) fn between(
        &self,
        around: Neighbours,
        removed: impl FnOnce() -> Option<LocalPosition>,
        new: NewElements,
        insertion: Insertion<'_>,
    ) -> Target {
        let first = new.seq;
        let last = new.seq + new.len - 1;
        let Neighbours { left, right } = around;
        let is_fresh = matches!(insertion, Insertion::Fresh(_));
        let mut rules = Rules { owner: new.owner, is_fresh, depth_limit: [DEEP; 2] };
        let is_deep = |spot: Option<LocalPosition>| spot.is_some_and(|pos| self.depth(pos.branch) >= DEEP);
        if let Insertion::Fresh(in_word) = insertion
            && (is_deep(left) || is_deep(right))
        {
            let in_word = in_word();
            if in_word != [false; 2] {
                // A branch nearer to the root would let concurrent text into the word.
                let common = left.zip(right).map_or(ROOT, |(left, right)| self.common_ancestor(left, right));
                rules.depth_limit =
                    in_word.map(|in_word| if in_word { self.depth(common) + 2 * DEEP } else { DEEP });
            } else if let Some(link) = left.zip(right).and_then(|sides| self.at_border(sides, new.owner)) {
                return Target { link, key: first };
            }
        }
        // 1. Continue a branch of this writer. Forward typing then adds no level, and stays contiguous.
        if let Some(link) = left
            .and_then(|left| self.reusable_branch(left, around, (first, last), rules, rules.depth_limit[0]))
        {
            return Target { link, key: first };
        }
        // 2. Continue one backwards. Negated sequence numbers descend, so repeated prepending adds no level either.
        let depth_limit = if is_fresh { rules.depth_limit[1] } else { u32::MAX };
        if let Some(link) =
            right.and_then(|right| self.reusable_branch(right, around, (-last, -first), rules, depth_limit))
        {
            return Target { link, key: -last };
        }
        // 3. Begin a branch. It has the writer's tag, so concurrent writers get separate subtrees.
        Target { link: self.new_link(left, removed().or(right), rules), key: first }
    }

    /// Returns a branch of the writer on which these keys sort between the neighbours. It tries the branch of `from`.
    /// If that is deep, it prefers the ancestor that is nearest to the root.
    fn reusable_branch(
        &self,
        from: LocalPosition,
        around: Neighbours,
        (low, high): (i64, i64),
        rules: Rules,
        depth_limit: u32,
    ) -> Option<Link> {
        let is_after = |branch| {
            around.left.is_none_or(|left| self.compare(left, LocalPosition { branch, key: low }).is_lt())
        };
        let is_before = |branch| {
            around.right.is_none_or(|right| self.compare(LocalPosition { branch, key: high }, right).is_lt())
        };
        let mut branch = self.main(from.branch);
        let mut found = None;
        while branch != ROOT && (found.is_none() || self.depth(branch) >= depth_limit) {
            // The keys move away from `from` with each level, so the other neighbour ends the search.
            let is_within_reach = if low > 0 { is_before(branch) } else { is_after(branch) };
            if !is_within_reach {
                break;
            }
            let link = self.link(branch);
            if link.owner == rules.owner && (if low > 0 { is_after(branch) } else { is_before(branch) }) {
                found = Some(link);
            }
            if self.depth(branch) < depth_limit {
                break;
            }
            branch = link.parent;
        }
        found
    }

    /// Returns a sibling branch at a *border*: a gap into which the left and the right side grow alternately, as when
    /// a program always inserts in the middle. Each insertion there would otherwise add a level. Two siblings with
    /// distant ranks leave room for many more between them.
    fn at_border(&self, (left, right): (LocalPosition, LocalPosition), owner: u32) -> Option<Link> {
        let left = self.on_main(left);
        let right = self.on_main(right);
        let common = self.common_ancestor(left, right);
        if let Some((a, b)) =
            self.child_toward(left.branch, common).zip(self.child_toward(right.branch, common))
        {
            let is_period = self.depth(a).is_multiple_of(BORDER_PERIOD);
            let a = self.link(a);
            let b = self.link(b);
            let distance = i64::from(b.rank) - i64::from(a.rank);
            // Each new sibling reduces the distance by one, so its parity alternates between the two sides.
            if is_period && a.after == b.after && distance > i64::from(BORDER_RANK_GAP / 2) {
                return Some(Link {
                    rank: if distance % 2 == 0 { a.rank + 1 } else { b.rank - 1 },
                    owner,
                    ..a
                });
            }
        }
        // No such pair exists yet. Try to start one with a distant sibling of either neighbour.
        [(left, BORDER_RANK_GAP), (right, -BORDER_RANK_GAP - 1)].into_iter().find_map(
            |(seed, rank_offset)| {
                let old = self.link(seed.branch);
                let may_begin = self.depth(seed.branch).is_multiple_of(BORDER_PERIOD)
                    && old.rank.unsigned_abs() < BORDER_RANK_GAP as u32 / 2;
                if !may_begin {
                    return None;
                }
                let link = Link { rank: old.rank + rank_offset, owner, ..old };
                (self.sorts_after(link, left) && self.sorts_before(link, right)).then_some(link)
            },
        )
    }

    /// Returns the attachment point of a new branch between two positions. `None` is an end of the sequence.
    fn new_link(&self, left: Option<LocalPosition>, right: Option<LocalPosition>, rules: Rules) -> Link {
        let Rules { owner, is_fresh, depth_limit } = rules;
        let attach = |parent, after, rank| Link { parent, after, rank, owner };
        // A writer that saw more of a branch gets a rank nearer to it. A restarted writer has a new replica id and needs
        // a new branch, and this rank keeps the rest of its word next to the beginning.
        let limit = i64::from(BORDER_RANK_GAP / 4);
        let rank_near =
            |pos: LocalPosition| if is_fresh { (-pos.key).clamp(-limit, limit) as i32 } else { 0 };
        let left = left.map_or(LocalPosition { branch: ROOT, key: 0 }, |left| self.on_main(left));
        let at_end = attach(left.branch, END, rank_near(left));
        let Some(right) = right.map(|right| self.on_main(right)) else {
            return if left.branch == ROOT {
                attach(ROOT, 0, 0)
            } else {
                self.flattened(at_end, None, depth_limit[0])
            };
        };
        if right.branch == left.branch {
            // Stay with the neighbour that this writer added last.
            let is_newer =
                is_fresh && self.link(left.branch).owner == owner && right.key.abs() > left.key.abs();
            return attach(left.branch, if is_newer { right.key - 1 } else { left.key }, 0);
        }
        // If `right` is outside the subtree of the left branch, the end of that subtree is between the neighbours.
        // Otherwise the new branch must precede `child`, which leads to `right`, or be inside it.
        let Some(child) = self.child_toward(right.branch, left.branch).map(|step| self.link(step)) else {
            return self.flattened(at_end, Some(right), depth_limit[0]);
        };
        if is_fresh && left.branch != ROOT && child.after == END && at_end.rank < child.rank {
            at_end
        } else if self.depth(right.branch) >= depth_limit[1] && child.rank > i32::MIN {
            Link { rank: child.rank - 1, owner, ..child }
        } else {
            attach(right.branch, START, rank_near(right))
        }
    }

    /// Replaces a branch at the end of a deep parent by a sibling of an ancestor, if that is before `right` too.
    fn flattened(&self, at_end: Link, right: Option<LocalPosition>, depth_limit: u32) -> Link {
        if self.depth(at_end.parent) < depth_limit {
            return at_end;
        }
        let common = right.map_or(ROOT, |right| {
            self.common_ancestor(LocalPosition { branch: at_end.parent, key: 0 }, right)
        });
        let Some(old) = self.child_toward(at_end.parent, common).map(|step| self.link(step)) else {
            return at_end;
        };
        let sibling = old.rank.checked_add(1).map(|rank| Link { rank, owner: at_end.owner, ..old });
        sibling.filter(|beside| right.is_none_or(|right| self.sorts_before(*beside, right))).unwrap_or(at_end)
    }

    /// Returns whether a new branch comes after a left neighbour. One of the two neighbours is under its parent.
    fn sorts_after(&self, link: Link, left: LocalPosition) -> bool {
        match self.child_toward(left.branch, link.parent) {
            Some(step) => Self::compare_links(self.link(step), link).is_lt(),
            None => left.branch != link.parent || left.key <= link.after,
        }
    }

    /// Returns whether a new branch comes before a right neighbour. One of the two neighbours is under its parent.
    fn sorts_before(&self, link: Link, right: LocalPosition) -> bool {
        match self.child_toward(right.branch, link.parent) {
            Some(step) => Self::compare_links(link, self.link(step)).is_lt(),
            None => right.branch != link.parent || link.after < right.key,
        }
    }

    /// Returns the deepest branch on the paths to both positions.
    fn common_ancestor(&self, one: LocalPosition, two: LocalPosition) -> u32 {
        let a = self.main(one.branch);
        let b = self.main(two.branch);
        if a == b || self.child_toward(b, a).is_some() {
            a
        } else if self.child_toward(a, b).is_some() {
            b
        } else {
            self.link(self.fork(a, b).0).parent
        }
    }

    fn on_main(&self, pos: LocalPosition) -> LocalPosition {
        LocalPosition { branch: self.main(pos.branch), ..pos }
    }
}
