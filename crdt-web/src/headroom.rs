//! Grows the WebAssembly memory in large steps.
//!
//! The allocator requests 64 KiB at a time, and each request can trigger a full JavaScript garbage collection.

use std::arch::wasm32::memory_size;
use std::hint::black_box;
use std::sync::atomic::{AtomicUsize, Ordering};

const PAGE_BYTES: usize = 64 << 10;

/// The size of the memory after the last call, in WebAssembly pages.
static PAGES: AtomicUsize = AtomicUsize::new(0);

/// Grows the memory by a sixteenth if it has grown since the last call. Call this often while data arrives.
pub fn keep_headroom() {
    if memory_size::<0>() > PAGES.load(Ordering::Relaxed) {
        // Allocate and free one block, which the allocator then keeps. If that fails, the memory just grows in small
        // steps.
        let mut block = Vec::<u8>::new();
        let _ = block.try_reserve_exact(memory_size::<0>() / 16 * PAGE_BYTES);
        drop(black_box(block));
        PAGES.store(memory_size::<0>(), Ordering::Relaxed);
    }
}
