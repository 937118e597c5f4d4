//! Converts between local branch numbers and the paths that entries carry.

use alloc::vec::Vec;

use foldhash::fast::RandomState;
use hashbrown::HashMap;

use super::{Branches, Link, Nodes, ROOT, Writer};
use crate::few::Few;
use crate::sequence::path::{OWN, Path, Pinned, SEGMENT, Step, tag_of};

/// A cache from the address of a full segment to the branch at its end. The entries of a delta then pay for each
/// shared step once, and not once per entry (I5).
#[derive(Clone, Default)]
pub(super) struct SegmentCache(HashMap<usize, CacheEntry, RandomState>);

#[derive(Clone)]
struct CacheEntry {
    branch: u32,
    /// The address of the branch's cached path. If the branch now has another one, it was freed and this entry is
    /// stale.
    path_address: usize,
    /// Keeps both addresses from being reused by other paths, which would cause a false cache hit.
    _pinned: [Pinned; 2],
}

impl SegmentCache {
    pub(super) fn heap_bytes(&self) -> usize {
        self.0.allocation_size()
    }
}

impl Nodes<'_> {
    /// Returns the steps from the root to a branch, as its elements carry them.
    pub(crate) fn path(&self, branch: u32) -> Path {
        self.get(branch).path.clone().unwrap_or_else(|| self.path_to(self.link(branch)))
    }

    /// Returns the path to a branch that need not exist yet.
    pub(super) fn path_to(&self, mut link: Link) -> Path {
        let step = |Link { after, rank, owner, .. }| Step { after, rank, owner };
        let count = self.depth(link.parent) as usize % SEGMENT + 1;
        let mut steps = Few::with_capacity(count);
        steps.push(step(link));
        for _ in 1..count {
            link = self.link(link.parent);
            steps.push(step(link));
        }
        steps.reverse();
        Path::new(self.get(link.parent).path.clone(), steps)
    }
}

impl Branches {
    /// Returns the branch at the end of a path for the elements of a writer. The caller releases it.
    ///
    /// `hint` is a likely result, which is checked first.
    pub(crate) fn intern_path(&mut self, path: &Path, writer: Writer, hint: Option<u32>) -> u32 {
        if let Some(near) = hint.filter(|hint| self.matches_path(*hint, path, writer)) {
            self.list[near as usize].set_writer(Some(writer));
            self.retain(near);
            return near;
        }
        let tag = tag_of(writer.id);
        // A segment with `OWN` leads to a different branch for each writer, so it must bypass the cache.
        let has_tags = path.writer_tag() == tag;
        let mut at = ROOT;
        let mut uncached = Vec::new();
        for segment in core::iter::successors(path.prefix(), |path| path.prefix()) {
            if let Some(end) = self.cached_branch(segment)
                && has_tags
            {
                self.retain(end);
                at = end;
                break;
            }
            uncached.push(segment);
        }
        for segment in uncached.into_iter().rev() {
            at = self.descend(at, segment, (path.writer_tag(), tag), None);
            if has_tags {
                self.cache_branch(segment, at);
            }
        }
        self.descend(at, path, (path.writer_tag(), tag), Some(writer))
    }

    /// Follows the last segment of a path from the branch `at`. The final branch gets the writer, and the caller's
    /// reference moves to it.
    fn descend(&mut self, mut at: u32, path: &Path, tags: (u32, u32), writer: Option<Writer>) -> u32 {
        let steps = path.last_segment();
        for (index, step) in steps.iter().enumerate() {
            let is_last = index + 1 == steps.len();
            let writer = if is_last { writer } else { None };
            let next = self.intern(None, link(at, *step, tags), writer);
            if at != ROOT {
                self.release(at);
            }
            at = next;
        }
        at
    }

    fn cached_branch(&self, segment: &Path) -> Option<u32> {
        let end = self.table.as_ref()?.segment_cache.0.get(&segment.address())?;
        (self.list[end.branch as usize].path.as_ref()?.address() == end.path_address).then_some(end.branch)
    }

    fn cache_branch(&mut self, segment: &Path, branch: u32) {
        let (Some(table), Some(path)) = (&mut self.table, &self.list[branch as usize].path) else { return };
        let ends = &mut table.segment_cache.0;
        // Most segments are dropped with their deltas, so the cache would grow without limit. Refilling it costs no
        // more than these entries did.
        if ends.len() > self.list.len() {
            ends.clear();
        }
        ends.insert(
            segment.address(),
            CacheEntry { branch, path_address: path.address(), _pinned: [segment.pin(), path.pin()] },
        );
    }

    /// Returns the branch at the end of a path. Searches `base` and this overlay, and creates missing branches in the
    /// overlay.
    pub(crate) fn intern_overlay_path(&mut self, base: &Self, path: &Path, writer: Writer) -> u32 {
        let tag = tag_of(writer.id);
        path.steps().enumerate().fold(ROOT, |parent, (index, step)| {
            let link = link(parent, step, (OWN, tag));
            let writer = (index + 1 == path.depth()).then_some(writer);
            base.find_for_edit(link, writer).unwrap_or_else(|| self.intern(Some(base), link, writer))
        })
    }

    /// Returns whether a branch is at the end of this path and has this writer. Returns false for deep paths.
    fn matches_path(&self, branch: u32, path: &Path, writer: Writer) -> bool {
        let last = &self.list[branch as usize];
        let steps = path.last_segment();
        let has_same_depth = last.depth as usize == steps.len() && path.prefix().is_none();
        if !has_same_depth || last.writer.is_none_or(|other| other.id != writer.id) {
            return false;
        }
        let mut at = branch;
        steps.iter().rev().all(|step| {
            let here = self.list[at as usize].link;
            at = here.parent;
            link(at, *step, (path.writer_tag(), last.link.owner)) == here
        })
    }
}

/// Returns the link of a step. The owners `alias` and `OWN` both mean the writer with this tag.
fn link(parent: u32, Step { after, rank, owner }: Step, (alias, tag): (u32, u32)) -> Link {
    Link { parent, after, rank, owner: if owner == alias || owner == OWN { tag } else { owner } }
}
