//! The causal context: the set of seen dots.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::RangeInclusive;

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Intervals;
use super::packed::{Layers, Packed, Set, Sets};
use crate::dot::{Dot, ReplicaId};
use crate::few::Few;
use crate::sort;

/// A set of dots as runs per replica.
///
/// The context of a state contains the dots that the state has seen, live or not. If a dot is in the context
/// and has no entry, *it was there and is gone*. So the context needs no tombstones. Gaps are never closed by
/// assumption: a dot counts as seen only if it was seen itself. (Almeida, Shoker, Baquero 2018, section 7.2,
/// with interval sets instead of a vector and a cloud.)
///
/// **Equal contexts do not mean equal states**, because an observed removal creates no dot. Compare
/// [fingerprints](crate::Doc::fingerprint), and request a difference with a [`Digest`](crate::Digest).
///
/// ```
/// use crdt_core::{Dot, ReplicaId, clock::CausalContext};
///
/// let a = ReplicaId::from_u128(1);
/// let mut seen = CausalContext::default();
/// seen.insert(Dot::new(a, 1));
/// seen.insert(Dot::new(a, 3));
/// assert!(!seen.contains(Dot::new(a, 2)));
/// assert_eq!(seen.len(), 2);
/// ```
#[derive(Clone, Default)]
pub struct CausalContext {
    /// The loose sets, ascending by id and not empty. The carrier has the [packed](super::packed) ones.
    loose: Few<Set, Box<Layers>>,
}

impl CausalContext {
    /// Returns whether the set is empty.
    #[must_use]
    #[inline]
    pub fn is_empty(&self) -> bool {
        match &self.loose {
            Few::One(one) => one.is_none(),
            Few::Many(many) => many.is_empty(),
            // A packed part is never empty.
            Few::Carried(_) => false,
        }
    }

    /// Returns the number of dots in the set, at most `u64::MAX`.
    #[must_use]
    pub fn len(&self) -> u64 {
        let packed = self.packed().map_or(0, |packed| packed.dots);
        let more = |(id, seen): &Set| u128::from(seen.len() - self.packed_set(*id).map_or(0, Intervals::len));
        u64::try_from(packed + self.loose.iter().map(more).sum::<u128>()).unwrap_or(u64::MAX)
    }

    /// Returns the number of replicas with a dot in the set.
    #[must_use]
    #[inline]
    pub fn replicas(&self) -> usize {
        self.loose.carrier().map_or_else(|| self.loose.len(), |layers| layers.replicas)
    }

    /// Returns the number of runs. Memory and encoded size grow with it.
    #[must_use]
    pub fn runs(&self) -> usize {
        let Some(packed) = self.packed() else { return self.loose_runs() };
        let replaced = self.loose.iter().filter_map(|(id, _)| packed.get(*id)).map(Intervals::runs);
        packed.runs - replaced.sum::<usize>() + self.loose_runs()
    }

    /// Returns the sequence numbers of one replica, if it has any.
    #[must_use]
    #[inline]
    pub fn get(&self, replica: ReplicaId) -> Option<&Intervals> {
        let loose = &*self.loose;
        find(loose, replica).map_or_else(|_| self.packed_set(replica), |at| Some(&loose[at].1))
    }

    /// Returns whether the dot is in the set.
    #[must_use]
    #[inline]
    pub fn contains(&self, dot: Dot) -> bool {
        self.get(dot.replica).is_some_and(|seen| seen.contains(dot.seq))
    }

    /// Returns the largest sequence number of one replica in the set, or 0.
    #[must_use]
    pub fn max(&self, replica: ReplicaId) -> u64 {
        self.get(replica).map_or(0, Intervals::max)
    }

    /// Adds one dot and returns whether it was new. Sequence numbers start at 1, so number 0 is ignored.
    pub fn insert(&mut self, dot: Dot) -> bool {
        self.insert_range(dot.replica, dot.seq, dot.seq)
    }

    /// Adds the dots `first` to `last` of one replica and returns whether any was new.
    pub fn insert_range(&mut self, replica: ReplicaId, first: u64, last: u64) -> bool {
        if first.max(1) > last {
            return false;
        }
        let loose = &mut *self.loose;
        match find(loose, replica) {
            Ok(at) => loose[at].1.insert_range(first, last),
            Err(at) => {
                let new = self.loosen(replica, &Intervals::from_run(first.max(1), last));
                new.map(|seen| self.loose.insert(at, (replica, seen))).is_some()
            }
        }
    }

    /// Adds every dot of `other` and returns whether any was new.
    pub fn union_with(&mut self, other: &Self) -> bool {
        let packed_replicas = |context: &Self| context.packed().map_or(0, |packed| packed.replicas());
        if packed_replicas(other) <= packed_replicas(self) {
            return self.add(other.beside(self));
        }
        // The result has all dots of the larger packed part, so it can share that part.
        let grew = !self.is_superset(other);
        let own = core::mem::replace(self, other.clone());
        self.add(own.beside(other));
        grew
    }

    /// Returns the dots of `self` that are not in `other`.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        let left = self.beside(other).map(|(id, seen)| match other.get(id) {
            Some(known) => (id, seen.difference(known)),
            None => (id, seen.clone()),
        });
        left.collect()
    }

    /// Returns the dots that are in both sets.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        let shared = self.packed().filter(|_| self.is_packed_in(other));
        let mut both = shared.map_or_else(Self::default, |packed| Self::layered(Vec::new(), packed.clone()));
        both.extend(
            self.beside(other).filter_map(|(id, seen)| Some((id, seen.intersection(other.get(id)?)))),
        );
        both
    }

    /// Returns whether every dot of `other` is in `self`.
    #[must_use]
    pub fn is_superset(&self, other: &Self) -> bool {
        self.replicas() >= other.replicas() && self.has_all(other.beside(self))
    }

    /// Returns the sequence numbers of each replica, ascending by id.
    #[inline]
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (ReplicaId, &Intervals)> + ExactSizeIterator + '_ {
        self.sets()
    }

    /// Returns the sequence numbers of the replicas in this range of ids, ascending by id.
    ///
    /// ```
    /// use crdt_core::{Dot, ReplicaId, clock::CausalContext};
    ///
    /// let id = ReplicaId::from_u128;
    /// let seen: CausalContext = (1..=5).map(|n| Dot::new(id(n), 1)).collect();
    /// let ids: Vec<_> = seen.range(id(2)..=id(3)).map(|(id, _)| id).collect();
    /// assert_eq!(ids, [id(2), id(3)]);
    /// ```
    pub fn range(
        &self,
        ids: RangeInclusive<ReplicaId>,
    ) -> impl DoubleEndedIterator<Item = (ReplicaId, &Intervals)> + ExactSizeIterator + '_ {
        self.sets().within(*ids.start(), *ids.end())
    }

    #[inline]
    fn sets(&self) -> Sets<'_> {
        Sets::new(&self.loose, self.packed().map(Arc::as_ref))
    }

    /// Returns the sets that `other` may lack.
    fn beside(&self, other: &Self) -> Sets<'_> {
        if self.is_packed_in(other) { Sets::new(&self.loose, None) } else { self.sets() }
    }

    fn has_all<'a>(&self, mut sets: impl Iterator<Item = (ReplicaId, &'a Intervals)>) -> bool {
        sets.all(|(id, seen)| self.get(id).is_some_and(|known| known.is_superset(seen)))
    }

    /// Adds the dots of these sets and returns whether any was new.
    fn add(&mut self, sets: Sets<'_>) -> bool {
        let (mut grew, mut lacking) = (false, <Few<_>>::default());
        for (id, seen) in sets {
            match find(&self.loose, id) {
                Ok(at) => grew |= self.loose[at].1.union_with(seen),
                Err(_) => lacking.extend(self.loosen(id, seen).map(|seen| (id, seen))),
            }
        }
        grew |= !lacking.is_empty();
        self.append(lacking);
        grew
    }

    /// Returns the loose set for a replica that has none and gets these dots. The caller must add it. Returns `None` if
    /// the packed set has all of these dots.
    fn loosen(&mut self, replica: ReplicaId, more: &Intervals) -> Option<Intervals> {
        let Few::Carried(layers) = &mut self.loose else { return Some(more.clone()) };
        let Some(mut seen) = layers.packed.get(replica).cloned() else {
            layers.replicas += 1;
            return Some(more.clone());
        };
        seen.union_with(more).then_some(seen)
    }

    /// Adds loose sets in any order.
    fn append(&mut self, sets: impl IntoIterator<Item = Set>) {
        let known = self.loose.len();
        self.loose.extend(sets.into_iter().filter(|(_, seen)| !seen.is_empty()));
        self.sort_from(known.saturating_sub(1));
    }

    /// Sorts the loose sets by id in one pass, and merges those of equal ids. Does nothing if they are in
    /// order from `known` on. The ones before `known` must be in order.
    fn sort_from(&mut self, known: usize) {
        if self.loose[known..].is_sorted_by(|(one, _), (next, _)| one < next) {
            return;
        }
        let sets = self.loose.many();
        sort::stable_by(sets, |one, two| one.0.cmp(&two.0));
        sets.dedup_by(|(id, seen), (known, all)| {
            let is_one = id == known;
            if is_one {
                all.union_with(seen);
            }
            is_one
        });
    }
}

/// Shared memory, for engines that keep many nearly equal contexts. These methods change no dots.
#[doc(hidden)]
impl CausalContext {
    /// Packs the sets of the replicas for which `is_quiet` returns true. Copies of the context share packed sets.
    /// The call takes time for all replicas.
    pub fn pack(&mut self, is_quiet: &dyn Fn(ReplicaId, &Intervals) -> bool) {
        let (quiet, loose): (Vec<Set>, _) =
            self.loose.iter().cloned().partition(|(id, seen)| is_quiet(*id, seen));
        if !quiet.is_empty() {
            *self = Self::layered(loose, Arc::new(Packed::new(self.packed(), &quiet)));
        }
    }

    /// Shares the packed sets of `other`, if this context has all their dots.
    pub fn share(&mut self, other: &Self) {
        let Some(packed) = other.packed().filter(|packed| packed.replicas() <= self.replicas()) else {
            return;
        };
        if self.packed().is_some_and(|own| Arc::ptr_eq(own, packed)) {
            return;
        }
        let has_all = match self.is_packed_in(other) {
            true => self.has_all(packed.grown()),
            false => self.has_all(Sets::new(&[], Some(packed))),
        };
        if has_all {
            let loose = self.beside(other).filter(|(id, seen)| packed.get(*id) != Some(seen));
            *self = Self::layered(loose.map(|(id, seen)| (id, seen.clone())).collect(), packed.clone());
        }
    }

    /// Returns the number of replicas whose sets are not packed.
    #[must_use]
    #[inline]
    pub fn loose_replicas(&self) -> usize {
        self.loose.len()
    }

    /// Returns the number of runs that are not packed.
    #[must_use]
    pub fn loose_runs(&self) -> usize {
        self.loose.iter().map(|(_, seen)| seen.runs()).sum()
    }

    /// Returns the heap memory in bytes, including shared memory.
    pub(crate) fn heap_bytes(&self) -> usize {
        let runs: usize = self.loose.iter().map(|(_, seen)| seen.heap_bytes()).sum();
        self.loose.heap_bytes() + runs + self.packed().map_or(0, |packed| packed.heap_bytes())
    }

    fn layered(loose: Vec<Set>, packed: Arc<Packed>) -> Self {
        Self { loose: Few::Carried(Layers::new(loose, packed)) }
    }

    #[inline]
    fn packed(&self) -> Option<&Arc<Packed>> {
        self.loose.carrier().map(|layers| &layers.packed)
    }

    fn packed_set(&self, replica: ReplicaId) -> Option<&Intervals> {
        self.packed()?.get(replica)
    }

    /// Returns whether this context has packed sets, and `other` is known to have all their dots.
    fn is_packed_in(&self, other: &Self) -> bool {
        self.packed().zip(other.packed()).is_some_and(|(own, theirs)| theirs.includes(own))
    }
}

/// Checks the last replica before the binary search, because dots usually arrive in order.
#[inline]
fn find(sets: &[Set], replica: ReplicaId) -> Result<usize, usize> {
    match sets.last() {
        Some((last, _)) if *last == replica => Ok(sets.len() - 1),
        Some((last, _)) if *last < replica => Err(sets.len()),
        _ => sets.binary_search_by_key(&replica, |(id, _)| *id),
    }
}

impl PartialEq for CausalContext {
    fn eq(&self, other: &Self) -> bool {
        if self.packed().is_none() && other.packed().is_none() {
            return *self.loose == *other.loose;
        }
        self.is_superset(other) && other.is_superset(self)
    }
}

impl Eq for CausalContext {}

impl Hash for CausalContext {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_usize(self.replicas());
        for set in self.iter() {
            set.hash(state);
        }
    }
}

/// Merges the sets given for each replica. Empty sets are skipped.
impl FromIterator<(ReplicaId, Intervals)> for CausalContext {
    fn from_iter<I: IntoIterator<Item = (ReplicaId, Intervals)>>(sets: I) -> Self {
        let mut context = Self::default();
        context.append(sets);
        context
    }
}

/// Merges the given sets with the existing ones. Empty sets are skipped.
impl Extend<(ReplicaId, Intervals)> for CausalContext {
    fn extend<I: IntoIterator<Item = (ReplicaId, Intervals)>>(&mut self, sets: I) {
        if self.packed().is_none() {
            return self.append(sets);
        }
        self.add(Self::from_iter(sets).sets());
    }
}

impl FromIterator<Dot> for CausalContext {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let mut context = Self::default();
        for Dot { replica, seq } in dots.into_iter().filter(|dot| dot.seq > 0) {
            match context.loose.last_mut() {
                Some((last, seen)) if *last == replica => _ = seen.insert(seq),
                _ => context.loose.push_with(|| (replica, Intervals::from_run(seq, seq))),
            }
        }
        context.sort_from(0);
        context
    }
}

impl fmt::Debug for CausalContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// Writes a sequence of (id, flat list of first and last numbers).
impl Serialize for CausalContext {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.iter().map(|(id, seen)| {
            let runs: Vec<u64> = seen.iter().flat_map(|(first, last)| [first, last]).collect();
            (id, runs)
        }))
    }
}

/// Rejects input that no context serialises to: ids or runs out of order, empty or adjacent runs, zero.
impl<'de> Deserialize<'de> for CausalContext {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_seq(Replicas)
    }
}

struct Replicas;

impl<'de> Visitor<'de> for Replicas {
    type Value = CausalContext;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("replica ids with their runs, in canonical order")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        let mut context = CausalContext::default();
        while let Some((id, flat)) = items.next_element::<(ReplicaId, Vec<u64>)>()? {
            if context.loose.last().is_some_and(|(last, _)| *last >= id) {
                return Err(A::Error::custom("replica ids out of order"));
            }
            let seen = runs(&flat).ok_or_else(|| A::Error::custom("runs not in canonical order"))?;
            context.loose.push((id, seen));
        }
        Ok(context)
    }
}

/// Builds a set from first and last numbers. Returns `None` unless the runs are maximal and ascending.
fn runs(flat: &[u64]) -> Option<Intervals> {
    let mut seen = Intervals::default();
    for pair in flat.chunks(2) {
        let &[first, last] = pair else { return None };
        let apart = seen.is_empty() || first > seen.max().checked_add(1)?;
        if first == 0 || first > last || !apart {
            return None;
        }
        seen.insert_range(first, last);
    }
    (!seen.is_empty()).then_some(seen)
}
