//! The tests of this crate, in one program.

mod checked;
mod client;
mod server;
