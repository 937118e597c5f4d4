//! Operations of three replicas against an oracle: see [`crdt_fuzz::operations`].
//!
//! The same bytes then run as edits of one replica in four copies, for each type and nesting. Finally they run as edits,
//! clock steps and collections of both expiring maps.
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
