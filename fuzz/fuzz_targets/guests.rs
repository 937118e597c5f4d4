//! Runs faulty and honest client replicas against validating hosts, and checks the guarantees of `SECURITY.md`.
//!
//! Two or three hosts receive honest edits, and forged, damaged and raw changes and frames. Invalid responses and a
//! damaged outbox must cause no panic. In the end, hosts, clients, their stores and a new member must have the same
//! entries. A failure prints the steps. `cargo test -p crdt-web random` runs such histories from fixed seeds.
#![no_main]

// The tests of `crdt-web` run the same histories from fixed seeds.
#[path = "../../crdt-web/tests/checked/histories/mod.rs"]
mod histories;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    histories::run(bytes);
});
