//! Forms that are saved while others edit.

use crdt_core::json::{Kind, Kinds};
use crdt_core::{
    BoundedCounter, Crdt, Doc, Fork, GCounter, Json, List, LwwRegister, OrSet, PnCounter, Replica, SetFrom,
    Text,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Crdt, Serialize)]
struct Profile {
    name: LwwRegister<String>,
    city: LwwRegister<String>,
    visits: PnCounter,
    tags: OrSet<String>,
    bio: Text,
}

#[test]
fn a_form_changes_only_the_fields_that_its_user_changed() {
    let (mut bob, mut doc) = (Replica::random(), Doc::<Profile>::new());
    let mut form =
        json!({ "name": "A", "city": "Oslo", "visits": 100, "tags": ["trial"], "bio": "likes tea" });
    let mut expected =
        json!({ "name": "A", "city": "Lima", "visits": 101, "tags": ["paid"], "bio": "likes coffee" });
    let _ = doc.try_update(&mut bob, |it| it.set_from(&form)).unwrap();
    let (mut fork, observed) = (Fork::of(&doc), doc.observe());
    let _ = doc.try_update(&mut bob, |it| it.set_from(&expected)).unwrap();
    (form["name"], expected["name"]) = ("B".into(), "B".into());

    let error =
        doc.try_update_observed(&mut bob, &observed, |it| it.set_from(&form)).unwrap_err().to_string();
    assert!(error.contains("/visits") && error.contains("Fork"), "{error}");
    fork.try_update(|it| it.set_from(&form)).unwrap();
    assert!(fork.try_update(|it| it.set_from(&json!({ "name": "C", "visits": "many" }))).is_err());
    doc.merge(fork.into_delta());
    assert_eq!(json!(*doc), expected);
}

#[test]
fn a_form_of_json_counts_nothing_twice() {
    let (mut bob, mut doc) = (Replica::random(), Doc::<Json>::new());
    let _ = doc.try_update(&mut bob, |it| it.entry("visits")?.add(100)).unwrap();
    let (mut fork, observed) = (Fork::of(&doc), doc.observe());
    let _ = doc.try_update(&mut bob, |it| it.entry("visits")?.add(1)).unwrap();
    let form = json!({ "name": "B", "visits": 100 });
    assert!(doc.try_update_observed(&mut bob, &observed, |it| it.set_from(&form)).is_err());
    fork.try_update(|it| it.set_from(&form)).unwrap();
    doc.merge(fork.into_delta());
    assert_eq!(json!(*doc), json!({ "name": "B", "visits": 101 }));
}

#[test]
fn an_observed_counter_is_rejected_only_if_its_sum_is_lost() {
    let (mut me, mut doc) = (Replica::random(), Doc::<GCounter>::new());
    let _ = doc.update(&mut Replica::random(), |count| count.add(100));
    let observed = doc.observe();
    let _ = doc.update(&mut Replica::random(), |count| count.add(1));
    let _ = doc.try_update_observed(&mut me, &observed, |count| count.set_from(&110)).unwrap();
    assert_eq!(doc.value(), 111);
    let _ = doc.update(&mut me, |count| count.reset());
    assert!(doc.try_update_observed(&mut me, &observed, |count| count.set_from(&100)).is_err());
}

#[test]
fn indices_refer_to_the_state_of_the_fork() {
    let (mut bob, mut list) = (Replica::random(), Doc::<List<Text>>::new());
    let _ = list.update(&mut bob, |list| ["a", "b", "c", "Dear Ann"].map(|row| list.push().push_str(row)));
    let mut fork = Fork::of(&list);
    let _ = list.update(&mut bob, |list| list.entry(3).remove(0..5));
    let _ = list.update(&mut bob, |list| list.remove(0));
    fork.update(|list| list.entry(3).insert(8, "!"));
    fork.update(|list| list.remove(1));
    list.merge(fork.into_delta());
    assert_eq!(json!(*list), json!(["c", "Ann!"]));
}

#[test]
fn ten_thousand_saved_forms_share_one_id() {
    let mut doc = Doc::<Profile>::new();
    for number in 0..10_000 {
        drop(Fork::of(&doc));
        let mut fork = Fork::of(&doc);
        fork.update(|it| it.name.set(number.to_string()));
        doc.merge(fork.into_delta());
    }
    assert_eq!((doc.name.get().unwrap().as_str(), doc.context().replicas()), ("9999", 1));
    assert!(doc.encode_content().unwrap().len() < 100);
}

#[test]
fn forks_never_share_a_dot() {
    let add = |doc: &Doc<PnCounter>, amount| {
        let mut fork = Fork::of(doc);
        fork.update(|count| count.add(amount));
        fork
    };
    let mut doc = Doc::from(add(&Doc::new(), 1).into_delta());
    let backup = doc.clone();
    for open in [add(&doc, 2), add(&doc, 4)] {
        doc.merge(open.into_delta());
    }
    let unmerged = add(&doc, 8).into_delta();
    let of_a_dropped_fork = add(&doc, 16).to_delta();
    for delta in [add(&backup, 32).into_delta(), add(&doc, 64).into_delta(), unmerged, of_a_dropped_fork] {
        doc.merge(delta);
    }
    assert_eq!(doc.value(), 127);
}

#[test]
fn a_reused_id_does_not_resurrect_a_garbage_collected_counter() {
    let mut first = Fork::of(&Doc::<PnCounter>::new());
    first.update(|count| count.add(5));
    let mut doc = Doc::from(first.into_delta());
    let mut second = Fork::of(&doc);
    let _ = doc.update(&mut Replica::random(), |count| count.reset());
    doc.merge(doc.collect_tombstones(&doc.context()));
    second.update(|count| count.add(1));
    doc.merge(second.into_delta());
    assert_eq!((doc.value(), doc.context().replicas()), (1, 2));
}

#[test]
fn a_fork_gets_no_rights_of_an_earlier_one() {
    let mut first = Fork::of(&Doc::<BoundedCounter>::new());
    first.update(|stock| stock.add(5));
    assert!(Fork::adds_stock(&first));
    let mut second = Fork::of(&Doc::from(first.into_delta()));
    assert!(second.try_update(|stock| stock.sub(1)).is_err() && !Fork::adds_stock(&second));
}

#[test]
fn concurrent_variants_of_a_whole_value_do_not_mix() {
    #[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Discount {
        Off,
        Percent { value: u32 },
        Amount { value: u32, currency: char },
    }
    use Discount::{Amount, Off, Percent};

    let kinds = Kinds::default().with("/discount", Kind::Value).unwrap();
    let save = |doc: &Doc<Json>, discount: Discount| {
        let mut fork = Fork::of(doc);
        fork.try_update(|it| it.with_kinds(&kinds).set_from(&json!({ "discount": discount }))).unwrap();
        fork.into_delta()
    };
    let yen = |value| Amount { value, currency: '¥' };
    let all = [Off, Percent { value: 10 }, Percent { value: 15 }, yen(500), yen(900)];
    for [first, one, other] in (0..125).map(|case| [all[case / 25], all[case / 5 % 5], all[case % 5]]) {
        let mut doc = Doc::from(save(&Doc::new(), first));
        doc.merge([save(&doc, one), save(&doc, other)].into_iter().collect());
        let merged = doc.value()["discount"].to_serde().unwrap();
        assert!([one, other].contains(&merged), "{one:?} and {other:?} give {merged:?}");
    }
}
