//! The tests with real clocks, sockets and files.

mod net;
mod size;
mod store;
