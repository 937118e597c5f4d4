//! Decodes version 6. `Parser` validates the tree and enforces the limits. It passes each leaf with its route
//! to the type, which builds the entry.

use alloc::vec::Vec;
use core::mem;

use super::route::{BUDGET_EXCEEDED, Hop, Leaf, Route};
use super::{
    ENTRY, FIELD, ITEM, KEY, KNOWN_KEY, LONG_NAME, POSITIONS, SHARING_FACTOR, SHORT_KEY, STEP_BYTES, TEXT,
    copy_budget, malformed, stem,
};
use crate::clock::{CausalContext, Intervals, Stamp};
use crate::codec::entries::{DeltaSink, EntryOrder};
use crate::codec::front::front_decode;
use crate::codec::header::{decode_ids, decode_runs};
use crate::codec::pieces::{
    Level, ReplicaTable, decode_key, decode_link, decode_stack_change, decode_text, from_zigzag,
    validated_piece,
};
use crate::codec::unread::DecodedEntry;
use crate::codec::{DecodeError, Limits, Reader, Wire, unread};
use crate::doc::{Delta, Doc, Unindexed};
use crate::dot::{Dot, ReplicaId};
use crate::few::Few;
use crate::sequence::{Path, ROOT, SEGMENT, Step};
use crate::view::Characters;
use crate::view::runs::byte_offset;

impl<T: Wire> Delta<T> {
    /// Decodes version 6.
    pub(in crate::codec) fn decode_v6(bytes: &[u8], limits: &Limits) -> Result<Self, DecodeError> {
        let mut sink = DeltaSink::new(&[], 0, CausalContext::default());
        let (dead, _) =
            read_entries::<T>(bytes, limits, Purpose::Delta, &mut |dot, found| sink.push(dot, found))?;
        sink.delta.dead = dead;
        Ok(sink.finish(EntryOrder::Unordered))
    }

    /// Validates a delta, and returns the error that [`decode`](Delta::decode) would return. For version 6, it does not
    /// collect the entries.
    ///
    /// # Errors
    /// As `decode`.
    #[doc(hidden)]
    pub fn check(bytes: &[u8], limits: &Limits) -> Result<(), DecodeError> {
        if T::SHARES_PATHS && bytes.first() == Some(&super::V6) {
            return read_entries::<T>(bytes, limits, Purpose::Check, &mut |_, _| ()).map(drop);
        }
        Self::decode_as(bytes, limits, false).map(drop)
    }
}

impl<T: Wire> Doc<T> {
    /// Decodes version 6. Each entry goes into the view at once, so that only one copy of a route exists at a time.
    pub(in crate::codec) fn decode_v6(bytes: &[u8], limits: &Limits) -> Result<Self, DecodeError> {
        let mut doc = Self::default();
        let mut deferred = Unindexed::default();
        let (dead, has_unknown_texts) =
            read_entries::<T>(bytes, limits, Purpose::Document, &mut |dot, found| {
                doc.join_decoded(dot, found, &mut deferred)
            })?;
        doc.index_deferred(deferred);
        doc.mark_seen(dead);
        // `encode_with_source` needs these bytes to save the unknown characters as pieces again.
        if has_unknown_texts {
            doc.source_mut().v6_bytes = Some(bytes.into());
        }
        Ok(doc)
    }

    fn join_decoded(&mut self, dot: Dot, decoded: DecodedEntry<T::Entry>, deferred: &mut Unindexed<T::Slot>) {
        let entry = match decoded {
            DecodedEntry::Complete(entry) => entry,
            DecodedEntry::Partial(entry, original) => {
                self.join_original(dot, original);
                entry
            }
            DecodedEntry::Unreadable(kept) => {
                self.join_unreadable(dot, kept);
                return;
            }
        };
        self.join_deferred((dot, entry), deferred);
    }

    /// Merges a version 6 delta without keeping a copy of its entries. Passes their timestamps to `each`.
    ///
    /// # Errors
    /// As [`Delta::decode`]. The document then has a part of the delta, and must be dropped.
    #[doc(hidden)]
    pub fn merge_tree(
        &mut self,
        bytes: &[u8],
        limits: &Limits,
        each: &mut dyn FnMut(Stamp),
    ) -> Result<(), DecodeError> {
        let mut deferred = Unindexed::default();
        let (dead, _) = read_entries::<T>(bytes, limits, Purpose::Document, &mut |dot, found| {
            let stamp = match &found {
                DecodedEntry::Complete(entry) | DecodedEntry::Partial(entry, _) => T::stamp(entry),
                DecodedEntry::Unreadable(kept) => kept.stamp,
            };
            if let Some(stamp) = stamp {
                each(stamp);
            }
            self.join_decoded(dot, found, &mut deferred);
        })?;
        self.index_deferred(deferred);
        self.join_dead(&dead);
        Ok(())
    }
}

/// The destination of the decoded entries, which determines the strictness and the charges to the copy budget.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Purpose {
    Check,
    Delta,
    Document,
}

/// Passes each entry to `each`. Returns the removed dots, and whether an unknown field contains a text.
fn read_entries<T: Wire>(
    bytes: &[u8],
    limits: &Limits,
    purpose: Purpose,
    each: &mut dyn FnMut(Dot, DecodedEntry<T::Entry>),
) -> Result<(CausalContext, bool), DecodeError> {
    let mut has_unknown_texts = false;
    let dead = Parser::parse(bytes, limits, purpose, &mut |route| {
        let steps = route.steps;
        let input = route.input.clone();
        let found = match T::decode_part(route) {
            Ok(entry) => DecodedEntry::Complete(entry),
            Err(error @ DecodeError::Value { .. }) => {
                // An unreadable or partly read entry must keep all its bytes. The failed attempt has consumed
                // steps, so rewind the route first.
                route.steps = steps;
                route.has_field = false;
                let whole = route.flatten()?;
                unread::recover::<T>(error, input.for_part(&whole, T::ENDS_WITH_FIELD), true)?.0
            }
            Err(error) => return Err(error),
        };
        has_unknown_texts |= route.is_unknown_character;
        each(route.dot, found);
        Ok(())
    })?;
    Ok((dead, has_unknown_texts))
}

/// The consecutive dots `first..next` of the replica at index `replica`. The run must end before `limit`, the next
/// sequence number that an earlier entry has used.
#[derive(Clone, Copy, Default)]
struct Run {
    replica: usize,
    first: u64,
    next: u64,
    limit: u64,
}

/// Parses the tree. It is not generic over the document type, so it is compiled only once.
pub(super) struct Parser<'a, 'b> {
    input: Reader<'a>,
    writers: ReplicaTable,
    /// Empty once a sequence has used it.
    stem: Vec<Step>,
    /// The dictionary of short keys, which `KNOWN_KEY` parts refer to by index.
    keys: Vec<&'a [u8]>,
    /// The dictionary of long item names, the index of the one used last, and the last timestamp of a named item.
    names: (Vec<u64>, u64, u64),
    /// The replica index and sequence number of the previous dot, as the base for delta encoding.
    last_dot: (usize, u64),
    route: Vec<Hop<'a>>,
    route_bytes: u64,
    /// The remaining copy budget in bytes.
    budget: u64,
    /// The number of entries and pieces that may still be read.
    entries_left: usize,
    purpose: Purpose,
    /// The dots of the entries, for each replica.
    live: Vec<Intervals>,
    /// The latest consecutive dots, which are not in `live` yet.
    run: Run,
    on_entry: &'b mut dyn FnMut(&mut Route<'_>) -> Result<(), DecodeError>,
}

impl<'a, 'b> Parser<'a, 'b> {
    pub(super) fn parse(
        bytes: &'a [u8],
        limits: &Limits,
        purpose: Purpose,
        on_entry: &'b mut dyn FnMut(&mut Route<'_>) -> Result<(), DecodeError>,
    ) -> Result<CausalContext, DecodeError> {
        if bytes.len() > limits.max_bytes {
            return Err(DecodeError::TooLarge { limit: "max_bytes" });
        }
        let mut input = Reader::new(bytes, limits).strict(purpose != Purpose::Check);
        input.raw(1)?;
        let stem = stem::decode(&mut input)?;
        let ids: Vec<_> =
            decode_ids(&mut input, limits)?.iter().copied().map(ReplicaId::from_bytes).collect();
        let live = alloc::vec![Intervals::default(); ids.len()];
        let mut listed = live.clone();
        listed.iter_mut().try_for_each(|runs| decode_runs(&mut input).map(|read| *runs = read))?;
        let budget = limits.max_copied(copy_budget(bytes.len()));
        let entries_left = limits.max_entries;
        let writers = ReplicaTable::new(ids);
        let keys = Vec::new();
        let route = Vec::new();
        let mut parser = Self {
            input,
            writers,
            stem,
            keys,
            names: Default::default(),
            last_dot: (0, 0),
            route,
            route_bytes: 0,
            budget,
            entries_left,
            purpose,
            live,
            run: Run::default(),
            on_entry,
        };
        parser.read_parts()?;
        parser.flush_run();
        if !parser.stem.is_empty() || parser.input.rest().iter().any(|byte| *byte != 0) {
            return Err(malformed("a sequence uses the stem, and only zeros follow the end"));
        }
        // The encoder may list live dots too, if that takes fewer runs.
        let dead = listed.iter().zip(&parser.live).map(|(listed, live)| listed.difference(live));
        Ok(parser.writers.ids.iter().copied().zip(dead).filter(|(_, dead)| !dead.is_empty()).collect())
    }

    /// Reads the tree in preorder. It does not recurse, so deeply nested input cannot overflow the stack
    /// here.
    fn read_parts(&mut self) -> Result<(), DecodeError> {
        // For each step of the route, whether it is the last part of its parent.
        let mut last_flags = Vec::new();
        let mut entry = Vec::new();
        loop {
            let header = self.input.wide()?;
            let number = header >> 4;
            let kind = (header >> 1 & 7) as u8;
            let mut is_last = header & 1 == 1;
            match kind {
                ENTRY => {
                    let dot = self.read_dot(number)?;
                    // Front coding adds at most 63 bytes to an entry, so its expansion is linear without a
                    // budget.
                    front_decode(&mut self.input, &mut entry, &mut { usize::MAX })?;
                    self.emit(dot, &Leaf::Entry(&entry))?;
                }
                TEXT | POSITIONS => self.read_sequence(kind, number)?,
                _ => {
                    let hop = self.read_hop(kind, number)?;
                    self.route_bytes += copy_cost(hop);
                    self.route.push(hop);
                    last_flags.push(is_last);
                    continue;
                }
            }
            while is_last {
                let Some((hop, was_last)) = self.route.pop().zip(last_flags.pop()) else { return Ok(()) };
                self.route_bytes -= copy_cost(hop);
                is_last = was_last;
            }
        }
    }

    fn read_hop(&mut self, kind: u8, number: u128) -> Result<Hop<'a>, DecodeError> {
        let index = usize::try_from(number).unwrap_or(usize::MAX);
        match kind {
            FIELD => {
                u32::try_from(number).map(Hop::Field).map_err(|_| malformed("a tag has at most 32 bits"))
            }
            KEY => {
                let key = self.input.raw(index)?;
                if key.len() < SHORT_KEY {
                    self.keys.push(key);
                }
                Ok(Hop::Key(key))
            }
            KNOWN_KEY => {
                self.keys.get(index).copied().map(Hop::Key).ok_or(malformed("a known key came before"))
            }
            ITEM => {
                self.read_dot(number).map(|(place, seq)| Hop::Item(Dot::new(self.writers.ids[place], seq)))
            }
            // The last kind is a name.
            _ if number & 1 == 1 => named_item(number >> 1).map(Hop::Item),
            _ => {
                let (names, last, _) = &mut self.names;
                *last = last.wrapping_add_signed(from_zigzag(u64::try_from(number >> 1).unwrap_or(u64::MAX)));
                let known = usize::try_from(*last).ok().and_then(|last| names.get(last));
                known.map(|known| Hop::Item(Dot::name(*known))).ok_or(malformed("a known name came before"))
            }
        }
    }

    /// Reads the rest of a dot that begins with `number`. Returns its replica index and its sequence number.
    fn read_dot(&mut self, number: u128) -> Result<(usize, u64), DecodeError> {
        const INVALID_DOT: DecodeError =
            malformed("a dot has a replica from the list of ids, and a number from 1 to 2^62");
        let index = if number & 1 == 1 {
            usize::try_from(self.input.number()?).map_err(|_| INVALID_DOT)?
        } else {
            self.last_dot.0
        };
        let seq = self
            .last_dot
            .1
            .wrapping_add_signed(from_zigzag(u64::try_from(number >> 1).map_err(|_| INVALID_DOT)?));
        self.last_dot = (index, seq);
        if index < self.live.len() && (1..=Dot::MAX_SEQ).contains(&seq) {
            Ok(self.last_dot)
        } else {
            Err(INVALID_DOT)
        }
    }

    /// Reads the pieces of a text or the positions of a list, and emits one entry for each.
    fn read_sequence(&mut self, kind: u8, flags: u128) -> Result<(), DecodeError> {
        let has_names = kind == POSITIONS && flags & 2 == 2;
        let uses_stem = flags - 2 * u128::from(has_names);
        let mut stack = BranchStack::default();
        if uses_stem > u128::from(!self.stem.is_empty()) {
            return Err(malformed("at most one sequence uses the stem"));
        } else if uses_stem == 1 {
            stack.steps = mem::take(&mut self.stem);
            stack.levels =
                stack.steps.iter().map(|step| Level::new(ROOT, step.owner, &self.writers)).collect();
        }
        let mut pieces = Vec::new();
        let mut characters = 0usize;
        for _ in 0..self.input.count()? {
            let (path, owner) = stack.next(&mut self.input, &self.writers)?;
            let level = stack.levels.last_mut().expect("a path has a level");
            let (writer, key) = decode_key(&mut self.input, level, owner, &self.writers)?;
            let piece = validated_piece(key, if kind == TEXT { self.input.number()? } else { 0 })?;
            level.advance(&piece, writer, &mut self.writers);
            if kind == TEXT {
                characters = characters.saturating_add(piece.len as usize);
                pieces.push((writer, path, piece));
            } else {
                let moved = self.read_move(has_names)?;
                self.emit((writer, key.unsigned_abs()), &Leaf::Position(path, key < 0, moved))?;
            }
        }
        let mut rest = if kind == TEXT { decode_text(&mut self.input, characters)? } else { "" };
        for (writer, path, piece) in pieces {
            let (text, after) = rest.split_at(byte_offset(rest, piece.len.into()));
            let characters = Characters::new(text.into(), piece.len.into());
            self.emit((writer, piece.seqs().0), &Leaf::Characters(path, piece.key < 0, characters))?;
            rest = after;
        }
        Ok(())
    }

    /// Reads the item and the timestamp of a move. Returns `None` for an insertion.
    fn read_move(&mut self, has_names: bool) -> Result<Option<(Dot, Stamp)>, DecodeError> {
        let number = self.input.wide()?;
        if has_names && number & 1 == 1 {
            let item = named_item(number >> 1)?;
            let (names, _, stamp) = &mut self.names;
            *stamp = stamp.wrapping_add_signed(from_zigzag(self.input.number()?));
            if item.seq >= LONG_NAME {
                names.push(item.seq);
            }
            return Ok(Some((item, Stamp::from_bits(*stamp))));
        }
        let Some(number) = (number >> u8::from(has_names)).checked_sub(1) else { return Ok(None) };
        let (replica, seq) = self.read_dot(number)?;
        let stamp = Stamp::from_bits(u64::from_be_bytes(self.input.array()?));
        Ok(Some((Dot::new(self.writers.ids[replica], seq), stamp)))
    }

    /// Records the dots of an entry, and rejects duplicates. Consecutive entries share one search.
    fn record_live(&mut self, replica: usize, first: u64, last: u64) -> Result<(), DecodeError> {
        if (replica, first) != (self.run.replica, self.run.next) {
            self.flush_run();
            let limit =
                self.live[replica].overlapping(first, u64::MAX).next().map_or(u64::MAX, |(limit, _)| limit);
            self.run = Run { replica, first, next: first, limit };
        }
        self.run.next = last + 1;
        if last < self.run.limit { Ok(()) } else { Err(malformed("every dot has one entry")) }
    }

    fn flush_run(&mut self) {
        let Run { replica, first, next, .. } = self.run;
        if first < next {
            self.live[replica].insert_range(first, next - 1);
        }
    }

    /// Passes an entry to the type.
    fn emit(&mut self, (replica, seq): (usize, u64), leaf: &Leaf<'_>) -> Result<(), DecodeError> {
        let last = if let Leaf::Characters(.., characters) = leaf { seq + characters.len() - 1 } else { seq };
        self.record_live(replica, seq, last)?;
        self.budget = self.budget.checked_sub(self.route_bytes).ok_or(BUDGET_EXCEEDED)?;
        let id = self.writers.ids[replica];
        if self.try_emit(Dot::new(id, seq), leaf, false)? {
            return Ok(());
        }
        // The type cannot decode a whole run here, for example in an unknown field. Retry with one entry per
        // character. Each counts towards `max_entries` and the copy budget.
        if let Leaf::Characters(path, is_back, characters) = leaf {
            for (offset, character) in (0..).zip(characters.as_str(&mut [0; 4]).chars()) {
                let leaf = Leaf::Characters(path.clone(), *is_back, Characters::one(character));
                self.try_emit(
                    Dot::new(id, seq + offset),
                    &leaf,
                    self.purpose == Purpose::Document && offset >= SHARING_FACTOR,
                )?;
            }
        }
        Ok(())
    }

    /// Passes a leaf to the callback. Returns false if the caller must split it into single characters.
    fn try_emit(&mut self, dot: Dot, leaf: &Leaf<'_>, is_shared: bool) -> Result<bool, DecodeError> {
        self.entries_left =
            self.entries_left.checked_sub(1).ok_or(DecodeError::TooLarge { limit: "max_entries" })?;
        let steps = &*self.route;
        let input = self.input.clone();
        let budget = self.budget;
        let mut route = Route {
            steps,
            leaf,
            dot,
            input,
            has_field: false,
            budget,
            needs_split: false,
            is_shared,
            is_unknown_character: false,
        };
        let read = (self.on_entry)(&mut route);
        self.budget = route.budget;
        if route.needs_split { Ok(false) } else { read.map(|()| true) }
    }
}

fn named_item(number: u128) -> Result<Dot, DecodeError> {
    let number = u64::try_from(number).ok().filter(|number| (1..=Dot::MAX_SEQ).contains(number));
    number.map(Dot::name).ok_or(malformed("a name is a number from 1 to 2^62"))
}

/// Returns the amount that one copy of this step charges to the copy budget.
fn copy_cost(hop: Hop<'_>) -> u64 {
    STEP_BYTES + if let Hop::Key(key) = hop { key.len() as u64 } else { 0 }
}

/// The stack of branches from the root to the current piece.
#[derive(Default)]
struct BranchStack {
    levels: Vec<Level>,
    steps: Vec<Step>,
    /// Cached prefixes of the path, one per full segment. Pieces share them, so a deep path is not copied for
    /// each piece.
    segments: Vec<Path>,
    /// The path of the previous piece.
    path: Option<Path>,
}

impl BranchStack {
    /// Reads and applies the stack change for the next piece. Returns the piece's path, and the owner of its branch.
    fn next(&mut self, input: &mut Reader<'_>, writers: &ReplicaTable) -> Result<(Path, u32), DecodeError> {
        let (kept_depth, push_count) = decode_stack_change(input, self.levels.len())?;
        self.path.take_if(|_| kept_depth < self.levels.len() || push_count > 0);
        self.levels.truncate(kept_depth);
        self.steps.truncate(kept_depth);
        self.segments.truncate(kept_depth / SEGMENT);
        for _ in 0..push_count {
            let (link, level) = decode_link(input, self.levels.last(), writers)?;
            self.levels.push(level);
            self.steps.push(Step { after: link.after, rank: link.rank, owner: link.owner });
        }
        let owner = self.steps.last().ok_or(malformed("elements are on a branch"))?.owner;
        let path = self.path.take().unwrap_or_else(|| self.path());
        Ok((self.path.insert(path).clone(), owner))
    }

    fn path(&mut self) -> Path {
        let full = (self.steps.len() - 1) / SEGMENT;
        for steps in self.steps.chunks(SEGMENT).take(full).skip(self.segments.len()) {
            self.segments.push(Path::new(self.segments.last().cloned(), Few::from_slice(steps)));
        }
        Path::new(self.segments[..full].last().cloned(), Few::from_slice(&self.steps[full * SEGMENT..]))
    }
}
