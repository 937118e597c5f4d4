//! Forms with changed rows, and undo in the presence of other users' edits.

use crdt_core::{Crdt, Doc, GCounter, GSet, Json, List, LwwRegister, OrMap, PnCounter, SetFrom, UndoLog};
use serde::Serialize;
use serde_json::{Value, json};

use crate::support::replica;

#[derive(Crdt, Serialize)]
struct Item {
    #[crdt(required)]
    name: LwwRegister<String>,
    id: LwwRegister<usize>,
    amount: PnCounter,
    views: GCounter,
    buyers: GSet<usize>,
}

fn save(list: &mut Doc<List<Item>>, id: u128, rows: &Value) -> Result<Vec<i128>, String> {
    let _ =
        list.try_update(&mut replica(id), |list| list.set_from(rows)).map_err(|error| error.to_string())?;
    Ok(list.iter().map(|item| item.amount.value()).collect())
}

/// Returns items whose ids and amounts count from 1.
fn shopping(names: &str) -> Doc<List<Item>> {
    let rows = names.split(' ').zip(1..).map(|(name, id)| json!({"name": name, "id": id, "amount": id}));
    let mut list = Doc::new();
    save(&mut list, 1, &rows.collect()).unwrap();
    list
}

fn rows(names: &str) -> Value {
    names.split_whitespace().map(|name| json!({ "name": name })).collect()
}

#[test]
fn hidden_fields_follow_their_rows() {
    for (form, amounts) in [
        (rows("tea jam milk"), vec![2, 3, 4]),
        (rows("milk jam tea milk"), vec![1, 3, 2, 4]),
        (rows("milk teas jam milk"), vec![1, 2, 3, 4]),
        (rows("milk jam milk oil"), vec![1, 3, 4, 0]),
        (rows(""), vec![]),
        (json!([{"name": "oil", "amount": 9}, {"name": "milk"}, {"name": "tea"}]), vec![9, 1, 2]),
        (json!([{"id": 2, "name": "coffee"}, {"name": "jam"}]), vec![2, 0]),
    ] {
        assert_eq!(save(&mut shopping("milk tea jam milk"), 2, &form), Ok(amounts), "{form}");
    }
}

#[test]
fn a_form_needs_ids_if_it_could_erase_the_hidden_fields_of_the_wrong_item() {
    for (names, form) in [
        ("milk tea jam", rows("milk coffee jam")),
        ("milk tea jam", rows("coffee jam milk")),
        ("tea teacups", rows("teacups(6)")),
        ("tea", rows("teacups teas")),
        ("milk milk", rows("milk")),
        ("milk tea", json!([{"amount": 2}, {"amount": 3}])),
    ] {
        let error = save(&mut shopping(names), 2, &form).unwrap_err();
        assert!(error.contains("`id`"), "{error}");
    }
}

#[test]
fn a_row_replaces_an_item_whose_hidden_fields_are_empty() {
    let mut list = Doc::new();
    save(&mut list, 1, &rows("tea")).unwrap();
    save(&mut list, 2, &rows("coffee")).unwrap();
    assert_eq!(list[0].name.get().unwrap(), "coffee");
}

#[test]
fn the_undo_of_a_creation_leaves_the_counts_and_elements_of_others() {
    let buy = |item: ItemEditor<'_>, buyer| (item.views.add(buyer as u64), item.buyers.insert(buyer));
    for removals in 0..3 {
        let (mut list, mut ann, mut log) = (Doc::<List<Item>>::new(), replica(1), UndoLog::new());
        let _ = log
            .update(&mut list, &mut ann, |list| (list.push().name.set("tea".into()), buy(list.entry(0), 10)));
        let _ = list.update(&mut replica(2), |list| buy(list.entry(0), 3));
        for _ in 0..removals {
            let _ = log.update(&mut list, &mut ann, |list| list.remove(0));
            log.undo(&mut list, &mut ann);
        }
        log.undo(&mut list, &mut ann);
        assert_eq!(json!([list[0].name, list[0].views, list[0].buyers]), json!(["tea", 3, [3]]));
        log.redo(&mut list, &mut ann);
        assert_eq!(json!([list[0].views, list[0].buyers]), json!([13, [3, 10]]));
    }
}

#[test]
fn a_count_comes_back_once_if_the_first_undo_had_not_seen_the_second_removal() {
    for first in [1, 2] {
        let mut users = [first, 3].map(|id| (shopping("milk tea"), replica(id), UndoLog::new()));
        for (list, me, log) in &mut users {
            let _ = log.update(list, me, |list| list.remove(1));
        }
        let [(laptop, ann, ann_log), (phone, bob, bob_log)] = &mut users;
        ann_log.undo(laptop, ann);
        Doc::sync(laptop, phone);
        bob_log.undo(phone, bob);
        assert_eq!(json!(**phone), json!(*shopping("milk tea")));
    }
}

#[test]
fn a_redo_brings_back_an_item_whose_json_an_undo_has_emptied() {
    let (mut list, mut me, mut log) = (Doc::<List<Json>>::new(), replica(1), UndoLog::new());
    let _ = log.update(&mut list, &mut me, |list| _ = list.push());
    let _ = log.update(&mut list, &mut me, |list| list.entry(0).set(1).unwrap());
    while log.undo(&mut list, &mut me).is_some() {}
    for value in [json!([null]), json!([1])] {
        log.redo(&mut list, &mut me);
        assert_eq!(json!(*list), value);
    }
    assert!(list[0].hides_fragments());
}

#[test]
fn a_count_comes_back_once_if_it_has_grown_since_the_first_undo() {
    let (mut laptop, mut ann, mut ann_log) = (Doc::<Json>::new(), replica(1), UndoLog::new());
    let _ = laptop.update(&mut ann, |root| root.at("/n").unwrap().add(2).unwrap());
    let (mut phone, mut bob, mut bob_log) = (laptop.clone(), replica(2), UndoLog::new());
    let _ = ann_log.update(&mut laptop, &mut ann, |root| root.remove("n"));
    let _ = bob_log.update(&mut phone, &mut bob, |root| root.remove("n"));
    ann_log.undo(&mut laptop, &mut ann);
    let _ = ann_log.update(&mut laptop, &mut ann, |root| root.at("/n").unwrap().add(1).unwrap());
    phone.merge_from(&laptop);
    bob_log.undo(&mut phone, &mut bob);
    assert_eq!(json!(*phone), json!({"n": 3}));
}

#[test]
fn rows_give_their_first_ids_to_items() {
    let mut list = Doc::new();
    save(&mut list, 1, &json!([{"name": "tea", "amount": 1}, {"name": "jam", "amount": 2}])).unwrap();
    let form = |name| json!([{"id": 7, "name": name}, {"id": 8, "name": "jam"}]);
    assert!(save(&mut list, 2, &form("oil")).unwrap_err().contains("`id`"));
    assert_eq!(save(&mut list, 2, &form("tea")), Ok(vec![1, 2]));
    assert_eq!(save(&mut list, 3, &form("oil")), Ok(vec![1, 2]));
}

#[derive(Crdt, Serialize)]
struct Expense {
    name: LwwRegister<String>,
    group: LwwRegister<String>,
    data: Json,
}

#[derive(Serialize)]
struct ExpenseRow {
    name: &'static str,
    group: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<u8>,
}

fn replace_taxi(row: &impl Serialize) -> Result<Value, crdt_core::json::Error> {
    let mut list = Doc::<List<Expense>>::new();
    let taxi = ExpenseRow { name: "Taxi", group: "travel", data: Some(1) };
    let _ = list.try_update(&mut replica(1), |list| list.set_from(&[taxi]))?;
    let _ = list.try_update(&mut replica(2), |list| list.set_from(&[row]))?;
    Ok(json!(list[0]))
}

#[test]
fn a_common_group_passes_no_hidden_fields_on() {
    let error = replace_taxi(&json!({"name": "Hotel", "group": "travel"})).unwrap_err();
    assert!(error.to_string().contains("`id`"), "{error}");
}

#[test]
fn a_complete_form_with_skipped_fields_needs_no_ids() {
    for group in ["travel", "stay"] {
        let row = ExpenseRow { name: "Hotel", group, data: None };
        assert_eq!(replace_taxi(&row).unwrap(), json!({"name": "Hotel", "group": group, "data": null}));
        let mut plain = Doc::<List<Json>>::new();
        let _ = plain.try_update(&mut replica(1), |list| list.set_from(&[&row])).unwrap();
        assert_eq!(json!(*plain), json!([row]));
    }
}

#[test]
fn a_null_in_a_json_field_creates_its_record() {
    let mut map = Doc::<OrMap<String, Expense>>::new();
    let _ = map.try_update(&mut replica(1), |map| map.set_from(&json!({"k": {"data": null}}))).unwrap();
    assert!(map.contains_key("k"));
}
