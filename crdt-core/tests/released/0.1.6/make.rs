//! Wrote the files in this folder, with `rmp-serde` and `crdt-core` of release 0.1.6 (commit 1a589324).
//! Never replace the files with those of a later commit.
//!
//! - `plain.crdt`: a JSON document with a plain string
//! - `converted.crdt`: that document after the conversion of the string to a text, and an edit
//! - `row.msgpack`: a struct that serde wrote with `codec::named`

use crdt_core::{Crdt, Doc, Json, OrSet, Replica};

#[derive(Crdt)]
struct Forum {
    admins: OrSet<String>,
    banned: OrSet<String>,
}

#[derive(serde::Serialize)]
struct Row(#[serde(with = "crdt_core::codec::named")] Doc<Forum>);

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut me = Replica::random();
    let mut card = Doc::<Json>::new();
    let _ = card.try_update(&mut me, |card| card.set_at("/note", "Buy milk 🌱"))?;
    std::fs::write("plain.crdt", card.encode()?)?;

    card.merge(card.text_conversion("/note"));
    let _ = card.try_update(&mut me, |card| card.at("/note")?.text().map(|note| note.insert(4, "oat ")))?;
    std::fs::write("converted.crdt", card.encode()?)?;

    let mut forum = Doc::<Forum>::new();
    let _ = forum.update(&mut Replica::random(), |forum| {
        forum.admins.insert("ann".to_owned());
        forum.banned.insert("spammer".to_owned());
    });
    Ok(std::fs::write("row.msgpack", rmp_serde::to_vec(&Row(forum))?)?)
}
