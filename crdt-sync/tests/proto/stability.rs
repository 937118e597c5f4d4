//! Each condition that a stability round must meet before it collects a tombstone or moves the rights of a retired member.

use std::time::Duration;

use crdt_core::codec::Wire;
use crdt_core::{BoundedCounter, Crdt, LwwMap};
use crdt_sync::proto::{GoneForGood, Stored};
use crdt_sync::store::{FaultyStore, Store};

use crate::proto::lab::{Lab, as_fragment, config, named};

const MINUTE: Duration = Duration::from_secs(60);
const STEP: Duration = Duration::from_millis(10);
const KEY: u8 = 1;

#[derive(Crdt)]
struct Shop {
    stock: BoundedCounter,
    settings: LwwMap<u8, u8>,
}

type ShopLab = Lab<Shop>;

fn link_all<T: Wire>(lab: &mut Lab<T>, names: &[&'static str]) {
    for (index, one) in names.iter().enumerate() {
        for other in &names[..index] {
            lab.connect(one, other);
        }
    }
    lab.settle();
}

fn linked(names: &[&'static str]) -> ShopLab {
    let mut lab = ShopLab::new(&[], &config());
    for name in names {
        lab.start(name, &named(name));
    }
    link_all(&mut lab, names);
    lab
}

/// Makes a write that is later than all earlier ones. It delivers no frame.
fn write(lab: &mut ShopLab, name: &str, edit: impl FnOnce(ShopEditor<'_>)) {
    lab.wait(STEP);
    let now = lab.now;
    lab.engine(name).update(now, edit).expect("a small write");
}

fn retire(lab: &mut ShopLab, successor: &str, member: &'static str) {
    lab.stop(member);
    let now = lab.now;
    lab.engine(successor).retire(member, GoneForGood, now).expect("the member has stopped");
}

fn rights(lab: &mut ShopLab, name: &str) -> u128 {
    let engine = lab.engine(name);
    engine.status().replica.map_or(0, |id| engine.doc().stock.rights(id))
}

/// Returns the value of the key, and whether it has an entry or a tombstone.
fn setting(lab: &mut ShopLab, name: &str) -> (Option<u8>, bool) {
    let settings = &lab.engine(name).doc().settings;
    (settings.get(&KEY).copied(), settings.stamp(&KEY).is_some())
}

/// Runs the link between `a` and `b` for a minute, and loses some frames from `b`.
fn run_with_loss(lab: &mut ShopLab, is_lost: impl Fn(&[u8]) -> bool) {
    for _ in 0..240 {
        lab.wait(MINUTE / 240);
        while lab.send_one("a", "b") {}
        while lab.enqueue("b", "a", 1) == 1 {
            let frame = lab.dequeue("b", "a");
            if !is_lost(&frame) {
                lab.inject("b", "a", &frame).expect("an honest frame");
            }
        }
    }
}

/// Rule 1: only `b` knows `c`, which has an older write. The roster of `b` does not arrive.
#[test]
fn a_tombstone_stays_while_a_member_may_know_further_members() {
    const ROSTER: [u8; 2] = [1, 25];
    let mut lab = linked(&["b", "c"]);
    write(&mut lab, "b", |shop| shop.settings.insert(KEY, 1));
    lab.settle();
    lab.disconnect("b", "c");
    write(&mut lab, "c", |shop| shop.settings.insert(KEY, 2));
    write(&mut lab, "b", |shop| _ = shop.settings.remove(&KEY));
    lab.start("a", &named("a"));
    lab.connect("a", "b");
    run_with_loss(&mut lab, |frame| frame.starts_with(&ROSTER));
    assert_eq!(setting(&mut lab, "a"), (None, true));
    link_all(&mut lab, &["a", "c"]);
    assert_eq!([setting(&mut lab, "a").0, setting(&mut lab, "c").0], [None; 2]);
}

/// Rule 3: the response of `b` lists its older write, but the write itself does not arrive.
#[test]
fn a_tombstone_stays_until_each_write_that_a_member_reports_has_arrived() {
    /// The lowest first byte of a frame with updates.
    const UPDATES: u8 = 0x80;
    let mut lab = linked(&["a", "b"]);
    write(&mut lab, "a", |shop| shop.settings.insert(KEY, 1));
    lab.settle();
    write(&mut lab, "b", |shop| shop.settings.insert(KEY, 2));
    write(&mut lab, "a", |shop| _ = shop.settings.remove(&KEY));
    run_with_loss(&mut lab, |frame| frame[0] >= UPDATES);
    assert_eq!(lab.engine("a").vector().len(), 2, "a has only its own two writes");
    assert_eq!(setting(&mut lab, "b"), (None, true));
    lab.run_for(MINUTE);
    assert_eq!([setting(&mut lab, "a"), setting(&mut lab, "b")], [(None, false); 2]);
}

/// Rule 6: otherwise `b` could agree, and then accept an old write from a dead incarnation of `c`.
#[test]
fn the_request_of_a_round_does_not_overtake_the_news_of_a_restart() {
    const ASK: [u8; 2] = [1, 4];
    const MEMBERS: [u8; 2] = [1, 24];
    let mut lab = linked(&["a", "b", "c"]);
    // The first round compares the rosters.
    for time in [MINUTE, MINUTE / 60] {
        write(&mut lab, "a", |shop| shop.settings.insert(KEY, 1));
        write(&mut lab, "a", |shop| _ = shop.settings.remove(&KEY));
        lab.run_for(time);
    }
    lab.start("c", &named("c"));
    lab.connect("a", "c");
    let mut kinds = Vec::new();
    for step in 1..=240 {
        while lab.send_one("a", "c") | lab.send_one("c", "a") | lab.send_one("b", "a") {}
        // The slow stream to `b` carries one frame in ten seconds.
        if step % 20 == 0 && lab.enqueue("a", "b", 1) == 1 {
            let frame = lab.dequeue("a", "b");
            kinds.extend([ASK, MEMBERS].into_iter().find(|kind| frame.starts_with(kind)));
            lab.inject("a", "b", &frame).expect("an honest frame");
        }
        lab.wait(MINUTE / 120);
    }
    kinds.dedup();
    assert!(kinds.starts_with(&[MEMBERS, ASK]), "{kinds:?}");
}

#[test]
fn the_round_of_a_takeover_keeps_the_tombstones_that_an_offline_client_needs() {
    let mut lab = linked(&["a", "b"]);
    write(&mut lab, "a", |shop| shop.settings.insert(KEY, 1));
    write(&mut lab, "b", |shop| shop.stock.add(10));
    let mut browser = config();
    browser.move_rights = false;
    lab.start("browser", &browser);
    lab.attach("browser", "a");
    lab.settle();
    lab.disconnect("browser", "a");
    write(&mut lab, "browser", |shop| shop.settings.insert(KEY, 2));
    write(&mut lab, "a", |shop| _ = shop.settings.remove(&KEY));
    retire(&mut lab, "a", "b");
    lab.run_for(MINUTE);
    assert_eq!(rights(&mut lab, "a"), 10);
    lab.attach("browser", "a");
    lab.settle();
    assert_eq!([setting(&mut lab, "a"), setting(&mut lab, "browser")], [(None, true); 2]);
}

/// The members agree on the applied updates, and those do not include a fragment.
#[test]
fn a_tombstone_in_the_fragment_of_an_old_store_stays() {
    let mut lab = ShopLab::new(&[], &config());
    lab.recover("a", &named("a"), &Stored::default());
    write(&mut lab, "a", |shop| shop.settings.insert(KEY, 1));
    write(&mut lab, "a", |shop| _ = shop.settings.remove(&KEY));
    let batch = lab.engine("a").poll_persist().expect("a new store needs a snapshot");
    lab.recover("a", &named("a"), &as_fragment(batch.snapshot.expect("this is that snapshot").pieces));
    lab.engine("a").recall(&batch.members.expect("a new store needs a roster")).expect("a good disk");
    let disk = FaultyStore::default();
    for _ in 0..60 {
        lab.persist("a", &disk);
        lab.run_for(MINUTE / 60);
    }
    assert!(lab.engine("a").is_partial());
    assert_eq!(lab.engine("a").status().blockers, []);
    assert_eq!(setting(&mut lab, "a"), (None, true));
}

#[test]
fn the_only_peer_of_a_frozen_collector_collects_instead() {
    let mut lab = linked(&["a", "b"]);
    write(&mut lab, "b", |shop| shop.settings.insert(KEY, 1));
    write(&mut lab, "b", |shop| _ = shop.settings.remove(&KEY));
    lab.settle();
    let now = lab.now;
    lab.engine("a").freeze(now);
    lab.run_for(MINUTE);
    assert_eq!([setting(&mut lab, "a"), setting(&mut lab, "b")], [(None, true), (None, false)]);
}

/// Lets time pass in small steps until the node has rights. `step` follows each.
fn until_takeover(lab: &mut ShopLab, name: &str, mut step: impl FnMut(&mut ShopLab)) {
    let deadline = lab.now.mono + MINUTE;
    while rights(lab, name) == 0 {
        assert!(lab.now.mono < deadline, "{name} gets no rights");
        step(lab);
        lab.run_for(STEP);
    }
}

#[test]
fn rights_move_once_if_the_successor_is_retired_before_it_settles_its_takeover() {
    let mut lab = linked(&["a", "b", "c"]);
    write(&mut lab, "a", |shop| shop.stock.add(10));
    lab.settle();
    retire(&mut lab, "b", "a");
    until_takeover(&mut lab, "b", |_| ());
    let token = lab.engine("b").token();
    assert!(lab.engine("c").covers(&token));
    retire(&mut lab, "c", "b");
    lab.run_for(MINUTE);
    assert_eq!(rights(&mut lab, "c"), 10);
}

/// Returns a cluster in which `b` has a store, and has just become the successor of a member with ten rights.
fn with_stored_successor(disk: &FaultyStore) -> ShopLab {
    let mut lab = ShopLab::new(&[], &config());
    lab.start("a", &named("a"));
    lab.start_from("b", &named("b"), disk);
    lab.start("c", &named("c"));
    link_all(&mut lab, &["a", "b", "c"]);
    write(&mut lab, "a", |shop| shop.stock.add(10));
    lab.settle();
    retire(&mut lab, "b", "a");
    lab.persist("b", disk);
    lab
}

#[test]
fn a_successor_moves_no_rights_before_its_store_lists_the_transfer_id() {
    let disk = FaultyStore::default();
    let mut lab = with_stored_successor(&disk);
    lab.run_for(MINUTE);
    assert_eq!(rights(&mut lab, "b"), 0);
    lab.persist("b", &disk);
    lab.run_for(MINUTE);
    assert_eq!(rights(&mut lab, "b"), 10);
}

#[test]
fn a_takeover_that_a_crash_has_lost_is_repeated() {
    let mut disk = FaultyStore::default();
    let mut lab = with_stored_successor(&disk);
    until_takeover(&mut lab, "b", |lab| lab.persist("b", &disk));
    lab.run_for(MINUTE);
    let token = lab.engine("b").token();
    assert!(!lab.engine("c").covers(&token), "the transfer is not durable");
    lab.start_from("b", &named("b"), &disk);
    lab.engine("b").recall(&disk.members().unwrap()).expect("a good disk");
    link_all(&mut lab, &["b", "c"]);
    assert_eq!(rights(&mut lab, "b"), 0);
    until_takeover(&mut lab, "b", |lab| lab.persist("b", &disk));
    assert_eq!(rights(&mut lab, "b"), 10);
}
