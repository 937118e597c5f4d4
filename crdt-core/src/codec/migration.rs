//! Idempotent data migrations: each is applied once, however many replicas run it.
//!
//! A *run* is one execution of a named migration. Its replica id has three parts: a 56-bit hash of the name, a 24-bit
//! entry count, and a 48-bit hash of the content. The causal context therefore lists all runs of a name, and the
//! greatest id wins. The rank of a run must depend on its id alone. Otherwise two replicas could each remove the
//! other's winner.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use siphasher::sip128::SipHasher24;

use super::{InitialError, Wire};
use crate::clock::CausalContext;
use crate::doc::{Delta, Doc};
use crate::dot::ReplicaId;
use crate::undo::UndoLog;
use crate::view::Crdt;

const CONTENT_BITS: u32 = 48;
const SIZE_BITS: u32 = 24;
/// The bits in which the runs of one name differ.
const RUN_MASK: u128 = (1 << (SIZE_BITS + CONTENT_BITS)) - 1;

impl<T: Wire> Delta<T> {
    /// Returns a change that fills new fields from old data. It is applied once, however many replicas run it.
    ///
    /// **Copy as little as possible,** because a copy from a device with stale data can win against newer data. Keep
    /// the old fields:
    ///
    /// | field | recipe |
    /// |---|---|
    /// | register | Do not copy. Read the field with the later `stamp`. |
    /// | counter | Do not copy. Read the sum of both fields. |
    /// | set | Do not copy. Read both fields, and remove from both. |
    /// | text or list | Show the old field. Migrate a record just before its first edit. |
    ///
    /// Merge the result, and send it like any delta. After loading the document and after each merge from a peer, call it again
    /// for the migrated records, to remove losing runs.
    ///
    /// `write` gets an empty editor and the timestamp 0, so it only adds data, and every writer with a clock wins
    /// against it. It cannot edit existing list items. It is called twice and must be deterministic across replicas, so
    /// read sets and maps with `sorted`.
    ///
    /// ```
    /// use crdt_core::codec::InitialError;
    /// use crdt_core::{Crdt, Delta, Doc, EwFlag, LwwRegister, OrMap, Replica, Text};
    ///
    /// #[derive(Crdt)]
    /// struct Page {
    ///     old_body: LwwRegister<String>,
    ///     body: Text,
    ///     has_body: EwFlag, // until then, show `old_body`
    /// }
    /// type Wiki = OrMap<u32, Page>;
    ///
    /// fn insert(wiki: &mut Doc<Wiki>, id: u32, at: usize, typed: &str) -> Result<(), InitialError> {
    ///     let run = Delta::migration(wiki, &format!("body/{id}"), |new| {
    ///         new.entry(&id).body.push_str(wiki[&id].old_body.get().map_or("", String::as_str));
    ///         new.entry(&id).has_body.enable();
    ///         Ok::<_, InitialError>(())
    ///     })?;
    ///     wiki.merge(run);
    ///     let _ = wiki.update(&mut Replica::random(), |wiki| wiki.entry(&id).body.insert(at, typed));
    ///     Ok(())
    /// }
    ///
    /// let (mut laptop, mut phone) = (Doc::<Wiki>::new(), Doc::<Wiki>::new());
    /// phone.merge(laptop.update(&mut Replica::random(), |wiki| wiki.entry(&1).old_body.set("Hello".into())));
    /// insert(&mut laptop, 1, 0, "Ann: ")?;
    /// insert(&mut phone, 1, 5, ", Bob")?;
    /// Doc::sync(&mut laptop, &mut phone);
    /// assert_eq!(laptop[&1].body, "Ann: Hello, Bob");
    /// # Ok::<(), InitialError>(())
    /// ```
    ///
    /// # A full copy
    /// A copy of all records is safe only if no replica writes the old fields any more, and each copying replica has all their
    /// writes. A node that has just started has not synced yet. Use one name for a full copy.
    ///
    /// # Several runs of one name
    /// | situation | result |
    /// |---|---|
    /// | The document has seen a run, even a removed one. | `write` is not called. A run that wrote nothing does not count. |
    /// | Concurrent runs wrote the same. | They are one run, and all later edits count. |
    /// | Concurrent runs wrote different content. | Both show until the next call. It keeps the run with more entries, or else chooses by a hash. |
    /// | A user has edited the losing copy. | New values, increments and characters stay, but characters can move to an end of the text. Removals and moves are lost. An edited list item is like one that was removed concurrently. |
    /// | A user undoes a removal in the losing copy. | The restored content is a new edit, and stays beside the winner. After the runs have met, [`Migrations::repair_log`] prevents this. |
    /// | The winner lacked some old data, or an old build writes later. | This data stays in the old fields only. |
    ///
    /// **Give each record its own name,** as above, if devices can migrate offline. A run then loses only if the devices
    /// disagree about that record. Each name adds a replica id to the document, and each call reads all
    /// ids. [`Migrations::runs`] tells whether a run has lost.
    ///
    /// # Errors
    /// As [`Delta::initial`].
    #[doc(alias = "migrate")]
    pub fn migration<E: From<InitialError>>(
        doc: &Doc<T>,
        name: &str,
        write: impl Fn(T::Editor<'_>) -> Result<(), E>,
    ) -> Result<Self, E> {
        let runs = runs_of(doc, name);
        if !runs.is_empty() {
            return Ok(remove_losers(doc, &runs));
        }
        Self::content_addressed(write, |content, hash| {
            let size = u128::from(content.live().len().min((1 << SIZE_BITS) - 1));
            let hash = hash.as_u128() >> (u128::BITS - CONTENT_BITS);
            ReplicaId::from_u128(name_prefix(name) | size << CONTENT_BITS | hash)
        })
    }
}

/// The names of [migrations](Delta::migration). An engine keeps them to remove losing runs that arrive later.
#[derive(Clone, Debug, Default)]
pub struct Migrations {
    prefixes: BTreeSet<u128>,
}

impl Migrations {
    /// Returns the number of different runs of a migration that a document has seen.
    ///
    /// With more than one, replicas have migrated different data. Compare the old fields with the new ones before you drop them.
    #[must_use]
    pub fn runs<T: Crdt>(doc: &Doc<T>, name: &str) -> usize {
        runs_of(doc, name).len()
    }

    /// Registers the name of a migration.
    pub fn insert(&mut self, name: &str) {
        self.prefixes.insert(name_prefix(name));
    }

    /// Returns a delta that removes the losing runs of all registered migrations. It is empty if they have no live
    /// entries.
    pub fn repair<T: Crdt>(&self, doc: &Doc<T>) -> Delta<T> {
        remove_losers(doc, &self.all_runs(doc))
    }

    /// Drops the entries of losing runs from an undo log, so that an undo cannot restore them alongside the winner.
    ///
    /// Call it before an undo or a redo. A node does this itself.
    pub fn repair_log<T: Crdt>(&self, doc: &Doc<T>, log: &mut UndoLog<T>) {
        let runs = self.all_runs(doc);
        log.forget_removed(
            &losers(&runs).filter_map(|run| Some((run, doc.seen_seqs(run)?.clone()))).collect(),
        );
    }

    fn all_runs<T: Crdt>(&self, doc: &Doc<T>) -> Vec<ReplicaId> {
        doc.replicas_where(|id| self.prefixes.contains(&run_prefix(id)))
    }
}

fn name_prefix(name: &str) -> u128 {
    SipHasher24::new_with_key(b"crdt-core/migrat").hash(name.as_bytes()).as_u128() & !RUN_MASK
}

fn run_prefix(run: ReplicaId) -> u128 {
    run.as_u128() & !RUN_MASK
}

fn runs_of<T: Crdt>(doc: &Doc<T>, name: &str) -> Vec<ReplicaId> {
    let wanted = name_prefix(name);
    doc.replicas_where(|id| run_prefix(id) == wanted)
}

/// Returns all runs except the last of each name. `runs` must be sorted.
fn losers(runs: &[ReplicaId]) -> impl Iterator<Item = ReplicaId> {
    runs.windows(2).filter(|pair| run_prefix(pair[0]) == run_prefix(pair[1])).map(|pair| pair[0])
}

fn remove_losers<T: Crdt>(doc: &Doc<T>, runs: &[ReplicaId]) -> Delta<T> {
    let dead: CausalContext = losers(runs)
        .filter(|loser| doc.has_entries_of(*loser))
        .filter_map(|loser| Some((loser, doc.seen_seqs(loser)?.clone())))
        .collect();
    Delta::new(Vec::new(), dead)
}
