//! The changes of a text, from its added and removed entries.

use alloc::vec::Vec;
use core::ops::Range;

use super::{Text, TextChange, TextEntry};
use crate::dot::Dot;
use crate::sequence::{Element, Piece};
use crate::sort;
use crate::view::LocalDot;

/// A range of added characters in the current text, and the numbers of characters and UTF-16 units that were removed
/// there.
struct Splice {
    added: Range<usize>,
    removed: usize,
    removed_utf16: usize,
}

impl Text {
    /// Returns the changes that led to this text. An entry's flag is `true` if it was added, and `false` if it was
    /// removed.
    pub(crate) fn changes_from_entries(&self, entries: &[(Dot, TextEntry, bool)]) -> Vec<TextChange> {
        let mut parts = Vec::new();
        for (dot, entry, is_added) in entries {
            self.split_run(*dot, entry, *is_added, &mut parts);
        }
        sort::by_key(&mut parts, |part| part.added.start);
        let mut joined: Vec<Splice> = Vec::new();
        for part in parts {
            match joined.last_mut().filter(|last| part.added.start <= last.added.end) {
                Some(last) => {
                    last.added.end = last.added.end.max(part.added.end);
                    last.removed += part.removed;
                    last.removed_utf16 += part.removed_utf16;
                }
                None => joined.push(part),
            }
        }
        joined.into_iter().map(|part| self.change_of(part)).collect()
    }

    fn change_of(&self, Splice { added, removed, removed_utf16 }: Splice) -> TextChange {
        TextChange {
            at: added.start,
            at_utf16: self.char_to_utf16(added.start),
            removed,
            removed_utf16,
            inserted: self.slice(added),
        }
    }

    /// Appends the splices of one entry. Its run is bisected wherever other characters lie inside it.
    fn split_run(&self, dot: Dot, entry: &TextEntry, is_added: bool, parts: &mut Vec<Splice>) {
        let len = entry.characters.len() as usize;
        let first = Piece::from_dots(0, entry.is_back, LocalDot::new(0, dot.seq), len as u32).key;
        let index = |at: usize| {
            let element = Element { path: entry.path.clone(), replica: dot.replica, key: first + at as i64 };
            self.sequence().find(&element).0
        };
        let mut buffer = [0; 4];
        let mut wide = Vec::new();
        if !is_added {
            let characters = entry.characters.as_str(&mut buffer).chars().enumerate();
            let offsets = characters.filter(|(_, character)| character.len_utf16() == 2);
            wide.extend(offsets.map(|(at, _)| if entry.is_back { len - 1 - at } else { at }));
            sort::ascending(&mut wide);
        }
        let wide_before = |end: usize| wide.partition_point(|at| *at < end);
        let mut stack = Vec::from([(0, len)]);
        while let Some((from, to)) = stack.pop() {
            let start = index(from);
            let count = to - from;
            let (added, removed) = if is_added { (count, 0) } else { (0, count) };
            if count > 1 && index(to - 1) != start + added.saturating_sub(1) {
                stack.extend([(from, from + count / 2), (from + count / 2, to)]);
            } else {
                let removed_utf16 = removed + wide_before(to) - wide_before(from);
                parts.push(Splice { added: start..start + added, removed, removed_utf16 });
            }
        }
    }
}
