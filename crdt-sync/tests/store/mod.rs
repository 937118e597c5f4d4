//! The store in one file, on disks that fail.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

mod changed;
mod disk;
mod documents;
mod feed;
pub(crate) mod file;
mod full;
mod gather;
mod journal;
mod kill;
#[cfg(unix)]
mod making;
mod memory;
mod restore;
mod rights;
mod stocks;
mod torn;
mod types;

/// Returns the full size of a test with the feature `exhaustive`, and the small one without it.
const fn size<T: Copy>(small: T, full: T) -> T {
    if cfg!(feature = "exhaustive") { full } else { small }
}
