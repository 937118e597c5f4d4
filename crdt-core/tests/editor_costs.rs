//! The work of reads inside an update, counted in calls of the key's methods.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};

use crdt_core::view::Reset;
use crdt_core::{Crdt, Doc, GCounter, LwwMap, OrMap, OrSet};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::size::cases;
use crate::support::replica;

thread_local! {
    static HASHES: Cell<u32> = const { Cell::new(0) };
    static CLONES: Cell<u32> = const { Cell::new(0) };
}

#[derive(Debug, PartialEq, Eq)]
struct Key(u32);

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        HASHES.set(HASHES.get() + 1);
        self.0.hash(state);
    }
}

impl Clone for Key {
    fn clone(&self) -> Self {
        CLONES.set(CLONES.get() + 1);
        Self(self.0)
    }
}

/// Returns the numbers of hashes and clones.
fn count_key_calls(run: impl FnOnce()) -> (u32, u32) {
    HASHES.set(0);
    CLONES.set(0);
    run();
    (HASHES.get(), CLONES.get())
}

#[derive(Crdt)]
struct Tenant {
    counts: OrMap<Key, GCounter>,
    logins: LwwMap<Key, Key>,
    online: OrSet<Key>,
}

fn insert(tenant: &TenantEditor<'_>, key: u32) {
    tenant.counts.entry(&Key(key)).add(1);
    tenant.logins.insert(Key(key), Key(key));
    tenant.online.insert(Key(key));
}

fn tenants(keys: u32) -> Doc<OrMap<u8, Tenant>> {
    let mut doc = Doc::<OrMap<u8, Tenant>>::new();
    let _ = doc.update(&mut replica(1), |all| (0..keys).for_each(|key| insert(&all.entry(&0), key)));
    doc
}

#[test]
fn a_nested_lookup_visits_neither_keys_nor_tombstones() {
    let mut doc = tenants(2_000);
    let _ = doc.update(&mut replica(2), |all| all.entry(&0).counts.retain(|key, _| key.0 == 1_999));
    let _ = doc.update(&mut replica(3), |all| {
        assert_eq!(
            count_key_calls(|| assert_eq!(all.get(&0).map(|tenant| tenant.counts.len()), Some(1))),
            (0, 0)
        );
        for key in 0..2_000 {
            insert(&all.entry(&1), key);
        }
        assert_eq!(count_key_calls(|| assert!(all.contains_key(&0) && all.contains_key(&1))), (0, 0));
        all.entry(&0).counts.remove(&Key(1_999));
        assert!(count_key_calls(|| assert!(all.entry(&0).counts.is_empty())).0 <= 3);
    });
}

#[test]
fn no_removal_from_a_large_set_copies_the_remaining_elements() {
    let mut me = replica(1);
    let mut doc = Doc::<OrSet<Key>>::new();
    let _ = doc.update(&mut me, |set| set.extend((0..12_000).map(Key)));
    for key in 0..12_000 {
        let (_, clones) = count_key_calls(|| _ = doc.update(&mut me, |set| set.remove(&Key(key))));
        assert!(clones <= 2_048, "{clones} copies");
    }
}

#[test]
fn retain_borrows_the_stored_keys_and_values() {
    let _ = tenants(100).update(&mut replica(2), |all| {
        assert_eq!(count_key_calls(|| all.entry(&0).logins.retain(|_, _| true)), (0, 0));
        assert_eq!(count_key_calls(|| all.entry(&0).counts.retain(|_, count| count.value() == 1)), (0, 0));
    });
}

#[test]
fn a_length_and_a_first_item_after_a_change_do_not_visit_the_other_keys() {
    let calls = [100, 3_000].map(|keys| {
        let mut counted = (0, 0);
        let _ = tenants(keys).update(&mut replica(2), |all| {
            let tenant = all.entry(&0);
            insert(&tenant, 7);
            let TenantEditor { counts, logins, online, .. } = &tenant;
            counted = count_key_calls(|| {
                assert_eq!([counts.len(), logins.len(), online.len()], [keys as usize; 3]);
                let firsts =
                    (counts.iter().next().unwrap().0, logins.iter().next().unwrap().0, online.iter().next());
                assert_eq!(firsts, (Key(0), Key(0), Some(Key(0))));
            });
        });
        counted
    });
    assert_eq!(calls[0], calls[1]);
}

#[test]
fn the_editor_in_retain_and_that_of_the_map_are_the_same() {
    let mut doc = Doc::<OrMap<u8, OrSet<u8>>>::new();
    let _ = doc.update(&mut replica(1), |sets| (0..6).for_each(|key| sets.entry(&key).insert(0)));
    let _ = doc.update(&mut replica(2), |sets| {
        sets.entry(&6).insert(0);
        sets.retain(|key, set| {
            match key {
                0 => set.insert(1),
                1 => {
                    set.insert(1);
                    assert!(sets.entry(key).remove(&1));
                    sets.entry(key).insert(2);
                    assert_eq!(BTreeSet::from_iter(set.iter()), [0, 2].into());
                }
                2 => sets.retain(|inner_key, inner| {
                    if inner_key == key {
                        inner.insert(3);
                    }
                    *inner_key != 3
                }),
                3 => assert!(set.is_empty(), "the inner call has removed this key"),
                _ => set.insert(9),
            }
            assert!(*key != 2 || set.contains(&3));
            *key != 5
        });
    });
    let sets = Vec::from_iter(
        doc.sorted().into_iter().map(|(key, set)| (*key, Vec::from_iter(set.sorted().into_iter().copied()))),
    );
    assert_eq!(sets, [(0, vec![0, 1]), (1, vec![0, 2]), (2, vec![0, 3]), (4, vec![0, 9]), (6, vec![0, 9])]);
}

#[test]
fn a_loop_visits_the_keys_of_its_start_once() {
    let _ = tenants(5).update(&mut replica(2), |all| {
        let tenant = all.entry(&0);
        [3, 5].into_iter().for_each(|key| insert(&tenant, key));
        apply(&tenant, &mut BTreeSet::new(), REMOVE, 4);
        assert_eq!(tenant.counts.entry(&Key(6)).value(), 0);
        let counts = tenant.counts.iter().map(|(key, _)| key.0);
        let logins = tenant.logins.iter().map(|(key, _)| key.0);
        let online = tenant.online.iter().map(|key| key.0);

        [0, 4, 6, 7].into_iter().for_each(|key| insert(&tenant, key));
        apply(&tenant, &mut BTreeSet::new(), REMOVE, 1);
        assert_eq!(Vec::from_iter(counts), [0, 1, 2, 3, 5]);
        assert_eq!(Vec::from_iter(online), [0, 1, 2, 3, 5]);
        assert_eq!(Vec::from_iter(logins), [0, 2, 3, 5], "a removed key has no value to show");
    });
}

#[test]
fn retain_keeps_the_keys_that_its_closure_adds() {
    let mut doc = Doc::<OrMap<u8, GCounter>>::new();
    let _ = doc.update(&mut replica(1), |counts| [1, 2].iter().for_each(|key| counts.entry(key).add(1)));
    let _ = doc.update(&mut replica(2), |counts| {
        counts.remove(&2);
        assert_eq!(counts.entry(&3).value(), 0);
        counts.retain(|_, _| {
            [2, 3, 4].iter().for_each(|key| counts.entry(key).add(5));
            false
        });
    });
    let values = Vec::from_iter(doc.sorted().into_iter().map(|(key, count)| (*key, count.value())));
    assert_eq!(values, [(2, 5), (3, 5), (4, 5)]);
}

#[test]
fn retain_sees_the_changes_of_its_closure() {
    let _ = tenants(3).update(&mut replica(2), |all| {
        let logins = all.entry(&0).logins;
        logins.insert(Key(3), Key(3));
        let mut seen = Vec::new();
        logins.retain(|key, value| {
            logins.insert(Key(1), Key(10));
            logins.remove(&Key(2));
            seen.push((key.0, value.0));
            true
        });
        assert_eq!(seen, [(0, 0), (1, 10), (3, 3)]);
    });
}

proptest! {
    #![proptest_config(cases(400))]

    #[test]
    fn lengths_inside_an_update_equal_those_of_a_plain_set(
        updates in vec((any::<bool>(), vec((0..7u8, 0..4u32), 0..8)), 1..6),
    ) {
        let mut me = replica(2);
        let mut doc = tenants(3);
        let mut model = BTreeSet::from([0, 1, 2]);
        for (is_observed, steps) in updates {
            let observed = is_observed.then(|| doc.observe());
            let staged = doc.stage_with(&mut me, observed.as_ref(), |all| {
                let tenant = all.entry(&0);
                for (kind, key) in steps {
                    apply(&tenant, &mut model, kind, key);
                    let TenantEditor { counts, logins, online, .. } = &tenant;
                    prop_assert_eq!([counts.len(), logins.len(), online.len()], [model.len(); 3]);
                    let keys = [
                        Vec::from_iter(counts.iter().map(|(key, _)| key.0)),
                        Vec::from_iter(logins.iter().map(|(key, _)| key.0)),
                        Vec::from_iter(online.iter().map(|key| key.0)),
                    ];
                    for mut keys in keys {
                        keys.sort_unstable();
                        prop_assert_eq!(keys, Vec::from_iter(model.iter().copied()));
                    }
                    let are_empty = [counts.is_empty(), logins.is_empty(), online.is_empty(), all.is_empty()];
                    prop_assert_eq!(are_empty, [model.is_empty(); 4]);
                }
                Ok(())
            })?;
            doc.merge(staged.1);
        }
    }
}

const REMOVE: u8 = 4;

fn apply(tenant: &TenantEditor<'_>, model: &mut BTreeSet<u32>, kind: u8, key: u32) {
    match kind {
        0 => {
            Tenant::reset(tenant);
            model.clear();
        }
        1..=3 => {
            insert(tenant, key);
            model.insert(key);
        }
        _ => {
            tenant.counts.remove(&Key(key));
            tenant.logins.remove(&Key(key));
            tenant.online.remove(&Key(key));
            model.remove(&key);
        }
    }
}
