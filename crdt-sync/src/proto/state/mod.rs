//! The document and its version vector. Both change only in this module.

pub(in crate::proto) mod compaction;
mod deferred;
mod recover;
mod transfers;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use crdt_core::clock::{CausalContext, Stamp};
use crdt_core::codec::{DecodeError, Limits};
use crdt_core::{Dot, Replica, ReplicaId};

use self::deferred::Frozen;
pub(super) use self::recover::Loaded;
use self::writer::Wall;
pub(crate) use self::writer::Writer;
use super::config::CAN_BE_MEMBER;
use super::config::Config;
use super::document::{Document, is_tree};
use super::error::UpdateError;
use super::log::{Log, Position, Update};
use super::peer::Peer;
use super::peer::disconnected::Own;
use super::peer_id::PeerId;
use super::persist::snapshot::Saving;
use super::state::compaction::Compaction;
use super::time::{Now, Steps};
use super::transfer::receiver::DonorState;
use super::transfer::sender::OutgoingTransfer;
use super::wire::vector::{self, Packing};

/// The size in bytes above which a write is merged from its bytes.
const LARGE_UPDATE: usize = 64 << 10;

/// The state of one node.
///
/// It maintains four invariants:
///
/// - An update is in `applied` only if `doc` has all of its content.
/// - An update in `applied` is in `log` or in `lost`, or in both.
/// - A state transfer out of the document belongs to a donation or to the saving, and ends with it.
/// - Deferred updates are the end of `log`.
pub(super) struct State<D: ?Sized = dyn Document> {
    applied: Arc<CausalContext>,
    packing: Packing,
    /// The hash of `applied`. A change of `applied` clears it.
    hash: Option<u64>,
    log: Log,
    compaction: Compaction,
    /// Applied updates that the log has dropped or never had. Some may still be in the log, merged into a
    /// group.
    lost: CausalContext,
    /// Grows when a state transfer brings data that the store needs and the log lacks.
    claims: u64,
    /// Updates of which the document may have only parts. Only stores and peers up to version 0.1.4 create such fragments.
    parts: CausalContext,
    /// The state transfers to peers. There are only a few, in the order of their start.
    outgoing_transfers: Vec<(PeerId, OutgoingTransfer)>,
    /// The size of the largest chunk in a state transfer to a peer, in bytes.
    largest_chunk: usize,
    saving: Option<Saving>,
    has_store: bool,
    /// The bytes of a large first write, while they are the whole document and wait for their snapshot.
    only_update: Option<Vec<u8>>,
    /// Set while the node is frozen and applies nothing.
    frozen: Option<Frozen>,
    writer: Option<Writer>,
    wall: Wall,
    steps: Steps,
    /// How far the wall clock has stepped back, until this is reported.
    stepped: Option<Duration>,
    /// The largest timestamp seen that is within the allowed clock skew.
    highest: Stamp,
    /// This must be the last field. A state with a document of a known type then coerces to one of any type
    /// in place.
    doc: D,
}

impl<D> State<D> {
    /// Creates the state of a node with an empty document.
    pub(super) fn new(doc: D) -> Self {
        Self {
            applied: Arc::default(),
            packing: Packing::default(),
            hash: None,
            log: Log::default(),
            compaction: Compaction::default(),
            lost: CausalContext::default(),
            claims: 0,
            parts: CausalContext::default(),
            outgoing_transfers: Vec::new(),
            largest_chunk: 0,
            saving: None,
            has_store: false,
            only_update: None,
            frozen: None,
            writer: None,
            wall: Wall::default(),
            steps: Steps::default(),
            stepped: None,
            highest: Stamp::default(),
            doc,
        }
    }
}

impl<D: ?Sized> State<D> {
    pub(super) fn doc(&self) -> &D {
        &self.doc
    }

    /// Returns the document for settings that do not change its content.
    pub(super) fn doc_mut(&mut self) -> &mut D {
        &mut self.doc
    }

    /// Returns the document and the writing replica. Call [`ready_writer`](State::ready_writer) first.
    pub(super) fn writing(&mut self) -> (&mut D, &mut Replica) {
        let writer = self.writer.as_mut().expect("the node has a replica id to write with");
        (&mut self.doc, &mut writer.replica)
    }
}

impl State {
    fn take_only_update(&mut self) -> Option<Vec<u8>> {
        if CAN_BE_MEMBER { self.only_update.take() } else { None }
    }

    /// Applies the staged edit under the next update id. On an error, nothing changes. An edit without
    /// changes gets no id. The update may have `max_bytes`.
    pub(super) fn commit_edit(
        &mut self,
        now: Now,
        max_bytes: usize,
        config: &Config,
    ) -> Result<Option<Dot>, UpdateError> {
        if self.doc.has_nothing_staged() {
            return Ok(None);
        }
        let bytes = encode_update(&self.doc, max_bytes, config)?;
        let writer = self.writer.as_mut().expect("the node has a replica id to write with");
        let number = Dot::new(writer.replica.id(), writer.next);
        writer.next += 1;
        let is_large = CAN_BE_MEMBER && bytes.len() > LARGE_UPDATE && is_tree(&bytes);
        let is_all = is_large && self.applied.is_empty() && self.doc.context().is_empty();
        #[cfg(not(crdt_guest))]
        if is_large {
            // The delta takes more memory than its part of the document. It leaves an empty one for `commit`.
            self.doc.merge_encoded(&bytes);
        }
        self.commit(Update { number, group: None, bytes: &bytes, at: now.mono, own: true });
        if is_all && self.has_store && bytes.len() > config.store_log_bytes {
            self.only_update = Some(bytes);
        }
        Ok(Some(number))
    }

    /// Merges the staged edit of a checked guest, without an update id. Returns its bytes, unless it is empty.
    pub(super) fn commit_change(
        &mut self,
        max_bytes: usize,
        config: &Config,
    ) -> Result<Option<Vec<u8>>, UpdateError> {
        if self.doc.has_nothing_staged() {
            return Ok(None);
        }
        let bytes = encode_update(&self.doc, max_bytes, config)?;
        self.doc.merge();
        Ok(Some(bytes))
    }

    /// Decodes a delta of a peer into the staging area.
    pub(super) fn stage(&mut self, bytes: &[u8], limits: &Limits) -> Result<(), DecodeError> {
        if is_tree(bytes) && !self.doc.is_compact() {
            return Err(DecodeError::Version { found: bytes[0] });
        }
        self.doc.stage(bytes, limits)
    }

    /// Applies the staged update, which must be new. If it consists of merged updates, some of them may
    /// already be applied.
    pub(super) fn apply(&mut self, update: Update<'_>) {
        debug_assert!(self.frozen.is_none() && !update.is_in(&self.applied), "a number is new");
        self.commit(update);
    }

    fn commit(&mut self, update: Update<'_>) {
        self.take_only_update();
        self.doc.merge();
        update.add_to(Arc::make_mut(&mut self.applied));
        self.log.push(update);
        self.grown();
    }

    /// Merges a staged delta of a checked guest. It has no update id, so no update is marked as applied.
    pub(super) fn merge_change(&mut self) {
        self.take_only_update();
        self.doc.merge();
    }

    /// Merges the pending chunks of a complete state transfer, together with the donor's version vector (I14). Returns whether
    /// the document has changed.
    pub(super) fn merge_transfer(&mut self, donor: &DonorState) -> bool {
        self.take_only_update();
        let brought = self.doc.merge_pending();
        self.parts.union_with(&donor.parts);
        self.grown();
        self.claim(&donor.updates);
        // Entries that repair applied updates need a snapshot too. A mere fragment gets none: if its rest is lost, an eviction
        // or a restart can then make the document whole again.
        self.claims += u64::from(brought && !self.has_old_fragment());
        brought
    }

    /// Marks these updates as applied after a complete state transfer.
    pub(super) fn claim(&mut self, updates: &CausalContext) {
        let news = updates.difference(&self.applied);
        if news.is_empty() {
            return;
        }
        Arc::make_mut(&mut self.applied).union_with(&news);
        self.lost.union_with(&news);
        self.claims += 1;
        self.grown();
    }

    fn grown(&mut self) {
        self.hash = None;
        if !self.parts.is_empty() && self.applied.is_superset(&self.parts) {
            self.parts = CausalContext::default();
        }
    }

    /// Returns whether the log exceeds `limit` bytes and can drop something. Deferred updates cannot be
    /// dropped, and the newest update stays.
    pub(super) fn may_trim(&self, limit: usize) -> bool {
        self.log.bytes() > limit && self.log.start() < self.applied_end() && self.log.len() > 1
    }

    /// Drops the oldest updates of a log that exceeds `limit` bytes. Returns how many it dropped.
    pub(super) fn trim(&mut self, limit: usize) -> Option<u64> {
        self.log.trim(limit, &mut self.lost)
    }

    /// Returns whether to merge old updates in the log.
    pub(super) fn wants_compaction(&self, config: &Config) -> bool {
        self.compaction.is_due(&self.log, config)
    }

    /// Merges the oldest updates in the log before a position, if that saves space. Returns how many updates
    /// it merged. Deferred updates stay as they are.
    pub(super) fn compact(&mut self, before: Position, config: &Config) -> u64 {
        let before = before.min(self.applied_end());
        self.compaction.run(&mut self.log, before, &self.doc, config)
    }

    pub(super) fn applied(&self) -> &Arc<CausalContext> {
        &self.applied
    }

    pub(super) fn hash(&mut self) -> u64 {
        *self.hash.get_or_insert_with(|| vector::hash(&self.applied))
    }

    /// Returns the hash of all updates that this node has, including deferred ones.
    pub(super) fn held_hash(&mut self) -> u64 {
        if self.is_frozen() { vector::hash(self.held()) } else { self.hash() }
    }

    /// Returns the updates that this node has and a peer lacks.
    pub(super) fn missing(&self, theirs: &CausalContext) -> CausalContext {
        self.held().difference(theirs)
    }

    /// Occasionally packs the updates of quiet replicas. Returns whether it did.
    pub(super) fn pack(&mut self) -> bool {
        let is_due = self.packing.is_due(&self.applied);
        if is_due {
            self.packing.turn(Arc::make_mut(&mut self.applied));
            self.pack_lost();
            self.share_held();
        }
        is_due
    }

    fn pack_lost(&mut self) {
        if Packing::is_worthwhile(&self.lost) {
            self.lost.pack(&|_, _| true);
        }
    }

    pub(super) fn log(&self) -> &Log {
        &self.log
    }

    /// Returns the updates that a peer can only get by a state transfer. They include updates in the log that
    /// the peer does not accept.
    pub(super) fn walked(&self, peer: &Peer) -> CausalContext {
        let mut walked = self.lost.clone();
        walked.union_with(&peer.skipped);
        if peer.is_limited() {
            let refused = self.log.since(self.log.start()).filter(|update| !peer.takes_update(update));
            refused.for_each(|update| update.add_to(&mut walked));
        }
        walked
    }

    pub(super) fn own(&self) -> Own<'_> {
        Own { held: self.held(), log: &self.log, lost: &self.lost, claims: self.claims }
    }

    pub(super) fn lost(&self) -> &CausalContext {
        &self.lost
    }

    pub(super) fn claims(&self) -> u64 {
        self.claims
    }

    /// Returns whether the document may have parts of updates that are not applied.
    pub(super) fn has_old_fragment(&self) -> bool {
        !self.parts.is_empty()
    }

    pub(super) fn replica(&self) -> Option<ReplicaId> {
        self.writer.as_ref().map(|writer| writer.replica.id())
    }
}

/// Returns the staged edit as an update. Every node must be able to decode it, or else would never get its content.
fn encode_update(doc: &dyn Document, allowed: usize, config: &Config) -> Result<Vec<u8>, UpdateError> {
    let refused = |reason: String| UpdateError::Unencodable { reason };
    // The error has the size if it is known at a small cost.
    let bytes = doc.encode_staged(allowed.saturating_mul(16)).map_err(|error| refused(error.to_string()))?;
    let too_long = || {
        let remedy = "raise that limit, or use the compact `store_format`";
        refused(format!("its entries in full exceed the {allowed} bytes of `max_update_bytes`; {remedy}"))
    };
    let bytes = bytes.ok_or_else(too_long)?;
    if bytes.len() > allowed {
        return Err(UpdateError::TooLarge { size: bytes.len(), allowed });
    }
    match doc.check(&bytes, &Limits { max_bytes: allowed, max_entries: allowed, ..config.update_limits() }) {
        Ok(()) => Ok(bytes),
        Err(DecodeError::TooLarge { limit: "max_bytes" }) => Err(too_long()),
        Err(error) => Err(refused(error.to_string())),
    }
}
