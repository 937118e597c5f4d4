//! Checked guests: their keys, their changes, and the answers of a host.

use std::any::Any;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use crdt_core::codec::Wire;
use crdt_core::{Doc, Objection, Offered, ReplicaId};
use sha2::{Digest, Sha256};

/// The largest number of changes on a link that may wait for their verdicts.
pub const MAX_UNANSWERED: usize = 256;

/// The room that is left in a group of changes.
///
/// A decoder may copy more for each byte of a small change than of a large one. So a group has a limit of weight too: it takes
/// 16,384 tiny changes, 1 MiB of small ones, or 16 large ones.
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub struct GroupRoom {
    bytes: u64,
    weight: usize,
    takes_conversions: bool,
}

impl GroupRoom {
    pub(super) fn new(bytes: u64, takes_conversions: bool) -> Self {
        Self { bytes, weight: 1 << 20, takes_conversions }
    }

    /// Returns whether a group may have the conversion of a string. A host of 0.1.5 takes that only alone.
    #[must_use]
    pub fn takes_conversions(&self) -> bool {
        self.takes_conversions
    }

    /// Takes the room for a change. Returns whether it fits.
    pub fn take(&mut self, change: &[u8]) -> bool {
        let Some(weight) = self.weight.checked_sub(change.len().clamp(64, 64 << 10)) else { return false };
        let Some(bytes) = self.bytes.checked_sub(change.len() as u64) else { return false };
        self.bytes = bytes;
        self.weight = weight;
        true
    }
}

/// The secret behind the replica id of a guest. Who has it can write under that id. Hosts neither store nor forward it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct GuestKey(pub [u8; 32]);

impl GuestKey {
    /// Returns the first half of the SHA-256 of the text `crdt guest key` and the key. So nobody knows a key for the id of a
    /// member.
    #[must_use]
    pub fn id(&self) -> ReplicaId {
        let mut id = [0; 16];
        id.copy_from_slice(&sha256(&[b"crdt guest key", &self.0])[..16]);
        ReplicaId::from_bytes(id)
    }
}

impl fmt::Debug for GuestKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("GuestKey").field(&self.id()).finish()
    }
}

pub(super) fn sha256(parts: &[&[u8]]) -> [u8; 32] {
    parts.iter().fold(Sha256::new(), Digest::chain_update).finalize().into()
}

/// A message of a host to a checked guest. Each change or group of changes gets one of the four verdicts, in the order of the link.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Answer {
    /// The first answer on a link.
    Welcome {
        /// The name under which the host records the changes.
        user: String,
        /// The time of the host, in milliseconds since 1970.
        wall_ms: u64,
    },
    /// The store of the host has all of the change.
    Taken,
    /// The change names data that the host lacks. The store of the host has the rest.
    Part,
    /// Nothing was written, for a reason that can pass.
    Later(String),
    /// Nothing was written, and the change is wrong.
    Refused(String),
    /// All members have stored what the host took of the first changes on this link. Since then, the host has received all that
    /// the members had.
    Agreed {
        /// The number of these changes.
        changes: u64,
        /// Whether the guest has updates that the cluster has lost.
        has_lost_updates: bool,
    },
}

/// The rule of the application for documents of one type.
pub(super) type Rule<T> = Box<dyn Fn(&Offered<'_, T>, &Doc<T>) -> Result<(), Objection> + Send + Sync>;

/// The conditions under which a guest may change a document: see [`Engine::connected_checked`](super::Engine::connected_checked).
///
/// ```
/// use crdt_core::{Crdt, LwwRegister, OrSet};
/// use crdt_sync::proto::Checks;
///
/// #[derive(Crdt)]
/// struct Shop {
///     name: LwwRegister<String>,
///     wishes: OrSet<String>,
/// }
///
/// let checks = Checks::<Shop>::new().quota(1 << 20).rule(|change, _shop| {
///     match change.entries().all(|entry| matches!(entry, ShopEntry::Wishes(_))) {
///         true => Ok(()),
///         false => Err("customers can only change the wishes".into()),
///     }
/// });
/// # drop(checks);
/// ```
pub struct Checks<T> {
    pub(crate) terms: Terms,
    document: PhantomData<fn(&T)>,
}

/// [`Checks`] without the type of the document.
#[derive(Clone, Debug)]
pub(crate) struct Terms {
    pub(super) quota: u64,
    /// A [`Rule`].
    pub(super) rule: Option<Arc<dyn Any + Send + Sync>>,
}

impl<T: Wire> Checks<T> {
    /// Returns checks with a quota of 16 MiB and without a rule.
    ///
    /// The type of the document must be [`Json`](crdt_core::Json) or a derived struct, because the host adds a field. Other
    /// types do not compile.
    #[must_use]
    pub fn new() -> Self {
        const { assert!(T::IS_STRUCT, "checked guests need a document that is `Json` or a derived struct") };
        Self { terms: Terms { quota: 16 << 20, rule: None }, document: PhantomData }
    }

    /// Sets the bytes that the entries of one user may take in the document. Beyond that, changes wait. Removed entries do not
    /// count.
    #[must_use]
    pub fn quota(mut self, bytes: u64) -> Self {
        self.terms.quota = bytes;
        self
    }

    /// Sets the rule of the application. It gets each change and the document before it. Changes that a guest offers
    /// together count as one, so the rule does not see a value that comes and goes among them.
    ///
    /// It runs on one host, under the lock of the document. So it must be quick, and need not be deterministic. After
    /// [`Objection::Later`], further changes of the link wait too, unless they only remove, or replace a waiting entry.
    #[must_use]
    pub fn rule(
        mut self,
        rule: impl Fn(&Offered<'_, T>, &Doc<T>) -> Result<(), Objection> + Send + Sync + 'static,
    ) -> Self {
        self.terms.rule = Some(Arc::new(Box::new(rule) as Rule<T>));
        self
    }
}

impl<T: Wire> Default for Checks<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Clone for Checks<T> {
    fn clone(&self) -> Self {
        Self { terms: self.terms.clone(), document: PhantomData }
    }
}

impl<T> fmt::Debug for Checks<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Checks").field("quota", &self.terms.quota).finish_non_exhaustive()
    }
}
