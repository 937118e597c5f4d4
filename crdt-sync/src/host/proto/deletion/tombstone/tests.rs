use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::*;

fn copy(writers: impl IntoIterator<Item = u64>) -> Lineage {
    Lineage { writers: writers.into_iter().collect(), is_partial: false }
}

fn deleted(writers: impl IntoIterator<Item = u64>, now_ms: u64) -> Tombstone {
    let mut record = Tombstone::default();
    record.delete(&copy(writers), now_ms);
    record
}

fn merged(one: &Tombstone, other: &Tombstone) -> Tombstone {
    let mut both = one.clone();
    both.merge(other);
    both
}

#[test]
fn a_deletion_buries_copies_with_one_of_its_writers_and_no_independent_ones() {
    let record = deleted([1, 2], 10);
    assert!(record.buries(&copy([2, 3]), 0));
    assert!(!record.buries(&copy([3]), 0));
    assert!(!record.buries(&copy([]), 0));
}

#[test]
fn a_half_transferred_copy_is_buried_without_a_listed_writer() {
    let half = Lineage { is_partial: true, ..copy([3]) };
    assert!(deleted([1], 10).buries(&half, 0));
    let twice = merged(&deleted([1], 10), &deleted([1], 11));
    assert!(!twice.buries(&half, 10), "it is a part of the successor");

    let mut of_a_half = Tombstone::default();
    of_a_half.delete(&half, 10);
    assert!(of_a_half.buries(&copy([1]), 0));
}

#[test]
fn a_full_record_still_buries_each_deleted_copy() {
    let mut record = Tombstone::default();
    for round in 1..=100 {
        record.delete(&copy([round]), round * 10);
    }
    assert!((1..=100).all(|round| record.buries(&copy([round]), (round - 1) * 10)));
    assert!(!record.buries(&copy([101]), 1_000));
    assert!(record.encode().len() < 300);

    let crowd = deleted(0..1_000, 10);
    assert!((0..1_000).all(|writer| crowd.buries(&copy([writer]), 0)));
    assert!(!crowd.buries(&copy([1_000]), 9), "it follows a concurrent deletion");
}

#[test]
fn a_concurrent_deletion_is_not_a_later_one() {
    let (first, second) = (deleted([1], 10), deleted([1], 11));
    assert_eq!([0, 10, 11].map(|known| second.compare(known) as i8), [1, -1, 0]);
    let mut both = merged(&first, &second);
    assert_eq!([0, 10, 11].map(|known| both.compare(known) as i8), [1, 0, 0]);
    both.delete(&copy([2]), 5);
    assert_eq!([10, 11, 12].map(|known| both.compare(known) as i8), [1, 1, 0]);
}

#[test]
fn the_latest_of_concurrent_deadlines_counts_and_a_later_write_replaces_it() {
    let (mut long, mut short) = (Tombstone::default(), Tombstone::default());
    long.expire(900, 1);
    short.expire(100, 2);
    let mut both = merged(&long, &short);
    assert_eq!(both.deadline(), Some(900));
    both.expire(50, 1);
    assert_eq!(merged(&both, &long).deadline(), Some(50));
    long.expire(NEVER, 3);
    assert_eq!(merged(&both, &long).deadline(), None);
}

#[test]
fn a_deadline_ends_with_its_document() {
    let mut old = Tombstone::default();
    old.expire(900, 20);
    let mut successor = deleted([1], 10);
    assert_eq!(merged(&successor, &old).deadline(), None);
    successor.expire(70, 12);
    assert_eq!(merged(&merged(&successor, &old), &deleted([1], 30)).deadline(), Some(70));
}

#[test]
fn random_records_merge_in_any_order_and_round_trip() {
    for seed in 0..100 {
        let mut rng = ChaCha12Rng::seed_from_u64(seed);
        let mut hosts = <[Tombstone; 3]>::default();
        for now_ms in 100..200 {
            let (here, there) = (rng.random_range(0..3), rng.random_range(0..3));
            let now_ms = now_ms + rng.random_range(0..20);
            match rng.random_range(0..4) {
                0 => hosts[here].delete(&copy([rng.random()]), now_ms),
                1 => hosts[here].expire(rng.random_range(0..1_000), now_ms),
                _ => hosts[here] = merged(&hosts[here], &hosts[there]),
            }
            let [a, b, c] = &hosts;
            assert_eq!(merged(a, b), merged(b, a), "seed {seed}");
            let all = merged(&merged(a, b), c);
            assert!(hosts.iter().all(|host| merged(&all, host) == all), "seed {seed}");
            assert_eq!(Tombstone::decode(&all.encode()), Ok(all), "seed {seed}");
        }
    }
}

#[test]
fn an_oversized_record_is_rejected() {
    assert_eq!(Tombstone::decode(&[0, 17]), Err(FrameError::Value));
    assert_eq!(Tombstone::decode(&[0, 1, 5, 0, 0x81, 0x02]), Err(FrameError::Value));
}

#[test]
fn changes_after_a_purge_follow_the_purged_deletion_in_both_directions() {
    let absorbed = |ours: &Tombstone, theirs: &Tombstone| {
        let (mut here, mut there) = (ours.clone(), theirs.clone());
        here.merge_remote(theirs, 10);
        there.merge_remote(ours, 10);
        assert_eq!(here, there);
        here
    };
    let (mut kept, mut purged) = (deleted([1], 10), Tombstone::default());
    purged.expire(900, 50);
    assert_eq!(absorbed(&kept, &purged).deadline(), Some(900));

    kept.expire(900, 50);
    let both = absorbed(&kept, &deleted([2], 60));
    assert_eq!(both.deadline(), None, "the deadline belongs to the deleted document");
    assert!(both.compare(10).is_gt());
}
