//! The records that one pass of a search has found, within a limit on their memory.
//!
//! The dots of a record can be anywhere in the document, so only a complete pass knows them all. If the records exceed the
//! limit, the pass keeps those with the lowest names, and the next pass begins with the first one that it has dropped.

use alloc::collections::BTreeSet;

use crate::dot::Dot;
use crate::view::{Ids, LocalDot};

/// Takes the place of a dot, in a record that must stay. No entry has the sequence number 0, so it sorts first.
const KEPT: LocalDot = LocalDot::new(0, 0);

/// The dots of some records. The *name* of a record is one of its dots.
#[derive(Debug, Default)]
pub(super) struct FoundRecords {
    /// The document's own table would not do, because a repack changes it.
    ids: Ids,
    /// Pairs of a name and a dot.
    pairs: BTreeSet<(LocalDot, LocalDot)>,
    /// Earlier passes have handled the names below this one.
    first_name: Option<LocalDot>,
    /// This pass has dropped the names from this one on.
    first_dropped: Option<LocalDot>,
}

impl FoundRecords {
    /// Adds a dot of a record, or `None` if the record must stay. Only a single record can exceed `limit` dots.
    pub(super) fn add(&mut self, name: Dot, dot: Option<Dot>, limit: usize) {
        let name = self.intern(name);
        if Some(name) < self.first_name || self.first_dropped.is_some_and(|dropped| name >= dropped) {
            return;
        }
        let dot = dot.map_or(KEPT, |dot| self.intern(dot));
        self.pairs.insert((name, dot));
        if self.pairs.len() > limit
            && let Some((&(first, _), &(last, _))) = self.pairs.first().zip(self.pairs.last())
            && first != last
        {
            self.first_dropped = Some(last);
            while self.pairs.last().is_some_and(|(name, _)| *name == last) {
                self.pairs.pop_last();
            }
        }
    }

    /// Discards records until one may be freed and satisfies `is_garbage`. Returns its name.
    pub(super) fn first_garbage(&mut self, is_garbage: impl Fn(Dot) -> bool) -> Option<Dot> {
        loop {
            let &(local, dot) = self.pairs.first()?;
            let name = self.ids.dot(local);
            if dot != KEPT && is_garbage(name) {
                return Some(name);
            }
            while self.pairs.first().is_some_and(|(name, _)| *name == local) {
                self.pairs.pop_first();
            }
        }
    }

    /// Returns whether the first record has more than `most` dots.
    pub(super) fn is_first_larger_than(&self, most: usize) -> bool {
        let mut names = self.pairs.iter().map(|(name, _)| name);
        names.next().is_some_and(|first| names.take_while(|name| *name == first).take(most).count() == most)
    }

    /// Removes and returns a dot of the first record, if that has this name.
    pub(super) fn pop_dot(&mut self, name: Dot) -> Option<Dot> {
        if self.ids.dot(self.pairs.first()?.0) != name {
            return None;
        }
        self.pairs.pop_first().map(|(_, dot)| self.ids.dot(dot))
    }

    /// Prepares a pass for the dropped records. Returns `false` if there are none.
    pub(super) fn begin_next_pass(&mut self) -> bool {
        debug_assert!(self.pairs.is_empty(), "a pass begins when the records of the last one are gone");
        let Some(dropped) = self.first_dropped.take() else { return false };
        self.first_name = Some(dropped);
        true
    }

    fn intern(&mut self, dot: Dot) -> LocalDot {
        LocalDot::new(self.ids.intern(dot.replica), dot.seq)
    }
}
