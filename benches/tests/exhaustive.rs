//! The small cases of the exhaustive check.
#![expect(clippy::panic, reason = "helpers of tests fail their test")]

use crdt_models::{CASES, Explored};

fn explore(name: &str) -> Explored {
    let case = CASES.iter().find(|case| case.name == name).expect("the case exists");
    case.check().unwrap_or_else(|counterexample| panic!("{case}\n{counterexample}"))
}

#[test]
fn every_order_of_two_writes_merges_to_the_value_of_the_oracle() {
    assert!(explore("small-merge").states > 10_000);
}

#[test]
fn engines_converge_in_every_order_with_a_loss_or_a_duplicate_and_a_restart() {
    assert!(explore("small-network").frames.contains(&"updates"));
}

#[test]
fn no_order_with_a_failed_batch_and_a_restart_loses_an_acknowledged_write() {
    assert!(explore("small-store").frames.contains(&"durable"));
}

#[test]
fn a_state_transfer_converges_in_every_order_with_a_restart() {
    assert!(explore("small-transfer").frames.contains(&"chunk"));
}

#[test]
fn no_order_with_a_cut_or_a_restart_shows_a_write_before_its_past() {
    assert!(explore("small-order").frames.contains(&"after"));
}

#[test]
fn no_order_of_a_handoff_gives_one_replica_id_to_two_nodes() {
    assert!(explore("small-handoff").frames.contains(&"handoff"));
}
