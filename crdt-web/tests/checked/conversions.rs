//! A single change that converts many plain strings to collaborative text by editing them.

use std::collections::BTreeMap;

use crdt_core::json::Kind;

use super::world::{A, B, Edit, World};

/// Makes a change as the npm package does: a dry run finds the strings, which are then converted and edited.
fn edit_strings(world: &mut World, tab: usize, edit: Edit<'_>) {
    let now = world.now;
    world.tabs[tab].client.with_one_verdict(|client| {
        let mut strings = Vec::new();
        let trial = client.try_update(now, |doc| {
            doc.use_rules_of_page();
            edit(doc).unwrap();
            strings = doc.copied_strings();
            Err::<(), _>(())
        });
        assert!(trial.is_err());
        let convert = |(string, end)| (client.convert_string(now, string).unwrap().kind, end);
        let copies: Vec<_> = strings.into_iter().map(convert).collect();
        let written = client.try_update(now, |doc| {
            doc.use_rules_of_page();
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

fn world_with_note() -> World {
    let mut world = World::new();
    world.write(A, &|doc| doc.set_at("/note", "Buy milk."));
    world.run(1);
    world
}

#[test]
fn a_rust_client_shares_the_conversion_with_a_browser_client_and_a_host() {
    let mut world = world_with_note();
    let tabs = ["ann", "bob"].map(|user| world.open_connected(user, A));
    world.edit_undoably(tabs[0], &|doc| doc.at("/note")?.text().map(|note| note.replace(0..3, "Get")));
    edit_strings(&mut world, tabs[1], &|doc| doc.at("/note")?.text().map(|note| note.insert(4, "oat ")));
    world.write(B, &|doc| doc.at("/note")?.text().map(|note| note.push_str(" Tea.")));
    world.run(5);
    world.assert_all(r#"{"note": "Get oat milk. Tea."}"#);
    world.undo(tabs[0]);
    world.run(5);
    world.assert_all(r#"{"note": "Buy oat milk. Tea."}"#);
}

#[test]
fn a_rejected_edit_of_a_rust_client_leaves_its_string_plain() {
    let mut world = world_with_note();
    let ann = world.open_connected("ann", A);
    world.edit(ann, &|doc| {
        doc.at("/note")?.text()?.push_str(" Tea.");
        doc.set_at("/title", "bad")
    });
    world.run(5);
    world.assert_all(r#"{"note": "Buy milk."}"#);
    assert_eq!(world.tabs[ann].reasons(), ["/title is bad"]);
    assert_eq!(world.doc(A).pointer("/note").unwrap().kind(), Some(Kind::Value));
}

#[test]
fn a_conversion_from_before_validation_began_is_accepted() {
    let mut world = world_with_note();
    world.hosts[A].checks = None;
    let ann = world.open_connected("ann", A);
    world.disconnect(ann);
    world.edit(ann, &|doc| doc.at("/note")?.text().map(|note| note.replace(0..3, "Get")));
    world.write(B, &|doc| doc.at("/note")?.text().map(|note| note.push_str(" Tea.")));
    world.connect(ann, B);
    world.run(5);
    world.assert_all(r#"{"note": "Get milk. Tea."}"#);
}
