//! After an update of a `Json`, its writer sees the same value as with a plain JSON tree.

use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, PathPattern};
use crdt_core::{Doc, Json, UndoLog};
use serde_json::{Value, json};

use crate::support::replica;
use crate::undo::Rng;

/// Makes the same random edit in both trees.
fn edit(node: JsonEditor<'_>, plain: &mut Value, rng: &mut Rng, depth: usize) -> Result<(), Error> {
    let key = ["map", "map", "list", "text", "count", "plain"][rng.below(6).max(depth.saturating_sub(1) * 3)];
    if plain.get(key).is_some() && rng.below(3) == 0 {
        node.remove(key);
        plain.as_object_mut().unwrap().remove(key);
        return Ok(());
    }
    let (node, plain) = (node.entry(key)?, &mut plain[key]);
    match key {
        "map" => edit(node, plain, rng, depth + 1)?,
        "list" if plain.get(0).is_none() => {
            *plain = json!([null]);
            edit(node.push()?, &mut plain[0], rng, depth + 1)?;
        }
        "list" => edit(node.item(0)?, &mut plain[0], rng, depth + 1)?,
        "text" => {
            *plain = json!(format!("{}x", plain.as_str().unwrap_or_default()));
            node.text()?.push_str("x");
        }
        "count" => {
            *plain = json!(plain.as_i64().unwrap_or_default() + 2);
            node.add(2)?;
        }
        _ => {
            *plain = json!({ "n": rng.below(9) });
            node.merge_patch(&plain.clone().into())?;
        }
    }
    Ok(())
}

#[test]
fn an_edit_and_its_undo_reveal_no_hidden_edits() {
    for seed in 0..crate::size::scaled(400) {
        let mut rng = Rng(seed);
        let mut users = [1, 2].map(|id| (Doc::<Json>::new(), replica(id)));
        for turn in 0..60 {
            let (doc, me) = &mut users[rng.below(2)];
            let before = json!(**doc);
            let mut plain = before.clone();
            let mut log = UndoLog::new();
            let _ = log.try_update(doc, me, |root| edit(root, &mut plain, &mut rng, 0)).unwrap();
            assert_eq!(json!(**doc), plain, "seed {seed}, from {before}");
            if rng.below(4) == 0 {
                log.undo(doc, me);
                assert_eq!(json!(**doc), before, "seed {seed}: the undo of {plain}");
                log.redo(doc, me);
                assert_eq!(json!(**doc), plain, "seed {seed}: the redo from {before}");
            }
            if turn % 8 == 7 {
                let [(here, _), (there, _)] = &mut users;
                Doc::sync(here, there);
            }
        }
    }
}

type Edit = fn(JsonEditor<'_>, &str) -> Result<(), Error>;

#[test]
fn an_edit_that_arrives_before_its_value_survives_a_second_creation() {
    let edits: [Edit; 3] = [
        |root, user| root.at("/votes")?.entry(user)?.set(1),
        |root, _| root.at("/count")?.add(1),
        |root, user| root.at("/note")?.text().map(|text| text.push_str(user)),
    ];
    for (edit, expected) in
        edits.into_iter().zip([r#"{"votes":{"a":1,"b":1,"c":1}}"#, r#"{"count":3}"#, r#"{"note":"abc"}"#])
    {
        let mut first = Doc::<Json>::new();
        let _ = first.update(&mut replica(1), |root| root.set(json!({})).unwrap());
        let (mut direct, mut synced) = (first.clone(), first.clone());
        let _ = first.update(&mut replica(2), |root| edit(root, "a").unwrap());
        direct.merge(first.update(&mut replica(3), |root| edit(root, "b").unwrap()));
        synced.merge_from(&direct);
        let loaded = rmp_serde::from_slice(&rmp_serde::to_vec(&direct).unwrap()).unwrap();
        for mut second in [direct, synced, loaded] {
            let _ = second.update(&mut replica(4), |root| edit(root, "c").unwrap());
            second.merge_from(&first);
            // The two texts can merge in either order.
            assert_eq!(json!(*second).to_string().replace("cab", "abc"), expected);
        }
    }
}

/// Returns a document in which the votes of Bob and Carl are hidden.
fn removed_votes() -> Doc<Json> {
    let mut doc = Doc::<Json>::new();
    let _ = doc.update(&mut replica(1), |root| root.set(json!({"votes": {}})).unwrap());
    let mut other = doc.clone();
    let _ = doc.update(&mut replica(2), |root| root.remove("votes"));
    let _ = other.update(&mut replica(3), |root| {
        ["/votes/bob", "/votes/carl"].map(|place| root.at(place).unwrap().add(1).unwrap())
    });
    doc.merge_from(&other);
    doc
}

#[test]
fn a_client_may_add_its_vote_but_not_change_hidden_votes() {
    let pattern: PathPattern = "/votes/{user}".parse().unwrap();
    let mut client = Doc::<Json>::new();
    client.merge(removed_votes().to_delta());
    let permits = |edit: Edit, place| {
        let ((), change) = client.stage(&mut replica(9), |root| edit(root, place)).unwrap();
        client.offered(&change).writes().all(|write| pattern.permits(&write, &client, "ann"))
    };
    assert!(permits(|root, place| root.at(place)?.add(1), "/votes/ann"));
    assert!(!permits(|root, place| root.at(place)?.add(1), "/votes/bob"));
    assert!(!permits(|root, place| root.remove_at(place), "/votes/bob"));
}

#[test]
fn the_removal_of_one_hidden_edit_keeps_the_others() {
    let mut doc = removed_votes();
    let _ = doc.update(&mut replica(4), |root| root.remove_at("/votes/bob").unwrap());
    assert_eq!(json!(*doc), json!({"votes": {"carl": 1}}));
}

#[test]
fn set_and_remove_drop_hidden_edits_that_came_as_deltas() {
    let remedies: [Edit; 2] = [
        |root, key| root.entry(key)?.set(json!({})),
        |root, key| {
            root.remove(key);
            Ok(())
        },
    ];
    for remedy in remedies {
        let mut doc = Doc::<Json>::new();
        doc.merge(removed_votes().to_delta());
        let _ = doc
            .try_update(&mut replica(4), |root| {
                remedy(root, "votes")?;
                root.at("/votes/ann")?.add(1)
            })
            .unwrap();
        assert_eq!(json!(*doc), json!({"votes": {"ann": 1}}));
    }
}

#[test]
fn the_undo_of_a_new_map_over_a_deep_hidden_edit_leaves_no_empty_map() {
    let (mut doc, mut ann, mut log) = (Doc::<Json>::new(), replica(1), UndoLog::new());
    let _ = doc.update(&mut ann, |root| root.set(json!({"card": {"due": {"day": 1}}})).unwrap());
    let edit = doc.clone().update(&mut replica(2), |root| root.set_at("/card/due/hour", 9).unwrap());
    let _ = doc.update(&mut ann, |root| root.remove("card"));
    doc.merge(edit);
    let _ = log.update(&mut doc, &mut ann, |root| root.set_at("/card", json!({"title": "new"})).unwrap());
    log.undo(&mut doc, &mut ann);
    assert_eq!(json!(*doc), json!({}));
    log.redo(&mut doc, &mut ann);
    assert_eq!(json!(*doc), json!({"card": {"title": "new"}}));
}
