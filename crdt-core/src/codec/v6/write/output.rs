//! Serialises a finished tree in version 6: the stem, the header, the parts in preorder, and the padding.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::mem;

use hashbrown::HashTable;

use super::{Content, Elements, Label, NONE, Part, Tree};
use crate::clock::CausalContext;
use crate::codec::Writer;
use crate::codec::front::front_encode;
use crate::codec::header::encode_runs;
use crate::codec::pieces::{Level, ReplicaTable, encode_start, zigzag};
use crate::codec::v6::{
    BASE_BUDGET, BUDGET_PER_BYTE, ENTRY, FIELD, ITEM, KEY, KNOWN_KEY, LONG_NAME, MIN_STEM_DEPTH, NAME,
    SHORT_KEY, V6, stem,
};
use crate::dot::Dot;
use crate::sequence::{ROOT, Step};
use crate::sort;

impl Tree {
    /// Returns the bytes of a delta with these entries and removed dots.
    pub(in crate::codec) fn finish(mut self, dead: &CausalContext) -> Vec<u8> {
        // Free the lookup table before the output is allocated, to lower the peak memory.
        self.table = HashTable::new();
        let mut seen = mem::take(&mut self.live);
        seen.union_with(dead);
        self.item_replicas.extend(seen.iter().map(|(id, _)| id));
        let texts: usize = self.sequences.iter().map(|elements| elements.text.len()).sum();
        let mut out = Writer::with_capacity(64 + texts + self.parts.len() * 2);
        out.raw(&[V6]);
        let stem = self.find_stem();
        let steps = stem.iter().flat_map(|(index, stack)| {
            stack.iter().map(|branch| self.sequences[*index].branches.nodes().link(*branch))
        });
        stem::encode(
            steps.map(|link| Step { after: link.after, rank: link.rank, owner: link.owner }),
            &mut out,
        );
        out.number(self.item_replicas.len() as u64);
        for id in &self.item_replicas {
            out.raw(id.as_bytes());
        }
        for id in &self.item_replicas {
            // The dots of entries may be listed too, if that saves runs.
            let both = dead.get(*id).zip(seen.get(*id));
            encode_runs(
                both.map(|(dead, seen)| if seen.runs() < dead.runs() { seen } else { dead }),
                &mut out,
            );
        }
        let writers = ReplicaTable::new(self.item_replicas.iter().copied().collect());
        let keys = BTreeMap::new();
        let names = NameDictionary::default();
        let mut output =
            Output { tree: &self, out, writers, stem, keys, names, last_dot: (0, 0), last_entry: &[] };
        output.write_children(NONE);
        let mut bytes = output.out.into_bytes();
        // The decoder's copy budget grows with the input, so pad until it covers all routes. For example, 17
        // MiB of copies exceed the free 16 MiB by 1 MiB, and need an input of 4,096 bytes.
        let min_len = self.copy_cost.saturating_sub(BASE_BUDGET).div_ceil(BUDGET_PER_BYTE);
        bytes.resize(bytes.len().max(usize::try_from(min_len).unwrap_or_default()), 0);
        bytes
    }

    /// Returns the index of the sequence with the deepest piece, and the branches from the root to that piece. Returns
    /// `None` if no piece reaches `MIN_STEM_DEPTH`.
    fn find_stem(&self) -> Option<(usize, Vec<u32>)> {
        let mut deepest = (MIN_STEM_DEPTH as u32 - 1, None);
        for (index, Elements { branches, pieces, .. }) in self.sequences.iter().enumerate() {
            for (piece, _) in pieces {
                if branches.nodes().depth(piece.branch) > deepest.0 {
                    deepest = (branches.nodes().depth(piece.branch), Some((index, piece.branch)));
                }
            }
        }
        let (index, last) = deepest.1?;
        let nodes = self.sequences[index].branches.nodes();
        let parent = |branch: &u32| Some(nodes.link(*branch).parent).filter(|parent| *parent != ROOT);
        let mut stack: Vec<u32> = core::iter::successors(Some(nodes.main(last)), parent).collect();
        stack.reverse();
        Some((index, stack))
    }
}

/// The output, with the dictionaries and previous values for delta encoding. `Parser` rebuilds this state
/// from the bytes, so both must update it at the same points.
struct Output<'a> {
    tree: &'a Tree,
    out: Writer,
    writers: ReplicaTable,
    stem: Option<(usize, Vec<u32>)>,
    keys: BTreeMap<&'a [u8], usize>,
    names: NameDictionary,
    /// The replica index and sequence number of the previous dot.
    last_dot: (usize, u64),
    /// The previous entry, as the base for front coding.
    last_entry: &'a [u8],
}

/// The dictionary of long item names that list positions have introduced so far.
#[derive(Default)]
struct NameDictionary {
    indices: BTreeMap<u64, u64>,
    count: u64,
    /// The index that was referenced last.
    last: u64,
    /// The previous timestamp of a named item.
    stamp: u64,
}

impl<'a> Output<'a> {
    fn write_children(&mut self, parent: u32) {
        let tree = self.tree;
        let bytes = self.tree.bytes.bytes();
        let mut child = tree.parts[parent as usize].first;
        while child != NONE {
            let Part { label, first, next, .. } = &tree.parts[child as usize];
            let header =
                |number: u128, kind: u8| number * 16 + u128::from(kind * 2 + u8::from(*next == NONE));
            match label {
                Label::Field(tag) => self.out.number(header((*tag).into(), FIELD)),
                Label::Key(key) => self.write_key(&bytes[key.clone()], &header),
                Label::Item(item) if item.is_name() => {
                    let number = match self.names.indices.get(&item.seq) {
                        Some(known) => {
                            2 * zigzag(known.wrapping_sub(mem::replace(&mut self.names.last, *known)) as i64)
                        }
                        None => 2 * item.seq + 1,
                    };
                    self.out.number(header(number.into(), NAME));
                }
                Label::Item(item) => self.write_dot(*item, &|number| header(number, ITEM)),
                Label::Entry(dot, entry) => {
                    self.write_dot(*dot, &|number| header(number, ENTRY));
                    front_encode(
                        mem::replace(&mut self.last_entry, &bytes[entry.clone()]),
                        self.last_entry,
                        &mut self.out,
                    );
                }
                Label::Sequence(kind) => {
                    let stem = self.stem.take_if(|(at, _)| *at == *first as usize).unwrap_or_default().1;
                    let elements = &tree.sequences[*first as usize];
                    let has_names = elements.pieces.iter().any(|(_, content)| {
matches!(content, Content::Position(Some((item, _))) if item.is_name())
});
                    self.out.number(header(u128::from(!stem.is_empty()) + 2 * u128::from(has_names), *kind));
                    self.write_sequence(elements, &stem, has_names);
                }
            }
            if !matches!(label, Label::Entry(..) | Label::Sequence(_)) {
                self.write_children(child);
            }
            child = *next;
        }
    }

    /// Writes a dot as the difference from the previous one. `header` packs that difference into the first varint.
    fn write_dot(&mut self, dot: Dot, header: &dyn Fn(u128) -> u128) {
        let ids = &self.writers.ids;
        let (last, seq) = self.last_dot;
        let index = if ids[last] == dot.replica { last } else { ids.partition_point(|id| *id < dot.replica) };
        self.out.number(header(
            u128::from(zigzag(dot.seq.wrapping_sub(seq) as i64)) * 2 + u128::from(index != last),
        ));
        if index != last {
            self.out.number(index as u64);
        }
        self.last_dot = (index, dot.seq);
    }

    fn write_sequence(
        &mut self,
        Elements { branches, pieces, text }: &Elements,
        stem: &[u32],
        has_names: bool,
    ) {
        let nodes = branches.nodes();
        // The branch stack starts at the end of the stem. Pieces that leave the stem later come first, so that no step
        // is written twice.
        let mut stem_depths = Vec::new();
        if !stem.is_empty() {
            stem_depths = vec![0; branches.len()];
            for branch in 1..branches.len() as u32 {
                let depth = nodes.depth(branch) as usize;
                let is_on_stem = stem.get(depth - 1) == Some(&nodes.main(branch));
                stem_depths[branch as usize] =
                    if is_on_stem { depth } else { stem_depths[nodes.link(branch).parent as usize] };
            }
        }
        let mut pieces: Vec<_> = pieces.iter().collect();
        sort::stable_by(&mut pieces, |(one, _), (two, _)| {
            let by_stem = stem_depths.get(two.branch as usize).cmp(&stem_depths.get(one.branch as usize));
            by_stem.then_with(|| nodes.compare(one.at(0), two.at(0)))
        });
        let level = |branch: &u32| Level::new(*branch, nodes.link(*branch).owner, &self.writers);
        let mut stack = stem.iter().map(level).collect();
        let mut characters = 0;
        self.out.number(pieces.len() as u64);
        for (piece, content) in &pieces {
            encode_start(nodes, piece, &mut stack, &mut self.writers, &mut self.out);
            characters += piece.len as usize;
            match content {
                Content::Text(_) | Content::Position(None) => self.out.number(piece.len - 1),
                Content::Position(Some((item, stamp))) if item.is_name() => {
                    self.write_name(item.seq, stamp.to_bits())
                }
                Content::Position(Some((item, stamp))) => {
                    self.write_dot(*item, &|number| (number + 1) << u8::from(has_names));
                    self.out.raw(&stamp.to_bits().to_be_bytes());
                }
            }
        }
        if !text.is_empty() {
            self.out.number((text.len() - characters) as u64);
        }
        for (_, content) in pieces {
            if let Content::Text(bytes) = content {
                self.out.raw(text[bytes.clone()].as_bytes());
            }
        }
    }

    /// Writes the item name and the timestamp of a move.
    fn write_name(&mut self, name: u64, stamp: u64) {
        self.out.number(2 * name + 1);
        self.out.number(zigzag(stamp.wrapping_sub(mem::replace(&mut self.names.stamp, stamp)) as i64));
        if name >= LONG_NAME {
            self.names.indices.insert(name, self.names.count);
            self.names.count += 1;
        }
    }

    fn write_key(&mut self, key: &'a [u8], header: &dyn Fn(u128, u8) -> u128) {
        if let Some(number) = self.keys.get(key) {
            return self.out.number(header(*number as u128, KNOWN_KEY));
        }
        self.out.number(header(key.len() as u128, KEY));
        self.out.raw(key);
        if key.len() < SHORT_KEY {
            self.keys.insert(key, self.keys.len());
        }
    }
}
