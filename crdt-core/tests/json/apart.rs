//! Merge rules for partitioned hosts: concurrent creations, idempotency keys with two bodies, late retries, and each
//! host's share of a bounded counter's increments.

use crdt_core::json::{Content, Error, Kinds, Request, Taker};
use serde_json::json;

use super::requests::Changes;
use super::{Person, plain, sync_pair};

const NOW: u64 = 1_800_000_000_000;
const DAY: u64 = 86_400_000;

impl Person {
    fn create(&mut self, millis: u64, value: serde_json::Value) {
        let kinds: Kinds = serde_json::from_value(json!({"/seats": "stock", "/note": "text"})).unwrap();
        self.at(NOW + millis).edit(|json| {
            json.use_rules_of_0_1_4();
            json.begin_creation();
            json.with_kinds(&kinds).set(plain(value)).unwrap();
        });
    }

    fn serve(&mut self, request: Request, changes: Changes<'_>) -> Result<bool, Error> {
        let served = self.try_edit(|json| {
            json.use_rules_of_0_1_4();
            json.run_once(&request, || changes(json))
        });
        served.map(|(has_run, _)| has_run)
    }

    fn change_seats(&mut self, key: &str, amounts: &[i64]) -> Result<bool, Error> {
        self.serve(request(key, 0), &|json| {
            amounts.iter().try_for_each(|amount| json.entry("seats")?.add(*amount))
        })
    }

    /// Each letter of `members` is the name of one member.
    fn taker(&self, name: &str, members: &str) -> Taker {
        Taker::new(self.me.id(), name, &members.chars().map(String::from).collect::<Vec<_>>())
    }

    fn take_shares(&mut self, name: &str, hosts: &str) -> i64 {
        self.doc.merge(self.doc.take_shares(&self.taker(name, hosts), "event", usize::MAX));
        self.sellable()
    }

    fn close_deliveries(&mut self, name: &str, members: &str) -> i64 {
        let (taker, stable) = (self.taker(name, members), self.doc.context());
        for _ in 0..2 {
            self.doc.merge(self.doc.close_deliveries(&taker, &stable, usize::MAX));
        }
        self.sellable()
    }
}

fn request(key: &str, body: i64) -> Request {
    Request::new(key.as_bytes(), &body.into())
}

#[test]
fn a_creation_loses_against_each_concurrent_write() {
    let mut people = [1, 2].map(Person::new);
    people[0].at(NOW).set("/plan", json!("pro"));
    people[1].create(900, json!({"plan": "free", "owner": "bob"}));
    assert_eq!(sync_pair(&mut people), json!({"plan": "pro", "owner": "bob"}));
    assert!(people[0].repair().is_empty());
}

#[test]
fn rules_know_each_entry_of_a_creation_with_a_lasting_key() {
    let kinds: Kinds = serde_json::from_value(json!({"/seats": "stock", "/note": "text"})).unwrap();
    let change = Person::new(1).write(|json| {
        json.use_rules_of_0_1_4();
        json.begin_creation();
        let set = || json.with_kinds(&kinds).set(plain(json!({"seats": 3, "note": "Hi"})));
        json.run_once(&request("order", 0).lasting(), set).unwrap();
    });
    let empty = Person::new(2).doc;
    assert!(empty.offered(&change).writes().all(|write| write.content != Content::Unknown));
}

#[test]
fn the_first_of_two_bodies_with_one_key_counts() {
    for order in [[0, 1], [1, 0]] {
        let mut people = Person::pair(json!({}));
        for (who, (time, sum)) in order.into_iter().zip([(1, 100), (2, 7)]) {
            let served = people[who].at(NOW + time).serve(request("payment", sum), &|json| {
                json.entry("payments")?.push()?.set(plain(json!({"sum": sum, "at": time})))?;
                json.set_at("/last", time)?;
                json.entry("paid")?.add(sum)
            });
            assert_eq!(served, Ok(true));
        }
        sync_pair(&mut people);
        _ = people[0].repair();
        assert_eq!(
            sync_pair(&mut people),
            json!({"paid": 100, "last": 1, "payments": [{"sum": 100, "at": 1}]})
        );
        assert_eq!(people[0].conflicts()[0]["reason"], "reused");
    }
}

#[test]
fn a_lasting_key_outlives_other_keys_for_a_week() {
    let mut ann = Person::new(1);
    let keys = [request("payment", 0).lasting(), request("click", 0)];
    for (day, known) in [(0, [true, true]), (6, [true, false]), (8, [false, false])] {
        ann.at(NOW + day * DAY);
        let others = (0..1_500).map(|number| request(&format!("{day} {number}"), 0));
        for request in keys.into_iter().filter(|_| day == 0).chain(others) {
            ann.serve(request, &|_| Ok(())).unwrap();
        }
        assert_eq!(keys.map(|key| ann.doc.has_run(&key).unwrap()), known, "day {day}");
        assert_eq!(ann.doc.has_run(&request("payment", 1)).is_err(), known[0]);
    }
}

#[test]
fn a_document_keeps_the_last_ten_thousand_lasting_keys() {
    let (mut ann, key) = (Person::new(1), |number: u64| request(&number.to_string(), 0).lasting());
    for number in 0..18_000 {
        if number % 500 == 0 {
            ann.at(NOW + number * 2_000);
        }
        ann.serve(key(number), &|_| Ok(())).unwrap();
    }
    assert_eq!([0, 8_000].map(|number| ann.doc.has_run(&key(number))), [Ok(false), Ok(true)]);
}

#[test]
fn equal_creations_sell_their_seats_once() {
    let mut people = [1, 2].map(Person::new);
    for (person, name) in people.iter_mut().zip(["a", "b"]) {
        person.create(0, json!({"seats": 10}));
        assert_eq!(
            (person.sellable(), person.take_shares(name, "ab"), person.take_shares(name, "ab")),
            (0, 5, 5)
        );
        person.add("/seats", -2);
    }
    assert_eq!(sync_pair(&mut people), json!({"seats": 6}));
    assert_eq!([people[0].close_deliveries("a", "ab"), people[1].close_deliveries("b", "ab")], [3, 3]);
    assert!(!people[0].doc.has_open_deliveries());
}

#[test]
fn a_delivery_into_two_counters_counts_once() {
    for mut people in [[1, 2], [2, 1]].map(|ids| ids.map(Person::new)) {
        people[1].change_seats("small", &[2]).unwrap();
        people.iter_mut().for_each(|person| _ = person.change_seats("large", &[20]).unwrap());
        assert_eq!([people[0].take_shares("a", "ab"), people[1].take_shares("b", "ab")], [10, 11]);
        people[1].sell_all();
        assert_eq!(sync_pair(&mut people), json!({"seats": 11}));
        assert_eq!(people[0].take_shares("a", "ab"), 11);
    }
}

#[test]
fn a_request_sells_from_its_own_delivery() {
    let mut ann = Person::new(1);
    assert_eq!(ann.change_seats("none", &[5, -6]), Err(Error::SoldOut { asked: 6, units: 5 }));
    ann.change_seats("first", &[5, 6, -3]).unwrap();
    assert_eq!((ann.json(), ann.take_shares("a", "ab")), (json!({"seats": 8}), 4));
    ann.change_seats("second", &[2, -3]).unwrap();
    assert_eq!((ann.json(), ann.take_shares("a", "ab")), (json!({"seats": 7}), 3));
}

#[test]
fn single_units_spread_over_the_replica_hosts() {
    let mut ann = Person::new(1);
    (0..300).for_each(|number| _ = ann.change_seats(&number.to_string(), &[1]).unwrap());
    let shares = ["a", "b", "c"]
        .map(|name| Person { doc: ann.doc.clone(), ..Person::new(2) }.take_shares(name, "abc"));
    assert!(shares.iter().sum::<i64>() == 300 && shares.iter().all(|share| *share > 70), "{shares:?}");
}

#[test]
fn one_of_two_bidders_gets_the_units_that_nobody_has_taken() {
    let mut people = [1, 2].map(Person::new);
    people[0].change_seats("delivery", &[12]).unwrap();
    assert_eq!(people[0].take_shares("a", "ac"), 6);
    sync_pair(&mut people);
    assert_eq!(people[1].take_shares("b", "abc"), 0, "c can have taken the other half");
    assert_eq!([people[0].close_deliveries("a", "ab"), people[1].close_deliveries("b", "ab")], [6, 0]);
    sync_pair(&mut people);
    assert_eq!(Person { doc: people[0].doc.clone(), ..Person::new(3) }.take_shares("c", "ac"), 0);
    assert_eq!(people[0].close_deliveries("a", "ab") + people[1].close_deliveries("b", "ab"), 12);
}
