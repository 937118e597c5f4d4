//! Errors of the codec, and the limits of a decoder.

use alloc::format;
use alloc::string::{String, ToString};
use core::fmt;

/// Resource limits for a decoder.
///
/// The length of the input bounds time and memory, even if the input declares more entries. One byte expands to at most
/// one entry or one element of a value, and to a bounded number of shared bytes. The defaults therefore accept saved
/// documents of up to 1 GiB. Set lower limits for untrusted input.
///
/// ```
/// use crdt_core::{Delta, OrSet, codec::{DecodeError, Limits}};
///
/// let limits = Limits { max_bytes: 4, ..Limits::default() };
/// let refused = Delta::<OrSet<u8>>::decode(&[1, 0, 0, 0, 0], &limits);
/// assert!(matches!(refused, Err(DecodeError::TooLarge { .. })));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum length of the input in bytes. In the versions 2 to 4, it also limits the total length of the entries
    /// when each is written in full. The default is 1 GiB.
    pub max_bytes: usize,
    /// The maximum number of entries. In version 6, a piece of a text counts once. The default is 67,108,864.
    pub max_entries: usize,
    /// The maximum number of different replica ids. Each id uses memory forever. By default, only the length limits them.
    pub max_replicas: usize,
    /// The maximum nesting depth of arrays and maps within one value. The default is 64.
    pub max_depth: usize,
}

impl Limits {
    /// For bytes that the program itself wrote. Only the format and the depth limit them.
    pub const TRUSTED: Self =
        Self { max_bytes: usize::MAX, max_entries: usize::MAX, max_replicas: usize::MAX, max_depth: 64 };

    /// Returns the number of bytes that a decoder may copy: `allowance` for untrusted input, and no limit otherwise.
    pub(super) fn max_copied(&self, allowance: u64) -> u64 {
        if self.max_bytes == usize::MAX { u64::MAX } else { allowance }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self { max_bytes: 1 << 30, max_entries: 1 << 26, ..Self::TRUSTED }
    }
}

/// The reason why bytes cannot be decoded. The failed attempt changed nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DecodeError {
    /// The input is too short, or claims more data than it has.
    Truncated,
    /// This build does not support the version in the first byte.
    Version {
        /// The version in the input.
        found: u8,
    },
    /// The input exceeds one of the [`Limits`].
    TooLarge {
        /// The name of the limit.
        limit: &'static str,
    },
    /// The bytes break a rule of the format.
    Malformed {
        /// The rule that the input breaks.
        rule: &'static str,
    },
    /// A key or value is not of the type that this build expects.
    Value {
        /// The message of its deserialiser.
        reason: String,
    },
    /// The entries of a document do not match its type. Another type wrote it, or a struct whose fields had
    /// other numbers, or it is damaged.
    ///
    /// The number of a field in a derived struct is its position, unless a tag sets it. So add new fields at
    /// the end, or keep the numbers of all fields with `#[crdt(tag = 1)]`.
    OtherType {
        /// A description of the mismatch.
        reason: String,
    },
    /// The bytes from [`Doc::encode`](crate::Doc::encode) are corrupt or truncated. Load a backup, or fetch
    /// the document from another replica.
    Checksum,
}

impl DecodeError {
    /// Maps a format error in a document's entries to `OtherType`. After a valid header, a type mismatch is the likely
    /// cause.
    #[cold]
    pub(super) fn into_document_error(self) -> Self {
        match self {
            error if error == super::v6::BUDGET_EXCEEDED => error,
            Self::Truncated | Self::Malformed { .. } => Self::OtherType { reason: self.to_string() },
            error => error,
        }
    }

    pub(super) fn value(reason: &impl ToString) -> Self {
        Self::Value { reason: reason.to_string() }
    }
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Truncated => f.write_str("unexpected end of input; the data was cut short"),
            Self::Version { found } => {
                write!(f, "unsupported format version {found}; a newer program may have written the data")
            }
            Self::TooLarge { limit } => write!(f, "the input exceeds `Limits::{limit}`"),
            Self::Malformed { rule } => {
                write!(
                    f,
                    "malformed input: the data is corrupt or in another format (failed format check, for bug reports: {rule})"
                )
            }
            Self::OtherType { reason } => write!(
                f,
                "the document was written by another type or an older struct, or is damaged; if fields of the struct \
                 were added, removed or moved, restore their original numbers with `#[crdt(tag = N)]`: {reason}"
            ),
            Self::Checksum => {
                f.write_str("wrong checksum: the data is damaged or cut short; load another copy")
            }
            Self::Value { reason } => write!(f, "a key or value is not of the expected type: {reason}"),
        }
    }
}

impl core::error::Error for DecodeError {}

/// Lets deserialisers of keys and values report errors. Their message becomes a
/// [`Value`](DecodeError::Value).
impl serde::de::Error for DecodeError {
    fn custom<M: fmt::Display>(reason: M) -> Self {
        Self::value(&reason)
    }
}

/// A user's key or value cannot be serialised, or does not survive its encoding. The message names its type. The failed
/// attempt changed nothing.
///
/// - `Serialize` and `Deserialize` do not match, for example because of `skip_serializing_if` without `default`.
/// - A value nests deeper than 64 levels.
/// - A value would [lose a part](super#keys-and-values-that-change), as `Some(None)` does, or a field that is renamed in one direction.
/// - A key, or an element of a set, differs from its decoded form.
///
/// A document with such a value cannot be saved until the value is replaced. [`checked_update`](super::checked_update)
/// rejects the write instead, as a node does.
///
/// ```
/// use crdt_core::{Doc, LwwRegister, Replica};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Serialize, Deserialize)]
/// struct User {
///     #[serde(skip_serializing_if = "Vec::is_empty")] // and no `default`
///     tags: Vec<String>,
/// }
///
/// let (mut me, mut user) = (Replica::random(), Doc::<LwwRegister<User>>::default());
/// let delta = user.update(&mut me, |user| user.set(User { tags: Vec::new() }));
/// let error = delta.encode().unwrap_err().to_string();
/// assert!(error.contains("cannot be read back") && error.contains("missing field `tags`"));
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodeError {
    pub(super) reason: String,
}

impl EncodeError {
    pub(super) fn serialize_failed(type_name: &str, reason: &impl fmt::Display) -> Self {
        Self { reason: format!("a key or value of the type `{type_name}` cannot be serialised: {reason}") }
    }

    /// Converts the error from reading back newly written bytes.
    #[cold]
    pub(super) fn round_trip_failed(type_name: &str, error: &DecodeError) -> Self {
        match error {
            DecodeError::Value { reason } => Self::not_read_back(type_name, reason),
            DecodeError::TooLarge { .. } => {
                Self::not_read_back(type_name, "the value nests deeper than 64 levels")
            }
            error => Self::not_read_back(type_name, &error.to_string()),
        }
    }

    pub(super) fn key_changed(type_name: &str) -> Self {
        let reason =
            "other replicas would read another key; give its enums a tag, and normalise it before the write";
        Self::not_read_back(type_name, reason)
    }

    pub(super) fn value_changed(type_name: &str) -> Self {
        let reason = "other replicas would read `None` in place of a `Some`, or another variant of an untagged enum; \
            use an enum with a tag";
        Self::not_read_back(type_name, reason)
    }

    pub(super) fn field_ignored(type_name: &str, field: &str) -> Self {
        let reason = format!(
            "the type writes the field `{field}`, but ignores that name when it reads; rename or skip the field in both directions"
        );
        Self::not_read_back(type_name, &reason)
    }

    fn not_read_back(type_name: &str, reason: &str) -> Self {
        let subject = format!("a key or value of the type `{type_name}`");
        Self { reason: format!("{subject} cannot be read back from its own bytes: {reason}") }
    }
}

impl fmt::Display for EncodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

impl core::error::Error for EncodeError {}
