//! A record that lacks its required field reads empty. A removal in the same update must still take its writes.

use std::time::Duration;

use crdt_core::clock::Stamp;
use crdt_core::{Crdt, Doc, ExpiringMap, GCounter, List, LwwRegister, OrMap, Replica};

const TTL: Duration = Duration::from_secs(3_600);

#[derive(Crdt)]
struct Login {
    #[crdt(required)]
    user: LwwRegister<&'static str>,
    role: LwwRegister<&'static str>,
}

type Logins = OrMap<u8, Login>;

fn fields(login: &Login) -> (Option<&'static str>, Option<&'static str>) {
    (login.user.get().copied(), login.role.get().copied())
}

/// Returns the document after one update, and the time.
fn after<T: Crdt>(edit: impl FnOnce(T::Editor<'_>)) -> (Doc<T>, Stamp) {
    let (mut me, mut doc) = (Replica::random(), Doc::<T>::new());
    let _ = doc.update(&mut me, edit);
    (doc, me.now())
}

#[test]
fn a_map_removes_a_record_that_its_update_has_begun() {
    for is_cleared in [false, true] {
        let (logins, _) = after::<Logins>(|logins| {
            logins.entry(&1).role.set("admin");
            if is_cleared {
                logins.clear();
            } else {
                assert!(!logins.remove(&1));
            }
            logins.entry(&1).user.set("ann");
        });
        assert_eq!(fields(&logins[&1]), (Some("ann"), None));
    }
}

#[test]
fn a_map_removes_a_record_whose_required_field_its_update_has_cleared() {
    for is_cleared in [false, true] {
        let (mut logins, _) = after::<Logins>(|logins| {
            logins.entry(&1).user.set("ann");
            logins.entry(&1).role.set("admin");
        });
        let _ = logins.update(&mut Replica::random(), |logins| {
            logins.entry(&1).user.clear();
            if is_cleared {
                logins.clear();
            } else {
                logins.remove(&1);
            }
        });
        assert_eq!((logins.live_len(), logins.leftovers().count()), (1, 0), "only the tombstone stays");
        logins.merge(logins.collect_tombstones(&logins.context()));
        assert_eq!(logins.live_len(), 0);
    }
}

#[test]
fn a_list_removes_a_record_that_its_update_has_begun() {
    let (logins, _) = after::<List<Login>>(|logins| {
        logins.push().role.set("admin");
        logins.remove(0);
    });
    assert_eq!(logins.live_len(), 0);
}

#[test]
fn the_removal_of_an_outer_key_takes_an_incomplete_record() {
    let (tenants, _) = after::<OrMap<u8, Logins>>(|tenants| {
        tenants.entry(&0).entry(&1).role.set("admin");
        tenants.remove(&0);
        tenants.entry(&0).entry(&1).user.set("ann");
    });
    assert_eq!(fields(&tenants[&0][&1]), (Some("ann"), None));

    let (tenants, now) = after::<ExpiringMap<u8, Logins>>(|tenants| {
        tenants.entry(0, TTL).entry(&1).role.set("admin");
        tenants.insert(0, TTL).entry(&1).user.set("ann");
    });
    assert_eq!(tenants.at(now).get(&0).map(|logins| fields(&logins[&1])), Some((Some("ann"), None)));

    let (tenants, now) = after::<OrMap<u8, ExpiringMap<u8, Login>>>(|tenants| {
        tenants.entry(&0).entry(1, TTL).role.set("admin");
        tenants.remove(&0);
        tenants.entry(&0).entry(1, TTL).user.set("ann");
    });
    assert_eq!(tenants[&0].at(now).get(&1).map(fields), Some((Some("ann"), None)));
}

#[test]
fn a_second_entry_keeps_an_incomplete_record_in_a_nested_map() {
    let (tenants, now) = after::<ExpiringMap<u8, ExpiringMap<u8, Login>>>(|tenants| {
        tenants.entry(0, TTL).entry(1, TTL).role.set("admin");
        tenants.entry(0, TTL).entry(1, TTL).user.set("ann");
    });
    let login = tenants.at(now).get(&0).and_then(|logins| logins.at(now).get(&1));
    assert_eq!(login.map(fields), Some((Some("ann"), Some("admin"))));
}

#[test]
fn the_removal_of_an_outer_key_without_values_leaves_a_concurrent_write() {
    type Hits = OrMap<u8, ExpiringMap<u8, GCounter>>;
    let (mut here, now) = after::<Hits>(|hits| hits.entry(&0).entry(1, TTL).add(1));
    let (there, _) = after::<Hits>(|hits| {
        let _ = hits.entry(&0).insert(1, TTL);
        assert!(!hits.remove(&0));
    });
    here.merge_from(&there);
    assert_eq!(here.get(&0).and_then(|hits| hits.at(now).get(&1)).map(GCounter::value), Some(1));
}
