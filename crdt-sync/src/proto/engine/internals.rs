//! The methods of `Engine` that only `crdt-web`, the simulator and the tests need.
//!
//! They are hidden from the rustdoc, and promise nothing: any release can change or remove them.
//!
//! Most of them serve validated client replicas. The `Client` of `crdt-web` keeps its changes until all members have them.

use crdt_core::clock::CausalContext;
use crdt_core::codec::{DecodeError, Wire};
use crdt_core::inspect::UndoStep;
use crdt_core::json::Conversion;
use crdt_core::{Dot, Journal, Json};

use super::Engine;
use crate::proto::error::UpdateError;
use crate::proto::peer_id::PeerId;
use crate::proto::persist::Batch;
use crate::proto::time::Now;
use crate::proto::token::{Token, Written};
use crate::proto::validation::{Answer, GroupRoom, GuestKey};

#[doc(hidden)]
impl<T: Wire> Engine<T> {
    /// Returns the local and remote changes to the document since the last call.
    ///
    /// The first call starts the journal and returns `None`. From then on, removed entries accumulate until the next
    /// call.
    pub fn take_journal(&mut self) -> Option<Journal<T>> {
        self.machine.take_journal()
    }

    /// Returns whether the node at the other end accepts updates from this engine. Returns `None` before its
    /// hello.
    #[must_use]
    pub fn may_write_at(&self, peer: PeerId) -> Option<bool> {
        self.machine.erased().may_write_at(peer)
    }

    /// Announces on later links that this client calls [`ask_to_save`](Self::ask_to_save) before it waits for
    /// durability. The nodes then batch its updates into one commit, and acknowledge them after that commit. Otherwise
    /// they store each update immediately.
    pub fn will_ask_to_save(&mut self) {
        self.machine.erased_mut().will_ask_to_save();
    }

    /// Requests that the connected nodes flush these updates to their stores. A node gets no request before its hello
    /// has arrived.
    pub fn ask_to_save(&mut self, token: &Token, now: Now) {
        self.machine.erased_mut().ask_to_save(token, now);
    }

    /// Reports the observed address of `peer`. If the peer listens and dials with one socket, other members can dial
    /// this address, and the engine announces it to them.
    pub fn saw(&mut self, peer: PeerId, address: String, now: Now) {
        self.machine.erased_mut().observe_address(peer, address, now);
    }

    /// Declares that the store does not survive the process. The engine still writes to the store, but does not count
    /// its content as durable. Call this before the first connection, because the hello announces the setting.
    pub fn assume_volatile(&mut self) {
        self.machine.erased_mut().assume_volatile();
    }

    /// Adds about [`Config::batch_bytes`] of a snapshot to the last polled batch. Returns whether there is
    /// more data that fits into the batch.
    ///
    /// This call is optional, because the next batch also continues the snapshot. Full batches save disk
    /// syncs. Release the lock on the engine between two calls, so that other threads can use it.
    pub fn extend_persist(&mut self, batch: &mut Batch) -> bool {
        self.machine.erased_mut().extend_persist(batch)
    }

    /// Returns whether the document may include parts of updates that are not in the version vector. Such a fragment
    /// comes from a store of version 0.1.4 or earlier, directly or through a peer. The fingerprint is then not comparable.
    #[must_use]
    pub fn is_partial(&self) -> bool {
        self.machine.erased().has_old_fragment()
    }

    /// Returns whether peers have taken the replica ids of this node after [`leave`](Self::leave), or none can. See
    /// [`Config::reuse_replica_ids`]. Limit the wait, because an earlier stop only costs a new id.
    #[must_use]
    pub fn has_handed_off_ids(&self) -> bool {
        self.machine.erased().has_handed_off_ids()
    }

    /// Announces that this node shuts down and keeps no data. Returns whether the connected members know that.
    pub fn depart(&mut self) -> bool {
        self.machine.erased_mut().depart()
    }

    /// Tries to load a saved copy into an empty document. If it returns `false`, use [`import`](Self::import).
    ///
    /// This avoids a decoded delta, which is larger than the document. The content gets no update id, so the engine
    /// must never have a peer or a store. `progress` runs for each entry with a timestamp.
    ///
    /// # Errors
    ///
    /// If the bytes are invalid. The document then has a part of them, and the engine must be dropped.
    pub fn load_saved(
        &mut self,
        now: Now,
        bytes: &[u8],
        progress: &mut dyn FnMut(),
    ) -> Result<bool, DecodeError> {
        self.machine.load_saved(now, bytes, progress)
    }

    /// Edits the document and returns the undo step, for a user with several logs. `edit` returns false to cancel the
    /// write.
    ///
    /// Pass `is_undo` for the edits of [`UndoLog::undo_in`] and [`UndoLog::redo_in`]. They may exceed `max_update_bytes`.
    ///
    /// # Errors
    ///
    /// As [`update`](Self::update).
    pub fn update_as_step(
        &mut self,
        now: Now,
        is_undo: bool,
        edit: &mut dyn FnMut(T::Editor<'_>) -> bool,
    ) -> Result<Written<UndoStep<T>>, UpdateError> {
        let (step, update) = self.machine.write_step(now, is_undo, edit)?;
        Ok(Written::new(step, self.token(), update))
    }

    /// Marks this member as possibly incomplete, because it started from an empty or copied store. Call it before the
    /// first link. Changes of validated clients are then deferred until [`check_sure`](Self::check_sure) has returned
    /// true.
    pub fn lose_certainty(&mut self) {
        self.machine.erased_mut().set_complete(false);
    }

    /// Returns whether this member is known to be complete. That requires all data of one complete member, or of all
    /// members. After a restart, call [`lose_certainty`](Self::lose_certainty) again unless the store had that data.
    pub fn check_sure(&mut self) -> bool {
        self.machine.erased_mut().check_sure()
    }

    /// Makes this engine a client replica whose ids derive from [keys](Self::key). Call it before the first write or
    /// link.
    ///
    /// With `makes_changes`, a write creates a [change](Self::poll_change) instead of an update. The engine's store may
    /// lack that change. A later call can alter this setting.
    pub fn use_keys(&mut self, makes_changes: bool) {
        self.machine.erased_mut().use_keys(makes_changes);
    }

    /// Returns the key under which the last write was made.
    #[must_use]
    pub fn key(&self) -> Option<GuestKey> {
        self.machine.erased().key()
    }

    /// Makes the next write generate a new key. A host accepts each key from one user only.
    pub fn renew_key(&mut self) {
        self.machine.erased_mut().renew_key();
    }

    /// Returns the bytes of the next change that a write has made.
    pub fn poll_change(&mut self) -> Option<Vec<u8>> {
        self.machine.erased_mut().poll_change()
    }

    /// Merges a change from an earlier incarnation.
    ///
    /// # Errors
    /// If the bytes are not a delta of this type.
    pub fn merge_change(&mut self, change: &[u8], now: Now) -> Result<(), DecodeError> {
        self.machine.erased_mut().merge_change(change, now)
    }

    /// Writes a change as an update, for a host that does not validate. `makes_changes` must be off.
    ///
    /// # Errors
    /// If the bytes are not a delta of this type.
    pub fn publish(&mut self, change: &[u8], now: Now) -> Result<(), UpdateError> {
        self.machine.erased_mut().publish(change, now)
    }

    /// Returns whether the peer validates this client, and therefore accepts changes instead of updates.
    #[must_use]
    pub fn is_checked_at(&self, peer: PeerId) -> bool {
        self.machine.erased().is_checked_at(peer)
    }

    /// Sends changes that the host validates as one. Several changes must fit the [capacity](Self::group_room) of a
    /// group. `keys` are those of their entries. [Initial content](crdt_core::Delta::initial) has no key.
    ///
    /// A retry must be byte-identical, because different content under the same dots makes the hosts remove those dots.
    /// At most [`MAX_UNANSWERED`](crate::proto::MAX_UNANSWERED) changes may await their validation results.
    pub fn offer_group(&mut self, peer: PeerId, keys: &[GuestKey], changes: &[&[u8]]) {
        self.machine.erased_mut().offer_group(peer, keys, changes);
    }

    /// Returns the capacity of one group, or `None` if the peer does not validate changes.
    #[must_use]
    pub fn group_room(&self, peer: PeerId) -> Option<GroupRoom> {
        self.machine.erased().group_room(peer)
    }

    /// Fills a new engine with the updates and the document of another one, except for some dots.
    ///
    /// The copy satisfies I14 only after it has [fetched](Self::fetch_state) the state of a host with all these
    /// updates. Until then, neither store it nor connect it to a node that accepts its data.
    pub fn copy_without(&mut self, other: &Self, dots: &CausalContext, now: Now) {
        self.machine.copy_without(&other.machine, dots, now);
    }

    /// Requests a state transfer, even if the version vectors are equal.
    pub fn fetch_state(&mut self, peer: PeerId, now: Now) {
        self.machine.erased_mut().fetch_state(peer, now);
    }

    /// Returns the encoded texts of the plain strings that the last write has converted. A validated client has two
    /// changes for each, before that of the edit: the text, and the removal of the string.
    pub fn take_converted_texts(&mut self) -> Vec<Vec<u8>> {
        self.machine.erased_mut().take_converted_texts()
    }

    /// Returns the host's next response.
    pub fn poll_answer(&mut self) -> Option<Answer> {
        self.machine.erased_mut().poll_answer()
    }

    /// Sets whether the document has changes that the host has not accepted. If so, the engine compares no
    /// fingerprints.
    pub fn set_ahead(&mut self, is_ahead: bool) {
        self.machine.erased_mut().set_ahead(is_ahead);
    }

    /// Returns the seed for another engine.
    pub fn draw_seed(&mut self) -> [u8; 32] {
        self.machine.erased_mut().draw_seed()
    }
}

#[doc(hidden)]
impl Engine<Json> {
    /// Converts a plain string to a collaborative text that all its writers share. A validated client produces two
    /// changes: the text, and the removal of the string.
    pub fn convert_string(&mut self, now: Now, string: Dot) -> Option<Conversion> {
        self.machine.convert_string(now, string)
    }
}
