//! Digests: summaries of a state, from which another replica computes a difference.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::clock::{BLOCK, Bits, CausalContext, Intervals};
use crate::dot::{Dot, ReplicaId};
use crate::sort;

/// The seen dots and the live dots of a state, without its entries.
///
/// Both are necessary. An observed removal creates no dot, so neither a version vector nor a context shows
/// that two states differ. (Enes et al., PMLDC 2016: digest of an add-wins set.)
///
/// ```
/// use crdt_core::{Doc, OrSet, Replica, ReplicaId};
///
/// let mut me = Replica::new(ReplicaId::from_u128(1));
/// let mut here = Doc::<OrSet<&str>>::default();
/// let _ = here.update(&mut me, |set| set.insert("x"));
/// let mut there = here.clone();
///
/// let _ = here.update(&mut me, |set| set.remove("x"));
/// assert_eq!(here.context(), there.context());
/// there.merge(here.delta_since(&there.digest()));
/// assert!(there.is_empty());
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Digest {
    /// Ascending by id.
    replicas: Vec<(ReplicaId, ReplicaDigest)>,
}

/// The seen and the live dots of one replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ReplicaDigest {
    pub(super) context: Intervals,
    /// The live dots by block, without empty blocks.
    pub(super) live: BTreeMap<u64, Bits>,
}

impl Digest {
    /// Creates the digest of a state with these seen dots. `live` has the blocks of live dots of some replicas.
    pub(super) fn new(seen: &CausalContext, mut live: Vec<(ReplicaId, Vec<(u64, Bits)>)>) -> Self {
        sort::by_key(&mut live, |(id, _)| *id);
        let mut live = live.into_iter().peekable();
        let replicas = seen.iter().map(|(id, seen)| {
            let blocks = live.next_if(|(other, _)| *other == id).map(|(_, blocks)| blocks);
            (
                id,
                ReplicaDigest {
                    context: seen.clone(),
                    live: sort::collect_map(blocks.unwrap_or_default().into_iter()),
                },
            )
        });
        Self { replicas: replicas.collect() }
    }

    /// Returns every dot that the state has seen.
    #[must_use]
    pub fn context(&self) -> CausalContext {
        self.replicas.iter().map(|(id, known)| (*id, known.context.clone())).collect()
    }

    /// Returns whether the dot is live in the state.
    #[must_use]
    pub fn is_live(&self, dot: Dot) -> bool {
        self.get(dot.replica).is_some_and(|known| known.is_live(dot.seq))
    }

    /// Returns the live dots and the dead dots.
    #[cfg(feature = "codec")]
    pub(crate) fn dots(&self) -> (CausalContext, CausalContext) {
        let live: CausalContext = self.replicas.iter().map(|(id, known)| (*id, known.live_runs())).collect();
        let dead = self.context().difference(&live);
        (live, dead)
    }

    /// Builds a digest from the live dots and the dead dots. `live` ascends by id and contains every id of
    /// `dead`.
    #[cfg(feature = "codec")]
    pub(crate) fn from_dots(live: &[(ReplicaId, Intervals)], dead: &CausalContext) -> Self {
        let replicas = live.iter().map(|(id, live)| {
            let mut context = live.clone();
            if let Some(dead_seqs) = dead.get(*id) {
                context.union_with(dead_seqs);
            }
            (*id, ReplicaDigest { context, live: blocks_of(live) })
        });
        Self { replicas: replicas.collect() }
    }

    pub(super) fn get(&self, id: ReplicaId) -> Option<&ReplicaDigest> {
        let at = self.replicas.binary_search_by_key(&id, |(id, _)| *id).ok()?;
        Some(&self.replicas[at].1)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &(ReplicaId, ReplicaDigest)> {
        self.replicas.iter()
    }
}

impl ReplicaDigest {
    #[cfg(feature = "codec")]
    fn live_runs(&self) -> Intervals {
        let mut runs = Intervals::default();
        for (number, bits) in &self.live {
            for bit in bits.iter() {
                runs.insert(number * BLOCK + bit);
            }
        }
        runs
    }

    pub(super) fn is_live(&self, seq: u64) -> bool {
        self.bits(seq / BLOCK).contains(seq % BLOCK)
    }

    /// Returns the live dots of one block.
    pub(super) fn bits(&self, number: u64) -> Bits {
        self.live.get(&number).copied().unwrap_or_default()
    }
}

/// Converts runs of dots to blocks.
#[cfg(feature = "codec")]
fn blocks_of(live: &Intervals) -> BTreeMap<u64, Bits> {
    let mut blocks = BTreeMap::<u64, Bits>::new();
    for (first, last) in live.iter() {
        for number in first / BLOCK..=last / BLOCK {
            let begin = number * BLOCK;
            let from = first.max(begin) - begin;
            let to = last.min(begin + (BLOCK - 1)) - begin;
            blocks.entry(number).or_default().set_range(from, to);
        }
    }
    blocks
}
