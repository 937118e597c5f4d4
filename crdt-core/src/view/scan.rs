//! A traversal of nested containers in pages.

use alloc::vec::Vec;

use super::Keyed;

/// The position of a traversal that pauses after each page.
///
/// The document may change between pages. The scan can then miss a value that has moved to another slot, or visit it twice.
#[derive(Debug, Default)]
pub struct Scan {
    /// The child at which each container has paused, with the outermost one last.
    path: Vec<u32>,
    /// The number of children that the current page may still visit.
    budget: usize,
    state: State,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Paused,
    Running,
    Complete,
}

impl Scan {
    /// Lets `visit_root` continue the scan for about `page` children, unless it is complete.
    pub(crate) fn continue_with(&mut self, page: usize, visit_root: impl FnOnce(&mut Self)) {
        if self.is_complete() {
            return;
        }
        self.budget = page;
        self.state = State::Running;
        visit_root(self);
        if !self.is_paused() {
            self.state = State::Complete;
        }
    }

    /// Visits the remaining ones of a struct's `count` fields, by index. They are free, because a page counts keys and items.
    #[inline]
    pub fn fields(&mut self, count: u32, mut visit: impl FnMut(u32, &mut Self)) {
        self.children(
            0,
            |index| (index < count).then_some((index, ())),
            |index, (), scan| visit(index, scan),
        );
    }

    /// Visits the first slot and payload of each remaining key.
    #[inline]
    pub(crate) fn keys<K, P>(&mut self, keys: &Keyed<K, P>, visit: impl FnMut(u32, &P, &mut Self)) {
        self.children(1, |from| keys.next_head(from).map(|(slot, _, payload)| (slot, payload)), visit);
    }

    /// Returns whether the page has ended inside the value that was just visited.
    pub(crate) fn is_paused(&self) -> bool {
        self.state == State::Paused
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.state == State::Complete
    }

    /// `next` returns the first child whose number is at least its argument. Each child takes `cost` from the budget.
    #[inline]
    fn children<C>(
        &mut self,
        cost: usize,
        next: impl Fn(u32) -> Option<(u32, C)>,
        mut visit: impl FnMut(u32, C, &mut Self),
    ) {
        let resumed = self.path.pop();
        let mut from = resumed.unwrap_or(0);
        while let Some((number, child)) = next(from) {
            // The way back to the position is free, so that each page makes progress.
            if Some(number) == resumed {
                visit(number, child, self);
            } else if self.budget >= cost {
                // The rest of the path belongs to the resumed child, which may be gone.
                self.path.clear();
                self.budget -= cost;
                visit(number, child, self);
            } else {
                self.path.clear();
                self.state = State::Paused;
            }
            if self.is_paused() {
                return self.path.push(number);
            }
            from = number + 1;
        }
        self.path.clear();
    }
}
