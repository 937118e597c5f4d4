//! Nodes of two releases, of which the newer one writes values that the older one cannot read.

use std::time::Duration;

use crdt_core::LwwMap;
use crdt_core::codec::Wire;
use crdt_sync::proto::{Config, Engine, Event, Now, PeerId, Stored};
use serde::{Deserialize, Serialize};

use crate::proto::lab::{BUDGET, config, named, short_log};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Old {
    Paid,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum New {
    Paid,
    Refunded(u32),
}

type OldOrders = LwwMap<u32, Old>;
type NewOrders = LwwMap<u32, New>;

fn engine<T: Wire>(seed: u8, config: &Config) -> Engine<T> {
    Engine::new(config.clone(), [seed; 32], Now::default()).expect("a configuration that works")
}

/// Connects two engines until neither has more to send.
fn sync<A: Wire, B: Wire>(a: &mut Engine<A>, b: &mut Engine<B>, link: u64) {
    let (link, now) = (PeerId(link), Now::default());
    a.connected(link, "b", now);
    b.connected(link, "a", now);
    let mut quiet = false;
    while !quiet {
        quiet = true;
        while let Some(frame) = a.poll_transmit(link, BUDGET, now) {
            b.handle_frame(link, &frame, now).expect("no honest frame is refused");
            quiet = false;
        }
        while let Some(frame) = b.poll_transmit(link, BUDGET, now) {
            a.handle_frame(link, &frame, now).expect("no honest frame is refused");
            quiet = false;
        }
    }
    a.disconnected(link, now);
    b.disconnected(link, now);
}

fn unreadable_events(engine: &mut Engine<OldOrders>) -> Vec<(String, u64)> {
    let events = std::iter::from_fn(|| engine.poll_event());
    let reports = events.filter_map(|event| match event {
        Event::Unreadable { path, entries, .. } => Some((path, entries)),
        _ => None,
    });
    reports.collect()
}

fn an_old_node_forwards_unreadable_values(config: &Config, writes: u32) {
    let (mut first, mut last) = (engine::<NewOrders>(1, config), engine::<NewOrders>(2, config));
    let mut old = engine::<OldOrders>(3, config);
    let now = Now::default();
    for order in 0..writes {
        let status = if order == 7 { New::Refunded(3) } else { New::Paid };
        first.update(now, |orders| orders.insert(order, status)).expect("a small write");
    }
    sync(&mut first, &mut old, 1);
    assert_eq!((old.doc().get(&6), old.doc().get(&7)), (Some(&Old::Paid), None));
    assert_eq!(old.fingerprint(), first.fingerprint());
    assert_eq!((old.status().unreadable, old.status().counters.unreadable), (1, 1));
    assert_eq!(unreadable_events(&mut old), [("7".to_owned(), 1)]);

    old.update(now, |orders| orders.insert(100, Old::Paid)).expect("the old node still writes");
    sync(&mut old, &mut last, 2);
    assert_eq!(last.doc().get(&7), Some(&New::Refunded(3)));
    assert_eq!(last.doc().get(&100), Some(&New::Paid));
    assert_eq!(last.status().unreadable, 0);
}

#[test]
fn an_unknown_value_passes_through_an_old_node_as_an_update() {
    an_old_node_forwards_unreadable_values(&config(), 10);
}

#[test]
fn an_unknown_value_passes_through_an_old_node_by_a_state_transfer() {
    an_old_node_forwards_unreadable_values(&short_log(), 60);
}

/// One event per second names an unreadable value.
#[test]
fn many_unknown_values_give_one_event() {
    let (mut new, mut old) = (engine::<NewOrders>(1, &config()), engine::<OldOrders>(2, &config()));
    for order in 0..1_000 {
        new.update(Now::default(), |orders| orders.insert(order, New::Refunded(order)))
            .expect("a small write");
    }
    sync(&mut new, &mut old, 1);
    assert_eq!(old.status().unreadable, 1_000);
    assert_eq!(unreadable_events(&mut old).len(), 1);
}

#[test]
fn recovery_reports_unreadable_values_once_and_other_keys_are_collected() {
    let now = Now::default();
    let mut stored = Stored::default();
    let mut new = Engine::<NewOrders>::recover(named("a"), [1; 32], now, &stored).expect("an empty store");
    for (order, status) in [(1, New::Refunded(3)), (2, New::Refunded(4)), (3, New::Paid)] {
        new.update(now, |orders| orders.insert(order, status)).expect("a small write");
    }
    let mut members = Vec::new();
    while let Some(batch) = new.poll_persist() {
        stored.apply(&batch);
        members = batch.members.unwrap_or(members);
        new.persisted(now);
    }
    let mut old = Engine::<OldOrders>::recover(named("a"), [2; 32], now, &stored).expect("a sound store");
    old.recall(&members).expect("a sound roster");
    old.update(now, |orders| orders.remove(&3)).expect("a small write");
    for second in 0..30 {
        let now = now.after(Duration::from_secs(second));
        while old.poll_persist().is_some() {
            old.persisted(now);
        }
        old.handle_timeout(now);
    }
    assert_eq!(unreadable_events(&mut old), [("1".to_owned(), 2)]);
    assert_eq!((old.doc().live_len(), old.status().unreadable), (2, 2));
}
