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
use crate::view::runs::SeqLookup;
use crate::view::{Crdt, Look, Opaque};

/// The quota cost of a new replica id in bytes. Every member stores the id forever.
const ID_COST: u64 = 256;
/// The minimum interval between two measurements of one user's data. Each MiB of that data extends it by the same
/// amount.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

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
    conflicting: CausalContext,
    users: BTreeMap<String, User>,
    /// The ids of all client replicas.
    clients: BTreeSet<ReplicaId>,
    /// The number of receipts that are not the last one of their client and user, and so may be garbage-collected.
    collectable: usize,
}

#[derive(Default)]
struct User {
    clients: BTreeSet<ReplicaId>,
    receipt_bytes: u64,
    /// The estimated usage in bytes (the last measurement plus all costs since), and the earliest time of the next
    /// measurement.
    usage: Option<(u64, Duration)>,
}

type ReplicaFilter<'a> = dyn Fn(ReplicaId) -> bool + 'a;

/// The inputs of a quota check. The callbacks are lazy, and hide the document's type.
struct QuotaInputs<'a> {
    /// The bytes that the change adds.
    added: u64,
    /// Returns the bytes that the change removes from the entries of the selected replicas.
    freed: &'a dyn Fn(&ReplicaFilter<'_>) -> u64,
    /// Returns the bytes that the document stores under these dots.
    stored: &'a dyn Fn(&CausalContext) -> u64,
    seen: &'a SeqLookup<'a>,
}

impl Ledger {
    /// Indexes the receipts in a delta. Call it directly before the delta is merged into this document.
    pub fn note<T: Crdt>(&mut self, doc: &Doc<T>, delta: &Delta<T>) {
        for (dot, entry) in delta.entries.iter() {
            let Some(entry) = T::opaque(entry) else { continue };
            if !doc.seen_seqs(dot.replica).is_some_and(|seen| seen.contains(dot.seq)) {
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
            if !doc.seen_seqs(dot.replica).is_some_and(|seen| seen.contains(dot.seq)) {
                self.index.get_or_insert_default().add(dot, &receipt, bytes);
            }
        }
    }

    fn add(&mut self, dot: Dot, entry: &Opaque) {
        let Some(receipt) = Receipt::decode(entry) else { return };
        self.index.get_or_insert_default().add(dot, &receipt, entry.bytes.len());
    }

    /// Returns the index, after rebuilding it if it is stale. Pending conflicts and usage estimates survive a rebuild.
    fn fresh_index(&mut self, root: Look<'_>) -> Option<&mut Index> {
        if !core::mem::replace(&mut self.is_current, true) {
            let old = self.index.take().unwrap_or_default();
            for (dot, receipt, bytes) in Receipt::all(root) {
                self.index.get_or_insert_default().add(dot, &receipt, bytes);
            }
            if let Some(index) = &mut self.index {
                index.conflicting.union_with(&old.conflicting);
                for (name, user) in &mut index.users {
                    user.usage = old.users.get(name).and_then(|old_user| old_user.usage);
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
        client_ids: &[ReplicaId],
    ) -> Result<(), Objection> {
        let Some(index) = self.fresh_index(doc.look()) else { return Ok(()) };
        let has_other_owner =
            client_ids.iter().any(|id| index.clients.contains(id) && !index.owns(user, *id));
        if has_other_owner {
            Err("the change uses a replica id that belongs to another user".into())
        } else {
            Ok(())
        }
    }

    /// Returns whether a receipt identifies this id as a client replica.
    #[cfg(feature = "derive")]
    pub(crate) fn is_client(&mut self, root: Look<'_>, id: ReplicaId) -> bool {
        self.fresh_index(root).is_some_and(|index| index.clients.contains(&id))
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
        target: (&Doc<T>, &mut Replica),
        change: Screened<T>,
        (user, digest): (&str, [u8; 32]),
        limit: (u64, Duration),
    ) -> Result<Delta<T>, Objection> {
        let added = change.delta.live();
        self.seal_group(target, change, (user, &[(digest, added)]), limit)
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
        if change.clients.is_empty() {
            return Ok(change.delta);
        }
        let Screened { mut delta, clients, removed, .. } = change;
        self.fresh_index(doc.look());
        let charged = delta
            .renamed(delta.dead.clone(), &|dot| clients.binary_search(&dot.replica).is_ok().then_some(dot));
        let sizes = QuotaInputs {
            added: encoded_len(&charged),
            freed: &|is_own| {
                encoded_len(
                    &removed.renamed(CausalContext::default(), &|dot| is_own(dot.replica).then_some(dot)),
                )
            },
            stored: &|seen| {
                let mut data = doc.entries_of(seen);
                data.dead = seen.difference(&data.live());
                encoded_len(&data)
            },
            seen: &|id| doc.seen_seqs(id),
        };
        let receipts = build_receipts(user, &clients, changes, &charged.live());
        let receipts = self.charge((user, &clients), receipts, &sizes, (quota, now))?;
        let first = host.next_seq(doc.last_seen(host.id()));
        let mut entries = Vec::new();
        for (bytes, seq) in receipts.iter().zip(first..) {
            match T::decode_entry(&mut Reader::new(bytes, &Limits::TRUSTED)) {
                Ok(entry) if T::opaque(&entry).is_some() => entries.push((Dot::new(host.id(), seq), entry)),
                _ => return Err(
                    "cannot validate client changes: the document type must be `Json` or a derived struct"
                        .into(),
                ),
            }
        }
        host.advance(first + entries.len() as u64, host.hlc());
        delta.merge(Delta::new(entries, CausalContext::default()));
        Ok(delta)
    }

    /// Assigns costs to the receipts and checks the quota. Returns the receipts as encoded entries.
    fn charge(
        &mut self,
        (user, clients): (&str, &[ReplicaId]),
        mut receipts: Vec<Receipt<'_>>,
        sizes: &QuotaInputs<'_>,
        limit: (u64, Duration),
    ) -> Result<Vec<Vec<u8>>, Objection> {
        let mut empty = Index::default();
        let index = self.index.as_deref_mut().unwrap_or(&mut empty);
        let new_ids = clients.iter().filter(|client| !index.owns(user, **client)).count() as u64;
        let mut size = sizes.added + new_ids * ID_COST;
        // The first receipt carries the cost of the whole change, so that it is counted once.
        for receipt in &mut receipts {
            receipt.cost = core::mem::take(&mut size) + receipt.encode().len() as u64;
        }
        let cost = receipts.iter().map(|receipt| receipt.cost).sum();
        match index.check_quota(sizes, user, cost, limit) {
            Err(objection) if cost > (sizes.freed)(&|id| index.owns(user, id)) => Err(objection),
            _ => Ok(receipts.iter().map(Receipt::encode_entry).collect()),
        }
    }

    /// Returns whether [`void`](Ledger::void) may find conflicting dots to remove.
    #[must_use]
    pub fn may_void(&self) -> bool {
        !self.is_current || self.index.as_ref().is_some_and(|index| !index.conflicting.is_empty())
    }

    /// Returns a delta that removes dots which two hosts have admitted with different content, and the affected users.
    /// The delta covers at most `max_runs` runs. Each dot is returned only once, so merge the result. Repeat until the
    /// call returns `None`.
    pub fn void<T: Crdt>(&mut self, doc: &Doc<T>, max_runs: usize) -> Option<(Delta<T>, Vec<String>)> {
        let index = self.fresh_index(doc.look()).filter(|index| !index.conflicting.is_empty())?;
        let (conflicting, users) =
            index.take_conflicts(&doc.effective_removals(&index.conflicting, &doc.context()), max_runs)?;
        Some((Delta::new(Vec::new(), conflicting), users))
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
        self.index.as_ref().is_some_and(|index| index.collectable > 0)
    }

    /// Garbage-collects receipts: returns a delta that removes about `limit` causally stable ones. The receipt with the
    /// highest dot of each client and user stays.
    ///
    /// All members must have stored `stable`, and this document must contain all their earlier writes. The delta also
    /// removes the conflicting dots again, so that no member loses the evidence of a conflict before it has removed
    /// them.
    #[doc(alias = "garbage collection")]
    pub fn spare<T: Crdt>(doc: &Doc<T>, stable: &CausalContext, limit: usize) -> Delta<T> {
        Delta::new(Vec::new(), Self::collectable_dots(doc.look(), stable, limit))
    }

    fn collectable_dots(root: Look<'_>, stable: &CausalContext, limit: usize) -> CausalContext {
        let mut all = Index::default();
        let mut kept = BTreeMap::new();
        let mut collectable = Vec::new();
        for (dot, receipt, _) in Receipt::all(root) {
            all.admit(&receipt);
            if stable.contains(dot) {
                let highest = kept.entry((receipt.client, receipt.user)).or_insert(dot);
                if *highest != dot {
                    collectable.push(dot.min(*highest));
                }
                *highest = dot.max(*highest);
            }
        }
        let mut dead: CausalContext = collectable.into_iter().take(limit).collect();
        if !dead.is_empty() {
            dead.union_with(&all.conflicting);
        }
        dead
    }
}

/// Returns a receipt for the live dots of each change, and at least one for each client. Their costs are still zero.
fn build_receipts<'a>(
    user: &'a str,
    clients: &[ReplicaId],
    changes: &[([u8; 32], CausalContext)],
    live: &CausalContext,
) -> Vec<Receipt<'a>> {
    let mut all = Vec::new();
    for (digest, added) in changes {
        for (client, seqs) in added.intersection(live).iter() {
            all.push(Receipt { client, digest: *digest, cost: 0, user, seqs: seqs.clone() });
        }
    }
    let digest = changes.first().map_or([0; 32], |(digest, _)| *digest);
    for client in clients.iter().filter(|client| live.get(**client).is_none()) {
        all.push(Receipt { client: *client, digest, cost: 0, user, seqs: Intervals::default() });
    }
    all
}

impl Index {
    fn owns(&self, user: &str, client: ReplicaId) -> bool {
        self.users.get(user).is_some_and(|user| user.clients.contains(&client))
    }

    fn add(&mut self, dot: Dot, receipt: &Receipt<'_>, bytes: usize) {
        self.dots.insert(dot);
        self.clients.insert(receipt.client);
        self.admit(receipt);
        if !self.users.contains_key(receipt.user) {
            self.users.insert(receipt.user.to_owned(), User::default());
        }
        let Some(user) = self.users.get_mut(receipt.user) else { return };
        self.collectable += usize::from(!user.clients.insert(receipt.client));
        user.receipt_bytes += bytes as u64;
        if let Some((used, _)) = &mut user.usage {
            *used = used.saturating_add(receipt.cost);
        }
    }

    /// Returns up to `max_runs` runs of `pending`, and their users. The other runs stay in `conflicting`.
    fn take_conflicts(
        &mut self,
        pending: &CausalContext,
        max_runs: usize,
    ) -> Option<(CausalContext, Vec<String>)> {
        let runs = pending.iter().flat_map(|(id, seqs)| seqs.iter().map(move |run| (id, run)));
        let mut batch = CausalContext::default();
        for (id, (first, last)) in runs.take(max_runs) {
            batch.insert_range(id, first, last);
        }
        self.conflicting = pending.difference(&batch);
        let mut users = Vec::new();
        for (name, user) in &self.users {
            if batch.iter().any(|(id, _)| user.clients.contains(&id)) {
                users.push(name.clone());
            }
        }
        (!batch.is_empty()).then_some((batch, users))
    }

    /// Records the dots of a receipt. A dot that another receipt admitted with a different hash becomes conflicting.
    fn admit(&mut self, Receipt { client, digest, seqs, .. }: &Receipt<'_>) {
        for (first, last) in seqs.iter() {
            let earlier = self.admitted.range(Dot::new(*client, 0)..=Dot::new(*client, last)).rev();
            let mut common = Intervals::default();
            for (from, (to, other)) in earlier.take_while(|(_, (to, _))| *to >= first) {
                let from = from.seq.max(first);
                let to = last.min(*to);
                common.insert_range(from, to);
                if other != digest {
                    self.conflicting.insert_range(*client, from, to);
                }
            }
            common.for_each_gap(first, last, |from, to| {
                _ = self.admitted.insert(Dot::new(*client, from), (to, *digest))
            });
        }
    }

    /// Checks that `cost` fits into the user's quota. The estimate only grows, so the usage is measured again before a
    /// change is deferred, unless the last measurement is too recent.
    fn check_quota(
        &mut self,
        sizes: &QuotaInputs<'_>,
        name: &str,
        cost: u64,
        (quota, now): (u64, Duration),
    ) -> Result<(), Objection> {
        let held = self.users.get_mut(name).map_or(0, |user| match user.usage {
            Some((used, next)) if used.saturating_add(cost) <= quota || now < next => used,
            _ => {
                let seen = user.clients.iter().filter_map(|id| Some((*id, (sizes.seen)(*id)?.clone())));
                let ids = ID_COST * user.clients.len() as u64;
                let used = (sizes.stored)(&seen.collect()) + user.receipt_bytes + ids;
                let interval =
                    MEASURE_INTERVAL.saturating_mul(u32::try_from((used >> 20) + 1).unwrap_or(u32::MAX));
                user.usage = Some((used, now.saturating_add(interval)));
                used
            }
        });
        if held.saturating_add(cost) <= quota {
            return Ok(());
        }
        let text = format!(
            "quota exceeded: you have {held} bytes in this document, this change adds {cost}, and the quota is {quota}"
        );
        Err(Objection::Later(text))
    }
}

/// Returns the encoded size of a delta. Encoding cannot fail, because its entries were decoded or encoded before.
#[inline(never)]
fn encoded_len<T: Wire>(delta: &Delta<T>) -> u64 {
    delta.encode_compact().map_or(0, |bytes| bytes.len() as u64)
}

impl fmt::Debug for Ledger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ledger").finish_non_exhaustive()
    }
}
