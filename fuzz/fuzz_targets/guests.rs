//! Runs faulty and honest client replicas against validating hosts, and checks the guarantees of `SECURITY.md`.
#![no_main]

// The tests of `crdt-web` run the same histories from fixed seeds.
#[path = "../../crdt-web/tests/checked/histories/mod.rs"]
mod histories;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    histories::run(bytes);
});
