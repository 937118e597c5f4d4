//! Concurrent first edits of a plain string.

use crdt_core::json::{Request, Value};
use crdt_core::{Delta, Json};
use proptest::prelude::*;
use serde_json::json;

use super::{Person, sync_pair};

impl Person {
    fn convert(&mut self, at: &str) {
        self.doc.merge(self.doc.text_conversion(at));
    }

    fn splice(&mut self, at: &str, range: std::ops::Range<usize>, typed: &str) {
        self.edit(|json| json.at(at).unwrap().text().unwrap().replace(range, typed));
    }
}

fn edit_both(people: &mut [Person; 2]) -> serde_json::Value {
    people[0].splice("/note", 8..8, "!");
    people[1].splice("/note", 4..4, "oat ");
    sync_pair(people)
}

proptest! {
    /// Each step owns one letter. It removes the letter or types behind it, so the result does not depend on the order.
    #[test]
    fn first_edits_agree_with_a_plain_string(
        at in prop::sample::select(&["/note", "/named/0/note", "/inserted/0"]),
        steps in prop::collection::vec((0..3_usize, prop::option::of(0..3_usize), any::<[bool; 2]>()), 1..6),
    ) {
        const START: &str = "a-ö-🌱-d-e-";
        let [mut ann, bob] = Person::pair(json!({"note": START, "named": [{"note": START}]}));
        ann.edit(|json| json.entry("inserted").unwrap().push().unwrap().set(START).unwrap());
        let mut all = ann.doc.clone();
        let mut people = [ann, bob, Person::new(3)];
        let mut expected = START.to_owned();
        for (letter, (who, source, [removes, converts])) in START.chars().step_by(2).zip(steps) {
            let news = source.map_or(&all, |source| &people[source].doc).clone();
            people[who].doc.merge_from(&all);
            people[who].doc.merge_from(&news);
            let shown = people[who].json();
            let index = shown.pointer(at).unwrap().as_str().unwrap().chars().position(|it| it == letter).unwrap();
            if converts {
                people[who].convert(at);
            }
            if removes {
                people[who].splice(at, index..index + 1, "");
                expected = expected.replace(letter, "");
            } else {
                people[who].splice(at, index + 1..index + 1, "!");
                expected = expected.replace(letter, &format!("{letter}!"));
            }
        }
        for person in &people {
            all.merge(Delta::decode(&person.doc.to_delta().encode().unwrap(), &Default::default()).unwrap());
        }
        prop_assert_eq!(all.value_at(at), Some(Value::from(expected)));
        prop_assert_eq!(all.conflicts(), []);
    }
}

/// Each release must write these dots, or a mixed-version cluster would duplicate strings.
#[test]
fn the_id_of_a_conversion_is_its_hash_and_never_changes() {
    let [ann, _] = Person::pair(json!({"cards": [{"note": "Buy milk"}]}));
    let delta = ann.doc.text_conversion("/cards/0/note");
    let text = delta.clone().without(delta.dead()).encode().unwrap();
    let (id, _) = Delta::<Json>::decode(&text, &Default::default()).unwrap().as_initial().unwrap();
    assert_eq!(id.as_u128(), 143_342_961_087_490_154_936_349_673_724_574_375_217);
}

#[test]
fn only_a_string_with_characters_has_a_conversion() {
    let [mut ann, _] = Person::pair(json!({"empty": "", "number": 1, "text": "a"}));
    ann.convert("/text");
    for at in ["", "/empty", "/number", "/text", "/missing", "no pointer"] {
        assert!(ann.doc.text_conversion(at).is_empty(), "{at}");
    }
}

#[test]
fn a_concurrent_string_wins_without_a_clock_and_its_sibling_stays_hidden() {
    for old in ["a", "b", "c", "d"] {
        let mut people = Person::pair(json!({"note": old}));
        people[0].splice("/note", 0..0, "lost");
        people[1].set("/note", json!("Buy milk"));
        // Only one of the two writers has the hidden text.
        let winner = people[1].doc.clone();
        people[0].doc.merge_from(&winner);
        assert_eq!(people[0].json(), json!({"note": "Buy milk"}));
        assert_eq!(edit_both(&mut people), json!({"note": "Buy oat milk!"}));
    }
}

#[test]
fn a_string_that_two_replicas_have_written_is_converted_once() {
    let mut people = Person::pair(json!({}));
    for person in &mut people {
        person.set("/note", json!("Buy milk"));
    }
    sync_pair(&mut people);
    assert_eq!(edit_both(&mut people), json!({"note": "Buy oat milk!"}));
    assert_eq!(people[0].conflicts(), json!([]));
}

/// Version 0.1.9 copies the string in a Rust program, as the first run of a browser client does.
#[test]
fn a_repeated_first_edit_counts_once_with_and_without_a_conversion() {
    let request = Request::new(b"key", &Value::Null);
    for (range, typed, expected) in [(8..8, "!", "Buy milk!"), (0..4, "", "milk"), (0..8, "Tea", "Tea")] {
        for converts in [[true, true], [true, false], [false, true], [false, false]] {
            let mut people = Person::pair(json!({"note": "Buy milk"}));
            for (person, converts) in people.iter_mut().zip(converts) {
                person.edit(|json| {
                    if !converts {
                        json.use_rules_of_page();
                    }
                    let edit = || json.at("/note")?.text().map(|note| note.replace(range.clone(), typed));
                    json.run_once(&request, edit).unwrap();
                });
            }
            sync_pair(&mut people);
            for _ in 0..2 {
                for Person { doc, .. } in &mut people {
                    doc.merge(doc.repair_repeats(&Default::default(), usize::MAX));
                }
                assert_eq!(sync_pair(&mut people), json!({"note": expected}), "{converts:?}");
            }
        }
    }
}
