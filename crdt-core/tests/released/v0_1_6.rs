//! The converted string and the serde row that release 0.1.6 wrote. `0.1.6/make.rs` describes the files.

use crdt_core::codec::{Limits, Wire};
use crdt_core::{Crdt, Doc, Json, OrSet, Replica};

const PLAIN: &[u8] = include_bytes!("0.1.6/plain.crdt");
const CONVERTED: &[u8] = include_bytes!("0.1.6/converted.crdt");
const ROW: &[u8] = include_bytes!("0.1.6/row.msgpack");

#[derive(Crdt)]
struct Forum {
    admins: OrSet<String>,
    banned: OrSet<String>,
}

#[derive(Crdt)]
struct SwappedForum {
    banned: OrSet<String>,
    admins: OrSet<String>,
}

#[derive(serde::Deserialize)]
#[serde(bound = "")]
struct Row<T: Wire>(Doc<T>);

#[test]
fn a_string_that_both_versions_convert_appears_once() {
    let mut old = Doc::<Json>::decode(CONVERTED, &Limits::default()).unwrap();
    let mut new = Doc::<Json>::decode(PLAIN, &Limits::default()).unwrap();
    let _ =
        new.update(&mut Replica::random(), |card| card.at("/note").unwrap().text().unwrap().insert(8, "!"));
    Doc::sync(&mut old, &mut new);
    for card in [old, new] {
        assert_eq!(card.to_string(), r#"{"note":"Buy oat milk! 🌱"}"#);
    }
}

#[test]
fn a_named_row_loads_unless_its_fields_have_moved() {
    let Row(forum) = rmp_serde::from_slice::<Row<Forum>>(ROW).unwrap();
    assert!(forum.admins.iter().eq(["ann"]));
    assert!(forum.banned.iter().eq(["spammer"]));
    assert!(rmp_serde::from_slice::<Row<SwappedForum>>(ROW).is_err());
}
