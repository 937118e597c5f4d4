//! The checks of a change that need only the document.

use alloc::format;
use alloc::vec::Vec;

use crate::clock::{CausalContext, Stamp};
use crate::codec::{Unreadable, Wire};
use crate::doc::{Delta, Doc, Objection, Offered};
use crate::dot::{Dot, ReplicaId};
use crate::view::{Flaw, Vetting, runs};

/// The highest number of a guest's dot. It limits the sums of counters.
const MAX_SEQ: u64 = 1 << 40;

/// The part of a change that may enter a document.
#[derive(Debug)]
pub struct Screened<T: Wire> {
    pub(super) delta: Delta<T>,
    pub(crate) removed: Delta<T>,
    /// The replica ids of the guest that get new dots.
    pub(crate) guests: Vec<ReplicaId>,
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

    /// Returns whether the document has all of the change after this part. The rest names data that it lacks.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.is_whole
    }

    /// Returns whether an entry was dropped as [moot](Flaw::Moot). That can be wrong during a state transfer, which brings a
    /// removal and its replacement at different times.
    #[must_use]
    pub fn has_moot(&self) -> bool {
        self.has_moot
    }

    /// Returns whether this removes entries of an earlier change of the guest that the document lacks.
    #[must_use]
    pub fn overtakes(&self) -> bool {
        self.overtakes
    }

    /// Returns this part for the rule of the application.
    #[must_use]
    #[inline(never)]
    pub fn offered(&self) -> Offered<'_, T> {
        Offered { added: &self.delta, removed: self.removed.clone() }
    }
}

/// # Checking the changes of guests
impl<T: Wire> Doc<T> {
    /// Returns the part of a guest's change that cannot affect later writes of others.
    ///
    /// The guest has proved that it owns the ids in `own`, which ascend. Seen entries are left out, and so are entries and
    /// removals that name unseen data. `latest` is the highest stamp that the clock of the host allows. A higher one may only
    /// follow a stamp that the change replaces. `read` gets the number of entries that this took from the document: a few bytes
    /// can name all of them.
    ///
    /// # Errors
    /// If no honest guest writes this change, or if it comes too early.
    pub fn screen(
        &self,
        change: Delta<T>,
        own: &[ReplicaId],
        latest: Stamp,
        read: &mut usize,
    ) -> Result<Screened<T>, Objection> {
        let has_seen = |dot: Dot| self.seen_of(dot.replica).is_some_and(|seen| seen.contains(dot.seq));
        let of = Vetting { has_seen: &has_seen, own, is_removal: false, is_nested: false };
        check_dots(change.unreadable(), &change.live(), &change.dead, of)?;
        let removed = self.entries_of(&change.dead);
        *read = removed.entries.len();
        for (dot, entry) in removed.entries.iter() {
            self.flaw(*dot, entry, Vetting { is_removal: true, ..of })?;
        }
        let mut dead = removed.live();
        let seen = |id| self.seen_of(id);
        let (mut guests, has_all) = add_unseen(&mut dead, &change.dead, &seen, of);
        let mut is_whole = has_all && !self.has_unread_among(&change.dead);
        let overtakes = !guests.is_empty();
        let mut unseen = Vec::new();
        let mut entries = Vec::new();
        runs::extend_without::<T>(&mut unseen, change.entries.into_vec(), &seen);
        let has_seen_removed = is_whole;
        let mut has_moot = false;
        for (dot, entry) in unseen {
            match self.flaw(dot, &entry, of)? {
                None => entries.push((dot, entry)),
                Some(Flaw::Moot) if has_seen_removed => has_moot |= dead.insert(dot),
                Some(_) => {
                    is_whole = false;
                    continue;
                }
            }
            if guests.last() != Some(&dot.replica) {
                guests.push(dot.replica);
            }
        }
        guests.sort_unstable();
        guests.dedup();
        let delta = Delta::new(entries, dead);
        check_stamps(&mut delta.stamps(), &mut removed.stamps(), latest)?;
        Ok(Screened { delta, removed, guests, is_whole, has_moot, overtakes })
    }

    /// Returns the flaw of an entry. A forbidden entry is an error.
    #[inline(never)]
    fn flaw(&self, dot: Dot, entry: &T::Entry, of: Vetting<'_>) -> Result<Option<Flaw>, Objection> {
        match T::vet(Some(self), entry, dot, of) {
            Err(Flaw::Forbidden(what)) => Err(format!("a guest cannot {what}").into()),
            vetted => Ok(vetted.err()),
        }
    }
}

/// Adds the guest's own unseen dots among `dead` to `to`. Returns their ids, and whether all other dots were seen.
fn add_unseen(
    to: &mut CausalContext,
    dead: &CausalContext,
    seen: &runs::SeqsOf<'_>,
    of: Vetting<'_>,
) -> (Vec<ReplicaId>, bool) {
    let mut guests = Vec::new();
    let mut has_all = true;
    for (id, seqs) in dead.iter() {
        let unseen = seen(id).map_or_else(|| seqs.clone(), |seen| seqs.difference(seen));
        if !of.is_own(id) {
            has_all &= unseen.is_empty();
        } else if !unseen.is_empty() {
            for (first, last) in unseen.iter() {
                to.insert_range(id, first, last);
            }
            guests.push(id);
        }
    }
    (guests, has_all)
}

fn check_dots(
    unreadable: Vec<Unreadable>,
    live: &CausalContext,
    dead: &CausalContext,
    of: Vetting<'_>,
) -> Result<(), Objection> {
    if let Some(unreadable) = unreadable.first() {
        return Err(format!("the server cannot read a value: {unreadable}").into());
    }
    if !live.iter().all(|(id, _)| of.is_own(id)) {
        return Err(
            "the change has entries of another writer, for example from an import or an earlier release"
                .into(),
        );
    }
    if of.own.iter().any(|id| live.max(*id).max(dead.max(*id)) > MAX_SEQ) {
        return Err("a guest cannot have written so many entries".into());
    }
    Ok(())
}

type Stamps<'a> = &'a mut dyn Iterator<Item = Stamp>;

fn check_stamps(added: Stamps<'_>, removed: Stamps<'_>, latest: Stamp) -> Result<(), Objection> {
    let allowed = removed.map(Stamp::next).fold(latest, Stamp::max);
    let Some(stamp) = added.max().filter(|stamp| *stamp > allowed) else { return Ok(()) };
    let seconds = (stamp.millis() - latest.millis()).div_ceil(1000);
    Err(Objection::Later(format!("the clock of this device was ahead, so the change waits for {seconds} s")))
}

impl<T: Wire> Offered<'_, T> {
    /// Returns the size of the change as an update, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        // The change was decoded, or its writer reports the error.
        self.added.encode().map_or(0, |bytes| bytes.len())
    }
}
