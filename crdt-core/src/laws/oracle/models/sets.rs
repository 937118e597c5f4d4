//! The specifications of all sets except [`OrSet`](crate::OrSet).

use alloc::collections::BTreeSet;

use super::super::Specified;
use super::super::past::{Act, Past};
use super::registers::effective_values;
use crate::flag::DwFlag;
use crate::laws::subject::SampleKey;
use crate::laws::subjects::{FlagEdit, SetEdit};
use crate::set::{GSet, RwSet};

/// An element is present if it was ever inserted. In a map, the removal of a key removes the insertions that
/// it has seen.
///
/// The insertion of a present element writes nothing. A concurrent removal of the key therefore still removes
/// the element.
impl<K: SampleKey> Specified for GSet<K> {
    fn expected(past: &Past<K>) -> BTreeSet<K> {
        let elements: BTreeSet<&K> = past.acts().filter_map(|(_, act)| element(act)).collect();
        elements
            .into_iter()
            .filter(|target| !effective_values(&element_history(past, *target), |_, _| false).is_empty())
            .cloned()
            .collect()
    }
}

/// Returns the insertions of one element, and all removals.
fn element_history<K: SampleKey>(past: &Past<K>, target: &K) -> Past<K> {
    past.part(|_, act| match act {
        Act::Edit(inserted) if inserted != target => None,
        act => Some(act.clone()),
    })
}

fn element<K>(act: &Act<K>) -> Option<&K> {
    match act {
        Act::Edit(element) => Some(element),
        Act::Reset => None,
    }
}

/// Returns the edits of one element as flag edits. A remove-wins set is equivalent to one disable-wins flag per
/// element.
fn flag_history<K: SampleKey>(past: &Past<SetEdit<K>>, target: &K) -> Past<FlagEdit> {
    past.part(|number, act| {
        let is_present = || DwFlag::expected(&flag_history(&past.seen_by(number), target));
        match act {
            Act::Edit(SetEdit::Insert(element)) => (element == target).then_some(Act::Edit(FlagEdit::Enable)),
            Act::Edit(SetEdit::Remove(element)) => {
                (element == target).then_some(Act::Edit(FlagEdit::Disable))
            }
            Act::Edit(SetEdit::Clear) => is_present().then_some(Act::Edit(FlagEdit::Disable)),
            Act::Reset => is_present().then_some(Act::Reset),
        }
    })
}

impl<K: SampleKey> Specified for RwSet<K> {
    fn expected(past: &Past<SetEdit<K>>) -> BTreeSet<K> {
        let inserted = past.acts().filter_map(|(_, act)| match act {
            Act::Edit(SetEdit::Insert(element)) => Some(element),
            _ => None,
        });
        inserted.filter(|element| DwFlag::expected(&flag_history(past, element))).cloned().collect()
    }
}
