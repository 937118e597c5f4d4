//! The tests that need no real clock, socket or disk.

#[path = "layering.rs"]
mod layering;
mod proto;
mod sim;

/// Returns the full size of a test with the feature `exhaustive`, and the small one without it.
const fn size<T: Copy>(small: T, full: T) -> T {
    if cfg!(feature = "exhaustive") { full } else { small }
}
