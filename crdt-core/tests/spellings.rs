//! Forms that spell a key in another way. An IPv6 address has several spellings, as a UUID and a time have.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use std::net::Ipv6Addr;

use crdt_core::{Crdt, Doc, List, LwwMap, LwwRegister, MvRegister, OrMap, OrSet, RwSet, SetFrom};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::support::replica;

#[derive(Crdt)]
struct Network {
    by_key: OrMap<Ipv6Addr, Device>,
    rows: List<Device>,
    leases: List<LwwRegister<Lease>>,
}

#[derive(Crdt)]
struct Device {
    id: LwwRegister<Ipv6Addr>,
    gateway: MvRegister<Ipv6Addr>,
    routes: LwwMap<Ipv6Addr, u8>,
    peers: OrSet<Ipv6Addr>,
    allowed: RwSet<Ipv6Addr>,
    credit: LwwRegister<u8>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Lease {
    id: Ipv6Addr,
}

fn assert_unchanged(stored: &Value, form: &Value) {
    let mut me = replica(1);
    let mut doc = Doc::<Network>::new();
    let _ = doc.try_update(&mut me, |network| network.set_from(stored)).unwrap();
    let ((), delta) = doc.try_update(&mut me, |network| network.set_from(form)).unwrap();
    assert!(delta.is_empty(), "{form}");
}

#[test]
fn another_spelling_writes_nothing_and_keeps_the_missing_fields() {
    let devices: [fn(&str) -> Value; 5] = [
        |key| json!({"id": key}),
        |key| json!({"gateway": [key]}),
        |key| json!({"routes": {key: 1}}),
        |key| json!({"peers": [key]}),
        |key| json!({"allowed": [key]}),
    ];
    for device in devices {
        let mut stored = device("::a");
        stored["credit"] = 30.into();
        assert_unchanged(&json!({"by_key": {"::a": stored}}), &json!({"by_key": {"0::A": device("0::A")}}));
        assert_unchanged(&json!({"rows": [stored]}), &json!({"rows": [device("0::A")]}));
    }
}

#[test]
fn the_id_inside_a_whole_value_finds_its_item() {
    assert_unchanged(&json!({"leases": [{"id": "::a"}]}), &json!({"leases": [{"id": "0::A"}]}));
}
