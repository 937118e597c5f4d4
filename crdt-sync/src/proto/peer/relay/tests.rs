use super::*;

const DELAY: Duration = Duration::from_millis(50);

fn origin(id: u128) -> ReplicaId {
    ReplicaId::from_u128(id)
}

fn update(id: u128, at: Duration) -> Update<'static> {
    Update { id: Dot::new(origin(id), 1), group: None, bytes: &[], applied_at: at, is_local: false }
}

fn config() -> Config {
    let mut config = Config::new("c");
    config.relay_delay = DELAY;
    config
}

fn relay() -> Relay {
    Relay::new(Duration::ZERO, &config())
}

/// Returns the state of a link on which the peer has reported duplicates of this writer.
fn pruned(id: u128) -> Relay {
    let mut relay = relay();
    relay.mark_sent(&update(id, Duration::ZERO));
    relay.prune(&[origin(id)].into(), Duration::MAX, &config());
    relay
}

fn waits(relay: &Relay, update: &Update<'_>) -> Option<Duration> {
    relay.due(update).map(|due| due - update.applied_at)
}

#[test]
fn updates_go_at_once_until_the_peer_reports_duplicates() {
    let mut relay = relay();
    assert_eq!(waits(&relay, &update(1, DELAY)), None);
    relay.mark_sent(&update(1, DELAY));
    assert_eq!(waits(&relay, &update(1, DELAY)), None);
    relay.prune(&[origin(1)].into(), Duration::MAX, &config());
    assert_eq!(waits(&relay, &update(1, DELAY)), Some(DELAY));
    assert!(!relay.is_due(&update(1, DELAY), DELAY));
    assert!(relay.is_due(&update(1, DELAY), 2 * DELAY));
    let local = Update { is_local: true, ..update(1, DELAY) };
    assert_eq!(waits(&relay, &local), None, "nobody else has it earlier");
}

#[test]
fn an_update_that_the_peer_did_not_report_in_time_opens_the_link_for_its_origin() {
    let mut relay = pruned(1);
    relay.mark_sent(&update(1, DELAY));
    assert_eq!(waits(&relay, &update(1, 2 * DELAY + Duration::from_millis(1))), None);
}

/// A busy peer acknowledges late. It gets one copy for each writer, not all copies of a burst.
#[test]
fn updates_that_already_wait_give_the_peer_time_to_report_the_first_one() {
    let mut relay = pruned(1);
    relay.mark_sent(&update(1, DELAY));
    assert_eq!(waits(&relay, &update(1, DELAY)), Some(2 * DELAY));
    relay.prune(&[origin(1)].into(), Duration::MAX, &config());
    assert_eq!(waits(&relay, &update(1, DELAY)), Some(2 * DELAY), "the wait has doubled");
    assert_eq!(waits(&relay, &update(1, 9 * DELAY)), Some(2 * DELAY));
}

/// In a full mesh, a new writer costs no duplicates.
#[test]
fn an_unknown_origin_waits_if_the_peer_needs_nothing_from_here() {
    let mut relay = relay();
    for id in 0..8 {
        assert_eq!(waits(&relay, &update(9, DELAY)), None, "{id} origins are known");
        relay.mark_sent(&update(id, DELAY));
        relay.prune(&[origin(id)].into(), Duration::MAX, &config());
    }
    assert_eq!(waits(&relay, &update(9, DELAY)), Some(DELAY));
    relay.mark_sent(&update(7, DELAY));
    relay.mark_sent(&update(8, DELAY));
    assert_eq!(waits(&relay, &update(9, DELAY)), None, "two of nine come from here");
    for id in 10..50 {
        relay.prune(&[origin(id)].into(), Duration::MAX, &config());
    }
    assert_eq!(waits(&relay, &update(9, DELAY)), Some(DELAY), "two of 49 come from here");
}

/// Without this rule, 30 nodes that all write at the same time receive each update 20 times.
#[test]
fn an_unknown_origin_waits_if_this_node_is_linked_to_all_members() {
    let mut relay = Relay { in_mesh: true, ..relay() };
    assert_eq!(waits(&relay, &update(1, DELAY)), Some(DELAY));
    relay.mark_sent(&update(1, DELAY));
    assert_eq!(waits(&relay, &update(1, 3 * DELAY)), None, "the peer has no link to this writer");
    assert_eq!(waits(&relay, &update(2, DELAY)), Some(DELAY));
}

/// In a mesh of 100 nodes, 98 copies of the first update reach each node.
#[test]
fn a_large_update_of_an_unknown_origin_waits_on_a_new_link() {
    let mut relay = relay();
    let large = |id, at| Update { bytes: &[0; LARGE_UPDATE + 1], ..update(id, at) };
    assert_eq!(waits(&relay, &large(1, DELAY)), Some(DELAY));
    relay.mark_sent(&large(1, DELAY));
    assert_eq!(waits(&relay, &large(1, 3 * DELAY)), None, "the peer has no other source");
    assert_eq!(waits(&relay, &large(2, 3 * DELAY)), None, "it needs most origins from here");
}

/// The peer had the update, but its ack was late. The next ack gets more time.
#[test]
fn a_late_report_doubles_the_wait_and_quiet_minutes_halve_it() {
    let mut relay = pruned(1);
    for waited in [1, 2, 4] {
        assert_eq!(waits(&relay, &update(1, DELAY)), Some(waited * DELAY));
        relay.mark_sent(&update(1, DELAY));
        relay.prune(&[origin(1)].into(), Duration::MAX, &config());
    }
    let after = |minutes: u64| waits(&relay, &update(1, 9 * DELAY + Duration::from_secs(60 * minutes)));
    assert_eq!([0, 1, 2, 3, 99].map(after), [8, 4, 2, 1, 1].map(|waited| Some(waited * DELAY)));
}

#[test]
fn the_wait_never_exceeds_the_time_between_exchanges() {
    let mut relay = pruned(1);
    for _ in 0..20 {
        relay.mark_sent(&update(1, DELAY));
        relay.prune(&[origin(1)].into(), Duration::MAX, &config());
    }
    assert_eq!(waits(&relay, &update(1, DELAY)), Some(config().exchange_every));
}

/// The peer lost its other source for a while. Its acks were never late.
#[test]
fn a_route_that_comes_back_later_does_not_change_the_wait() {
    let mut relay = pruned(1);
    relay.mark_sent(&update(1, DELAY));
    relay.mark_sent(&update(1, 10 * DELAY));
    relay.prune(&[origin(1)].into(), Duration::MAX, &config());
    assert_eq!(waits(&relay, &update(1, 20 * DELAY)), Some(DELAY));
}

#[test]
fn each_reported_window_of_copies_earns_a_larger_one() {
    let (mut relay, mut now) = (pruned(1), 20 * DELAY);
    assert!(relay.probe(now));
    for window in [1, 4, 16] {
        for _ in 0..window {
            assert!(relay.is_due(&update(1, DELAY), now));
            relay.mark_sent(&update(1, DELAY));
        }
        relay.adapt(Feedback::InTransit, Some(DELAY), now);
        assert!(!relay.is_due(&update(1, DELAY), now) && !relay.is_due(&update(1, now), now));
        now += DELAY;
        relay.adapt(Feedback::Delivered, Some(DELAY), now);
    }
}

#[test]
fn a_duplicate_pauses_the_copies_while_another_source_works_off_the_lag() {
    let mut relay = pruned(1);
    relay.adapt(Feedback::Duplicate, Some(DELAY), 21 * DELAY);
    assert_eq!(relay.due(&update(1, DELAY)), Some(41 * DELAY));
    assert!(!relay.probe(30 * DELAY));
    relay.adapt(Feedback::Delivered, Some(DELAY), 30 * DELAY);
    assert_eq!(relay.due(&update(1, DELAY)), Some(41 * DELAY), "a stalled peer gets copies again");
    relay.adapt(Feedback::OtherSource, Some(10 * DELAY), 40 * DELAY);
    assert_eq!(relay.due(&update(1, 10 * DELAY)), Some(70 * DELAY));
    relay.adapt(Feedback::OtherSource, None, 45 * DELAY);
    assert_eq!(waits(&relay, &update(1, 46 * DELAY)), Some(DELAY), "the peer has caught up");
}

#[test]
fn a_copy_that_leaves_during_a_pause_does_not_prolong_it() {
    let mut relay = pruned(1);
    relay.adapt(Feedback::Duplicate, Some(DELAY), 21 * DELAY);
    relay.mark_sent(&update(1, DELAY));
    relay.adapt(Feedback::Delivered, None, 22 * DELAY);
    assert_eq!(waits(&relay, &update(1, 23 * DELAY)), None);
}

#[test]
fn updates_from_before_the_connection_teach_nothing() {
    let mut relay = Relay::new(2 * DELAY, &config());
    relay.prune(&[origin(1)].into(), Duration::MAX, &config());
    relay.mark_sent(&update(1, DELAY));
    assert_eq!(waits(&relay, &update(1, 3 * DELAY)), Some(DELAY));
    relay.mark_sent(&update(1, 2 * DELAY));
    assert_eq!(waits(&relay, &update(1, 4 * DELAY)), None);
}

#[test]
fn any_number_of_origins_takes_bounded_memory_and_keeps_the_direction_of_the_link() {
    let mut relay = relay();
    for id in 0..10_000 {
        relay.mark_sent(&update(id, DELAY));
        if id % 32 > 0 {
            relay.prune(&[origin(id)].into(), Duration::MAX, &config());
        }
        assert!(relay.pruned.len() <= MAX_WRITERS && relay.forwarded.len() <= MAX_WRITERS);
    }
    assert!(waits(&relay, &update(9_999, DELAY)).is_some(), "a recent one is known");
    assert!(waits(&relay, &update(20_000, DELAY)).is_some(), "the peer needs almost nothing from here");
}

#[test]
fn a_peer_that_was_told_and_goes_on_insists() {
    let (mut relay, second) = (relay(), Duration::from_secs(1));
    let mut copy = |(seq, at): (u64, u32)| relay.record_duplicate(Dot::new(origin(1), seq), at * second);
    let ignores_prune = [(1, 0), (2, 1), (3, 2), (4, 6), (5, 7)].map(&mut copy);
    assert_eq!(ignores_prune, [false, false, false, true, false], "copies in transit say nothing");
    assert_eq!([(10, 20), (11, 30), (13, 40), (15, 50)].map(copy), [false; 4], "nor do single late ones");
    for id in 0..10_000 {
        relay.record_duplicate(Dot::new(origin(id), 1), 60 * second);
    }
    assert!(relay.streaks.len() <= MAX_WRITERS);
}

#[test]
fn nothing_waits_without_a_relay_delay() {
    let mut config = config();
    config.relay_delay = Duration::ZERO;
    let mut relay = Relay::new(Duration::ZERO, &config);
    relay.prune(&[origin(1)].into(), Duration::MAX, &config);
    assert_eq!(waits(&relay, &update(1, DELAY)), None);
}
