//! Iterates over the items that a list had at the start of a loop, while the loop edits the list.
//!
//! An iterator copies nothing at its start, because a loop that takes only the first item would be quadratic. It continues
//! after the position of its last item instead, and skips the positions that are younger than itself.

use alloc::vec::{self, Vec};

use super::{ListEditor, PendingOrder};
use crate::dot::Dot;
use crate::sequence::{LocalPosition, Part, Sequence};
use crate::sort;
use crate::view::Crdt;

/// The position that an item has left in a move.
pub(super) struct Departure {
    item: Dot,
    position: LocalPosition,
    /// The index of that position in [`PendingOrder::new`], unless it is in the base.
    number: Option<usize>,
}

impl PendingOrder {
    /// Notes for the iterators that the item at this index is about to move.
    pub(super) fn record_departure(&mut self, base: &Sequence, item: Dot, at: usize) {
        let number = self.last_of(item);
        if let Some(departures) = &mut self.departures {
            departures.push(Departure { item, position: self.draft.at(base, at), number });
        }
    }
}

/// Yields the ids of the items that are still in the list, in their order at the start.
struct Items<'a, V: Crdt> {
    list: ListEditor<'a, V>,
    /// The number of new positions at the start.
    old_positions: usize,
    /// The number of departures at the start.
    old_departures: usize,
    state: State,
}

enum State {
    /// No item has moved since the start. `last` is the position of the last item.
    InPlace { last: Option<LocalPosition> },
    /// The remaining items.
    Listed(vec::IntoIter<(LocalPosition, Dot)>),
}

impl<'a, V: Crdt> ListEditor<'a, V> {
    /// Iterates over the ids of the items that the list has at this call, and skips those that are gone by their turn.
    pub(crate) fn ids(&self) -> impl Iterator<Item = Dot> + use<'a, V> {
        self.with_pending(|pending| Items {
            list: Self::new(self.base, self.scratch, self.tx),
            old_positions: pending.new.len(),
            old_departures: pending.departures.get_or_insert_default().len(),
            state: State::InPlace { last: None },
        })
    }
}

impl<V: Crdt> Items<'_, V> {
    /// Iterates over the items after `last` that have the same position as at the start.
    fn unmoved_after(
        &self,
        pending: &PendingOrder,
        last: Option<LocalPosition>,
    ) -> impl Iterator<Item = (LocalPosition, Dot)> {
        let base = self.list.sequence();
        let draft = &pending.draft;
        let (index, exists) = last.map_or((0, false), |last| draft.search(base, last));
        let is_old = move |at: &usize| match draft.parts(*at, at + 1).next() {
            Some(Part::New { number, .. }) => number < self.old_positions,
            _ => true,
        };
        let indices = (index + usize::from(exists)..draft.len()).filter(is_old);
        indices.map(move |at| (draft.at(base, at), self.list.item_at(pending, at)))
    }

    /// Lists the items after `last` by their positions at the start. Returns `None` if no item has moved since.
    fn list_after(&self, pending: &PendingOrder, last: Option<LocalPosition>) -> Option<State> {
        let departures = &pending.departures.as_ref()?[self.old_departures..];
        if departures.is_empty() {
            return None;
        }
        let nodes = pending.draft.nodes(self.list.sequence());
        let mut items: Vec<_> = self.unmoved_after(pending, last).collect();
        for Departure { item, position, number } in departures {
            let is_old = number.is_none_or(|number| number < self.old_positions);
            if is_old && last.is_none_or(|last| nodes.compare(last, *position).is_lt()) {
                items.push((*position, *item));
            }
        }
        sort::stable_by(&mut items, |one, two| nodes.compare(one.0, two.0));
        Some(State::Listed(items.into_iter()))
    }
}

impl<V: Crdt> Iterator for Items<'_, V> {
    type Item = Dot;

    fn next(&mut self) -> Option<Dot> {
        let list = &self.list;
        if let State::InPlace { last } = self.state
            && let Some(listed) = list.with_pending(|pending| self.list_after(pending, last))
        {
            self.state = listed;
        }
        match self.state {
            State::InPlace { last } => {
                let (position, item) =
                    list.with_pending(|pending| self.unmoved_after(pending, last).next())?;
                self.state = State::InPlace { last: Some(position) };
                Some(item)
            }
            State::Listed(ref mut items) => {
                items.map(|(_, item)| item).find(|item| list.index_of(*item).is_some())
            }
        }
    }
}
