//! A document with expiring keys, and an oracle that computes each read from a plain list of the writes.
//!
//! The oracle never deletes a write. So a read differs from it if a collection has any visible effect.

use std::collections::BTreeSet;
use std::time::Duration;

use crdt_core::{Crdt, Doc, ExpiringMap, GCounter, GSet, LwwRegister};
use crdt_sync::Node;

/// Even keys are logins, and odd keys are counters.
pub(super) type Key = usize;
/// One bit for each write of a key.
type Writes = u64;

#[derive(Crdt)]
pub(super) struct Gateway {
    logins: ExpiringMap<Key, LwwRegister<u64>>,
    hits: ExpiringMap<Key, GCounter>,
    /// Each update adds its key and its position here, which shows the writes that a pod has seen.
    pub(super) journal: GSet<(Key, usize)>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Edit {
    Insert(Duration),
    Entry(Duration),
    Touch(Duration),
    ChangeIfLive,
    Change,
    Remove,
}

/// A broken guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Violation {
    LogoutUndone,
    ExpiredValueRead,
    LiveKeyDeleted,
    WrongValue,
    WrongDeadline,
}

/// The end of a key's life. Of concurrent ones, the last in this order wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum End {
    AtMillis(u64),
    Removed,
}

struct Write {
    seen: Writes,
    end: Option<End>,
    replaces_key: bool,
    /// The write at position `n` sets a login to `1 << n`, or adds that to a counter.
    has_value: bool,
}

#[derive(Default)]
pub(super) struct Model {
    /// The writes of each key.
    keys: Vec<Vec<Write>>,
    /// The keys that are no longer written or compared.
    abandoned: BTreeSet<Key>,
}

impl Model {
    pub(super) fn new_key(&mut self) -> Key {
        self.keys.push(Vec::new());
        self.keys.len() - 1
    }

    pub(super) fn abandon(&mut self, key: Key) {
        self.abandoned.insert(key);
    }

    pub(super) fn write(&mut self, node: &Node<Gateway>, key: Key, edit: Edit) {
        let position = self.keys[key].len();
        if position == Writes::BITS as usize {
            return;
        }
        let seen = self.seen_by(node, key);
        let write = self.predict(key, seen, node.now().millis(), edit);
        self.keys[key].push(write);
        node.update(|gateway| {
            gateway.journal.insert((key, position));
            apply(&gateway, key, edit, 1 << position);
        })
        .unwrap();
    }

    pub(super) fn keys(&self) -> impl DoubleEndedIterator<Item = Key> {
        (0..self.keys.len()).filter(|key| !self.abandoned.contains(key))
    }

    /// Returns the end of a key according to the writes that a pod has seen.
    pub(super) fn end_on(&self, node: &Node<Gateway>, key: Key) -> Option<End> {
        self.end(key, self.seen_by(node, key))
    }

    /// Compares a read by the pod's own clock.
    pub(super) fn check(&self, node: &Node<Gateway>, key: Key) -> Result<(), Violation> {
        let seen = self.seen_by(node, key);
        let Some((value, deadline)) = node.read(|gateway| read(gateway, key, node)).unwrap() else {
            let is_live = self.live_until(key, seen, node.now().millis()).is_some();
            return if is_live { Err(Violation::LiveKeyDeleted) } else { Ok(()) };
        };
        let values = self.values(key, seen);
        // Any of several concurrent logins may win.
        let is_right = if is_login(key) { value & values != 0 } else { value == values };
        match self.end(key, seen) {
            Some(End::Removed) => Err(Violation::LogoutUndone),
            Some(End::AtMillis(end)) if end <= node.now().millis() => Err(Violation::ExpiredValueRead),
            _ if !is_right => Err(Violation::WrongValue),
            end if end != Some(End::AtMillis(deadline)) => Err(Violation::WrongDeadline),
            _ => Ok(()),
        }
    }

    fn predict(&self, key: Key, seen: Writes, now_ms: u64, edit: Edit) -> Write {
        let nothing = Write { seen, end: None, replaces_key: false, has_value: false };
        let after = |ttl: Duration| now_ms + ttl.as_millis() as u64;
        match (edit, self.live_until(key, seen, now_ms)) {
            (Edit::Insert(ttl), _) | (Edit::Entry(ttl), None) => {
                Write { seen, end: Some(End::AtMillis(after(ttl))), replaces_key: true, has_value: true }
            }
            (Edit::Entry(_) | Edit::ChangeIfLive, Some(_)) | (Edit::Change, _) => {
                Write { has_value: true, ..nothing }
            }
            (Edit::Touch(ttl), Some(old)) if after(ttl) >= old + ttl.as_millis() as u64 / 30 => {
                Write { end: Some(End::AtMillis(after(ttl))), ..nothing }
            }
            (Edit::Touch(_) | Edit::ChangeIfLive, _) => nothing,
            (Edit::Remove, _) => Write { end: Some(End::Removed), replaces_key: true, ..nothing },
        }
    }

    fn seen_by(&self, node: &Node<Gateway>, key: Key) -> Writes {
        node.read(|gateway| {
            let seen = (0..self.keys[key].len()).filter(|at| gateway.journal.contains(&(key, *at)));
            seen.map(|at| 1 << at).sum()
        })
        .unwrap()
    }

    fn live_until(&self, key: Key, seen: Writes, now_ms: u64) -> Option<u64> {
        match self.end(key, seen)? {
            End::AtMillis(end) if now_ms < end && self.values(key, seen) != 0 => Some(end),
            _ => None,
        }
    }

    fn end(&self, key: Key, seen: Writes) -> Option<End> {
        let current = self.current(key, seen, |write| write.end.is_some());
        self.among(key, current).filter_map(|(_, write)| write.end).max()
    }

    /// Returns the writes whose values count.
    fn values(&self, key: Key, seen: Writes) -> Writes {
        let current = self.current(key, seen, |write| write.replaces_key || write.has_value && is_login(key));
        self.among(key, current).filter(|(_, write)| write.has_value).map(|(at, _)| 1 << at).sum()
    }

    /// Returns `seen` without the writes that a superseding one has observed.
    fn current(&self, key: Key, seen: Writes, supersedes: impl Fn(&Write) -> bool) -> Writes {
        let superseding = self.among(key, seen).filter(|(_, write)| supersedes(write));
        superseding.fold(seen, |current, (_, write)| current & !write.seen)
    }

    fn among(&self, key: Key, writes: Writes) -> impl Iterator<Item = (usize, &Write)> {
        self.keys[key].iter().enumerate().filter(move |(at, _)| writes & 1 << at != 0)
    }
}

/// Returns the keys that take memory on a pod.
pub(super) fn stored_keys(node: &Node<Gateway>) -> BTreeSet<Key> {
    let delta = node.read(Doc::to_delta).unwrap();
    let keys = delta.entries().iter().filter_map(|(_, entry)| match entry {
        GatewayEntry::Logins((key, _)) | GatewayEntry::Hits((key, _)) => Some(*key),
        _ => None,
    });
    keys.collect()
}

fn is_login(key: Key) -> bool {
    key.is_multiple_of(2)
}

fn apply(gateway: &GatewayEditor<'_>, key: Key, edit: Edit, value: u64) {
    let GatewayEditor { logins, hits, .. } = gateway;
    match (edit, is_login(key)) {
        (Edit::Insert(ttl), true) => logins.insert(key, ttl).set(value),
        (Edit::Insert(ttl), false) => hits.insert(key, ttl).add(value),
        (Edit::Entry(ttl), true) => logins.entry(key, ttl).set(value),
        (Edit::Entry(ttl), false) => hits.entry(key, ttl).add(value),
        (Edit::Touch(ttl), true) => _ = logins.touch(&key, ttl),
        (Edit::Touch(ttl), false) => _ = hits.touch(&key, ttl),
        (Edit::ChangeIfLive, true) => _ = logins.get(&key).map(|login| login.set(value)),
        (Edit::ChangeIfLive, false) => _ = hits.get(&key).map(|count| count.add(value)),
        (Edit::Change, true) => logins.edit(&key).set(value),
        (Edit::Change, false) => hits.edit(&key).add(value),
        (Edit::Remove, true) => _ = logins.remove(&key),
        (Edit::Remove, false) => _ = hits.remove(&key),
    }
}

/// Returns the value and the deadline of a live key.
fn read(gateway: &Gateway, key: Key, node: &Node<Gateway>) -> Option<(u64, u64)> {
    if is_login(key) {
        let logins = gateway.logins.at(node.now());
        Some((*logins.get(&key)?.get().unwrap(), logins.expires_at(&key).unwrap().millis()))
    } else {
        let hits = gateway.hits.at(node.now());
        Some((hits.get(&key)?.value().try_into().unwrap(), hits.expires_at(&key).unwrap().millis()))
    }
}
