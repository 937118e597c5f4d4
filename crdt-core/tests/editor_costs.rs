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
fn retain_borrows_the_stored_keys_and_values() {
    let _ = tenants(100).update(&mut replica(2), |all| {
        assert_eq!(count_key_calls(|| all.entry(&0).logins.retain(|_, _| true)), (0, 0));
        assert_eq!(
            count_key_calls(|| all.entry(&0).counts.retain(|_, _| true)).1,
            100,
            "one key for each editor"
        );
    });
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
                    let are_empty = [counts.is_empty(), logins.is_empty(), online.is_empty(), all.is_empty()];
                    prop_assert_eq!(are_empty, [model.is_empty(); 4]);
                }
                Ok(())
            })?;
            doc.merge(staged.1);
        }
    }
}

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
