//! The expected state of a region, computed from its commands without `crdt-core`.
//!
//! This is the specification in its simplest form. It keeps every write, and the set of writes that a later write saw
//! and replaced. A merge takes the union of both. That would use too much memory for a library.

use std::collections::{BTreeMap, BTreeSet};

use crdt_examples::shop::{Change, View};

/// All writes that a region has seen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Oracle {
    /// The writes by subject and number.
    writes: BTreeMap<Subject, BTreeMap<u64, Change>>,
    /// Writes that a removal, or a later value of the same field, has replaced.
    superseded: BTreeSet<u64>,
}

/// The subject of a write. Writes with different subjects do not affect each other.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Likes,
    Item(String, String),
    Field(String),
    Order(u64),
}

impl Oracle {
    /// Records a write of the region. Numbers are unique, and later writes have larger ones.
    pub(crate) fn write(&mut self, number: u64, change: &Change) {
        let subject = Subject::of(change);
        if matches!(change, Change::Set { .. } | Change::Remove { .. } | Change::Close(_)) {
            let seen = self.writes.get(&subject).into_iter().flat_map(BTreeMap::keys);
            self.superseded.extend(seen);
        }
        if !matches!(change, Change::Remove { .. } | Change::Close(_)) {
            self.writes.entry(subject).or_default().insert(number, change.clone());
        }
    }

    /// Merges the writes of another region.
    pub(crate) fn merge(&mut self, other: &Self) {
        for (subject, writes) in &other.writes {
            let known = self.writes.entry(subject.clone()).or_default();
            known.extend(writes.iter().map(|(number, change)| (*number, change.clone())));
        }
        self.superseded.extend(&other.superseded);
    }

    /// Returns the expected state.
    pub(crate) fn view(&self) -> View {
        let mut view = View::default();
        for (subject, writes) in &self.writes {
            // If several values of a field are concurrent, the latest one shows.
            let live: Vec<&Change> = writes
                .iter()
                .rev()
                .filter(|(number, _)| !self.superseded.contains(number))
                .map(|(_, change)| change)
                .collect();
            if !live.is_empty() {
                add_to_view(subject, &live, &mut view);
            }
        }
        view
    }
}

impl Subject {
    fn of(change: &Change) -> Self {
        match change {
            Change::Count(_) => Self::Likes,
            Change::Add { cart, item } | Change::Remove { cart, item } => {
                Self::Item(cart.clone(), item.clone())
            }
            Change::Set { field, .. } => Self::Field(field.clone()),
            Change::Open(order) | Change::Close(order) => Self::Order(*order),
        }
    }
}

fn add_to_view(subject: &Subject, live: &[&Change], view: &mut View) {
    match subject {
        Subject::Likes => view.likes = live.iter().copied().map(amount).sum(),
        Subject::Item(cart, item) => {
            view.carts.entry(cart.clone()).or_default().insert(item.clone());
        }
        Subject::Field(field) => {
            view.profile.insert(field.clone(), live.iter().copied().filter_map(value).collect());
        }
        Subject::Order(order) => {
            view.orders.insert(*order);
        }
    }
}

/// Returns the amount that a change adds to the likes.
fn amount(change: &Change) -> i128 {
    match change {
        Change::Count(amount) => i128::from(*amount),
        _ => 0,
    }
}

/// Returns the value that a change sets, if any.
fn value(change: &Change) -> Option<String> {
    match change {
        Change::Set { value, .. } => Some(value.clone()),
        _ => None,
    }
}

/// Describes the difference between two states. Returns nothing if they are equal.
pub(crate) fn mismatch(expected: &View, seen: &View) -> Option<String> {
    if expected == seen {
        return None;
    }
    let expected = expected.facts();
    let seen = seen.facts();
    let lacks = summarize("lacks", expected.difference(&seen));
    let extra = summarize("shows but must not", seen.difference(&expected));
    Some([lacks, extra].into_iter().flatten().collect::<Vec<_>>().join("; "))
}

/// Lists the first three facts and their number.
fn summarize<'a>(label: &str, facts: impl Iterator<Item = &'a String>) -> Option<String> {
    let facts: Vec<&str> = facts.map(String::as_str).collect();
    if facts.is_empty() {
        return None;
    }
    let more = if facts.len() > 3 { ", …" } else { "" };
    let first = facts.iter().take(3).copied().collect::<Vec<_>>().join(", ");
    Some(format!("{label} {} ({first}{more})", facts.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a region that has seen these writes.
    fn region(first: u64, changes: &[Change]) -> Oracle {
        let mut region = Oracle::default();
        (first..).zip(changes).for_each(|(number, change)| region.write(number, change));
        region
    }

    /// Merges both regions in both directions, and returns their common view.
    fn merged_view(mut a: Oracle, mut b: Oracle) -> View {
        let before = a.clone();
        a.merge(&b);
        b.merge(&before);
        assert_eq!(a, b);
        a.view()
    }

    #[test]
    fn concurrent_increments_add_up_and_merging_is_idempotent() {
        let tokyo = region(0, &[Change::Count(10)]);
        let mut london = region(1, &[Change::Count(7), Change::Count(-2)]);
        assert_eq!(merged_view(tokyo.clone(), london.clone()).likes, 15);
        london.merge(&tokyo);
        assert_eq!(merged_view(london, tokyo).likes, 15);
    }

    #[test]
    fn a_removal_leaves_concurrent_additions() {
        let both = region(0, &[Change::add("alice", "book"), Change::add("alice", "pen")]);
        let (mut tokyo, mut london) = (both.clone(), both);
        tokyo.write(10, &Change::remove("alice", "book"));
        tokyo.write(11, &Change::remove("alice", "pen"));
        london.write(12, &Change::add("alice", "book"));
        assert!(tokyo.view().carts.is_empty());
        let items = BTreeSet::from(["book".to_owned()]);
        assert_eq!(merged_view(tokyo, london).carts, BTreeMap::from([("alice".to_owned(), items)]));
    }

    #[test]
    fn of_concurrent_values_the_latest_comes_first_and_the_next_write_settles_it() {
        let tokyo = region(0, &[Change::set("email", "old"), Change::set("email", "a")]);
        let mut london = region(10, &[Change::set("email", "b")]);
        let both = merged_view(tokyo.clone(), london.clone());
        assert_eq!(both.profile["email"], ["b", "a"]);
        london.merge(&tokyo);
        london.write(20, &Change::set("email", "c"));
        assert_eq!(merged_view(tokyo, london).profile["email"], ["c"]);
    }

    #[test]
    fn orders_match_a_model_of_number_sets() {
        let opened = |range: std::ops::Range<u64>| range.map(Change::Open).collect::<Vec<_>>();
        let (mut here, mut there) = (region(0, &opened(0..100)), region(0, &opened(0..100)));
        let change = |region: &mut Oracle, from: u64, changes: Vec<Change>| {
            (from..).zip(&changes).for_each(|(number, change)| region.write(number, change));
        };
        change(&mut here, 1_000, (0..60).map(Change::Close).collect());
        change(&mut there, 2_000, (40..100).map(Change::Close).collect());
        change(&mut there, 3_000, opened(0..10));
        change(&mut here, 4_000, opened(500..510));
        assert_eq!(merged_view(here, there).orders, (0..10).chain(500..510).collect());
    }

    #[test]
    fn a_mismatch_names_lost_and_returned_values() {
        let seen = View { likes: 15, orders: (0..10).collect(), ..View::default() };
        let expected = View { likes: 15, orders: (5..11).collect(), ..View::default() };
        assert_eq!(mismatch(&seen, &seen), None);
        let words = mismatch(&expected, &seen).expect("they differ");
        assert_eq!(words, "lacks 1 (order 10); shows but must not 5 (order 0, order 1, order 2, …)");
    }
}
