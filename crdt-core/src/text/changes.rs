//! The differences between two states of a text.

use alloc::string::String;
use alloc::vec::Vec;

use super::{Text, append};
use crate::clock::CausalContext;
use crate::dot::{Dot, ReplicaId};
use crate::sequence::Sequence;

/// One difference between two states of a [`Text`], as an editor component applies it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct TextChange {
    /// The index of the change, after the previous changes were applied.
    pub at: usize,
    /// The number of characters removed there.
    pub removed: usize,
    /// The text inserted in their place.
    pub inserted: String,
    /// `at` in UTF-16 units, as browsers count.
    pub at_utf16: usize,
    /// `removed` in UTF-16 units.
    pub removed_utf16: usize,
}

/// Adjacent characters from one writer, with consecutive keys.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Run {
    writer: ReplicaId,
    key: i64,
    len: usize,
}

impl Run {
    fn dots(self) -> (u64, u64) {
        let first = self.key.unsigned_abs();
        let last = (self.key + self.len as i64 - 1).unsigned_abs();
        (first.min(last), first.max(last))
    }
}

impl Text {
    /// Returns the changes from an older state of this text to this one. An editor component applies them one
    /// after the other. Keep a copy of the text that the component shows, and call this method after each
    /// merge.
    ///
    /// It compares the dots of characters, not their values, so a caret in the component keeps its position. The cost
    /// grows with the number of runs in the text, and with the characters between the first and the last difference.
    ///
    /// ```
    /// use crdt_core::{Doc, Replica, Text};
    ///
    /// let (mut me, mut text) = (Replica::random(), Doc::<Text>::default());
    /// let _ = text.update(&mut me, |text| text.push_str("the cat"));
    /// let shown = Text::clone(&text);
    ///
    /// let _ = text.update(&mut me, |text| text.replace(4..7, "dog"));
    /// let changes = text.changes_since(&shown);
    /// assert_eq!((changes[0].at, changes[0].removed, changes[0].inserted.as_str()), (4, 3, "dog"));
    /// ```
    #[must_use]
    pub fn changes_since(&self, before: &Self) -> Vec<TextChange> {
        let mut old = runs(before.sequence());
        let mut new = runs(self.sequence());
        let mut at = trim_common(&mut old, &mut new, false);
        // The index in the older state.
        let mut old_index = at;
        trim_common(&mut old, &mut new, true);

        let old_dots = dots(&old);
        let new_dots = dots(&new);
        let mut changes: Vec<TextChange> = Vec::new();
        let is_kept =
            |run: &Run, other: &CausalContext| other.contains(Dot::new(run.writer, run.key.unsigned_abs()));
        let mut new = singles(&new).peekable();
        let mut old = singles(&old).peekable();
        loop {
            let mut removed = 0;
            while old.next_if(|run| !is_kept(run, &new_dots)).is_some() {
                removed += 1;
            }
            let start = at;
            while new.next_if(|run| !is_kept(run, &old_dots)).is_some() {
                at += 1;
            }
            if removed > 0 || at > start {
                let mut inserted = String::new();
                append(self.sequence(), start, at, &mut inserted);
                let at_utf16 = self.char_to_utf16(start);
                let removed_utf16 =
                    before.char_to_utf16(old_index + removed) - before.char_to_utf16(old_index);
                changes.push(TextChange { at: start, removed, inserted, at_utf16, removed_utf16 });
            }
            old_index += removed;
            // Characters in both states have the same order in both.
            if old.next().is_none() {
                return changes;
            }
            new.next();
            at += 1;
            old_index += 1;
        }
    }
}

fn runs(sequence: &Sequence) -> Vec<Run> {
    let nodes = sequence.nodes();
    let mut runs: Vec<Run> = Vec::new();
    for piece in sequence.order.pieces() {
        let writer = nodes.get(piece.branch).writer.map_or(ReplicaId::from_u128(0), |writer| writer.id);
        let run = Run { writer, key: piece.key, len: piece.len as usize };
        match runs.last_mut() {
            // Join runs that the order index has split, so that equal runs compare as equal.
            Some(last) if last.writer == writer && last.key + last.len as i64 == run.key => {
                last.len += run.len
            }
            _ => runs.push(run),
        }
    }
    runs
}

/// Removes the common runs at the start or at the end. Returns the number of characters removed at the start.
fn trim_common(old: &mut Vec<Run>, new: &mut Vec<Run>, from_end: bool) -> usize {
    let pairs = old.iter().zip(new.iter());
    let same = if from_end {
        old.iter().rev().zip(new.iter().rev()).take_while(|(one, two)| one == two).count()
    } else {
        pairs.take_while(|(one, two)| one == two).count()
    };
    if from_end {
        old.truncate(old.len() - same);
        new.truncate(new.len() - same);
        return 0;
    }
    old.drain(..same);
    new.drain(..same).map(|run| run.len).sum()
}

fn dots(runs: &[Run]) -> CausalContext {
    let mut dots = CausalContext::default();
    for run in runs {
        let (first, last) = run.dots();
        dots.insert_range(run.writer, first, last);
    }
    dots
}

/// Splits runs into runs of one character each.
fn singles(runs: &[Run]) -> impl Iterator<Item = Run> + '_ {
    runs.iter().flat_map(|run| (0..run.len as i64).map(|at| Run { key: run.key + at, len: 1, ..*run }))
}
