//! Validates the changes of client replicas, and stages them in a host's document.

use std::any::Any;
use std::time::Duration;

use crdt_core::clock::{CausalContext, Stamp};
use crdt_core::codec::{DecodeError, Limits, Wire};
use crdt_core::guest::{Ledger, Screened};
use crdt_core::inspect::Objection;
use crdt_core::{Delta, Doc, Json, Replica, ReplicaId};

use super::typed::{Parts, join_all};
use crate::proto::validation::{GuestKey, Rule, ValidationPolicy, sha256};

/// The maximum number of keys in an offer. A browser client has one for each page load with an edit.
const MAX_KEYS: usize = 1024;

/// A change or group of changes that a client has submitted, with the context for its validation.
pub(crate) struct Offer<'a> {
    pub(in crate::proto) user: &'a str,
    pub(in crate::proto) keys: &'a [GuestKey],
    pub(in crate::proto) deltas: &'a [&'a [u8]],
    pub(in crate::proto) policy: &'a ValidationPolicy,
    pub(in crate::proto) limits: &'a Limits,
    /// The highest timestamp that the clock allows.
    pub(in crate::proto) max_stamp: Stamp,
    pub(in crate::proto) now: Duration,
    /// Whether the document has a part of a state transfer.
    pub(in crate::proto) is_partial: bool,
    /// If set, changes that add entries are deferred for this reason.
    pub(in crate::proto) defer_reason: Option<&'a str>,
}

/// The hash of each change of an offer, and the dots that it adds.
type Sources = Vec<([u8; 32], CausalContext)>;

/// Decodes a change, and returns the dots that it adds.
type Decode<'a> = dyn FnMut(&[u8], &Limits) -> Result<CausalContext, DecodeError> + 'a;

impl Offer<'_> {
    pub(in crate::proto) fn bytes(&self) -> usize {
        self.deltas.iter().map(|delta| delta.len()).sum()
    }

    /// Passes each change to `decode`, and returns the replica ids of the keys, ascending. The changes share the limits of
    /// one update.
    fn decode_changes(&self, decode: &mut Decode<'_>) -> Result<(Vec<ReplicaId>, Sources), Objection> {
        if self.keys.len() > MAX_KEYS {
            let reason = format!(
                "a change can have at most {MAX_KEYS} client keys, one for each page load with an edit; \
                 submit the edits of fewer page loads together"
            );
            return Err(reason.into());
        }
        let total = self.bytes().max(1) as u128;
        let mut sources = Sources::new();
        let mut all_added = CausalContext::default();
        for bytes in self.deltas {
            let share = |limit: usize| (limit as u128 * bytes.len() as u128 / total) as usize;
            let max_bytes = share(self.limits.max_bytes);
            let max_entries = share(self.limits.max_entries);
            let added = decode(bytes, &Limits { max_bytes, max_entries, ..*self.limits })
                .map_err(|error| format!("the change cannot be read: {error}"))?;
            if !added.intersection(&all_added).is_empty() {
                return Err("invalid batch: two changes add an entry with the same id (dot)".into());
            }
            all_added.union_with(&added);
            sources.push((sha256(&[bytes]), added));
        }
        let mut client_ids: Vec<ReplicaId> = self.keys.iter().map(GuestKey::id).collect();
        client_ids.sort_unstable();
        Ok((client_ids, sources))
    }
}

/// The reason why no part of a change was staged.
pub(crate) struct Rejection {
    pub(in crate::proto) objection: Objection,
    /// Whether the application's rule raised the objection.
    pub(in crate::proto) is_from_rule: bool,
}

impl From<Objection> for Rejection {
    fn from(objection: Objection) -> Self {
        Self { objection, is_from_rule: false }
    }
}

/// A document that can accept validated client changes. Browser builds omit this code.
pub(crate) trait ClientChanges {
    /// Validates a change, and stages its new part with receipts. Returns whether the document will have the whole
    /// change. `entries_read` receives the number of document entries that the validation has read.
    fn stage_offer(
        &mut self,
        offer: &Offer<'_>,
        host: &mut Replica,
        entries_read: &mut usize,
    ) -> Result<bool, Rejection>;

    /// Stages the removal of at most `limit` runs of dots that were submitted with two different contents. Returns the
    /// users who wrote them.
    fn stage_conflict_removal(&mut self, limit: usize) -> Option<Vec<String>>;

    /// Stages the garbage collection of about `limit` receipts that all members have. Returns whether there are any.
    fn stage_receipt_collection(&mut self, stable: &CausalContext, limit: usize) -> bool;
}

impl<T: Wire> ClientChanges for Parts<T> {
    fn stage_offer(
        &mut self,
        offer: &Offer<'_>,
        host: &mut Replica,
        entries_read: &mut usize,
    ) -> Result<bool, Rejection> {
        let Offer { user, policy: params, .. } = *offer;
        let mut changes = Vec::new();
        let (mut client_ids, mut sources) = offer.decode_changes(&mut |bytes, limits| {
            changes.push(Delta::<T>::decode(bytes, limits)?);
            Ok(changes[changes.len() - 1].live())
        })?;
        self.ledger.check_owner(&self.doc, user, &client_ids)?;
        // The id of initial content or of a converted string is a hash of that content, so it needs no key.
        let mut shared = Vec::new();
        let mut content_ids = Vec::new();
        for (change, (digest, added)) in changes.iter().zip(&mut sources) {
            let has_key = added.iter().any(|(id, _)| client_ids.binary_search(&id).is_ok());
            if !has_key && let Some((id, bytes)) = change.as_initial() {
                content_ids.push(id);
                *digest = sha256(&[&bytes]);
                if changes.len() > 1 {
                    shared.push(change.clone());
                }
            }
        }
        client_ids.extend(content_ids);
        client_ids.sort_unstable();
        let change = join_all(changes);
        let has_shared = !shared.is_empty();
        let shared_removal = if has_shared { screen_shared(join_all(shared), &change)? } else { None };
        let mut change = self.doc.screen(change, &client_ids, offer.max_stamp, entries_read)?;
        if offer.is_partial && change.has_moot() {
            return Err(Objection::Later("this server is still receiving the document".to_owned()).into());
        }
        let is_whole = change.is_whole();
        // A change that removes or replaces data is not deferred, because it may unblock the deferred change.
        if let Some(reason) = offer.defer_reason
            && !change.overtakes()
            && !change.offered().only_removes()
        {
            return Err(Rejection { objection: Objection::Later(reason.to_owned()), is_from_rule: true });
        }
        let rule = params.rule.as_ref().and_then(|rule| rule.downcast_ref::<Rule<T>>());
        if let Some(rule) = rule
            && !change.is_empty()
        {
            for part in shared_removal.iter().chain([&change]) {
                rule(&part.offered(), &self.doc)
                    .map_err(|objection| Rejection { objection, is_from_rule: true })?;
            }
        }
        let doc: &Doc<T> = &self.doc;
        if has_shared
            && let Some(doc) = (doc as &dyn Any).downcast_ref::<Doc<Json>>()
            && let Some(change) = (&mut change as &mut dyn Any).downcast_mut()
        {
            self.ledger.adopt_conversions(doc, change, offer.bytes());
        }
        self.staged =
            self.ledger.seal_group((&self.doc, host), change, (user, &sources), (params.quota, offer.now))?;
        Ok(is_whole)
    }

    fn stage_conflict_removal(&mut self, limit: usize) -> Option<Vec<String>> {
        let (void, users) = self.ledger.void(&self.doc, limit)?;
        self.staged = void;
        Some(users)
    }

    fn stage_receipt_collection(&mut self, stable: &CausalContext, limit: usize) -> bool {
        self.staged = Ledger::spare(&self.doc, stable, limit);
        !self.staged.is_empty()
    }
}

/// Returns the part of `group` that removes some of its keyless `content`. Joining the group hides that removal, but
/// the rule must see it, because other users write the same dots. Any other use of the content's replica ids is an
/// error.
fn screen_shared<T: Wire>(content: Delta<T>, group: &Delta<T>) -> Result<Option<Screened<T>>, Objection> {
    let shared = content.context();
    let all = group.context();
    if shared.iter().any(|(id, seqs)| all.get(id) != Some(seqs)) {
        return Err("invalid batch: it adds entries under the replica id of shared initial content".into());
    }
    let removed = content.live().intersection(group.dead());
    if removed.is_empty() {
        return Ok(None);
    }
    let mut content_doc = Doc::<T>::new();
    content_doc.merge(content);
    content_doc
        .screen(group.clone().without(&all.difference(&removed)), &[], Stamp::default(), &mut 0)
        .map(Some)
}
