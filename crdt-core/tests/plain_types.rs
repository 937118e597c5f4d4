//! Replicated types and the plain types of a program.

use crdt_core::json::{self, Value};
use crdt_core::{Crdt, Doc, Json, List, LwwMap, MvRegister, OrMap, PnCounter, SetFrom};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::support::replica;

/// A replicated type with the name of a plain one.
#[expect(non_camel_case_types, reason = "the derive macro looks at the name")]
type isize = PnCounter;

#[derive(Clone, Crdt, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Profile {
    display_name: MvRegister<Vec<u8>>,
    #[serde(default, rename(serialize = "n"))]
    count: isize,
}

#[test]
fn a_struct_takes_its_own_serde_output() {
    let (mut me, mut here) = (replica(1), Doc::<List<Profile>>::default());
    let _ = here.update(&mut me, |list| {
        for number in 0..2 {
            let profile = list.push();
            profile.display_name.set(vec![number]);
            profile.count.add_signed(-2);
        }
    });
    let read: serde_json::Value = json::to_serde(&*here).unwrap();
    assert_eq!(read, json!([{"displayName": [[0]], "n": -2}, {"displayName": [[1]], "n": -2}]));
    let mut copy = Doc::<List<Profile>>::default();
    let _ = copy.try_update(&mut replica(2), |list| list.set_from(&read)).unwrap();
    assert!(*copy == *here && copy != here);

    let mut there = here.clone();
    let _ = here.update(&mut me, |list| list.entry(0).display_name.set(vec![7]));
    here.merge(there.update(&mut replica(3), |list| list.entry(0).display_name.set(vec![8])));
    let read = serde_json::to_value(&*here).unwrap();
    let mut write = |value| here.try_update(&mut me, |list| list.set_from(&value)).map(|((), delta)| delta);
    assert!(write(read).unwrap().is_empty() && *copy != *there);
    assert!(write(json!([{"displayName": [[1], [2]]}])).is_err());
    assert!(write(json!([{"displayName": [1], "other": 1}])).is_err());
    assert!(write(json!([{"display_name": [1, 2], "count": 3}])).is_ok());
    assert_eq!((here[0].display_name.get(), here[0].count.value()), (Some(&vec![1, 2]), 3));
}

#[test]
fn concurrent_variants_read_as_one_and_the_next_write_removes_the_other() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Payment {
        Card { number: u8 },
        Bank(u8),
    }
    let (mut here, mut there) = (Doc::<Json>::default(), Doc::<Json>::default());
    let _ = here.try_update(&mut replica(1), |json| json.set_from(&Payment::Card { number: 1 })).unwrap();
    here.merge(there.try_update(&mut replica(2), |json| json.set_from(&Payment::Bank(2))).unwrap().1);
    let read: Payment = here.to_serde().unwrap();
    assert_eq!(read, Payment::Card { number: 1 });
    let _ = here.try_update(&mut replica(3), |json| json.set_from(&read)).unwrap();
    assert_eq!(serde_json::to_value(&*here).unwrap(), json!({"Card": {"number": 1}}));
    assert!(Value::from([("Bank", 1), ("Typo", 2)]).to_serde::<Payment>().is_err());
}

#[test]
fn maps_have_ranges_and_their_editor_gets_present_keys() {
    let (mut me, mut sums) = (replica(1), Doc::<OrMap<u8, PnCounter>>::default());
    let _ = sums.update(&mut me, |sums| {
        [4, 1, 3, 2].iter().for_each(|key| sums.entry(key).add_signed(i64::MIN));
        assert!(sums.get(&9).is_none() && sums.get(&1).is_some_and(|sum| sum.value() == i64::MIN.into()));
    });
    assert!(sums.range(2..4).into_iter().map(|(key, _)| *key).eq([2, 3]));
    let mut names = Doc::<LwwMap<String, u8>>::default();
    let _ = names.update(&mut me, |names| names.extend(["c", "a", "b"].map(|key| (key.to_owned(), 1))));
    assert!(names.range("b".to_owned()..).into_iter().map(|(key, _)| key).eq(["b", "c"]));
}
