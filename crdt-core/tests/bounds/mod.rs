//! The cost of hostile bytes and large states. A counting allocator measures memory, and the growth of the
//! time is checked.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

mod bytes;
#[cfg(feature = "exhaustive")]
mod crowds;
mod growth;
mod heap;
mod hostile;
mod pages;
mod ranges;
#[cfg(feature = "exhaustive")]
mod replicas;
#[cfg(feature = "exhaustive")]
mod room;
mod run_names;
mod samples;
mod short_lists;
mod starts;
mod text;
mod thinning;

use heap::allocated_bytes;
#[cfg(feature = "exhaustive")]
use heap::retained_bytes;
