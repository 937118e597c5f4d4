//! Garbage collection after the import of a counter.

use std::time::Duration;

use crdt_core::{Crdt, Doc, LwwMap, OrMap, PnCounter, Replica};
use crdt_sync::store::FaultyStore;

use crate::proto::lab::{Lab, config, named};

const MINUTE: Duration = Duration::from_secs(60);
const ROSTER_FRAME: [u8; 2] = [1, 25];
const HAS_IMPORTS: u8 = 128;

#[derive(Crdt)]
struct Shop {
    hits: OrMap<u8, PnCounter>,
    prices: LwwMap<u8, u8>,
}

/// A writer outside the cluster.
struct Phone(Doc<Shop>, Replica);

impl Phone {
    fn new() -> Self {
        Self(Doc::new(), Replica::random())
    }

    /// Adds to key 0, and lets `b` import the whole document.
    fn add(&mut self, lab: &mut Lab<Shop>, amount: u64) {
        let _ = self.0.update(&mut self.1, |shop| shop.hits.entry(&0).add(amount));
        let now = lab.now;
        lab.engine("b").import(now, self.0.to_delta()).expect("a small import");
    }
}

fn pair() -> Lab<Shop> {
    let mut lab = Lab::new(&[], &config());
    lab.start("a", &named("a"));
    lab.start("b", &named("b"));
    lab.link("a", "b");
    lab
}

/// Lets `b` write 50 counters and 50 prices, and then remove all data.
fn churn(lab: &mut Lab<Shop>) {
    let now = lab.now;
    for key in 0..50 {
        let edit = |shop: ShopEditor<'_>| {
            shop.hits.entry(&key).add(1);
            shop.prices.insert(key, 1);
        };
        lab.engine("b").update(now, edit).expect("a small write");
    }
    lab.engine("b").update(now, |shop| shop.hits.clear()).expect("a small write");
    lab.engine("b").update(now, |shop| shop.prices.clear()).expect("a small write");
}

fn hits(lab: &mut Lab<Shop>, name: &str) -> Option<i128> {
    lab.engine(name).doc().hits.get(&0).map(PnCounter::value)
}

#[test]
fn only_the_tombstones_of_an_imported_writer_stay_even_after_a_restart() {
    let (mut lab, mut phone) = (pair(), Phone::new());
    phone.add(&mut lab, 5);
    let disk = FaultyStore::default();
    lab.settle();
    lab.stop("a");
    lab.start_from("a", &named("a"), &disk);
    lab.link("a", "b");
    churn(&mut lab);
    for _ in 0..60 {
        lab.run_for(MINUTE / 60);
        lab.persist("a", &disk);
    }
    assert_eq!(["a", "b"].map(|name| lab.engine(name).doc().live_len()), [1, 1]);

    // Only the store of `a` still has the flag.
    lab.stop("b");
    lab.start("b", &named("b"));
    lab.start_from("a", &named("a"), &disk);
    lab.link("a", "b");
    for _ in 0..60 {
        lab.run_for(MINUTE / 60);
        lab.persist("a", &disk);
    }
    phone.add(&mut lab, 2);
    lab.settle();
    assert_eq!(["a", "b"].map(|name| hits(&mut lab, name)), [Some(2); 2]);
}

#[test]
fn a_removed_count_stays_removed_if_a_former_member_continues_it_by_import() {
    let mut lab = pair();
    lab.start("c", &named("c"));
    lab.link("b", "c");
    let add_on_c = |lab: &mut Lab<Shop>, amount| {
        let now = lab.now;
        lab.engine("c").update(now, |shop| shop.hits.entry(&0).add(amount)).expect("a small write");
        lab.engine("c").doc().to_delta()
    };
    let _ = add_on_c(&mut lab, 1);
    lab.settle();
    lab.disconnect("b", "c");
    let (now, saved) = (lab.now, add_on_c(&mut lab, 4));
    lab.engine("b").retire("c", crdt_sync::GoneForGood, now).expect("it is unreachable");
    lab.engine("b").import(now, saved).expect("a small import");
    churn(&mut lab);
    lab.run_for(MINUTE);
    let (now, saved) = (lab.now, add_on_c(&mut lab, 2));
    lab.engine("b").import(now, saved).expect("a small import");
    assert_eq!(hits(&mut lab, "b"), Some(2));
    let blockers = lab.engine("b").status().blockers;
    assert!(matches!(&blockers[..], [blocker] if blocker.to_string().contains("`import`")), "{blockers:?}");
}

/// Runs both nodes for a minute, while `a` gets the flag of imports only if `keeps_flag`. Returns the bytes of the roster frames.
fn run_minute(lab: &mut Lab<Shop>, keeps_flag: bool) -> usize {
    let mut bytes = 0;
    for _ in 0..600 {
        lab.wait(MINUTE / 600);
        for (from, to) in [("a", "b"), ("b", "a")].repeat(4) {
            while lab.enqueue(from, to, 1) == 1 {
                let mut frame = lab.dequeue(from, to);
                if frame.starts_with(&ROSTER_FRAME) {
                    bytes += frame.len();
                    frame[2] &= if keeps_flag { u8::MAX } else { !HAS_IMPORTS };
                }
                lab.inject(from, to, &frame).expect("an honest frame");
            }
        }
    }
    bytes
}

/// A member without the flag would collect the tombstones of the imported writer.
#[test]
fn nothing_is_collected_until_each_member_has_the_flag() {
    let (mut lab, mut phone) = (pair(), Phone::new());
    phone.add(&mut lab, 5);
    churn(&mut lab);
    run_minute(&mut lab, false);
    assert_eq!(lab.engine("a").doc().live_len(), 101);

    run_minute(&mut lab, true);
    assert_eq!(lab.engine("a").doc().live_len(), 1);
    assert_eq!(run_minute(&mut lab, true), 0, "the tombstone that stays starts no further round");
    phone.add(&mut lab, 2);
    assert_eq!(hits(&mut lab, "b"), Some(2));
}
