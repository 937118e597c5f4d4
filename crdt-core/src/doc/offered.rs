//! Previews a change, so that an application's validation rule can accept or reject it.

use alloc::borrow::ToOwned;
use alloc::string::String;
use core::fmt;

use super::{Delta, Doc};
use crate::dot::Dot;
use crate::view::Crdt;

/// The entries that a change would add to a document and remove from it. A validation rule accepts or rejects them.
///
/// An entry has its path and its value. For a derived struct `Shop`, it is a variant of the enum `ShopEntry`. Only
/// rules about single entries still hold after a merge, such as path permissions, types and lengths. Two accepted
/// changes together can break a rule about several entries, such as a limit on a sum.
///
/// ```
/// use crdt_core::{Crdt, Doc, LwwRegister, OrSet, Replica};
///
/// #[derive(Crdt)]
/// struct Shop {
///     name: LwwRegister<String>,
///     wishes: OrSet<String>,
/// }
///
/// let shop = Doc::<Shop>::new();
/// let rename = |shop: ShopEditor<'_>| Ok::<_, ()>(shop.name.set("Mine".to_owned()));
/// let ((), change) = shop.stage(&mut Replica::random(), rename).expect("the closure succeeds");
/// let offered = shop.offered(&change);
/// assert!(offered.entries().any(|entry| matches!(entry, ShopEntry::Name(_))));
/// ```
#[doc(alias = "validation")]
pub struct Offered<'a, T: Crdt> {
    pub(crate) added: &'a Delta<T>,
    pub(crate) removed: Delta<T>,
}

/// # Previewing a change
impl<T: Crdt> Doc<T> {
    /// Returns the entries that a delta would add and remove. The added entries must be new to this document.
    ///
    /// The lists contain only entries that this build can read. If a rule must see every new entry, first reject any
    /// delta with [unreadable ones](Delta::unreadable_len). A node does that for its validated clients.
    #[must_use]
    pub fn offered<'a>(&self, delta: &'a Delta<T>) -> Offered<'a, T> {
        Offered { added: delta, removed: self.entries_of(delta.dead()) }
    }
}

impl<T: Crdt> Offered<'_, T> {
    /// Returns the new entries. Each character of a text is one.
    #[must_use]
    pub fn added(&self) -> &[(Dot, T::Entry)] {
        self.added.entries()
    }

    /// Returns the entries of the document that the change removes or replaces.
    #[must_use]
    pub fn removed(&self) -> &[(Dot, T::Entry)] {
        self.removed.entries()
    }

    /// Returns whether the change adds no entry, not even an unreadable one.
    #[must_use]
    pub fn only_removes(&self) -> bool {
        self.added.entries.is_empty() && self.added.unreadable_len() == 0
    }

    /// Returns the added entries and then the removed ones. A run of adjacent characters in a text may appear as one
    /// entry.
    pub fn entries(&self) -> impl Iterator<Item = &T::Entry> + '_ {
        self.added.entries.iter().chain(self.removed.entries.iter()).map(|(_, entry)| entry)
    }
}

impl<T: Crdt> fmt::Debug for Offered<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Offered").field("added", self.added).field("removed", &self.removed).finish()
    }
}

/// A validation rule's rejection of a change. The writer receives the message. A string converts to `Refused`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias = "rejection")]
pub enum Objection {
    /// The change is invalid. A browser client drops it.
    Refused(String),
    /// The change may be accepted later, for example once usage is below a limit. A browser client keeps it and
    /// retries.
    Later(String),
}

impl From<String> for Objection {
    fn from(reason: String) -> Self {
        Self::Refused(reason)
    }
}

impl From<&str> for Objection {
    fn from(reason: &str) -> Self {
        Self::Refused(reason.to_owned())
    }
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Refused(reason) | Self::Later(reason)) = self;
        f.write_str(reason)
    }
}

impl core::error::Error for Objection {}
