//! Deterministic pseudo-random bytes, and the splitting of an input into parts.

/// Returns `len` pseudo-random bytes. (Marsaglia: xorshift.)
#[must_use]
pub fn random(seed: u64, len: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let byte = move || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        (state >> 32) as u8
    };
    std::iter::repeat_with(byte).take(len).collect()
}

/// Separates the parts of an input. Unlike a length prefix, it stays valid when the fuzzer inserts bytes.
pub const SEPARATOR: &[u8] = b"\n--\n";

/// Returns the first part of an input, and the others.
#[must_use]
pub fn parts(mut input: &[u8]) -> (&[u8], Vec<&[u8]>) {
    let mut parts = Vec::new();
    while let Some(end) = input.windows(SEPARATOR.len()).position(|window| window == SEPARATOR) {
        parts.push(&input[..end]);
        input = &input[end + SEPARATOR.len()..];
    }
    parts.push(input);
    (parts.remove(0), parts)
}
