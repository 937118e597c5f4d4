//! The specifications of the types of this crate.

mod counters;
#[cfg(feature = "derive")]
mod expiring;
mod flags;
mod registers;
mod sets;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use proptest::prelude::*;

use super::Specified;
use super::past::{Act, Past};
use crate::clock::Stamp;
use crate::counter::{GCounter, PnCounter};
use crate::laws::subject::{Sample, SampleKey};
use crate::laws::subjects::{CounterEdit, LwwMapEdit, MapEdit, RegisterEdit, SetEdit};
use crate::map::{LwwMap, OrMap};
use crate::register::LwwRegister;
use crate::set::OrSet;
use crate::view::Reset;

/// Add wins: an element is present if it has an insertion that no removal has observed.
impl<K: SampleKey> Specified for OrSet<K> {
    fn expected(past: &Past<SetEdit<K>>) -> BTreeSet<K> {
        let inserted = past.acts().filter_map(|(number, act)| match act {
            Act::Edit(SetEdit::Insert(element)) => Some((number, element)),
            _ => None,
        });
        let surviving = inserted.filter(|(number, element)| !is_removed(past, *number, *element));
        surviving.map(|(_, element)| element.clone()).collect()
    }
}

/// Returns whether a removal of an element has seen its insertion with this number.
fn is_removed<K: SampleKey>(past: &Past<SetEdit<K>>, insertion: usize, element: &K) -> bool {
    past.acts().any(|(later, act)| {
        let removes = match act {
            Act::Edit(SetEdit::Insert(_)) => false,
            Act::Edit(SetEdit::Remove(removed)) => removed == element,
            Act::Edit(SetEdit::Clear) | Act::Reset => true,
        };
        removes && past.saw(later, insertion)
    })
}

/// Returns the sums of the additions and the subtractions that no reset has seen, and their number.
fn totals(past: &Past<CounterEdit>) -> (u128, u128, usize) {
    let is_reset = |act: &Act<CounterEdit>| matches!(act, Act::Reset | Act::Edit(CounterEdit::Reset));
    past.surviving(|_, act| is_reset(act)).fold((0, 0, 0), |(plus, minus, steps), (_, act)| match act {
        Act::Edit(CounterEdit::Add(amount @ 1..)) => (plus + u128::from(*amount), minus, steps + 1),
        Act::Edit(CounterEdit::Sub(amount @ 1..)) => (plus, minus + u128::from(*amount), steps + 1),
        _ => (plus, minus, steps),
    })
}

impl Specified for GCounter {
    fn expected(past: &Past<CounterEdit>) -> (u128, bool) {
        let (plus, _, steps) = totals(past);
        (plus, steps == 0)
    }
}

impl Specified for PnCounter {
    fn expected(past: &Past<CounterEdit>) -> (i128, bool) {
        let (plus, minus, steps) = totals(past);
        (plus as i128 - minus as i128, steps == 0)
    }
}

/// Returns the writes that no other write or removal has observed, descending by `(timestamp, writer)`.
fn siblings<E>(past: &Past<E>) -> Vec<(usize, &Act<E>)> {
    let mut surviving: Vec<_> = past.surviving(|_, _| true).collect();
    surviving.sort_by_key(|(number, _)| core::cmp::Reverse(past.rank(*number)));
    surviving
}

/// Returns the largest timestamp of the siblings.
fn max_stamp<E>(past: &Past<E>) -> Option<Stamp> {
    let stamps = siblings(past).into_iter().map(|(number, _)| past.event(number).stamp);
    stamps.flatten().max()
}

impl<V: Sample> Specified for LwwRegister<V> {
    fn expected(past: &Past<RegisterEdit<V>>) -> Vec<V> {
        let values = siblings(past).into_iter().filter_map(|(_, act)| match act {
            Act::Edit(RegisterEdit::Set(value)) => Some(value.clone()),
            _ => None,
        });
        values.collect()
    }

    fn stamped_above(
        edit: &RegisterEdit<V>,
        _now: &Past<RegisterEdit<V>>,
        base: &Past<RegisterEdit<V>>,
    ) -> Option<Option<Stamp>> {
        match edit {
            RegisterEdit::Set(_) => Some(max_stamp(base)),
            RegisterEdit::Clear => None,
        }
    }
}

/// Returns the writes to one key. A removal is a write without a value.
fn writes_to<K: SampleKey, V: Sample>(past: &Past<LwwMapEdit<K, V>>, target: &K) -> Past<Option<V>> {
    past.part(|_, act| match act {
        Act::Edit(LwwMapEdit::Insert(key, value)) if key == target => Some(Act::Edit(Some(value.clone()))),
        Act::Edit(LwwMapEdit::Remove(key)) if key == target => Some(Act::Edit(None)),
        Act::Reset => Some(Act::Reset),
        Act::Edit(_) => None,
    })
}

/// Returns the values of the siblings, with the winner first. `None` is a removal.
fn sibling_values<V: Clone>(past: &Past<Option<V>>) -> Vec<Option<V>> {
    let values = siblings(past).into_iter().filter_map(|(_, act)| match act {
        Act::Edit(value) => Some(value.clone()),
        Act::Reset => None,
    });
    values.collect()
}

impl<K: SampleKey, V: Sample> Specified for LwwMap<K, V> {
    fn expected(past: &Past<LwwMapEdit<K, V>>) -> BTreeMap<K, Vec<Option<V>>> {
        let keys: BTreeSet<&K> = past.acts().filter_map(|(_, act)| written_key(act)).collect();
        let shown = keys.into_iter().map(|key| (key.clone(), sibling_values(&writes_to(past, key))));
        shown
            .filter(|(_, siblings)| siblings.len() > 1 || siblings.first().is_some_and(Option::is_some))
            .collect()
    }

    fn is_absent(past: &Past<LwwMapEdit<K, V>>) -> bool {
        Self::expected(past).values().all(|siblings| siblings[0].is_none())
    }

    fn stamped_above(
        edit: &LwwMapEdit<K, V>,
        _now: &Past<LwwMapEdit<K, V>>,
        base: &Past<LwwMapEdit<K, V>>,
    ) -> Option<Option<Stamp>> {
        match edit {
            LwwMapEdit::Insert(key, _) | LwwMapEdit::Remove(key) => Some(max_stamp(&writes_to(base, key))),
            LwwMapEdit::Clear => None,
        }
    }

    /// Leaves out `clear`, because the order of its removals is not specified.
    fn specified_edits() -> BoxedStrategy<Self::Edit> {
        let insert = (K::samples(), V::samples()).prop_map(|(key, value)| LwwMapEdit::Insert(key, value));
        prop_oneof![2 => insert, 1 => K::samples().prop_map(LwwMapEdit::Remove)].boxed()
    }
}

fn written_key<K, V>(act: &Act<LwwMapEdit<K, V>>) -> Option<&K> {
    match act {
        Act::Edit(LwwMapEdit::Insert(key, _) | LwwMapEdit::Remove(key)) => Some(key),
        Act::Edit(LwwMapEdit::Clear) | Act::Reset => None,
    }
}

/// Returns the history of the value under one key. A removal resets all edits that it has observed, if the key was
/// present.
fn key_history<K: SampleKey, S: Specified>(past: &Past<MapEdit<K, S::Edit>>, target: &K) -> Past<S::Edit> {
    past.part(|number, act| {
        let removes = match act {
            Act::Edit(MapEdit::Entry(key, edit)) => return (key == target).then(|| Act::Edit(edit.clone())),
            Act::Edit(MapEdit::Remove(key)) => key == target,
            Act::Edit(MapEdit::Clear) | Act::Reset => true,
        };
        let is_effective = removes && !S::is_absent(&key_history::<K, S>(&past.seen_by(number), target));
        is_effective.then_some(Act::Reset)
    })
}

impl<K: SampleKey, S: Specified<Crdt: Reset>> Specified for OrMap<K, S> {
    fn expected(past: &Past<MapEdit<K, S::Edit>>) -> BTreeMap<K, S::Shown> {
        let keys: BTreeSet<&K> = past
            .acts()
            .filter_map(|(_, act)| match act {
                Act::Edit(MapEdit::Entry(key, _)) => Some(key),
                _ => None,
            })
            .collect();
        let pasts = keys.into_iter().map(|key| (key.clone(), key_history::<K, S>(past, key)));
        let present = pasts.filter(|(_, past)| !S::is_absent(past));
        present.map(|(key, past)| (key, S::expected(&past))).collect()
    }

    fn stamped_above(
        edit: &MapEdit<K, S::Edit>,
        now: &Past<MapEdit<K, S::Edit>>,
        base: &Past<MapEdit<K, S::Edit>>,
    ) -> Option<Option<Stamp>> {
        match edit {
            MapEdit::Entry(key, edit) => {
                S::stamped_above(edit, &key_history::<K, S>(now, key), &key_history::<K, S>(base, key))
            }
            MapEdit::Remove(_) | MapEdit::Clear => None,
        }
    }

    fn specified_edits() -> BoxedStrategy<Self::Edit> {
        let entry = (K::samples(), S::specified_edits()).prop_map(|(key, edit)| MapEdit::Entry(key, edit));
        let remove = K::samples().prop_map(MapEdit::Remove);
        prop_oneof![8 => entry, 3 => remove, 1 => Just(MapEdit::Clear)].boxed()
    }
}
