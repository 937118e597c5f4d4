//! The unit tests of the programs. They are here so that `cargo test` does not link each program twice.

#![expect(dead_code, reason = "no test calls `main`")]

#[path = "../../src/node/main.rs"]
mod node;
#[path = "shop/simulated.rs"]
mod shop;
