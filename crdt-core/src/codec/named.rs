//! Functions for `#[serde(with = "crdt_core::codec::named")]`. A [`Doc`] serialises in the same way without the attribute.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Wire;
use crate::doc::Doc;

/// Writes the bytes of [`Doc::encode`].
///
/// # Errors
/// If a key or a value cannot be serialised, or the serializer fails.
pub fn serialize<T: Wire, S: Serializer>(doc: &Doc<T>, to: S) -> Result<S::Ok, S::Error> {
    doc.serialize(to)
}

/// Calls [`Doc::decode`] with the default limits.
///
/// # Errors
/// If that call rejects the bytes, for example because fields have moved.
pub fn deserialize<'de, T: Wire, D: Deserializer<'de>>(from: D) -> Result<Doc<T>, D::Error> {
    Doc::deserialize(from)
}
