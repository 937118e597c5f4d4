//! The memory and CPU time of this process, and a temporary directory for its files.

use std::path::{Path, PathBuf};

use crdt_benches::Failure;

/// Resident memory of this process in bytes.
pub(crate) fn resident_bytes() -> Result<u64, Failure> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).ok_or("no VmRSS")?;
    Ok(line.trim().trim_end_matches(" kB").parse::<u64>()? * 1024)
}

/// Returns the user and system CPU time of this process, to a hundredth of a second.
pub(crate) fn cpu_seconds() -> Result<f64, Failure> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    // The program name may contain any character, so the fields are read after the last parenthesis.
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks =
        |field: usize| fields.get(field).ok_or("too few fields")?.parse::<u64>().map_err(Failure::from);
    Ok((ticks(11)? + ticks(12)?) as f64 / 100.0)
}

/// A directory that exists for one run.
pub(crate) struct Scratch(PathBuf);

impl Scratch {
    pub(crate) fn new() -> Result<Self, Failure> {
        let path = std::env::temp_dir().join(format!("crdt-documents-{}", std::process::id()));
        std::fs::create_dir_all(&path)?;
        Ok(Self(path))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // If this fails, the remaining files stay in the system's temporary directory.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
