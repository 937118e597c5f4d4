//! A document with many gaps or replica ids behaves the same after a load.

use crdt_core::codec::Limits;
use crdt_core::{Doc, OrSet, Replica, ReplicaId};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::size::cases;

proptest! {
    #![proptest_config(cases(64))]

    /// Replica 0 has many gaps. The others leave the id table and return to it, before and after the first fingerprint.
    #[test]
    fn a_loaded_row_equals_one_that_was_never_saved(
        rounds in vec(vec((prop_oneof![Just(0), 0..300usize], 0..40u32, any::<bool>()), 0..900), 3),
    ) {
        let mut writers: Vec<_> = (0..300).map(|id| Replica::new(ReplicaId::from_u128(id))).collect();
        let [mut kept, mut loaded, mut other] = <[Doc<OrSet<u32>>; 3]>::default();
        for round in rounds {
            let hashed = loaded.clone();
            prop_assert_eq!(hashed.fingerprint(), kept.fingerprint());
            let mut copies = [loaded, hashed];
            for (writer, element, has_gap) in round {
                if has_gap {
                    let _ = other.update(&mut writers[writer], |set| set.insert(0));
                }
                let change = kept.update(&mut writers[writer], |set| set.insert(element));
                for copy in &mut copies {
                    copy.merge(change.clone());
                }
            }
            // A delta finds its live and removed dots in another way than a document.
            let bytes = kept.to_delta().encode()?;
            for copy in copies {
                prop_assert_eq!((copy.fingerprint(), copy.context()), (kept.fingerprint(), kept.context()));
                prop_assert_eq!(&copy.encode_content()?, &bytes);
            }
            loaded = Doc::decode(&bytes, &Limits::default())?;
        }
    }
}

#[test]
fn a_load_takes_little_memory_for_replicas_without_entries() {
    let mut row = Doc::<OrSet<u32>>::new();
    for id in 0..1_000 {
        let _ = row.update(&mut Replica::new(ReplicaId::from_u128(id)), |set| set.insert(0));
    }
    let bytes = row.encode_content().unwrap();
    let heap = allocation_counter::measure(|| row = Doc::decode(&bytes, &Limits::default()).unwrap());
    assert!(heap.bytes_total <= 200_000, "{heap:?}");
    assert!(row.stats().bytes <= 25_000);
}
