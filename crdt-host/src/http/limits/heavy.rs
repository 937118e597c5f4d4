//! Large requests: they must not stall others, nor take all memory.

use tokio::runtime::{Handle, RuntimeFlavor};

/// From this size on, a body or a document takes about a millisecond.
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

/// A change may copy this many bytes for each byte of the limit of a request.
pub(crate) const COPIES: usize = 1 << 10;

/// The cost of the arrays and objects in a JSON text.
pub(crate) struct Nesting {
    /// About how many bytes a change takes while it is made. Each value gets a copy of the keys and levels above it.
    pub(crate) copied_bytes: usize,
    pub(crate) depth: usize,
    /// About the number of values inside arrays and objects.
    pub(crate) values: usize,
    pub(crate) containers: usize,
}

/// A JSON text with its cost. It need not be valid.
pub(crate) struct Measured<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) nesting: Nesting,
}

impl<'a> Measured<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, nesting: nesting(bytes) }
    }
}

/// Measures a text, which need not be valid.
pub(crate) fn nesting(json: &[u8]) -> Nesting {
    const LEVEL: usize = 128;
    let mut levels = Vec::new();
    let mut route = 0;
    let mut sum = 0usize;
    let mut depth = 0;
    let mut string = 0;
    let mut in_string = false;
    let mut is_escaped = false;
    let mut values = 0;
    let mut containers = 0;
    for byte in json {
        if in_string {
            string += 1;
            in_string = is_escaped || *byte != b'"';
            is_escaped = !is_escaped && *byte == b'\\';
            continue;
        }
        values += usize::from(matches!(byte, b',' | b']' | b'}'));
        match byte {
            b'"' => {
                in_string = true;
                string = 0;
            }
            b':' => route = levels.last().map_or(0, |outer| outer + LEVEL + string),
            b'[' | b'{' => {
                containers += 1;
                levels.push(route);
                route += LEVEL;
                depth = levels.len().max(depth);
            }
            b',' => sum = sum.saturating_add(route),
            b']' | b'}' => sum = sum.saturating_add(std::mem::replace(&mut route, levels.pop().unwrap_or(0))),
            _ => {}
        }
    }
    Nesting { copied_bytes: sum, depth, values, containers }
}
