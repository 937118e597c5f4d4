//! Tests of the single-file store, including disk faults and crashes.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

mod changed;
mod disk;
mod documents;
mod drills;
#[cfg(feature = "host")]
mod feed;
pub(crate) mod file;
mod full;
mod gather;
#[cfg(feature = "host")]
mod idle;
#[cfg(all(target_os = "linux", target_env = "gnu", target_arch = "x86_64"))]
mod injected;
mod journal;
mod kill;
mod lost;
#[cfg(unix)]
mod making;
mod memory;
#[cfg(all(target_os = "linux", target_env = "gnu", target_arch = "x86_64"))]
mod preload;
#[cfg(unix)]
mod reads;
mod relative;
mod released;
mod removed;
mod restart_log;
mod restore;
mod rights;
#[cfg(feature = "host")]
mod stocks;
#[cfg(all(target_os = "linux", target_env = "gnu", target_arch = "x86_64"))]
mod syncs;
mod torn;
mod types;
#[cfg(unix)]
mod unnamed_journal;

use crate::size::size;
