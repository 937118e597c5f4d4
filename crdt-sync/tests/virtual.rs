//! The tests that need no real clock, socket or disk.

#[path = "layering.rs"]
mod layering;
mod proto;
mod sim;
mod size;

use size::size;
