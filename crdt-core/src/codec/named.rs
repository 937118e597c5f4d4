//! Saves a document through serde with its type: `#[serde(with = "crdt_core::codec::named")]`.
//!
//! Without this attribute, serde writes the bytes of [`Doc::encode`]. If fields without tags move, those bytes can load into
//! the wrong fields. With it, serde writes the bytes of [`Doc::encode_named`], and such a load is an error.
//!
//! Plain bytes still load, without that check. So add the attribute, and save each document once before you change its
//! struct. For documents in an `Option` or a collection, use a struct like `Row`.
//!
//! ```
//! use crdt_core::codec::Wire;
//! use crdt_core::{Crdt, Doc, OrSet, Replica};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! #[serde(bound = "")]
//! struct Row<T: Wire>(#[serde(with = "crdt_core::codec::named")] Doc<T>);
//!
//! #[derive(Crdt)]
//! struct Forum { banned: OrSet<String> }
//! #[derive(Crdt)]
//! struct NextForum { admins: OrSet<String>, banned: OrSet<String> } // a mistake: `banned` has moved
//!
//! let mut row = Row(Doc::<Forum>::new());
//! let _ = row.0.update(&mut Replica::random(), |forum| forum.banned.insert("spammer".into()));
//! let saved = serde_json::to_string(&row)?;
//! assert!(serde_json::from_str::<Row<Forum>>(&saved)?.0 == row.0);
//! assert!(serde_json::from_str::<Row<NextForum>>(&saved).is_err());
//!
//! let plain = serde_json::to_string(&row.0)?;
//! assert!(serde_json::from_str::<Row<Forum>>(&plain)?.0 == row.0);
//! # Ok::<(), serde_json::Error>(())
//! ```

use serde::{Deserialize, Deserializer, Serializer};

use super::Wire;
use crate::doc::Doc;

/// Writes the bytes of [`Doc::encode_named`].
///
/// # Errors
/// If a key or a value cannot be serialised, or the serializer fails.
pub fn serialize<T: Wire, S: Serializer>(doc: &Doc<T>, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_bytes(&doc.encode_named().map_err(serde::ser::Error::custom)?)
}

/// Reads the bytes of [`Doc::encode_named`] or [`Doc::encode`], with the default limits.
///
/// # Errors
/// If [`Doc::decode`] rejects the bytes, for example because fields have moved.
pub fn deserialize<'de, T: Wire, D: Deserializer<'de>>(from: D) -> Result<Doc<T>, D::Error> {
    Doc::deserialize(from)
}
