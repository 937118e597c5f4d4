//! An index of the receipts of one document.

use alloc::borrow::ToOwned;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use super::receipt::Receipt;
use super::screen::Screened;
use crate::clock::{CausalContext, Intervals};
use crate::codec::Wire;
use crate::doc::{Delta, Doc, Objection};
use crate::dot::{Dot, ReplicaId};
use crate::replica::Replica;
use crate::view::Crdt;

/// The cost of a new replica id in bytes. Each member keeps it for good.
const ID_COST: u64 = 256;
/// The pause between two measurements of one user's data, and the further pause for each MiB of it.
const MEASURE_PAUSE: Duration = Duration::from_secs(1);

/// The receipts of one document, by guest and by user. It holds no data of its own.
///
/// Call [`note`](Ledger::note) before each merge. The other methods read the document again if receipts were removed.
#[derive(Default)]
pub struct Ledger {
    /// `None` if the document has no receipts.
    index: Option<Box<Index>>,
    is_current: bool,
}

#[derive(Default)]
struct Index {
    /// The dots of the receipts themselves.
    dots: CausalContext,
    /// Runs of admitted dots that do not overlap: by their first dot, the last number and the first known hash.
    admitted: BTreeMap<Dot, (u64, [u8; 32])>,
    /// The dots that have two hashes, until they are voided.
    forked: CausalContext,
    users: BTreeMap<String, User>,
    /// The ids of all guests.
    guests: BTreeSet<ReplicaId>,
    /// The number of receipts that are not the last one of their guest and user.
    spare: usize,
}

#[derive(Default)]
struct User {
    guests: BTreeSet<ReplicaId>,
    receipt_bytes: u64,
    /// The bytes at the last measurement plus all costs since, and the earliest time of the next one.
    held: Option<(u64, Duration)>,
}

impl Ledger {
    /// Adds a delta. Call it directly before the delta is merged into this document.
    pub fn note<T: Crdt>(&mut self, doc: &Doc<T>, delta: &Delta<T>) {
        for (dot, entry) in delta.entries.iter() {
            let Some(entry) = T::opaque(entry) else { continue };
            let Some(receipt) = Receipt::read(entry) else { continue };
            if !doc.seen_of(dot.replica).is_some_and(|seen| seen.contains(dot.seq)) {
                self.index.get_or_insert_default().add(*dot, &receipt, entry.bytes.len());
            }
        }
        if let Some(index) = &self.index {
            self.is_current &= delta.dead.intersection(&index.dots).is_empty();
        }
    }

    fn index<T: Crdt>(&mut self, doc: &Doc<T>) -> Option<&mut Index> {
        if !core::mem::replace(&mut self.is_current, true) {
            let old = self.index.take().unwrap_or_default();
            for (dot, entry) in doc.opaque_entries() {
                if let Some(receipt) = Receipt::read(entry) {
                    self.index.get_or_insert_default().add(dot, &receipt, entry.bytes.len());
                }
            }
            if let Some(index) = &mut self.index {
                index.forked.union_with(&old.forked);
                index
                    .users
                    .iter_mut()
                    .for_each(|(name, user)| user.held = old.users.get(name).and_then(|it| it.held));
            }
        }
        self.index.as_deref_mut()
    }

    /// Checks that no other user has written under these ids.
    ///
    /// # Errors
    /// If one has.
    pub fn check_owner<T: Crdt>(
        &mut self,
        doc: &Doc<T>,
        user: &str,
        own: &[ReplicaId],
    ) -> Result<(), Objection> {
        let Some(index) = self.index(doc) else { return Ok(()) };
        let is_theirs = |id: &ReplicaId| index.guests.contains(id) && !index.has(user, *id);
        if own.iter().any(is_theirs) { Err("another user has made this change".into()) } else { Ok(()) }
    }

    /// Adds receipts to a screened change, under dots of the host. `digest` is the hash of the offered bytes.
    ///
    /// The entries, ids and receipts of one user may take `quota` bytes in the document. A change always fits if it has no new
    /// dots, or frees as much as it adds. `now` is a monotonic time.
    ///
    /// # Errors
    /// If the user is at the quota, or the type of the document is no struct.
    pub fn seal<T: Wire>(
        &mut self,
        writing: (&Doc<T>, &mut Replica),
        change: Screened<T>,
        (user, digest): (&str, [u8; 32]),
        limit: (u64, Duration),
    ) -> Result<Delta<T>, Objection> {
        let added = change.delta.live();
        self.seal_group(writing, change, (user, &[(digest, added)]), limit)
    }

    /// Works like [`seal`](Ledger::seal) for the sum of one or more changes. Each has its hash, and the dots that it adds.
    ///
    /// A dot gets the hash of its own change, because another host can admit that change alone or in another group.
    ///
    /// # Errors
    /// As [`seal`](Ledger::seal).
    pub fn seal_group<T: Wire>(
        &mut self,
        (doc, host): (&Doc<T>, &mut Replica),
        change: Screened<T>,
        (user, changes): (&str, &[([u8; 32], CausalContext)]),
        (quota, now): (u64, Duration),
    ) -> Result<Delta<T>, Objection> {
        if change.guests.is_empty() {
            return Ok(change.delta);
        }
        let Screened { mut delta, guests, removed, .. } = change;
        self.index(doc);
        let mut unused = Index::default();
        let index = self.index.as_deref_mut().unwrap_or(&mut unused);
        let new_ids = guests.iter().filter(|guest| !index.has(user, **guest)).count() as u64;
        let mut size = bytes_of(&delta) + new_ids * ID_COST;
        let mut receipts = receipts(user, &guests, changes, &delta.live());
        for receipt in &mut receipts {
            receipt.cost = core::mem::take(&mut size) + receipt.bytes().len() as u64;
        }
        let cost = receipts.iter().map(|receipt| receipt.cost).sum();
        index.check_quota(doc, user, cost, (quota, now)).or_else(|objection| {
            let own = removed.entries.into_iter().filter(|(dot, _)| index.has(user, dot.replica));
            let freed = bytes_of(&Delta::<T>::new(own.collect::<Vec<_>>(), CausalContext::default()));
            if cost <= freed { Ok(()) } else { Err(objection) }
        })?;
        let first = host.next_seq(doc.last_seen(host.id()));
        let entries =
            receipts.iter().zip(first..).map(|(it, seq)| Some((Dot::new(host.id(), seq), it.entry::<T>()?)));
        let entries: Vec<_> =
            entries.collect::<Option<_>>().ok_or("the type of this document is no struct")?;
        host.advance(first + entries.len() as u64, host.hlc());
        delta.merge(Delta::new(entries, CausalContext::default()));
        Ok(delta)
    }

    /// Returns whether [`void`](Ledger::void) may return something.
    #[must_use]
    pub fn may_void(&self) -> bool {
        !self.is_current || self.index.as_ref().is_some_and(|index| !index.forked.is_empty())
    }

    /// Returns the removal of at most `most` runs of dots that two hosts have admitted with different contents, and their users.
    /// Each dot is returned once, so merge the result. Call it again until it returns `None`.
    pub fn void<T: Crdt>(&mut self, doc: &Doc<T>, most: usize) -> Option<(Delta<T>, Vec<String>)> {
        let index = self.index(doc).filter(|index| !index.forked.is_empty())?;
        let news = doc.news_in(Delta::new(Vec::new(), core::mem::take(&mut index.forked))).dead;
        let runs = news.iter().flat_map(|(id, seqs)| seqs.iter().map(move |run| (id, run)));
        let mut forked = CausalContext::default();
        runs.take(most).for_each(|(id, (first, last))| _ = forked.insert_range(id, first, last));
        index.forked = news.difference(&forked);
        let has_forked = |user: &User| forked.iter().any(|(id, _)| user.guests.contains(&id));
        let users =
            index.users.iter().filter(|(_, user)| has_forked(user)).map(|(name, _)| name.clone()).collect();
        Some((Delta::new(Vec::new(), forked), users)).filter(|(void, _)| !void.is_empty())
    }

    /// Returns whether an agreement of all members would make a receipt [spare](Ledger::spare).
    #[must_use]
    pub fn has_spare(&self) -> bool {
        self.index.as_ref().is_some_and(|index| index.spare > 0)
    }

    /// Returns the removal of about `most` receipts that all members have seen. The highest of each guest and user stays.
    ///
    /// All members must have stored `stable`, and this document must have all that they wrote before. The removal repeats the
    /// voids, so that no member loses their evidence first.
    pub fn spare<T: Crdt>(doc: &Doc<T>, stable: &CausalContext, most: usize) -> Delta<T> {
        let (mut all, mut kept, mut spare) = (Index::default(), BTreeMap::new(), Vec::new());
        for (dot, entry) in doc.opaque_entries() {
            let Some(receipt) = Receipt::read(entry) else { continue };
            all.admit(&receipt);
            if stable.contains(dot) {
                let highest = kept.entry((receipt.guest, receipt.user)).or_insert(dot);
                spare.extend((*highest != dot).then(|| dot.min(*highest)));
                *highest = dot.max(*highest);
            }
        }
        let mut dead: CausalContext = spare.into_iter().take(most).collect();
        if !dead.is_empty() {
            dead.union_with(&all.forked);
        }
        Delta::new(Vec::new(), dead)
    }
}

/// Returns a receipt for the live dots of each change, and at least one for each guest. They have no cost yet.
fn receipts<'a>(
    user: &'a str,
    guests: &[ReplicaId],
    changes: &[([u8; 32], CausalContext)],
    live: &CausalContext,
) -> Vec<Receipt<'a>> {
    let mut all = Vec::new();
    for (digest, added) in changes {
        for (guest, seqs) in added.intersection(live).iter() {
            all.push(Receipt { guest, digest: *digest, cost: 0, user, seqs: seqs.clone() });
        }
    }
    let digest = changes.first().map_or([0; 32], |(digest, _)| *digest);
    for guest in guests.iter().filter(|guest| live.get(**guest).is_none()) {
        all.push(Receipt { guest: *guest, digest, cost: 0, user, seqs: Intervals::default() });
    }
    all
}

impl Index {
    fn has(&self, user: &str, guest: ReplicaId) -> bool {
        self.users.get(user).is_some_and(|user| user.guests.contains(&guest))
    }

    fn add(&mut self, dot: Dot, receipt: &Receipt<'_>, bytes: usize) {
        self.dots.insert(dot);
        self.guests.insert(receipt.guest);
        self.admit(receipt);
        if !self.users.contains_key(receipt.user) {
            self.users.insert(receipt.user.to_owned(), User::default());
        }
        let Some(user) = self.users.get_mut(receipt.user) else { return };
        self.spare += usize::from(!user.guests.insert(receipt.guest));
        user.receipt_bytes += bytes as u64;
        if let Some((held, _)) = &mut user.held {
            *held = held.saturating_add(receipt.cost);
        }
    }

    /// Compares the dots of a receipt with those of all others.
    fn admit(&mut self, Receipt { guest, digest, seqs, .. }: &Receipt<'_>) {
        for (first, last) in seqs.iter() {
            let earlier = self.admitted.range(Dot::new(*guest, 0)..=Dot::new(*guest, last)).rev();
            let mut common = Intervals::default();
            for (from, (to, other)) in earlier.take_while(|(_, (to, _))| *to >= first) {
                let (from, to) = (from.seq.max(first), last.min(*to));
                common.insert_range(from, to);
                if other != digest {
                    self.forked.insert_range(*guest, from, to);
                }
            }
            common.for_each_gap(first, last, |from, to| {
                _ = self.admitted.insert(Dot::new(*guest, from), (to, *digest))
            });
        }
    }

    /// Costs only add up. So the data of a user is measured again before a change has to wait.
    fn check_quota<T: Wire>(
        &mut self,
        doc: &Doc<T>,
        name: &str,
        cost: u64,
        (quota, now): (u64, Duration),
    ) -> Result<(), Objection> {
        let held = self.users.get_mut(name).map_or(0, |user| match user.held {
            Some((held, next)) if held.saturating_add(cost) <= quota || now < next => held,
            _ => {
                let held = user.measure(doc);
                let pause = MEASURE_PAUSE.saturating_mul(u32::try_from((held >> 20) + 1).unwrap_or(u32::MAX));
                user.held = Some((held, now.saturating_add(pause)));
                held
            }
        });
        if held.saturating_add(cost) <= quota {
            return Ok(());
        }
        let text = format!(
            "you have {held} bytes in this document, this change adds {cost}, and the quota is {quota}"
        );
        Err(Objection::Later(text))
    }
}

impl User {
    fn measure<T: Wire>(&self, doc: &Doc<T>) -> u64 {
        let seen = self.guests.iter().filter_map(|id| Some((*id, doc.seen_of(*id)?.clone())));
        let seen: CausalContext = seen.collect();
        let mut data = doc.entries_of(&seen);
        data.dead = seen.difference(&data.live());
        bytes_of(&data) + self.receipt_bytes + ID_COST * self.guests.len() as u64
    }
}

/// These entries were decoded or encoded before, so there is no error.
fn bytes_of<T: Wire>(delta: &Delta<T>) -> u64 {
    delta.encode_compact().map_or(0, |bytes| bytes.len() as u64)
}

impl fmt::Debug for Ledger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ledger").finish_non_exhaustive()
    }
}
