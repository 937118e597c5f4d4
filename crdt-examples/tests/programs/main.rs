//! All tests of the programs in this package, and of the pages that name them.

mod cli;
mod demo;
mod examples;
mod faults;
mod production_page;
mod released;
#[path = "../../examples/tasks.rs"]
mod tasks;
mod units;
mod web;
