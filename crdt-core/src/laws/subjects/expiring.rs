//! The edit generators and the `Subject` implementations for the expiring maps.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::time::Duration;

use proptest::prelude::*;

use super::common_cases_with;
use crate::clock::Stamp;
use crate::laws::Case;
use crate::laws::subject::{Sample, SampleKey, Subject};
use crate::map::{ExpiringLwwMap, ExpiringMap};
use crate::view::{Crdt, Reset};

/// The clocks of a history stand at 0 to 2 ms. So a key with a short TTL has expired for only some replicas. With a long
/// TTL, an extension can gain less than a thirtieth.
fn ttls() -> impl Strategy<Value = u64> {
    prop_oneof![0..4u64, 60..63u64]
}

/// An edit of an [`ExpiringMap`]. The numbers are TTLs in milliseconds.
#[derive(Clone, Debug, PartialEq)]
pub enum ExpiringMapEdit<K, E> {
    /// An edit of `insert(key, ttl)`.
    Insert(K, u64, E),
    /// An edit of `entry(key, ttl)`.
    Entry(K, u64, E),
    /// An edit of `get(&key)`, if the key is live.
    Get(K, E),
    /// `touch(&key, ttl)`
    Touch(K, u64),
    /// `remove(&key)`
    Remove(K),
    /// `clear()`
    Clear,
}

impl<K: SampleKey, E: Clone + Debug + 'static> ExpiringMapEdit<K, E> {
    /// Generates edits of a map from the edits of its values.
    pub(in crate::laws) fn around(edits: BoxedStrategy<E>) -> BoxedStrategy<Self> {
        let insert = (K::samples(), ttls(), edits.clone());
        let entry = (K::samples(), ttls(), edits.clone());
        prop_oneof![
            4 => insert.prop_map(|(key, ttl, edit)| Self::Insert(key, ttl, edit)),
            5 => entry.prop_map(|(key, ttl, edit)| Self::Entry(key, ttl, edit)),
            3 => (K::samples(), edits).prop_map(|(key, edit)| Self::Get(key, edit)),
            4 => (K::samples(), ttls()).prop_map(|(key, ttl)| Self::Touch(key, ttl)),
            2 => K::samples().prop_map(Self::Remove),
            1 => Just(Self::Clear),
        ]
        .boxed()
    }
}

impl<K: SampleKey, S: Subject<Crdt: Reset>> Subject for ExpiringMap<K, S> {
    type Crdt = ExpiringMap<K, S::Crdt>;
    type Edit = ExpiringMapEdit<K, S::Edit>;
    /// The keys that are live at any time, each with its deadline in milliseconds and its value.
    type Shown = BTreeMap<K, (u64, S::Shown)>;

    fn edits() -> BoxedStrategy<Self::Edit> {
        ExpiringMapEdit::around(S::edits())
    }

    fn apply(editor: &<Self::Crdt as Crdt>::Editor<'_>, edit: &Self::Edit) {
        match edit {
            ExpiringMapEdit::Insert(key, ttl, edit) => {
                S::apply(&editor.insert(key.clone(), Duration::from_millis(*ttl)), edit);
            }
            ExpiringMapEdit::Entry(key, ttl, edit) => {
                S::apply(&editor.entry(key.clone(), Duration::from_millis(*ttl)), edit);
            }
            ExpiringMapEdit::Get(key, edit) => {
                if let Some(value) = editor.get(key) {
                    S::apply(&value, edit);
                }
            }
            ExpiringMapEdit::Touch(key, ttl) => {
                let before = editor.expires_at(key);
                let is_extended = editor.touch(key, Duration::from_millis(*ttl)).is_some();
                assert_eq!(is_extended, before.is_some(), "only a live key is extended");
                assert!(editor.expires_at(key) >= before, "an extension never shortens a lifetime");
            }
            ExpiringMapEdit::Remove(key) => {
                let was_live = editor.contains_key(key);
                assert_eq!(editor.remove(key), was_live, "a removal returns whether the key was live");
                assert!(!editor.contains_key(key), "a removal is visible to its writer");
            }
            ExpiringMapEdit::Clear => {
                editor.clear();
                assert!(editor.keys().is_empty(), "a clearing is visible to its writer");
            }
        }
    }

    fn show(value: &Self::Crdt) -> Self::Shown {
        let live = value.at(Stamp::default());
        let mut shown = BTreeMap::new();
        for (key, inner) in live.iter() {
            let deadline = live.expires_at(key).expect("every listed key is found");
            assert!(!value.at(deadline).contains_key(key), "a key is hidden from its deadline on");
            shown.insert(key.clone(), (deadline.millis(), S::show(inner)));
        }
        assert_eq!((live.len(), live.is_empty()), (shown.len(), shown.is_empty()), "length and keys");
        shown
    }

    fn facts(value: &Self::Crdt) -> BTreeSet<String> {
        let mut facts = BTreeSet::new();
        for (key, value) in value.at(Stamp::default()).iter() {
            facts.insert(format!("{key:?}"));
            facts.extend(S::facts(value).into_iter().map(|fact| format!("{key:?}: {fact}")));
        }
        facts
    }
}

/// An edit of an [`ExpiringLwwMap`].
#[derive(Clone, Debug, PartialEq)]
pub enum ExpiringLwwMapEdit<K, V> {
    /// `insert(key, value, ttl)`, with the TTL in milliseconds.
    Insert(K, V, u64),
    /// `remove(&key)`
    Remove(K),
    /// `clear()`
    Clear,
}

impl<K: SampleKey, V: Sample> ExpiringLwwMapEdit<K, V> {
    /// Generates the edits of single keys.
    pub(in crate::laws) fn of_one_key() -> BoxedStrategy<Self> {
        let insert = (K::samples(), V::samples(), ttls());
        prop_oneof![
            2 => insert.prop_map(|(key, value, ttl)| Self::Insert(key, value, ttl)),
            1 => K::samples().prop_map(Self::Remove),
        ]
        .boxed()
    }
}

impl<K: SampleKey, V: Sample> Subject for ExpiringLwwMap<K, V> {
    type Crdt = Self;
    type Edit = ExpiringLwwMapEdit<K, V>;
    /// The keys that are live at any time, each with its deadline in milliseconds and its value.
    type Shown = BTreeMap<K, (u64, V)>;

    fn edits() -> BoxedStrategy<Self::Edit> {
        prop_oneof![12 => ExpiringLwwMapEdit::of_one_key(), 1 => Just(ExpiringLwwMapEdit::Clear)].boxed()
    }

    fn apply(editor: &<Self as Crdt>::Editor<'_>, edit: &Self::Edit) {
        match edit {
            ExpiringLwwMapEdit::Insert(key, value, ttl) => {
                editor.insert(key.clone(), value.clone(), Duration::from_millis(*ttl));
                let expected = (*ttl > 0).then_some(value);
                assert_eq!(editor.get(key).as_ref(), expected, "a write is visible to its writer");
            }
            ExpiringLwwMapEdit::Remove(key) => {
                let was_live = editor.contains_key(key);
                assert_eq!(editor.remove(key), was_live, "a removal returns whether the key was live");
                assert!(!editor.contains_key(key), "a removal is visible to its writer");
            }
            ExpiringLwwMapEdit::Clear => {
                editor.clear();
                assert!(editor.keys().is_empty(), "a clearing is visible to its writer");
            }
        }
    }

    fn show(value: &Self) -> Self::Shown {
        let live = value.at(Stamp::default());
        let mut shown = BTreeMap::new();
        for (key, inner) in live.iter() {
            let deadline = live.expires_at(key).expect("every listed key is found");
            assert!(!value.at(deadline).contains_key(key), "a key is hidden from its deadline on");
            shown.insert(key.clone(), (deadline.millis(), inner.clone()));
        }
        shown
    }

    fn facts(value: &Self) -> BTreeSet<String> {
        value.at(Stamp::default()).keys().map(|key| format!("{key:?}")).collect()
    }

    fn hard_cases() -> Vec<Case> {
        common_cases_with([Case::Tie])
    }
}
