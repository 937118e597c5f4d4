//! Edits of many items with `update_each`.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crdt_sync::error::UpdateError;
use crdt_sync::{Config, Node, NodeError};

use crate::model::{App, AppEditor};
use crate::network::simulate;
use crate::pod::{builder, pass, until_ready};

async fn start(number: u8) -> Node<App> {
    let mut config = Config::new("shop");
    config.max_update_bytes = 1 << 10;
    let pod = builder(number).config(config).reuse_replica_ids().start().await.unwrap();
    until_ready(&pod).await;
    pod
}

/// The counter shows an item that is applied twice.
fn record(app: &AppEditor<'_>, item: &usize) {
    app.hits.add(1);
    app.journal.insert(*item);
    app.last.set(*item);
}

fn values(pod: &Node<App>) -> (u128, usize, Option<usize>) {
    pod.read(|app| (app.hits.value(), app.journal.len(), app.last.get().copied())).unwrap()
}

#[test]
fn each_item_counts_once_and_split_batches_use_up_no_replica_id() {
    simulate(1, async |_| {
        let seed = start(0).await;
        // Otherwise the seed would keep the first spare id for itself.
        seed.update(|app| app.balance.add(1)).unwrap();
        for number in 1..=3 {
            let pod = start(number).await;
            let end = 2_000 * usize::from(number);
            let token = pod.update_each(end - 2_000..end, record).unwrap();
            seed.wait_for(&token, Duration::from_secs(10)).await.unwrap();
            assert_eq!(values(&seed), (end as u128, end, Some(end - 1)));
            assert!(pod.shutdown().await);
            pass(1).await;
        }
        assert_eq!(seed.read(|app| app.context().replicas()).unwrap(), 2, "the three pods share one id");
    });
}

#[test]
fn the_error_lists_the_items_that_fit_no_update_and_all_others_are_applied() {
    simulate(1, async |_| {
        let pod = start(0).await;
        let error = pod.update_each(0..3_000, |app, item| {
            record(app, item);
            match item {
                0 | 1_500 | 2_999 => app.padding.set("x".repeat(2_000)),
                700 => app.padding.set("x".repeat(800)),
                _ => {}
            }
        });
        let error = error.unwrap_err();
        assert_eq!(error.unapplied, [0, 1_500, 2_999]);
        assert!(matches!(error.cause, NodeError::Update(UpdateError::TooLarge { .. })), "{error}");
        assert_eq!(values(&pod), (2_997, 2_997, Some(2_998)));
        assert!(pod.status().unwrap().engine.updates < 150, "batches grow again after a large item");
    });
}

#[test]
fn large_items_are_edited_at_most_twice() {
    simulate(1, async |_| {
        let pod = builder::<App>(0).start().await.unwrap();
        let calls = AtomicUsize::new(0);
        pod.update_each(0..12, |app, item| {
            calls.fetch_add(1, Relaxed);
            app.padding.set(format!("{item}{}", "x".repeat(1 << 20)));
            record(app, item);
        })
        .unwrap();
        assert_eq!((calls.into_inner(), values(&pod)), (24, (12, 12, Some(11))));
    });
}

#[test]
fn an_update_has_a_hundred_items_and_a_frozen_node_applies_none() {
    simulate(1, async |_| {
        let pod = builder::<App>(0).start().await.unwrap();
        pod.update_each(0..250, record).unwrap();
        pod.update_each([], record).unwrap();
        assert_eq!(pod.status().unwrap().engine.updates, 3);

        pod.freeze().unwrap();
        let error = pod.update_each(5_000..6_500, record).unwrap_err();
        assert_eq!(
            (error.unapplied, error.cause),
            (Vec::from_iter(0..1_500), NodeError::Update(UpdateError::Frozen))
        );
        assert_eq!(values(&pod), (250, 250, Some(249)));
    });
}
