//! Typed change notifications (`Watch`) on real nodes.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use crdt_core::{Changes, Doc, Dot, OrSet};
use crdt_sync::certs::Ca;
use crdt_sync::{Config, Node, NodeError, Watch};
use rand::rngs::ChaCha8Rng;
use rand::{Rng, SeedableRng};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::net::support::{LIMIT, Set, add, builder, cluster, loopback};

/// Formats the changed elements in sorted order, with `+` if the set contains them and `-` otherwise.
fn format_changes(set: &Doc<Set>, changes: &Changes<Set>) -> String {
    let mut names = changes.keys(|_, name| Some(name));
    names.sort();
    names.iter().map(|name| format!("{}{name}", if set.contains(*name) { '+' } else { '-' })).collect()
}

async fn next(watch: &mut Watch<Set>) -> Option<String> {
    timeout(LIMIT, watch.next(format_changes)).await.expect("no change is reported")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_watch_gets_the_net_changes_since_its_last_report() {
    let nodes = cluster(&["a", "b"]).await;
    let (mut quick, mut slow) = (nodes[1].watch(), nodes[1].watch());
    assert_eq!(next(&mut quick).await.unwrap(), "", "an empty document has a first report too");
    add(&nodes[0], "pump");
    assert_eq!(
        (next(&mut quick).await.unwrap(), next(&mut slow).await.unwrap()),
        ("+pump".into(), "+pump".into())
    );
    assert!(
        timeout(Duration::ZERO, quick.next(format_changes)).await.is_err(),
        "a cancelled call loses nothing"
    );
    add(&nodes[1], "valve");
    assert_eq!(next(&mut quick).await.unwrap(), "+valve");
    nodes[0].wait_for(&nodes[1].token().unwrap(), LIMIT).await.unwrap();
    nodes[0].update(|set| set.clear()).unwrap();
    assert_eq!(next(&mut quick).await.unwrap(), "-pump-valve");
    // More events than a subscription keeps.
    for _ in 0..3_000 {
        add(&nodes[1], "fan");
    }
    assert_eq!(
        (slow.try_next(format_changes), slow.try_next(format_changes)),
        (Ok(Some("+fan-pump".into())), Ok(None))
    );
    assert_eq!(nodes[1].read(|_| slow.try_next(format_changes)), Ok(Err(NodeError::Reentrant)));
    nodes[1].shutdown().await;
    assert_eq!((next(&mut quick).await, next(&mut quick).await), (Some("+fan".into()), None));
    assert_eq!(slow.try_next(format_changes), Err(NodeError::Stopped));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_transfer_names_the_elements_that_were_removed_meanwhile() {
    let (ca, mut config) = (Ca::generate("test").unwrap(), Config::new("test"));
    (config.max_update_bytes, config.log_bytes) = (1 << 10, 1 << 10);
    let a = builder(&ca, "a").config(config).start().await.unwrap();
    let b = builder(&ca, "b").peers([a.local_addr()]).start().await.unwrap();
    add(&a, "kept");
    b.wait_for(&add(&a, "gone"), LIMIT).await.unwrap();
    let mut watch = b.watch();
    assert_eq!(next(&mut watch).await.unwrap(), "+gone+kept");
    a.cut(None);
    a.update(|set| set.remove("gone")).unwrap();
    // These updates push the removal out of the log.
    let long: Vec<String> = (0..100).map(|n| format!("{n:0200}")).collect();
    long.iter().for_each(|element| drop(add(&a, element)));
    long.iter().for_each(|element| drop(a.update(|set| set.remove(element)).unwrap()));
    let token = add(&a, "new");
    a.heal();
    b.wait_for(&token, LIMIT).await.unwrap();
    assert!(b.status().unwrap().engine.counters.walks_in > 0);
    assert_eq!(next(&mut watch).await.unwrap(), "-gone+new");
    drop(b);
    assert_eq!(next(&mut watch).await, None);
}

#[tokio::test]
async fn each_of_many_watches_keeps_its_own_changes_while_others_come_and_go() {
    let node = builder(&Ca::generate("test").unwrap(), "a").start().await.unwrap();
    // Each watch with the report that it must give next.
    let mut watches: Vec<(Watch<Set>, String)> = Vec::new();
    let mut all = String::new();
    for round in 0..40 {
        watches.extend([(); 3].map(|()| (node.watch(), all.clone())));
        watches.remove(round * 7 % watches.len());
        let element = format!("{round:02}");
        add(&node, &element);
        all += &format!("+{element}");
        for (index, (watch, expected)) in watches.iter_mut().enumerate() {
            *expected += &format!("+{element}");
            if (index + round) % 3 == 0 {
                assert_eq!(watch.try_next(format_changes), Ok(Some(std::mem::take(expected))));
            }
        }
    }
}

#[tokio::test]
#[cfg(feature = "host")]
async fn a_watch_ends_with_the_shutdown_of_its_named_document() {
    let host = crate::net::documents::host(&Ca::generate("test").unwrap(), "a", &[]).await;
    let parts = host.open::<Set>("parts").await.unwrap();
    let mut watch = parts.watch();
    assert_eq!(next(&mut watch).await.unwrap(), "");
    assert_eq!(tokio::join!(next(&mut watch), parts.shutdown()).0, None);
    assert_eq!(watch.try_next(format_changes), Err(NodeError::Stopped));

    let parts = host.open::<Set>("parts").await.unwrap();
    let mut again = parts.watch();
    add(&parts, "pump");
    assert_eq!(
        (again.try_next(format_changes), again.try_next(format_changes)),
        (Ok(Some("+pump".into())), Ok(None))
    );
}

#[tokio::test]
async fn each_report_is_the_difference_from_the_state_at_the_last_one() {
    type Entries = BTreeSet<(Dot, String)>;
    let node = builder(&Ca::generate("test").unwrap(), "a").start().await.unwrap();
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let mut random = |end: usize| rng.next_u32() as usize % end;
    let mut watches: Vec<(Watch<Set>, Entries)> = (0..8).map(|_| (node.watch(), Entries::new())).collect();
    for _ in 0..3_000 {
        let element = random(12).to_string();
        // Watches with a high index read rarely.
        let index = random(8).min(random(8));
        match random(20) {
            0 => watches[random(8)] = (node.watch(), Entries::new()),
            1..6 => drop(add(&node, &element)),
            6..9 => drop(node.update(|set| set.remove(&element)).unwrap()),
            _ => {
                let (watch, before) = &mut watches[index];
                let now: Entries =
                    node.read(|set| set.to_delta().entries().iter().cloned().collect()).unwrap();
                let report =
                    watch.try_next(|_, changes| [changes.added().to_vec(), changes.removed().to_vec()]);
                let expected = [&now - before, &*before - &now].map(Vec::from_iter);
                assert_eq!(report.unwrap().unwrap_or_default(), expected);
                *before = now;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_report_lists_its_entries_while_a_writer_waits() {
    let node = builder(&Ca::generate("test").unwrap(), "a").start().await.unwrap();
    add(&node, "pump");
    let mut watch = node.watch();
    let first = std::thread::scope(|scope| {
        watch.try_next(|set, changes| {
            scope.spawn(|| add(&node, "valve"));
            std::thread::sleep(Duration::from_millis(20));
            format_changes(set, changes)
        })
    });
    assert_eq!(first, Ok(Some("+pump".into())));
    assert_eq!(next(&mut watch).await.unwrap(), "+valve");
}

/// An element that counts its copies on this thread.
#[derive(Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Counted(u32);

thread_local!(static COPIES: Cell<usize> = const { Cell::new(0) });

impl Clone for Counted {
    fn clone(&self) -> Self {
        COPIES.set(COPIES.get() + 1);
        Self(self.0)
    }
}

fn count_copies<R>(run: impl FnOnce() -> R) -> usize {
    let before = COPIES.get();
    run();
    COPIES.get() - before
}

#[tokio::test]
async fn watches_copy_entries_only_for_a_closure_that_reads_them() {
    let identity = Ca::generate("test").unwrap().issue("a").unwrap();
    let node = Node::<OrSet<Counted>>::builder().listen(loopback()).identity(identity).start().await.unwrap();
    node.update(|set| set.extend((0..200).map(Counted))).unwrap();
    let mut watches = Vec::new();
    let mut copies_per_removal = BTreeSet::new();
    for element in 0..100 {
        let mut watch = node.watch();
        let first_report = || assert_eq!(watch.try_next(|_, changes| changes.is_empty()), Ok(Some(false)));
        assert_eq!(count_copies(first_report), 0);
        watches.push(watch);
        copies_per_removal.insert(count_copies(|| node.update(|set| set.remove(&Counted(element))).unwrap()));
    }
    assert_eq!(copies_per_removal.len(), 1, "the cost depends on the number of watches");
    assert_eq!(node.watch().try_next(|_, changes| changes.added().len()), Ok(Some(100)));

    drop(watches);
    let unwatched = count_copies(|| node.update(|set| set.remove(&Counted(100))).unwrap());
    assert!(Some(&unwatched) < copies_per_removal.first(), "dropped watches still record removals");
}
