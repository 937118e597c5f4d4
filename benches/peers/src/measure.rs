//! Processor time, requested bytes, and medians.

use std::alloc::System;
use std::hint::black_box;

use cap::Cap;
use rustix::time::{ClockId, clock_gettime};

/// Counts the requested bytes, which do not depend on the allocator's size classes. Every contender pays one
/// uncontended atomic addition for each allocation and each release.
#[global_allocator]
static HEAP: Cap<System> = Cap::new(System, usize::MAX);

/// Returns the nanoseconds of processor time that `work` takes on this thread, and its result.
///
/// The caller drops the result, which is not part of the time.
pub fn nanos<R>(work: impl FnOnce() -> R) -> (f64, R) {
    timed(ClockId::ThreadCPUTime, work)
}

/// Like [`nanos`], for all threads of the process.
pub fn process_nanos<R>(work: impl FnOnce() -> R) -> (f64, R) {
    timed(ClockId::ProcessCPUTime, work)
}

fn timed<R>(clock: ClockId, work: impl FnOnce() -> R) -> (f64, R) {
    let start = time(clock);
    let result = black_box(work());
    (time(clock) - start, result)
}

/// Returns the bytes on the heap of the result of `make`, and the result.
pub fn heap<R>(make: impl FnOnce() -> R) -> (f64, R) {
    let before = HEAP.allocated();
    let made = make();
    (HEAP.allocated() as f64 - before as f64, made)
}

fn time(clock: ClockId) -> f64 {
    let now = clock_gettime(clock);
    now.tv_sec as f64 * 1e9 + now.tv_nsec as f64
}

/// Returns the middle value, or the mean of the middle two.
pub fn median(mut samples: Vec<f64>) -> f64 {
    samples.sort_unstable_by(f64::total_cmp);
    let middle = samples.len() / 2;
    match samples.len() {
        0 => f64::NAN,
        odd if odd % 2 == 1 => samples[middle],
        _ => f64::midpoint(samples[middle - 1], samples[middle]),
    }
}
