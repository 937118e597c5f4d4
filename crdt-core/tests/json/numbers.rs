//! Assignments to counters, retried requests, and bounded counters.

use std::collections::BTreeSet;

use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, Kind, Kinds};
use crdt_core::view::Crdt;
use crdt_core::{Replica, ReplicaId};
use proptest::prelude::*;
use serde_json::json;

use super::{Person, plain, sync_pair};

#[test]
fn a_plain_integer_takes_additions() {
    for pair in [Person::pair, Person::old_pair] {
        let mut people = pair(json!({ "n": 100 }));
        people.iter_mut().for_each(|person| person.add("/n", 1));
        assert_eq!((sync_pair(&mut people), people[0].conflicts()), (json!({ "n": 102 }), json!([])));
    }
    let mut people = Person::pair(json!({}));
    people[0].set("/views", json!(0));
    people[1].add("/views", 7);
    assert_eq!(sync_pair(&mut people), json!({ "views": 7 }));
}

#[test]
fn a_counter_that_is_set_twice_has_that_number() {
    for number in [0, 100, -3] {
        let mut people = Person::pair(json!({}));
        people[0].add("/n", 10);
        sync_pair(&mut people);
        people.iter_mut().for_each(|person| person.set("/n", json!(number)));
        assert_eq!(sync_pair(&mut people), json!({ "n": number }));
        assert!(people[0].write(|json| json.set_at("/n", number).unwrap()).is_empty());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// The model tracks sets of events. The number is one of the assignments that no other assignment has seen, plus
    /// the additions that no assignment has seen.
    #[test]
    fn a_number_is_a_start_plus_the_additions_that_no_set_has_seen(
        steps in prop::collection::vec((0..3usize, 0..8usize, -9..9i64), 1..25),
    ) {
        let mut people = [1, 2, 3].map(Person::new);
        people[0].set("/n", json!(50));
        // Each event has its amount. An assignment also has the events that it has seen.
        let mut events: Vec<(i64, Option<BTreeSet<usize>>)> = vec![(50, Some(BTreeSet::new()))];
        let mut known = [0; 3].map(|_| BTreeSet::from([0]));
        for who in [1, 2] {
            people[who].doc = people[0].doc.clone();
        }
        for (who, action, amount) in steps {
            match action {
                0..3 => {
                    let (other, theirs) = (people[action].doc.clone(), known[action].clone());
                    people[who].doc.merge_from(&other);
                    known[who].extend(theirs);
                }
                3 | 4 if people[who].json()["n"] != amount * 100 => {
                    people[who].set("/n", json!(amount * 100));
                    events.push((amount * 100, Some(known[who].clone())));
                    known[who].insert(events.len() - 1);
                }
                _ => {
                    people[who].add("/n", amount);
                    events.push((amount, None));
                    known[who].insert(events.len() - 1);
                }
            }
            let seen: BTreeSet<_> = known[who].iter().filter_map(|event| events[*event].1.as_ref()).flatten().collect();
            let open = || known[who].iter().filter(|event| !seen.contains(event)).map(|event| &events[*event]);
            let added: i64 = open().filter(|event| event.1.is_none()).map(|event| event.0).sum();
            let shown = people[who].json()["n"].as_i64().unwrap();
            prop_assert!(open().any(|event| event.1.is_some() && event.0 + added == shown), "{shown}, {added} added");
        }
    }
}

fn pay(json: JsonEditor<'_>, order: u8) -> Result<bool, Error> {
    let is_new = json.once(&[order], b"pay")?;
    if is_new {
        json.at("/paid")?.add(5)?;
        json.at("/paid")?.add(5)?;
        json.entry("log")?.push()?.set(plain(json!({ "parts": [5, 5] })))?;
    }
    Ok(is_new)
}

#[test]
fn a_request_that_runs_on_two_replicas_counts_once() {
    let mut people = Person::pair(json!({}));
    for order in 0..200 {
        people[0].edit(|json| assert_eq!(pay(json, order), Ok(true)));
        if order % 10 == 0 {
            people[0].edit(|json| assert_eq!(pay(json, order), Ok(false)));
            people[1].edit(|json| assert_eq!(pay(json, order), Ok(true)));
        }
    }
    let expected = json!({ "paid": 2000, "log": vec![json!({ "parts": [5, 5] }); 200] });
    assert_eq!(sync_pair(&mut people), expected);
    people[1].edit(|json| assert_eq!(json.once(&[1], b"refund"), Err(Error::KeyReused)));

    let collected = people[0].doc.collect_removed_keys(&people[0].doc.context(), usize::MAX);
    assert_eq!(collected.dead().len(), 2 * 180, "the receipts of the requests that ran once");
    people[0].doc.merge(collected);
    assert_eq!(sync_pair(&mut people), expected);
    people[1].set("/paid", json!(3));
    assert_eq!(sync_pair(&mut people)["paid"], 3);
}

#[test]
fn a_second_run_does_not_win_against_an_edit_of_the_first() {
    let mut people = Person::pair(json!({}));
    people[0].edit(|json| assert_eq!(pay(json, 1), Ok(true)));
    people[0].set("/log/0/parts/0", json!("refunded"));
    // Bob's clock is ahead.
    (0..50).for_each(|n| people[1].set("/other", json!(n)));
    people[1].edit(|json| assert_eq!(pay(json, 1), Ok(true)));
    assert_eq!(sync_pair(&mut people)["log"], json!([{ "parts": ["refunded", 5] }]));
}

#[test]
fn an_addition_does_not_convert_a_number_to_a_bounded_counter() {
    let [mut ann, _] = Person::pair(json!({ "tea": 5 }));
    let kinds = Kinds::default().with("/tea", Kind::Stock).unwrap();
    let rejected = Err(Error::Kind { found: Kind::Value, needed: Kind::Stock });
    ann.edit(|json| assert_eq!(json.with_kinds(&kinds).at("/tea").unwrap().add(-1), rejected));
}

#[test]
fn old_keys_are_forgotten_and_the_latest_stay() {
    struct Minutes(u64);
    impl crdt_core::clock::Clock for Minutes {
        fn now_millis(&mut self) -> u64 {
            self.0 += 60_000;
            self.0
        }
    }
    let mut ann = Person { me: Replica::with_clock(ReplicaId::from_u128(1), Minutes(0)), ..Person::new(1) };
    for key in 0..3000u32 {
        ann.edit(|json| assert_eq!(json.once(&key.to_le_bytes(), b""), Ok(true)));
    }
    assert!(ann.doc.live_len() < 700, "{}", ann.doc.live_len());
    ann.edit(|json| assert!((2744..3000u32).all(|key| json.once(&key.to_le_bytes(), b"") == Ok(false))));
}

fn with_bounded_counter(units: u8) -> [Person; 2] {
    let mut people = Person::pair(json!({}));
    let kinds = Kinds::default().with("/stock/*", Kind::Stock).unwrap();
    assert!(!people[0].doc.has_rights());
    people[0].edit(|json| json.with_kinds(&kinds).set(plain(json!({ "stock": { "tea": units } }))).unwrap());
    sync_pair(&mut people);
    people
}

#[test]
fn a_replica_sells_only_units_that_it_has_the_rights_to() {
    let mut people = with_bounded_counter(5);
    people[1].edit(|json| {
        assert_eq!(json.at("/stock/tea").unwrap().add(-1), Err(Error::Rights { asked: 1, held: 0 }))
    });
    people[0].edit(|json| {
        let tea = json.at("/stock/tea").unwrap();
        assert_eq!(tea.add(-6), Err(Error::SoldOut { asked: 6, units: 5 }));
        assert_eq!((tea.set(9), tea.set(5), tea.add(-4)), (Err(Error::Stock { units: 5 }), Ok(()), Ok(())));
    });
    people[1].add("/stock/tea", 2);
    assert_eq!(sync_pair(&mut people), json!({ "stock": { "tea": 3 } }));
    assert!(people[1].doc.has_rights());
}

#[test]
fn a_renamed_item_keeps_its_bounded_counter() {
    let (kinds, [mut ann, _]) =
        (Kinds::default().with("/*/s", Kind::Stock).unwrap(), Person::pair(json!([])));
    ann.edit(|json| json.with_kinds(&kinds).set(plain(json!([{ "n": "apple", "s": 4 }]))).unwrap());
    ann.set("", json!([{ "n": "pear", "s": 4 }]));
    ann.set("/0", json!({ "n": "plum", "s": 4 }));
    ann.edit(|json| assert_eq!(json.at("/0/s").unwrap().add(-9), Err(Error::SoldOut { asked: 9, units: 4 })));
}

#[test]
fn a_new_bounded_counter_inherits_nothing_from_a_removed_one() {
    let mut people = with_bounded_counter(5);
    people[1].remove("/stock");
    assert!(!people[1].doc.has_rights());
    let kinds = Kinds::default().with("/stock/tea", Kind::Stock).unwrap();
    people[1].edit(|json| json.with_kinds(&kinds).set_at("/stock/tea", 2).unwrap());
    people[0].add("/stock/tea", -1);
    assert_eq!(sync_pair(&mut people), json!({ "stock": { "tea": 2 } }));
    people[0].edit(|json| {
        assert_eq!(json.at("/stock/tea").unwrap().add(-1), Err(Error::Rights { asked: 1, held: 0 }))
    });
}

#[test]
fn a_retried_change_of_a_bounded_counter_is_a_conflict() {
    let mut people = with_bounded_counter(5);
    for person in &mut people {
        person.edit(|json| {
            assert_eq!((json.once(b"k", b""), json.at("/stock/tea").unwrap().add(3)), (Ok(true), Ok(())))
        });
    }
    assert_eq!(sync_pair(&mut people), json!({ "stock": { "tea": 11 } }));
    assert_eq!(people[0].conflicts(), json!([{ "at": "/stock/tea", "value": 3, "reason": "repeated" }]));
}
