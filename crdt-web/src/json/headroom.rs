//! Grows the memory of the module in large steps.
//!
//! The allocator asks for 64 KiB at a time, and each request can start a garbage collection of the whole page.

use std::arch::wasm32::memory_size;
use std::hint::black_box;

const PAGE_BYTES: usize = 64 << 10;

/// Returns a function for a long operation to call often. If the memory has grown since, it adds a sixteenth.
pub(super) fn keeper() -> impl FnMut() {
    let mut pages = memory_size::<0>();
    move || {
        if memory_size::<0>() > pages {
            // The allocator keeps the freed block. Without room for it, the memory grows in small steps.
            let mut block = Vec::<u8>::new();
            let _ = block.try_reserve_exact(memory_size::<0>() / 16 * PAGE_BYTES);
            drop(black_box(block));
            pages = memory_size::<0>();
        }
    }
}
