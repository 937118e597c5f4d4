//! Edits that convert plain strings to texts: their other changes, anchors, undo, and the types around a `Json`.

use crdt_core::codec::{Limits, Wire};
use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, Kind, Value};
use crdt_core::{Crdt, Delta, Doc, Fork, Json, List, OrMap, Replica, Side, UndoLog};
use proptest::prelude::*;
use serde_json::json;

use super::{Person, sync_pair};

const NOTE: &str = "Buy milk.";

fn pair() -> [Person; 2] {
    Person::pair(json!({"note": NOTE}))
}

fn append(json: JsonEditor<'_>, typed: &str) {
    json.at("/note").unwrap().text().unwrap().push_str(typed);
}

fn prepend(json: JsonEditor<'_>, typed: &str) {
    json.at("/note").unwrap().text().unwrap().insert(0, typed);
}

fn received<T: Wire>(delta: &Delta<T>) -> Delta<T> {
    Delta::decode(&delta.encode().unwrap(), &Limits::default()).unwrap()
}

#[derive(Crdt)]
struct Board {
    card: Json,
    named: OrMap<String, Json>,
    rows: List<Json>,
}

fn places<'a>(board: &BoardEditor<'a>) -> [JsonEditor<'a>; 3] {
    [board.card.entry("note").unwrap(), board.named.entry("note"), board.rows.entry(0)]
}

proptest! {
    /// Each letter of each string has one owner, which removes it or types behind it. All of an owner's changes are one edit.
    #[test]
    fn concurrent_edits_of_nested_strings_agree_with_plain_strings(
        steps in prop::collection::vec((0..3_usize, any::<bool>()), 15),
        order in Just(vec![0, 1, 2]).prop_shuffle(),
    ) {
        const START: &str = "a-ö-🌱-d-e-";
        // The first writer has inserted the list item, so its own entries abbreviate the item's id.
        let mut writers = [(); 3].map(|()| Replica::random());
        let mut start = Doc::<Board>::new();
        let _ = start.update(&mut writers[0], |board| {
            board.rows.push();
            for place in places(&board) {
                place.set(START).unwrap();
            }
        });
        let mut expected = [START; 3].map(str::to_owned);
        let mut deltas = Vec::new();
        for (who, writer) in writers.iter_mut().enumerate() {
            let edit = |board: BoardEditor<'_>| {
                let letters = START.chars().step_by(2).cycle().zip((0..3).cycle());
                for ((letter, place), (_, removes)) in letters.zip(&steps).filter(|(_, step)| step.0 == who) {
                    let text = places(&board)[place].text()?;
                    let at = text.chars().position(|it| it == letter).unwrap();
                    if *removes { text.remove(at..=at) } else { text.insert(at + 1, "!") }
                    let new = if *removes { String::new() } else { format!("{letter}!") };
                    expected[place] = expected[place].replace(letter, &new);
                }
                Ok::<_, Error>(())
            };
            deltas.push(start.stage(writer, edit).unwrap().1);
        }
        for who in order {
            start.merge(received(&deltas[who]));
        }
        let shown = [start.card.get("note"), start.named.get("note"), start.rows.get(0)];
        prop_assert_eq!(shown.map(|json| json.unwrap().value()), expected.map(Value::from));
    }
}

/// Each release must write these dots, or a mixed-version cluster would duplicate strings.
#[test]
fn the_id_of_a_nested_conversion_never_changes() {
    let Person { mut me, .. } = Person::new(1);
    let mut notes = Doc::<OrMap<String, Json>>::new();
    let _ = notes.update(&mut me, |notes| notes.entry("a").set(NOTE).unwrap());
    let delta = notes.update(&mut me, |notes| notes.entry("a").text().map(drop).unwrap());
    assert_eq!(delta.entries()[0].0.replica.as_u128(), 293_320_513_992_258_851_250_006_599_701_049_163_732);
}

#[test]
fn an_edit_writes_the_same_entries_as_an_explicit_conversion() {
    let [mut ann, _] = Person::pair(json!({"note": NOTE, "named": [{"note": NOTE}]}));
    ann.edit(|json| json.entry("inserted").unwrap().push().unwrap().set(NOTE).unwrap());
    for at in ["/note", "/named/0/note", "/inserted/0"] {
        let explicit = ann.doc.text_conversion(at);
        let edit = ann.write(|json| json.at(at).unwrap().text().map(drop).unwrap());
        let [explicit, edit] = [explicit, edit].map(|it| it.clone().without(it.dead()).encode().unwrap());
        assert_eq!(edit, explicit, "{at}");
    }
}

#[test]
fn a_set_after_the_conversion_changes_only_the_words_that_differ() {
    let mut people = pair();
    people[0].edit(|json| {
        append(json, " Tea.");
        json.set_at("/note", "Buy rice. Tea.").unwrap();
    });
    people[1].edit(|json| prepend(json, "Ann: "));
    assert_eq!(sync_pair(&mut people), json!({"note": "Ann: Buy rice. Tea."}));
}

#[test]
fn an_anchor_from_the_converting_edit_follows_its_character() {
    let mut people = pair();
    let [ann, bob] = &mut people;
    let anchor = |json: JsonEditor<'_>| json.at("/note")?.text().map(|note| note.anchor(4, Side::Before));
    let (anchor, _) = ann.doc.try_update(&mut ann.me, anchor).unwrap();
    bob.edit(|json| prepend(json, "Ann: "));
    sync_pair(&mut people);
    assert_eq!(people[1].doc.get("note").unwrap().as_text().unwrap().index_of(&anchor), "Ann: Buy ".len());
}

#[test]
fn a_failed_edit_converts_nothing() {
    let [mut ann, bob] = pair();
    let failed = ann.doc.try_update(&mut ann.me, |json| {
        append(json, " Tea.");
        json.at("/note")?.add(1)
    });
    assert!(failed.is_err() && ann.doc == bob.doc);
    assert_eq!(ann.doc.get("note").unwrap().kind(), Some(Kind::Value));
}

#[test]
fn a_fork_and_an_observed_edit_share_the_conversion() {
    let mut people = pair();
    let [ann, bob] = &mut people;
    let mut draft = Fork::of(&ann.doc);
    draft.update(|json| append(json, " Tea."));
    ann.edit(|json| prepend(json, "Ann: "));
    ann.doc.merge(draft.into_delta());
    let screen = bob.doc.observe();
    let _ = bob.doc.update_observed(&mut bob.me, &screen, |json| {
        let note = json.at("/note").unwrap().text().unwrap();
        note.replace(4..8, "rice");
        assert_eq!(note.to_string(), "Buy rice.");
    });
    assert_eq!(sync_pair(&mut people), json!({"note": "Ann: Buy rice. Tea."}));
}

#[test]
fn an_undo_of_a_first_edit_keeps_a_concurrent_one() {
    let mut people = pair();
    let [ann, bob] = &mut people;
    let mut log = UndoLog::new();
    let _ = log.update(&mut ann.doc, &mut ann.me, |json| {
        json.at("/note").unwrap().text().unwrap().replace(4..8, "rice");
    });
    let _ = log.undo(&mut ann.doc, &mut ann.me).unwrap();
    bob.edit(|json| append(json, " Tea."));
    assert_eq!(sync_pair(&mut people), json!({"note": "Buy milk. Tea."}));
    let [ann, _] = &mut people;
    let _ = log.redo(&mut ann.doc, &mut ann.me).unwrap();
    assert_eq!(sync_pair(&mut people), json!({"note": "Buy rice. Tea."}));
}

#[test]
fn undo_and_redo_pass_through_every_earlier_value() {
    let endings: [fn(JsonEditor<'_>) -> Result<(), Error>; 6] = [
        |_| Ok(()),
        |json| json.set_at("/cards/0/note", "Sell milk"),
        |json| json.set_at("/cards/0/note", 5),
        |json| json.remove_at("/cards/0/note"),
        |json| json.remove_at("/cards/0"),
        |json| {
            json.at("/cards/0/note")?.clear();
            json.at("/cards/0/note")?.text().map(|note| note.push_str("New"))
        },
    ];
    for (number, ending) in endings.into_iter().enumerate() {
        let [mut ann, _] = Person::pair(json!({"cards": [{"note": "Old", "done": false}]}));
        let mut log = UndoLog::new();
        let mut values = vec![ann.json()];
        let _ = log.try_update(&mut ann.doc, &mut ann.me, |json| json.set_at("/cards/0/note", NOTE)).unwrap();
        values.push(ann.json());
        let edit = |json: JsonEditor<'_>| {
            json.at("/cards/0/note")?.text()?.replace(0..3, "Get");
            ending(json).map(|()| json.value())
        };
        let (seen, _) = log.try_update(&mut ann.doc, &mut ann.me, edit).unwrap();
        assert_eq!(ann.doc.value(), seen, "{number}");
        values.push(ann.json());
        for expected in values[..2].iter().rev() {
            let _ = log.undo(&mut ann.doc, &mut ann.me).unwrap();
            assert_eq!(&ann.json(), expected, "{number}");
        }
        for expected in &values[1..] {
            let _ = log.redo(&mut ann.doc, &mut ann.me).unwrap();
            assert_eq!(&ann.json(), expected, "{number}");
        }
    }
}

#[test]
fn a_string_that_returns_after_its_text_was_removed_is_converted_once() {
    let mut people = pair();
    let [ann, bob] = &mut people;
    let mut log = UndoLog::new();
    let _ = log.update(&mut ann.doc, &mut ann.me, |json| json.remove("note"));
    bob.edit(|json| append(json, " Old."));
    bob.remove("/note");
    let _ = log.undo(&mut ann.doc, &mut ann.me).unwrap();
    assert_eq!(sync_pair(&mut people), json!({"note": NOTE}));
    people[0].edit(|json| append(json, " Tea."));
    people[1].edit(|json| prepend(json, "Ann: "));
    assert_eq!(sync_pair(&mut people), json!({"note": "Ann: Buy milk. Tea."}));
}

#[test]
fn a_text_that_has_arrived_without_the_removal_of_its_string_is_edited() {
    let mut hidden = 0;
    // The dots break the tie between the string and its text.
    for writer in [1, u128::MAX] {
        let mut ann = Person::new(writer);
        ann.set("/note", json!(NOTE));
        let conversion = ann.doc.text_conversion("/note");
        ann.doc.merge(conversion.clone().without(conversion.dead()));
        hidden += usize::from(ann.doc.get("note").unwrap().kind() == Some(Kind::Value));
        let mut people = [ann, Person::new(2)];
        sync_pair(&mut people);
        people[0].edit(|json| append(json, " Tea."));
        people[1].edit(|json| prepend(json, "Ann: "));
        assert_eq!(sync_pair(&mut people), json!({"note": "Ann: Buy milk. Tea."}));
    }
    assert!(hidden > 0);
}
