//! Fixed-size slots for entries at any depth. A slot refers to the path to its node by the number of an interned
//! *route*.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::json::JsonSlot;
use crate::list::{ListPart, ListSlot};
use crate::text::TextSlot;
use crate::view::LocalDot;

/// The position of an entry below a `Child`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChildSlot {
    /// The route to the node of the entry, or [`HERE`].
    route: u32,
    leaf: Leaf,
}

/// The route of a node to itself.
const HERE: u32 = u32::MAX;
/// Route numbers from this one on lead directly to a child and need no table, because most nodes have no grandchildren.
/// The remaining bits are the slot of the child times two, plus one for a list item.
const DIRECT: u32 = 1 << 31;

impl ChildSlot {
    /// The slot of entries that a node looks up by dot: those of its register, and all that were inserted while it was
    /// small.
    pub(super) const BY_DOT: Self = Self { route: HERE, leaf: Leaf::Value };

    /// Returns whether the document may store one slot for both. Entries of unknown fields have equal slots, but do not
    /// form a run.
    pub(in crate::json) fn joins(self, next: Self) -> bool {
        self == next && self.leaf != Leaf::Unknown
    }

    /// Returns whether version 4 of the format writes the entry as a part of its text.
    #[cfg(feature = "codec")]
    pub(in crate::json) fn is_character(self) -> bool {
        matches!(self.leaf, Leaf::Text(_))
    }
}

/// The position of an entry in its node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Leaf {
    Value,
    Count,
    Note(u32),
    Stock(u32),
    Unknown,
    Text(TextSlot),
    /// A character whose path contains a list item.
    TextInList(TextSlot),
    /// The position entry of a list item.
    Position {
        item: u32,
        branch: u32,
    },
}

/// The reference-counted routes from a node to its descendants, indexed by route number.
///
/// Each route is used by at least one entry. Consecutive entries of one node share a route, so a text has a few routes
/// and not one for each character.
#[derive(Clone, Default)]
pub(in crate::json) struct Routes(Option<Box<Table>>);

#[derive(Clone, Default)]
struct Table {
    routes: Vec<Route>,
    /// The free list of unused route numbers.
    free: Vec<u32>,
    /// The number of the route that was used last.
    last: u32,
}

/// The new slots of the descendants' entries that a node had when it was promoted from small to full. The document
/// still has [`ChildSlot::BY_DOT`] for them.
#[derive(Clone, Default)]
pub(super) struct RelocatedSlots(Box<[(LocalDot, ChildSlot)]>);

impl RelocatedSlots {
    pub(super) fn new(slots: Vec<(LocalDot, ChildSlot)>) -> Self {
        Self(slots.into())
    }

    pub(super) fn get(&self, dot: LocalDot) -> Option<ChildSlot> {
        self.0.iter().find(|(other, _)| *other == dot).map(|(_, slot)| *slot)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        size_of_val(&*self.0)
    }
}

#[derive(Clone, Copy)]
struct Route {
    step: Step,
    /// The rest of the route, as a route number of the child.
    next: u32,
    /// The number of dots that use this route.
    ref_count: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Key(u32),
    Item(u32),
}

impl Routes {
    /// Returns whether a slot belongs to a bounded counter at any depth.
    pub(in crate::json) fn is_stock(slot: JsonSlot) -> bool {
        match slot {
            JsonSlot::Stocks(_) => true,
            JsonSlot::Map((_, below)) | JsonSlot::List(ListSlot { part: ListPart::Content(below), .. }) => {
                matches!(below.leaf, Leaf::Stock(_))
            }
            _ => false,
        }
    }

    /// Adds `dots` references to a route, and returns its number. Only the most recent route is reused.
    fn add(&mut self, step: Step, next: u32, dots: u32) -> u32 {
        let (Step::Key(slot) | Step::Item(slot)) = step;
        if next == HERE && slot < DIRECT / 2 - 1 {
            return DIRECT + slot * 2 + u32::from(step == Step::Item(slot));
        }
        let Table { routes, free, last } = &mut **self.0.get_or_insert_default();
        if let Some(route) = routes.get_mut(*last as usize)
            && (route.step, route.next) == (step, next)
            && route.ref_count > 0
        {
            route.ref_count += dots;
            return *last;
        }
        let route = Route { step, next, ref_count: dots };
        *last = match free.pop() {
            Some(number) => {
                routes[number as usize] = route;
                number
            }
            None => {
                routes.push(route);
                routes.len() as u32 - 1
            }
        };
        *last
    }

    fn get(&self, number: u32) -> Route {
        if let Some(direct) = number.checked_sub(DIRECT) {
            let step = if direct % 2 == 1 { Step::Item(direct / 2) } else { Step::Key(direct / 2) };
            return Route { step, next: HERE, ref_count: 1 };
        }
        let table = self.0.as_deref().expect("an entry has a route");
        table.routes[number as usize]
    }

    /// Drops `dots` references to the route of a slot, and frees the route if it is unused.
    pub(in crate::json) fn release(&mut self, ChildSlot { route: number, .. }: ChildSlot, dots: u32) {
        if number >= DIRECT {
            return;
        }
        let table = self.0.as_deref_mut().expect("an entry has a route");
        let route = &mut table.routes[number as usize];
        route.ref_count -= dots;
        if route.ref_count == 0 {
            table.free.push(number);
            if table.free.len() == table.routes.len() {
                self.0 = None;
            }
        }
    }

    pub(in crate::json) fn heap_bytes(&self) -> usize {
        let Some(table) = self.0.as_deref() else { return 0 };
        size_of::<Table>()
            + table.routes.capacity() * size_of::<Route>()
            + table.free.capacity() * size_of::<u32>()
    }

    /// Converts a slot into a fixed-size one, and adds `dots` references to its route.
    pub(in crate::json) fn intern(&mut self, slot: JsonSlot, dots: u64) -> ChildSlot {
        let here = |leaf| ChildSlot { route: HERE, leaf };
        let (step, ChildSlot { route, leaf }) = match slot {
            JsonSlot::Value(()) => return here(Leaf::Value),
            JsonSlot::Count(()) => return here(Leaf::Count),
            JsonSlot::Text(slot) => return here(Leaf::Text(slot)),
            JsonSlot::Notes((topic, ())) => return here(Leaf::Note(topic)),
            JsonSlot::Stocks((id, ())) => return here(Leaf::Stock(id)),
            JsonSlot::Unknown => return here(Leaf::Unknown),
            JsonSlot::List(ListSlot { item, part: ListPart::Position(branch) }) => {
                return here(Leaf::Position { item, branch });
            }
            JsonSlot::List(ListSlot { item, part: ListPart::Content(slot) }) => (Step::Item(item), slot),
            JsonSlot::Map((key, slot)) => (Step::Key(key), slot),
        };
        let leaf = match (step, leaf) {
            (Step::Item(_), Leaf::Text(slot)) => Leaf::TextInList(slot),
            (_, leaf) => leaf,
        };
        // The cast is lossless, because a text has fewer than 2^32 characters.
        ChildSlot { route: self.add(step, route, dots as u32), leaf }
    }

    /// Converts a fixed-size slot back. This is the inverse of `intern`.
    pub(in crate::json) fn resolve(&self, ChildSlot { route, leaf }: ChildSlot) -> JsonSlot {
        if route == HERE {
            return match leaf {
                Leaf::Value => JsonSlot::Value(()),
                Leaf::Count => JsonSlot::Count(()),
                Leaf::Note(topic) => JsonSlot::Notes((topic, ())),
                Leaf::Stock(id) => JsonSlot::Stocks((id, ())),
                Leaf::Unknown => JsonSlot::Unknown,
                Leaf::Text(slot) | Leaf::TextInList(slot) => JsonSlot::Text(slot),
                Leaf::Position { item, branch } => {
                    JsonSlot::List(ListSlot { item, part: ListPart::Position(branch) })
                }
            };
        }
        let Route { step, next, .. } = self.get(route);
        let slot = ChildSlot { route: next, leaf };
        match step {
            Step::Key(key) => JsonSlot::Map((key, slot)),
            Step::Item(item) => JsonSlot::List(ListSlot { item, part: ListPart::Content(slot) }),
        }
    }
}
