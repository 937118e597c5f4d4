//! Schema evolution: nodes of one cluster with different versions of a struct.

// The items that the derive macro generates are as public as the struct.
#![allow(unreachable_pub, reason = "the derive's items follow the visibility of the struct")]

use std::time::Duration;

use crdt_core::{Crdt, OrSet};
use crdt_sync::proto::{Counters, Engine, Event, Now, PeerId};

use crate::proto::lab::{BUDGET, short_log};

/// The struct in the older build.
#[derive(Crdt)]
pub(crate) struct Old {
    seen: OrSet<u64>,
}

/// The struct in the newer build. The older build does not know its second field.
#[derive(Crdt)]
pub(crate) struct New {
    seen: OrSet<u64>,
    added: OrSet<u64>,
}

const LINK: PeerId = PeerId(1);

/// Connects two engines of any builds, until both have nothing more to send.
fn sync<A, B>(a: &mut Engine<A>, b: &mut Engine<B>, link: PeerId, now: Now)
where
    A: crdt_core::codec::Wire,
    B: crdt_core::codec::Wire,
{
    a.connected(link, "b", now);
    b.connected(link, "a", now);
    loop {
        let (to_b, to_a) = (a.poll_transmit(link, BUDGET, now), b.poll_transmit(link, BUDGET, now));
        if to_b.is_none() && to_a.is_none() {
            break;
        }
        if let Some(frame) = to_b {
            b.handle_frame(link, &frame, now).expect("an honest frame");
        }
        if let Some(frame) = to_a {
            a.handle_frame(link, &frame, now).expect("an honest frame");
        }
    }
    a.disconnected(link, now);
    b.disconnected(link, now);
}

fn engine<T: crdt_core::codec::Wire>(seed: u8, log_bytes: usize) -> Engine<T> {
    let mut config = short_log();
    config.log_bytes = log_bytes;
    Engine::new(config, [seed; 32], Now::default()).expect("a configuration that works")
}

fn diverged<T: crdt_core::codec::Wire>(engine: &mut Engine<T>) -> bool {
    let mut events = std::iter::from_fn(|| engine.poll_event());
    events.any(|event| matches!(event, Event::Diverged { .. }))
}

/// The wrong design drops the content of an unknown field but keeps the update id. The vectors are then
/// equal, but the states differ forever.
fn relay_through_older_node(writes: u64, log_bytes: usize) -> Counters {
    let now = Now::default().after(Duration::from_secs(1));
    let (mut author, mut relay) = (engine::<New>(1, 1 << 20), engine::<Old>(2, log_bytes));
    for element in 0..writes {
        author.update(now, |it| it.added.insert(element)).expect("a small write");
        author.update(now, |it| it.seen.insert(element)).expect("a small write");
    }
    sync(&mut author, &mut relay, LINK, now);
    assert_eq!(relay.doc().seen.len() as u64, writes, "it shows what it knows");
    assert_eq!(relay.fingerprint(), author.fingerprint(), "and counts what it does not show");
    drop(author);

    // Only the older build is left. It forwards fields that it does not know.
    let mut upgraded = engine::<New>(3, log_bytes);
    sync(&mut relay, &mut upgraded, LINK, now);
    assert_eq!(upgraded.vector(), relay.vector());
    assert_eq!(upgraded.doc().added.len() as u64, writes);
    assert_eq!(upgraded.fingerprint(), relay.fingerprint());
    assert!(!diverged(&mut upgraded) && !diverged(&mut relay));
    upgraded.status().counters
}

#[test]
fn an_older_node_forwards_updates_of_an_unknown_field() {
    let counters = relay_through_older_node(2, 1024);
    assert_eq!((counters.walks_in, counters.in_groups), (0, 0));
}

#[test]
fn an_older_node_includes_an_unknown_field_in_state_transfers() {
    assert_eq!(relay_through_older_node(30, 1024).walks_in, 1);
}

#[test]
fn an_older_node_compacts_updates_of_an_unknown_field() {
    let counters = relay_through_older_node(100, 8 * 1024);
    assert!(counters.walks_in == 0 && counters.in_groups > 100, "{counters:?}");
}
