//! The changes of checked guests in the document of a host.

use std::time::Duration;

use crdt_core::clock::{CausalContext, Stamp};
use crdt_core::codec::{Limits, Wire};
use crdt_core::guest::Ledger;
use crdt_core::{Delta, Objection, Replica, ReplicaId};

use super::Typed;
use crate::proto::checked::{GuestKey, Rule, Terms, sha256};

/// The largest number of keys in a change. Only a page that wrote before its host checked it has more than one.
const MAX_KEYS: usize = 1024;

/// One change of a guest, with its circumstances.
pub(crate) struct Offer<'a> {
    pub(in crate::proto) user: &'a str,
    pub(in crate::proto) keys: &'a [GuestKey],
    pub(in crate::proto) delta: &'a [u8],
    pub(in crate::proto) terms: &'a Terms,
    pub(in crate::proto) limits: &'a Limits,
    /// The highest stamp that the clock allows.
    pub(in crate::proto) latest: Stamp,
    pub(in crate::proto) now: Duration,
    /// Whether the document has a part of a state transfer.
    pub(in crate::proto) is_partial: bool,
    /// The reason why a change with entries has to wait.
    pub(in crate::proto) held_back: Option<&'a str>,
}

/// The reason why nothing of a change was staged.
pub(crate) struct Rejection {
    pub(in crate::proto) objection: Objection,
    /// Whether it comes from the rule of the application.
    pub(in crate::proto) is_of_rule: bool,
}

impl From<Objection> for Rejection {
    fn from(objection: Objection) -> Self {
        Self { objection, is_of_rule: false }
    }
}

/// A document that can admit changes. A module for browsers has none of this code.
pub(crate) trait GuestChanges {
    /// Checks a change, and stages its new part with receipts. Returns whether the document will have all of the change.
    /// `read` gets the number of entries that the check has taken from the document.
    fn stage_offer(
        &mut self,
        offer: &Offer<'_>,
        host: &mut Replica,
        read: &mut usize,
    ) -> Result<bool, Rejection>;

    /// Stages the removal of at most `most` runs of dots with two contents. Returns their users.
    fn stage_void(&mut self, most: usize) -> Option<Vec<String>>;

    /// Stages the removal of about `most` receipts that all members have. Returns whether there are any.
    fn stage_spare_receipts(&mut self, stable: &CausalContext, most: usize) -> bool;
}

impl<T: Wire> GuestChanges for Typed<T> {
    fn stage_offer(
        &mut self,
        offer: &Offer<'_>,
        host: &mut Replica,
        read: &mut usize,
    ) -> Result<bool, Rejection> {
        let Offer { user, keys, terms, .. } = *offer;
        if keys.len() > MAX_KEYS {
            return Err(Objection::from(format!("a change may have {MAX_KEYS} keys")).into());
        }
        let change = Delta::<T>::decode(offer.delta, offer.limits);
        let change =
            change.map_err(|error| Objection::from(format!("the change cannot be read: {error}")))?;
        let mut own: Vec<ReplicaId> = keys.iter().map(GuestKey::id).collect();
        own.sort_unstable();
        self.ledger.check_owner(&self.doc, user, &own)?;
        // The id of initial content is a hash of that content, so it needs no key.
        let initial = own.is_empty().then(|| change.as_initial()).flatten();
        own.extend(initial.as_ref().map(|(id, _)| *id));
        let change = self.doc.screen(change, &own, offer.latest, read)?;
        if offer.is_partial && change.has_moot() {
            return Err(Objection::Later("this server is still receiving the document".to_owned()).into());
        }
        let is_whole = change.is_whole();
        // A change that removes or replaces something may be the remedy for the one that waits.
        if let Some(reason) =
            offer.held_back.filter(|_| !change.overtakes() && !change.offered().only_removes())
        {
            return Err(Rejection { objection: Objection::Later(reason.to_owned()), is_of_rule: true });
        }
        let rule = terms.rule.as_ref().and_then(|rule| rule.downcast_ref::<Rule<T>>());
        if let Some(rule) = rule.filter(|_| !change.is_empty()) {
            rule(&change.offered(), &self.doc)
                .map_err(|objection| Rejection { objection, is_of_rule: true })?;
        }
        let digest = sha256(&[initial.as_ref().map_or(offer.delta, |(_, bytes)| bytes)]);
        self.staged =
            self.ledger.seal((&self.doc, host), change, (user, digest), (terms.quota, offer.now))?;
        Ok(is_whole)
    }

    fn stage_void(&mut self, most: usize) -> Option<Vec<String>> {
        let (void, users) = self.ledger.void(&self.doc, most)?;
        self.staged = void;
        Some(users)
    }

    fn stage_spare_receipts(&mut self, stable: &CausalContext, most: usize) -> bool {
        self.staged = Ledger::spare(&self.doc, stable, most);
        !self.staged.is_empty()
    }
}
