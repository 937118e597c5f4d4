//! Wrote `creations.jsonl`, with `serde_json` and `crdt-core` of release 0.2.0 (commit 4c513ebd).
//! Never replace that file with the output of a later commit.
//!
//! It reads one request per line, and prints it in a pair with the bytes of its delta.

use std::error::Error;

use crdt_core::clock::Clock;
use crdt_core::json::{Request, Value};
use crdt_core::{Doc, Json, Replica, ReplicaId};
use serde_json::{from_value, json};

const START_MS: u64 = 1_800_000_000_000;

struct FixedClock(u64);

impl Clock for FixedClock {
    fn now_millis(&mut self) -> u64 {
        self.0
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let kinds = from_value(json!({"/seats": "stock", "/note": "text", "/likes": "counter"}))?;
    for line in std::io::stdin().lines() {
        let request: serde_json::Value = serde_json::from_str(&line?)?;
        let (writer, millis, value): (u64, u64, Value) =
            from_value(json!([request["writer"], request["millis"], request["value"]]))?;
        let mut me = Replica::with_clock(ReplicaId::from_u128(writer.into()), FixedClock(START_MS + millis));
        let delta = Doc::<Json>::new().update(&mut me, |json| {
            json.use_rules_of_0_1_4();
            if request["expires"] == true {
                json.begin_expiring_creation();
            } else {
                json.begin_creation();
            }
            let set = || json.with_kinds(&kinds).set(value.clone());
            let key = request["key"].as_str().map(|key| Request::new(key.as_bytes(), &value));
            key.map_or_else(set, |key| json.run_once(&key, set).map(drop)).expect("a valid value");
            json.end_creation();
        });
        println!("{}", json!([request, delta.encode()?]));
    }
    Ok(())
}
