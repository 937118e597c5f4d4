//! The system's limit of open files. Each connection needs one, and macOS gives a program only 256 by default.

use crdt_host::http::Limits;

/// File descriptors reserved for the store, the SQLite query copy, the sockets and the runtime.
const RESERVED_FILES: usize = 64;

/// Raises the limit as far as the system allows. If that is too low, lowers the limits of the host, because its store would
/// otherwise compete with connections for files.
pub(super) fn adjust_limits(limits: Limits) -> Limits {
    let Some(files) = raise() else { return limits };
    let connections = files.saturating_sub(RESERVED_FILES).max(2);
    if connections >= limits.connections {
        return limits;
    }
    // Subscribers keep their connections open, so reserve half for other requests.
    let followers = limits.followers.min(connections / 2);
    tracing::warn!(
        files,
        connections,
        followers,
        "too few open files for --max-connections; raise the hard limit"
    );
    Limits { connections, followers, ..limits }
}

/// Returns the new limit, or `None` if the number of files is unlimited.
#[cfg(unix)]
fn raise() -> Option<usize> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

    /// macOS has no hard limit, but can reject a higher soft limit.
    const OPEN_MAX: u64 = 10_240;

    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let set = |current| setrlimit(Resource::Nofile, Rlimit { current, maximum });
    if set(maximum).is_err() && current? < OPEN_MAX {
        // After a failure, the old limit stays.
        let _ = set(Some(OPEN_MAX));
    }
    usize::try_from(getrlimit(Resource::Nofile).current?).ok()
}

#[cfg(not(unix))]
fn raise() -> Option<usize> {
    None
}
