//! JSON requests with an idempotency key: members release added escrow rights, and repair duplicate executions.

use std::time::Duration;

use crdt_core::Json;
use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, Kind, Kinds, Request};
use crdt_sync::sim::{Cluster, SimConfig};
use crdt_sync::store::DiskFault;

use crate::proto::lab::{Lab, config, named};

const STEP: Duration = Duration::from_millis(100);

/// Returns three members, of which "c" is partitioned from the others.
fn with_partition() -> Lab<Json> {
    let mut lab = Lab::new(&[], &config());
    ["a", "b", "c"].into_iter().for_each(|name| lab.start(name, &named(name)));
    lab.connect("a", "b");
    heal(&mut lab);
    lab.disconnect("a", "c");
    lab.disconnect("b", "c");
    lab
}

fn heal(lab: &mut Lab<Json>) {
    lab.connect("a", "c");
    lab.connect("b", "c");
    lab.settle();
}

/// Runs a request, and returns whether the document accepts it.
fn run(
    lab: &mut Lab<Json>,
    node: &str,
    key: &str,
    changes: impl Fn(JsonEditor<'_>) -> Result<(), Error>,
) -> bool {
    let (now, request) = (lab.now, Request::new(key.as_bytes(), &key.into()));
    let kinds = Kinds::default().with("/seats", Kind::Stock).expect("it is a pointer");
    lab.engine(node)
        .try_update(now, |json| json.run_once(&request, || changes(json.with_kinds(&kinds))))
        .is_ok()
}

/// Tries a sale for three seconds, as a host does.
fn sells(lab: &mut Lab<Json>, node: &str, units: i64) -> bool {
    (0..30).any(|_| {
        let is_sold = run(lab, node, &format!("sale of {units}"), |json| json.at("/seats")?.add(-units));
        lab.run_for(STEP);
        is_sold
    })
}

#[test]
fn a_delivery_on_two_members_sells_once_when_all_have_it() {
    let mut lab = with_partition();
    for at in ["b", "c"] {
        assert!(run(&mut lab, at, "delivery", |json| json.at("/seats")?.add(100)));
        assert!(!sells(&mut lab, at, 1));
    }
    heal(&mut lab);
    assert_eq!(lab.engine("a").doc().to_string(), r#"{"seats":100}"#);
    assert!(sells(&mut lab, "c", 100));
    assert!(!sells(&mut lab, "b", 1));
}

#[test]
fn a_duplicate_execution_is_repaired_on_reconnect_or_at_causal_stability() {
    for has_newer_write in [false, true] {
        let mut lab = with_partition();
        assert!(run(&mut lab, "a", "notice", |json| json.set_at("/status", "paid")));
        assert!(run(&mut lab, "a", "parcel", |json| json.set_at("/status", "shipped")));
        lab.run_for(STEP);
        assert!(!has_newer_write || run(&mut lab, "c", "check", |json| json.set_at("/status", "open")));
        assert!(run(&mut lab, "c", "notice", |json| json.set_at("/status", "paid")));
        heal(&mut lab);
        lab.run_for(Duration::from_secs(if has_newer_write { 15 } else { 0 }));
        for name in ["a", "b", "c"] {
            assert_eq!(lab.engine(name).doc().to_string(), r#"{"status":"shipped"}"#);
        }
    }
}

#[test]
fn rights_unreleased_at_a_crash_reach_other_members_after_the_restart() {
    let mut config = SimConfig::quic(3);
    (config.names, config.disk) = (true, Some((STEP / 10, STEP / 5)));
    let mut cluster = Cluster::<Json>::new(config, 1).expect("a configuration that works");
    let kinds = Kinds::default().with("/seats", Kind::Stock).expect("it is a pointer");
    let change = |cluster: &mut Cluster<Json>, node, units: i64| {
        let request = Request::new(&units.to_le_bytes(), &units.into());
        let add = |json: JsonEditor<'_>| json.with_kinds(&kinds).at("/seats")?.add(units);
        let written = cluster.write(node, |json| {
            if units > 1 { json.run_once(&request, || add(json)).map(drop) } else { add(json) }
        });
        cluster.run_for(10 * STEP);
        written.expect("the node runs").value.is_ok()
    };
    cluster.run_for(20 * STEP);
    // This simulation lists the ids of an incarnation only if the document already has a bounded counter.
    assert!(change(&mut cluster, 1, 1));
    for node in 0..3 {
        cluster.crash(node);
        cluster.restart(node).expect("a good disk");
    }
    cluster.fail_disk(0, Some(DiskFault::Full));
    assert!(change(&mut cluster, 1, 100));
    cluster.crash(1);
    cluster.restart(1).expect("a good disk");
    // The new incarnation has long been linked to all members when the stability round can complete.
    cluster.run_for(600 * STEP);
    assert!(!change(&mut cluster, 2, -100));
    cluster.fail_disk(0, None);
    cluster.run_for(300 * STEP);
    assert!((0..5).any(|_| change(&mut cluster, 2, -100)));
}
