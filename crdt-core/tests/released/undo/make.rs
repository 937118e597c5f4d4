//! Wrote each folder here, with `rmp-serde` and `crdt-core` of the release that the folder names. The commits are
//! dc80eda2 (0.1.2), 61e64fb8 (0.1.5) and 283c1174 (0.1.9). Never replace the files with those of a later commit.
//!
//! - `board.crdt`: a document that Ann and Bob have edited
//! - `log.msgpack`: Ann's undo log, with four steps to undo and one to redo

use crdt_core::{Crdt, Doc, GCounter, Json, LwwRegister, OrMap, Replica, Text, UndoLog};

#[derive(Crdt)]
struct Post {
    title: LwwRegister<String>,
    likes: GCounter,
}

#[derive(Crdt)]
struct Board {
    note: Text,
    posts: OrMap<String, Post>,
    extra: Json,
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut ann = Replica::random();
    let mut bob = Replica::random();
    let mut board = Doc::<Board>::new();
    let mut log = UndoLog::default();
    let _ = board.update(&mut bob, |board| board.note.push_str("Take the cat 🌱"));
    let _ = log.update(&mut board, &mut ann, |board| board.note.replace(9..12, "dog"));
    let _ = log.try_update(&mut board, &mut ann, |board| board.extra.set_at("/box/size", 3))?;
    let _ = log.try_update(&mut board, &mut ann, |board| board.extra.remove_at("/box"))?;
    let _ =
        log.update(&mut board, &mut ann, |board| board.posts.entry("first").title.set("Draft".to_owned()));
    let _ = log.update(&mut board, &mut ann, |board| {
        let post = board.posts.entry("first");
        post.title.set("Final".to_owned());
        post.likes.add(3);
    });
    let _ = log.undo(&mut board, &mut ann);
    let _ = board.update(&mut bob, |board| board.note.push_str(" and food"));

    std::fs::write("board.crdt", board.encode()?)?;
    Ok(std::fs::write("log.msgpack", rmp_serde::to_vec(&log)?)?)
}
