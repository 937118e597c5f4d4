//! A counting allocator.

use std::alloc::System;
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use cap::Cap;

#[global_allocator]
static HEAP: Cap<System> = Cap::new(System, usize::MAX);

static TURN: RwLock<()> = RwLock::new(());

/// Runs a test alone, because all tests share one heap.
pub(crate) fn turn() -> RwLockWriteGuard<'static, ()> {
    TURN.write().unwrap_or_else(PoisonError::into_inner)
}

/// Runs a test that counts no memory beside others of its kind.
pub(crate) fn shared_turn() -> RwLockReadGuard<'static, ()> {
    TURN.read().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the total number of bytes that `make` allocated, and its result.
pub(crate) fn requested<R>(make: impl FnOnce() -> R) -> (usize, R) {
    let before = HEAP.total_allocated();
    let made = make();
    (HEAP.total_allocated() - before, made)
}

/// Returns the number of heap bytes that the result of `make` uses, and the result.
pub(crate) fn held<R>(make: impl FnOnce() -> R) -> (usize, R) {
    let before = HEAP.allocated();
    let made = make();
    (HEAP.allocated() - before, made)
}
