//! Version 4 of the envelope: the characters of each text are in their order.
//!
//! A *piece* consists of neighbours on one branch with consecutive keys. The module of
//! [sequences](crate::sequence) defines branches and keys.

mod pieces;
mod read;
mod write;

use alloc::vec::Vec;

pub use read::NewText;
pub use write::Texts;

use crate::dot::ReplicaId;
use crate::sequence::tag_of;
use crate::sort;

/// The lowest bit of a step into a field. The other bits are the tag.
const FIELD: u64 = 0;
/// The lowest bit of a step to a key. The other bits are the length of the key, which follows.
const KEY: u64 = 1;

/// The replicas of a document, in the order of their ids. Texts name them by their position.
struct Writers {
    ids: Vec<ReplicaId>,
    /// The tag and the position of each replica, ascending.
    tags: Vec<(u32, u32)>,
    /// Whether two replicas have the same tag. Each piece then names its writer.
    has_twins: bool,
    /// The number of the last character of each replica so far.
    last: Vec<u64>,
}

impl Writers {
    fn new(ids: Vec<ReplicaId>) -> Self {
        let mut tags: Vec<_> = ids.iter().map(|id| tag_of(*id)).zip(0u32..).collect();
        sort::ascending(&mut tags);
        let has_twins = tags.windows(2).any(|pair| pair[0].0 == pair[1].0);
        let last = alloc::vec![0; ids.len()];
        Self { ids, tags, has_twins, last }
    }

    /// Returns the first replica with this tag.
    fn with_tag(&self, tag: u32) -> Option<usize> {
        let at = self.tags.partition_point(|(other, _)| *other < tag);
        self.tags.get(at).filter(|(other, _)| *other == tag).map(|(_, place)| *place as usize)
    }
}
