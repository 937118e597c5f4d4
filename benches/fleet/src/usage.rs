//! The memory and processor time of this process.

use std::alloc::System;
use std::fs;

use cap::Cap;
use rustix::time::{ClockId, clock_gettime};

#[global_allocator]
static HEAP: Cap<System> = Cap::new(System, usize::MAX);

/// Returns the allocated bytes, with those of untouched buffers.
pub(crate) fn heap_bytes() -> usize {
    HEAP.allocated()
}

/// Returns the resident memory without the program's code. It includes the free pages that the allocator keeps.
pub(crate) fn resident_bytes() -> usize {
    let status = fs::read_to_string("/proc/self/status").expect("the benchmark runs on Linux");
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.strip_suffix("kB"));
    line.and_then(|kib| kib.trim().parse::<usize>().ok()).expect("Linux reports the resident memory") * 1024
}

pub(crate) fn processor_seconds() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}
