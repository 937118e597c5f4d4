//! Other ways in which a value can be newer than its reader.

use crdt_core::{Doc, LwwMap, LwwRegister, OrMap};
use serde::{Deserialize, Serialize};

use super::{load, pass, replica};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Address {
    city: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Split {
    street: String,
    town: String,
}

/// The newer build has removed a field that the older one requires, and has changed a number to a text.
#[test]
fn values_with_another_schema_are_kept() {
    let mut a = replica(1);
    let mut new = Doc::<OrMap<u8, LwwRegister<Split>>>::default();
    let split = Split { street: "Main".to_owned(), town: "Oslo".to_owned() };
    let _ = new.update(&mut a, |map| map.entry(&1).set(split.clone()));
    let old: Doc<OrMap<u8, LwwRegister<Address>>> = load(&new);
    assert!(old.unreadable()[0].reason.contains("missing field"));
    assert_eq!(load::<_, OrMap<u8, LwwRegister<Split>>>(&old).get(&1).unwrap().get(), Some(&split));

    let mut texts = Doc::<LwwMap<u8, String>>::default();
    let delta = texts.update(&mut a, |map| map.insert(1, "seven".to_owned()));
    let mut numbers = Doc::<LwwMap<u8, u64>>::default();
    numbers.merge(pass(&delta));
    assert_eq!((numbers.len(), numbers.unreadable_len()), (0, 1));
    assert_eq!(numbers.fingerprint(), texts.fingerprint());
}

/// Every value in a register, a map or a set must be readable from its own bytes.
mod one_way {
    use std::collections::HashMap;

    use crdt_core::{Delta, Doc, LwwMap, LwwRegister, MvRegister, OrMap, OrSet};
    use serde::{Deserialize, Serialize};

    use super::super::replica;

    #[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
    struct Skips {
        #[serde(skip_serializing_if = "Option::is_none", with = "outer")]
        note: Option<u8>,
    }

    /// Requires the field, like types without a default.
    mod outer {
        use serde::{Deserialize, Deserializer, Serialize, Serializer};

        pub(super) fn serialize<S: Serializer>(note: &Option<u8>, to: S) -> Result<S::Ok, S::Error> {
            note.serialize(to)
        }

        pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u8>, D::Error> {
            Option::deserialize(from)
        }
    }

    #[derive(Clone, Debug, Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        rest: HashMap<String, u128>,
    }

    #[derive(Clone, Debug, Serialize, Deserialize)]
    struct Tree(Vec<Tree>);

    fn assert_rejected<T: crdt_core::codec::Wire>(edit: impl FnOnce(T::Editor<'_>), reason: &str) {
        let mut doc = Doc::<T>::default();
        let delta: Delta<T> = doc.update(&mut replica(1), edit);
        for bytes in [delta.encode(), delta.encode_compact(), doc.encode(), doc.encode_compact()] {
            let error = bytes.expect_err(reason).to_string();
            assert!(error.contains("cannot be read back") && error.contains(reason), "{error}");
        }
    }

    #[test]
    fn a_value_that_does_not_round_trip_is_rejected_when_encoded() {
        let skips = || Skips { note: None };
        assert_rejected::<LwwRegister<Skips>>(|r| r.set(skips()), "missing field");
        if crate::size::EXHAUSTIVE {
            assert_rejected::<MvRegister<Skips>>(|r| r.set(skips()), "missing field");
            assert_rejected::<OrSet<Skips>>(|s| s.insert(skips()), "missing field");
            assert_rejected::<LwwMap<u8, Skips>>(|m| m.insert(1, skips()), "missing field");
            assert_rejected::<LwwMap<Skips, u8>>(|m| m.insert(skips(), 1), "missing field");
            assert_rejected::<OrMap<Skips, OrSet<u8>>>(|m| m.entry(&skips()).extend([1, 2]), "missing field");
        }
        let flat = Flat { rest: HashMap::from([("wide".to_owned(), u128::MAX)]) };
        assert_rejected::<LwwRegister<Flat>>(|r| r.set(flat), "");
        let tree = (0..70).fold(Tree(Vec::new()), |tree, _| Tree(vec![tree]));
        assert_rejected::<LwwRegister<Tree>>(|r| r.set(tree), "nests deeper than 64 levels");
        let tree = (0..60).fold(Tree(Vec::new()), |tree, _| Tree(vec![tree]));
        assert!(
            Doc::<LwwRegister<Tree>>::default().update(&mut replica(1), |r| r.set(tree)).encode().is_ok()
        );
    }
}

/// Decoding a document as another type must fail with a clear error.
mod another_type {
    use crdt_core::codec::{DecodeError, Limits, Wire};
    use crdt_core::{
        BoundedCounter, Crdt, Doc, EwFlag, GCounter, LwwMap, LwwRegister, OrMap, OrSet, PnCounter,
    };

    use super::super::replica;

    fn assert_rejected<A: Wire, B: Wire>(edit: impl FnOnce(A::Editor<'_>)) {
        let mut doc = Doc::<A>::default();
        let _ = doc.update(&mut replica(1), edit);
        for bytes in [doc.encode_content().unwrap(), doc.encode_compact_content().unwrap()] {
            let read = Doc::<B>::decode(&bytes, &Limits::default());
            let error = read.err().expect("another type");
            assert!(matches!(error, DecodeError::OtherType { .. }), "{error}");
            let text = error.to_string();
            assert!(
                text.contains("written by another type or an older struct") && text.contains("#[crdt(tag")
            );
        }
    }

    #[test]
    fn a_document_of_another_type_is_rejected_as_a_type_mismatch() {
        assert_rejected::<PnCounter, GCounter>(|sum| sum.sub(5));
        assert_rejected::<OrSet<u64>, OrSet<String>>(|set| set.extend([1, 2]));
        assert_rejected::<OrSet<String>, LwwMap<String, u8>>(|set| set.insert("a".to_owned()));
        assert_rejected::<LwwRegister<String>, LwwRegister<u64>>(|title| title.set("a".to_owned()));
        assert_rejected::<EwFlag, OrSet<u8>>(|flag| flag.enable());
        assert_rejected::<BoundedCounter, PnCounter>(|stock| stock.add(7));
        assert_rejected::<OrMap<u8, PnCounter>, PnCounter>(|map| map.entry(&9).add(1));
    }

    #[derive(Crdt)]
    struct First {
        sold: PnCounter,
        name: LwwRegister<String>,
        stars: LwwRegister<u8>,
    }

    /// A new field at the top moved the others.
    #[derive(Crdt)]
    struct Moved {
        tags: OrSet<String>,
        sold: PnCounter,
        name: LwwRegister<String>,
        stars: LwwRegister<u8>,
    }

    /// The tags keep the numbers of the old fields.
    #[derive(Crdt)]
    struct Tagged {
        #[crdt(tag = 4)]
        tags: OrSet<String>,
        #[crdt(tag = 1)]
        sold: PnCounter,
        #[crdt(tag = 2)]
        name: LwwRegister<String>,
        #[crdt(tag = 3)]
        stars: LwwRegister<u8>,
    }

    #[test]
    fn the_error_for_moved_fields_suggests_tags() {
        assert_rejected::<First, Moved>(|shop| shop.sold.add(1));
        assert_rejected::<First, Moved>(|shop| shop.stars.set(5));
        let mut first = Doc::<First>::default();
        let _ = first.update(&mut replica(1), |shop| {
            shop.sold.add(1);
            shop.name.set("a".to_owned());
            shop.stars.set(5);
        });
        let tagged: Doc<Tagged> = super::load(&first);
        assert_eq!((tagged.sold.value(), tagged.stars.get(), tagged.tags.len()), (1, Some(&5), 0));
        assert_eq!(tagged.name.get().map(String::as_str), Some("a"));
        let moved: Result<Doc<Moved>, _> = Doc::decode(&first.encode_content().unwrap(), &Limits::default());
        assert!(moved.is_err());
    }
}
