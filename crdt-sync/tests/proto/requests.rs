//! JSON requests with a key: members release delivered units, and repair later runs.

use std::time::Duration;

use crdt_core::json::{Error, Kind, Kinds, Request};
use crdt_core::{Json, JsonEditor};
use crdt_sync::proto::Config;

use crate::proto::lab::{Lab, config};

const STEP: Duration = Duration::from_millis(100);

fn named(name: &str) -> Config {
    let mut config = config();
    name.clone_into(&mut config.name);
    config
}

/// Returns three members, of which "c" is cut off.
fn with_one_away() -> Lab<Json> {
    let mut lab = Lab::new(&[], &config());
    ["a", "b", "c"].into_iter().for_each(|name| lab.start(name, &named(name)));
    lab.connect("a", "b");
    heal(&mut lab);
    lab.cut("a", "c");
    lab.cut("b", "c");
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
    at: &str,
    key: &str,
    changes: impl Fn(JsonEditor<'_>) -> Result<(), Error>,
) -> bool {
    let (now, request) = (lab.now, Request::new(key.as_bytes(), &key.into()));
    let kinds = Kinds::default().with("/seats", Kind::Stock).expect("it is a pointer");
    lab.engine(at)
        .try_update(now, |json| json.run_once(&request, || changes(json.with_kinds(&kinds))))
        .is_ok()
}

/// Tries a sale for three seconds, as a host does.
fn sells(lab: &mut Lab<Json>, at: &str, units: i64) -> bool {
    (0..30).any(|_| {
        let is_sold = run(lab, at, &format!("sale of {units}"), |json| json.at("/seats")?.add(-units));
        lab.run_for(STEP);
        is_sold
    })
}

#[test]
fn a_delivery_on_two_members_sells_once_when_all_have_it() {
    let mut lab = with_one_away();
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
fn members_repair_a_later_run_when_they_meet_or_agree() {
    for has_newer_write in [false, true] {
        let mut lab = with_one_away();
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
