//! Restarts during a stability round.
//!
//! In each history, a writer adds 1, `A` removes the counter, and the same id adds 2 without having seen the removal. That entry
//! has the total 3. So the removed 1 returns if `A` collects the tombstone before it has the entry.

use crdt_sync::proto::Config;

use super::fleet::{A, B, C, D, Disk, Fleet, KEY, ROUND, config};

/// Lets `A` remove an increment of the last node. All frames to that node stay in flight.
fn remove_unseen(fleet: &mut Fleet) {
    let writer = fleet.nodes.len() - 1;
    fleet.add(writer, KEY);
    fleet.run(1);
    fleet.stall(&[A, B, C][..writer], writer);
    fleet.remove(A, KEY);
    fleet.run(1);
}

/// Lets `B` confirm any stability round of `A`, restart without data, and continue the id of `C`. Only then does `C`
/// get the removal.
fn continue_after_confirming(fleet: &mut Fleet) {
    fleet.run(ROUND);
    let id = fleet.id(C);
    fleet.restart_unnoticed(B, Disk::default());
    fleet.link(B, C);
    fleet.leave(C);
    fleet.stall(&[B], C);
    assert_eq!(Some(fleet.add(B, KEY)), id);
    assert_eq!(fleet.sum(B, KEY), 3);
    fleet.resume(A, C);
    fleet.run(ROUND);
    fleet.finish();
    assert_eq!(fleet.sum(A, KEY), 2);
}

#[test]
fn a_writer_that_restarts_without_its_increment_revives_no_removed_sum() {
    for reuses_ids in [false, true] {
        let mut fleet = Fleet::new(&[reuses_ids; 3]);
        remove_unseen(&mut fleet);
        fleet.run(ROUND);
        let disk = fleet.nodes[C].disk.clone();
        fleet.stall(&[B, C], A);
        fleet.add(C, KEY);
        fleet.settle();
        fleet.restart(C, disk);
        fleet.link(A, C);
        fleet.run(3);
        fleet.finish();
        assert_eq!(fleet.sum(A, KEY), 2);
    }
}

#[test]
fn a_member_that_restarts_empty_and_continues_an_id_revives_no_removed_sum() {
    for collector_reuses_ids in [true, false] {
        let mut fleet = Fleet::new(&[collector_reuses_ids, true, true]);
        remove_unseen(&mut fleet);
        continue_after_confirming(&mut fleet);
    }
}

fn with_few_links(node: usize, reuses_ids: bool) -> Config {
    let mut config = config(node, reuses_ids);
    config.few_links = true;
    config
}

/// `A` has a link only to `B` when it begins the round. If `B` reuses no ids yet, nothing shows `A` that `C` does.
#[test]
fn a_collector_with_few_links_revives_no_removed_sum_whoever_reuses_ids() {
    for [collector_reuses_ids, neighbour_reuses_ids] in [[true, true], [false, true], [false, false]] {
        let configs = [(A, collector_reuses_ids), (B, neighbour_reuses_ids), (C, true)];
        let mut fleet =
            Fleet::from_configs(configs.map(|(node, reuses)| with_few_links(node, reuses)).into());
        fleet.disconnect(A, C);
        let id = fleet.add(C, KEY);
        // `C` refutes the suspicion that follows the end of its link.
        fleet.run(ROUND);
        fleet.stall(&[B], C);
        fleet.remove(A, KEY);
        fleet.run(ROUND);

        fleet.reconfigure_unnoticed(B, with_few_links(B, true), Disk::default());
        fleet.link(B, C);
        fleet.leave(C);
        fleet.stall(&[B], C);
        assert_eq!(fleet.add(B, KEY), id);
        assert_eq!(fleet.sum(B, KEY), 3);

        fleet.link(A, C);
        fleet.run(ROUND);
        fleet.finish();
        assert_eq!(fleet.sum(A, KEY), 2);
    }
}

/// `A` still has a link to the former incarnation of `C`, which has acknowledged the removal.
#[test]
fn the_ack_of_a_dead_incarnation_does_not_count_for_its_successor() {
    let mut fleet = Fleet::new(&[true; 4]);
    // An earlier round has compared the rosters.
    fleet.add(A, KEY + 1);
    fleet.add(B, KEY + 1);
    fleet.run(1);
    fleet.remove(A, KEY + 1);
    fleet.finish();
    remove_unseen(&mut fleet);
    fleet.restart_unnoticed(C, Disk::default());
    fleet.link(C, D);
    fleet.leave(D);
    fleet.link(A, C);
    fleet.step(|| true);
    fleet.stall(&[A, D], C);
    fleet.resume(A, D);
    continue_after_confirming(&mut fleet);
}

/// Returns a fleet without the tombstone. An increment is in flight to `B` on the link of a dead incarnation.
fn with_increment_in_flight() -> Fleet {
    let mut fleet = Fleet::new(&[false; 3]);
    remove_unseen(&mut fleet);

    fleet.stall(&[C], B);
    fleet.disconnect(A, C);
    fleet.add(C, KEY);
    fleet.settle();
    fleet.restart_unnoticed(C, Disk::default());
    fleet.link(A, C);
    fleet.run(3);
    assert!(!fleet.has_tombstones(A));
    fleet
}

/// Returns a fleet without the tombstone. `B` has parked an increment of a dead incarnation, because it lacks an update of `C`.
fn with_parked_increment() -> Fleet {
    let mut fleet = Fleet::new(&[false; 4]);
    fleet.add(C, KEY + 1);
    fleet.add(D, KEY);
    fleet.run(3);
    fleet.stall(&[C, D], A);
    fleet.stall(&[D], C);
    fleet.stall(&[C], B);
    fleet.add(C, KEY + 1);
    fleet.settle();
    fleet.add(D, KEY);
    fleet.settle();
    assert_eq!(fleet.sum(B, KEY), 1, "the increment is parked");
    fleet.disconnect(A, D);
    fleet.disconnect(C, D);
    fleet.restart_unnoticed(D, Disk::default());
    fleet.remove(A, KEY);
    fleet.link(A, D);
    fleet.run(3);
    fleet.stall(&[A], B);
    fleet.resume(C, A);
    fleet.run(3);
    assert!(!fleet.has_tombstones(A));
    fleet
}

#[test]
fn an_increment_in_flight_or_parked_ends_with_the_link_of_its_dead_writer() {
    for mut fleet in [with_increment_in_flight(), with_parked_increment()] {
        fleet.close_half_open();
        fleet.finish();
        assert_eq!(fleet.sum(A, KEY), 0);
    }
}

/// No node had applied the increment when its writer crashed, so it is lost like any unreplicated write.
#[test]
fn a_link_that_outlasts_its_dead_writer_by_a_whole_round_revives_no_removed_sum() {
    for mut fleet in [with_increment_in_flight(), with_parked_increment()] {
        fleet.heal();
        fleet.finish();
        assert_eq!(fleet.sum(A, KEY), 0);
    }
}
