//! Operations of three replicas against an oracle: see [`crdt_fuzz::operations`].
#![no_main]

// The tests of `crdt-core` run the same histories from fixed seeds.
#[path = "../../crdt-core/tests/copies/histories/mod.rs"]
mod copies;
#[path = "../../crdt-core/tests/types/expiring/histories.rs"]
mod expiring;
mod heap;

use crdt_fuzz::operations::{Program, run};

libfuzzer_sys::fuzz_target!(|program: Program| {
    heap::watch(|| {
        run(&program);
        copies::run(&program.bytes);
        expiring::run(&program.bytes);
    });
});
