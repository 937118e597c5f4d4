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
pub(super) struct Followed(HashMap<usize, End, RandomState>);

#[derive(Clone)]
struct End {
    branch: u32,
    /// The address of the branch's cached path. If the branch now has another one, it was freed and this entry is
    /// stale.
    own: usize,
    /// Keeps both addresses from being reused by other paths, which would cause a false cache hit.
    _pinned: [Pinned; 2],
}

impl Followed {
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
    pub(crate) fn follow(&mut self, path: &Path, writer: Writer, near: Option<u32>) -> u32 {
        if let Some(near) = near.filter(|near| self.is_at(*near, path, writer)) {
            self.list[near as usize].name_writer(Some(writer));
            self.hold(near);
            return near;
        }
        let tag = tag_of(writer.id);
        // A segment with `OWN` leads to a different branch for each writer, so it must bypass the cache.
        let has_tags = path.own() == tag;
        let mut at = ROOT;
        let mut unknown = Vec::new();
        for segment in core::iter::successors(path.before(), |path| path.before()) {
            if let Some(end) = self.end_of(segment)
                && has_tags
            {
                self.hold(end);
                at = end;
                break;
            }
            unknown.push(segment);
        }
        for segment in unknown.into_iter().rev() {
            at = self.descend(at, segment, (path.own(), tag), None);
            if has_tags {
                self.remember(segment, at);
            }
        }
        self.descend(at, path, (path.own(), tag), Some(writer))
    }

    /// Follows the last segment of a path from the branch `at`. The final branch gets the writer, and the caller's
    /// reference moves to it.
    fn descend(&mut self, mut at: u32, path: &Path, own: (u32, u32), writer: Option<Writer>) -> u32 {
        let steps = path.last_segment();
        for (place, step) in steps.iter().enumerate() {
            let is_last = place + 1 == steps.len();
            let writer = if is_last { writer } else { None };
            let next = self.intern(None, link(at, *step, own), writer);
            if at != ROOT {
                self.release(at);
            }
            at = next;
        }
        at
    }

    fn end_of(&self, segment: &Path) -> Option<u32> {
        let end = self.table.as_ref()?.followed.0.get(&segment.address())?;
        (self.list[end.branch as usize].path.as_ref()?.address() == end.own).then_some(end.branch)
    }

    fn remember(&mut self, segment: &Path, branch: u32) {
        let (Some(table), Some(own)) = (&mut self.table, &self.list[branch as usize].path) else { return };
        let ends = &mut table.followed.0;
        // Most segments are dropped with their deltas, so the cache would grow without limit. Refilling it costs no
        // more than these entries did.
        if ends.len() > self.list.len() {
            ends.clear();
        }
        ends.insert(
            segment.address(),
            End { branch, own: own.address(), _pinned: [segment.pin(), own.pin()] },
        );
    }

    /// Returns the branch at the end of a path. Searches `base` and this overlay, and creates missing branches in the
    /// overlay.
    pub(crate) fn reach(&mut self, base: &Self, path: &Path, writer: Writer) -> u32 {
        let tag = tag_of(writer.id);
        path.steps().enumerate().fold(ROOT, |parent, (place, step)| {
            let link = link(parent, step, (OWN, tag));
            let writer = (place + 1 == path.depth()).then_some(writer);
            base.find_for_edit(link, writer).unwrap_or_else(|| self.intern(Some(base), link, writer))
        })
    }

    /// Returns whether a branch is at the end of this path and has this writer. Returns false for deep paths.
    fn is_at(&self, branch: u32, path: &Path, writer: Writer) -> bool {
        let last = &self.list[branch as usize];
        let steps = path.last_segment();
        let is_as_deep = last.depth as usize == steps.len() && path.before().is_none();
        if !is_as_deep || last.writer.is_none_or(|other| other.id != writer.id) {
            return false;
        }
        let mut at = branch;
        steps.iter().rev().all(|step| {
            let here = self.list[at as usize].link;
            at = here.parent;
            link(at, *step, (path.own(), last.link.owner)) == here
        })
    }
}

/// Returns the link of a step. The owners `alias` and `OWN` both mean the writer with this tag.
fn link(parent: u32, Step { after, rank, owner }: Step, (own, tag): (u32, u32)) -> Link {
    Link { parent, after, rank, owner: if owner == own || owner == OWN { tag } else { owner } }
}
