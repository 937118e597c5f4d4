//! The undo logs that releases saved, before and after the sentinel rows of 0.1.5. `undo/make.rs` describes the files.

use crdt_core::codec::Limits;
use crdt_core::{Crdt, Doc, GCounter, Json, LwwRegister, OrMap, Replica, Text, UndoLog};
use serde_json::json;

/// A version, its document and its log.
type Files = (&'static str, &'static [u8], &'static [u8]);

const RELEASES: [Files; 3] = [
    ("0.1.2", include_bytes!("undo/0.1.2/board.crdt"), include_bytes!("undo/0.1.2/log.msgpack")),
    ("0.1.5", include_bytes!("undo/0.1.5/board.crdt"), include_bytes!("undo/0.1.5/log.msgpack")),
    ("0.1.9", include_bytes!("undo/0.1.9/board.crdt"), include_bytes!("undo/0.1.9/log.msgpack")),
];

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

fn load(board: &[u8], log: &[u8]) -> (Doc<Board>, UndoLog<Board>) {
    (Doc::decode(board, &Limits::default()).unwrap(), rmp_serde::from_slice(log).unwrap())
}

/// Returns the title and the likes of the post, if it exists.
fn post(board: &Board) -> Option<(Option<&str>, u128)> {
    let post = board.posts.get("first")?;
    Some((post.title.get().map(String::as_str), post.likes.value()))
}

#[test]
fn a_saved_log_redoes_its_undone_step() {
    for (version, board, log) in RELEASES {
        let (mut board, mut log) = load(board, log);
        assert_eq!(post(&board), Some((Some("Draft"), 3)), "{version}");
        assert!(log.redo(&mut board, &mut Replica::random()).is_some(), "{version}");
        assert_eq!(post(&board), Some((Some("Final"), 3)), "{version}");
        assert!(!log.can_redo(), "{version}");
    }
}

#[test]
fn a_saved_log_undoes_each_step_and_keeps_the_edits_of_others() {
    for (version, board, log) in RELEASES {
        let (mut board, mut log) = load(board, log);
        let mut ann = Replica::random();
        let mut undo = |board: &mut Doc<Board>| log.undo(board, &mut ann).is_some();
        let extra = |board: &Board| serde_json::to_value(board.extra.pointer("/box")).unwrap();

        // Only the sentinel rows record that the likes are Ann's own.
        assert!(undo(&mut board), "{version}");
        assert_eq!(post(&board), (version == "0.1.2").then_some((None, 3)), "{version}");
        for expected in [json!({"size": 3}), json!(null)] {
            assert!(undo(&mut board), "{version}");
            assert_eq!(extra(&board), expected, "{version}");
        }
        assert_eq!(board.note.to_string(), "Take the dog 🌱 and food", "{version}");
        assert!(undo(&mut board), "{version}");
        assert_eq!(board.note.to_string(), "Take the cat 🌱 and food", "{version}");
        assert!(!undo(&mut board), "{version}");
    }
}
