//! Structural validation of a client's change: the checks that need only the document.

use alloc::format;
use alloc::vec::Vec;

use crate::clock::{CausalContext, Stamp};
use crate::codec::{Unreadable, Wire};
use crate::doc::{Delta, Doc, Objection, Offered};
use crate::dot::{Dot, ReplicaId};
use crate::view::{Flaw, Vetting, runs};

/// The highest sequence number that a client replica may use. It bounds the sums of counters.
const MAX_SEQ: u64 = 1 << 40;

/// The validated part of a client's change, which may be merged into a document.
#[derive(Debug)]
pub struct Screened<T: Wire> {
    pub(super) delta: Delta<T>,
    pub(crate) removed: Delta<T>,
    /// The client's replica ids that get new dots.
    pub(crate) clients: Vec<ReplicaId>,
    is_whole: bool,
    has_moot: bool,
    overtakes: bool,
}

impl<T: Wire> Screened<T> {
    /// Returns whether nothing remains to be written.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.delta.is_empty()
    }

    /// Returns whether the document contains the whole change once this part is merged. If not, the rest depends on
    /// data that the document lacks.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.is_whole
    }

    /// Returns whether an entry was dropped as [obsolete](Flaw::Moot). That decision can be wrong during a state
    /// transfer, which delivers a removal and its replacement at different times.
    #[must_use]
    pub fn has_moot(&self) -> bool {
        self.has_moot
    }

    /// Returns whether the change arrived out of order: it removes entries of an earlier change from the same client,
    /// which the document lacks.
    #[must_use]
    pub fn overtakes(&self) -> bool {
        self.overtakes
    }

    /// Returns this part as the input for the application's validation rule.
    #[must_use]
    #[inline(never)]
    pub fn offered(&self) -> Offered<'_, T> {
        Offered { added: &self.delta, removed: self.removed.clone() }
    }
}

/// # Validating the changes of client replicas
impl<T: Wire> Doc<T> {
    /// Validates a change from a client replica, and returns the part that cannot affect later writes of other
    /// replicas.
    ///
    /// The client has proved that it owns the ids in `own`, which must be sorted. The result omits duplicate entries,
    /// and entries and removals that refer to unseen data. `latest` is the highest timestamp that the host's clock
    /// allows. A higher one is accepted only up to the successor of a timestamp that the change replaces. `read`
    /// receives the number of entries read from the document, because a few bytes of input can refer to all of them.
    ///
    /// # Errors
    /// If an honest client could not have written the change, or if its timestamps are too far ahead.
    #[doc(hidden)]
    #[doc(alias = "validate")]
    pub fn screen(
        &self,
        change: Delta<T>,
        own: &[ReplicaId],
        latest: Stamp,
        read: &mut usize,
    ) -> Result<Screened<T>, Objection> {
        let has_seen = |dot: Dot| self.seen_seqs(dot.replica).is_some_and(|seen| seen.contains(dot.seq));
        let vetting = Vetting { has_seen: &has_seen, client_ids: own, is_removal: false, is_nested: false };
        check_dots(change.unreadable(), &change.live(), &change.dead, vetting)?;
        let removed = self.entries_of(&change.dead);
        *read = removed.entries.len();
        for (dot, entry) in removed.entries.iter() {
            self.validate_entry(*dot, entry, Vetting { is_removal: true, ..vetting })?;
        }
        let mut dead = removed.live();
        let seen = |id| self.seen_seqs(id);
        let (mut clients, has_all) = add_unseen(&mut dead, &change.dead, &seen, vetting);
        let mut is_whole = has_all && !self.has_unreadable_among(&change.dead);
        let overtakes = !clients.is_empty();
        let mut unseen = Vec::new();
        let mut entries = Vec::new();
        runs::extend_without::<T>(&mut unseen, change.entries.into_vec(), &seen);
        let has_seen_removed = is_whole;
        let mut has_moot = false;
        for (dot, entry) in unseen {
            match self.validate_entry(dot, &entry, vetting)? {
                None => entries.push((dot, entry)),
                Some(Flaw::Moot) if has_seen_removed => has_moot |= dead.insert(dot),
                Some(_) => {
                    is_whole = false;
                    continue;
                }
            }
            if clients.last() != Some(&dot.replica) {
                clients.push(dot.replica);
            }
        }
        clients.sort_unstable();
        clients.dedup();
        let delta = Delta::new(entries, dead);
        check_stamps(&mut delta.stamps(), &mut removed.stamps(), latest)?;
        Ok(Screened { delta, removed, clients, is_whole, has_moot, overtakes })
    }

    /// Validates one entry, and returns the reason to omit it, if any. A forbidden entry is an error.
    #[inline(never)]
    fn validate_entry(
        &self,
        dot: Dot,
        entry: &T::Entry,
        vetting: Vetting<'_>,
    ) -> Result<Option<Flaw>, Objection> {
        match T::vet(Some(self), entry, dot, vetting) {
            Err(Flaw::Forbidden(what)) => Err(format!("a client replica cannot {what}").into()),
            vetted => Ok(vetted.err()),
        }
    }
}

/// Adds to `out` the dots in `dead` that belong to the client and are unseen. Returns their replica ids, and whether
/// all other dots in `dead` were seen.
fn add_unseen(
    out: &mut CausalContext,
    dead: &CausalContext,
    seen: &runs::SeqLookup<'_>,
    vetting: Vetting<'_>,
) -> (Vec<ReplicaId>, bool) {
    let mut clients = Vec::new();
    let mut has_all = true;
    for (id, seqs) in dead.iter() {
        let unseen = seen(id).map_or_else(|| seqs.clone(), |seen| seqs.difference(seen));
        if !vetting.is_own(id) {
            has_all &= unseen.is_empty();
        } else if !unseen.is_empty() {
            for (first, last) in unseen.iter() {
                out.insert_range(id, first, last);
            }
            clients.push(id);
        }
    }
    (clients, has_all)
}

/// Rejects unreadable values, entries of other writers, and sequence numbers above `MAX_SEQ`.
fn check_dots(
    unreadable: Vec<Unreadable>,
    live: &CausalContext,
    dead: &CausalContext,
    vetting: Vetting<'_>,
) -> Result<(), Objection> {
    if let Some(unreadable) = unreadable.first() {
        return Err(format!("the server cannot read a value: {unreadable}").into());
    }
    if !live.iter().all(|(id, _)| vetting.is_own(id)) {
        return Err(
            "the change has entries of another writer, for example from an import or an earlier release; a client may send only its own writes"
                .into(),
        );
    }
    if vetting.client_ids.iter().any(|id| live.max(*id).max(dead.max(*id)) > MAX_SEQ) {
        return Err("the change has a sequence number above the limit for a client replica".into());
    }
    Ok(())
}

type Stamps<'a> = &'a mut dyn Iterator<Item = Stamp>;

/// Defers a change with timestamps from the future, which would win against later writes of other replicas.
fn check_stamps(added: Stamps<'_>, removed: Stamps<'_>, latest: Stamp) -> Result<(), Objection> {
    let allowed = removed.map(Stamp::next).fold(latest, Stamp::max);
    let Some(stamp) = added.max().filter(|stamp| *stamp > allowed) else { return Ok(()) };
    let seconds = (stamp.millis() - latest.millis()).div_ceil(1000);
    Err(Objection::Later(format!(
        "the clock of this device was ahead, so the change is deferred for {seconds} s"
    )))
}

impl<T: Wire> Offered<'_, T> {
    /// Returns the size of the change as an update, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        // Ignoring an error is safe: either the change was decoded from bytes, or its writer reports the error.
        self.added.encode().map_or(0, |bytes| bytes.len())
    }
}
