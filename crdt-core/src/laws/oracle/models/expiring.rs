//! The specifications of the expiring maps.

use alloc::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::super::Specified;
use super::super::past::{Act, Past};
use super::{max_stamp, sibling_values};
use crate::clock::Stamp;
use crate::counter::{GCounter, PnCounter};
use crate::laws::subject::{Sample, SampleKey, Subject};
use crate::laws::subjects::{ExpiringLwwMapEdit, ExpiringMapEdit};
use crate::map::{ExpiringLwwMap, ExpiringMap};
use crate::register::LwwRegister;
use crate::set::OrSet;

type Edit<K, S> = ExpiringMapEdit<K, <S as Subject>::Edit>;

/// The history of one key.
struct Record<S: Specified> {
    /// The written deadlines. A reset is a removal.
    lifetime: Past<u64>,
    value: Past<S::Edit>,
}

/// The effect of an edit on the lifetime of one key.
enum Lifetime {
    Kept,
    Extended(u64),
    /// A new deadline or a removal. It also removes the observed value.
    Replaced(Act<u64>),
}

impl<S: Specified> Record<S> {
    /// Projects the history of a map onto one key.
    fn of<K: SampleKey>(past: &Past<Edit<K, S>>, key: &K) -> Self {
        let mut record = Self { lifetime: past.part(|_, _| None), value: past.part(|_, _| None) };
        for (number, act) in past.acts() {
            let seen =
                Self { lifetime: record.lifetime.seen_by(number), value: record.value.seen_by(number) };
            let edit = match act {
                Act::Edit(edit) => edit,
                Act::Reset => &ExpiringMapEdit::Clear,
            };
            let (lifetime, inner) = seen.effect(edit, key);
            match lifetime {
                Lifetime::Kept => {}
                Lifetime::Extended(deadline) => record.lifetime.push(number, Act::Edit(deadline)),
                Lifetime::Replaced(end) => {
                    record.lifetime.push(number, end);
                    record.value.push(number, Act::Reset);
                }
            }
            if let Some(inner) = inner {
                record.value.push(number, Act::Edit(inner.clone()));
            }
        }
        record
    }

    /// Returns what an edit does to the key `target`, if its writer has seen exactly this history.
    fn effect<'e, K: SampleKey>(&self, edit: &'e Edit<K, S>, target: &K) -> (Lifetime, Option<&'e S::Edit>) {
        let now = self.lifetime.now_millis();
        let ahead = self.deadline().filter(|deadline| now < *deadline);
        let live = ahead.filter(|_| !S::is_absent(&self.value));
        if key_of(edit).is_some_and(|key| key != target) {
            return (Lifetime::Kept, None);
        }
        match (edit, live) {
            (ExpiringMapEdit::Entry(_, ttl, inner), None) if ahead.is_some() => {
                let is_later = Some(now + ttl) > ahead;
                (if is_later { Lifetime::Extended(now + ttl) } else { Lifetime::Kept }, Some(inner))
            }
            (ExpiringMapEdit::Insert(_, ttl, inner), _) | (ExpiringMapEdit::Entry(_, ttl, inner), None) => {
                (Lifetime::Replaced(Act::Edit(now + ttl)), Some(inner))
            }
            (ExpiringMapEdit::Entry(_, _, inner) | ExpiringMapEdit::Get(_, inner), Some(_)) => {
                (Lifetime::Kept, Some(inner))
            }
            (ExpiringMapEdit::Touch(_, ttl), Some(old)) if now + ttl >= old + (ttl / 30).max(1) => {
                (Lifetime::Extended(now + ttl), None)
            }
            (ExpiringMapEdit::Remove(_), _) => (Lifetime::Replaced(Act::Reset), None),
            (ExpiringMapEdit::Clear, _) if self.deadline().is_some() => {
                (Lifetime::Replaced(Act::Reset), None)
            }
            _ => (Lifetime::Kept, None),
        }
    }

    /// Returns the latest of the deadlines that no other write has observed. An unobserved removal wins against them.
    fn deadline(&self) -> Option<u64> {
        let mut latest = None;
        for (_, act) in self.lifetime.surviving(|_, _| true) {
            let Act::Edit(deadline) = act else { return None };
            latest = latest.max(Some(*deadline));
        }
        latest
    }
}

fn key_of<K, E>(edit: &ExpiringMapEdit<K, E>) -> Option<&K> {
    match edit {
        ExpiringMapEdit::Insert(key, ..)
        | ExpiringMapEdit::Entry(key, ..)
        | ExpiringMapEdit::Get(key, _)
        | ExpiringMapEdit::Touch(key, _)
        | ExpiringMapEdit::Remove(key) => Some(key),
        ExpiringMapEdit::Clear => None,
    }
}

/// Returns the keys that have a deadline and a value.
fn stored<K: SampleKey, S: Specified>(past: &Past<Edit<K, S>>) -> BTreeMap<K, (u64, S::Shown)> {
    let keys: BTreeSet<&K> = past
        .acts()
        .filter_map(|(_, act)| match act {
            Act::Edit(edit) => key_of(edit),
            Act::Reset => None,
        })
        .collect();
    let records = keys.into_iter().map(|key| (key, Record::<S>::of(past, key)));
    records
        .filter(|(_, record)| !S::is_absent(&record.value))
        .filter_map(|(key, record)| Some((key.clone(), (record.deadline()?, S::expected(&record.value)))))
        .collect()
}

/// Specifies maps with these values. An insertion is a reset and an edit under one number, so the edit has not seen the
/// reset. That is exact only for values whose edits do not depend on the state that they see.
macro_rules! specified {
    ($([$($generics:tt)*] $value:ty),+) => {$(
        impl<K: SampleKey, $($generics)*> Specified for ExpiringMap<K, $value> {
            fn expected(past: &Past<Self::Edit>) -> Self::Shown {
                let mut shown = stored::<K, $value>(past);
                shown.retain(|_, (deadline, _)| *deadline > 0);
                shown
            }

            /// An expired key counts as content until it is collected.
            fn is_absent(past: &Past<Self::Edit>) -> bool {
                stored::<K, $value>(past).is_empty()
            }

            fn stamped_above(
                edit: &Self::Edit,
                now: &Past<Self::Edit>,
                base: &Past<Self::Edit>,
            ) -> Option<Option<Stamp>> {
                let key = key_of(edit)?;
                let [now, base] = [now, base].map(|past| Record::<$value>::of(past, key));
                <$value>::stamped_above(now.effect(edit, key).1?, &now.value, &base.value)
            }

            fn specified_edits() -> BoxedStrategy<Self::Edit> {
                ExpiringMapEdit::around(<$value>::specified_edits())
            }
        }
    )+};
}

specified!([] GCounter, [] PnCounter, [V: Sample] LwwRegister<V>, [V: SampleKey] OrSet<V>);

/// Returns the writes to one key, each with its deadline by its writer's clock. A removal is a write without a value.
fn timed_writes<K: SampleKey, V: Sample>(
    past: &Past<ExpiringLwwMapEdit<K, V>>,
    target: &K,
) -> Past<Option<(u64, V)>> {
    past.part(|number, act| match act {
        Act::Edit(ExpiringLwwMapEdit::Insert(key, value, ttl)) if key == target => {
            Some(Act::Edit(Some((past.seen_by(number).now_millis() + ttl, value.clone()))))
        }
        Act::Edit(ExpiringLwwMapEdit::Remove(key)) if key == target => Some(Act::Edit(None)),
        Act::Reset => Some(Act::Reset),
        Act::Edit(_) => None,
    })
}

/// Returns the keys whose latest write has a value, even if it has expired.
fn winners<K: SampleKey, V: Sample>(past: &Past<ExpiringLwwMapEdit<K, V>>) -> BTreeMap<K, (u64, V)> {
    let winners = past.acts().filter_map(|(_, act)| {
        let Act::Edit(ExpiringLwwMapEdit::Insert(key, ..)) = act else { return None };
        Some((key.clone(), sibling_values(&timed_writes(past, key)).into_iter().next()??))
    });
    winners.collect()
}

impl<K: SampleKey, V: Sample> Specified for ExpiringLwwMap<K, V> {
    fn expected(past: &Past<Self::Edit>) -> Self::Shown {
        let mut shown = winners(past);
        shown.retain(|_, (deadline, _)| *deadline > 0);
        shown
    }

    /// An expired key counts as content until it is collected.
    fn is_absent(past: &Past<Self::Edit>) -> bool {
        winners(past).is_empty()
    }

    fn stamped_above(
        edit: &Self::Edit,
        _: &Past<Self::Edit>,
        base: &Past<Self::Edit>,
    ) -> Option<Option<Stamp>> {
        match edit {
            ExpiringLwwMapEdit::Insert(key, ..) | ExpiringLwwMapEdit::Remove(key) => {
                Some(max_stamp(&timed_writes(base, key)))
            }
            ExpiringLwwMapEdit::Clear => None,
        }
    }

    /// Leaves out `clear`, because the order of its removals is not specified.
    fn specified_edits() -> BoxedStrategy<Self::Edit> {
        ExpiringLwwMapEdit::of_one_key()
    }
}
