//! The unit tests of the programs. They are here so that `cargo test` does not link each program twice.

#![expect(dead_code, reason = "no test calls `main`")]

#[path = "../../src/faults/crash/main.rs"]
mod crash;
#[path = "../../src/demo/main.rs"]
mod demo;
#[path = "../../src/faults/network/main.rs"]
mod network;
