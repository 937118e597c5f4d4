//! A document has one causal context, not one per field.

use std::collections::BTreeMap;

use crdt_core::clock::CausalContext;
use crdt_core::{Crdt, Doc, Dot, LwwRegister, OrMap, OrSet, OrSetEditor, PnCounter, ReplicaId};

use super::sites::{Site, assert_same, both_orders, converged};

#[derive(Crdt, Debug)]
struct Page {
    title: LwwRegister<String>,
    tags: OrSet<u8>,
    visits: PnCounter,
}

/// Wrong design: each field has its own context, and all fields share one sequence of dots. The context of a
/// field then has as many runs as dots. A comparison of equal states costs as much as all writes ever made.
#[test]
fn fields_written_in_turn_leave_one_run() {
    let me = ReplicaId::from_u128(1);
    let mut field_contexts = [(); 3].map(|()| CausalContext::default());
    (1..=300).for_each(|seq| assert!(field_contexts[seq as usize % 3].insert(Dot::new(me, seq))));
    assert_eq!(field_contexts.map(|context| context.runs()), [100; 3], "the wrong contexts");

    let mut site = Site::<Page>::new(1);
    for round in 0..100 {
        let _ = site.edit(|page| page.title.set(format!("draft {round}")));
        let _ = site.edit(|page| page.tags.insert(round));
        let _ = site.edit(|page| page.visits.add(1));
    }
    assert_eq!((site.doc.context().runs(), site.doc.context().len()), (1, 300));
    assert!(Doc::from(site.doc.to_delta()).difference(&site.doc).is_empty());
    assert_eq!((site.doc.tags.len(), site.doc.visits.value()), (100, 100));
    assert_eq!(site.doc.title.get().map(String::as_str), Some("draft 99"));
}

/// Wrong design: a set owns a context at the root, but not in a map. It then needs two types.
#[test]
fn a_set_is_one_type_at_the_root_and_under_a_key() {
    let fill = |set: OrSetEditor<'_, u8>| set.extend([3, 1, 2]);
    let (mut root, mut map) = (Site::<OrSet<u8>>::new(1), Site::<OrMap<u8, OrSet<u8>>>::new(1));
    let _ = root.edit(fill);
    let _ = map.edit(|map| fill(map.entry(&9)));
    assert_eq!(root.doc.sorted(), [&1, &2, &3]);
    assert_eq!(map.doc.get(&9).unwrap().sorted(), root.doc.sorted());
    assert_eq!(map.doc.context(), root.doc.context());
    assert_eq!(map.doc.fingerprint(), root.doc.fingerprint(), "the dots are the same, and it knows no paths");
}

/// Wrong design: a struct is a product of lattices. It is then no store of dots, and cannot be the value of a
/// map.
#[test]
fn a_struct_in_a_map_is_removed_with_its_key() {
    both_orders::<OrMap<u8, Page>>(|mut a, mut b| {
        let written = a.edit(|pages| {
            pages.entry(&1).title.set("home".to_owned());
            pages.entry(&1).tags.insert(7);
            pages.entry(&1).visits.add(2);
        });
        b.merge(&written);
        let removal = b.edit(|pages| pages.remove(&1));
        assert_eq!(removal.dead().len(), 3, "all that was under the key");
        let visit = a.edit(|pages| pages.entry(&1).visits.add(1));
        assert_eq!(visit.entries().len(), 1);
        let both = converged(&[&a, &b]);
        let page = both.get(&1).unwrap();
        assert!(page.title.is_empty() && page.tags.is_empty());
        assert_eq!(page.visits.value(), 1, "the visit that the removal had not seen");
    });
}

/// A removal names a dot but no path. Without an index at the root, each level would have to search for the
/// dot or keep its own index.
#[test]
fn a_deeply_nested_removal_needs_only_one_dot() {
    both_orders::<OrMap<u8, OrMap<u8, Page>>>(|mut a, mut b| {
        let written = a.edit(|sites| {
            (0..20).for_each(|tag| sites.entry(&1).entry(&2).tags.insert(tag));
            sites.entry(&1).entry(&3).tags.insert(5);
            sites.entry(&2).entry(&2).tags.insert(5);
        });
        b.merge(&written);
        let removal = b.edit(|sites| sites.entry(&1).entry(&2).tags.remove(&5));
        assert!(removal.entries().is_empty());
        assert_eq!(removal.dead().iter().map(|(_, seqs)| seqs.len()).collect::<Vec<_>>(), [1]);
        assert!(removal.encode().unwrap().len() <= 24, "an id, a run, and the frame of both");
        a.merge(&removal);
        assert_same(&a.doc, &b.doc, "after the removal");
        let tags = |site: u8, page: u8| a.doc.get(&site).unwrap().get(&page).unwrap().tags.len();
        assert_eq!((tags(1, 2), tags(1, 3), tags(2, 2)), (19, 1, 1));
    });
}

/// Wrong design: if both sides have a dot, the merge also merges its payloads. This contradicts the fast
/// path, which reads no payload. If one dot has two payloads, other libraries panic or lose both. Such a dot
/// needs two writers with the same id. The merge here does not compare payloads, and does not fail.
#[test]
fn a_dot_with_two_payloads_is_left_as_it_is_on_either_side() {
    let joining = |left: &BTreeMap<Dot, u8>, right: &BTreeMap<Dot, u8>| {
        let mut joined = left.clone();
        right.iter().for_each(|(dot, payload)| {
            joined.entry(*dot).and_modify(|mine| *mine = (*mine).max(*payload)).or_insert(*payload);
        });
        joined
    };
    let dot = Dot::new(ReplicaId::from_u128(1), 1);
    let (left, right) = (BTreeMap::from([(dot, 1)]), BTreeMap::from([(dot, 2)]));
    assert!(left.keys().eq(right.keys()), "the fast path sees no difference");
    assert_ne!(joining(&left, &right), left, "and the wrong merge makes one");

    let (mut here, mut there) = (Site::<OrSet<u8>>::new(1), Site::<OrSet<u8>>::new(1));
    let (one, two) = (here.edit(|set| set.insert(1)), there.edit(|set| set.insert(2)));
    assert!(!here.merge(&two) && !there.merge(&one) && !here.merge_state(&there));
    assert_eq!((here.doc.sorted(), there.doc.sorted()), (vec![&1], vec![&2]));
    assert_eq!(here.doc.fingerprint(), there.doc.fingerprint());
    assert!(here.doc.difference(&there.doc).is_empty());
    // A removal removes the dot on all replicas, which then agree again.
    let removal = here.edit(|set| set.remove(&1));
    there.merge(&removal);
    assert!(here.doc.is_empty() && there.doc.is_empty());
    assert_same(&here.doc, &there.doc, "after the removal");
}
