//! The number of entries in a counter grows with the overlapping requests, not with the additions.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crdt_core::{Doc, GCounter};
use proptest::collection::vec;
use proptest::prelude::*;

use super::replica;
use crate::size::{EXHAUSTIVE, cases};

const ADDITIONS: usize = if EXHAUSTIVE { 100_000 } else { 4_000 };
const ROWS: usize = ADDITIONS / 100;

#[test]
fn two_overlapping_requests_leave_three_entries_in_each_row() {
    for count in [1, ROWS] {
        let mut me = replica();
        let mut rows = vec![Doc::<GCounter>::new(); count];
        for turn in 0..ADDITIONS / 2 {
            let row = &mut rows[turn % count];
            for mut copy in [row.clone(), row.clone()] {
                row.merge(copy.update(&mut me, |likes| likes.add(1)));
            }
        }
        for row in rows {
            assert_eq!(row.value(), (ADDITIONS / count) as u128);
            assert!(row.live_len() <= 3, "{} entries", row.live_len());
        }
    }
}

#[test]
fn a_cancelled_or_panicking_edit_costs_no_entry() {
    let mut me = replica();
    let _ = Doc::<GCounter>::new().update(&mut me, |likes| likes.add(1));
    let mut row = Doc::<GCounter>::new();
    for _ in 0..3 {
        let _ = row.update(&mut me, |likes| likes.add(1));
        let _ = row.try_update(&mut me, |likes| {
            likes.add(1);
            Err::<(), ()>(())
        });
        let failing = || {
            row.update(&mut me, |likes| {
                likes.add(1);
                assert_eq!(likes.value(), 0);
            })
        };
        assert!(catch_unwind(AssertUnwindSafe(failing)).is_err());
    }
    assert_eq!((row.value(), row.live_len()), (3, 1));
}

proptest! {
    #![proptest_config(cases(16))]

    /// Each of two workers loads, edits and saves in turn, at its own speed.
    #[test]
    fn requests_of_any_length_and_resets_leave_few_entries(turns in vec((0..2usize, 0..10u8), 3_000)) {
        let mut me = replica();
        let _ = Doc::<GCounter>::new().update(&mut me, |likes| likes.add(1));
        let mut row = Doc::<GCounter>::new();
        let mut workers = [(0, row.clone()), (0, row.clone())];
        for (worker, what) in turns {
            let (steps, copy) = &mut workers[worker];
            match *steps % 3 {
                0 => *copy = row.clone(),
                1 if what == 0 => _ = copy.update(&mut me, |likes| likes.reset()),
                1 => _ = copy.update(&mut me, |likes| likes.add(1)),
                _ => _ = row.merge_from(copy),
            }
            *steps += 1;
            prop_assert!(row.live_len() <= 16, "{} entries", row.live_len());
        }
    }
}
