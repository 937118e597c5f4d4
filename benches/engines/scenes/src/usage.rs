//! The resources that this process has used since its start, on Linux.
//!
//! Linux has no counter of a process's fsyncs. This file therefore defines `fsync` and `fdatasync`, which the linker
//! prefers to those of the C library.
#![expect(unsafe_code, reason = "the standard library reports neither fsyncs nor CPU time")]

use std::ffi::{c_int, c_long};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

static FSYNCS: AtomicU64 = AtomicU64::new(0);

#[unsafe(no_mangle)]
extern "C" fn fsync(file: c_int) -> c_int {
    counted_sync(libc::SYS_fsync, file)
}

#[unsafe(no_mangle)]
extern "C" fn fdatasync(file: c_int) -> c_int {
    counted_sync(libc::SYS_fdatasync, file)
}

fn counted_sync(call: c_long, file: c_int) -> c_int {
    FSYNCS.fetch_add(1, Relaxed);
    // SAFETY: Both system calls take only a file descriptor, and access no memory of the process.
    unsafe { libc::syscall(call, c_long::from(file)) as c_int }
}

/// Returns the number of calls of `fsync` and `fdatasync`.
pub(crate) fn fsyncs() -> u64 {
    FSYNCS.load(Relaxed)
}

/// Returns the user and system time of all threads. `/proc` has it only in steps of 10 ms.
pub(crate) fn cpu_time() -> Result<Duration> {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: The pointer is valid for the one `timespec` that the call writes.
    let status = unsafe { libc::clock_gettime(libc::CLOCK_PROCESS_CPUTIME_ID, &raw mut time) };
    ensure!(status == 0, "cannot read the CPU time");
    Ok(Duration::new(time.tv_sec.try_into()?, time.tv_nsec.try_into()?))
}

/// Returns the bytes that were passed to `write` and similar system calls.
pub(crate) fn bytes_written() -> Result<f64> {
    field("/proc/self/io", "wchar:")
}

/// Returns a field of the memory of this process, in bytes.
pub(crate) fn memory(name: &str) -> Result<f64> {
    Ok(field("/proc/self/status", name)? * 1024.0)
}

fn field(path: &str, name: &str) -> Result<f64> {
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {path}"))?;
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    Ok(line.with_context(|| format!("{path} lacks {name}"))?.trim_end_matches("kB").trim().parse()?)
}
