//! The expiring keys and the concurrent creations that release 0.2.0 wrote. `0.2.0/make.rs` describes the files.

use crdt_core::clock::Stamp;
use crdt_core::codec::Limits;
use crdt_core::{Crdt, Delta, Doc, ExpiringMap, GCounter, Json, LwwRegister};
use serde_json::{Value, json};

const START_MS: u64 = 1_800_000_000_000;
const HOUR: u64 = 3600;
const RIVALS: &[u8] = include_bytes!("0.2.0/rivals.crdt");
const REPAIRED: &[u8] = include_bytes!("0.2.0/repaired.crdt");

#[derive(Crdt)]
struct Login {
    user: LwwRegister<String>,
    requests: GCounter,
}

type Logins = Doc<ExpiringMap<String, Login>>;

fn logins() -> Logins {
    Doc::decode(include_bytes!("0.2.0/logins.crdt"), &Limits::default()).unwrap()
}

fn after(seconds: u64) -> Stamp {
    Stamp::from_millis(START_MS + seconds * 1000)
}

/// Returns each live key with its requests and its deadline. All times are seconds after the start.
fn live_at(logins: &Logins, seconds: u64) -> Vec<(&str, u128, u64)> {
    let live = logins.at(after(seconds));
    let mut rows = Vec::new();
    for (key, login) in live.sorted() {
        assert_eq!(login.user.get(), Some(&format!("user of {key}")));
        let deadline_ms = live.expires_at(key).unwrap().millis();
        rows.push((key.as_str(), login.requests.value(), (deadline_ms - START_MS) / 1000));
    }
    rows
}

#[test]
fn expiring_keys_keep_their_values_and_deadlines() {
    let logins = logins();
    let all = [("extended", 3, 2 * HOUR + 10), ("plain", 1, HOUR), ("short", 1, 60)];
    assert_eq!(live_at(&logins, 30), all);
    assert_eq!(live_at(&logins, 61), all[..2]);
    assert_eq!(live_at(&logins, HOUR + 1), all[..1]);
    assert_eq!(live_at(&logins, 2 * HOUR + 11), []);
}

#[test]
fn a_stored_removal_wins_against_a_concurrent_extension() {
    let mut logins = logins();
    logins.merge(Delta::decode(include_bytes!("0.2.0/touches.delta"), &Limits::default()).unwrap());
    let end = 3 * HOUR + 20;
    assert_eq!(live_at(&logins, 30), [("extended", 3, end), ("plain", 1, end), ("short", 1, end)]);
}

#[test]
fn stored_keys_are_freed_after_their_deadlines() {
    let mut logins = logins();
    logins.merge(logins.collect_expired(&logins.context(), after(HOUR + 1)));
    assert_eq!(live_at(&logins, 30), [("extended", 3, 2 * HOUR + 10)]);
    logins.merge(logins.collect_expired(&logins.context(), after(3 * HOUR)));
    assert_eq!(logins.live_len(), 0);
}

fn load(file: &[u8]) -> Doc<Json> {
    Doc::decode(file, &Limits::default()).unwrap()
}

/// The earliest permanent creation is the value, and the two others are conflicts.
fn assert_is_repaired(doc: &Doc<Json>) {
    assert_eq!(doc.to_string(), r#"{"city":"Oslo","note":"Hi","seats":5}"#);
    let mut conflicts: Vec<Value> = serde_json::from_value(json!(doc.conflicts())).unwrap();
    conflicts.sort_by_key(|conflict| conflict["value"]["note"].to_string());
    let losers = [json!({"code": 1, "note": "Pending"}), json!({"note": "Yo", "phone": 7, "seats": 3})];
    assert_eq!(conflicts, losers.map(|value| json!({"at": "", "value": value, "reason": "overwritten"})));
    assert!(doc.repair_repeats(&Default::default(), 100).is_empty());
}

#[test]
fn repaired_creations_need_no_further_repair() {
    assert_is_repaired(&load(REPAIRED));
}

#[test]
fn a_new_repair_of_stored_creations_equals_the_stored_one() {
    let mut doc = load(RIVALS);
    assert!(doc.get("phone").is_some(), "the file has a field of a loser");
    doc.merge(doc.repair_repeats(&Default::default(), 100));
    assert_is_repaired(&doc);
    // Repairs that differ would list each loser twice.
    doc.merge_from(&load(REPAIRED));
    assert_is_repaired(&doc);
}
