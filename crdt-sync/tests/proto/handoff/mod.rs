//! The handoff of replica ids across graceful restarts.

mod fleet;
mod random;
mod stability;

use crdt_core::{BoundedCounter, Fork, Json, ReplicaId, UndoLog};
use crdt_sync::proto::{Engine, Now, UpdateError};

use self::fleet::{A, App, B, C, D, Disk, Fleet, KEY, KEYS, config};

/// Returns nodes that reuse ids, and their ids. Each has incremented the counter once.
fn writers<const N: usize>() -> (Fleet, [ReplicaId; N]) {
    let mut fleet = Fleet::new(&[true; N]);
    let ids = std::array::from_fn(|node| fleet.add(node, KEY));
    fleet.run(1);
    (fleet, ids)
}

fn is_grant(frame: &[u8]) -> bool {
    matches!(frame, [1, 40, 2, ..])
}

/// Lets `from` leave, and delivers frames until its grant is the next frame to `to`.
fn leave_until_grant(fleet: &mut Fleet, from: usize, to: usize) {
    fleet.nodes[from].engine.leave(fleet.now);
    for _ in 0..100 {
        fleet.poll(from);
        if fleet.stream(from, to).frames.front().is_some_and(|frame| is_grant(frame)) {
            return;
        }
        fleet.step(|| true);
    }
    unreachable!("the node sends no grant");
}

#[test]
fn rolling_restarts_add_no_entry_to_a_counter() {
    let (mut fleet, ids) = writers::<3>();
    for restart in 0..24 {
        fleet.redeploy(restart % 3);
        assert!(ids.contains(&fleet.add(restart % 3, KEY)));
    }
    fleet.finish();
    assert_eq!(fleet.sum(A, KEY), (1 << 27) - 1);
    assert_eq!(fleet.nodes[A].engine.doc().live_len(), 3);
}

#[test]
fn a_crash_a_cloned_disk_and_a_write_after_leave_each_use_a_new_id() {
    let (mut fleet, ids) = writers::<3>();
    for disk in [B, A] {
        fleet.restart(B, fleet.nodes[disk].disk.clone());
        fleet.heal();
        assert!(!ids.contains(&fleet.add(B, KEY)));
    }
    fleet.leave(C);
    assert!(!ids.contains(&fleet.add(C, KEY)));
    fleet.finish();
}

#[test]
fn an_old_backup_continues_an_id_only_after_the_collected_removal() {
    let (mut fleet, ids) = writers::<3>();
    let backup = fleet.nodes[B].disk.clone();
    fleet.remove(A, KEY);
    fleet.finish();
    fleet.restart(B, backup);
    fleet.disconnect(A, C);
    fleet.link(B, C);
    // A frozen node defers the removal, so the grant overtakes it.
    fleet.nodes[B].engine.freeze(fleet.now);
    fleet.leave(C);
    assert!(fleet.nodes[C].engine.has_handed_off_ids());
    assert_eq!((fleet.sum(B, KEY), fleet.id(B)), (7, None));
    while fleet.nodes[B].engine.thaw(fleet.now) {}
    assert_eq!(fleet.add(B, KEY), ids[C]);
    fleet.finish();
    assert_eq!(fleet.sum(A, KEY), 8);
}

#[test]
fn the_grant_of_a_frozen_node_waits_for_its_deferred_updates() {
    let (mut fleet, ids) = writers::<3>();
    fleet.restart(B, fleet.nodes[B].disk.clone());
    for node in [B, C] {
        fleet.nodes[node].engine.freeze(fleet.now);
    }
    fleet.remove(A, KEY);
    fleet.run(1);
    fleet.disconnect(A, C);
    fleet.link(B, C);
    fleet.leave(C);
    assert_eq!(fleet.id(B), None);
    for node in [B, C] {
        while fleet.nodes[node].engine.thaw(fleet.now) {}
    }
    assert_eq!(fleet.add(B, KEY), ids[C]);
    fleet.finish();
}

#[test]
fn a_duplicated_grant_does_not_bring_back_an_id_that_has_moved_on() {
    let (mut fleet, ids) = writers::<4>();
    for node in [C, D] {
        fleet.restart(node, Disk::default());
    }
    leave_until_grant(&mut fleet, A, B);
    let grant = fleet.stream(A, B).frames[0].clone();
    fleet.link(B, C);
    fleet.run(2);
    assert_eq!(fleet.id(C), Some(ids[A]));
    fleet.stream(A, B).frames.push_back(grant.clone());
    fleet.settle();
    // A duplicated offer opens a new request, which the old grant must not answer.
    fleet.stream(A, B).frames.extend([vec![1, 40, 0, 1, 1], grant]);
    fleet.link(B, D);
    fleet.run(2);
    assert_eq!(fleet.id(D), None);
    fleet.finish();
}

#[test]
fn a_lost_grant_ends_its_id() {
    let (mut fleet, ids) = writers::<2>();
    leave_until_grant(&mut fleet, A, B);
    assert!(!fleet.nodes[A].engine.has_handed_off_ids());
    fleet.disconnect(A, B);
    fleet.heal();
    fleet.redeploy(A);
    assert!(!ids.contains(&fleet.add(A, KEY)));
    fleet.finish();
}

#[test]
fn a_grant_whose_updates_are_lost_does_not_block_other_ids() {
    let (mut fleet, ids) = writers::<4>();
    fleet.restart(B, Disk::default());
    fleet.disconnect(C, A);
    fleet.disconnect(C, D);
    fleet.leave(D);
    fleet.link(B, C);
    fleet.run(1);
    fleet.add(C, KEY);
    fleet.poll(C);
    fleet.stream(C, B).frames.clear();
    leave_until_grant(&mut fleet, C, B);
    fleet.step(|| true);
    fleet.restart(C, Disk::default());
    fleet.link(A, B);
    fleet.run(2);
    assert_eq!(fleet.add(B, KEY), ids[D]);
    fleet.redeploy(B);
    fleet.finish();
}

#[test]
fn a_hung_peer_gets_no_id_and_does_not_delay_a_shutdown() {
    let (mut fleet, ids) = writers::<3>();
    fleet.stall(&[B, C], A);
    fleet.leave(C);
    assert!(fleet.nodes[C].engine.has_handed_off_ids());
    fleet.restart(C, Disk::default());
    fleet.link(B, C);
    fleet.run(1);
    assert_eq!(fleet.add(C, KEY), ids[C]);
    fleet.finish();
}

#[test]
fn one_survivor_keeps_the_ids_of_all_nodes_that_stop_at_once() {
    let (mut fleet, ids) = writers::<8>();
    for node in &mut fleet.nodes[1..] {
        node.engine.leave(fleet.now);
    }
    fleet.settle();
    for node in 1..8 {
        assert!(fleet.nodes[node].engine.has_handed_off_ids());
        fleet.restart(node, Disk::default());
    }
    fleet.heal();
    for node in 0..8 {
        assert!(ids.contains(&fleet.add(node, KEY)), "node {node}");
    }
    fleet.finish();
}

#[test]
fn no_node_waits_if_the_whole_cluster_stops() {
    let (mut fleet, _) = writers::<4>();
    for node in &mut fleet.nodes {
        node.engine.leave(fleet.now);
    }
    fleet.settle();
    assert!(fleet.nodes.iter().all(|node| node.engine.has_handed_off_ids()));
}

#[test]
fn an_id_ends_if_a_rejected_edit_has_left_a_gap_in_its_dots() {
    for writes_again in [false, true] {
        let mut configs = vec![config(A, true), config(B, true)];
        configs[B].max_update_bytes = 1024;
        let mut fleet = Fleet::from_configs(configs);
        let id = fleet.add(B, KEY);
        let rejected = fleet.nodes[B].engine.update(fleet.now, |app| {
            for key in 0..=u8::MAX {
                app.hits.entry(&key).add(u64::MAX);
            }
        });
        assert!(matches!(rejected, Err(UpdateError::TooLarge { .. })));
        if writes_again {
            fleet.add(B, KEY);
        }
        fleet.redeploy(B);
        assert!(![fleet.add(A, KEY), fleet.add(B, KEY)].contains(&id));
        fleet.finish();
    }
}

#[test]
fn undo_and_redo_change_only_local_edits_after_two_nodes_have_swapped_ids() {
    let mut fleet = Fleet::new(&[true; 2]);
    let mut log = UndoLog::new();
    let mut record = |fleet: &mut Fleet, amount, text| {
        let written = fleet.nodes[A].engine.update_undoable(fleet.now, &mut log, |app| {
            app.score.add(amount);
            app.text.push_str(text);
        });
        written.expect("a small write");
        fleet.run(1);
    };
    record(&mut fleet, 1, "a");
    fleet.edit(B, &|app| {
        app.score.add(2);
        app.text.push_str("BBBB");
    });
    let ids = [fleet.id(A), fleet.id(B)];
    fleet.redeploy(B);
    assert_eq!([fleet.id(B), fleet.id(A)], ids);
    record(&mut fleet, 4, "c");
    fleet.edit(B, &|app| {
        app.score.add(8);
        app.text.insert(1, "D");
    });
    fleet.run(1);
    for (is_undo, score, text) in
        [(true, 11, "aDBBBB"), (true, 10, "DBBBB"), (false, 11, "aDBBBB"), (false, 15, "aDBBBBc")]
    {
        let step = if is_undo { Engine::undo } else { Engine::redo };
        step(&mut fleet.nodes[A].engine, fleet.now, &mut log).expect("a small write");
        fleet.finish();
        let doc = fleet.nodes[B].engine.doc();
        assert_eq!((doc.score.value(), doc.text.to_string().as_str()), (score, text));
    }
}

#[test]
fn a_fork_removes_only_the_increments_from_before_a_handoff() {
    let (mut fleet, ids) = writers::<2>();
    // The oracle does not track forks, so this counter is outside its keys.
    fleet.edit(B, &|app| app.hits.entry(&KEYS).add(100));
    fleet.add(A, KEY);
    fleet.run(1);
    let mut fork = Fork::of(fleet.nodes[A].engine.doc());
    fork.update(|app| {
        app.hits.remove(&KEYS);
        app.hits.entry(&KEYS).add(20);
    });
    fleet.redeploy(B);
    fleet.edit(B, &|app| app.hits.entry(&KEYS).add(5));
    fleet.nodes[B].engine.commit(fleet.now, fork).expect("a small write");
    fleet.finish();
    fleet.redeploy(B);
    assert!(ids.contains(&fleet.add(B, KEY)), "the commit of a fork ends no id");
    fleet.finish();
    assert_eq!(fleet.sum(A, KEYS), 25);
}

#[test]
fn a_node_without_the_setting_neither_gets_nor_sends_a_handoff_frame() {
    let mut fleet = Fleet::new(&[false, true, true]);
    let ids = [A, B, C].map(|node| fleet.add(node, KEY));
    fleet.leave(B);
    fleet.redeploy(A);
    assert!(!ids.contains(&fleet.add(A, KEY)));
    fleet.redeploy(B);
    assert_eq!(fleet.add(B, KEY), ids[B]);
    assert!(fleet.handoffs.iter().any(|(_, _, frame)| is_grant(frame)));
    assert!(fleet.handoffs.iter().all(|(from, to, _)| *from != Some(A) && *to != A));
    fleet.finish();
}

#[test]
fn the_setting_is_rejected_for_json_for_a_bounded_counter_and_without_a_name() {
    let now = Now::default();
    let mut nameless = config(A, true);
    nameless.name.clear();
    for (error, cause) in [
        (Engine::<Json>::new(config(A, true), [0; 32], now).err(), "`Json`"),
        (Engine::<BoundedCounter>::new(config(A, true), [0; 32], now).err(), "`BoundedCounter`"),
        (Engine::<App>::new(nameless, [0; 32], now).err(), "`name`"),
    ] {
        let error = error.expect("the start fails");
        assert!(error.field == "reuse_replica_ids" && error.rule.contains(cause), "{error}");
    }
}
