//! Tests for known mistakes: designs that look right but are wrong, and bugs of other libraries.
//!
//! Expected values are written out or come from a small model. If a similar design is wrong, the test runs it
//! too, and fails unless the design produces the wrong result.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

mod anomalies;
mod collection;
mod contexts;
mod counters;
mod deltas;
mod document;
mod edits;
mod ended;
mod mistakes;
mod model;
mod registers;
mod screens;
mod sets;
mod sites;
mod transfer_blocks;
mod transfers;
