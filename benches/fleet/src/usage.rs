//! The memory and processor time of this process.

use std::alloc::System;

use cap::Cap;
use rustix::time::{ClockId, clock_gettime};

#[global_allocator]
static HEAP: Cap<System> = Cap::new(System, usize::MAX);

/// Returns the allocated bytes. The resident size would include the free pages of replaced nodes.
pub(crate) fn heap_bytes() -> usize {
    HEAP.allocated()
}

pub(crate) fn processor_seconds() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}
