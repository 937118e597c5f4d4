//! Entries that represent a run of characters with consecutive dots.
//!
//! A run is only an optimization (I43). Only this crate's containers forward runs, so custom types see single
//! characters.

#[cfg(any(feature = "codec", feature = "derive"))]
use alloc::borrow::Cow;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use super::Crdt;
use crate::clock::Intervals;
use crate::dot::{Dot, ReplicaId};

/// The characters of one entry, in the order of their dots.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Characters(Content);

#[derive(Clone, PartialEq, Eq, Hash)]
enum Content {
    One(char),
    /// Several characters, and their count.
    Run(Arc<(String, u64)>),
}

/// An entry that has a position in a text or a list.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Positioned<'a> {
    /// `None` for the position entry of a list item.
    pub(crate) characters: Option<&'a Characters>,
    /// Whether a view with only this entry has visible content.
    pub(crate) shows: bool,
    /// The number of steps in its path.
    #[cfg_attr(not(feature = "codec"), expect(dead_code, reason = "it selects the format"))]
    pub(crate) depth: usize,
    /// Whether an undo created its branch, as a copy of removed content.
    pub(crate) is_copy: bool,
}

impl Characters {
    pub(crate) const fn one(character: char) -> Self {
        Self(Content::One(character))
    }

    /// Wraps a non-empty text of `len` characters.
    pub(crate) fn new(text: String, len: u64) -> Self {
        match text.chars().next() {
            Some(character) if len == 1 => Self::one(character),
            _ => Self(Content::Run(Arc::new((text, len)))),
        }
    }

    #[inline]
    pub(crate) fn len(&self) -> u64 {
        match &self.0 {
            Content::One(_) => 1,
            Content::Run(run) => run.1,
        }
    }

    /// Returns the character, or `None` for a run.
    pub(crate) const fn single(&self) -> Option<char> {
        if let Content::One(character) = self.0 { Some(character) } else { None }
    }

    #[cfg(any(feature = "codec", feature = "derive"))]
    pub(crate) fn text(&self) -> Cow<'_, str> {
        match &self.0 {
            Content::One(character) => Cow::Owned((*character).into()),
            Content::Run(run) => Cow::Borrowed(&run.0),
        }
    }

    #[inline]
    pub(crate) fn as_str<'a>(&'a self, buffer: &'a mut [u8; 4]) -> &'a str {
        match &self.0 {
            Content::One(character) => character.encode_utf8(buffer),
            Content::Run(run) => &run.0,
        }
    }
}

impl fmt::Debug for Characters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Content::One(character) => character.fmt(f),
            Content::Run(run) => run.0.fmt(f),
        }
    }
}

/// Returns the number of dots of an entry.
#[inline]
pub(crate) fn span<T: Crdt>(entry: &T::Entry) -> u64 {
    if !T::HAS_RUNS {
        return 1;
    }
    T::positioned(entry).and_then(|found| found.characters).map_or(1, Characters::len)
}

/// Returns the sequence number of an entry's last dot.
#[inline]
pub(crate) fn last_seq<T: Crdt>((dot, entry): &(Dot, T::Entry)) -> u64 {
    dot.seq + (span::<T>(entry) - 1)
}

/// Splits an entry, and calls `each` with the part for each range of sequence numbers. The ranges must ascend and lie
/// within the entry.
pub(crate) fn split<T: Crdt>(
    (dot, entry): &(Dot, T::Entry),
    ranges: &mut dyn Iterator<Item = (u64, u64)>,
    each: &mut dyn FnMut((Dot, T::Entry)),
) {
    let characters = T::positioned(entry).and_then(|found| found.characters);
    let run = match characters {
        Some(Characters(Content::Run(run))) if T::HAS_RUNS => run,
        _ => {
            for _ in ranges {
                each((*dot, entry.clone()));
            }
            return;
        }
    };
    let mut rest = run.0.as_str();
    let mut next = dot.seq;
    for (first, last) in ranges {
        let len = last - first + 1;
        let mut part = entry.clone();
        if let Some(characters) = T::characters_mut(&mut part)
            && len < run.1
        {
            rest = &rest[byte_offset(rest, first - next)..];
            let (text, after) = rest.split_at(byte_offset(rest, len));
            *characters = Characters::new(text.into(), len);
            rest = after;
            next = last + 1;
        }
        each((Dot::new(dot.replica, first), part));
    }
}

/// Calls `each` with the parts of an entry whose sequence numbers are not in `seqs`.
pub(crate) fn split_excluding<T: Crdt>(
    entry: (Dot, T::Entry),
    seqs: Option<&Intervals>,
    each: &mut dyn FnMut((Dot, T::Entry)),
) {
    let first = entry.0.seq;
    let last = last_seq::<T>(&entry);
    match seqs {
        Some(seqs) if seqs.covers(first, last) => {}
        Some(seqs) if T::HAS_RUNS && first < last => {
            split::<T>(&entry, &mut Intervals::from_run(first, last).difference(seqs).iter(), each);
        }
        _ => each(entry),
    }
}

/// Looks up a replica's sequence numbers in a set of dots.
pub(crate) type SeqLookup<'a> = dyn Fn(ReplicaId) -> Option<&'a Intervals> + 'a;

/// Appends the parts of `entries` whose dots are not in `excluded`.
#[inline(never)]
pub(crate) fn extend_without<T: Crdt>(
    out: &mut Vec<(Dot, T::Entry)>,
    entries: Vec<(Dot, T::Entry)>,
    excluded: &SeqLookup<'_>,
) {
    for entry in entries {
        let seqs = excluded(entry.0.replica);
        split_excluding::<T>(entry, seqs, &mut |part| out.push(part));
    }
}

/// Returns the byte offset after the first `characters` characters, or the length of a shorter text.
pub(crate) fn byte_offset(text: &str, characters: u64) -> usize {
    let characters = usize::try_from(characters).unwrap_or(usize::MAX);
    if text.as_bytes().get(..characters).is_some_and(<[u8]>::is_ascii) {
        return characters;
    }
    text.char_indices().nth(characters).map_or(text.len(), |(at, _)| at)
}
