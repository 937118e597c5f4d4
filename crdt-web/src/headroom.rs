//! Grows the memory of the module in large steps.
//!
//! The allocator asks for 64 KiB at a time, and each request can start a garbage collection of the whole page.

use std::arch::wasm32::memory_size;
use std::hint::black_box;
use std::sync::atomic::{AtomicUsize, Ordering};

const PAGE_BYTES: usize = 64 << 10;

/// The size of the memory after the last call, in pages.
static PAGES: AtomicUsize = AtomicUsize::new(0);

/// Adds a sixteenth to the memory if it has grown since the last call. Call it often while data arrives.
pub fn keep_headroom() {
    if memory_size::<0>() > PAGES.load(Ordering::Relaxed) {
        // The allocator keeps the freed block. Without room for it, the memory grows in small steps.
        let mut block = Vec::<u8>::new();
        let _ = block.try_reserve_exact(memory_size::<0>() / 16 * PAGE_BYTES);
        drop(black_box(block));
        PAGES.store(memory_size::<0>(), Ordering::Relaxed);
    }
}
