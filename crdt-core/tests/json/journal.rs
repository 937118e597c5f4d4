//! A journal gives the same changes of a text as a comparison of two whole states.

use crdt_core::{Delta, Doc, Journal, Json, Text};

use super::Person;
use crate::size::scaled;

fn text(doc: &Doc<Json>) -> Text {
    doc.get("note").and_then(Json::as_text).cloned().unwrap_or_default()
}

#[test]
fn text_changes_are_exact_for_deltas_in_any_order_and_number() {
    let mut rng = 7_u64;
    let mut random = |end: usize| {
        rng = rng.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (rng >> 33) as usize % end
    };
    for _ in 0..scaled(200) {
        let mut writers = [Person::new(1), Person::new(2)];
        let first = writers[0].write(|json| json.at("/note").unwrap().text().unwrap().push_str("a😀b😀c"));
        writers[1].doc.merge(first.clone());
        let mut deltas: Vec<Delta<Json>> = Vec::new();
        for _ in 0..20 {
            let writer = random(2);
            let delta = writers[writer].write(|json| {
                let note = json.at("/note").unwrap().text().unwrap();
                let from = random(note.len() + 1);
                note.remove(from..note.len().min(from + random(6)));
                // Insertions at one index make a run that goes backwards.
                (0..random(4)).for_each(|_| note.insert(from, ["x", "😀", "long😀er"][random(3)]));
            });
            writers[1 - writer].doc.merge(delta.clone());
            deltas.push(delta);
        }
        let mut reader = Doc::from(first);
        for _ in 0..20 {
            let (before, mut journal) = (text(&reader), Journal::default());
            for _ in 0..=random(4) {
                let delta = &deltas[random(deltas.len())];
                journal.note(&reader, delta);
                reader.merge(delta.clone());
            }
            let (after, touched) = (text(&reader), reader.touched(&journal));
            let changes: Vec<_> = touched.keys().flat_map(|(_, note)| note.text_changes(&after)).collect();
            assert_eq!(changes, after.changes_since(&before), "from {before:?} to {after:?}");
        }
    }
}

#[test]
fn news_in_keeps_only_the_unseen_part_of_a_delta() {
    let [mut ann, mut bob] = Person::pair(serde_json::json!({"kept": 1, "gone": 2}));
    ann.remove("/gone");
    ann.set("/new", 3.into());
    let unseen = bob.doc.news_in(ann.doc.to_delta());
    assert_eq!((unseen.entries().len(), unseen.dead().len()), (1, 1));
    bob.doc.merge(unseen);
    assert_eq!(bob.doc.to_string(), r#"{"kept":1,"new":3}"#);
    assert!(bob.doc.news_in(ann.doc.to_delta()).is_empty());
}
