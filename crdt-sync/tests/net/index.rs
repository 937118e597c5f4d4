//! Indexes on one real node, beside threads that write. `deployments/reads` compares them with an oracle.

use std::cmp::Reverse;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use crdt_core::{LwwMap, OrMap, OrSet};
use crdt_sync::certs::Ca;
use crdt_sync::{Index, Node, NodeError, Replicated, ValueWatch};
use tokio::time::timeout;

use crate::net::support::{LIMIT, loopback, until};

pub(super) type Accounts = LwwMap<String, i64>;

pub(super) async fn alone<T: Replicated>() -> Node<T> {
    let identity = Ca::generate("test").unwrap().issue("a").unwrap();
    Node::builder().listen(loopback()).identity(identity).start().await.unwrap()
}

fn set(node: &Node<Accounts>, pairs: &[(&str, i64)]) {
    node.update(|map| map.extend(pairs.iter().map(|(key, value)| (key.to_string(), *value)))).unwrap();
}

fn by_value(node: &Node<Accounts>) -> Index<String, i64, i64> {
    node.index(|map| map, |_, value| Some(*value)).unwrap()
}

fn name(key: &String, _: &i64) -> String {
    key.to_owned()
}

async fn next(watch: &mut ValueWatch<Vec<String>>) -> Option<String> {
    Some(timeout(LIMIT, watch.next()).await.expect("the watch does not wake")?.join(" "))
}

/// Runs `read` while a thread moves money between accounts without a pause. The balances always add up to 0.
pub(super) fn beside_transfers(node: &Node<Accounts>, accounts: i64, read: impl FnOnce()) {
    node.update_each(0..accounts, |map, number| map.insert(number.to_string(), 0)).unwrap();
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            for round in (0..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                let changes = [(round * 7, round % 100), (round * 31, -(round % 100))];
                let transfer = node.update(|map| {
                    for (key, amount) in
                        changes.map(|(number, amount)| ((number % accounts).to_string(), amount))
                    {
                        map.insert(key.clone(), map.get(&key).unwrap() + amount);
                    }
                });
                transfer.unwrap();
            }
        });
        let result = catch_unwind(AssertUnwindSafe(read));
        is_done.store(true, Ordering::Relaxed);
        result.unwrap();
    });
}

#[tokio::test]
async fn a_page_has_whole_updates_in_order_while_a_thread_writes() {
    let node = alone().await;
    beside_transfers(&node, 3_000, || {
        let index = by_value(&node);
        for _ in 0..20 {
            let balances = index.all().page(usize::MAX, |_, balance| *balance).unwrap().items;
            assert_eq!(
                (balances.len(), balances.iter().sum::<i64>(), balances.is_sorted()),
                (3_000, 0, true)
            );
        }
    });
}

#[tokio::test]
async fn a_writer_that_outpaces_an_index_leaves_a_query_little_to_sort() {
    let node = alone().await;
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = calls.clone();
    let slow_sort = move |_: &u32, _: &u8| {
        thread::sleep(std::time::Duration::from_micros(100));
        Some(counted.fetch_add(1, Ordering::Relaxed))
    };
    let index = node.index(|map: &LwwMap<u32, u8>| map, slow_sort).unwrap();
    node.update_each(0..30_000, |map, key| map.insert(*key, 0)).unwrap();
    let sorted = calls.load(Ordering::Relaxed);
    assert!(sorted > 15_000, "the writer has left the index behind, at {sorted} keys");
    assert_eq!(index.all().count(), Ok(30_000));
}

#[tokio::test]
async fn a_cursor_stays_valid_when_its_record_is_removed() {
    let node = alone().await;
    let index = by_value(&node);
    set(&node, &[("a", 1), ("b", 1), ("c", 1), ("d", 2)]);
    let first = index.all().page(2, name).unwrap();
    assert_eq!(first.next, Some((1, "b".to_owned())));
    node.update(|map| map.remove("b")).unwrap();
    set(&node, &[("aa", 1), ("bb", 1)]);
    let rest = index.all().after(first.next.clone());
    assert_eq!(rest.page(9, name).unwrap().items, ["bb", "c", "d"]);
    assert_eq!(rest.page(0, name).unwrap().next, first.next);
    assert_eq!(rest.rev().page(9, name).unwrap().items, ["aa", "a"]);
}

#[tokio::test]
async fn a_prefix_is_the_start_of_a_text_or_a_list_or_the_first_part_of_a_tuple() {
    let node = alone().await;
    set(&node, &[("te", 1), ("tea", 2), ("tea/\u{10ffff}", 1), ("teb", 3), ("", 2)]);
    let texts = node.index(|map| map, |key, _| Some(key.clone())).unwrap();
    assert_eq!(texts.prefix("tea").rev().page(9, name).unwrap().items, ["tea/\u{10ffff}", "tea"]);
    assert_eq!([texts.prefix("").count(), texts.prefix("tf").count()], [Ok(5), Ok(0)]);
    assert_eq!(texts.find("tea", |_, value| *value), Ok(vec![2]));

    let bytes = node.index(|map| map, |key, _| Some(key.as_bytes().to_vec())).unwrap();
    assert_eq!(bytes.prefix(&b"tea"[..]).count(), Ok(2));
    let pairs = node.index(|map| map, |key, value| Some((*value, Reverse(key.len())))).unwrap();
    assert_eq!(pairs.prefix(&2).page(9, name).unwrap().items, ["tea", ""]);
}

#[tokio::test]
async fn a_range_watch_reads_only_after_a_change_of_its_records() {
    let node = alone().await;
    set(&node, &[("a", 10), ("b", 11), ("c", 12)]);
    let index = by_value(&node);
    let reads = Arc::new(AtomicUsize::new(0));
    let counted = reads.clone();
    let count_read = move |key: &String, _: &i64| {
        counted.fetch_add(1, Ordering::Relaxed);
        key.clone()
    };
    let mut lowest = index.range(10..20).watch(2, count_read).unwrap();
    let mut all = index.all().watch(9, name).unwrap();
    assert_eq!(next(&mut lowest).await.unwrap(), "a b");
    until("the task has read the first page again", || reads.load(Ordering::Relaxed) == 4).await;

    // Below the range, beyond the limit, and above the range.
    set(&node, &[("d", 9), ("e", 13), ("f", 20)]);
    while next(&mut all).await.unwrap() != "d a b c e f" {}
    assert_eq!(reads.load(Ordering::Relaxed), 4);

    node.update(|map| map.remove("a")).unwrap();
    assert_eq!(next(&mut lowest).await.unwrap(), "b c");
    set(&node, &[("f", 10)]);
    // The query takes the change before the task does.
    assert_eq!(index.all().count(), Ok(5));
    assert_eq!(next(&mut lowest).await.unwrap(), "f b");
    set(&node, &[("g", 10)]);
    drop((index, node));
    assert_eq!((next(&mut lowest).await, next(&mut lowest).await), (Some("f g".to_owned()), None));
}

#[tokio::test]
async fn an_index_follows_writes_without_a_query_and_is_freed_with_its_last_watch() {
    let node = alone().await;
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = calls.clone();
    let index =
        node.index(|map: &Accounts| map, move |_, _| Some(counted.fetch_add(1, Ordering::Relaxed))).unwrap();
    node.update_each(0..3_000, |map, number| map.insert(number.to_string(), 0)).unwrap();
    until("the task has sorted all records", || calls.load(Ordering::Relaxed) >= 3_000).await;
    let watch = index.all().watch(1, name).unwrap();
    drop(index);
    assert_eq!(Arc::strong_count(&calls), 2);
    drop(watch);
    until("the closure is freed", || Arc::strong_count(&calls) == 1).await;
}

#[tokio::test]
async fn a_panic_in_a_closure_loses_no_record() {
    let node = alone().await;
    let sort_by = |_: &String, value: &i64| Some(u8::try_from(*value).expect("an intended panic"));
    let index = node.index(|map: &Accounts| map, sort_by).unwrap();
    let mut broken = index.all().watch(9, |_, _| -> String { panic!("an intended panic") }).unwrap();
    let mut watch = index.all().watch(9, name).unwrap();
    assert_eq!([next(&mut broken).await.unwrap(), next(&mut watch).await.unwrap()], ["", ""]);
    set(&node, &[("a", 1)]);
    assert_eq!((next(&mut broken).await, next(&mut watch).await.unwrap()), (None, "a".to_owned()));

    set(&node, &[("b", 2), ("c", -1)]);
    assert_eq!(next(&mut watch).await, None);
    assert!(catch_unwind(AssertUnwindSafe(|| index.all().count())).is_err());
    set(&node, &[("c", 0)]);
    assert_eq!(index.all().page(9, name).unwrap().items, ["c", "a", "b"]);
}

#[tokio::test]
async fn a_call_from_a_closure_and_a_nested_map_are_errors() {
    let node = alone().await;
    set(&node, &[("a", 1)]);
    let index = by_value(&node);
    assert_eq!(node.update(|_| index.all().count().err()).unwrap().value, Some(NodeError::Reentrant));
    assert_eq!(index.find(&1, |_, _| node.snapshot().err()), Ok(vec![Some(NodeError::Reentrant)]));

    let carts = alone::<OrMap<u8, OrSet<u8>>>().await;
    carts.update(|carts| carts.entry(&1).insert(1)).unwrap();
    assert_eq!(carts.index(|carts| &carts[&1], |item, ()| Some(*item)).err(), Some(NodeError::NotAField));
}
