//! The interface between the protocol and the document.
//!
//! The protocol is compiled once, not for each document type. It therefore uses the trait [`Document`], which
//! has bytes, dots and timestamps only. [`Typed`] implements it for one document type.

mod empty;
mod ruled;
#[cfg(feature = "quic")]
pub(super) mod untyped;

use std::mem;

use crdt_core::clock::{CausalContext, Stamp};
use crdt_core::codec::{DecodeError, EncodeError, Limits, Reader, Scale, Shape, Unreadable, Wire, Writer};
use crdt_core::view::Rights;
use crdt_core::{Delta, Doc, Dot, Journal, Observed, Past, Replica, ReplicaId, Span, UndoStep, Walk};

pub(crate) use self::empty::Nothing;
use super::config::StoreFormat;
use super::rights::Place;

/// A document, the delta that it will merge next, and its state transfers.
///
/// A change takes two steps. First, a delta is *staged*: a received one by [`stage`](Document::stage), or the
/// result of an edit. Then [`merge`](Document::merge) merges it. No other method changes the document. Every
/// state transfer sees the delta before the document changes. A staged delta has no effect until then, and
/// the next one replaces it.
///
/// The document has no information about update ids, peers or time.
pub(crate) trait Document {
    fn shape(&self) -> Shape;

    /// Returns whether the document writes version 6 of the format, and accepts it from peers.
    fn is_compact(&self) -> bool;

    fn fingerprint(&self) -> u128;

    /// Returns every dot that the document has seen.
    fn context(&self) -> CausalContext;

    /// Returns the highest sequence number that the document has seen from this replica, or 0.
    fn last_seen(&self, replica: ReplicaId) -> u64;

    fn is_live(&self, dot: Dot) -> bool;

    /// Returns whether other entries conflict with the entry of this dot.
    fn is_contested(&self, dot: Dot) -> bool;

    /// Answers the questions of a donor, like [`Past::answer`].
    fn answer(&self, past: &Past, questions: &[Span], pieces: usize, most: usize) -> Vec<Span>;

    /// Decodes and stages a delta.
    fn stage(&mut self, bytes: &[u8], limits: &Limits) -> Result<(), DecodeError>;

    /// Returns other bytes for the staged delta, if these do not give the length of each entry and the document needs
    /// that.
    fn delimited(&self, bytes: &[u8]) -> Option<Vec<u8>>;

    /// Returns the bytes of the staged delta, or `None` if the old format needs more than `max_bytes` for it.
    fn encode_staged(&self, max_bytes: usize) -> Result<Option<Vec<u8>>, EncodeError>;

    /// Returns whether the staged delta is empty.
    fn has_nothing_staged(&self) -> bool;

    /// Merges a delta from the store, and passes its timestamps to `each`. After an error, the document must be dropped.
    fn merge_stored(&mut self, bytes: &[u8], each: &mut dyn FnMut(Stamp)) -> Result<(), DecodeError> {
        merge_staged(self, bytes, each)
    }

    /// Returns a delta of version 6 in the old format, or `None` if that needs more than `max_bytes`.
    fn in_old_format(&self, bytes: &[u8], max_bytes: usize) -> Option<Vec<u8>>;

    /// Adds the dots of the staged entries to `to`. Of a run of characters, it adds the first one.
    fn staged_dots(&self, to: &mut Vec<Dot>);

    /// Returns how many staged entries this build cannot read, and describes the first one.
    fn staged_unreadable(&self) -> Option<(usize, Unreadable)>;

    /// Returns how many live entries this build cannot read.
    fn unreadable_len(&self) -> usize;

    /// Calls `each` with the timestamps of the staged entries.
    fn staged_stamps(&self, each: &mut dyn FnMut(Stamp));

    /// Merges the staged delta. Returns whether it changed the document.
    fn merge(&mut self) -> bool;

    /// Checks that these bytes are a delta of the document's type within these limits.
    fn check(&self, bytes: &[u8], limits: &Limits) -> Result<(), DecodeError>;

    /// Merges these deltas into one and returns its bytes. Returns `None` if one of them cannot be decoded.
    fn join(&self, deltas: &[&[u8]], limits: &Limits) -> Option<Vec<u8>>;

    /// Starts a state transfer to a receiver that has seen these dots. It continues until
    /// [`end_transfer`](Document::end_transfer).
    fn begin_transfer(&mut self, receiver: &CausalContext, keep_at_most: usize, most: MaxChunk)
    -> TransferId;

    fn end_transfer(&mut self, transfer: TransferId);

    /// See [`Walk::compare`].
    fn compare(&mut self, transfer: TransferId, salt: u64, pieces: usize) -> Vec<Span>;

    /// See [`Walk::narrow`].
    fn narrow(&mut self, transfer: TransferId, answers: &[Span], pieces: usize, most: usize) -> Vec<Span>;

    fn is_comparing(&self, transfer: TransferId) -> bool;

    /// Returns whether the transfer has failed because more entries were removed than it may keep.
    fn is_overflown(&self, transfer: TransferId) -> bool;

    /// Returns the next chunk of a state transfer, with about this many entries and bytes. See
    /// [`Walk::next_chunk`].
    fn next_chunk(
        &mut self,
        transfer: TransferId,
        max_entries: usize,
        max_bytes: usize,
    ) -> Option<Result<Chunk, EncodeError>>;

    /// Returns the number of live entries.
    fn live_len(&self) -> usize;

    /// Returns the heap memory of the document in bytes, without the heap memory of keys and values.
    fn heap_bytes(&self) -> usize;

    /// Returns whether there is a tombstone that [`stage_collection`](Document::stage_collection) can remove.
    fn has_tombstones(&self) -> bool;

    /// Stages the removal of about `most` dots of stable tombstones. Returns whether there are any. See
    /// [`Doc::collect_removed_keys`].
    fn stage_collection(&mut self, stable: &CausalContext, most: usize) -> bool;

    /// Returns whether the document type can have rights that move between replicas.
    fn has_rights(&self) -> bool;

    /// Returns whether the document can get its first rights while it is open.
    fn gains_rights(&self) -> bool {
        false
    }

    /// Returns whether updates must not overtake each other on a link.
    fn needs_order(&self) -> bool {
        false
    }

    /// Returns the path of each counter for which this replica has rights.
    fn rights_of(&self, holder: ReplicaId) -> Vec<Place>;

    /// Checks that these bytes are a valid path.
    fn check_place(&self, place: &[u8], limits: &Limits) -> Result<(), DecodeError>;

    /// Stages an edit of the rights at these paths. `each` receives the index of the path.
    fn edit_rights(
        &mut self,
        writer: &mut Replica,
        places: &[&[u8]],
        limits: &Limits,
        each: &mut dyn FnMut(usize, &dyn Rights),
    ) -> Vec<Drawn>;
}

/// The id of one state transfer of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TransferId(u64);

/// A chunk of a state transfer.
pub(crate) struct Chunk {
    pub(crate) bytes: Vec<u8>,
    pub(crate) entries: usize,
}

/// The chunks that the receiver of a state transfer accepts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MaxChunk {
    pub(crate) bytes: usize,
    pub(crate) entries: usize,
    /// Whether they are in version 6 of the format.
    pub(crate) is_compact: bool,
}

/// The path of a counter for which an edit used rights, and how many rights were missing.
pub(crate) type Drawn = (Place, u64);

/// How the entries of a document are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// As short as possible.
    Short,
    /// Each with its length, so that a host without the type can divide them.
    Delimited,
    /// The same, on a host without the type. It can read no other form.
    Opaque,
}

/// The first byte of a delta whose entries have lengths: version 2 of the [format](crdt_core::codec).
const WITH_LENGTHS: u8 = 2;

/// A chunk in version 6 has this many times as many entries as another one.
const COMPACT_CHUNK: usize = 256;

/// Returns whether a delta is in version 6 of the format.
pub(crate) fn is_tree(delta: &[u8]) -> bool {
    delta.first() == Some(&6)
}

/// A document of one type.
pub(crate) struct Typed<T: Wire> {
    form: Form,
    is_compact: bool,
    doc: Doc<T>,
    staged: Delta<T>,
    /// The merges since the application has last asked, if it does.
    pub(crate) journal: Option<Box<Journal<T>>>,
    /// The current state transfers, in the order of their start. There are only a few.
    transfers: Vec<Passage<T>>,
    last_transfer: u64,
}

/// A state transfer in progress.
struct Passage<T: Wire> {
    id: TransferId,
    transfer: Walk<T>,
    is_overflown: bool,
    most: MaxChunk,
    /// The bytes of keys and paths in the last chunk. The next one repeats many of them.
    names: usize,
}

impl<T: Wire> Typed<T> {
    /// Returns an empty document. Its fingerprints are comparable with those of documents with the same key.
    pub(crate) fn new(key: [u8; 16], format: StoreFormat) -> Self {
        let (doc, staged) = (Doc::with_key(key), Delta::default());
        let is_compact = T::SHARES_PATHS && format == StoreFormat::Compact;
        Self {
            form: Form::Short,
            is_compact,
            doc,
            staged,
            journal: None,
            transfers: Vec::new(),
            last_transfer: 0,
        }
    }

    pub(crate) fn set_form(&mut self, form: Form) {
        self.form = form;
    }

    /// Returns `None` if the old format needs more than `max_bytes`.
    fn encode(
        &self,
        delta: &Delta<T>,
        is_compact: bool,
        max_bytes: usize,
    ) -> Result<Option<Vec<u8>>, EncodeError> {
        let is_measured = self.form != Form::Short;
        if T::SHARES_PATHS && is_compact {
            return if is_measured { delta.encode_compact() } else { delta.encode() }.map(Some);
        }
        delta.encode_old_within(is_measured, max_bytes)
    }

    fn decode(&self, bytes: &[u8], limits: &Limits) -> Result<Delta<T>, DecodeError> {
        match bytes.first() {
            Some(&found) if self.form == Form::Opaque && found != WITH_LENGTHS && !is_tree(bytes) => {
                Err(DecodeError::Version { found })
            }
            _ => Delta::decode(bytes, limits),
        }
    }

    pub(crate) fn doc(&self) -> &Doc<T> {
        &self.doc
    }

    /// Stages initial content, or an empty delta if the document has a history.
    pub(crate) fn stage_initial(&mut self, content: Delta<T>) {
        self.staged = if self.doc.is_new() { content } else { Delta::default() };
    }

    /// Stages the part of a delta that is new here.
    pub(crate) fn stage_news(&mut self, delta: Delta<T>) {
        self.staged = self.doc.news_in(delta);
    }

    /// Stages the result of an edit, or an empty delta if the edit returns false. `edit` is called once.
    pub(crate) fn edit(
        &mut self,
        writer: &mut Replica,
        observed: Option<&Observed>,
        edit: &mut dyn FnMut(T::Editor<'_>) -> bool,
    ) -> Vec<Drawn> {
        let mut drawn = Vec::new();
        let mut note = |at: T::Entry, lacking| drawn.extend(place::<T>(&at).map(|place| (place, lacking)));
        self.staged = Delta::default();
        self.doc.stage_by(writer, observed, &mut self.staged, &mut note, edit);
        drawn
    }

    /// Returns the staged edit as a step of an undo log.
    pub(crate) fn staged_step(&self) -> UndoStep<T> {
        UndoStep::new(&self.doc, &self.staged)
    }

    /// Returns the number of current state transfers.
    #[cfg(test)]
    pub(crate) fn transfers(&self) -> usize {
        self.transfers.len()
    }

    fn passage(&self, transfer: TransferId) -> &Passage<T> {
        let passage = self.transfers.iter().find(|passage| passage.id == transfer);
        passage.expect("the state transfer is still running")
    }

    /// Returns a state transfer and the document.
    fn passing(&mut self, transfer: TransferId) -> (&mut Walk<T>, &Doc<T>) {
        let passage = self.transfers.iter_mut().find(|passage| passage.id == transfer);
        (&mut passage.expect("the state transfer is still running").transfer, &self.doc)
    }
}

impl<T: Wire> Document for Typed<T> {
    fn shape(&self) -> Shape {
        T::shape()
    }

    fn is_compact(&self) -> bool {
        self.is_compact
    }

    fn fingerprint(&self) -> u128 {
        self.doc.fingerprint()
    }

    fn context(&self) -> CausalContext {
        self.doc.context()
    }

    fn last_seen(&self, replica: ReplicaId) -> u64 {
        self.doc.last_seen(replica)
    }

    fn is_live(&self, dot: Dot) -> bool {
        self.doc.is_live(dot)
    }

    fn is_contested(&self, dot: Dot) -> bool {
        self.doc.is_contested(dot)
    }

    fn answer(&self, past: &Past, questions: &[Span], pieces: usize, most: usize) -> Vec<Span> {
        past.answer(&self.doc, questions, pieces, most)
    }

    fn stage(&mut self, bytes: &[u8], limits: &Limits) -> Result<(), DecodeError> {
        self.staged = self.decode(bytes, limits)?;
        Ok(())
    }

    fn merge_stored(&mut self, bytes: &[u8], each: &mut dyn FnMut(Stamp)) -> Result<(), DecodeError> {
        // Decoded entries take more memory than the document that they become.
        if T::SHARES_PATHS && is_tree(bytes) && self.transfers.is_empty() {
            return self.doc.merge_tree(bytes, &Limits::TRUSTED, each);
        }
        merge_staged(self, bytes, each)
    }

    fn delimited(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        let is_short =
            self.form == Form::Delimited && bytes.first() != Some(&WITH_LENGTHS) && !is_tree(bytes);
        is_short.then(|| self.encode_staged(usize::MAX).ok()?).flatten()
    }

    fn encode_staged(&self, max_bytes: usize) -> Result<Option<Vec<u8>>, EncodeError> {
        self.encode(&self.staged, self.is_compact, max_bytes)
    }

    fn has_nothing_staged(&self) -> bool {
        self.staged.is_empty()
    }

    fn in_old_format(&self, bytes: &[u8], max_bytes: usize) -> Option<Vec<u8>> {
        // Version 6 is not much longer than the old format. This saves decoding a large update for each old peer.
        let delta = (bytes.len() / 4 <= max_bytes).then(|| self.decode(bytes, &Limits::TRUSTED).ok())??;
        self.encode(&delta, false, max_bytes).ok()?
    }

    fn staged_dots(&self, to: &mut Vec<Dot>) {
        to.extend(self.staged.first_dots());
    }

    fn staged_unreadable(&self) -> Option<(usize, Unreadable)> {
        let count = self.staged.unreadable_len();
        (count > 0).then(|| Some((count, self.staged.unreadable().into_iter().next()?))).flatten()
    }

    fn unreadable_len(&self) -> usize {
        self.doc.unreadable_len()
    }

    fn staged_stamps(&self, each: &mut dyn FnMut(Stamp)) {
        self.staged.stamps().for_each(each);
    }

    fn merge(&mut self) -> bool {
        let delta = mem::take(&mut self.staged);
        for passage in self.transfers.iter_mut().filter(|passage| !passage.is_overflown) {
            passage.is_overflown = passage.transfer.before_merge(&self.doc, &delta).is_err();
        }
        if let Some(journal) = &mut self.journal {
            journal.note(&self.doc, &delta);
        }
        self.doc.merge(delta)
    }

    fn check(&self, bytes: &[u8], limits: &Limits) -> Result<(), DecodeError> {
        if is_tree(bytes) { Delta::<T>::check(bytes, limits) } else { self.decode(bytes, limits).map(drop) }
    }

    fn join(&self, deltas: &[&[u8]], limits: &Limits) -> Option<Vec<u8>> {
        let decode = |bytes: &&[u8]| self.decode(bytes, limits).ok();
        let joined = join_all(deltas.iter().map(decode).collect::<Option<_>>()?);
        self.encode(&joined, self.is_compact, limits.max_bytes).ok()?
    }

    fn begin_transfer(
        &mut self,
        receiver: &CausalContext,
        keep_at_most: usize,
        most: MaxChunk,
    ) -> TransferId {
        self.last_transfer += 1;
        let (id, transfer) = (TransferId(self.last_transfer), self.doc.walk(receiver, keep_at_most));
        let transfer = if most.is_compact { transfer.in_runs() } else { transfer };
        self.transfers.push(Passage { id, transfer, is_overflown: false, most, names: 0 });
        id
    }

    fn end_transfer(&mut self, transfer: TransferId) {
        self.transfers.retain(|passage| passage.id != transfer);
    }

    fn compare(&mut self, transfer: TransferId, salt: u64, pieces: usize) -> Vec<Span> {
        self.passing(transfer).0.compare(salt, pieces)
    }

    fn narrow(&mut self, transfer: TransferId, answers: &[Span], pieces: usize, most: usize) -> Vec<Span> {
        self.passing(transfer).0.narrow(answers, pieces, most)
    }

    fn is_comparing(&self, transfer: TransferId) -> bool {
        self.passage(transfer).transfer.is_comparing()
    }

    fn is_overflown(&self, transfer: TransferId) -> bool {
        self.passage(transfer).is_overflown
    }

    fn next_chunk(
        &mut self,
        transfer: TransferId,
        max_entries: usize,
        max_bytes: usize,
    ) -> Option<Result<Chunk, EncodeError>> {
        let at = self.transfers.iter().position(|passage| passage.id == transfer)?;
        let (Passage { transfer, most, names, .. }, doc) = (&mut self.transfers[at], &self.doc);
        let is_compact = T::SHARES_PATHS && most.is_compact;
        let (mut scale, mut bytes, room) =
            (is_compact.then(Scale::default), Writer::default(), most.bytes / 4);
        let weigh = |entry: &T::Entry| {
            if let Some(scale) = scale.as_mut().filter(|_| T::SHARES_PATHS) {
                let content = scale.add::<T>(entry);
                return if scale.total() < room { content } else { room };
            }
            let before = bytes.len();
            // This cannot fail, because the entry was decoded, or checked when it was written.
            let _ = T::encode_entry(entry, &mut bytes);
            bytes.len() - before
        };
        // With as much content as names, repeated paths cost a constant factor for any pattern of edits.
        let compact =
            (max_entries.saturating_mul(COMPACT_CHUNK).min(room / 8), max_bytes.max(*names).min(room));
        let (max_entries, max_bytes) = if is_compact { compact } else { (max_entries, max_bytes) };
        let delta = transfer.next_chunk(doc, max_entries, max_bytes, weigh)?;
        let bytes = match self.encode(&delta, is_compact, usize::MAX) {
            Ok(bytes) => bytes.unwrap_or_default(),
            Err(error) => return Some(Err(error)),
        };
        // Half, because `content` is an estimate. Otherwise its error could add up from chunk to chunk.
        self.transfers[at].names = scale.map_or(0, |scale| bytes.len().saturating_sub(scale.content()) / 2);
        Some(Ok(Chunk { bytes, entries: delta.first_dots().len() }))
    }

    fn heap_bytes(&self) -> usize {
        self.doc.stats().bytes
    }

    fn live_len(&self) -> usize {
        self.doc.live_len()
    }

    fn has_tombstones(&self) -> bool {
        !self.doc.collect_removed_keys(&self.doc.context(), 1).is_empty()
    }

    fn stage_collection(&mut self, stable: &CausalContext, most: usize) -> bool {
        self.staged = self.doc.collect_removed_keys(stable, most);
        !self.staged.is_empty()
    }

    fn has_rights(&self) -> bool {
        T::has_rights(&self.doc)
    }

    fn gains_rights(&self) -> bool {
        T::GAINS_RIGHTS
    }

    fn needs_order(&self) -> bool {
        T::NEEDS_ORDER
    }

    fn rights_of(&self, holder: ReplicaId) -> Vec<Place> {
        let mut places = Vec::new();
        self.doc.rights_of(holder, &mut |at| places.extend(place::<T>(&at)));
        places
    }

    fn check_place(&self, place: &[u8], limits: &Limits) -> Result<(), DecodeError> {
        entry_at::<T>(place, limits).map(drop)
    }

    fn edit_rights(
        &mut self,
        writer: &mut Replica,
        places: &[&[u8]],
        limits: &Limits,
        each: &mut dyn FnMut(usize, &dyn Rights),
    ) -> Vec<Drawn> {
        let entries: Vec<_> = places.iter().map(|place| entry_at::<T>(place, limits).ok()).collect();
        self.edit(writer, None, &mut |editor| {
            for (index, at) in entries.iter().enumerate() {
                at.iter().for_each(|at| T::rights(&editor, at, &mut |rights| each(index, rights)));
            }
            true
        })
    }
}

fn merge_staged(
    doc: &mut (impl Document + ?Sized),
    bytes: &[u8],
    each: &mut dyn FnMut(Stamp),
) -> Result<(), DecodeError> {
    doc.stage(bytes, &Limits::TRUSTED)?;
    doc.staged_stamps(each);
    doc.merge();
    Ok(())
}

/// Returns the path of an entry as bytes.
fn place<T: Wire>(at: &T::Entry) -> Option<Place> {
    let mut place = Writer::default();
    T::encode_entry(at, &mut place).ok()?;
    Some(place.into_bytes())
}

/// Returns an entry with this path.
fn entry_at<T: Wire>(place: &[u8], limits: &Limits) -> Result<T::Entry, DecodeError> {
    let mut from = Reader::new(place, limits);
    let at = T::decode_entry(&mut from)?;
    from.finish().map(|()| at)
}

/// Merges the deltas in pairs, then the results in pairs, and so on. This copies each entry only O(log n)
/// times.
fn join_all<T: Wire>(mut deltas: Vec<Delta<T>>) -> Delta<T> {
    while deltas.len() > 1 {
        let mut rest = deltas.into_iter();
        let pairs = std::iter::from_fn(|| {
            let mut pair = rest.next()?;
            rest.next().into_iter().for_each(|other| pair.merge(other));
            Some(pair)
        });
        deltas = pairs.collect();
    }
    deltas.pop().unwrap_or_default()
}
