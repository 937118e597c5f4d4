//! Private copies of a document, for forms and drafts.

use alloc::collections::VecDeque;
use core::ops::Deref;
use core::{fmt, mem};
use std::sync::{Mutex, PoisonError};

use crate::clock::Intervals;
use crate::doc::{Delta, Doc, NotAResult};
use crate::dot::ReplicaId;
use crate::replica::Replica;
use crate::view::Crdt;

/// A private copy of a document, for a form or a draft. It dereferences to the copy.
///
/// Create the fork when the form opens, and fill the form from it. Indices and `set_from` then refer to the state that the
/// user saw. The edits merge like those of another device, so they keep the changes that others have made since. To cancel
/// the draft, drop the fork.
///
/// ```
/// use crdt_core::{Crdt, Doc, Fork, LwwRegister, PnCounter, Replica, SetFrom};
///
/// #[derive(Crdt, serde::Serialize)]
/// struct Profile {
///     name: LwwRegister<String>,
///     visits: PnCounter,
/// }
///
/// let (mut bob, mut profile) = (Replica::random(), Doc::<Profile>::new());
/// let _ = profile.update(&mut bob, |profile| profile.visits.add(100));
///
/// let mut draft = Fork::of(&profile);
/// let mut form = serde_json::to_value(&**draft)?;
/// let _ = profile.update(&mut bob, |profile| profile.visits.add(1));
/// form["name"] = "Ann".into();
/// draft.try_update(|profile| profile.set_from(&form))?;
///
/// profile.merge(draft.into_delta());
/// assert_eq!(serde_json::to_string(&*profile)?, r#"{"name":"Ann","visits":101}"#);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Cost
/// A fork copies the whole document. It reuses the replica id of a finished fork in this process, if the document has
/// all writes of that id. The number of ids that forks add is therefore about the number of forks that are open at
/// once. Each fork that changes a counter adds one entry to it.
///
/// # Stock
/// A fork holds no escrow rights of a [`BoundedCounter`](crate::BoundedCounter), and no replica can spend units that a
/// fork adds. Change a bounded counter in the document itself.
#[doc(alias("draft", "branch", "snapshot"))]
#[must_use = "merge the fork's delta, or its edits are lost"]
pub struct Fork<T: Crdt> {
    copy: Doc<T>,
    edits: Delta<T>,
    writer: PooledWriter,
}

impl<T: Crdt> Fork<T> {
    /// Copies a document.
    pub fn of(doc: &Doc<T>) -> Self {
        let mut copy = Doc::<T>::new();
        copy.merge_from(doc);
        let writer = PooledWriter::acquire(&|id| {
            let seen = doc.seen_seqs(id)?;
            if doc.has_rights_of(id) { None } else { Some(seen) }
        });
        Self { copy, edits: Delta::default(), writer }
    }

    /// Edits the copy, like [`Doc::update`]. Returns the result of the closure.
    pub fn update<R, M>(&mut self, edit: impl FnOnce(T::Editor<'_>) -> R) -> R
    where
        R: NotAResult<M>, // A closure that returns a `Result` needs `try_update`.
    {
        let Ok(result) = self.try_update(|editor| Ok::<_, core::convert::Infallible>(edit(editor)));
        result
    }

    /// Edits the copy if the closure succeeds, like [`Doc::try_update`].
    ///
    /// # Errors
    /// If the closure returns an error. The fork then keeps only its earlier edits.
    pub fn try_update<R, E>(&mut self, edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>) -> Result<R, E> {
        let (result, delta) = self.copy.try_update(&mut self.writer.replica, edit)?;
        self.edits.merge(delta);
        Ok(result)
    }

    /// Returns all edits as one delta. Merge it into the document that was copied, and send it to the other replicas.
    #[doc(alias("commit", "save"))]
    pub fn into_delta(self) -> Delta<T> {
        self.edits
    }

    /// Returns whether the fork has added units to a bounded counter. No replica could spend them.
    #[doc(hidden)]
    #[must_use]
    pub fn adds_stock(fork: &Self) -> bool {
        fork.copy.has_rights_of(fork.writer.replica.id())
    }
}

impl<T: Crdt> Deref for Fork<T> {
    type Target = Doc<T>;

    fn deref(&self) -> &Doc<T> {
        &self.copy
    }
}

impl<T: Crdt + fmt::Debug> fmt::Debug for Fork<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Fork").field("value", &*self.copy).finish_non_exhaustive()
    }
}

/// The writers of finished forks with their process ids, oldest first. A writer is moved and never copied (I7).
///
/// The pool is not part of a document, because a server may load the document again for each form.
static WRITER_POOL: Mutex<VecDeque<(u32, Replica)>> = Mutex::new(VecDeque::new());

const POOL_CAPACITY: usize = 1024;

/// A writer that returns to the pool when it is dropped.
struct PooledWriter {
    replica: Replica,
    pid: u32,
}

impl PooledWriter {
    /// Reuses a pooled writer if the document has seen exactly the dots that it created. Otherwise creates a new
    /// writer.
    fn acquire<'a>(seen: &dyn Fn(ReplicaId) -> Option<&'a Intervals>) -> Self {
        // On Unix, a child process can inherit a copy of the pool, and must not reuse its parent's replica ids.
        let pid = if cfg!(unix) { std::process::id() } else { 0 };
        let mut pool = WRITER_POOL.lock().unwrap_or_else(PoisonError::into_inner);
        let found = pool.iter().rposition(|(owner, replica)| {
            *owner == pid
                && seen(replica.id()).is_some_and(|seen| seen.runs() == 1 && seen.prefix() == replica.last())
        });
        let mut replica = found.and_then(|at| pool.remove(at)).map_or_else(Replica::random, |spare| spare.1);
        // While this fork is open, nodes can remove a counter and garbage-collect the tombstone. Continuing an old run
        // would resurrect the counter.
        replica.runs_closed_at = replica.last();
        Self { replica, pid }
    }
}

impl Drop for PooledWriter {
    fn drop(&mut self) {
        if self.replica.last() == 0 {
            return;
        }
        let mut pool = WRITER_POOL.lock().unwrap_or_else(PoisonError::into_inner);
        if pool.len() == POOL_CAPACITY {
            pool.pop_front();
        }
        pool.push_back((self.pid, mem::replace(&mut self.replica, Replica::new(ReplicaId::from_u128(0)))));
    }
}
