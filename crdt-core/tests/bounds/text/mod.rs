//! The cost of hostile bytes and large states for texts and lists. A counting allocator measures the memory.
//! Timings at several sizes check the time complexity.

mod paths;
pub(crate) mod samples;

use super::heap::{allocated_bytes, retained_bytes};
