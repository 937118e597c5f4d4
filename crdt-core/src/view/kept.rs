//! Entries whose key or value this build cannot read.

use alloc::boxed::Box;
use core::any::Any;

use super::{At, LocalDot};
use crate::clock::Stamp;

/// Adds or removes a marker in a view for an entry that it cannot hold. The bytes contain the path.
///
/// The view has no type here, so that all code for these rare entries is compiled once.
pub(crate) type Mark = fn(&mut dyn Any, &mut At<'_>, LocalDot, &[u8], bool);

/// An entry with a key or value that this build cannot read, as its original bytes.
///
/// The document stores it outside the view. It is merged, sent and included in fingerprints like any other
/// entry. The view knows only the dot. An entry that was read only in part is in the view, and has its bytes here too.
#[derive(Clone)]
pub(crate) struct Kept {
    /// The entry in version 1 of the format.
    pub(crate) bytes: Box<[u8]>,
    /// The stamp of the entry.
    pub(crate) stamp: Option<Stamp>,
    pub(crate) mark: Mark,
}
