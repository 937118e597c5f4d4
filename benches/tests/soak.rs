//! A short soak: 20 daily deployments of four pods, with two crashes and a burst.

use crdt_benches::soak::{Day, Plan, PodNames, Soak};

const PODS: usize = 4;
const DAYS: usize = 20;
const CRASHES: usize = 2;

fn run(names: PodNames, reuse_replica_ids: bool, seed: u64) -> Vec<Day> {
    let plan = Plan { pods: PODS, names, crash_every: 7, burst_day: 10, reuse_replica_ids, seed };
    let mut soak = Soak::new(plan).expect("the pods start");
    (0..DAYS).map(|_| soak.next_day().expect("each pod shows the values of the model")).collect()
}

#[test]
fn with_reuse_only_crashes_enlarge_a_counter_and_a_burst_leaves_no_entries() {
    for seed in 0..3 {
        let days = run(PodNames::New, true, seed);
        let last = &days[DAYS - 1];
        // A deployment runs one additional pod. Its id is spare afterwards, so a crash can end two ids.
        assert!(last.counter_entries <= PODS + 1 + 2 * CRASHES, "seed {seed}: {days:?}");
        assert!(days[9].peak_entries > 3 * last.entries && last.entries < 80, "seed {seed}: {days:?}");
    }
}

#[test]
fn without_reuse_the_values_are_right_and_each_start_enlarges_a_counter() {
    assert_eq!(run(PodNames::New, false, 0)[DAYS - 1].counter_entries, PODS * (1 + DAYS) + CRASHES);
}

#[test]
fn pods_that_keep_their_names_leave_no_dead_route() {
    let days = run(PodNames::Stable, true, 0);
    let last = &days[DAYS - 1];
    assert!(last.counter_entries <= PODS + CRASHES && last.entries < 80, "{days:?}");
}
