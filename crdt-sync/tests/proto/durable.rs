//! Durability: the content of a store, the data that it may drop, and acks for durable updates.

use std::collections::BTreeSet;
use std::time::Duration;

use crdt_core::clock::CausalContext;
use crdt_core::{LwwMap, OrSet};
use crdt_sync::proto::{Blocker, Config, Engine, Now, RecoverError, Stored, Token};
use crdt_sync::store::{DiskFault, FaultyStore, Store};

use crate::proto::lab::{Lab, SetLab, config, named, short_log};

/// Writes batches until none is left. Returns how many succeeded.
fn persist(lab: &mut SetLab, name: &str, disk: &FaultyStore) -> usize {
    let now = lab.now;
    let mut disk = disk.clone();
    let mut written = 0;
    while let Some(batch) = lab.engine(name).poll_persist() {
        if disk.commit(&batch).is_err() {
            lab.engine(name).persist_failed(now);
            break;
        }
        lab.engine(name).persisted(now);
        written += 1;
    }
    written
}

fn token(update: crdt_core::Dot) -> Token {
    Token::new(CausalContext::from_iter([update]))
}

fn to_vec(elements: impl IntoIterator<Item = u64>) -> Vec<u64> {
    elements.into_iter().collect()
}

/// Returns a node with a store, linked to a peer without one.
fn pair(config: &Config) -> (SetLab, FaultyStore) {
    let (mut lab, disk) = (SetLab::new(&["peer"], config), FaultyStore::default());
    lab.start_from("kept", config, &disk);
    lab.link("kept", "peer");
    (lab, disk)
}

#[test]
fn a_restart_keeps_durable_data_and_peers_return_the_rest() {
    let (mut lab, disk) = pair(&config());
    let first = lab.insert("kept", 1);
    persist(&mut lab, "kept", &disk);
    let second = lab.insert("kept", 2);
    assert!(lab.engine("kept").covers_durably(&token(first)));
    assert!(!lab.engine("kept").covers_durably(&token(second)));
    lab.settle();
    lab.start_from("kept", &config(), &disk);
    assert_eq!(lab.elements("kept"), [1]);
    assert!(lab.engine("kept").covers_durably(&token(first)));
    let third = lab.insert("kept", 3);
    assert_ne!(third.replica, first.replica, "an id for each start");
    lab.link("kept", "peer");
    lab.settle();
    assert_eq!((lab.elements("kept"), lab.elements("peer")), (to_vec(1..=3), to_vec(1..=3)));
    assert_eq!(lab.engine("kept").fingerprint(), lab.engine("peer").fingerprint());
}

/// Restores an old backup. The node then makes other writes without any peer.
#[test]
fn a_restored_node_reuses_no_update_id_and_recovers_its_later_writes() {
    let (mut lab, disk) = pair(&config());
    let mut update_ids = BTreeSet::new();
    for element in 0..10 {
        update_ids.insert(lab.insert("kept", element));
        persist(&mut lab, "kept", &disk);
    }
    lab.settle();
    let backup = disk.as_of(7);
    lab.start_from("kept", &config(), &backup);
    assert_eq!(lab.elements("kept"), to_vec(0..3), "as it was then");
    for element in 100..110 {
        assert!(update_ids.insert(lab.insert("kept", element)), "a number used twice");
    }
    persist(&mut lab, "kept", &backup);
    lab.link("kept", "peer");
    lab.settle();
    assert_eq!(lab.elements("peer"), to_vec((0..10).chain(100..110)));
    assert_eq!(lab.elements("kept"), lab.elements("peer"));
    assert_eq!(lab.engine("kept").fingerprint(), lab.engine("peer").fingerprint());
}

#[test]
fn a_cloned_disk_and_a_lost_disk_lose_no_update() {
    let (mut lab, disk) = pair(&config());
    lab.insert_all("kept", 0..5);
    persist(&mut lab, "kept", &disk);
    lab.settle();
    lab.stop("kept");
    lab.start_from("twin", &config(), &disk.as_of(0));
    lab.start_from("kept", &config(), &disk);
    lab.start_from("empty", &config(), &FaultyStore::default());
    let numbers = [lab.insert("twin", 10), lab.insert("kept", 11), lab.insert("empty", 12)];
    assert_eq!(numbers.iter().map(|number| number.replica).collect::<BTreeSet<_>>().len(), 3);
    for name in ["kept", "twin", "empty"] {
        lab.link("peer", name);
    }
    lab.settle();
    for name in ["kept", "twin", "empty", "peer"] {
        assert_eq!(lab.elements(name), [0, 1, 2, 3, 4, 10, 11, 12], "{name}");
    }
}

#[test]
fn a_peer_counts_as_a_replica_once_durable_or_without_a_store_once_applied() {
    let (mut lab, disk) = pair(&config());
    let written = token(lab.insert("peer", 1));
    lab.run_for(Duration::from_millis(50));
    assert!(lab.contains("kept", 1), "applied there");
    assert_eq!(lab.engine("peer").replicas_covering(&written), 0, "and not durable");
    persist(&mut lab, "kept", &disk);
    lab.settle();
    assert_eq!(lab.engine("peer").replicas_covering(&written), 1);
    let written = token(lab.insert("kept", 2));
    lab.run_for(Duration::from_millis(50));
    assert_eq!(lab.engine("kept").replicas_covering(&written), 1, "a peer without a store");
}

#[test]
fn durable_updates_are_acked_to_later_peers_and_again_after_a_loss() {
    let (mut lab, disk) = pair(&config());
    let written = token(lab.insert("kept", 1));
    persist(&mut lab, "kept", &disk);
    lab.settle();
    lab.start("late", &config());
    lab.link("late", "kept");
    lab.settle();
    assert_eq!(lab.engine("late").replicas_covering(&written), 1);

    let written = token(lab.insert("peer", 2));
    lab.run_for(Duration::from_millis(50));
    persist(&mut lab, "kept", &disk);
    lab.lose("kept", "peer");
    assert_eq!(lab.engine("peer").replicas_covering(&written), 0, "the report was lost");
    lab.run_for(Duration::from_secs(60));
    assert_eq!(lab.engine("peer").replicas_covering(&written), 1, "an exchange repairs it");
}

/// A failing disk costs neither memory nor availability. It gets all data when it works again.
#[test]
fn while_the_disk_fails_nothing_becomes_durable_and_nothing_piles_up() {
    for fault in
        [DiskFault::Full, DiskFault::ReadOnly, DiskFault::FsyncBeforeWrite, DiskFault::FsyncAfterWrite]
    {
        let (mut lab, disk) = pair(&short_log());
        let kept = token(lab.insert("kept", 999));
        persist(&mut lab, "kept", &disk);
        disk.fail(Some(fault));
        let mut last = kept.clone();
        for element in 0..100 {
            last = token(lab.insert("kept", element));
            assert_eq!(persist(&mut lab, "kept", &disk), 0);
            lab.settle();
        }
        let engine = lab.engine("kept");
        assert!(engine.covers_durably(&kept) && !engine.covers_durably(&last), "{fault:?}");
        assert!(engine.status().log_bytes <= short_log().log_bytes, "{fault:?}");
        assert_eq!(lab.elements("kept").len(), 101, "it goes on");
        disk.fail(None);
        persist(&mut lab, "kept", &disk);
        assert!(lab.engine("kept").covers_durably(&last), "{fault:?}");
        lab.start_from("kept", &short_log(), &disk);
        assert_eq!(lab.elements("kept").len(), 101, "{fault:?}");
    }
}

/// The entries of a state transfer and the donor's vector become durable together or not at all.
#[test]
fn a_state_transfer_becomes_durable_atomically() {
    let (mut lab, disk) = (SetLab::new(&["donor"], &short_log()), FaultyStore::default());
    lab.fill("donor");
    lab.start_from("kept", &short_log(), &disk);
    lab.insert("kept", 1);
    persist(&mut lab, "kept", &disk);
    lab.link("donor", "kept");
    lab.deliver_chunks("donor", "kept", 6);
    lab.insert("kept", 2);
    persist(&mut lab, "kept", &disk);
    lab.start_from("half", &short_log(), &disk.as_of(0));
    assert_eq!(lab.engine("half").vector().len(), 2, "nothing of the walk is claimed");
    assert_eq!(lab.elements("half"), [1, 2]);
    lab.settle();
    let whole = lab.elements("kept");
    assert_eq!(whole.len(), 22);
    persist(&mut lab, "kept", &disk);
    lab.start_from("kept", &short_log(), &disk);
    assert_eq!(lab.elements("kept"), whole);
    let donor = lab.engine("donor").vector().clone();
    assert_eq!(lab.engine("kept").vector(), &donor);
    assert!(!lab.engine("kept").is_partial());
}

#[test]
fn a_snapshot_replaces_records_and_recovers_the_same_state() {
    let mut config = short_log();
    config.store_log_bytes = 2_000;
    let (mut lab, disk) = (SetLab::new(&[], &config), FaultyStore::default());
    lab.start_from("kept", &config, &disk);
    let mut max_records = 0;
    for round in 0..500u64 {
        lab.insert("kept", round % 10);
        persist(&mut lab, "kept", &disk);
        max_records = max_records.max(disk.content().records.len());
    }
    assert!(max_records < 100, "{max_records} records of 500 updates");
    let (shown, fingerprint) = (lab.elements("kept"), lab.engine("kept").fingerprint());
    lab.start_from("kept", &config, &disk);
    assert_eq!((lab.elements("kept"), lab.engine("kept").fingerprint()), (shown, fingerprint));
    assert_eq!(lab.engine("kept").vector().len(), 500);
}

/// Records that stay in the store for peers are older than the snapshot. They are no reason for another
/// snapshot.
#[test]
fn a_restart_alone_writes_nothing() {
    let mut config = config();
    config.store_log_bytes = 500;
    let (mut lab, disk) = pair(&config);
    for element in 0..200 {
        lab.insert("kept", element);
        persist(&mut lab, "kept", &disk);
    }
    lab.start_from("kept", &config, &disk);
    if persist(&mut lab, "kept", &disk) > 0 {
        // This snapshot was due before the restart.
        lab.start_from("kept", &config, &disk);
    }
    let stored = disk.content();
    // The log counts 64 bytes more for each record. 2 KiB stay from before a small state, and 500 bytes may follow it.
    let records: usize = stored.records.iter().map(|record| record.bytes.len() + 64).sum();
    assert!((1_900..=2_048 + 500).contains(&records), "{records} bytes");
    assert_eq!(persist(&mut lab, "kept", &disk), 0);
}

/// Of the records older than its snapshot, the store keeps only the latest.
#[test]
fn after_a_restart_only_a_peer_that_is_far_behind_needs_a_state_transfer() {
    for (behind, transfers) in [(3, 0), (150, 1)] {
        let mut config = config();
        config.store_log_bytes = 500;
        let (mut lab, disk) = pair(&config);
        lab.insert_all("kept", 0..200 - behind);
        lab.settle();
        lab.insert_all("kept", 200 - behind..200);
        persist(&mut lab, "kept", &disk);
        lab.start_from("kept", &config, &disk);
        assert_eq!(lab.elements("peer"), to_vec(0..200 - behind));
        lab.link("kept", "peer");
        lab.settle();
        assert_eq!(lab.elements("peer"), to_vec(0..200));
        assert_eq!(lab.engine("peer").status().counters.walks_in, transfers, "{behind} updates behind");
    }
}

/// The last batch of a snapshot reaches the store, but its commit reports failure. The process may crash after any
/// later batch.
#[test]
fn a_state_with_an_unknown_result_leaves_no_gap_in_the_records() {
    let mut config = config();
    (config.store_log_bytes, config.store_batch_bytes, config.batch_bytes) = (100, 200, 50);
    let (mut lab, mut disk) = (SetLab::new(&[], &config), FaultyStore::default());
    lab.start_from("kept", &config, &disk);
    persist(&mut lab, "kept", &disk);
    lab.insert_all("kept", 0..300);
    let (now, mut has_failed) = (lab.now, false);
    while let Some(batch) = lab.engine("kept").poll_persist() {
        disk.commit(&batch).expect("a good disk");
        if !has_failed && batch.snapshot.is_some_and(|snapshot| snapshot.keep_from.is_some()) {
            has_failed = true;
            lab.engine("kept").persist_failed(now);
        } else {
            lab.engine("kept").persisted(now);
        }
        if has_failed {
            lab.start_from("restarted", &config, &disk.as_of(0));
            assert_eq!(lab.elements("restarted"), to_vec(0..300));
        }
    }
    assert!(has_failed);
}

/// Returns a node that has stored the first batch of a long snapshot with the elements up to 100, and its disk.
fn in_a_snapshot() -> (SetLab, FaultyStore) {
    let mut config = short_log();
    config.store_batch_bytes = 200;
    let mut lab = SetLab::new(&[], &config);
    let mut disk = FaultyStore::default();
    lab.start_from("kept", &config, &disk);
    lab.insert_all("kept", 0..100);
    let batch = lab.engine("kept").poll_persist().expect("a new store needs a snapshot");
    disk.commit(&batch).expect("a good disk");
    assert_eq!(batch.snapshot.expect("this is that snapshot").keep_from, None);
    let now = lab.now;
    lab.engine("kept").persisted(now);
    (lab, disk)
}

#[test]
fn a_snapshot_starts_again_after_the_disk_has_rejected_some_of_its_pieces() {
    let (mut lab, disk) = in_a_snapshot();
    disk.fail(Some(DiskFault::Full));
    assert_eq!(persist(&mut lab, "kept", &disk), 0);
    disk.fail(None);
    persist(&mut lab, "kept", &disk);
    lab.start_from("kept", &config(), &disk);
    assert_eq!(lab.elements("kept"), to_vec(0..100));
}

#[test]
fn a_snapshot_starts_again_if_the_log_drops_later_writes_meanwhile() {
    let (mut lab, disk) = in_a_snapshot();
    lab.insert_all("kept", 100..200);
    persist(&mut lab, "kept", &disk);
    lab.start_from("kept", &config(), &disk);
    assert_eq!(lab.elements("kept"), to_vec(0..200));
}

/// The node was down only for a short time, so neither it nor its peers need a state transfer.
#[test]
fn a_restart_serves_its_peers_from_the_log() {
    let (mut lab, disk) = pair(&config());
    lab.insert_all("kept", 0..50);
    persist(&mut lab, "kept", &disk);
    lab.start_from("kept", &config(), &disk);
    lab.link("kept", "peer");
    lab.settle();
    assert_eq!(lab.elements("peer"), to_vec(0..50));
    assert_eq!(lab.engine("peer").status().counters.walks_in, 0);
}

/// The wall clock stepped back during the restart. A new write at another key must still get a later
/// timestamp.
#[test]
fn writes_after_a_restart_have_later_stamps_than_the_stored_data() {
    let at = |wall_ms| Now { mono: Duration::ZERO, wall_ms };
    let map = |disk: &FaultyStore, seed, now| {
        let stored = disk.content();
        Engine::<LwwMap<u64, u64>>::recover(config(), [seed; 32], now, &stored).expect("a good store")
    };
    let mut disk = FaultyStore::default();
    let mut engine = map(&disk, 1, at(1_000_000));
    engine.update(at(1_000_000), |map| map.insert(1, 1)).expect("a small write");
    disk.commit(&engine.poll_persist().expect("a batch")).expect("a good disk");
    let mut engine = map(&disk, 2, at(990_000));
    engine.update(at(990_000), |map| map.insert(2, 2)).expect("a small write");
    let stamps: Vec<u64> = engine.doc().to_delta().stamps().map(|stamp| stamp.millis()).collect();
    assert_eq!(stamps.len(), 2);
    assert!(stamps.iter().all(|stamp| *stamp >= 1_000_000), "{stamps:?}");
}

#[test]
fn a_corrupt_store_or_one_of_another_cluster_is_rejected() {
    let (mut lab, disk) = pair(&config());
    lab.insert_all("kept", 0..5);
    persist(&mut lab, "kept", &disk);
    lab.insert_all("kept", 5..9);
    persist(&mut lab, "kept", &disk);
    let good = disk.content();
    assert_eq!(good.records.len(), 9, "five came with the snapshot");
    let recover_error = |stored: &Stored, cluster: &str| {
        let mut config = config();
        config.cluster = cluster.to_owned();
        Engine::<OrSet<u64>>::recover(config, [1; 32], Now::default(), stored)
            .map(|_| ())
            .expect_err("refused")
    };
    assert_eq!(recover_error(&good, "other"), RecoverError::OtherCluster { found: "lab".to_owned() });
    let changed = |change: &dyn Fn(&mut Stored)| {
        let mut stored = good.clone();
        change(&mut stored);
        recover_error(&stored, "lab")
    };
    let with_header =
        |change: &dyn Fn(&mut Vec<u8>)| changed(&|stored| change(stored.state.first_mut().expect("a state")));
    assert_eq!(with_header(&|bytes| bytes[0] = 9), RecoverError::Version { found: 9 });
    assert!(matches!(with_header(&|bytes| bytes.truncate(20)), RecoverError::Corrupt { .. }));
    assert!(matches!(with_header(&Vec::clear), RecoverError::Corrupt { .. }));
    assert!(matches!(changed(&|stored| stored.state.clear()), RecoverError::Corrupt { .. }));
    assert!(matches!(changed(&|stored| drop(stored.records.remove(7))), RecoverError::Corrupt { .. }));
    assert!(matches!(
        changed(&|stored| stored.records[6].bytes = [1, 2].into()),
        RecoverError::Corrupt { .. }
    ));
    let mut other = Lab::<OrSet<u64>>::new(&["x"], &config());
    let foreign_id = other.insert("x", 1);
    assert!(matches!(changed(&|stored| stored.records[0].number = foreign_id), RecoverError::Corrupt { .. }));
}

/// New updates would get positions that the snapshot covers, so the next recovery would skip them.
#[test]
fn a_store_whose_records_end_before_its_snapshot_is_rejected() {
    let (mut lab, disk) = pair(&config());
    lab.insert_all("kept", 0..5);
    persist(&mut lab, "kept", &disk);
    let mut stored = disk.content();
    stored.records.pop().expect("the last records stay beside the snapshot");
    let error = Engine::<OrSet<u64>>::recover(config(), [1; 32], Now::default(), &stored).err();
    assert_eq!(
        error,
        Some(RecoverError::Corrupt { reason: "log records are missing at the end".to_owned() })
    );
}

/// Without the member, a stability round after a restart would not wait for it.
#[test]
fn a_new_member_is_stored_again_after_a_failed_write() {
    let mut disk = FaultyStore::default();
    let mut lab = SetLab::new(&[], &config());
    lab.start_from("kept", &named("kept"), &disk);
    lab.start("peer", &named("peer"));
    persist(&mut lab, "kept", &disk);
    lab.link("kept", "peer");
    lab.settle();
    for fault in [Some(DiskFault::Full), None] {
        disk.fail(fault);
        persist(&mut lab, "kept", &disk);
    }
    lab.start_from("kept", &named("kept"), &disk);
    lab.engine("kept").recall(&disk.members().unwrap()).expect("a good disk");
    assert_eq!(lab.engine("kept").status().blockers, [Blocker::Away { name: "peer".to_owned() }]);
}
