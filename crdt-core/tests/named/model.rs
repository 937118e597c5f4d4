//! A set with its causal context, as plain collections. Its merge follows the specification. Tests also use
//! it to show wrong merges.

use std::collections::{BTreeMap, BTreeSet};

/// Replica and sequence number.
pub(crate) type ModelDot = (char, u64);

/// `{x@a1 | a1,a2}` means that x is live under a1, and that a1 and a2 have been seen.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct Model {
    pub(crate) live: BTreeMap<ModelDot, &'static str>,
    pub(crate) seen: BTreeSet<ModelDot>,
}

impl Model {
    /// Makes a set of live entries and removed dots.
    pub(crate) fn new(live: &[(ModelDot, &'static str)], removed: &[ModelDot]) -> Self {
        let live: BTreeMap<ModelDot, &'static str> = live.iter().copied().collect();
        let seen = live.keys().chain(removed).copied().collect();
        Self { live, seen }
    }

    /// live = (L1 ∩ L2) ∪ (L1 \ C2) ∪ (L2 \ C1), seen = C1 ∪ C2
    pub(crate) fn merge(&mut self, other: &Self) {
        self.live.retain(|dot, _| other.live.contains_key(dot) || !other.seen.contains(dot));
        let new = other.live.iter().filter(|(dot, _)| !self.seen.contains(dot));
        self.live.extend(new.map(|(dot, element)| (*dot, *element)));
        self.seen.extend(&other.seen);
    }

    pub(crate) fn joined(&self, other: &Self) -> Self {
        let mut joined = self.clone();
        joined.merge(other);
        joined
    }

    pub(crate) fn has(&self, element: &str) -> bool {
        self.live.values().any(|known| *known == element)
    }

    /// Returns the removed dots.
    pub(crate) fn removed_dots(&self) -> Vec<ModelDot> {
        self.seen.iter().filter(|dot| !self.live.contains_key(dot)).copied().collect()
    }
}
