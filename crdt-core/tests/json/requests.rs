//! Requests with an idempotency key that run on several replicas, and bounded counters that conflict with other values.

use std::collections::BTreeSet;

use crdt_core::clock::{CausalContext, Clock, Stamp};
use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, Kind, Kinds, Request};
use crdt_core::view::Crdt;
use crdt_core::{Delta, Doc, Json, Replica, ReplicaId};
use proptest::prelude::*;
use serde_json::json;

use super::{Person, sync_pair};
use crate::size::cases;

pub(super) type Changes<'a> = &'a dyn Fn(JsonEditor<'_>) -> Result<(), Error>;

/// A clock that always returns this time.
pub(super) struct FixedClock(pub(super) u64);

impl Clock for FixedClock {
    fn now_millis(&mut self) -> u64 {
        self.0
    }
}

impl Person {
    /// Restarts with a new replica id, and a clock that is fixed at this time.
    pub(super) fn at(&mut self, millis: u64) -> &mut Self {
        let id = ReplicaId::from_u128(self.me.id().as_u128() + 16);
        self.me = Replica::with_clock(id, FixedClock(millis));
        self
    }

    pub(super) fn try_edit<R>(
        &mut self,
        edit: impl FnOnce(JsonEditor<'_>) -> Result<R, Error>,
    ) -> Result<(R, Delta<Json>), Error> {
        let kinds = Kinds::default().with("/seats", Kind::Stock).unwrap();
        self.doc.try_update(&mut self.me, |json| edit(json.with_kinds(&kinds)))
    }

    /// Runs a request whose content is its key. `/seats` is declared as a bounded counter.
    fn request(&mut self, key: &str, changes: Changes<'_>) -> Result<(bool, Delta<Json>), Error> {
        self.try_edit(|json| json.run_once(&Request::new(key.as_bytes(), &key.into()), || changes(json)))
    }

    fn run(&mut self, key: &str, changes: Changes<'_>) -> Delta<Json> {
        let (is_new, delta) = self.request(key, changes).unwrap();
        assert!(is_new);
        delta
    }

    /// Sells single seats until a sale is rejected, and returns the number sold.
    pub(super) fn sell_all(&mut self) -> i64 {
        (0..).find(|_| self.try_edit(|json| json.at("/seats")?.add(-1)).is_err()).unwrap()
    }

    pub(super) fn sellable(&self) -> i64 {
        Person { doc: self.doc.clone(), me: Replica::new(self.me.id()) }.sell_all()
    }

    pub(super) fn repair(&mut self) -> Delta<Json> {
        let repair = self.doc.repair_repeats(&CausalContext::default(), usize::MAX);
        self.doc.merge(repair.clone());
        repair
    }

    /// Submits a change as a validated client would, and returns whether the host accepts it.
    fn accepts(&self, change: Delta<Json>, client: &Person) -> bool {
        self.doc.screen(change, &[client.me.id()], Stamp::from_millis(1 << 46), &mut 0).is_ok()
    }
}

/// Syncs all replicas, so that every update is causally stable. `leader` then collects garbage and repairs duplicate
/// runs, without sending these changes to the others.
fn run_stability_round(people: &mut [Person], leader: usize) {
    let mut all = Doc::<Json>::new();
    people.iter().for_each(|person| _ = all.merge_from(&person.doc));
    people.iter_mut().for_each(|person| _ = person.doc.merge_from(&all));
    people[leader].doc.merge(all.collect_tombstones(&all.context()));
    people[leader].doc.merge(all.repair_repeats(&all.context(), usize::MAX));
}

fn add_seats(amount: i64) -> impl Fn(JsonEditor<'_>) -> Result<(), Error> {
    move |json| json.at("/seats")?.add(amount)
}

fn set_status(word: &str) -> impl Fn(JsonEditor<'_>) -> Result<(), Error> {
    move |json| json.set_at("/status", word)
}

/// Returns two users with a bounded counter. The first user holds all escrow rights.
fn with_seats(units: u8) -> [Person; 2] {
    let mut people = Person::pair(json!({}));
    _ = people[0].try_edit(|json| json.set_at("/seats", units)).unwrap();
    sync_pair(&mut people);
    people
}

fn transfer_rights(person: &mut Person, to: ReplicaId, max_amount: u128) {
    let mut counter_paths = Vec::new();
    person.doc.rights_of(person.me.id(), &mut |at| counter_paths.push(at));
    person.edit(|json| {
        counter_paths
            .iter()
            .for_each(|at| Json::rights(&json, at, &mut |rights| _ = rights.give(to, max_amount)))
    });
}

/// The seats that the request with this number delivers or sells. It also pays its number, and logs it.
const SEATS: [i64; 10] = [5, 3, 4, 1, -1, -1, -2, -3, -1, 0];

proptest! {
    #![proptest_config(cases(400))]

    /// The model is the set of distinct requests that each replica has received.
    #[test]
    fn sums_items_and_units_are_those_of_the_distinct_requests(
        steps in prop::collection::vec((0..3usize, 0..20usize, 0..3usize), 1..50),
    ) {
        let (mut people, mut known) = ([1, 2, 3].map(Person::new), [0; 3].map(|_| BTreeSet::<usize>::new()));
        let units = |requests: &BTreeSet<usize>| requests.iter().map(|request| SEATS[*request]).sum::<i64>();
        for (who, action, other) in steps {
            match action {
                0..10 => {
                    let ran = people[who].request(&action.to_string(), &|json| {
                        json.at("/paid")?.add(action as i64)?;
                        json.at("/seats")?.add(SEATS[action])?;
                        json.entry("log")?.push()?.set(action as u64)
                    });
                    match ran {
                        Ok((is_new, _)) => prop_assert_eq!(is_new, known[who].insert(action)),
                        Err(error) => prop_assert!(people[who].sellable() < -SEATS[action], "{error}"),
                    }
                }
                10..14 => {
                    let (doc, theirs) = (people[other].doc.clone(), known[other].clone());
                    people[who].doc.merge_from(&doc);
                    known[who].extend(theirs);
                }
                14..17 => {
                    let to = people[other].me.id();
                    transfer_rights(&mut people[who], to, 2);
                }
                17 => _ = people[who].repair(),
                _ => {
                    run_stability_round(&mut people, who);
                    known = [0; 3].map(|_| known.iter().flatten().copied().collect());
                }
            }
            let (shown, requests) = (people[who].json(), &known[who]);
            prop_assert_eq!(shown["paid"].as_u64().unwrap_or(0), requests.iter().sum::<usize>() as u64);
            prop_assert_eq!(shown["seats"].as_i64().unwrap_or(0), units(requests));
            let mut log: Vec<usize> = serde_json::from_value(shown["log"].clone()).unwrap_or_default();
            log.sort_unstable();
            prop_assert_eq!(log, Vec::from_iter(requests.iter().copied()));
            let sellable: i64 = people.iter().map(Person::sellable).sum();
            prop_assert!(sellable <= units(&known.iter().flatten().copied().collect()), "oversold");
        }
        run_stability_round(&mut people, 0);
        run_stability_round(&mut people, 1);
        let loaded = Doc::<Json>::decode(&people[0].doc.encode().unwrap(), &Default::default()).unwrap();
        prop_assert_eq!((loaded.value(), loaded.conflicts()), (people[0].doc.value(), Vec::new()));
        let left = units(&known.iter().flatten().copied().collect());
        prop_assert_eq!(people.iter().map(Person::sellable).sum::<i64>(), left);
    }

    /// Each delta arrives by itself, in any order. The model knows only the times of the runs.
    #[test]
    fn repairs_in_any_order_leave_a_value_and_no_repeat_hides_one(
        steps in prop::collection::vec((0..3usize, 0..12usize, any::<prop::sample::Index>()), 1..60),
    ) {
        let mut people = [1, 2, 3].map(Person::new);
        let (mut deltas, mut first_runs) = (vec![people[0].write(|json| set_status("new")(json).unwrap())], Vec::new());
        people.iter_mut().for_each(|person| _ = person.doc.merge(deltas[0].clone()));
        for (time, (who, action, which)) in steps.into_iter().enumerate() {
            let (person, word) = (people[who].at(1 << 45 | time as u64), action.to_string());
            match action {
                0..3 => {
                    let (is_new, delta) = person.request(&word, &set_status(&word)).unwrap();
                    first_runs.extend((is_new && !first_runs.contains(&word)).then_some(word));
                    deltas.push(delta);
                }
                3 => {
                    first_runs.push(format!("at {time}"));
                    deltas.push(person.write(|json| set_status(&format!("at {time}"))(json).unwrap()));
                }
                _ => {
                    person.doc.merge(which.get(&deltas).clone());
                    deltas.extend(Some(person.repair()).filter(|repair| !repair.is_empty()));
                }
            }
        }
        run_stability_round(&mut people, 0);
        let shown = people[0].json()["status"].as_str().map(str::to_owned);
        prop_assert!(shown.is_some(), "the value is lost");
        let age = |word: &str| first_runs.iter().position(|run| run == word);
        for hidden in people[0].doc.get("status").unwrap().others() {
            // A value that only a first run can have written.
            let hidden = hidden.as_str().filter(|hidden| hidden.starts_with("at "));
            prop_assert!(hidden.and_then(age) <= age(shown.as_deref().unwrap()), "{shown:?} hides {hidden:?}");
        }
    }
}

#[test]
fn a_delivery_that_runs_twice_counts_once_and_sells_when_stable() {
    let mut people = with_seats(2);
    people.iter_mut().for_each(|person| _ = person.run("delivery", &add_seats(100)));
    assert_eq!(people.each_ref().map(Person::sellable), [2, 0], "older units sell");
    assert_eq!((sync_pair(&mut people), people[0].conflicts()), (json!({ "seats": 102 }), json!([])));
    assert_eq!(people[0].request("sale", &add_seats(-3)).unwrap_err(), Error::Rights { asked: 3, held: 2 });
    people[1].set("/seats", json!(102));
    run_stability_round(&mut people, 1);
    assert_eq!(sync_pair(&mut people), json!({ "seats": 102 }));
    assert_eq!(people[0].sell_all() + people[1].sell_all(), 102);
}

#[test]
fn a_bounded_counter_that_one_request_creates_twice_has_its_units_once() {
    let mut people = [1, 2].map(Person::new);
    people.iter_mut().for_each(|person| _ = person.run("event", &|json| json.set([("seats", 50)])));
    assert_eq!((sync_pair(&mut people), people[0].conflicts()), (json!({ "seats": 50 }), json!([])));
    run_stability_round(&mut people, 0);
    sync_pair(&mut people);
    assert_eq!(people[0].sell_all() + people[1].sell_all(), 50);
    people[1].remove("/seats");
    assert_eq!(people[1].doc.live_len(), 8, "of each run a marker, a map, a claim and its end");
}

#[test]
fn a_request_can_sell_the_units_that_it_delivers() {
    let mut people = with_seats(0);
    people
        .iter_mut()
        .for_each(|person| _ = person.run("both", &|json| add_seats(10)(json).and(add_seats(-3)(json))));
    assert_eq!(people.each_ref().map(Person::sellable), [0, 0]);
    run_stability_round(&mut people, 0);
    assert_eq!(sync_pair(&mut people), json!({ "seats": 7 }));
    assert_eq!(people[0].sell_all() + people[1].sell_all(), 7);
}

#[test]
fn equal_json_is_one_request_and_a_key_of_an_older_version_still_matches() {
    let texts = [r#"{"a":"x/y","b":1}"#, r#"{ "b": 1, "a": "x\/y" }"#];
    let [one, other] = texts.map(|text| Request::new(b"key", &serde_json::from_str(text).unwrap()));
    assert_eq!(one, other);
    let pay = |json: JsonEditor<'_>| json.at("/paid")?.add(100);
    let mut people = Person::pair(json!({}));
    people[0]
        .edit(|json| assert_eq!((json.once(b"key", texts[0].as_bytes()), pay(json)), (Ok(true), Ok(()))));
    let mixed = one.or_bytes(texts[0].as_bytes(), false);
    people[1].edit(|json| assert_eq!(json.run_once(&mixed, || pay(json)), Ok(true)));
    assert_eq!((sync_pair(&mut people), people[0].conflicts()), (json!({ "paid": 100 }), json!([])));
    assert_eq!(people[0].doc.has_run(&one.or_bytes(texts[0].as_bytes(), true)), Ok(true));
    assert_eq!(people[0].doc.has_run(&Request::new(b"key", &1.into())), Err(Error::KeyReused));
}

#[test]
fn two_requests_with_one_key_both_count_and_are_a_conflict_until_a_set() {
    let mut people = Person::pair(json!({}));
    let start = 1 << 45;
    let requests = [100, 7].map(|cents| (Request::new(b"key", &cents.into()), cents));
    for (person, (request, cents)) in people.iter_mut().zip(requests) {
        _ = person
            .at(start + cents as u64)
            .try_edit(|json| json.run_once(&request, || json.at("/paid")?.add(cents)));
    }
    assert_eq!(sync_pair(&mut people), json!({ "paid": 107 }));
    for key in 0..1000 {
        _ = people[0].at(start + 1000 + key * 60_000).run(&key.to_string(), &|_| Ok(()));
    }
    assert_eq!(
        people[0].conflicts(),
        json!([{ "at": "", "value": [start + 7, start + 100], "reason": "reused" }])
    );
    let put = people[1].write(|json| json.set([("paid", 107)]).unwrap());
    assert!(people[0].accepts(put, &people[1]));
    assert_eq!((sync_pair(&mut people), people[0].conflicts()), (json!({ "paid": 107 }), json!([])));
    assert_eq!(
        requests.map(|(request, _)| people[0].doc.has_run(&request)),
        [Err(Error::KeyReused), Ok(true)]
    );
}

#[test]
fn a_retry_does_not_undo_a_later_state() {
    let mut people = Person::pair(json!({ "status": "new" }));
    _ = people[0].at(1 << 45).run("notice", &set_status("paid"));
    people[0].set("/status", json!("shipped"));
    _ = people[1].at(1 << 45 | 100).run("notice", &set_status("paid"));
    assert_eq!(sync_pair(&mut people)["status"], "paid");
    people.iter_mut().for_each(|person| _ = person.repair());
    assert_eq!((sync_pair(&mut people), people[0].conflicts()), (json!({ "status": "shipped" }), json!([])));
}

#[test]
fn two_replicas_do_not_remove_the_last_value_of_each_other() {
    let [mut ann, mut bob] = Person::pair(json!({ "status": "new" }));
    let [mut cat, mut dan] = [3, 4].map(|id| Person { doc: ann.doc.clone(), ..Person::new(id) });
    // Each first run writes nothing here. Each replica knows of one of them.
    let first = [ann.at(1 << 45).run("a", &|_| Ok(())), bob.at(1 << 45).run("b", &|_| Ok(()))];
    let later =
        [cat.at(1 << 45 | 1).run("a", &set_status("a")), dan.at(1 << 45 | 2).run("b", &set_status("b"))];
    let mut people = [ann, bob];
    for (person, first) in people.iter_mut().zip(first) {
        later.iter().chain([&first]).for_each(|delta| _ = person.doc.merge(delta.clone()));
        _ = person.repair();
    }
    assert_eq!(sync_pair(&mut people), json!({ "status": "a" }));
}

#[test]
fn a_text_that_both_runs_append_has_the_words_once() {
    let mut people = Person::pair(json!({}));
    let append = |json: JsonEditor<'_>| json.at("/note")?.text().map(|note| note.push_str("once "));
    people.iter_mut().for_each(|person| _ = person.run("note", &append));
    people[1].edit(|json| json.at("/note").unwrap().text().unwrap().push_str("more"));
    sync_pair(&mut people);
    people.iter_mut().for_each(|person| _ = person.repair());
    assert_eq!(sync_pair(&mut people)["note"].as_str().unwrap().replace("more", ""), "once ");
}

#[test]
fn an_expired_key_runs_again_and_its_old_runs_still_count_once() {
    let mut people = with_seats(0);
    let both = |json: JsonEditor<'_>| add_seats(5)(json).and(json.at("/paid")?.add(5));
    people.iter_mut().for_each(|person| _ = person.at(1 << 45).run("daily", &both));
    sync_pair(&mut people);
    for key in 1..1000 {
        _ = people[0].at((1 << 45) + key * 60_000).run(&key.to_string(), &|_| Ok(()));
    }
    _ = people[0].run("daily", &both);
    assert_eq!(sync_pair(&mut people), json!({ "paid": 10, "seats": 10 }));
}

#[test]
fn a_clock_that_jumps_ahead_does_not_expire_recent_keys() {
    let mut ann = Person::new(1);
    ann.at(1 << 45);
    (0..1000).for_each(|key| _ = ann.run(&key.to_string(), &|_| Ok(())));
    ann.at((1 << 45) + 48 * 3_600_000);
    (1000..1250).for_each(|key| _ = ann.run(&key.to_string(), &|_| Ok(())));
    assert_eq!(ann.doc.live_len(), 1250);
}

/// The first user creates five seats. The second one writes concurrently, with a later timestamp.
fn with_concurrent_write(other: impl Fn(&mut Person)) -> [Person; 2] {
    let mut people = Person::pair(json!({}));
    _ = people[0].try_edit(|json| json.set_at("/seats", 5)).unwrap();
    other(people[1].at(1 << 45));
    sync_pair(&mut people);
    people
}

#[test]
fn an_early_sale_is_subtracted_from_the_bounded_counter() {
    let mut people = with_concurrent_write(|bob| bob.add("/seats", -1));
    assert_eq!(people[0].conflicts(), json!([{ "at": "/seats", "value": -1, "reason": "unchecked" }]));
    let put = people[1].write(|json| json.set([("seats", 4)]).unwrap());
    assert!(people[0].accepts(put, &people[1]));
    assert_eq!((sync_pair(&mut people), people[0].conflicts()), (json!({ "seats": 4 }), json!([])));
    assert_eq!(people[0].sell_all(), 4);

    let people = with_concurrent_write(|bob| {
        bob.edit(|json| json.set_at("/seats", 9).and(add_seats(-7)(json)).unwrap())
    });
    assert_eq!((people[0].json(), people[0].sellable()), (json!({ "seats": 0 }), 0));
}

#[test]
fn a_bounded_counter_wins_against_any_concurrent_value() {
    for value in [json!(70), json!("sold out"), json!({ "row": 1 })] {
        let people = with_concurrent_write(|bob| bob.set("/seats", value.clone()));
        assert_eq!(
            people[1].conflicts(),
            json!([{ "at": "/seats", "value": value, "reason": "overwritten" }])
        );
        assert_eq!((people[1].json(), people[0].sellable()), (json!({ "seats": 5 }), 5));
    }
    assert_eq!(with_concurrent_write(|bob| bob.add("/seats", 70))[0].sellable(), 5);
}

#[test]
fn an_early_sale_and_its_retry_on_the_bounded_counter_count_once() {
    let mut people = Person::pair(json!({}));
    _ = people[0].try_edit(|json| json.set_at("/seats", 5)).unwrap();
    let sale = Request::new(b"sale", &1.into());
    people
        .iter_mut()
        .for_each(|person| person.edit(|json| _ = json.run_once(&sale, || add_seats(-1)(json)).unwrap()));
    assert_eq!(sync_pair(&mut people), json!({ "seats": 4 }));
    run_stability_round(&mut people, 0);
    assert_eq!(sync_pair(&mut people), json!({ "seats": 4 }));
}

#[test]
fn a_client_cannot_change_request_records_or_a_bounded_counter() {
    let [mut host, mut client] = Person::pair(json!({}));
    let early = client.doc.stage(&mut client.me, add_seats(-3)).unwrap().1;
    assert!(host.accepts(early.clone(), &client));
    _ = host.run("delivery", &add_seats(5));
    assert!(!host.accepts(early, &client));
    assert!(!host.accepts(host.doc.release_units(&host.doc.context(), 9), &client));
    let mut client = Person { doc: host.doc.clone(), ..Person::new(3) };
    assert!(!host.accepts(client.run("forged", &|_| Ok(())), &client));
}
