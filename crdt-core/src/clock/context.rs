//! The causal context: the set of seen dots.

use alloc::vec::Vec;
use core::ops::RangeInclusive;
use core::{fmt, mem};

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Intervals;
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
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct CausalContext {
    /// Ascending by id, without empty sets.
    replicas: Few<(ReplicaId, Intervals)>,
}

impl CausalContext {
    /// Returns whether the set is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.replicas.is_empty()
    }

    /// Returns the number of dots in the set, at most `u64::MAX`.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.iter().fold(0, |sum, (_, seen)| sum.saturating_add(seen.len()))
    }

    /// Returns the number of replicas with a dot in the set.
    #[must_use]
    pub fn replicas(&self) -> usize {
        self.replicas.len()
    }

    /// Returns the number of runs. Memory and encoded size grow with it.
    #[must_use]
    pub fn runs(&self) -> usize {
        self.iter().map(|(_, seen)| seen.runs()).sum()
    }

    /// Returns the sequence numbers of one replica, if it has any.
    #[must_use]
    pub fn get(&self, replica: ReplicaId) -> Option<&Intervals> {
        let at = self.find(replica).ok()?;
        Some(&self.replicas[at].1)
    }

    /// Returns whether the dot is in the set.
    #[must_use]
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
        self.entry(replica).insert_range(first, last)
    }

    /// Adds every dot of `other` and returns whether any was new.
    pub fn union_with(&mut self, other: &Self) -> bool {
        let (mut grew, mut lacking) = (false, <Few<_>>::default());
        for (id, seen) in other.iter() {
            match self.find(id) {
                Ok(at) => grew |= self.replicas[at].1.union_with(seen),
                Err(_) => lacking.push((id, seen.clone())),
            }
        }
        grew |= !lacking.is_empty();
        self.extend(lacking);
        grew
    }

    /// Returns the dots of `self` that are not in `other`.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        let left = self.iter().map(|(id, seen)| match other.get(id) {
            Some(known) => (id, seen.difference(known)),
            None => (id, seen.clone()),
        });
        left.collect()
    }

    /// Returns the dots that are in both sets.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        let both = self.iter().filter_map(|(id, seen)| Some((id, seen.intersection(other.get(id)?))));
        both.collect()
    }

    /// Returns whether every dot of `other` is in `self`.
    #[must_use]
    pub fn is_superset(&self, other: &Self) -> bool {
        let mut replicas = other.iter();
        replicas.all(|(id, seen)| self.get(id).is_some_and(|known| known.is_superset(seen)))
    }

    /// Returns the sequence numbers of each replica, ascending by id.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (ReplicaId, &Intervals)> + ExactSizeIterator + '_ {
        self.replicas.iter().map(|(id, seen)| (*id, seen))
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
        let begin = self.replicas.partition_point(|(id, _)| id < ids.start());
        let end = self.replicas.partition_point(|(id, _)| id <= ids.end());
        let within = self.replicas.get(begin..end).unwrap_or_default();
        within.iter().map(|(id, seen)| (*id, seen))
    }

    /// Returns the sequence numbers of one replica. If they are empty, the caller must add one.
    fn entry(&mut self, replica: ReplicaId) -> &mut Intervals {
        let at = match self.find(replica) {
            Ok(at) => at,
            Err(at) => {
                self.replicas.insert(at, (replica, Intervals::default()));
                at
            }
        };
        &mut self.replicas[at].1
    }

    /// Sorts the replicas by id in one pass, and merges the sets of equal ids. Does nothing if they are in
    /// order from `known` on. The ones before `known` must be in order.
    fn sort_from(&mut self, known: usize) {
        if self.replicas[known..].is_sorted_by(|(one, _), (next, _)| one < next) {
            return;
        }
        let mut sets = mem::take(&mut self.replicas).into_vec();
        sort::stable_by(&mut sets, |one, two| one.0.cmp(&two.0));
        sets.dedup_by(|(id, seen), (known, all)| {
            let is_one = id == known;
            if is_one {
                all.union_with(seen);
            }
            is_one
        });
        self.replicas = sets.into();
    }

    /// Checks the last replica before the binary search, because dots usually arrive in order.
    fn find(&self, replica: ReplicaId) -> Result<usize, usize> {
        match self.replicas.last() {
            Some((last, _)) if *last == replica => Ok(self.replicas.len() - 1),
            Some((last, _)) if *last < replica => Err(self.replicas.len()),
            _ => self.replicas.binary_search_by_key(&replica, |(id, _)| *id),
        }
    }
}

/// Merges the sets given for each replica. Empty sets are skipped.
impl FromIterator<(ReplicaId, Intervals)> for CausalContext {
    fn from_iter<I: IntoIterator<Item = (ReplicaId, Intervals)>>(sets: I) -> Self {
        let mut context = Self::default();
        context.extend(sets);
        context
    }
}

/// Merges the given sets with the existing ones. Empty sets are skipped.
impl Extend<(ReplicaId, Intervals)> for CausalContext {
    fn extend<I: IntoIterator<Item = (ReplicaId, Intervals)>>(&mut self, sets: I) {
        let known = self.replicas.len();
        self.replicas.extend(sets.into_iter().filter(|(_, seen)| !seen.is_empty()));
        self.sort_from(known.saturating_sub(1));
    }
}

impl FromIterator<Dot> for CausalContext {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let mut context = Self::default();
        for Dot { replica, seq } in dots.into_iter().filter(|dot| dot.seq > 0) {
            match context.replicas.last_mut() {
                Some((last, seen)) if *last == replica => _ = seen.insert(seq),
                _ => context.replicas.push_with(|| (replica, Intervals::from_run(seq, seq))),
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
            if context.replicas.last().is_some_and(|(last, _)| *last >= id) {
                return Err(A::Error::custom("replica ids out of order"));
            }
            let seen = runs(&flat).ok_or_else(|| A::Error::custom("runs not in canonical order"))?;
            context.replicas.push((id, seen));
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
