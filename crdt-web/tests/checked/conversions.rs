//! A single change that converts many plain strings to collaborative text by editing them.

use std::collections::BTreeMap;

use crdt_core::json::Kind;

use super::world::{A, Edit, World};

/// Makes a change as the npm package does: a dry run finds the strings, which are then converted and edited.
fn edit_strings(world: &mut World, tab: usize, edit: Edit<'_>) {
    let now = world.now;
    world.tabs[tab].client.with_one_verdict(|client| {
        let mut strings = Vec::new();
        let trial = client.try_update(now, |doc| {
            edit(doc).unwrap();
            strings = doc.copied_strings();
            Err::<(), _>(())
        });
        assert!(trial.is_err());
        let convert = |(string, end)| (client.convert_string(now, string).unwrap().kind, end);
        let copies: Vec<_> = strings.into_iter().map(convert).collect();
        let written = client.try_update(now, |doc| {
            for (kind, end) in copies {
                doc.skip_copy(kind, end);
            }
            edit(doc)
        });
        written.unwrap();
    });
}

/// Quotes all notes, and sets the title, in one change.
fn quote(count: usize, note: &str, title: &str) -> World {
    let mut world = World::new();
    for at in 0..count {
        world.write(A, &|doc| doc.set_at(&format!("/{at}"), note));
    }
    let ann = world.open_connected("ann", A);
    edit_strings(&mut world, ann, &|doc| {
        for at in 0..count {
            doc.at(&format!("/{at}"))?.text()?.insert(0, "> ");
        }
        doc.set_at("/title", title)
    });
    world.run(5);
    world
}

fn notes(count: usize, note: &str) -> BTreeMap<String, &str> {
    (0..count).map(|at| (at.to_string(), note)).collect()
}

#[test]
fn conversions_that_exceed_one_group_arrive_in_few_round_trips() {
    let note = "tea ".repeat(1000);
    let world = quote(300, &note, "Quotes");
    let quoted = format!("> {note}");
    let mut expected = notes(300, &quoted);
    expected.insert("title".to_owned(), "Quotes");
    world.assert_all(&serde_json::to_string(&expected).unwrap());
    assert!(world.tabs[0].rounds < 30, "{}", world.tabs[0].rounds);
}

#[test]
fn a_rejected_edit_leaves_all_its_strings_plain() {
    let world = quote(300, "tea", "bad");
    world.assert_all(&serde_json::to_string(&notes(300, "tea")).unwrap());
    assert_eq!(world.tabs[0].reasons(), ["/title is bad"]);
    for at in 0..300 {
        assert_eq!(world.doc(A).pointer(&format!("/{at}")).unwrap().kind(), Some(Kind::Value));
    }
}
