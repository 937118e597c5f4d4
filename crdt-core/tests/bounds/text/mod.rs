//! The cost of hostile bytes and large states for texts and lists. A counting allocator measures the memory.
//! The growth of the time shows its order.

mod paths;
pub(crate) mod samples;

use super::heap::{held, requested};
