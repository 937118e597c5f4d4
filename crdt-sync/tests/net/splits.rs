//! Split brain: retired nodes keep running, and then rejoin through the procedure in the manual.

use std::path::Path;
use std::time::Duration;

use crdt_core::Doc;
use crdt_sync::certs::Ca;
use crdt_sync::store::{RedbStore, StoreFile};
use crdt_sync::{GoneForGood, Node, Reason};

use crate::net::support::{LIMIT, Set, add, builder, has, pace, peers, reason_names, until};

async fn start(ca: &Ca, name: &str, dir: Option<&Path>, others: &[Node<Set>]) -> Node<Set> {
    let mut node = builder(ca, name).peers(others.iter().map(Node::local_addr));
    if let Some(dir) = dir {
        node = node.store(RedbStore::open(dir.join(name)).unwrap());
    }
    node.start().await.unwrap()
}

async fn retire(side: &[Node<Set>], others: &[Node<Set>]) {
    for node in side {
        for other in others {
            until("the link has ended", || node.retire(other.name(), GoneForGood).is_ok()).await;
        }
    }
}

/// Returns two nodes, and three that they have retired. Each node has written its name since then.
async fn split(ca: &Ca, dir: Option<&Path>, is_mutual: bool) -> [Vec<Node<Set>>; 2] {
    let mut minority = Vec::new();
    for name in ["a", "b", "c", "d", "e"] {
        minority.push(start(ca, name, dir, &minority).await);
    }
    until("all are linked", || minority.iter().all(|node| peers(node) == 4)).await;
    minority[0].replicated(&add(&minority[0], "removed"), 4, LIMIT).await.unwrap();
    // A retired node stays in service only if one of its links is this old.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let majority = minority.split_off(2);
    for node in &minority {
        majority.iter().for_each(|other| node.cut(Some(other.name())));
    }
    retire(&minority, &majority).await;
    if is_mutual {
        retire(&majority, &minority).await;
    }
    majority[0].update(|set| set.remove("removed")).unwrap();
    for node in minority.iter().chain(&majority) {
        add(node, node.name());
    }
    minority.iter().for_each(Node::heal);
    [minority, majority]
}

fn reports_split(node: &Node<Set>, others: &[Node<Set>]) -> bool {
    let members = others.iter().map(|other| other.name().to_owned()).collect();
    let reasons = node.readiness().reasons;
    reasons.contains(&Reason::Split { members })
}

#[tokio::test(start_paused = true)]
async fn both_sides_of_a_split_warn_and_reunite_with_all_writes() {
    pace();
    for (has_stores, is_mutual) in [(true, false), (true, true), (false, false)] {
        let ca = Ca::generate("test").unwrap();
        let folder = tempfile::tempdir().unwrap();
        let dir = has_stores.then_some(folder.path());
        let [mut nodes, retired] = split(&ca, dir, is_mutual).await;
        until("the retiring side warns", || nodes.iter().all(|node| reports_split(node, &retired))).await;
        until("the retired side warns", || retired.iter().all(|node| reports_split(node, &nodes))).await;

        for node in &retired {
            if !has_stores {
                nodes[0].import(node.read(Doc::to_delta).unwrap()).unwrap();
            }
            node.shutdown().await;
        }
        for node in retired {
            let name = format!("{}-2", node.name());
            if let Some(dir) = dir {
                let backup = StoreFile::open(dir.join(node.name())).unwrap().into_backup();
                backup.restore_as_new(dir.join(&name), &[]).unwrap();
            }
            nodes.push(start(&ca, &name, dir, &nodes).await);
        }
        for node in &nodes {
            until("it has all writes", || ["a", "b", "c", "d", "e"].iter().all(|name| has(node, name))).await;
            assert!(!has(node, "removed"));
            until("its warnings have ended", || reason_names(&node.readiness()).is_empty()).await;
        }
    }
}
