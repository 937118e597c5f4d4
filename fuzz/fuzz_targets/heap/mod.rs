//! Finds leaks and large allocations without a sanitizer, whose stack traces would take longer than the input.
//!
//! The counter replaces the global allocator, so this module is not in the library that all targets share.

use allocation_counter::measure;

const MOST_BYTES: u64 = 256 << 20;

/// Runs an input on this thread, and panics if it leaks or takes too much memory.
pub fn watch(run: impl Fn()) {
    let used = measure(&run);
    assert!(used.bytes_max <= MOST_BYTES, "the input takes {} bytes", used.bytes_max);
    // The first run can initialize a static, so only a second run proves a leak.
    if used.bytes_current > 0 {
        assert_eq!(measure(&run).bytes_current, 0, "the input leaks");
    }
}
