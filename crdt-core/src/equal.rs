//! `PartialEq` and `Eq` for the built-in CRDT types, so that a struct of them can derive both.
//!
//! Two values are equal if their visible content is equal, regardless of which replicas wrote it. Documents compare
//! their dots instead.

use core::hash::Hash;

use crate::counter::{BoundedCounter, GCounter, PnCounter};
use crate::flag::{DwFlag, EwFlag};
#[cfg(feature = "json")]
use crate::json::Json;
use crate::list::List;
use crate::map::{LwwMap, OrMap};
use crate::register::{LwwRegister, Max, Min, MvRegister, RankedRegister, Resolve, ResolvedRegister};
use crate::set::{GSet, OrSet, RwSet};
use crate::view::Crdt;

macro_rules! equal {
    ($([$($params:tt)*] $crdt:ty: |$one:ident, $other:ident| $is_equal:expr;)+) => {$(
        /// Compares the visible content, and ignores its writers.
        impl<$($params)*> PartialEq for $crdt {
            fn eq(&self, $other: &Self) -> bool {
                let $one = self;
                $is_equal
            }
        }
    )+};
}

equal! {
    [] GCounter: |one, other| one.value() == other.value();
    [] PnCounter: |one, other| one.value() == other.value();
    [] BoundedCounter: |one, other| one.value() == other.value();
    [] EwFlag: |one, other| one.is_enabled() == other.is_enabled();
    [] DwFlag: |one, other| one.is_enabled() == other.is_enabled();
    [V: PartialEq] LwwRegister<V>: |one, other| one.get() == other.get();
    [V: PartialEq] RankedRegister<V>: |one, other| one.get() == other.get();
    [V: PartialEq + Clone, R: Resolve<V>] ResolvedRegister<V, R>: |one, other| one.get() == other.get();
    [V: Ord] Max<V>: |one, other| one.get() == other.get();
    [V: Ord] Min<V>: |one, other| one.get() == other.get();
    [V: PartialEq] MvRegister<V>: |one, other| {
        let one = one.values();
        let other = other.values();
        one.len() == other.len() && one.iter().all(|value| other.contains(value))
    };
    [K: Hash + Eq] GSet<K>: |one, other| one.len() == other.len() && one.is_subset(other);
    [K: Hash + Eq] OrSet<K>: |one, other| one.len() == other.len() && one.is_subset(other);
    [K: Hash + Eq] RwSet<K>: |one, other| one.len() == other.len() && one.is_subset(other);
    [K: Hash + Eq, V: PartialEq] LwwMap<K, V>: |one, other| {
        one.len() == other.len() && one.iter().all(|(key, value)| other.get(key) == Some(value))
    };
    [K: Hash + Eq, V: Crdt + PartialEq] OrMap<K, V>: |one, other| {
        one.len() == other.len() && one.iter().all(|(key, value)| other.get(key) == Some(value))
    };
    [V: PartialEq] List<V>: |one, other| one.iter().eq(other.iter());
}

#[cfg(feature = "json")]
equal! {
    [] Json: |one, other| one.value() == other.value();
}

impl Eq for GCounter {}
impl Eq for PnCounter {}
impl Eq for BoundedCounter {}
impl Eq for EwFlag {}
impl Eq for DwFlag {}
impl<V: Eq> Eq for LwwRegister<V> {}
impl<V: Eq> Eq for RankedRegister<V> {}
impl<V: Eq + Clone, R: Resolve<V>> Eq for ResolvedRegister<V, R> {}
impl<V: Ord> Eq for Max<V> {}
impl<V: Ord> Eq for Min<V> {}
impl<V: Eq> Eq for MvRegister<V> {}
impl<K: Hash + Eq> Eq for GSet<K> {}
impl<K: Hash + Eq> Eq for OrSet<K> {}
impl<K: Hash + Eq> Eq for RwSet<K> {}
impl<K: Hash + Eq, V: Eq> Eq for LwwMap<K, V> {}
impl<K: Hash + Eq, V: Crdt + Eq> Eq for OrMap<K, V> {}
impl<V: Eq> Eq for List<V> {}
#[cfg(feature = "json")]
impl Eq for Json {}
