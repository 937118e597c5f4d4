//! Concurrent creations that release 0.2.0 has stored: one wins as a whole, and equal ones are a single creation.

use crdt_core::{Delta, Doc, Replica, ReplicaId};
use serde_json::{Value, json};

use super::requests::FixedClock;
use super::{Person, plain, sync_pair};

const NOW: u64 = 1_800_000_000_000;
/// `make_creations.rs` beside this file describes it.
const STORED: &str = include_str!("../released/0.2.0/creations.jsonl");

#[derive(Clone, Copy)]
enum Lifetime {
    Permanent,
    Expiring,
}

/// Returns a replica that has created the document at this time.
fn creator(millis: u64, lifetime: Lifetime, value: &Value) -> Person {
    creator_with_key(millis, lifetime, value, &value.to_string())
}

fn creator_with_key(millis: u64, lifetime: Lifetime, value: &Value, key: &str) -> Person {
    stored_creator(millis, millis, lifetime, value, Some(key))
}

/// Returns the replica `writer` directly after its creation with release 0.2.0.
fn stored_creator(writer: u64, millis: u64, lifetime: Lifetime, value: &Value, key: Option<&str>) -> Person {
    let expires = matches!(lifetime, Lifetime::Expiring);
    let wanted = json!({"writer": writer, "millis": millis, "expires": expires, "key": key, "value": value});
    let mut rows = STORED.lines().map(|line| serde_json::from_str::<(Value, Vec<u8>)>(line).unwrap());
    let (_, delta) = rows.find(|(request, _)| *request == wanted).expect("a stored creation");
    let me = Replica::with_clock(ReplicaId::from_u128(writer.into()), FixedClock(NOW + millis));
    let mut person = Person { doc: Doc::new(), me };
    person.doc.merge(Delta::decode(&delta, &Default::default()).unwrap());
    person
}

fn creators(values: [&Value; 2]) -> [Person; 2] {
    [creator(1, Lifetime::Permanent, values[0]), creator(2, Lifetime::Permanent, values[1])]
}

/// Lets both replicas repair concurrently, and returns the value. No work may remain.
fn settle(people: &mut [Person; 2]) -> Value {
    sync_pair(people);
    people.iter_mut().for_each(|person| _ = person.repair());
    let value = sync_pair(people);
    assert!(people[0].repair().is_empty());
    value
}

fn whole_conflict(value: &Value) -> Value {
    json!([{"at": "", "value": value, "reason": "overwritten"}])
}

#[test]
fn the_later_creation_is_one_conflict_until_the_next_set() {
    let values = [
        json!({"password": "ann", "emails": ["ann@a"], "note": "Hi", "address": {"city": "Oslo"}}),
        json!({"password": "eve", "emails": ["eve@e"], "note": "Yo", "address": {"zip": 7}, "seats": 3}),
        json!({"password": "bob", "emails": [{"id": 1, "at": "bob@b"}], "note": "Hi"}),
        json!([1, {"a": 2}]),
        json!([3]),
        json!("plain"),
    ];
    for (first, second) in
        values.iter().flat_map(|a| values.iter().map(move |b| (a, b))).filter(|(a, b)| a != b)
    {
        let mut people = creators([first, second]);
        assert_eq!(settle(&mut people), *first);
        assert_eq!(people[0].conflicts(), whole_conflict(second));
        people[1].set("", first.clone());
        assert_eq!((settle(&mut people), people[0].conflicts()), (first.clone(), json!([])));
    }
}

#[test]
fn a_permanent_creation_wins_against_an_earlier_one_that_expires() {
    let (pending, account) = (json!({"note": "Hi", "code": 1}), json!({"note": "Hi", "credit": 5}));
    let mut people = [creator(1, Lifetime::Expiring, &pending), creator(2, Lifetime::Permanent, &account)];
    assert_eq!(settle(&mut people), account);
    assert_eq!(people[0].conflicts(), whole_conflict(&pending));
}

#[test]
fn a_permanent_creation_wins_although_it_reuses_the_key_of_an_earlier_one() {
    let (pending, account) = (json!({"note": "Hi", "seats": 3}), json!({"note": "Hi", "seats": 5}));
    let mut people = [
        creator_with_key(1, Lifetime::Expiring, &pending, "key"),
        creator_with_key(2, Lifetime::Permanent, &account, "key"),
    ];
    assert_eq!(settle(&mut people), account);
    let seats = people[0].doc.get("seats").and_then(crdt_core::Json::kind);
    assert_eq!(seats, Some(crdt_core::json::Kind::Stock));
}

#[test]
fn a_winner_keeps_a_text_that_equals_that_of_an_earlier_loser() {
    let values = [json!({"note": "Yo"}), json!({"note": "Hi"}), json!({"note": "Hi", "credit": 5})];
    let mut people = [creator(1, Lifetime::Expiring, &values[0]), creator(2, Lifetime::Expiring, &values[1])];
    assert_eq!(settle(&mut people), values[0]);
    people[1] = creator(3, Lifetime::Permanent, &values[2]);
    assert_eq!(settle(&mut people), values[2]);
}

#[test]
fn a_winner_keeps_its_text_although_a_concurrent_repair_withdraws_an_equal_one() {
    let values = [json!({"note": "Hi"}), json!({"note": "Hi", "credit": 5}), json!({"note": "Yo"})];
    let pending = creator(1, Lifetime::Expiring, &values[0]);
    let mut people =
        [creator(2, Lifetime::Permanent, &values[1]), creator(3, Lifetime::Permanent, &values[2])];
    for person in &mut people {
        person.doc.merge_from(&pending.doc);
        _ = person.repair();
    }
    assert_eq!(settle(&mut people), values[1]);
}

#[test]
fn the_first_of_three_creations_wins_in_every_order_of_repairs() {
    let values =
        [json!({"a": [1], "seats": 10}), json!({"b": [2], "seats": 8}), json!({"c": [3], "seats": 10})];
    for order in [[0, 1, 2], [0, 2, 1], [1, 2, 0]] {
        let [a, b, c] = order.map(|at| creator(at as u64 + 1, Lifetime::Permanent, &values[at]));
        let mut pair = [a, b];
        settle(&mut pair);
        pair[1] = c;
        assert_eq!(settle(&mut pair), values[0], "{order:?}");
        assert_eq!(pair[0].doc.others().len(), 2, "{order:?}");
    }
}

#[test]
fn additions_on_both_sides_count_on_top_of_the_winner() {
    let mut people = creators([&json!({"likes": 10, "paid": 100}), &json!({"likes": 20, "paid": 200})]);
    for (person, amount) in people.iter_mut().zip([1, 2]) {
        person.add("/likes", amount);
        person.add("/paid", amount);
    }
    assert_eq!(settle(&mut people), json!({"likes": 13, "paid": 103}));
}

#[test]
fn equal_creations_keep_the_edits_of_both_sides_without_a_conflict() {
    let defaults = json!({"plan": "free", "theme": "light", "paid": 0, "tip": {"on": true}, "tags": ["a", "b"], "note": "Hi"});
    for [one, other] in [[0, 1], [1, 0]] {
        let mut people = creators([&defaults, &defaults]);
        people[one].set("/plan", json!("pro"));
        people[one].remove("/tip");
        people[one].add("/paid", 5);
        people[other].set("/theme", json!("dark"));
        people[other].remove("/tags/0");
        people[other].remove("/note");
        people[other].add("/paid", 7);
        assert_eq!(settle(&mut people), json!({"plan": "pro", "theme": "dark", "paid": 12, "tags": ["b"]}));
        assert_eq!(people[0].conflicts(), json!([]));
    }
}

#[test]
fn an_emptied_creation_does_not_remove_a_later_one() {
    for second in [json!({"a": 1}), json!({"b": 2})] {
        let mut people = creators([&json!({"a": 1}), &second]);
        people[0].edit(|json| json.clear());
        assert_eq!(settle(&mut people), second);
    }
}

#[test]
fn only_a_claimed_value_removes_a_creation() {
    for (is_claimed, expected) in [(true, json!({"a": 1})), (false, json!({"a": 1, "b": 2}))] {
        let mut people = [Person::new(7), creator(1, Lifetime::Permanent, &json!({"b": 2}))];
        people[0].at(NOW).edit(|json| {
            json.set(plain(json!({"a": 1}))).unwrap();
            if is_claimed {
                json.claim_document();
            }
        });
        assert_eq!(settle(&mut people), expected);
    }
}

#[test]
fn a_creation_loses_against_edits_and_earlier_creations() {
    for (first, second, owner) in [(1, 900, "ann"), (900, 1, "bob")] {
        let profile =
            |owner| json!({"owner": owner, "plan": "free", "paid": 0, "bio": "Hi", "note": "Welcome"});
        let mut people = [(1, first, "ann"), (2, second, "bob")].map(|(writer, millis, owner)| {
            stored_creator(writer, millis, Lifetime::Permanent, &profile(owner), None)
        });
        people[0].set("/plan", json!("pro"));
        people[0].add("/paid", 500);
        for at in ["/bio", "/note"] {
            people[0].edit(|json| json.at(at).unwrap().text().unwrap().push_str("!"));
        }
        sync_pair(&mut people);
        people.iter_mut().for_each(|person| _ = person.repair());
        let mut value = sync_pair(&mut people);
        // An insertion stays at the position of the copy that it was made in.
        let note = value["note"].take();
        assert!(note == "Welcome!" || owner == "bob" && note == "!Welcome", "{note}");
        assert_eq!(value, json!({"owner": owner, "plan": "pro", "paid": 500, "bio": "Hi!", "note": null}));
    }
}

#[test]
fn a_late_creation_does_not_bring_a_replaced_text_back() {
    let mut people =
        [1, 2].map(|id| stored_creator(id, id, Lifetime::Permanent, &json!({"note": "Untitled"}), None));
    people[0].set("/note", json!("Report"));
    sync_pair(&mut people);
    people.iter_mut().for_each(|person| _ = person.repair());
    assert_eq!(sync_pair(&mut people), json!({"note": "Report"}));
}
