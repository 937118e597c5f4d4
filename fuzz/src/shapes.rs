//! The types that are fuzzed, and a common interface to them.

mod ordered;
mod small;

pub use small::Mixed;

use std::fmt::Debug;
use std::hash::Hash;

use crdt_core::codec::Wire;
use crdt_core::view::Reset;
use crdt_core::{
    Crdt, DwFlag, EwFlag, GCounter, GSet, List, LwwMap, LwwRegister, Max, Min, MvRegister, OrMap, OrSet,
    PnCounter, RankedRegister, ResolvedRegister, RwSet, Text,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A replicated type in the fuzz targets.
pub trait Shape: Wire + Reset + Clone {
    /// Returns all visible data, in an order that does not depend on the history.
    ///
    /// # Panics
    /// If two ways to read the same data disagree.
    fn reading(&self) -> String;

    /// Makes a deterministic edit that depends on `salt`.
    fn scribble(editor: &Self::Editor<'_>, salt: u8);

    /// Whether `after` shows the write that [`scribble`](Shape::scribble) made to `before`.
    fn shows(before: Option<&Self>, after: &Self, salt: u8) -> bool;

    /// Whether the entry can have several encodings. Only then can equal deltas have different bytes.
    ///
    /// The envelope has one encoding. In MessagePack, a value has several, and the encoder writes one of them.
    fn has_forms(entry: &Self::Entry) -> bool {
        let _ = entry;
        true
    }
}

/// A key or value, made from a byte.
pub trait Sample: Clone + Debug + PartialEq + Serialize + DeserializeOwned + 'static {
    /// Whether a value can have several encodings in MessagePack.
    const HAS_FORMS: bool = true;

    /// Returns one of a few values, so that keys often collide.
    fn sample(salt: u8) -> Self;
}

/// A sample that can be a key.
pub trait Key: Sample + Eq + Hash + Ord {}

impl<K: Sample + Eq + Hash + Ord> Key for K {}

impl Sample for bool {
    const HAS_FORMS: bool = false;

    fn sample(salt: u8) -> Self {
        salt & 1 == 1
    }
}

impl Sample for u8 {
    fn sample(salt: u8) -> Self {
        salt % 8
    }
}

impl Sample for f64 {
    fn sample(salt: u8) -> Self {
        f64::from(salt) / 2.0
    }
}

impl Sample for String {
    fn sample(salt: u8) -> Self {
        ["", "a", "b", "apple", "a string of thirty-two bytes or more"][usize::from(salt) % 5].to_owned()
    }
}

/// A user-defined value type: nested, optional, and with every kind of variant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Note {
    /// A variant without content.
    Nothing,
    /// A variant with one value.
    Text(String),
    /// A variant with several values.
    Pair(i64, char),
    /// A variant with named fields that contains the type itself.
    Thread {
        /// The contained notes.
        notes: Vec<Note>,
        /// An optional number.
        rank: Option<u128>,
    },
}

impl Sample for Note {
    fn sample(salt: u8) -> Self {
        match salt % 4 {
            0 => Self::Nothing,
            1 => Self::Text(String::sample(salt / 4)),
            2 => Self::Pair(-i64::from(salt), '€'),
            _ => Self::Thread { notes: vec![Self::sample(salt / 4)], rank: Some(1 << (salt / 2)) },
        }
    }
}

/// A struct with a field of every type.
///
/// The document code is monomorphized for each document type. One large type compiles much faster than many small ones,
/// and inputs still reach the code of each field.
#[derive(Clone, Crdt, Debug)]
pub struct Shop {
    /// A set.
    #[crdt(tag = 1)]
    pub tags: OrSet<u8>,
    /// A register.
    #[crdt(tag = 2)]
    pub name: LwwRegister<u8>,
    /// A map of registers.
    #[crdt(tag = 3)]
    pub profile: LwwMap<u8, u8>,
    /// A counter.
    #[crdt(tag = 4)]
    pub sold: PnCounter,
    /// A map of sets.
    #[crdt(tag = 5)]
    pub carts: OrMap<u8, OrSet<u8>>,
    /// A map of counters.
    #[crdt(tag = 6)]
    pub stock: OrMap<u8, PnCounter>,
    /// A map of structs.
    #[crdt(tag = 7)]
    pub shelves: OrMap<u8, Shelf>,
    /// A register with a nested value.
    #[crdt(tag = 8)]
    pub note: LwwRegister<Note>,
    /// A map with string keys and float values, which can be NaN.
    #[crdt(tag = 9)]
    pub prices: LwwMap<String, f64>,
    /// An enable-wins flag.
    #[crdt(tag = 10)]
    pub open: EwFlag,
    /// A disable-wins flag.
    #[crdt(tag = 11)]
    pub access: DwFlag,
    /// A multi-value register.
    #[crdt(tag = 12)]
    pub votes: MvRegister<bool>,
    /// A register in which the higher rank wins.
    #[crdt(tag = 13)]
    pub offer: RankedRegister<(u8, bool)>,
    /// A register with a resolver.
    #[crdt(tag = 14)]
    pub mixed: ResolvedRegister<u8, Mixed>,
    /// A maximum.
    #[crdt(tag = 15)]
    pub most: Max<u8>,
    /// A minimum.
    #[crdt(tag = 16)]
    pub least: Min<u8>,
    /// A map of grow-only sets.
    #[crdt(tag = 17)]
    pub seen: OrMap<bool, GSet<String>>,
    /// A remove-wins set.
    #[crdt(tag = 18)]
    pub guests: RwSet<String>,
    /// A text.
    #[crdt(tag = 19)]
    pub text: Text,
    /// A list of texts.
    #[crdt(tag = 20)]
    pub lines: List<Text>,
}

/// A struct inside a map inside a struct.
#[derive(Clone, Crdt, Debug)]
pub struct Shelf {
    /// A grow-only counter.
    #[crdt(tag = 1)]
    pub visits: GCounter,
    /// A map at the third level.
    #[crdt(tag = 2)]
    pub labels: OrMap<bool, LwwRegister<u8>>,
}

/// [`Shop`] in an older build that lacks most of its fields.
#[derive(Clone, Crdt, Debug)]
pub struct OldShop {
    /// A set.
    #[crdt(tag = 1)]
    pub tags: OrSet<u8>,
    /// A map of structs.
    #[crdt(tag = 7)]
    pub shelves: OrMap<u8, OldShelf>,
}

/// [`Shelf`] in the same older build.
#[derive(Clone, Crdt, Debug)]
pub struct OldShelf {
    /// A grow-only counter.
    #[crdt(tag = 1)]
    pub visits: GCounter,
}

impl Shape for GCounter {
    fn reading(&self) -> String {
        assert!(!self.is_empty() || self.value() == 0, "an empty counter shows {}", self.value());
        self.value().to_string()
    }

    fn scribble(editor: &Self::Editor<'_>, salt: u8) {
        editor.add(u64::from(salt) + 1);
    }

    fn shows(before: Option<&Self>, after: &Self, salt: u8) -> bool {
        after.value() == before.map_or(0, Self::value) + u128::from(salt) + 1
    }
}

impl Shape for PnCounter {
    fn reading(&self) -> String {
        assert!(!self.is_empty() || self.value() == 0, "an empty counter shows {}", self.value());
        self.value().to_string()
    }

    fn scribble(editor: &Self::Editor<'_>, salt: u8) {
        editor.sub(u64::from(salt) + 1);
    }

    fn shows(before: Option<&Self>, after: &Self, salt: u8) -> bool {
        after.value() == before.map_or(0, Self::value) - i128::from(salt) - 1
    }

    fn has_forms(_entry: &Self::Entry) -> bool {
        false
    }
}

impl<V: Sample> Shape for LwwRegister<V> {
    fn reading(&self) -> String {
        assert_eq!(self.get().is_none(), self.is_empty());
        assert_eq!(self.stamp().is_none(), self.is_empty());
        let siblings: Vec<_> = self.siblings().collect();
        format!("{:?} of {siblings:?} at {:?}", self.get(), self.stamp())
    }

    fn scribble(editor: &Self::Editor<'_>, salt: u8) {
        editor.set(V::sample(salt));
    }

    fn shows(_before: Option<&Self>, after: &Self, salt: u8) -> bool {
        after.get() == Some(&V::sample(salt)) && after.siblings().len() == 1
    }
}

impl<K: Key> Shape for OrSet<K> {
    fn reading(&self) -> String {
        let sorted = self.sorted();
        assert!(sorted.is_sorted_by(|a, b| a < b), "an element twice in {sorted:?}");
        assert_eq!((sorted.len(), sorted.is_empty()), (self.len(), self.is_empty()));
        assert!(sorted.iter().all(|element| self.contains(*element)));
        format!("{sorted:?}")
    }

    fn scribble(editor: &Self::Editor<'_>, salt: u8) {
        editor.insert(K::sample(salt));
    }

    fn shows(_before: Option<&Self>, after: &Self, salt: u8) -> bool {
        after.contains(&K::sample(salt))
    }
}

impl<K: Key, V: Sample> Shape for LwwMap<K, V> {
    fn reading(&self) -> String {
        let sorted = self.sorted();
        assert!(sorted.is_sorted_by(|a, b| a.0 < b.0), "a key twice in {sorted:?}");
        assert_eq!((sorted.len(), sorted.is_empty()), (self.len(), self.is_empty()));
        let shown = sorted.iter().map(|(key, value)| {
            // Compare the text, because NaN is not equal to itself.
            assert_eq!(format!("{:?}", self.get(*key)), format!("{:?}", Some(value)));
            format!("{key:?}: {:?} at {:?}", self.siblings(*key).collect::<Vec<_>>(), self.stamp(*key))
        });
        let shown: Vec<String> = shown.collect();
        let mut conflicts: Vec<_> = self.conflicts().collect();
        conflicts.sort_unstable();
        format!("{shown:?} with conflicts {conflicts:?}")
    }

    fn scribble(editor: &Self::Editor<'_>, salt: u8) {
        editor.insert(K::sample(salt), V::sample(salt));
    }

    fn shows(_before: Option<&Self>, after: &Self, salt: u8) -> bool {
        let key = K::sample(salt);
        after.get(&key) == Some(&V::sample(salt)) && after.siblings(&key).count() == 1
    }
}

impl<K: Key, V: Shape> Shape for OrMap<K, V> {
    fn reading(&self) -> String {
        let sorted = self.sorted();
        assert!(sorted.is_sorted_by(|a, b| a.0 < b.0), "a key twice");
        assert_eq!((sorted.len(), sorted.is_empty()), (self.len(), self.is_empty()));
        assert!(sorted.iter().all(|(key, _)| self.contains_key(*key) && self.get(*key).is_some()));
        let shown: Vec<String> =
            sorted.iter().map(|(key, value)| format!("{key:?}: {}", value.reading())).collect();
        format!("{shown:?}")
    }

    fn scribble(editor: &Self::Editor<'_>, salt: u8) {
        V::scribble(&editor.entry(&K::sample(salt)), salt);
    }

    fn shows(before: Option<&Self>, after: &Self, salt: u8) -> bool {
        let key = K::sample(salt);
        let before = before.and_then(|before| before.get(&key));
        match after.get(&key) {
            Some(after) => V::shows(before, after, salt),
            // The key is absent if the hostile delta has hidden the write, for example with a sum of zero.
            None => false,
        }
    }

    fn has_forms((_, entry): &Self::Entry) -> bool {
        K::HAS_FORMS || V::has_forms(entry)
    }
}

/// Implements `Shape` for structs, field by field. The entry variants in parentheses have only one encoding.
macro_rules! fields {
    ($($shape:ident($entry:ident: $($exact:ident),*): $($field:ident),*;)*) => {$(
        impl Shape for $shape {
            fn reading(&self) -> String {
                [$(self.$field.reading()),*].join("; ")
            }

            fn scribble(editor: &Self::Editor<'_>, salt: u8) {
                $(scribble_on(|it: &Self| &it.$field, &editor.$field, salt);)*
            }

            fn shows(before: Option<&Self>, after: &Self, salt: u8) -> bool {
                true $(&& Shape::shows(before.map(|it| &it.$field), &after.$field, salt))*
            }

            fn has_forms(entry: &Self::Entry) -> bool {
                !matches!(entry, $($entry::$exact(_))|*)
            }
        }
    )*};
}

fields! {
    Shop(ShopEntry: Sold, Access, Text): tags, name, profile, sold, carts, stock, shelves, note, prices, open, access, votes, offer, mixed, most, least,
        seen, guests, text, lines;
    Shelf(ShelfEntry: Visits): visits, labels;
    OldShop(OldShopEntry: Unknown): tags, shelves;
    OldShelf(OldShelfEntry: Visits): visits;
}

/// Writes to a field. The first argument only names its type.
fn scribble_on<S, V: Shape>(_: impl Fn(&S) -> &V, editor: &V::Editor<'_>, salt: u8) {
    V::scribble(editor, salt);
}
