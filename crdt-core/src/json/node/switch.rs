//! A switch for tests that compare the small and the full representation of JSON nodes.

use core::cell::Cell;

std::thread_local! {
    static IS_OFF: Cell<bool> = const { Cell::new(false) };
}

/// Runs `test` with the full representation for every map and list that this thread creates.
#[doc(hidden)]
pub fn without_small_forms<R>(test: impl FnOnce() -> R) -> R {
    let before = IS_OFF.replace(true);
    let result = test();
    IS_OFF.set(before);
    result
}

pub(super) fn has_small_forms() -> bool {
    !IS_OFF.get()
}
