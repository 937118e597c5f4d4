//! Macros for generated code that depends on the features of this crate.

/// Expands to its items if this crate has the feature `codec`, and to nothing otherwise. Derived code cannot test this
/// feature itself, because it is compiled in the user's crate.
#[cfg(feature = "codec")]
#[doc(hidden)]
#[macro_export]
macro_rules! __if_codec {
    ($($item:item)*) => { $($item)* };
}

/// Expands to nothing, because the feature `codec` is disabled.
#[cfg(not(feature = "codec"))]
#[doc(hidden)]
#[macro_export]
macro_rules! __if_codec {
    ($($item:item)*) => {};
}

/// Expands to its items if this crate has the feature `json`, and to nothing otherwise.
#[cfg(feature = "json")]
#[doc(hidden)]
#[macro_export]
macro_rules! __if_json {
    ($($item:item)*) => { $($item)* };
}

/// Expands to nothing, because the feature `json` is disabled.
#[cfg(not(feature = "json"))]
#[doc(hidden)]
#[macro_export]
macro_rules! __if_json {
    ($($item:item)*) => {};
}
