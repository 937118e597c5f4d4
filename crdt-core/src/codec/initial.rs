//! Idempotent initial content: it is applied once, however many replicas write it.

use alloc::vec::Vec;

use siphasher::sip128::SipHasher24;

use crate::clock::CausalContext;
use crate::codec::{EncodeError, Wire};
use crate::doc::{Delta, Doc};
use crate::dot::{Dot, ReplicaId};
use crate::replica::Replica;

impl<T: Wire> Delta<T> {
    /// Returns the initial content of a document. Equal content from several replicas is applied only once.
    ///
    /// The delta is content-addressed: its replica id is a hash of its content, so equal content has equal dots. Its
    /// timestamp is 0, so every other write wins against it. `write` is called twice and must be deterministic. Merge
    /// the delta only into a document that never had an entry, because different initial content would be
    /// added to the existing one. For other documents, use [`Delta::migration`].
    ///
    /// ```
    /// use crdt_core::{Delta, Doc, Replica, Text};
    ///
    /// let welcome = || Delta::<Text>::initial(|note| Ok::<_, Box<dyn std::error::Error>>(note.push_str("Welcome.")));
    /// let (mut here, mut there) = (Doc::<Text>::new(), Doc::<Text>::new());
    /// here.merge(welcome()?);
    /// there.merge(welcome()?);
    /// let _ = there.update(&mut Replica::random(), |note| note.push_str(" Hello."));
    /// here.merge_from(&there);
    /// assert_eq!(here.to_string(), "Welcome. Hello.");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// Returns any error from `write`. Also fails if the content cannot be encoded, or has a non-zero
    /// [`BoundedCounter`](crate::BoundedCounter), because no replica could spend its escrow rights.
    pub fn initial<E: From<InitialError>>(write: impl Fn(T::Editor<'_>) -> Result<(), E>) -> Result<Self, E> {
        Self::content_addressed(write, |_, hash| hash)
    }

    /// Writes into an empty document, under the id that `id_of` returns for the content and its hash.
    pub(super) fn content_addressed<E: From<InitialError>>(
        write: impl Fn(T::Editor<'_>) -> Result<(), E>,
        id_of: impl Fn(&Self, ReplicaId) -> ReplicaId,
    ) -> Result<Self, E> {
        // The id depends on the content, so write once under a placeholder to hash it, and then again under the real
        // id.
        let mut draft = Doc::<T>::new();
        let placeholder = ReplicaId::from_u128(0);
        let ((), delta) = draft.try_update(&mut Replica::new(placeholder), &write)?;
        if draft.has_rights_of(placeholder) {
            return Err(InitialError::Rights.into());
        }
        let id = id_of(&delta, delta.content_id().map_err(InitialError::Encode)?);
        let ((), delta) = Doc::<T>::new().stage(&mut Replica::new(id), &write)?;
        Ok(delta)
    }

    /// Returns the replica id for this content, which was written under the id 0.
    pub(crate) fn content_id(&self) -> Result<ReplicaId, EncodeError> {
        Ok(ReplicaId::from_bytes(SipHasher24::new().hash(&self.encode()?).as_bytes()))
    }

    /// If this is [initial content](Delta::initial), returns its replica id and the bytes that hash to that id.
    #[doc(hidden)]
    #[must_use]
    pub fn as_initial(&self) -> Option<(ReplicaId, Vec<u8>)> {
        check_hash(self.context(), &self.dead, &|dead, rename| self.renamed(dead, rename).encode())
    }
}

type EncodeRenamed<'a> =
    &'a dyn Fn(CausalContext, &dyn Fn(Dot) -> Option<Dot>) -> Result<Vec<u8>, EncodeError>;

/// The non-generic part of [`Delta::as_initial`], which is compiled only once.
fn check_hash(
    dots: CausalContext,
    dead: &CausalContext,
    encode: EncodeRenamed<'_>,
) -> Option<(ReplicaId, Vec<u8>)> {
    if dots.replicas() != 1 {
        return None;
    }
    let (id, _) = dots.iter().next()?;
    let placeholder = ReplicaId::from_u128(0);
    let dead = dead.get(id).map(|seqs| (placeholder, seqs.clone())).into_iter().collect();
    let bytes = encode(dead, &|dot| Some(Dot { replica: placeholder, ..dot })).ok()?;
    (SipHasher24::new().hash(&bytes).as_bytes() == *id.as_bytes()).then_some((id, bytes))
}

/// The reason why content cannot be [initial content](Delta::initial) or a [migration](Delta::migration).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum InitialError {
    /// The content has a bounded counter with escrow rights.
    Rights,
    /// The content cannot be encoded.
    Encode(EncodeError),
}

impl core::fmt::Display for InitialError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Rights => f.write_str(
                "initial content cannot have stock (a bounded counter); add the units in a later change",
            ),
            Self::Encode(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for InitialError {}
