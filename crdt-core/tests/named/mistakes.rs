//! Mistakes that users make easily.

use crdt_core::{Crdt, Doc, DwFlag, GCounter, LwwRegister, OrMap, PnCounter, RwSet};

use crate::support::replica;

/// One replica writes to two clones of a counter. Without a check, both clones would continue the same sum.
#[test]
fn one_replica_on_two_clones_of_a_counter_loses_no_increment() {
    let mut me = replica(1);
    let mut here = Doc::<PnCounter>::default();
    let _ = here.update(&mut me, |sum| sum.add(100));
    let mut there = here.clone();
    for _ in 0..5 {
        let _ = here.update(&mut me, |sum| sum.add(1));
        assert!(there.lacks_writes_of(&me));
        let _ = there.update(&mut me, |sum| sum.add(10));
    }
    let _ = here.merge_from(&there);
    let _ = there.merge_from(&here);
    assert_eq!((here.value(), there.value()), (155, 155));
    // Both clones must notice the other one's writes.
    let _ = there.update(&mut me, |sum| sum.sub(3));
    let _ = here.update(&mut me, |sum| sum.sub(2));
    here.merge_from(&there);
    assert_eq!((here.value(), here.lacks_writes_of(&me)), (150, false));
}

#[test]
fn one_replica_for_two_documents_leaves_a_few_entries_and_not_one_for_each_increment() {
    let mut me = replica(1);
    let (mut likes, mut views) = (Doc::<GCounter>::default(), Doc::<GCounter>::default());
    for _ in 0..100 {
        let _ = likes.update(&mut me, |sum| sum.add(1));
        let _ = views.update(&mut me, |sum| sum.add(2));
    }
    assert_eq!((likes.value(), views.value()), (100, 200));
    assert!(likes.live_len() <= 16 && views.live_len() <= 16);
}

#[derive(Crdt, Clone, Debug)]
struct Account {
    name: LwwRegister<String>,
    open: DwFlag,
    members: RwSet<u8>,
}

/// A disabled `DwFlag` must stay disabled after the removal of its key. This is also true for a flag in a
/// struct.
#[test]
fn removing_a_key_keeps_a_disable_wins_flag_disabled() {
    let (mut a, mut b) = (replica(1), replica(2));
    let mut flags = Doc::<OrMap<u8, DwFlag>>::default();
    let mut accounts = Doc::<OrMap<u8, Account>>::default();
    let _ = flags.update(&mut a, |flags| flags.entry(&1).disable());
    let _ = accounts.update(&mut a, |accounts| {
        accounts.entry(&1).name.set("ann".to_owned());
        accounts.entry(&1).open.disable();
        accounts.entry(&1).members.remove(&7);
    });
    let (mut other_flags, mut other_accounts) = (flags.clone(), accounts.clone());
    let _ = flags.update(&mut a, |flags| flags.remove(&1));
    let _ = accounts.update(&mut a, |accounts| assert!(accounts.remove(&1) && !accounts.contains_key(&1)));
    assert!(accounts.is_empty());

    // A replica enables the flag without having seen that it was disabled.
    let mut late_flags = Doc::<OrMap<u8, DwFlag>>::default();
    let mut late_accounts = Doc::<OrMap<u8, Account>>::default();
    flags.merge(late_flags.update(&mut b, |flags| flags.entry(&1).enable()));
    accounts.merge(late_accounts.update(&mut b, |accounts| {
        accounts.entry(&1).open.enable();
        accounts.entry(&1).members.insert(7);
    }));
    assert!(!flags.contains_key(&1) && !accounts.contains_key(&1), "{accounts:?}");

    // The removal does remove an enabling.
    let _ = other_flags.update(&mut b, |flags| flags.entry(&1).enable());
    let _ = other_accounts.update(&mut b, |accounts| accounts.entry(&1).open.enable());
    assert!(other_flags.update(&mut b, |flags| assert!(flags.remove(&1))).dead().len() == 1);
    let _ = other_accounts.update(&mut b, |accounts| assert!(accounts.remove(&1)));
    assert!(other_flags.is_empty() && other_accounts.is_empty());
}
