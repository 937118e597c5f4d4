//! A new record does not inherit the late edits of a removed one, and an incomplete record keeps its fields.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use std::time::Duration;

use crdt_core::codec::{Limits, Wire};
use crdt_core::{
    BoundedCounter, Crdt, Doc, DwFlag, EwFlag, ExpiringMap, GCounter, GSet, Json, List, LwwMap, LwwRegister,
    Max, MvRegister, OrMap, OrSet, PnCounter, Replica, RwSet, Text, UndoLog,
};

use super::Edit;
use crate::support::{by_transfers, pass, replica};

const HOUR: Duration = Duration::from_secs(3_600);

/// A record whose second field has any type. Its parameter has no bound `Reset`.
#[derive(Clone, Crdt)]
struct Owned<V: Crdt> {
    #[crdt(required)]
    name: LwwRegister<u8>,
    value: V,
}

type User = Owned<OrSet<u8>>;
type Users = OrMap<u8, User>;

const OLD: u8 = 1;
const NEW: u8 = 2;
const ADMIN: u8 = 9;

fn shown(user: &User) -> (Option<u8>, Vec<u8>) {
    (user.name.get().copied(), user.value.sorted().into_iter().copied().collect())
}

fn collect<T: Crdt>(doc: &mut Doc<T>) {
    doc.merge(doc.collect_removed_keys(&doc.context(), usize::MAX));
}

/// Returns documents that got a removal and a concurrent edit in various ways.
fn after_race<T: Wire + Clone>([create, edit, remove]: [Edit<'_, T>; 3]) -> Vec<Doc<T>> {
    let mut editor = Doc::<T>::new();
    let _ = editor.update(&mut replica(1), create);
    let mut remover = editor.clone();
    let edited = editor.update(&mut replica(2), edit);
    let removed = remover.update(&mut replica(3), remove);
    let transferred = by_transfers(&[&remover, &editor]);
    editor.merge(pass(&removed));
    remover.merge(pass(&edited));
    let loaded = Doc::decode(&remover.encode().unwrap(), &Limits::default()).unwrap();
    let mut collected = remover.clone();
    collect(&mut collected);
    vec![editor, remover, transferred, loaded, collected]
}

fn users_after_race(remove: Edit<'_, Users>) -> Vec<Doc<Users>> {
    after_race::<Users>([
        &|users| users.entry(&0).name.set(OLD),
        &|users| users.entry(&0).value.insert(ADMIN),
        remove,
    ])
}

/// Creates the user 0 again, and returns its fields.
fn reuse(users: &mut Doc<Users>) -> (Option<u8>, Vec<u8>) {
    assert!(!users.contains_key(&0));
    let _ = users.update(&mut Replica::random(), |users| users.entry(&0).name.set(NEW));
    shown(&users[&0])
}

#[test]
fn a_new_record_lacks_the_late_edit_after_each_kind_of_removal() {
    let removals: [Edit<'_, Users>; 5] = [
        &|users| _ = users.remove(&0),
        &|users| users.clear(),
        &|users| users.retain(|_, _| false),
        &|users| crdt_core::SetFrom::set_from(&users, &serde_json::json!({})).unwrap(),
        &|users| {
            users.remove(&0);
            users.entry(&0).name.set(5);
            users.remove(&0);
        },
    ];
    for mut users in removals.into_iter().flat_map(users_after_race) {
        assert_eq!(reuse(&mut users), (Some(NEW), vec![]));
        assert_eq!(users.live_len(), 1, "the new record replaces the tombstone");
    }
}

fn check_field<V: Wire + crdt_core::view::Reset + Clone>(write: impl Fn(V::Editor<'_>)) {
    for mut map in after_race::<OrMap<u8, Owned<V>>>([
        &|map| map.entry(&0).name.set(OLD),
        &|map| write(map.entry(&0).value),
        &|map| _ = map.remove(&0),
    ]) {
        assert_eq!(map.leftovers().count(), 1);
        let _ = map.update(&mut replica(4), |map| map.entry(&0).name.set(NEW));
        let value = &map[&0].value;
        assert!(value.is_empty() && !value.is_leftover(), "{}", std::any::type_name::<V>());
    }
}

#[test]
fn a_new_record_lacks_the_late_edit_of_each_type() {
    check_field::<LwwRegister<u8>>(|it| it.set(1));
    check_field::<MvRegister<u8>>(|it| it.set(1));
    check_field::<Max<u8>>(|it| _ = it.raise(1));
    check_field::<EwFlag>(|it| it.enable());
    check_field::<DwFlag>(|it| it.enable());
    check_field::<GCounter>(|it| it.add(1));
    check_field::<PnCounter>(|it| it.sub(1));
    check_field::<GSet<u8>>(|it| _ = it.insert(1));
    check_field::<RwSet<u8>>(|it| it.insert(1));
    check_field::<LwwMap<u8, u8>>(|it| it.insert(1, 1));
    check_field::<Text>(|it| it.push_str("admin"));
    check_field::<Json>(|it| it.at("/role").unwrap().set(1).unwrap());
    check_field::<List<User>>(|it| it.push().name.set(1));
    check_field::<Users>(|it| it.entry(&1).name.set(1));
    check_field::<Users>(|it| it.entry(&1).value.insert(1));
    check_field::<ExpiringMap<u8, GCounter>>(|it| it.insert(1, HOUR).add(1));
}

#[test]
fn a_map_of_records_without_removals_still_has_entries() {
    let mut stocks = Doc::<OrMap<u8, Owned<BoundedCounter>>>::new();
    let _ = stocks.update(&mut replica(1), |stocks| stocks.entry(&0).value.add(5));
    let _ = stocks.update(&mut replica(2), |stocks| stocks.entry(&0).name.set(NEW));
    assert_eq!(stocks[&0].value.value(), 5);
}

#[test]
fn a_new_record_lacks_the_late_edit_after_the_removal_of_an_outer_key() {
    for mut tenants in after_race::<OrMap<u8, Users>>([
        &|tenants| tenants.entry(&7).entry(&0).name.set(OLD),
        &|tenants| tenants.entry(&7).entry(&0).value.insert(ADMIN),
        &|tenants| _ = tenants.remove(&7),
    ]) {
        let _ = tenants.update(&mut replica(4), |tenants| tenants.entry(&7).entry(&0).name.set(NEW));
        assert_eq!(shown(&tenants[&7][&0]), (Some(NEW), vec![]));
    }

    // The outer key is reused before the edit arrives, and the inner one after that.
    for mut teams in after_race::<OrMap<u8, Owned<Users>>>([
        &|teams| {
            teams.entry(&7).name.set(OLD);
            teams.entry(&7).value.entry(&0).name.set(OLD);
        },
        &|teams| teams.entry(&7).value.entry(&0).value.insert(ADMIN),
        &|teams| {
            teams.remove(&7);
            teams.entry(&7).name.set(NEW);
        },
    ]) {
        let _ = teams.update(&mut replica(4), |teams| teams.entry(&7).value.entry(&0).name.set(NEW));
        assert_eq!(shown(&teams[&7].value[&0]), (Some(NEW), vec![]));
    }
}

#[test]
fn a_new_item_lacks_the_late_edit_and_so_does_a_new_record_in_an_item() {
    for mut users in after_race::<List<User>>([
        &|users| users.push().name.set(OLD),
        &|users| users.entry(0).value.insert(ADMIN),
        &|users| users.remove(0),
    ]) {
        let _ = users.update(&mut replica(4), |users| users.push().name.set(NEW));
        assert_eq!(users.iter().map(shown).collect::<Vec<_>>(), [(Some(NEW), vec![])]);
    }
    for mut teams in after_race::<List<Users>>([
        &|teams| teams.push().entry(&0).name.set(OLD),
        &|teams| teams.entry(0).entry(&0).value.insert(ADMIN),
        &|teams| _ = teams.entry(0).remove(&0),
    ]) {
        let _ = teams.update(&mut replica(4), |teams| teams.entry(0).entry(&0).name.set(NEW));
        assert_eq!(shown(&teams[0][&0]), (Some(NEW), vec![]));
    }
}

#[test]
fn a_new_expiring_record_lacks_the_late_edit_and_extension() {
    for mut logins in after_race::<ExpiringMap<u8, User>>([
        &|logins| logins.insert(0, HOUR).name.set(OLD),
        &|logins| logins.touch(&0, 2 * HOUR).unwrap().value.insert(ADMIN),
        &|logins| _ = logins.remove(&0),
    ]) {
        let mut me = replica(4);
        let _ = logins.update(&mut me, |logins| logins.entry(0, HOUR).name.set(NEW));
        assert_eq!(logins.at(me.now()).get(&0).map(shown), Some((Some(NEW), vec![])));
    }
    for mut tenants in after_race::<ExpiringMap<u8, Users>>([
        &|tenants| tenants.insert(7, HOUR).entry(&0).name.set(OLD),
        &|tenants| tenants.edit(&7).entry(&0).value.insert(ADMIN),
        &|tenants| _ = tenants.edit(&7).remove(&0),
    ]) {
        let mut me = replica(4);
        let _ = tenants.update(&mut me, |tenants| tenants.entry(7, HOUR).entry(&0).name.set(NEW));
        assert_eq!(tenants.at(me.now()).get(&7).map(|users| shown(&users[&0])), Some((Some(NEW), vec![])));
    }
}

#[test]
fn a_record_keeps_the_fields_that_an_earlier_update_wrote_before_the_required_one() {
    let mut removed = Doc::<Users>::new();
    let _ = removed.update(&mut replica(1), |users| users.entry(&0).name.set(OLD));
    let _ = removed.update(&mut replica(2), |users| users.remove(&0));
    let raced = users_after_race(&|users| _ = users.remove(&0));
    for mut users in raced.into_iter().chain([removed, Doc::new()]) {
        let _ = users.update(&mut replica(4), |users| users.entry(&0).value.insert(3));
        collect(&mut users);
        let _ = users.update(&mut replica(5), |users| users.entry(&0).value.insert(4));
        assert_eq!(reuse(&mut users), (Some(NEW), vec![3, 4]));
    }
}

/// [`User`] in a release before its name was required.
#[derive(Crdt)]
struct EarlyUser {
    #[crdt(tag = 2)]
    value: OrSet<u8>,
}

#[test]
fn a_record_from_a_build_without_the_required_field_keeps_its_fields() {
    let (mut new, mut old) = (Doc::<Users>::new(), Doc::<OrMap<u8, EarlyUser>>::new());
    old.merge(pass(&new.update(&mut replica(1), |users| users.entry(&0).name.set(OLD))));
    old.merge(pass(&new.update(&mut replica(2), |users| users.remove(&0))));
    assert!(old.is_empty(), "the tombstone is no content");
    new.merge(pass(&old.update(&mut replica(3), |users| users.entry(&0).value.insert(3))));
    assert_eq!(reuse(&mut new), (Some(NEW), vec![3]));
}

#[test]
fn a_build_that_lacks_the_field_of_a_late_edit_keeps_the_tombstone_and_drops_the_edit() {
    #[derive(Crdt)]
    struct Named {
        #[crdt(required)]
        name: LwwRegister<u8>,
    }

    let mut new = users_after_race(&|users| _ = users.remove(&0)).remove(0);
    let mut old = Doc::<OrMap<u8, Named>>::from(pass(&new.to_delta()));
    collect(&mut old);
    new.merge(pass(&old.update(&mut replica(4), |users| users.entry(&0).name.set(NEW))));
    assert_eq!(shown(&new[&0]), (Some(NEW), vec![]));
}

#[test]
fn an_expiring_record_keeps_its_fields_until_its_required_one_is_written() {
    let (mut me, mut logins) = (replica(1), Doc::<ExpiringMap<u8, User>>::new());
    let _ = logins.update(&mut me, |logins| logins.entry(0, HOUR).value.insert(3));
    let mut early = Doc::<ExpiringMap<u8, EarlyUser>>::new();
    logins.merge(pass(&early.update(&mut replica(2), |logins| logins.insert(1, HOUR).value.insert(3))));
    for (key, ttl, lifetime) in [(0, 2 * HOUR, 2 * HOUR), (1, HOUR / 2, HOUR)] {
        let _ = logins.update(&mut me, |logins| logins.entry(key, ttl).name.set(NEW));
        let live = logins.at(me.now());
        assert_eq!(live.get(&key).map(shown), Some((Some(NEW), vec![3])));
        assert_eq!(live.expires_at(&key).map(|end| u128::from(end.millis())), Some(lifetime.as_millis()));
    }
}

#[test]
fn the_tombstones_of_records_are_collected_unless_they_have_a_leftover() {
    let mut users = users_after_race(&|users| _ = users.remove(&0)).remove(0);
    let mut me = replica(4);
    for _ in 0..3 {
        let _ = users.update(&mut me, |users| (1..=10).for_each(|key| users.entry(&key).name.set(OLD)));
        let _ = users.update(&mut me, |users| users.retain(|_, _| false));
        assert!(users.update(&mut me, |users| users.remove(&1)).is_empty());
        assert_eq!(users.live_len(), 12);
    }
    collect(&mut users);
    assert_eq!((users.live_len(), users.leftovers().count()), (2, 1));
    let _ = users.update(&mut me, |users| users.drop_leftovers());
    collect(&mut users);
    assert!(users.is_bottom());
}

#[test]
fn a_new_record_lacks_an_edit_that_was_concurrent_with_an_undo_or_a_redo() {
    for is_redo in [false, true] {
        let (mut users, mut log, mut me) = (Doc::<Users>::new(), UndoLog::new(), replica(1));
        let _ = log.update(&mut users, &mut me, |users| users.entry(&0).name.set(OLD));
        if is_redo {
            let _ = log.update(&mut users, &mut me, |users| users.remove(&0));
            collect(&mut users);
            assert!(log.undoes_all());
            log.undo(&mut users, &mut me);
        }
        let edit = users.clone().update(&mut replica(2), |users| users.entry(&0).value.insert(ADMIN));
        let _ = if is_redo { log.redo(&mut users, &mut me) } else { log.undo(&mut users, &mut me) };
        users.merge(edit);
        assert_eq!(reuse(&mut users), (Some(NEW), vec![]));
    }
}

#[test]
fn an_undo_restores_a_leftover_as_a_leftover_and_an_incomplete_record_as_incomplete() {
    let mut incomplete = Doc::<Users>::new();
    let _ = incomplete.update(&mut replica(1), |users| users.entry(&0).value.insert(3));
    let raced = users_after_race(&|users| _ = users.remove(&0)).remove(0);
    let edits: [Edit<'_, Users>; 2] = [&|users| users.entry(&0).name.set(5), &|users| _ = users.remove(&0)];
    for (users, roles) in [(incomplete, vec![3]), (raced, vec![])] {
        for edit in edits {
            let (mut users, mut log, mut me) = (users.clone(), UndoLog::new(), replica(4));
            let _ = log.update(&mut users, &mut me, edit);
            log.undo(&mut users, &mut me);
            assert_eq!(reuse(&mut users), (Some(NEW), roles.clone()));
        }
    }
}

#[test]
fn a_replica_that_a_host_may_validate_writes_no_field_that_the_host_does_not_know() {
    let (mut users, mut me) = (Doc::<Users>::new(), replica(1));
    me.may_be_validated = true;
    let _ = users.update(&mut me, |users| users.entry(&0).name.set(OLD));
    assert!(users.update(&mut me, |users| users.remove(&0)).entries().is_empty());
}
