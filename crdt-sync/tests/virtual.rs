//! The tests that need no real clock, socket or disk.
#![cfg_attr(not(feature = "host"), allow(dead_code, unused_imports, reason = "the tests of hosts use them"))]

#[path = "layering.rs"]
mod layering;
mod proto;
mod sim;
mod size;

use size::size;
