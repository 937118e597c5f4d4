//! The cost of many replica ids.

use crdt_benches::restarts::run;
use crdt_sync::proto::Config;

/// The first release refused every peer and its own store on the second day.
#[test]
fn two_days_of_restarts_lead_to_no_refusal_and_an_id_takes_24_bytes() {
    let cost = run(2).expect("no refusal, and no lost write");
    assert!(cost.ids > Config::new("c").max_replicas, "{cost:?}");
    assert!(cost.document <= 24 * cost.ids && cost.stored <= 24 * cost.ids, "{cost:?}");
    assert!(cost.link <= 12_000, "{cost:?}");
}
