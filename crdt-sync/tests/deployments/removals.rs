//! Removals that race with a write on another node.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crdt_core::{Crdt, Doc, LwwMap, LwwRegister, OrMap, OrSet};
use crdt_sync::Node;
use tokio::time::sleep;

use crate::network::simulate;
use crate::pod::{address, identity, pass};

/// Half of the network's latency.
const MOMENT: Duration = Duration::from_millis(10);

#[derive(Crdt)]
struct User {
    #[crdt(required)]
    name: LwwRegister<String>,
    roles: OrSet<String>,
}

#[derive(Crdt)]
struct Site {
    settings: LwwMap<String, String>,
    users: OrMap<String, User>,
}

async fn pair() -> [Node<Site>; 2] {
    let builder =
        |number| Node::builder().listen(address(number)).identity(identity(&format!("pod-{number}")));
    let first = builder(0).start().await.unwrap();
    let second = builder(1).peers([address(0)]).start().await.unwrap();
    pass(5).await;
    [first, second]
}

fn grant(node: &Node<Site>) {
    node.update(|site| site.settings.insert("ann".into(), "admin".into())).unwrap();
}

fn revoke(node: &Node<Site>) -> bool {
    node.update(|site| site.settings.remove("ann")).unwrap().value
}

fn entries(nodes: &[Node<Site>; 2]) -> [usize; 2] {
    nodes.each_ref().map(|node| node.read(Doc::live_len).unwrap())
}

#[test]
fn a_later_removal_wins_against_a_key_that_has_not_arrived() {
    simulate(1, async |_| {
        let nodes = pair().await;
        // In the second round, the remover has a tombstone that is older than the insertion.
        for _ in 0..2 {
            grant(&nodes[0]);
            sleep(MOMENT).await;
            assert!(!revoke(&nodes[1]));
            pass(1).await;
            assert!(nodes.iter().all(|node| node.read(|site| site.settings.is_empty()).unwrap()));
        }
        pass(60).await;
        assert_eq!(entries(&nodes), [0, 0]);
    });
}

/// Removes the key after each change, and counts these removals.
async fn keep_revoking(node: Node<Site>, uses_watch: bool, removals: Arc<AtomicUsize>) {
    let (mut watch, mut subscription) = (node.watch(), node.subscribe());
    loop {
        if uses_watch {
            watch.next(|_, _| ()).await.unwrap();
        } else {
            assert!(subscription.changed().await);
        }
        revoke(&node);
        assert!(removals.fetch_add(1, Ordering::Relaxed) < 20, "the loop wakes itself");
    }
}

#[test]
fn loops_that_remove_a_key_after_each_change_come_to_rest() {
    for uses_watch in [false, true] {
        simulate(1, async |_| {
            let nodes = pair().await;
            let removals = Arc::new(AtomicUsize::new(0));
            for node in &nodes {
                tokio::spawn(keep_revoking(node.clone(), uses_watch, removals.clone()));
            }
            for node in &nodes {
                pass(1).await;
                grant(node);
                pass(1).await;
                assert!(nodes.iter().all(|node| node.read(|site| site.settings.is_empty()).unwrap()));
                let at_rest = removals.load(Ordering::Relaxed);
                pass(120).await;
                assert_eq!((removals.load(Ordering::Relaxed), entries(&nodes)), (at_rest, [0, 0]));
            }
        });
    }
}

#[test]
fn a_new_account_does_not_inherit_the_role_of_a_removed_one() {
    simulate(1, async |_| {
        let nodes = pair().await;
        let [a, b] = &nodes;
        for name in ["bob", "eve"] {
            a.update(|site| site.users.entry(name).name.set("Old".into())).unwrap();
        }
        pass(1).await;
        a.update(|site| site.users.get("bob").unwrap().roles.insert("admin".into())).unwrap();
        sleep(MOMENT).await;
        b.update(|site| site.users.clear()).unwrap();
        pass(120).await;
        assert_eq!(entries(&nodes), [2, 2], "only the role and its tombstone stay");

        a.update(|site| site.users.entry("bob").name.set("New".into())).unwrap();
        pass(1).await;
        assert!(b.read(|site| site.users["bob"].roles.is_empty()).unwrap());
        assert_eq!(entries(&nodes), [1, 1]);
    });
}
