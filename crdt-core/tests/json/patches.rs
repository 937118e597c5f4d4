//! The patches of a merge lead from the earlier value to the later one.

use crdt_core::editor::JsonEditor;
use crdt_core::json::{Kind, Patch};
use crdt_core::{Doc, Json, Replica, ReplicaId};
use serde_json::{Value, json};

use crate::size::scaled;

/// Applies patches as a client does, from their JSON form.
fn apply(value: &mut Value, patches: &[Patch]) {
    for patch in serde_json::to_value(patches).unwrap().as_array().unwrap() {
        let (at, given) = (patch["at"].as_str().unwrap(), patch["value"].clone());
        let (parent, key) = at.rsplit_once('/').unwrap_or_default();
        let key = key.replace("~1", "/").replace("~0", "~");
        if patch["op"] == "text" {
            let text = value.pointer_mut(at).unwrap();
            let [index, remove] = ["index", "remove"].map(|name| patch[name].as_u64().unwrap() as usize);
            let mut characters: Vec<char> = text.as_str().unwrap().chars().collect();
            characters.splice(index..index + remove, patch["insert"].as_str().unwrap().chars());
            *text = characters.into_iter().collect::<String>().into();
            continue;
        }
        match (patch["op"].as_str().unwrap(), value.pointer_mut(parent).unwrap()) {
            ("set", whole) if at.is_empty() => *whole = given,
            ("set", Value::Array(items)) => items[key.parse::<usize>().unwrap()] = given,
            ("set", Value::Object(map)) => _ = map.insert(key, given),
            ("remove", Value::Array(items)) => _ = items.remove(key.parse().unwrap()),
            ("remove", Value::Object(map)) => _ = map.remove(&key).unwrap(),
            ("insert", Value::Array(items)) => items.insert(key.parse().unwrap(), given),
            other => unreachable!("{other:?}"),
        }
    }
}

fn random_below(rng: &mut u64, end: usize) -> usize {
    *rng = rng.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    (*rng >> 33) as usize % end
}

/// Makes one change at a random path.
fn edit(json: JsonEditor<'_>, rng: &mut u64, depth: usize) {
    let (size, key, long) = (json.size(), ["a", "b/~", "c"][random_below(rng, 3)], "é😀 word".repeat(20));
    let kind =
        json.kind().unwrap_or([Kind::Map, Kind::List, Kind::Text, Kind::Counter][random_below(rng, 4)]);
    match (kind, random_below(rng, 8)) {
        (Kind::Map, 0) => _ = json.remove(key),
        (Kind::List, 0) if size > 0 => json.remove_item(random_below(rng, size)).unwrap(),
        (Kind::List, 1) if size > 0 => {
            json.move_item(random_below(rng, size), random_below(rng, size)).unwrap()
        }
        (Kind::List, 2..5) if size > 0 => edit(json.item(random_below(rng, size)).unwrap(), rng, depth + 1),
        (Kind::Map, _) if depth < 4 => edit(json.entry(key).unwrap(), rng, depth + 1),
        (Kind::List, _) if depth < 4 => {
            edit(json.insert(random_below(rng, size + 1)).unwrap(), rng, depth + 1)
        }
        (Kind::Text, 1..) => {
            let at = random_below(rng, size + 1);
            let text = [&long, "x", ""][random_below(rng, 3)];
            json.text().unwrap().replace(at..at + random_below(rng, 30).min(size - at), text);
        }
        (Kind::Counter, 2..) => json.add(1).unwrap(),
        (_, 0..4) => json.set(format!("{long}{}{long}", random_below(rng, 3))).unwrap(),
        _ => json.clear(),
    }
}

#[test]
fn patches_follow_concurrent_changes_in_any_order_at_every_place() {
    let pointers = ["", "/a", "/a/0", "/c/1/a", "/0"];
    let shown = |doc: &Doc<Json>| pointers.map(|at| serde_json::to_value(doc.pointer(at)).unwrap());
    for seed in 0..scaled(160) {
        let writers = [1, 2].map(|id| (Replica::new(ReplicaId::from_u128(id)), Doc::<Json>::new()));
        let (mut rng, mut writers, mut follower) = (seed, writers, Doc::<Json>::new());
        let (mut values, mut deltas) = (shown(&follower), Vec::new());
        for _ in 0..120 {
            let (me, doc) = &mut writers[random_below(&mut rng, 2)];
            if random_below(&mut rng, 4) == 0 {
                doc.merge_from(&follower);
            }
            deltas.push(
                doc.update(me, |json| (0..=random_below(&mut rng, 3)).for_each(|_| edit(json, &mut rng, 0))),
            );
            let late = deltas[deltas.len() - 1 - random_below(&mut rng, deltas.len().min(4))].clone();
            let delta = if random_below(&mut rng, 3) == 0 { doc.difference(&follower) } else { late };
            let patches = follower.merge_with_patches(delta, &pointers);
            values.iter_mut().zip(&patches).for_each(|(value, patches)| apply(value, patches));
            assert_eq!(values, shown(&follower), "seed {seed}: {patches:?}");
        }
    }
}

#[test]
fn a_small_change_of_a_large_value_is_small() {
    let (mut me, mut doc) = (Replica::new(ReplicaId::from_u128(1)), Doc::<Json>::new());
    let _ = doc.update(&mut me, |doc| {
        (0..3).for_each(|id| doc.entry("cards").unwrap().push().unwrap().set([("id", id)]).unwrap());
        doc.entry("text").unwrap().text().unwrap().push_str(&"word ".repeat(10_000));
    });
    let mut follower = doc.clone();
    let delta = doc.update(&mut me, |doc| {
        doc.remove_at("/cards/1").unwrap();
        doc.entry("text").unwrap().text().unwrap().replace(5..9, "a");
    });
    let expected = json!([[
        { "op": "remove", "at": "/cards/1" },
        { "op": "text", "at": "/text", "index": 5, "remove": 4, "insert": "a" }
    ]]);
    assert_eq!(serde_json::to_value(follower.merge_with_patches(delta.clone(), &[""])).unwrap(), expected);
    assert_eq!(follower.merge_with_patches(delta, &[""]), [[]]);
}
