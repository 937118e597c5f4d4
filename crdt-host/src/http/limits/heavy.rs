//! Estimates the cost of large requests, and keeps them from blocking the async runtime.

use tokio::runtime::{Handle, RuntimeFlavor};

/// The size at which processing a body or a document takes about a millisecond.
pub(crate) const BYTES: usize = 16 << 10;
pub(crate) const ENTRIES: usize = 16 << 10;

/// Runs `work`. If it is heavy, another thread takes over the tasks of this one first.
pub(crate) fn run<R>(is_heavy: bool, work: impl FnOnce() -> R) -> R {
    if is_heavy && Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}

/// The memory amplification limit: a change may copy this multiple of the request size limit.
pub(crate) const MAX_COPY_FACTOR: usize = 1 << 10;

/// The cost of the arrays and objects in a JSON text.
pub(crate) struct Nesting {
    /// The approximate memory needed to apply the change. Each value gets a copy of its path.
    pub(crate) copied_bytes: usize,
    pub(crate) depth: usize,
    /// About the number of values inside arrays and objects.
    pub(crate) values: usize,
    pub(crate) containers: usize,
}

/// A possibly invalid JSON text, with its estimated cost.
pub(crate) struct MeasuredJson<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) nesting: Nesting,
}

impl<'a> MeasuredJson<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, nesting: nesting(bytes) }
    }
}

/// Measures a text, which need not be valid.
pub(crate) fn nesting(json: &[u8]) -> Nesting {
    const BYTES_PER_LEVEL: usize = 128;
    let mut levels = Vec::new();
    let mut path_bytes = 0;
    let mut sum = 0usize;
    let mut depth = 0;
    let mut string_len = 0;
    let mut in_string = false;
    let mut is_escaped = false;
    let mut values = 0;
    let mut containers = 0;
    for byte in json {
        if in_string {
            string_len += 1;
            in_string = is_escaped || *byte != b'"';
            is_escaped = !is_escaped && *byte == b'\\';
            continue;
        }
        values += usize::from(matches!(byte, b',' | b']' | b'}'));
        match byte {
            b'"' => {
                in_string = true;
                string_len = 0;
            }
            b':' => path_bytes = levels.last().map_or(0, |outer| outer + BYTES_PER_LEVEL + string_len),
            b'[' | b'{' => {
                containers += 1;
                levels.push(path_bytes);
                path_bytes += BYTES_PER_LEVEL;
                depth = levels.len().max(depth);
            }
            b',' => sum = sum.saturating_add(path_bytes),
            b']' | b'}' => {
                sum = sum.saturating_add(std::mem::replace(&mut path_bytes, levels.pop().unwrap_or(0)))
            }
            _ => {}
        }
    }
    Nesting { copied_bytes: sum, depth, values, containers }
}
