//! The watches of one index. A change outdates only the watches whose records it touches.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::rows::Records;
use super::window::Window;

/// One step refreshes watches until they have read this many records, because it holds the document's lock.
const RECORDS_PER_STEP: usize = 512;

/// Publishes the first records of a window.
pub(in crate::net) trait Observer<K, V, I>: Send + Sync {
    /// Reads and publishes the records. Returns the position of the last one, if more follow.
    fn refresh(&self, records: &Records<'_, K, V, I>, window: &Window<K, I>, limit: usize) -> Option<(I, K)>;

    /// Returns whether the application has dropped the watch.
    fn is_dropped(&self) -> bool;
}

pub(in crate::net) struct RangeWatch<K, V, I> {
    window: Window<K, I>,
    limit: usize,
    observer: Box<dyn Observer<K, V, I>>,
    state: State<K, I>,
}

enum State<K, I> {
    Outdated,
    /// The published records end at `last`, or else with the window.
    Current {
        last: Option<(I, K)>,
    },
    Panicked,
}

pub(super) struct RangeWatches<K, V, I>(Vec<RangeWatch<K, V, I>>);

impl<K, V, I> RangeWatch<K, V, I> {
    pub(in crate::net) fn new(
        window: Window<K, I>,
        limit: usize,
        observer: Box<dyn Observer<K, V, I>>,
    ) -> Self {
        Self { window, limit, observer, state: State::Outdated }
    }

    fn is_outdated(&self) -> bool {
        matches!(self.state, State::Outdated)
    }
}

impl<K, V, I> Default for RangeWatches<K, V, I> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<K: Ord, V, I: Ord> RangeWatches<K, V, I> {
    pub(super) fn add(&mut self, watch: RangeWatch<K, V, I>) {
        self.0.push(watch);
    }

    /// Outdates each watch that shows one of these positions, or would show it.
    pub(super) fn outdate(&mut self, mut touched: Vec<(I, K)>) {
        if touched.is_empty() {
            return;
        }
        touched.sort_unstable();
        for RangeWatch { window, state, .. } in &mut self.0 {
            let State::Current { last } = &*state else { continue };
            let locate = |(sort_key, key): &(I, K)| window.locate_until((sort_key, key), last.as_ref());
            if touched.binary_search_by(locate).is_ok() {
                *state = State::Outdated;
            }
        }
    }

    /// Refreshes some outdated watches, and moves them to the end. A busy watch therefore cannot starve the others.
    pub(super) fn refresh(&mut self, records: &Records<'_, K, V, I>) {
        let mut remaining = RECORDS_PER_STEP;
        let mut visited = 0;
        while remaining > 0
            && let Some(watch) = self.0.get_mut(visited)
        {
            visited += 1;
            if watch.is_outdated() {
                let refresh =
                    AssertUnwindSafe(|| watch.observer.refresh(records, &watch.window, watch.limit));
                watch.state = catch_unwind(refresh).map_or(State::Panicked, |last| State::Current { last });
                remaining = remaining.saturating_sub(watch.limit.max(1));
            }
        }
        self.0.rotate_left(visited);
    }

    /// Removes and returns the watches that were dropped or have panicked.
    pub(super) fn take_ended(&mut self) -> Self {
        let has_ended = |watch: &mut RangeWatch<K, V, I>| {
            matches!(watch.state, State::Panicked) || watch.observer.is_dropped()
        };
        Self(self.0.extract_if(.., has_ended).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn any_outdated(&self) -> bool {
        self.0.iter().any(RangeWatch::is_outdated)
    }
}
