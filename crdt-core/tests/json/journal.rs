//! A journal gives the same changes of a text as a comparison of two whole states.

use crdt_core::{Delta, Doc, Journal, Json, Text};

use super::Person;
use crate::size::scaled;

fn text(doc: &Doc<Json>) -> Text {
    doc.get("note").and_then(Json::as_text).cloned().unwrap_or_default()
}

#[test]
fn text_changes_are_exact_for_deltas_in_any_order_and_number() {
    let mut dice = 7_u64;
    let mut roll = |end: usize| {
        dice = dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (dice >> 33) as usize % end
    };
    for _ in 0..scaled(200) {
        let mut writers = [Person::new(1), Person::new(2)];
        let first = writers[0].write(|json| json.at("/note").unwrap().text().unwrap().push_str("a😀b😀c"));
        writers[1].doc.merge(first.clone());
        let mut deltas: Vec<Delta<Json>> = Vec::new();
        for _ in 0..20 {
            let writer = roll(2);
            let delta = writers[writer].write(|json| {
                let note = json.at("/note").unwrap().text().unwrap();
                let from = roll(note.len() + 1);
                note.remove(from..note.len().min(from + roll(6)));
                // Insertions at one index make a run that goes backwards.
                (0..roll(4)).for_each(|_| note.insert(from, ["x", "😀", "long😀er"][roll(3)]));
            });
            writers[1 - writer].doc.merge(delta.clone());
            deltas.push(delta);
        }
        let mut reader = Doc::from(first);
        for _ in 0..20 {
            let (before, mut journal) = (text(&reader), Journal::default());
            for _ in 0..=roll(4) {
                let delta = &deltas[roll(deltas.len())];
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
fn the_news_in_a_delta_have_its_effect_and_nothing_more() {
    let [mut ann, mut bob] = Person::pair(serde_json::json!({"kept": 1, "gone": 2}));
    ann.remove("/gone");
    ann.set("/new", 3.into());
    let news = bob.doc.news_in(ann.doc.to_delta());
    assert_eq!((news.entries().len(), news.dead().len()), (1, 1));
    bob.doc.merge(news);
    assert_eq!(bob.doc.to_string(), r#"{"kept":1,"new":3}"#);
    assert!(bob.doc.news_in(ann.doc.to_delta()).is_empty());
}
