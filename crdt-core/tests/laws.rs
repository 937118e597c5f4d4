//! The merge laws. They are a program of their own, because the README runs them, and `api` compiles for minutes.

mod kit;
#[expect(dead_code, reason = "the program `api` uses all of it")]
mod size;
