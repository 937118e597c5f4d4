//! The memory of nested sets after most of their elements are removed.

use crdt_core::{Doc, OrMap, OrSet};

use crate::support::replica;

#[test]
fn nested_sets_free_the_memory_of_removed_elements() {
    let (mut me, mut sets) = (replica(1), Doc::<OrMap<u32, OrSet<u32>>>::new());
    let _ = sets.update(&mut me, |sets| (0..150).for_each(|key| sets.entry(&key).extend(0..200)));
    let full = sets.stats().bytes;
    let _ = sets.update(&mut me, |sets| (0..150).for_each(|key| sets.entry(&key).retain(|n| n % 10 == 0)));
    assert_eq!(sets.live_len(), 3_000);
    assert!(sets.stats().bytes < full / 2, "{} of {full} bytes", sets.stats().bytes);
}
