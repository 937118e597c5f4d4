//! The tests with real clocks, sockets and files.
#![cfg_attr(not(feature = "host"), allow(dead_code, unused_imports, reason = "the tests of hosts use them"))]

mod net;
mod size;
mod store;
