//! After an update of a `Json`, its writer sees the same value as with a plain JSON tree.

use crdt_core::json::{Error, PathPattern};
use crdt_core::{Doc, Json, JsonEditor, UndoLog};
use serde_json::{Value, json};

use crate::undo::{Dice, replica};

/// Makes the same random edit in both trees.
fn edit(node: JsonEditor<'_>, plain: &mut Value, dice: &mut Dice, depth: usize) -> Result<(), Error> {
    let key =
        ["map", "map", "list", "text", "count", "plain"][dice.below(6).max(depth.saturating_sub(1) * 3)];
    if plain.get(key).is_some() && dice.below(3) == 0 {
        node.remove(key);
        plain.as_object_mut().unwrap().remove(key);
        return Ok(());
    }
    let (node, plain) = (node.entry(key)?, &mut plain[key]);
    match key {
        "map" => edit(node, plain, dice, depth + 1)?,
        "list" if plain.get(0).is_none() => {
            *plain = json!([null]);
            edit(node.push()?, &mut plain[0], dice, depth + 1)?;
        }
        "list" => edit(node.item(0)?, &mut plain[0], dice, depth + 1)?,
        "text" => {
            *plain = json!(format!("{}x", plain.as_str().unwrap_or_default()));
            node.text()?.push_str("x");
        }
        "count" => {
            *plain = json!(plain.as_i64().unwrap_or_default() + 2);
            node.add(2)?;
        }
        _ => {
            *plain = json!({ "n": dice.below(9) });
            node.merge_patch(&plain.clone().into())?;
        }
    }
    Ok(())
}

#[test]
fn an_edit_and_its_undo_reveal_no_hidden_edits() {
    for seed in 0..crate::size::scaled(400) {
        let mut dice = Dice(seed);
        let mut users = [1, 2].map(|id| (Doc::<Json>::new(), replica(id)));
        for turn in 0..60 {
            let (doc, me) = &mut users[dice.below(2)];
            let before = json!(**doc);
            let mut plain = before.clone();
            let mut log = UndoLog::new();
            let _ = log.try_update(doc, me, |root| edit(root, &mut plain, &mut dice, 0)).unwrap();
            assert_eq!(json!(**doc), plain, "seed {seed}, from {before}");
            if dice.below(4) == 0 {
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

#[test]
fn a_user_may_create_the_map_above_the_own_place_although_it_has_hidden_edits() {
    let own: PathPattern = "/votes/{user}".parse().unwrap();
    let permits = |doc: &Doc<Json>, edit: fn(JsonEditor<'_>) -> Result<(), Error>| {
        let ((), change) = doc.stage(&mut replica(9), edit).unwrap();
        doc.offered(&change).writes().all(|write| own.permits(&write, doc, "ann"))
    };
    let mut doc = Doc::<Json>::new();
    let _ = doc.update(&mut replica(1), |root| root.set(json!({"votes": {}, "other": {}})).unwrap());
    let mut bob = doc.clone();
    let _ = doc.update(&mut replica(2), |root| root.set(json!({})).unwrap());
    doc.merge(bob.update(&mut replica(3), |root| {
        ["/votes/bob", "/other/bob"].map(|place| root.at(place).unwrap().add(1).unwrap())
    }));
    assert!(permits(&doc, |root| root.at("/votes/ann")?.add(1)));
    assert!(!permits(&doc, |root| root.at("/votes/bob")?.add(1)));
    assert!(!permits(&doc, |root| root.remove_at("/other")));
    assert!(!permits(&bob, |root| root.remove_at("/votes/bob")));
}
