//! The cost of hostile bytes and large states. A counting allocator measures memory, and the growth of the
//! time is checked.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

mod crowds;
mod heap;
mod hostile;
mod ranges;
mod replicas;
mod room;
mod samples;
mod text;

use heap::{held, requested};
