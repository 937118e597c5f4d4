//! Wrote the files in this folder, with `serde_json` and `crdt-core` of release 0.2.0 (commit 4c513ebd).
//! Never replace the files with those of a later commit.
//!
//! - `logins.crdt`: an `ExpiringMap` with a plain, an extended, a short-lived and a removed key, and an edit of an absent one
//! - `touches.delta`: the extensions of all four keys by a replica that has not seen the removal
//! - `rivals.crdt`: a `Json` with three concurrent creations, of which the first expires, before any repair
//! - `repaired.crdt`: that document after its repair

use std::error::Error;
use std::fs;
use std::time::Duration;

use crdt_core::clock::Clock;
use crdt_core::json::Value;
use crdt_core::{Crdt, Doc, ExpiringMap, GCounter, Json, LwwRegister, Replica, ReplicaId};

const START_MS: u64 = 1_800_000_000_000;
const HOUR: Duration = Duration::from_secs(3600);

#[derive(Clone, Crdt)]
struct Login {
    user: LwwRegister<String>,
    requests: GCounter,
}

struct FixedClock(u64);

impl Clock for FixedClock {
    fn now_millis(&mut self) -> u64 {
        self.0
    }
}

/// Returns a replica whose clock shows this many seconds after the start. The number is also its id.
fn replica(seconds: u64) -> Replica {
    Replica::with_clock(ReplicaId::from_u128(u128::from(seconds) + 1), FixedClock(START_MS + seconds * 1000))
}

fn logins() -> Result<(), Box<dyn Error>> {
    let mut here = Doc::<ExpiringMap<String, Login>>::new();
    let keys = [("plain", HOUR), ("extended", HOUR), ("short", HOUR / 60), ("removed", HOUR)];
    let _ = here.update(&mut replica(0), |logins| {
        for (key, ttl) in keys {
            let login = logins.insert(key.to_owned(), ttl);
            login.user.set(format!("user of {key}"));
            login.requests.add(1);
        }
    });
    let mut there = here.clone();
    let _ = here.update(&mut replica(10), |logins| {
        logins.touch("extended", 2 * HOUR).expect("a live key").requests.add(2);
        logins.remove("removed");
        logins.edit("absent").requests.add(4);
    });
    let touches = there.update(&mut replica(20), |logins| {
        for (key, _) in keys {
            logins.touch(key, 3 * HOUR).expect("a live key");
        }
    });
    fs::write("logins.crdt", here.encode()?)?;
    Ok(fs::write("touches.delta", touches.encode()?)?)
}

fn creations() -> Result<(), Box<dyn Error>> {
    let kinds = serde_json::from_str(r#"{"/note": "text", "/seats": "stock"}"#)?;
    let values = [
        r#"{"code": 1, "note": "Pending"}"#,
        r#"{"city": "Oslo", "note": "Hi", "seats": 5}"#,
        r#"{"note": "Yo", "phone": 7, "seats": 3}"#,
    ];
    let mut merged = Doc::<Json>::new();
    for (seconds, value) in (0..).zip(values) {
        let value: Value = serde_json::from_str(value)?;
        let mut doc = Doc::<Json>::new();
        let _ = doc.update(&mut replica(seconds), |json| {
            json.use_rules_of_0_1_4();
            if seconds == 0 {
                json.begin_expiring_creation();
            } else {
                json.begin_creation();
            }
            json.with_kinds(&kinds).set(value).expect("a valid value");
            json.end_creation();
        });
        merged.merge_from(&doc);
    }
    fs::write("rivals.crdt", merged.encode()?)?;
    merged.merge(merged.repair_repeats(&Default::default(), 100));
    assert_eq!(merged.to_string(), r#"{"city":"Oslo","note":"Hi","seats":5}"#);
    Ok(fs::write("repaired.crdt", merged.encode()?)?)
}

fn main() -> Result<(), Box<dyn Error>> {
    logins()?;
    creations()
}
