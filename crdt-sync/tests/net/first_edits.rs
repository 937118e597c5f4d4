//! Concurrent first edits of a plain string, through each kind of write of a node.

use std::time::Duration;

use crdt_core::editor::JsonEditor;
use crdt_core::{Fork, Json, UndoLog};
use crdt_sync::Node;
use crdt_sync::certs::Ca;

use super::support::{fast_net, loopback};

const TIMEOUT: Duration = Duration::from_secs(30);

async fn start(ca: &Ca, name: &str, peer: Option<&Node<Json>>) -> Node<Json> {
    let builder = Node::<Json>::builder().listen(loopback()).identity(ca.issue(name).unwrap());
    builder.peers(peer.map(Node::local_addr)).net(fast_net()).start().await.unwrap()
}

fn get_rice(doc: JsonEditor<'_>, key: &str) {
    doc.entry(key).unwrap().text().unwrap().replace(4..8, "rice");
}

#[tokio::test]
async fn each_kind_of_write_shares_the_conversion_of_a_string() {
    const KEYS: [&str; 5] = ["each", "fork", "undoable", "undone", "update"];
    let ca = Ca::generate("notes").unwrap();
    let ann = start(&ca, "ann", None).await;
    let bob = start(&ca, "bob", Some(&ann)).await;
    let first = ann.try_update(|doc| doc.set(KEYS.map(|key| (key, "Buy milk.")))).unwrap();
    bob.wait_for(&first.token, TIMEOUT).await.unwrap();

    bob.cut(None);
    let append = |doc: JsonEditor<'_>, key| doc.entry(key)?.text().map(|note| note.push_str(" Tea."));
    let theirs = bob.try_update(|doc| KEYS.into_iter().try_for_each(|key| append(doc, key))).unwrap();
    ann.update_each(["each"], |doc, key| get_rice(*doc, key)).unwrap();
    let mut draft = ann.read(Fork::of).unwrap();
    draft.update(|doc| get_rice(doc, "fork"));
    ann.commit(draft).unwrap();
    let mut log = UndoLog::new();
    for key in ["undoable", "undone"] {
        ann.update_undoable(&mut log, |doc| get_rice(doc, key)).unwrap();
    }
    ann.undo(&mut log).unwrap();
    let ours = ann.update(|doc| get_rice(doc, "update")).unwrap();
    bob.heal();

    for (node, token) in [(&ann, theirs.token), (&bob, ours.token)] {
        node.wait_for(&token, TIMEOUT).await.unwrap();
        for key in KEYS {
            let expected = if key == "undone" { "Buy milk. Tea." } else { "Buy rice. Tea." };
            assert_eq!(node.read(|doc| doc.get(key).unwrap().value()).unwrap(), expected.into(), "{key}");
        }
    }
}
