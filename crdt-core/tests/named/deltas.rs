//! Groups of deltas, their sizes and their entries.

use std::time::Duration;

use crdt_core::{Crdt, Delta, Doc, OrSet, PnCounter, Replica, ReplicaId, Text};

use super::sites::{Site, shuffle};
use crate::support::{pass, replica, through_bytes};
use crate::timing::within;

/// Bug in another library: each merge of a delta into a batch copied the batch. This took minutes instead of
/// milliseconds, and only in one order of the arguments.
#[test]
fn deltas_merge_into_a_batch_in_either_order() {
    let (mut doc, mut me) = (Doc::<OrSet<u32>>::default(), Replica::new(ReplicaId::from_u128(1)));
    let deltas: Vec<_> = (0..60_000).map(|n| doc.update(&mut me, |set| set.insert(n))).collect();
    let batch = within(Duration::from_secs(2), || {
        let mut batch = Delta::default();
        deltas.iter().for_each(|delta| batch.merge(delta.clone()));
        batch
    });
    let swapped = within(Duration::from_secs(2), || {
        deltas.iter().fold(Delta::default(), |batch, delta| {
            let mut longer = delta.clone();
            longer.merge(batch);
            longer
        })
    });
    assert_eq!(batch.entries().len(), 60_000);
    assert!(batch == swapped && batch == doc.to_delta());
}

/// A group must not contain a dot as both live and removed.
#[test]
fn a_group_is_the_same_in_every_order() {
    let (mut a, mut b) = (Site::<OrSet<u8>>::new(1), Site::<OrSet<u8>>::new(2));
    let _ = a.edit(|set| (0..5).for_each(|n| set.insert(n)));
    b.merge(&a.deltas[0]);
    let _ = b.edit(|set| set.insert(9));
    let _ = b.edit(|set| set.remove(&3));
    let _ = a.edit(|set| set.insert(1));
    let _ = b.edit(|set| set.insert(4));
    let mut deltas: Vec<_> = a.deltas.iter().chain(&b.deltas).cloned().collect();
    for round in 0..60 {
        shuffle(&mut deltas, round);
        let mut group = Delta::default();
        deltas.iter().for_each(|delta| group.merge(delta.clone()));
        let live: Vec<_> =
            group.entries().iter().map(|(dot, n)| (dot.replica.as_u128(), dot.seq, *n)).collect();
        assert_eq!(live, [(1, 1, 0), (1, 3, 2), (1, 6, 1), (2, 1, 9), (2, 2, 4)]);
        assert_eq!(
            format!("{:?}", group.dead().iter().map(|(_, seqs)| seqs).collect::<Vec<_>>()),
            "[{2,4-5}]"
        );
        assert!(through_bytes(&group) == group);
    }
}

#[test]
fn a_delta_has_counts_if_it_writes_a_counter_or_an_unknown_field() {
    #[derive(Crdt)]
    struct Old {
        #[crdt(tag = 1)]
        tags: OrSet<u8>,
    }

    #[derive(Crdt)]
    struct New {
        #[crdt(tag = 1)]
        tags: OrSet<u8>,
        #[crdt(tag = 2)]
        likes: PnCounter,
    }

    let mut doc = Doc::<New>::new();
    let tagged = doc.update(&mut replica(1), |post| post.tags.insert(1));
    let liked = doc.update(&mut replica(2), |post| post.likes.add(1));
    assert!(!tagged.has_counts());
    assert!(liked.has_counts());
    assert!(!pass::<New, Old>(&tagged).has_counts());
    assert!(pass::<New, Old>(&liked).has_counts());
}

#[test]
fn a_delta_without_runs_of_characters_lists_its_entries_without_a_copy() {
    let mut doc = Doc::<Text>::new();
    // Characters of different replicas form no run.
    for id in 0..100 {
        let _ = doc.update(&mut replica(id), |text| text.push_str("x"));
    }
    let delta = doc.to_delta();
    let heap = allocation_counter::measure(|| assert_eq!(delta.entries().len(), 100));
    assert!(heap.bytes_total < 100, "{heap:?}");
}
