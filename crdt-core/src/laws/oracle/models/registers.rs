//! The specifications of registers.

use alloc::vec::Vec;
use core::cmp::Reverse;

use super::super::Specified;
use super::super::past::{Act, Past};
use super::max_stamp;
use crate::clock::Stamp;
use crate::laws::subject::Sample;
use crate::laws::subjects::RegisterEdit;
use crate::register::{LwwRegister, Max, Min, MvRegister, Ranked, RankedRegister, Resolve, ResolvedRegister};

/// Returns the writes that no other write or removal has seen, with their indices.
fn surviving_writes<V: Sample>(past: &Past<RegisterEdit<V>>) -> Vec<(usize, V)> {
    let surviving = past.surviving(|_, _| true).filter_map(|(number, act)| match act {
        Act::Edit(RegisterEdit::Set(value)) => Some((number, value.clone())),
        _ => None,
    });
    surviving.collect()
}

/// All values that no other write has seen, by writer. Each replica has at most one.
impl<V: Sample> Specified for MvRegister<V> {
    fn expected(past: &Past<RegisterEdit<V>>) -> Vec<V> {
        let mut surviving = surviving_writes(past);
        surviving.sort_by_key(|(number, _)| past.event(*number).by);
        surviving.into_iter().map(|(_, value)| value).collect()
    }
}

/// The resolver's result for the concurrent values.
impl<V: Sample, R: Resolve<V>> Specified for ResolvedRegister<V, R> {
    fn expected(past: &Past<RegisterEdit<V>>) -> Option<V> {
        let surviving = MvRegister::<V>::expected(past);
        match surviving.as_slice() {
            [] => None,
            [only] => Some(only.clone()),
            several => Some(R::resolve(&several.iter().collect::<Vec<_>>())),
        }
    }
}

/// The values that no other write has seen, by rank. For equal ranks, the latest comes first.
impl<V: Sample + Ranked> Specified for RankedRegister<V> {
    fn expected(past: &Past<RegisterEdit<V>>) -> Vec<V> {
        let mut surviving = surviving_writes(past);
        surviving.sort_by_key(|(number, value)| Reverse((value.rank(), past.rank(*number))));
        surviving.into_iter().map(|(_, value)| value).collect()
    }

    fn stamped_above(
        edit: &RegisterEdit<V>,
        now: &Past<RegisterEdit<V>>,
        base: &Past<RegisterEdit<V>>,
    ) -> Option<Option<Stamp>> {
        LwwRegister::<V>::stamped_above(edit, now, base).map(|_| max_stamp(base))
    }
}

/// Returns the values that no removal has observed. A write takes effect only if its value surpassed all values that
/// were visible to its writer.
pub(super) fn effective_values<V: Clone>(past: &Past<V>, surpasses: impl Fn(&V, &V) -> bool) -> Vec<V> {
    let is_removed = |number: usize, is_relevant: &dyn Fn(usize) -> bool| {
        let mut removals = past.acts().filter(|(_, act)| matches!(act, Act::Reset));
        removals.any(|(removal, _)| is_relevant(removal) && past.saw(removal, number))
    };
    let mut effective: Vec<(usize, V)> = Vec::new();
    for (number, act) in past.acts() {
        let Act::Edit(value) = act else { continue };
        let mut visible = effective.iter().filter(|(earlier, _)| {
            past.saw(number, *earlier) && !is_removed(*earlier, &|removal| past.saw(number, removal))
        });
        if visible.all(|(_, old)| surpasses(value, old)) {
            effective.push((number, value.clone()));
        }
    }
    let surviving = effective.into_iter().filter(|(number, _)| !is_removed(*number, &|_| true));
    surviving.map(|(_, value)| value).collect()
}

impl<V: Sample + Ord> Specified for Max<V> {
    fn expected(past: &Past<V>) -> Option<V> {
        effective_values(past, |new, old| new > old).into_iter().max()
    }
}

impl<V: Sample + Ord> Specified for Min<V> {
    fn expected(past: &Past<V>) -> Option<V> {
        effective_values(past, |new, old| new < old).into_iter().min()
    }
}
