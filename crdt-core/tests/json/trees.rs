//! Trees over lists of records. The tests of the npm package read `trees.json` too.

use std::collections::BTreeMap;
use std::iter::successors;

use crdt_core::Tree;
use crdt_core::json::{Kind, Kinds, TreeId, Value};
use serde_json::json;

use super::{Person, plain, sync_pair};

type Parents = BTreeMap<u32, Option<u32>>;

fn outline(tree: &Tree<TreeId>) -> serde_json::Value {
    tree.walk(None).map(|(id, depth)| json!([Value::from(id.clone()), depth])).collect()
}

fn leads_to(parents: &Parents, from: Option<u32>, id: u32) -> bool {
    successors(from, |at| parents[at]).any(|at| at == id)
}

/// Adds the links from the highest id down, except those that would close a cycle.
fn oracle(records: &Parents) -> Parents {
    let mut parents: Parents = records.keys().map(|id| (*id, None)).collect();
    for (id, parent) in records.iter().rev() {
        if parent.is_some_and(|parent| records.contains_key(&parent)) && !leads_to(&parents, *parent, *id) {
            parents.insert(*id, *parent);
        }
    }
    parents
}

#[test]
fn the_browser_test_cases_give_the_same_trees_and_records() {
    let cases: Vec<serde_json::Value> = serde_json::from_str(include_str!("trees.json")).unwrap();
    let id = |value: &serde_json::Value| TreeId::from_value(&plain(value.clone()));
    for kinds in [Kinds::default(), Kinds::default().with("/*", Kind::Value).unwrap()] {
        for case in &cases {
            let mut ann = Person::new(1);
            ann.edit(|list| list.with_kinds(&kinds).set(plain(case["records"].clone())).unwrap());
            ann.edit(|list| {
                let list = list.with_kinds(&kinds);
                let index = case["move"][2].as_u64().map(|index| index as usize);
                let result = match id(&case["move"][0]) {
                    Some(node) => list.move_node(node, id(&case["move"][1]), index),
                    None => id(&case["remove"]).map_or(Ok(()), |node| list.remove_node(node)),
                };
                match case["error"].as_str() {
                    Some(text) => assert!(result.unwrap_err().to_string().contains(text), "{case}"),
                    None => assert_eq!(result, Ok(()), "{case}"),
                }
                assert_eq!(outline(&list.tree()), case["tree"], "{case}");
            });
            assert_eq!(outline(&ann.doc.tree()), case["tree"], "{case}");
            assert_eq!(ann.json(), *case.get("after").unwrap_or(&case["records"]), "{case}");
        }
    }
}

#[test]
fn all_lists_of_four_records_fit_the_oracle_and_each_move_changes_only_its_node() {
    let ids = [2, 0, 3, 1];
    let targets = [None, Some(0), Some(1), Some(2), Some(3), Some(9)];
    for number in 0..6_usize.pow(4) {
        let records = ids.map(|id| (id, targets[number / 6_usize.pow(id) % 6]));
        let tree = Tree::new(records);
        let shown = oracle(&records.into());
        assert!(ids.iter().all(|id| tree.parent(id) == shown[id].as_ref()), "{records:?}");
        for parent in targets {
            assert!(tree.children(parent.as_ref()).eq(ids.iter().filter(|id| shown[*id] == parent)));
            for id in ids {
                let writes = tree.plan_move(&id, parent.as_ref());
                assert_eq!(writes.is_none(), parent == Some(9) || leads_to(&shown, parent, id));
                let Some(writes) = writes else { continue };
                let expected: Parents = shown.clone().into_iter().chain([(id, parent)]).collect();
                assert_eq!(oracle(&records.into_iter().chain(writes).collect()), expected, "{records:?}");
            }
        }
    }
}

#[test]
fn two_nodes_that_move_below_each_other_show_once() {
    let mut people = Person::pair(json!([{ "id": 2 }, { "id": 1 }]));
    people[0].edit(|list| list.move_node(1, Some(2), None).unwrap());
    people[1].edit(|list| list.move_node(2, Some(1), None).unwrap());
    sync_pair(&mut people);
    assert_eq!(outline(&people[0].doc.tree()), json!([[1, 0], [2, 1]]));
}

#[test]
fn a_very_deep_tree_does_not_overflow_the_stack() {
    let count = 200_000;
    let tree = Tree::new((0..count).map(|id| (id, Some((id + 1) % count))));
    assert_eq!(tree.walk(None).last(), Some((&1, count - 1)));
    assert_eq!(tree.plan_move(&0, Some(&1)), None);
}
