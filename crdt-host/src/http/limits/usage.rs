//! Tracks the documents and bytes that are charged to each user. This module does no I/O.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

/// The maximum number of users tracked per document. One more evicts the user with the fewest bytes.
const MAX_WRITERS: usize = 256;
/// A measurement expires after this time, because other hosts may have removed values.
const MEASUREMENT_TTL: Duration = Duration::from_secs(60);

type Name = Arc<str>;

/// The usage table. It has rows only for existing or open documents, and accounts only for their users.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    documents: HashMap<Name, Row>,
    /// The sums of the rows by user.
    accounts: HashMap<Name, Account>,
    /// Incremented by each pin, so that `release` can detect a concurrent request.
    generation: u64,
    is_unsaved: bool,
}

/// A row as persisted in the usage file.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Stored {
    document: String,
    creator: Option<String>,
    bytes: HashMap<String, u64>,
}

#[derive(Debug, Default)]
struct Charges {
    creator: Option<Name>,
    bytes: HashMap<Name, u64>,
}

#[derive(Debug, Default)]
struct Row {
    charges: Charges,
    /// The number of in-flight requests and of browser clients that can write.
    pins: usize,
    /// The generation of the latest pin.
    generation: u64,
    /// The bytes of running requests. They are charged, but the document may not have them yet.
    pending: u64,
    /// The time of the last measurement, unless a change has followed.
    measured_at: Option<Instant>,
}

#[derive(Debug, Default)]
struct Account {
    documents: usize,
    /// The user's documents that had no value when last checked. The host still stores them.
    emptied: HashSet<Name>,
    bytes: u64,
    /// The documents with a charge for this user.
    rows: HashSet<Name>,
}

impl Usage {
    pub(crate) fn restore(stored: Vec<Stored>) -> Self {
        let mut usage = Self::default();
        for Stored { document, creator, bytes } in stored {
            let name = Name::from(document);
            usage.documents.entry(name.clone()).or_default();
            usage.set_creator(&name, creator.map(Name::from));
            for (user, bytes) in bytes {
                usage.set_bytes(&name, &user.into(), bytes);
            }
        }
        Self { is_unsaved: false, ..usage }
    }

    /// Returns the rows to store, if they have changed since the last call.
    pub(crate) fn take_unsaved(&mut self) -> Option<Vec<Stored>> {
        if !std::mem::take(&mut self.is_unsaved) {
            return None;
        }
        let rows = self.documents.iter().filter(|(_, row)| !row.charges.is_empty());
        Some(rows.map(|(name, row)| row.charges.to_stored(name)).collect())
    }

    pub(crate) fn mark_unsaved(&mut self) {
        self.is_unsaved = true;
    }

    /// Keeps the row of a document until [`unpin`](Self::unpin).
    pub(crate) fn pin(&mut self, name: &Name) {
        self.generation += 1;
        let row = self.documents.entry(name.clone()).or_default();
        row.pins += 1;
        row.generation = self.generation;
    }

    pub(crate) fn unpin(&mut self, name: &str, pending: u64) {
        if let Some(row) = self.documents.get_mut(name) {
            row.pins -= 1;
            row.pending -= pending;
            row.measured_at = None;
        }
    }

    /// Records `user` as the creator of a pinned document, unless it has one. Returns false if the user already has
    /// `limit` documents. Up to `limit` emptied documents do not count.
    pub(crate) fn create(&mut self, name: &Name, user: &Name, limit: usize) -> bool {
        let creator = self.documents.get(name).and_then(|row| row.charges.creator.as_ref());
        if creator.is_some_and(|creator| !self.accounts[creator].emptied.contains(name)) {
            return true;
        }
        let counted = self.accounts.get(user).map_or(0, |account| account.counted_documents(name, limit));
        let fits = counted < limit;
        if fits {
            self.set_creator(name, Some(user.clone()));
        }
        fits
    }

    /// Charges bytes in a document to a user. If `is_pending`, the caller must pass them to `unpin` later.
    pub(crate) fn charge(&mut self, name: &Name, user: &Name, bytes: u64, is_pending: bool) {
        let row = self.documents.entry(name.clone()).or_default();
        row.measured_at = None;
        if is_pending {
            row.pending += bytes;
        }
        if bytes == 0 {
            return;
        }
        let writers = &row.charges.bytes;
        let charged = writers.get(user).copied();
        if charged.is_none()
            && writers.len() >= MAX_WRITERS
            && let Some(smallest_user) =
                writers.iter().min_by_key(|(_, bytes)| **bytes).map(|(user, _)| user.clone())
        {
            self.set_bytes(name, &smallest_user, 0);
        }
        self.set_bytes(name, user, charged.unwrap_or(0).saturating_add(bytes));
    }

    /// Caps each user's bytes at the measured size of a document, plus its pending bytes.
    pub(crate) fn measure(&mut self, name: &Name, size: u64, now: Instant) {
        let Some(row) = self.documents.get_mut(name) else { return };
        row.measured_at = Some(now);
        let cap = size.saturating_add(row.pending);
        let above = row.charges.bytes.iter().filter(|(_, bytes)| **bytes > cap);
        for user in above.map(|(user, _)| user.clone()).collect::<Vec<_>>() {
            self.set_bytes(name, &user, cap);
        }
    }

    /// Records whether a document has a value, and releases its usage if it no longer exists.
    ///
    /// The caller reads [`idle_generation`](Self::idle_generation) first, and then queries the host. If the row was
    /// pinned in between, the host's result may be stale, and this call does nothing.
    pub(crate) fn release(&mut self, name: &Name, generation: u64, is_listed: bool, exists: bool) {
        if self.idle_generation(name) != Some(generation) {
            return;
        }
        if !exists {
            self.set_creator(name, None);
            self.measure(name, 0, Instant::now());
        }
        let creator = self.documents.get(name).and_then(|row| row.charges.creator.as_ref());
        if let Some(account) = creator.and_then(|creator| self.accounts.get_mut(creator)) {
            match is_listed {
                true => account.emptied.remove(name),
                false => account.emptied.insert(name.clone()),
            };
        }
        if self.documents.get(name).is_some_and(|row| row.charges.is_empty()) {
            self.documents.remove(name);
        }
    }

    /// Returns the generation of a row, unless it is pinned.
    pub(crate) fn idle_generation(&self, name: &str) -> Option<u64> {
        self.documents.get(name).filter(|row| row.pins == 0).map(|row| row.generation)
    }

    pub(crate) fn bytes(&self, user: &str) -> u64 {
        self.accounts.get(user).map_or(0, |account| account.bytes)
    }

    pub(crate) fn bytes_in(&self, name: &str, user: &str) -> u64 {
        self.documents.get(name).and_then(|row| row.charges.bytes.get(user)).copied().unwrap_or(0)
    }

    pub(crate) fn names(&self) -> Vec<Name> {
        self.documents.keys().cloned().collect()
    }

    pub(crate) fn names_of(&self, user: &str) -> Vec<Name> {
        self.accounts.get(user).map_or_else(Vec::new, |account| account.rows.iter().cloned().collect())
    }

    /// Returns the documents whose measurement can free bytes of a user: changed ones first, and of those the largest.
    pub(crate) fn unmeasured(&self, user: &str, now: Instant) -> Vec<Name> {
        let measured = |name: &Name| self.documents.get(name).and_then(|row| row.measured_at);
        let mut names = self.names_of(user);
        names.retain(|name| {
            self.bytes_in(name, user) > 0 && measured(name).is_none_or(|at| at + MEASUREMENT_TTL <= now)
        });
        names.sort_by_cached_key(|name| (measured(name), std::cmp::Reverse(self.bytes_in(name, user))));
        names
    }

    fn set_creator(&mut self, name: &Name, creator: Option<Name>) {
        let Some(row) = self.documents.get_mut(name) else { return };
        if let Some(old) = std::mem::replace(&mut row.charges.creator, creator.clone()) {
            self.update_account(name, &old, |account| {
                account.documents -= 1;
                account.emptied.remove(name);
            });
        }
        if let Some(new) = creator {
            self.update_account(name, &new, |account| account.documents += 1);
        }
    }

    fn set_bytes(&mut self, name: &Name, user: &Name, bytes: u64) {
        let Some(row) = self.documents.get_mut(name) else { return };
        let writers = &mut row.charges.bytes;
        let old = if bytes == 0 { writers.remove(user) } else { writers.insert(user.clone(), bytes) };
        self.update_account(name, user, |account| {
            account.bytes = account.bytes.saturating_sub(old.unwrap_or(0)).saturating_add(bytes);
        });
    }

    /// Updates an account after a change to one of its rows.
    fn update_account(&mut self, name: &Name, user: &Name, update: impl FnOnce(&mut Account)) {
        self.is_unsaved = true;
        let account = self.accounts.entry(user.clone()).or_default();
        update(account);
        if self.documents.get(name).is_some_and(|row| row.charges.involves(user)) {
            account.rows.insert(name.clone());
            return;
        }
        account.rows.remove(name);
        if account.rows.is_empty() {
            self.accounts.remove(user);
        }
    }
}

impl Account {
    /// Counts the documents that are charged against `limit` when the user creates `name`. Up to `limit` emptied ones
    /// are exempt.
    fn counted_documents(&self, name: &Name, limit: usize) -> usize {
        let recreated = usize::from(self.emptied.contains(name));
        self.documents - recreated - (self.emptied.len() - recreated).min(limit)
    }
}

impl Charges {
    fn to_stored(&self, name: &Name) -> Stored {
        Stored {
            document: name.to_string(),
            creator: self.creator.as_deref().map(str::to_owned),
            bytes: self.bytes.iter().map(|(user, bytes)| (user.to_string(), *bytes)).collect(),
        }
    }

    fn is_empty(&self) -> bool {
        self.creator.is_none() && self.bytes.is_empty()
    }

    fn involves(&self, user: &Name) -> bool {
        self.creator.as_ref() == Some(user) || self.bytes.contains_key(user)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tables_do_not_grow_with_the_number_of_users_and_a_deletion_empties_them() {
        let (mut usage, name) = (Usage::default(), Name::from("wall"));
        usage.pin(&name);
        assert!(usage.create(&name, &"large".into(), 1));
        usage.charge(&name, &"large".into(), 1000, false);
        for user in 0..3 * MAX_WRITERS {
            usage.charge(&name, &user.to_string().into(), 10, false);
        }
        assert_eq!((usage.accounts.len(), usage.bytes("large")), (MAX_WRITERS, 1000));
        usage.unpin(&name, 0);
        usage.release(&name, usage.idle_generation(&name).unwrap(), false, false);
        assert!(usage.accounts.is_empty() && usage.documents.is_empty());
    }

    #[test]
    fn measurements_and_stale_releases_keep_pending_bytes() {
        let (mut usage, name, ann) = (Usage::default(), Name::from("a"), Name::from("ann"));
        usage.charge(&name, &ann, 500, false);
        let generation = usage.idle_generation(&name).unwrap();
        usage.pin(&name);
        usage.charge(&name, &ann, 100, true);
        usage.measure(&name, 7, Instant::now());
        assert_eq!(usage.bytes("ann"), 107);
        usage.unpin(&name, 100);
        usage.release(&name, generation, false, false);
        assert_eq!(usage.bytes("ann"), 107);
    }
}
