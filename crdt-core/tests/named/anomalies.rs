//! Surprising results that `docs/reference/anomalies.md` lists.

use crdt_core::json::{Error, Value};
use crdt_core::{Doc, Json, LwwRegister, OrMap, OrSet, SetFrom, UndoLog};
use serde_json::json;

use crate::support::replica;

#[test]
fn concurrent_undos_of_concurrent_writes_leave_a_register_empty() {
    let mut all = Doc::<LwwRegister<u8>>::new();
    let _ = all.update(&mut replica(1), |value| value.set(1));
    let first = all.clone();
    let mut users = [2, 3].map(|id| (replica(id), UndoLog::new()));
    for (new, (me, log)) in (2..).zip(&mut users) {
        all.merge(log.update(&mut first.clone(), me, |value| value.set(new)));
    }
    let synced = all.clone();
    for (me, log) in &mut users {
        all.merge(log.undo(&mut synced.clone(), me).expect("there is a step"));
    }
    assert_eq!(all.get(), None);
}

#[test]
fn two_replacements_of_an_item_without_an_id_make_two_items() -> Result<(), Error> {
    let list = |name: &str| Value::List(vec![Value::from([("name", name)])]);
    let mut all = Doc::<Json>::new();
    let _ = all.try_update(&mut replica(1), |json| json.set(list("tea")))?;
    let first = all.clone();
    for (id, name) in [(2, "milk"), (3, "rice")] {
        all.merge(first.clone().try_update(&mut replica(id), |json| json.set(list(name)))?.1);
    }
    assert_eq!(all.size(), 2);
    Ok(())
}

#[test]
fn set_from_drops_a_key_with_an_empty_set() -> Result<(), Error> {
    let mut carts = Doc::<OrMap<u8, OrSet<u8>>>::new();
    let _ = carts.try_update(&mut replica(1), |carts| carts.set_from(&json!({ "1": [], "2": [7] })))?;
    assert_eq!(json!(*carts), json!({ "2": [7] }));
    Ok(())
}
