//! `Serialize` implementations that output the visible value of each type, for UIs, logs and web pages.
//!
//! Equal states have equal output, so sets and maps are sorted by key. There is no `Deserialize`, because a
//! value without its dots cannot be merged. To store and load data, use the bytes of the document.
//! `json::to_serde` and `SetFrom` convert to and from plain types.

use serde::{Serialize, Serializer};

use crate::counter::{BoundedCounter, GCounter, PnCounter};
use crate::flag::{DwFlag, EwFlag};
use crate::map::{LwwMap, OrMap};
use crate::register::{LwwRegister, Max, Min, MvRegister, RankedRegister, Resolve, ResolvedRegister};
use crate::set::{GSet, OrSet, RwSet};
use crate::view::Crdt;

/// Serialises a type as another type that serde supports.
macro_rules! plain {
    ($([$($params:tt)*] $crdt:ty: $(#[$doc:meta])* |$value:ident| $plain:expr;)+) => {$(
        $(#[$doc])*
        impl<$($params)*> Serialize for $crdt {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                let $value = self;
                $plain.serialize(to)
            }
        }
    )+};
}

plain! {
    [] EwFlag: /// As whether it is enabled.
        |flag| flag.is_enabled();
    [] DwFlag: /// As whether it is enabled.
        |flag| flag.is_enabled();
    [V: Serialize] LwwRegister<V>: /// As the value that shows, if there is one.
        |register| register.get();
    [V: Serialize] RankedRegister<V>: /// As the value that shows, if there is one.
        |register| register.get();
    [V: Serialize + Clone, R: Resolve<V>] ResolvedRegister<V, R>: /// As the value that shows, if there is one.
        |register| register.get();
    [V: Serialize + PartialEq] MvRegister<V>: /// As the list of its values.
        |register| register.values();
    [V: Serialize + Ord] Max<V>: /// As the value, if there is one.
        |register| register.get();
    [V: Serialize + Ord] Min<V>: /// As the value, if there is one.
        |register| register.get();
    [K: Serialize + Ord] GSet<K>: /// As a list, ascending.
        |set| set.sorted();
    [K: Serialize + Ord] RwSet<K>: /// As a list, ascending.
        |set| set.sorted();
    [K: Serialize + Ord] OrSet<K>: /// As a list, ascending.
        |set| set.sorted();
}

/// Serialises as a map, sorted by key.
impl<K: Serialize + Ord, V: Serialize> Serialize for LwwMap<K, V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.sorted())
    }
}

/// Serialises as a map, sorted by key.
impl<K: Serialize + Ord, V: Crdt + Serialize> Serialize for OrMap<K, V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.sorted())
    }
}

/// Serialises a sum as a 64-bit number if it fits. Many formats support no larger numbers.
macro_rules! sums {
    ($($counter:ty, $small:ty, $serialize:ident;)+) => {$(
        /// Serialises as the counter's value.
        impl Serialize for $counter {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                match <$small>::try_from(self.value()) {
                    Ok(small) => small.serialize(to),
                    Err(_) => to.$serialize(self.value()),
                }
            }
        }
    )+};
}

sums! {
    GCounter, u64, serialize_u128;
    PnCounter, i64, serialize_i128;
    BoundedCounter, u64, serialize_u128;
}
