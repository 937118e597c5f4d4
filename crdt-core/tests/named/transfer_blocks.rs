//! Compares the state transfer's fast path for entries without siblings with its general path.
//!
//! A type that can contain a text never takes the fast path. So the same edits run on a type alone, and on a struct
//! with that type and an empty text. Both must send the same dots in the same chunks.

use crdt_core::clock::CausalContext;
use crdt_core::codec::Wire;
use crdt_core::{Crdt, Doc, Dot, LwwMap, OrMap, OrSet, PnCounter, Text};

use super::sites::{Rng, Site, assert_same};

/// The entries and the dead dots of each chunk.
type Chunks = Vec<(Vec<Dot>, CausalContext)>;

/// Runs a random history and a transfer, during which the donor keeps writing. `edit` gets a key and a number below 4.
fn chunks_of<T: Wire>(seed: u64, edit: impl Fn(T::Editor<'_>, u16, usize)) -> Chunks {
    let mut rng = Rng::new(seed);
    let keys = [40, 700, 5_000][seed as usize % 3];
    let write = |site: &mut Site<T>, rng: &mut Rng| {
        site.edit(|editor| edit(editor, rng.below(keys) as u16, rng.below(4)))
    };
    let mut donor = Site::<T>::new(1);
    let mut other = Site::<T>::new(2);
    let mut receiver = Doc::<T>::default();
    // The dots of each writer span several blocks of 256, and concurrent writes of one key become siblings.
    for step in 0..700 {
        for site in [&mut donor, &mut other] {
            let delta = write(site, &mut rng);
            if seed % 2 == 1 && step % 7 == 0 {
                receiver.merge(delta);
            }
        }
    }
    donor.merge_state(&other);
    other.merge_state(&donor);
    let start = Doc::from(donor.doc.to_delta());

    let mut transfer = donor.doc.walk(&receiver.context(), usize::MAX);
    let mut chunks = Chunks::new();
    loop {
        let max_entries = [1, 3, 64, 300][rng.below(4)];
        let max_weight = [5, usize::MAX][rng.below(2)];
        let Some(chunk) = transfer.next_chunk(&donor.doc, max_entries, max_weight, |_| 2) else { break };
        chunks.push((chunk.first_dots().collect(), chunk.dead().clone()));
        receiver.merge(chunk);
        for _ in 0..rng.below(4) {
            let delta = write(&mut other, &mut rng);
            transfer.before_merge(&donor.doc, &delta).unwrap();
            donor.merge(&delta);
        }
    }
    assert_same(&receiver, &start, "after the transfer");
    chunks
}

macro_rules! same_chunks {
    ($name:ident, $type:ty, |$editor:ident, $key:ident, $choice:ident| $edit:expr) => {
        #[test]
        fn $name() {
            #[derive(Crdt)]
            struct WithText {
                inner: $type,
                text: Text,
            }
            const { assert!(WithText::HAS_RUNS && !<$type>::HAS_RUNS) };
            for seed in 0..12 {
                let fast = chunks_of::<$type>(seed, |$editor, $key, $choice| $edit);
                let general = chunks_of::<WithText>(seed, |outer, $key, $choice| {
                    let $editor = outer.inner;
                    $edit
                });
                assert_eq!(fast, general, "seed {seed}");
            }
        }
    };
}

same_chunks!(a_map_with_tombstones_and_conflicts, LwwMap<u16, u8>, |map, key, choice| match choice {
    0 => _ = map.remove(&key),
    _ => map.insert(key, choice as u8),
});

same_chunks!(a_set, OrSet<u16>, |set, key, choice| match choice {
    0 => _ = set.remove(&key),
    _ => set.insert(key),
});

same_chunks!(nested_maps, OrMap<u16, LwwMap<u16, u8>>, |map, key, choice| match choice {
    0 => _ = map.entry(&(key / 4)).remove(&key),
    _ => map.entry(&(key / 4)).insert(key, choice as u8),
});

same_chunks!(a_map_of_counters, OrMap<u16, PnCounter>, |map, key, choice| match choice {
    0 => _ = map.remove(&key),
    _ => map.entry(&key).add(1),
});
