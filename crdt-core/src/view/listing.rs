//! Iterates over the keys of a set or an `LwwMap` within an edit.
//!
//! An iterator shows the keys as they were at its creation, while the edit goes on. A copy for each iterator would make a
//! loop of short iterations quadratic. So all iterators share one record of the changes since the first of them.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cell::{Cell, OnceCell, RefCell, RefMut};
use core::hash::Hash;
use core::iter::from_fn;
use core::mem;

use super::{FIRST_NEW, Keyed, LocalDot, Probe, Skips, Tx};
use crate::growth::MANY;

/// One write of a key. The first write that an edit sees decides whether the key is listed.
pub(crate) trait Listed {
    fn dot(&self) -> LocalDot;
    fn shows_key(&self) -> bool;
}

/// The part of a scratch that serves iterators. It is empty until one is needed.
#[derive(Debug)]
pub(crate) struct Listing<K> {
    record: OnceCell<Box<RefCell<Record<K>>>>,
    /// One bit for each [`Pass`] that the edit has begun.
    passes: Cell<u8>,
}

/// A visit of the whole base. The base never changes (I6), so a loop need not pay for it in each round.
#[derive(Clone, Copy)]
pub(crate) enum Pass {
    /// Looks for the remaining keys.
    Scan = 1,
    /// Supersedes the unreadable entries.
    Unreadable = 2,
    /// Supersedes all entries.
    Reset = 4,
}

#[derive(Debug)]
struct Record<K> {
    /// The version of the edit before it superseded each dot.
    superseded: BTreeMap<LocalDot, u64>,
    /// Copies of the keys in the scratch. They stay when the edit removes a key, because an older iterator shows it.
    written: Vec<(LocalDot, K)>,
    /// The writes that are not in `written` yet, with their slots in the scratch. `None` stands for the whole scratch.
    unlisted: Option<Vec<(LocalDot, u32)>>,
    /// The writes in the scratch that may still show a key, with their slots. `None` stands for the whole scratch.
    #[cfg(not(crdt_client_only))]
    shown: Option<Vec<(LocalDot, u32)>>,
    skips: Skips,
    /// See [`Listing::observed_len`].
    observed_len: Option<usize>,
}

impl Listed for LocalDot {
    fn dot(&self) -> LocalDot {
        *self
    }

    fn shows_key(&self) -> bool {
        true
    }
}

impl<K> Default for Listing<K> {
    fn default() -> Self {
        Self { record: OnceCell::new(), passes: Cell::new(0) }
    }
}

impl<K> Listing<K> {
    /// Supersedes a dot, which the existing iterators still show.
    #[inline]
    pub(crate) fn supersede(&self, tx: &Tx<'_>, dot: LocalDot) {
        if let Some(record) = self.record.get()
            && !tx.is_superseded(dot)
        {
            record.borrow_mut().superseded.insert(dot, tx.version());
        }
        tx.supersede(dot);
    }

    /// Records a new write in this slot of the scratch.
    #[inline]
    pub(crate) fn add(&self, dot: LocalDot, slot: u32) {
        if let Some(record) = self.record.get()
            && let Some(unlisted) = &mut record.borrow_mut().unlisted
        {
            unlisted.push((dot, slot));
        }
        #[cfg(not(crdt_client_only))]
        if let Some(record) = self.record.get()
            && let Some(shown) = &mut record.borrow_mut().shown
        {
            shown.push((dot, slot));
        }
    }

    /// Returns the ascending slots of the keys that the scratch shows. A repeated call does not pass the tombstones again.
    #[cfg(not(crdt_client_only))]
    pub(crate) fn shown_slots<P: Listed>(&self, scratch: &Keyed<K, P>, tx: &Tx<'_>) -> Vec<u32> {
        let mut record = self.record();
        let all = || scratch.heads().map(|(slot, _, write)| (write.dot(), slot)).collect();
        let shown = record.shown.get_or_insert_with(all);
        // The slot of a superseded write is free, or belongs to another one.
        shown.retain(|&(dot, slot)| !tx.is_superseded(dot) && scratch.get(slot).1.shows_key());
        let mut slots: Vec<_> = shown.iter().map(|(_, slot)| *slot).collect();
        crate::sort::ascending(&mut slots);
        slots
    }

    /// Returns the number of stored keys that an edit with an older observation saw at its start. `count` runs only once.
    pub(crate) fn observed_len(&self, count: impl FnOnce() -> usize) -> usize {
        // `count` can use the record too.
        let known = self.record().observed_len;
        let len = known.unwrap_or_else(count);
        *self.record().observed_len.insert(len)
    }

    /// Records a pass, and returns whether the edit must make it in full. A browser client has no loops in its edits, and
    /// its module is smaller if it always does.
    #[inline]
    pub(crate) fn is_first(&self, pass: Pass) -> bool {
        cfg!(crdt_client_only) || self.passes.replace(self.passes.get() | pass as u8) & pass as u8 == 0
    }

    /// Iterates over the first slots and the keys of the base. It may omit those that the edit does not see.
    pub(crate) fn stored<'a, P: Listed>(
        &'a self,
        base: &'a Keyed<K, P>,
        tx: &'a Tx<'_>,
    ) -> impl Iterator<Item = (u32, &'a K)> {
        // A single scan is cheaper than the record.
        let skips_gaps = !self.is_first(Pass::Scan) && base.len() > MANY;
        let mut heads = base.heads();
        let mut position = 0;
        from_fn(move || {
            if cfg!(crdt_client_only) || !skips_gaps {
                return heads.next().map(|(slot, key, _)| (slot, key));
            }
            let key = self.next_stored(Some(base), tx, &mut position)?;
            Some((position - 1, key))
        })
    }

    /// Returns whether the edit sees a key of the base.
    pub(crate) fn has_stored<P: Listed>(&self, base: Option<&Keyed<K, P>>, tx: &Tx<'_>) -> bool {
        base.is_some() && self.next_stored(base, tx, &mut 0).is_some()
    }

    /// Returns the next key of the base that the edit sees, and moves `position` behind its slot.
    fn next_stored<'a, P: Listed>(
        &self,
        base: Option<&'a Keyed<K, P>>,
        tx: &Tx<'_>,
        position: &mut u32,
    ) -> Option<&'a K> {
        let is_hidden = |dot| tx.is_superseded(dot);
        let probe = |position| {
            if position < FIRST_NEW { probe_stored(base, position, is_hidden) } else { Probe::End }
        };
        self.record().skips.next(tx.version(), position, probe)
    }

    fn record(&self) -> RefMut<'_, Record<K>> {
        let empty = || Record {
            superseded: BTreeMap::new(),
            written: Vec::new(),
            unlisted: None,
            #[cfg(not(crdt_client_only))]
            shown: None,
            skips: Skips::default(),
            observed_len: None,
        };
        self.record.get_or_init(|| Box::new(RefCell::new(empty()))).borrow_mut()
    }
}

impl<K: Hash + Eq + Clone> Listing<K> {
    /// Iterates over copies of the keys that the edit sees at this call.
    pub(crate) fn keys<'a, P: Listed>(
        &'a self,
        base: Option<&'a Keyed<K, P>>,
        scratch: &Keyed<K, P>,
        tx: &'a Tx<'a>,
    ) -> impl Iterator<Item = K> + use<'a, K, P> {
        let end = self.record().copy_new_keys(base, scratch, tx);
        let version = tx.version();
        let mut position = 0;
        from_fn(move || {
            let Record { superseded, written, skips, .. } = &mut *self.record();
            let is_hidden =
                |dot| tx.is_superseded(dot) && superseded.get(&dot).is_none_or(|at| *at < version);
            let key = skips.next(version, &mut position, |position| {
                let Some(index) = position.checked_sub(FIRST_NEW) else {
                    return probe_stored(base, position, is_hidden);
                };
                match written[..end].get(index as usize) {
                    Some((dot, _)) if is_hidden(*dot) => Probe::Next(position + 1),
                    Some((_, key)) => Probe::Found(key),
                    None => Probe::End,
                }
            });
            key.cloned()
        })
    }
}

impl<K: Hash + Eq + Clone> Record<K> {
    /// Extends `written` by the keys that were added since the last call, and returns its length.
    fn copy_new_keys<P: Listed>(
        &mut self,
        base: Option<&Keyed<K, P>>,
        scratch: &Keyed<K, P>,
        tx: &Tx<'_>,
    ) -> usize {
        let all = || scratch.heads().map(|(slot, _, write)| (write.dot(), slot)).collect();
        for (dot, slot) in self.unlisted.as_mut().map_or_else(all, mem::take) {
            // The slot of a superseded write is free, or belongs to another one.
            if tx.is_superseded(dot) || !scratch.is_head(slot) {
                continue;
            }
            let (key, write) = scratch.get(slot);
            // Only an undo can put a key into the scratch and leave it visible in the base.
            let is_stored = |base: &Keyed<K, P>| is_shown(base.chain_of(key), |dot| tx.is_superseded(dot));
            if write.shows_key() && !base.is_some_and(is_stored) {
                self.written.push((dot, key.clone()));
            }
        }
        self.unlisted.get_or_insert_default();
        self.written.len()
    }
}

fn probe_stored<K, P: Listed>(
    base: Option<&Keyed<K, P>>,
    position: u32,
    is_hidden: impl Fn(LocalDot) -> bool,
) -> Probe<&K> {
    let Some((base, (slot, key, _))) = base.and_then(|base| Some((base, base.next_head(position)?))) else {
        return Probe::Next(FIRST_NEW);
    };
    if slot > position {
        return Probe::Next(slot);
    }
    if is_shown(base.chain(slot), is_hidden) { Probe::Found(key) } else { Probe::Next(slot + 1) }
}

fn is_shown<'a, P: Listed + 'a>(
    mut chain: impl Iterator<Item = (u32, &'a P)>,
    is_hidden: impl Fn(LocalDot) -> bool,
) -> bool {
    chain.find(|(_, write)| !is_hidden(write.dot())).is_some_and(|(_, write)| write.shows_key())
}
