//! Paths: the replica-independent representation of positions, which entries carry.

use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::iter::successors;

use crate::dot::ReplicaId;
use crate::few::Few;

/// The number of steps in a full segment of a path.
pub(crate) const SEGMENT: usize = 32;

/// The steps from the root to a branch.
///
/// A path is a chain of segments, and deep paths share their full segments. So a path whose prefix already exists
/// takes constant time and memory.
#[derive(Clone)]
pub(crate) struct Path(Arc<Segment>);

struct Segment {
    /// The full segments before this one.
    prefix: Option<Path>,
    /// The total number of steps, including the prefix.
    depth: usize,
    /// From one step to [`SEGMENT`].
    steps: Few<Step>,
}

/// Prevents the reuse of a path's address, without keeping its steps alive.
#[derive(Clone)]
pub(super) struct Pinned(#[expect(dead_code, reason = "only its allocation counts")] Weak<Segment>);

/// The placeholder owner of a branch that belongs to the entry's writer.
pub(crate) const OWN: u32 = 0;

/// One branch of a path.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub(crate) struct Step {
    /// The key of the parent after which the branch is attached.
    pub(crate) after: i64,
    /// The rank among the branches that are attached there.
    pub(crate) rank: i32,
    /// The [tag](tag_of) of the replica that owns the branch, or [`OWN`].
    pub(crate) owner: u32,
}

impl Path {
    /// Appends up to [`SEGMENT`] steps, at least one, to full segments.
    pub(crate) fn new(prefix: Option<Self>, steps: Few<Step>) -> Self {
        let depth = prefix.as_ref().map_or(0, Self::depth) + steps.len();
        Self(Arc::new(Segment { prefix, depth, steps }))
    }

    /// Returns the path of these steps, or `None` if there are none.
    pub(crate) fn from_steps(steps: &[Step]) -> Option<Self> {
        steps.chunks(SEGMENT).fold(None, |before, steps| Some(Self::new(before, Few::from_slice(steps))))
    }

    pub(crate) fn depth(&self) -> usize {
        self.0.depth
    }

    /// Returns the steps from the root on. All branches of the entry's writer have the owner [`OWN`].
    pub(crate) fn steps(&self) -> impl Iterator<Item = Step> + '_ {
        let writer_tag = self.writer_tag();
        let prefix: Vec<&Self> = successors(self.prefix(), |path| path.prefix()).collect();
        let steps = prefix.into_iter().rev().chain([self]).flat_map(Self::last_segment);
        steps
            .map(move |step| Step { owner: if step.owner == writer_tag { OWN } else { step.owner }, ..*step })
    }

    /// Returns the owner value that denotes the entry's writer: its tag, or [`OWN`]. Only paths with tags mean the same
    /// for all writers.
    pub(super) fn writer_tag(&self) -> u32 {
        self.0.steps.last().map_or(OWN, |step| step.owner)
    }

    pub(super) fn prefix(&self) -> Option<&Self> {
        self.0.prefix.as_ref()
    }

    pub(super) fn last_segment(&self) -> &[Step] {
        &self.0.steps
    }

    /// Returns a number that no other path has, as long as this one exists or is pinned.
    pub(super) fn address(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }

    pub(super) fn pin(&self) -> Pinned {
        Pinned(Arc::downgrade(&self.0))
    }
}

impl PartialEq for Path {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.depth() == other.depth() && self.steps().eq(other.steps())
    }
}

impl Eq for Path {}

impl Hash for Path {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.depth().hash(state);
        self.steps().for_each(|step| step.hash(state));
    }
}

impl fmt::Debug for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.steps()).finish()
    }
}

/// Drops the chain iteratively, because recursion over a long chain would overflow the stack.
impl Drop for Segment {
    fn drop(&mut self) {
        while let Some(mut last) = self.prefix.take().and_then(|path| Arc::into_inner(path.0)) {
            self.prefix = last.prefix.take();
        }
    }
}

/// Returns a short name for a replica id in paths, with 4 bytes instead of 16. It is the FNV-1a hash of the
/// id, and never 0.
///
/// Two replicas with equal tags share branches. The ids of their dots then decide the order. Equal tags can
/// only interleave concurrent text of the two replicas.
pub(crate) fn tag_of(id: ReplicaId) -> u32 {
    const FNV_OFFSET_BASIS: u32 = 0x811c_9dc5;
    const FNV_PRIME: u32 = 0x0100_0193;

    let mut hash = FNV_OFFSET_BASIS;
    for byte in id.as_bytes() {
        hash = (hash ^ u32::from(*byte)).wrapping_mul(FNV_PRIME);
    }
    hash.max(1)
}
