//! Selects between the quick and the exhaustive size of a test.

/// Returns the full size of a test if the variable `EXHAUSTIVE` is set, and otherwise the small one.
pub(crate) fn size<T>(small: T, full: T) -> T {
    if std::env::var_os("EXHAUSTIVE").is_some() { full } else { small }
}
