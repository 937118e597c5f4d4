//! Bugs in the sets and maps of other libraries.

use crdt_core::{Crdt, Delta, OrMap, OrSet};

use super::model::Model;
use super::sites::{Site, assert_same, both_orders, converged, every_order};

/// Bug in another library: an element stayed because both sides had it, although each side had removed the
/// other one's dot.
#[test]
fn crossing_removes_leave_nothing() {
    let (left, right) =
        (Model::new(&[(('a', 1), "x")], &[('b', 1)]), Model::new(&[(('b', 1), "x")], &[('a', 1)]));
    assert!(left.has("x") && right.has("x"), "the wrong merge keeps what both hold");
    assert!(!left.joined(&right).has("x"));

    every_order::<OrSet<u8>>(|mut a, mut b, mut c| {
        let (add_a, add_b) = (a.edit(|set| set.insert(7)), b.edit(|set| set.insert(7)));
        let mut d = Site::<OrSet<u8>>::new(4);
        c.merge(&add_a);
        d.merge(&add_b);
        let (remove_a, remove_b) = (c.edit(|set| set.remove(&7)), d.edit(|set| set.remove(&7)));
        [&add_b, &remove_b].into_iter().for_each(|delta| assert!(a.merge(delta)));
        [&add_a, &remove_a].into_iter().for_each(|delta| assert!(b.merge(delta)));
        assert!(a.doc.contains(&7) && b.doc.contains(&7), "each has one dot left");
        assert!(converged(&[&a, &b, &c, &d]).is_empty());
        assert!(converged(&[&d, &c, &b, &a]).is_empty());
        a.merge_state(&b);
        assert!(a.doc.is_empty() && a.doc.live_len() == 0);
    });
}

/// Bug in other libraries: a merge was skipped if this side had seen all dots of the other one. But a removal
/// does not create a dot, so it was lost.
#[test]
fn equal_contexts_do_not_hide_a_removal() {
    let mut holder = Model::new(&[(('a', 1), "x")], &[]);
    let remover = Model::new(&[], &[('a', 1)]);
    if !holder.seen.is_superset(&remover.seen) {
        holder.merge(&remover);
    }
    assert!(holder.has("x"), "the wrong fast path skips it");

    both_orders::<OrSet<u8>>(|mut a, mut b| {
        let _ = a.edit(|set| set.insert(7));
        b.merge_state(&a);
        let removal = b.edit(|set| set.remove(&7));
        assert_eq!(a.doc.context(), b.doc.context());
        assert_ne!(a.doc.fingerprint(), b.doc.fingerprint());
        assert_eq!(b.doc.delta_since(&a.doc.digest()), removal, "the digest alone is enough");
        assert_eq!(b.doc.difference(&a.doc), removal);
        assert!(a.doc.difference(&b.doc).is_empty(), "nothing goes the other way");
        assert!(a.merge_state(&b));
        assert!(a.doc.is_empty());
    });
}

/// Bug in another library: an entry was compared with the clock of the whole set, not with its own dot. Of
/// two concurrent additions, none was left.
#[test]
fn each_addition_is_tested_by_itself() {
    every_order::<OrSet<u8>>(|mut a, mut b, mut c| {
        let (add_a, add_b) = (a.edit(|set| set.insert(7)), b.edit(|set| set.insert(7)));
        assert_eq!(converged(&[&a, &b]).sorted(), [&7]);
        c.merge(&add_a);
        let _ = c.edit(|set| set.remove(&7));
        let half = converged(&[&a, &b, &c]);
        assert_eq!((half.sorted(), half.live_len()), (vec![&7], 1), "the other addition was not seen");
        c.merge(&add_b);
        let _ = c.edit(|set| set.remove(&7));
        assert!(converged(&[&a, &b, &c]).is_empty());
    });
}

/// Several replicas can add the same element. A removal must remove all additions that it has seen.
#[test]
fn a_removal_takes_every_copy_that_it_saw() {
    type Sets = OrMap<u8, OrSet<u8>>;
    let removals: [fn(&<Sets as Crdt>::Editor<'_>); 5] = [
        |map| assert!(map.entry(&1).remove(&7)),
        |map| map.entry(&1).clear(),
        |map| map.entry(&1).retain(|_| false),
        |map| assert!(map.remove(&1)),
        |map| map.clear(),
    ];
    for removal in removals {
        every_order::<Sets>(|mut a, mut b, mut c| {
            let (add_a, add_b) =
                (a.edit(|map| map.entry(&1).insert(7)), b.edit(|map| map.entry(&1).insert(7)));
            c.merge(&add_a);
            c.merge(&add_b);
            let delta = c.edit(|map| removal(&map));
            assert_eq!((delta.entries().len(), delta.dead().len(), c.doc.live_len()), (0, 2, 0));
            assert!(converged(&[&a, &b, &c]).is_empty());
        });
    }
}

/// Bug in other libraries: removals that arrived before their addition were kept in a list. A merge lost the
/// list, or only a merge read it.
#[test]
fn a_removal_that_comes_first_works_through_a_third_replica() {
    every_order::<OrSet<u8>>(|mut a, mut b, mut c| {
        let addition = a.edit(|set| set.insert(7));
        b.merge(&addition);
        let removal = b.edit(|set| set.remove(&7));
        let mut d = Site::<OrSet<u8>>::new(4);
        c.merge(&removal);
        d.merge_state(&c);
        for site in [&mut c, &mut d] {
            assert!(!site.merge(&addition), "it is gone before it comes");
            assert!(site.doc.is_empty() && site.doc.live_len() == 0);
        }
        let again = a.edit(|set| set.insert(7));
        d.merge(&again);
        assert_eq!(d.doc.sorted(), [&7], "a new addition is another dot");
        assert_same(&d.doc, &converged(&[&a, &b]), "by the removal first");
    });
}

/// Bug in another library: a nested removal waited for its addition under the parent key. The removal of the
/// parent deleted the waiting one.
#[test]
fn a_nested_removal_outlives_the_removal_of_its_parent() {
    every_order::<OrMap<u8, OrSet<u8>>>(|mut a, mut b, mut c| {
        let addition = a.edit(|map| map.entry(&1).insert(7));
        b.merge(&addition);
        let nested = b.edit(|map| map.entry(&1).remove(&7));
        c.merge(&nested);
        let _ = c.edit(|map| map.entry(&1).insert(8));
        let _ = c.edit(|map| assert!(map.remove(&1)));
        c.merge_state(&a);
        assert!(c.doc.is_empty(), "what was removed came back with the full state");
        assert!(converged(&[&a, &b, &c]).is_empty());
    });
}

/// Bugs in other libraries: additions that arrived out of order were dropped. The second key of a replica was rejected,
/// because its sequence number did not follow the last one of the entry.
#[test]
fn additions_by_one_replica_arrive_in_any_order() {
    let mut a = Site::<OrMap<u8, OrSet<u8>>>::new(1);
    for n in 0..6 {
        let _ = a.edit(|map| map.entry(&(n % 2)).insert(n));
    }
    let backwards = a.deltas.iter().rev().fold(Site::new(2), |mut site, delta| {
        assert!(site.merge(delta), "each of them is news");
        assert!(!site.merge(delta), "once");
        site
    });
    assert_eq!(backwards.doc.get(&0).unwrap().sorted(), [&0, &2, &4]);
    assert_eq!(backwards.doc.get(&1).unwrap().sorted(), [&1, &3, &5]);
    assert_same(&backwards.doc, &converged(&[&a]), "backwards");
}

/// Bug in another library: a context was sent as a version vector. All missing dots before the last one
/// counted as seen, and were later deleted everywhere.
#[test]
fn a_gap_is_not_closed_by_assumption() {
    let mut up_to_three = Model::new(&[(('a', 1), "one"), (('a', 3), "three")], &[('a', 2)]);
    up_to_three.merge(&Model::new(&[(('a', 2), "two")], &[]));
    assert!(!up_to_three.has("two"), "the wrong context loses it");

    every_order::<OrSet<u8>>(|mut a, mut b, mut c| {
        let deltas = [1, 2, 3].map(|n| a.edit(|set| set.insert(n)));
        b.merge(&deltas[0]);
        b.merge(&deltas[2]);
        c.merge_state(&b);
        assert_eq!(c.doc.context().runs(), 2);
        assert_eq!(c.doc.sorted(), [&1, &3]);
        a.merge_state(&c);
        assert_eq!(a.doc.len(), 3, "gossip back deletes nothing");
        c.merge(&deltas[1]);
        assert_eq!(c.doc.sorted(), [&1, &2, &3]);
        b.merge_state(&c);
        assert_same(&b.doc, &a.doc, "all have all");
    });
}

/// Bug in another library: a removal contained the whole version vector of its writer. Earlier additions that
/// were still on their way were accepted but never shown.
#[test]
fn a_removal_contains_only_the_removed_dots() {
    let whole_vector = Model::new(&[], &[('a', 1), ('a', 2)]);
    assert!(!whole_vector.joined(&Model::new(&[(('a', 1), "y")], &[])).has("y"), "the wrong removal");

    every_order::<OrSet<char>>(|mut a, mut b, mut c| {
        let kept = a.edit(|set| set.insert('y'));
        let gone = a.edit(|set| set.insert('x'));
        b.merge(&kept);
        b.merge(&gone);
        let _ = b.edit(|set| set.insert('z'));
        let removal = b.edit(|set| set.remove(&'x'));
        assert!(removal.entries().is_empty());
        assert_eq!(removal.context(), gone.context(), "exactly what it takes away");
        c.merge(&removal);
        c.merge(&kept);
        assert_eq!(c.doc.sorted(), [&'y']);
        assert_eq!(converged(&[&a, &b, &c]).sorted(), [&'y', &'z']);
    });
}

/// Bugs in other libraries: one change sent several deltas, some of them empty, or a removal sent none.
#[test]
fn one_edit_is_one_delta_of_its_size() {
    type Carts = OrMap<u8, OrMap<u8, OrSet<u8>>>;
    let mut a = Site::<Carts>::new(1);
    let size = |delta: &Delta<Carts>| (delta.entries().len(), delta.dead().len());
    let filled = a.edit(|carts| {
        let cart = carts.entry(&1).entry(&2);
        [1, 2, 3].into_iter().for_each(|item| cart.insert(item));
    });
    assert_eq!(size(&filled), (3, 0));
    assert_eq!(size(&a.edit(|carts| carts.entry(&1).entry(&2).insert(1))), (1, 1), "again");
    assert_eq!(size(&a.edit(|carts| carts.entry(&1).entry(&2).remove(&2))), (0, 1));
    assert_eq!(size(&a.edit(|carts| carts.remove(&1))), (0, 2), "a key, two levels above what is left");
    assert_eq!(size(&a.edit(|carts| carts.remove(&1))), (0, 0), "what is absent");
    assert_eq!(size(&a.edit(|carts| carts.entry(&1).entry(&2).contains(&1))), (0, 0), "a look");
    let in_and_out = a.edit(|carts| {
        carts.entry(&1).entry(&2).insert(9);
        carts.remove(&1);
    });
    assert_eq!(size(&in_and_out), (0, 1), "its own number, used up");
    assert!(converged(&[&a]).is_empty());
}

/// An empty map must equal a new one, at every level of nesting. In other libraries, removed keys left data
/// behind.
#[test]
fn a_map_that_was_emptied_is_like_a_fresh_one() {
    let mut site = Site::<OrMap<u16, OrMap<u8, OrSet<u8>>>>::new(1);
    for key in 0..500 {
        let _ = site.edit(|map| map.entry(&key).entry(&1).insert(1));
        let _ = site.edit(|map| match key % 3 {
            0 => map.remove(&key),
            1 => map.entry(&key).remove(&1),
            _ => map.entry(&key).entry(&1).remove(&1),
        });
        assert!(site.doc.is_bottom(), "key {key}");
    }
    assert_eq!((site.doc.len(), site.doc.live_len(), site.doc.context().runs()), (0, 0, 1));
}

/// Bug in another library: the state contained the unsent changes, and the merge of a remote delta reset
/// them.
#[test]
fn received_changes_do_not_alter_an_unsent_delta() {
    both_orders::<OrSet<u8>>(|mut a, mut b| {
        let mut pending = a.edit(|set| set.insert(1));
        pending.merge(a.edit(|set| set.insert(2)));
        let bytes = pending.encode().unwrap();
        b.merge(&a.edit(|set| set.insert(3)));
        let theirs = b.edit(|set| {
            set.clear();
            set.insert(4);
        });
        a.merge(&theirs);
        assert_eq!(pending.encode().unwrap(), bytes);
        b.merge(&pending);
        assert_eq!((b.doc.sorted(), a.doc.sorted()), (vec![&1, &2, &4], vec![&1, &2, &4]));
        assert_same(&a.doc, &b.doc, "after both");
    });
}

/// Bugs in other libraries: a removed key that was written again showed its old contents. A replaced value
/// returned, merged with the new one.
#[test]
fn a_replaced_value_has_nothing_of_the_old_one() {
    every_order::<OrMap<u8, OrSet<u8>>>(|mut a, mut b, mut c| {
        let old = a.edit(|map| [1, 2].into_iter().for_each(|n| map.entry(&1).insert(n)));
        b.merge(&old);
        c.merge(&old);
        let _ = b.edit(|map| {
            assert!(map.remove(&1));
            map.entry(&1).insert(9);
        });
        assert_eq!(converged(&[&a, &b, &c]).get(&1).unwrap().sorted(), [&9]);
        let _ = c.edit(|map| map.entry(&1).insert(3));
        let _ = a.edit(|map| map.entry(&1).insert(2));
        let all = converged(&[&a, &b, &c]);
        assert_eq!(all.get(&1).unwrap().sorted(), [&2, &3, &9], "and what was put in at the same time");
    });
}

/// Bug in another library: the removal of a key deleted the context of its value. The result then depended on
/// the order of merges.
#[test]
fn the_content_of_a_key_does_not_depend_on_the_order_of_merges() {
    for meetings in 0u32..64 {
        let [mut a, mut b, mut c] = [1, 2, 3].map(Site::<OrMap<u8, OrSet<u8>>>::new);
        let first = a.edit(|map| map.entry(&1).insert(1));
        b.merge(&first);
        merge_selected(&mut c, &a, &b, meetings);
        let _ = b.edit(|map| map.remove(&1));
        merge_selected(&mut c, &b, &a, meetings >> 2);
        let _ = a.edit(|map| map.entry(&1).insert(2));
        merge_selected(&mut c, &a, &b, meetings >> 4);
        let all = converged(&[&a, &b, &c]);
        assert_eq!(all.get(&1).unwrap().sorted(), [&2], "after meetings {meetings:b}");
        for site in [&mut a, &mut b, &mut c] {
            site.doc.merge_from(&all);
            assert_same(&site.doc, &all, "after the last meeting");
        }
    }
}

fn merge_selected(
    receiver: &mut Site<OrMap<u8, OrSet<u8>>>,
    first: &Site<OrMap<u8, OrSet<u8>>>,
    second: &Site<OrMap<u8, OrSet<u8>>>,
    mask: u32,
) {
    if mask & 1 == 1 {
        receiver.merge_state(first);
    }
    if mask & 2 == 2 {
        receiver.merge_state(second);
    }
}
