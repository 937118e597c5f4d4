//! An index of a document's receipts. It enforces per-user storage quotas, and detects dots that were admitted twice
//! with different content.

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
use crate::codec::{Limits, Reader, Wire};
use crate::doc::{Delta, Doc, Objection};
use crate::dot::{Dot, ReplicaId};
use crate::replica::Replica;
use crate::view::runs::SeqsOf;
use crate::view::{Crdt, Look, Opaque};

/// The quota cost of a new replica id in bytes. Every member stores the id forever.
const ID_COST: u64 = 256;
/// The minimum interval between two measurements of one user's data. Each MiB of that data extends it by the same
/// amount.
const MEASURE_PAUSE: Duration = Duration::from_secs(1);

/// An index of one document's receipts, by client replica and by user. It can always be rebuilt from the document.
///
/// Call [`note`](Ledger::note) before each merge. If receipts were removed, the other methods rebuild the index.
#[derive(Default)]
pub struct Ledger {
    /// `None` if the document has no receipts.
    index: Option<Box<Index>>,
    /// False if the index must be rebuilt before its next use.
    is_current: bool,
}

#[derive(Default)]
struct Index {
    /// The dots of the receipts themselves.
    dots: CausalContext,
    /// Disjoint runs of admitted dots. Maps each run's first dot to its last sequence number and the first hash seen
    /// for it.
    admitted: BTreeMap<Dot, (u64, [u8; 32])>,
    /// The dots that were admitted with two different hashes, and have not been removed yet.
    forked: CausalContext,
    users: BTreeMap<String, User>,
    /// The ids of all client replicas.
    guests: BTreeSet<ReplicaId>,
    /// The number of receipts that are not the last one of their client and user, and so may be garbage-collected.
    spare: usize,
}

#[derive(Default)]
struct User {
    guests: BTreeSet<ReplicaId>,
    receipt_bytes: u64,
    /// The estimated usage in bytes (the last measurement plus all costs since), and the earliest time of the next
    /// measurement.
    held: Option<(u64, Duration)>,
}

type IsOwn<'a> = dyn Fn(ReplicaId) -> bool + 'a;

/// The inputs of a quota check. The callbacks are lazy, and hide the document's type.
struct Sizes<'a> {
    /// The bytes that the change adds.
    added: u64,
    /// Returns the bytes that the change removes from the entries of the selected replicas.
    freed: &'a dyn Fn(&IsOwn<'_>) -> u64,
    /// Returns the bytes that the document stores under these dots.
    held: &'a dyn Fn(&CausalContext) -> u64,
    seen: &'a SeqsOf<'a>,
}

impl Ledger {
    /// Indexes the receipts in a delta. Call it directly before the delta is merged into this document.
    pub fn note<T: Crdt>(&mut self, doc: &Doc<T>, delta: &Delta<T>) {
        for (dot, entry) in delta.entries.iter() {
            let Some(entry) = T::opaque(entry) else { continue };
            if !doc.seen_of(dot.replica).is_some_and(|seen| seen.contains(dot.seq)) {
                self.add(*dot, entry);
            }
        }
        if let Some(index) = &self.index {
            self.is_current &= delta.dead.intersection(&index.dots).is_empty();
        }
    }

    /// Indexes the receipts in a state transfer. Call it directly before its entries are merged into this document.
    #[doc(hidden)]
    pub fn note_entries<T: Crdt>(&mut self, doc: &Doc<T>, entries: &Doc<T>) {
        for (dot, receipt, bytes) in Receipt::all(entries.look()) {
            if !doc.seen_of(dot.replica).is_some_and(|seen| seen.contains(dot.seq)) {
                self.index.get_or_insert_default().add(dot, &receipt, bytes);
            }
        }
    }

    fn add(&mut self, dot: Dot, entry: &Opaque) {
        let Some(receipt) = Receipt::read(entry) else { return };
        self.index.get_or_insert_default().add(dot, &receipt, entry.bytes.len());
    }

    /// Returns the index, after rebuilding it if it is stale. Pending conflicts and usage estimates survive a rebuild.
    fn index(&mut self, root: Look<'_>) -> Option<&mut Index> {
        if !core::mem::replace(&mut self.is_current, true) {
            let old = self.index.take().unwrap_or_default();
            for (dot, receipt, bytes) in Receipt::all(root) {
                self.index.get_or_insert_default().add(dot, &receipt, bytes);
            }
            if let Some(index) = &mut self.index {
                index.forked.union_with(&old.forked);
                for (name, user) in &mut index.users {
                    user.held = old.users.get(name).and_then(|old_user| old_user.held);
                }
            }
        }
        self.index.as_deref_mut()
    }

    /// Checks that no other user has written under these ids.
    ///
    /// # Errors
    /// If another user has written under one of the ids.
    pub fn check_owner<T: Crdt>(
        &mut self,
        doc: &Doc<T>,
        user: &str,
        own: &[ReplicaId],
    ) -> Result<(), Objection> {
        let Some(index) = self.index(doc.look()) else { return Ok(()) };
        let has_other_owner = own.iter().any(|id| index.guests.contains(id) && !index.has(user, *id));
        if has_other_owner { Err("another user has made this change".into()) } else { Ok(()) }
    }

    /// Returns whether a receipt identifies this id as a client replica.
    #[cfg(feature = "derive")]
    pub(crate) fn is_of_guest(&mut self, root: Look<'_>, id: ReplicaId) -> bool {
        self.index(root).is_some_and(|index| index.guests.contains(&id))
    }

    /// Adds receipts to a screened change, under dots of the host. `digest` is the hash of the submitted bytes.
    ///
    /// The entries, ids and receipts of one user may take `quota` bytes in the document. A change always fits if it has
    /// no new dots, or removes as much as it adds. `now` is a monotonic time.
    ///
    /// # Errors
    /// If the change exceeds the user's quota, or the document's type is not a struct.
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

    /// Works like [`seal`](Ledger::seal) for a merged batch of changes. Each change comes with its hash and the dots
    /// that it adds.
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
        self.index(doc.look());
        let charged = delta
            .renamed(delta.dead.clone(), &|dot| guests.binary_search(&dot.replica).is_ok().then_some(dot));
        let sizes = Sizes {
            added: bytes_of(&charged),
            freed: &|is_own| {
                bytes_of(
                    &removed.renamed(CausalContext::default(), &|dot| is_own(dot.replica).then_some(dot)),
                )
            },
            held: &|seen| {
                let mut data = doc.entries_of(seen);
                data.dead = seen.difference(&data.live());
                bytes_of(&data)
            },
            seen: &|id| doc.seen_of(id),
        };
        let receipts = receipts(user, &guests, changes, &charged.live());
        let receipts = self.charge((user, &guests), receipts, &sizes, (quota, now))?;
        let first = host.next_seq(doc.last_seen(host.id()));
        let mut entries = Vec::new();
        for (bytes, seq) in receipts.iter().zip(first..) {
            match T::decode_entry(&mut Reader::new(bytes, &Limits::TRUSTED)) {
                Ok(entry) if T::opaque(&entry).is_some() => entries.push((Dot::new(host.id(), seq), entry)),
                _ => return Err("the type of this document is no struct".into()),
            }
        }
        host.advance(first + entries.len() as u64, host.hlc());
        delta.merge(Delta::new(entries, CausalContext::default()));
        Ok(delta)
    }

    /// Assigns costs to the receipts and checks the quota. Returns the receipts as encoded entries.
    fn charge(
        &mut self,
        (user, guests): (&str, &[ReplicaId]),
        mut receipts: Vec<Receipt<'_>>,
        sizes: &Sizes<'_>,
        limit: (u64, Duration),
    ) -> Result<Vec<Vec<u8>>, Objection> {
        let mut unused = Index::default();
        let index = self.index.as_deref_mut().unwrap_or(&mut unused);
        let new_ids = guests.iter().filter(|guest| !index.has(user, **guest)).count() as u64;
        let mut size = sizes.added + new_ids * ID_COST;
        // The first receipt carries the cost of the whole change, so that it is counted once.
        for receipt in &mut receipts {
            receipt.cost = core::mem::take(&mut size) + receipt.bytes().len() as u64;
        }
        let cost = receipts.iter().map(|receipt| receipt.cost).sum();
        match index.check_quota(sizes, user, cost, limit) {
            Err(objection) if cost > (sizes.freed)(&|id| index.has(user, id)) => Err(objection),
            _ => Ok(receipts.iter().map(Receipt::entry).collect()),
        }
    }

    /// Returns whether [`void`](Ledger::void) may find conflicting dots to remove.
    #[must_use]
    pub fn may_void(&self) -> bool {
        !self.is_current || self.index.as_ref().is_some_and(|index| !index.forked.is_empty())
    }

    /// Returns a delta that removes dots which two hosts have admitted with different content, and the affected users.
    /// The delta covers at most `max_runs` runs. Each dot is returned only once, so merge the result. Repeat until the
    /// call returns `None`.
    pub fn void<T: Crdt>(&mut self, doc: &Doc<T>, most: usize) -> Option<(Delta<T>, Vec<String>)> {
        let index = self.index(doc.look()).filter(|index| !index.forked.is_empty())?;
        let (forked, users) = index.void(&doc.news_among(&index.forked, &doc.context()), most)?;
        Some((Delta::new(Vec::new(), forked), users))
    }

    /// Returns whether the document is known to have no receipt.
    #[doc(hidden)]
    #[must_use]
    pub fn is_blank(&self) -> bool {
        self.is_current && self.index.is_none()
    }

    /// Returns whether a receipt could be [garbage-collected](Ledger::spare) once it is causally stable.
    #[must_use]
    pub fn has_spare(&self) -> bool {
        self.index.as_ref().is_some_and(|index| index.spare > 0)
    }

    /// Garbage-collects receipts: returns a delta that removes about `limit` causally stable ones. The receipt with the
    /// highest dot of each client and user stays.
    ///
    /// All members must have stored `stable`, and this document must contain all their earlier writes. The delta also
    /// removes the conflicting dots again, so that no member loses the evidence of a conflict before it has removed
    /// them.
    #[doc(alias = "garbage collection")]
    pub fn spare<T: Crdt>(doc: &Doc<T>, stable: &CausalContext, most: usize) -> Delta<T> {
        Delta::new(Vec::new(), Self::spare_dots(doc.look(), stable, most))
    }

    fn spare_dots(root: Look<'_>, stable: &CausalContext, most: usize) -> CausalContext {
        let mut all = Index::default();
        let mut kept = BTreeMap::new();
        let mut spare = Vec::new();
        for (dot, receipt, _) in Receipt::all(root) {
            all.admit(&receipt);
            if stable.contains(dot) {
                let highest = kept.entry((receipt.guest, receipt.user)).or_insert(dot);
                if *highest != dot {
                    spare.push(dot.min(*highest));
                }
                *highest = dot.max(*highest);
            }
        }
        let mut dead: CausalContext = spare.into_iter().take(most).collect();
        if !dead.is_empty() {
            dead.union_with(&all.forked);
        }
        dead
    }
}

/// Returns a receipt for the live dots of each change, and at least one for each client. Their costs are still zero.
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

    /// Returns up to `max_runs` runs of `pending`, and their users. The other runs stay in `conflicting`.
    fn void(&mut self, news: &CausalContext, most: usize) -> Option<(CausalContext, Vec<String>)> {
        let runs = news.iter().flat_map(|(id, seqs)| seqs.iter().map(move |run| (id, run)));
        let mut forked = CausalContext::default();
        for (id, (first, last)) in runs.take(most) {
            forked.insert_range(id, first, last);
        }
        self.forked = news.difference(&forked);
        let mut users = Vec::new();
        for (name, user) in &self.users {
            if forked.iter().any(|(id, _)| user.guests.contains(&id)) {
                users.push(name.clone());
            }
        }
        (!forked.is_empty()).then_some((forked, users))
    }

    /// Records the dots of a receipt. A dot that another receipt admitted with a different hash becomes conflicting.
    fn admit(&mut self, Receipt { guest, digest, seqs, .. }: &Receipt<'_>) {
        for (first, last) in seqs.iter() {
            let earlier = self.admitted.range(Dot::new(*guest, 0)..=Dot::new(*guest, last)).rev();
            let mut common = Intervals::default();
            for (from, (to, other)) in earlier.take_while(|(_, (to, _))| *to >= first) {
                let from = from.seq.max(first);
                let to = last.min(*to);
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

    /// Checks that `cost` fits into the user's quota. The estimate only grows, so the usage is measured again before a
    /// change is deferred, unless the last measurement is too recent.
    fn check_quota(
        &mut self,
        sizes: &Sizes<'_>,
        name: &str,
        cost: u64,
        (quota, now): (u64, Duration),
    ) -> Result<(), Objection> {
        let held = self.users.get_mut(name).map_or(0, |user| match user.held {
            Some((held, next)) if held.saturating_add(cost) <= quota || now < next => held,
            _ => {
                let seen = user.guests.iter().filter_map(|id| Some((*id, (sizes.seen)(*id)?.clone())));
                let ids = ID_COST * user.guests.len() as u64;
                let held = (sizes.held)(&seen.collect()) + user.receipt_bytes + ids;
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

/// Returns the encoded size of a delta. Encoding cannot fail, because its entries were decoded or encoded before.
#[inline(never)]
fn bytes_of<T: Wire>(delta: &Delta<T>) -> u64 {
    delta.encode_compact().map_or(0, |bytes| bytes.len() as u64)
}

impl fmt::Debug for Ledger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ledger").finish_non_exhaustive()
    }
}
