//! Tests the set of seen dots, and the choice of the next dot.

use std::time::Duration;

use crdt_core::clock::CausalContext;
use crdt_core::codec::Limits;
use crdt_core::{Delta, Doc, Dot, LwwRegister, OrMap, OrSet, PnCounter, Replica, ReplicaId};

use super::sites::{Rng, Site, assert_same, both_orders, converged, shuffle};
use crate::support::through_bytes;
use crate::timing::within;

/// Bugs in other libraries: a restored or loaded state continued with the id of its writer. Other replicas
/// considered the new writes as seen, and dropped them.
#[test]
fn writes_after_a_restore_survive_under_a_new_id() {
    let mut a = Site::<OrSet<u8>>::new(1);
    let mut peer = Site::<OrSet<u8>>::new(2);
    let _ = a.edit(|set| set.insert(1));
    let backup = a.doc.encode().unwrap();
    let lost = a.edit(|set| set.insert(2));
    peer.merge_state(&a);

    // Wrong: start with the id of the backup. The new write gets the same dot as the lost one.
    let mut restored = Doc::<OrSet<u8>>::decode(&backup, &Limits::default()).unwrap();
    let again = restored.update(&mut Replica::new(a.me.id()), |set| set.insert(3));
    assert_eq!(again.entries()[0].0, lost.entries()[0].0);
    assert!(!Doc::from(peer.doc.to_delta()).merge(again), "nobody takes it in");

    let mut restored = Site::<OrSet<u8>>::new(3);
    restored.doc = Doc::decode(&backup, &Limits::default()).unwrap();
    let _ = restored.edit(|set| set.insert(3));
    assert_eq!(converged(&[&a, &peer, &restored]).sorted(), [&1, &2, &3]);
}

/// Bug in another library: the next sequence number came from the part of the context before the first gap.
/// Dots of the same replica had already arrived after the gap.
#[test]
fn local_dots_received_out_of_order_are_not_reused() {
    let mut before = Site::<OrSet<u8>>::new(1);
    let deltas = [1, 2, 3, 4].map(|n| before.edit(|set| set.insert(n)));
    for arrived in [&[0, 2][..], &[2, 0], &[0, 3, 1], &[2], &[1, 2, 3], &[3]] {
        let mut again = Site::<OrSet<u8>>::new(1);
        arrived.iter().for_each(|at| assert!(again.merge(&deltas[*at])));
        let last = arrived.iter().max().unwrap() + 1;
        let next = again.edit(|set| set.insert(9));
        assert_eq!(next.entries()[0].0.seq, last as u64 + 1, "after {arrived:?}");
        assert_eq!(again.doc.len(), arrived.len() + 1);
    }
}

/// A loaded state must count all dots of the writer that it has seen, live or removed.
#[test]
fn a_decoded_state_does_not_reuse_sequence_numbers() {
    let mut site = Site::<OrMap<u8, PnCounter>>::new(1);
    let _ = site.edit(|map| map.entry(&1).add(1));
    let _ = site.edit(|map| map.entry(&2).add(1));
    let _ = site.edit(|map| map.remove(&2));
    let used = site.doc.context().max(site.me.id());
    let mut loaded =
        Doc::<OrMap<u8, PnCounter>>::decode(&site.doc.encode().unwrap(), &Limits::default()).unwrap();
    let mut same_id = Replica::new(site.me.id());
    let next = loaded.update(&mut same_id, |map| map.entry(&1).add(1));
    assert_eq!(next.entries()[0].0.seq, used + 1);
    assert_eq!(loaded.get(&1).map(PnCounter::value), Some(2));
}

/// Bug in another library: a merge failed halfway, and left an empty store with its context. The next
/// exchange deleted all data everywhere. Here, only decoding can fail, before there is a delta.
#[test]
fn rejected_bytes_change_nothing() {
    both_orders::<OrSet<u8>>(|mut a, b| {
        let _ = a.edit(|set| (0..9).for_each(|n| set.insert(n)));
        let (bytes, fingerprint) = (a.doc.encode().unwrap(), a.doc.fingerprint());
        let mut rejected = 0;
        for at in 0..bytes.len() {
            let mut corrupted = bytes.clone();
            corrupted[at] ^= 0x80;
            match Delta::<OrSet<u8>>::decode(&corrupted[..], &Limits::default()) {
                Ok(other) => drop(Doc::from(other)),
                Err(_) => rejected += 1,
            }
        }
        assert!(rejected > 0);
        assert_eq!((a.doc.encode().unwrap(), a.doc.fingerprint()), (bytes, fingerprint));
        assert_eq!(converged(&[&a, &b]).len(), 9);
    });
}

/// Bug in other libraries: equality or bytes depended on the order of construction, so nodes exchanged data
/// forever.
#[test]
fn a_hundred_shuffled_constructions_are_one_state() {
    let mut sites = [1, 2, 3].map(Site::<OrMap<u8, OrMap<String, LwwRegister<u8>>>>::new);
    for n in 0..40u8 {
        let at = usize::from(n) % 3;
        let _ = sites[at].edit(|map| map.entry(&(n % 4)).entry(format!("key {}", n % 7).as_str()).set(n));
        if n % 6 == 5 {
            let _ = sites[at].edit(|map| map.remove(&(n % 4)));
            let state = Doc::from(sites[at].doc.to_delta());
            sites[(at + 1) % 3].doc.merge_from(&state);
        }
    }
    let mut deltas: Vec<_> = sites.iter().flat_map(|site| site.deltas.clone()).collect();
    let [a, b, c] = &sites;
    let expected = converged(&[a, b, c]);
    let bytes = expected.encode().unwrap();
    assert!(expected.len() > 1 && expected.live_len() > 10);
    for round in 0..100 {
        shuffle(&mut deltas, round);
        let mut doc = Doc::<OrMap<u8, OrMap<String, LwwRegister<u8>>>>::default();
        for delta in &deltas {
            doc.merge(delta.clone());
        }
        assert_eq!((doc.fingerprint(), &doc.encode().unwrap()), (expected.fingerprint(), &bytes), "{round}");
        assert!(doc == expected);
        assert_eq!(doc.keys().count(), expected.len());
    }
}

/// An incremental hash differs between equal states if one update of it is missing. States with only a few
/// blocks of dots do not reveal this.
#[test]
fn fingerprints_of_large_states_follow_every_change() {
    let mut site = Site::<OrSet<u32>>::new(1);
    let _ = site.edit(|set| (0..40_000).for_each(|n| set.insert(n)));
    let mut rng = Rng::new(3);
    for round in 0..12 {
        let _ = site.edit(|set| {
            (0..200).for_each(|_| {
                set.remove(&u32::try_from(rng.below(40_000)).unwrap());
            });
            set.insert(50_000 + round);
        });
        let built_at_once = Doc::<OrSet<u32>>::from(site.doc.to_delta());
        assert_eq!(site.doc.fingerprint(), built_at_once.fingerprint(), "round {round}");
        assert!(site.doc.difference(&built_at_once).is_empty());
    }
    let _ = site.edit(|set| set.clear());
    assert_eq!(site.doc.fingerprint(), Doc::<OrSet<u32>>::from(site.doc.to_delta()).fingerprint());
}

/// Bug in another library: contexts with gaps were compared incorrectly.
#[test]
fn contexts_with_gaps_compare_as_sets() {
    let a = ReplicaId::from_u128(1);
    let context_of = |numbers: &[u64]| numbers.iter().map(|seq| Dot::new(a, *seq)).collect::<CausalContext>();
    for left in 0u64..32 {
        for right in 0u64..32 {
            let bits =
                |mask: u64| (0..5).filter(|bit| mask >> bit & 1 == 1).map(|bit| bit + 1).collect::<Vec<_>>();
            let (one, other) = (context_of(&bits(left)), context_of(&bits(right)));
            assert_eq!(one == other, left == right);
            assert_eq!(one.is_superset(&other), left & right == right);
            assert_eq!(one.difference(&other), context_of(&bits(left & !right)));
            assert_eq!(one.intersection(&other), context_of(&bits(left & right)));
            let mut both = one.clone();
            assert_eq!(both.union_with(&other), left | right != left);
            assert_eq!(both, context_of(&bits(left | right)));
        }
    }
}

/// Returns a delta without entries whose context has all dots of `ids` replicas up to 2^62.
fn huge_context_delta(ids: u8) -> Delta<OrSet<u8>> {
    let mut bytes = vec![1, ids];
    (1..=ids).for_each(|id| bytes.extend(u128::from(id).to_be_bytes()));
    for _ in 0..ids {
        bytes.extend([0, 1, 0]);
        // The count of the following dots is 2^62 - 1, with seven bits per byte, the lowest first.
        bytes.extend([0xff; 8]);
        bytes.push(0x3f);
    }
    Delta::decode(&bytes, &Limits::default()).unwrap()
}

/// Bug in another library: a merge visited every dot in a context. Sixty bytes kept a machine busy for a
/// minute.
#[test]
fn the_cost_of_a_huge_context_depends_only_on_its_encoded_size() {
    let mut site = Site::<OrSet<u8>>::new(1);
    let _ = site.edit(|set| (0..200).for_each(|n| set.insert(n)));
    let mut gaps = Site::<OrSet<u8>>::new(2);
    site.deltas.iter().for_each(|delta| assert!(gaps.merge(delta)));
    let everything = huge_context_delta(5);
    assert_eq!(everything.dead().len(), u64::MAX, "more than there are numbers");
    within(Duration::from_secs(1), || {
        let mut group = site.doc.to_delta();
        group.merge(everything.clone());
        assert!(group.entries().is_empty());
        let before = site.doc.clone();
        assert!(site.merge(&everything) && !site.merge(&everything));
        assert!(site.doc.is_empty());
        assert_eq!(before.difference(&site.doc), Delta::default());
        assert_eq!(site.doc.difference(&before).dead().len(), u64::MAX);
        assert_eq!(through_bytes(&site.doc.to_delta()), everything);
        let mut transfer = site.doc.walk(&gaps.doc.context(), 10);
        while let Some(chunk) = transfer.next_chunk(&site.doc, 1, usize::MAX, |_| 0) {
            gaps.merge(&chunk);
        }
        assert_same(&gaps.doc, &site.doc, "after a walk");
        let next = gaps.edit(|set| set.insert(7));
        assert_eq!(next.entries().len(), 1, "others write on");
    });
}

/// Operations on ranges must be fast, even up to the largest sequence number.
#[test]
fn ranges_up_to_the_largest_sequence_number_are_fast() {
    within(Duration::from_secs(1), || {
        let ids = || (1..=50).map(ReplicaId::from_u128);
        let mut all = CausalContext::default();
        ids().for_each(|id| assert!(all.insert_range(id, 1, u64::MAX)));
        let mut most = CausalContext::default();
        ids().for_each(|id| {
            assert!(most.insert_range(id, 1, 1 << 61) | most.insert_range(id, 1 << 62, u64::MAX))
        });
        assert!(all.is_superset(&most) && !most.is_superset(&all));
        assert_eq!(all.difference(&most).runs(), 50);
        assert_eq!(all.intersection(&most), most);
        assert!(most.union_with(&all) && most == all && !most.union_with(&all));
        assert_eq!((all.len(), all.max(ReplicaId::from_u128(1))), (u64::MAX, u64::MAX));
    });
}

/// A peer can send removals of dots from invented writers. Ten thousand of them cost only their bytes, and do
/// not slow down other operations.
#[test]
fn removals_from_forged_writers_have_linear_cost() {
    let invented = |id: u128| {
        let mut bytes = vec![1, 1];
        bytes.extend((id << 64).to_be_bytes());
        bytes.extend([0, 1, 5, 0]);
        Delta::<OrSet<u8>>::decode(&bytes, &Limits::default()).unwrap()
    };
    let mut site = Site::<OrSet<u8>>::new(1);
    let _ = site.edit(|set| set.insert(7));
    within(Duration::from_secs(5), || (1..=10_000).for_each(|id| assert!(site.merge(&invented(id)))));
    assert_eq!((site.doc.len(), site.doc.live_len()), (1, 1));
    assert!(site.doc.encode().unwrap().len() < 10_001 * 21);
    within(Duration::from_secs(1), || {
        (0..100).for_each(|n| assert_eq!(site.edit(|set| set.insert(n)).entries().len(), 1));
    });
    let few = Limits { max_replicas: 100, ..Limits::default() };
    assert!(Delta::<OrSet<u8>>::decode(&site.doc.encode().unwrap(), &few).is_err(), "a limit stops them");
}

/// States are compared by the hashes of their blocks. Some hashes can be outdated on either side. This must
/// neither hide a difference nor report a false one. Each side removes another element, so the number of
/// elements is equal.
#[test]
fn a_difference_is_found_although_some_hashes_are_outdated() {
    const ELEMENTS: usize = 6_000; // more blocks than may await their hash
    const REMOVED: usize = 60;
    let (mut here, mut there) = (Site::<OrSet<usize>>::new(1), Site::<OrSet<usize>>::new(2));
    there.merge(&here.edit(|set| set.extend(0..ELEMENTS)));
    let mut rng = Rng::new(7);
    let stride = ELEMENTS / REMOVED;
    let elements = (0..REMOVED).map(|at| at * stride + rng.below(stride));
    let removal = |element| here.doc.stage(&mut here.me, |set| Ok::<_, ()>(set.remove(&element))).unwrap().1;
    let mut removals: Vec<_> = elements.map(removal).collect();
    shuffle(&mut removals, 7);
    for (round, pair) in removals.chunks(2).enumerate() {
        if round % 7 == 3 {
            // The hashes of a copy are up to date for other blocks than those of the original state.
            there.doc = Doc::from(there.doc.to_delta());
        }
        here.merge(&pair[0]);
        there.merge(&pair[1]);
        assert_eq!(here.doc.difference(&there.doc).dead(), pair[0].dead());
        assert_eq!(there.doc.difference(&here.doc).dead(), pair[1].dead());
        here.merge(&pair[1]);
        there.merge(&pair[0]);
        assert!(here.doc.difference(&there.doc).is_empty() && there.doc.difference(&here.doc).is_empty());
    }
    let (one, other) = (here.edit(|set| set.insert(1)), there.edit(|set| set.insert(2)));
    assert!(!here.doc.difference(&there.doc).is_empty() && !there.doc.difference(&here.doc).is_empty());
    here.merge(&other);
    there.merge(&one);
    assert_same(&here.doc, &there.doc, "after both");
    assert!(here.doc.difference(&there.doc).is_empty());
}
