//! Checked guests, on both sides of their link.

use crdt_core::clock::CausalContext;
use crdt_core::codec::{DecodeError, Wire};
use crdt_core::json::Conversion;
use crdt_core::{Dot, Json};

use super::Engine;
use crate::proto::checked::{Answer, Checks, GroupRoom, GuestKey};
use crate::proto::error::UpdateError;
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;

/// The side of the host.
impl<T: Wire> Engine<T> {
    /// Reports that a link to a guest is up that nobody trusts. It works like a [guest](Self::connected_guest) that may
    /// only read, but it can offer changes. The engine checks each one, and writes it as an update of its own.
    ///
    /// Whatever such guests send, all members end with equal contents, and no guest affects later writes of others.
    /// [`Doc::authors`](crdt_core::Doc::authors) returns `user` for the entries. `SECURITY.md` in the repository has the
    /// promises and their conditions. Give the engine a [name](crate::proto::Config::name), because guests wait for
    /// agreements of all members.
    pub fn connected_checked(&mut self, peer: PeerId, user: &str, checks: Checks<T>, now: Now) {
        self.machine.any_mut().connected_checked(peer, user, checks.terms, now);
    }

    /// Reports that this member started from an empty or copied store. Call it before the first link. Changes of checked guests
    /// then wait until [`check_sure`](Self::check_sure) has returned true.
    #[doc(hidden)]
    pub fn lose_certainty(&mut self) {
        self.machine.any_mut().set_sure(false);
    }

    /// Returns whether this member knows that it has lost no data. That needs all data of one member that knows it, or of
    /// all members. After a restart, call [`lose_certainty`](Self::lose_certainty) again unless the store had that data.
    #[doc(hidden)]
    pub fn check_sure(&mut self) -> bool {
        self.machine.any_mut().check_sure()
    }
}

/// The side of the guest. The `Client` of `crdt-web` uses these methods, and keeps the changes until all members have them.
impl<T: Wire> Engine<T> {
    /// Makes this engine a guest whose replica ids come from [keys](Self::key). Call it before the first write or link.
    ///
    /// With `makes_changes`, a write creates no update but a [change](Self::poll_change). The store of the engine need not
    /// have it. A later call can alter this setting.
    #[doc(hidden)]
    pub fn use_keys(&mut self, makes_changes: bool) {
        self.machine.any_mut().use_keys(makes_changes);
    }

    /// Returns the key under which the last write was made.
    #[must_use]
    #[doc(hidden)]
    pub fn key(&self) -> Option<GuestKey> {
        self.machine.any().key()
    }

    /// Lets the next write draw a new key. A host accepts each key from one user only.
    #[doc(hidden)]
    pub fn renew_key(&mut self) {
        self.machine.any_mut().renew_key();
    }

    /// Returns the bytes of the next change that a write has made.
    #[doc(hidden)]
    pub fn poll_change(&mut self) -> Option<Vec<u8>> {
        self.machine.any_mut().poll_change()
    }

    /// Merges a change of an earlier start.
    ///
    /// # Errors
    /// If the bytes are no delta of this type.
    #[doc(hidden)]
    pub fn merge_change(&mut self, change: &[u8], now: Now) -> Result<(), DecodeError> {
        self.machine.any_mut().merge_change(change, now)
    }

    /// Writes a change as an update, for a host that does not check. Writes must not make changes at this time.
    ///
    /// # Errors
    /// If the bytes are no delta of this type.
    #[doc(hidden)]
    pub fn publish(&mut self, change: &[u8], now: Now) -> Result<(), UpdateError> {
        self.machine.any_mut().publish(change, now)
    }

    /// Returns whether the node at the other end accepts changes and no updates.
    #[must_use]
    #[doc(hidden)]
    pub fn is_checked_at(&self, peer: PeerId) -> bool {
        self.machine.any().is_checked_at(peer)
    }

    /// Sends a change with the keys of its entries. [Initial content](crdt_core::Delta::initial) has no key.
    ///
    /// Repeat a change byte for byte: other bytes under its dots remove them. At most
    /// [`MAX_UNANSWERED`](crate::proto::MAX_UNANSWERED) changes may wait for their verdicts.
    #[doc(hidden)]
    pub fn offer_change(&mut self, peer: PeerId, keys: &[GuestKey], change: &[u8]) {
        self.offer_group(peer, keys, &[change]);
    }

    /// Sends changes for one verdict on their sum. Several must fit into the [room](Self::group_room) of a group.
    #[doc(hidden)]
    pub fn offer_group(&mut self, peer: PeerId, keys: &[GuestKey], changes: &[&[u8]]) {
        self.machine.any_mut().offer_group(peer, keys, changes);
    }

    /// Returns the room of one group, or `None` if the host accepts only single changes.
    #[must_use]
    #[doc(hidden)]
    pub fn group_room(&self, peer: PeerId) -> Option<GroupRoom> {
        self.machine.any().group_room(peer)
    }

    /// Fills a new engine with the updates and the document of another one, except for some dots.
    ///
    /// It keeps I14 only after it has [fetched](Self::fetch_state) the state of a host with all these updates. Until then,
    /// neither store it nor link it to a node that takes its data.
    #[doc(hidden)]
    pub fn copy_without(&mut self, other: &Self, dots: &CausalContext, now: Now) {
        self.machine.copy_without(&other.machine, dots, now);
    }

    /// Asks for a state transfer, even if the version vectors are equal.
    #[doc(hidden)]
    pub fn fetch_state(&mut self, peer: PeerId, now: Now) {
        self.machine.any_mut().fetch_state(peer, now);
    }

    /// Returns the next answer of the host.
    #[doc(hidden)]
    pub fn poll_answer(&mut self) -> Option<Answer> {
        self.machine.any_mut().poll_answer()
    }

    /// Reports whether the document has changes that the host has not taken. The engine then compares no fingerprints.
    #[doc(hidden)]
    pub fn set_ahead(&mut self, is_ahead: bool) {
        self.machine.any_mut().set_ahead(is_ahead);
    }

    /// Returns the seed for another engine.
    #[doc(hidden)]
    pub fn draw_seed(&mut self) -> [u8; 32] {
        self.machine.any_mut().draw_seed()
    }
}

impl Engine<Json> {
    /// Makes a plain string a text that all its writers share. A checked guest gets two changes: the text, and the removal.
    #[doc(hidden)]
    pub fn convert_string(&mut self, now: Now, string: Dot) -> Option<Conversion> {
        self.machine.convert_string(now, string)
    }
}
