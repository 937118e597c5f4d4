//! Errors of JSON edits.

use alloc::string::String;
use core::fmt;

use super::{Kind, MAX_DEPTH, MAX_KEY_BYTES, MAX_STRING_BYTES};

/// The reason why a [`JsonEditor`](super::JsonEditor) rejects a call. The failed call wrote nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Error {
    /// The existing value has another kind. Remove it first if you want to replace it.
    Kind {
        /// The kind of the value.
        found: Kind,
        /// The kind that the call needs.
        needed: Kind,
    },
    /// There is no value at this path.
    Absent {
        /// The first path segment that was not found.
        step: String,
    },
    /// A list is shorter than the index requires.
    Index {
        /// The index.
        index: usize,
        /// The number of items.
        len: usize,
    },
    /// A path is not a JSON Pointer: it is neither empty nor begins with `/`, or contains a `~` without 0 or 1.
    Pointer,
    /// The value would be more than [`MAX_DEPTH`] levels below the root.
    TooDeep,
    /// A key exceeds [`MAX_KEY_BYTES`].
    LongKey,
    /// A plain string exceeds [`MAX_STRING_BYTES`].
    LongString,
    /// JSON cannot represent a Rust value, or a JSON value does not fit a Rust type.
    Mismatch {
        /// The path within the value, as a JSON Pointer.
        at: String,
        /// The description of the mismatch.
        cause: String,
    },
    /// A value does not fit the [kind](super::Kinds) that was declared for its path.
    Declared {
        /// The declared kind.
        kind: Kind,
    },
    /// An item that is written at a step `FIELD=VALUE` lacks this field or has another value in it.
    OtherItem {
        /// The step.
        step: String,
    },
    /// A value would replace a [bounded counter](Kind::Stock). Only `add` changes a bounded counter.
    Stock {
        /// The current value of the counter.
        units: u64,
    },
    /// A bounded counter has too few units.
    SoldOut {
        /// The requested units.
        asked: u64,
        /// The current value of the counter.
        units: u64,
    },
    /// A bounded counter has enough units, but other replicas hold the escrow rights to them, or their
    /// [addition](super::JsonEditor::run_once) is not causally stable yet. A node requests rights from its peers, so
    /// retry when the document has changed.
    Rights {
        /// The requested units.
        asked: u64,
        /// The units that this replica may spend.
        held: u64,
    },
    /// The idempotency key of a [request](super::JsonEditor::run_once) was already used for a different request.
    KeyReused,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kind { found, needed } => {
                write!(
                    f,
                    "the value is a {found}, but this change needs a {needed}; remove the value first to replace it"
                )
            }
            Self::Absent { step } => write!(f, "there is no value at {step:?}"),
            Self::Index { index, len } => {
                write!(f, "index {index} is out of range for a list of {len} items")
            }
            Self::Pointer => {
                f.write_str("invalid path: it must be empty or begin with `/`; in keys, write `~1` for `/` and `~0` for `~`")
            }
            Self::TooDeep => write!(f, "the value nests deeper than {MAX_DEPTH} levels"),
            Self::LongKey => write!(f, "the key is longer than {MAX_KEY_BYTES} bytes"),
            Self::LongString => {
                write!(f, "the string is longer than {MAX_STRING_BYTES} bytes; use the kind `text` instead")
            }
            Self::Mismatch { at, cause } if at.is_empty() => write!(f, "cannot convert the value: {cause}"),
            Self::Mismatch { at, cause } => write!(f, "cannot convert the value at {at}: {cause}"),
            Self::Declared { kind: Kind::Stock } => f.write_str("a stock (bounded counter) must be a non-negative integer"),
            Self::Declared { kind } => write!(f, "the path is declared as a {kind}, but the value has another type"),
            Self::OtherItem { step } => write!(f, "an item written at {step:?} must contain that field with that value"),
            Self::Stock { units } => {
                write!(f, "cannot overwrite a stock (bounded counter) of {units}; add the difference, or remove it first")
            }
            Self::SoldOut { asked, units } => write!(f, "the stock has {units} units, so {asked} cannot be taken"),
            Self::Rights { asked, held } => {
                write!(f, "cannot take {asked} units of the stock yet: this replica has escrow rights for {held}, \
                    and the rest is on other replicas or still replicating; try again")
            }
            Self::KeyReused => f.write_str("the idempotency key was used for another request; use a new key"),
        }
    }
}

impl core::error::Error for Error {}
