//! Tracks which keys an edit has added or removed, so that a loop of writes and reads is not quadratic.
//!
//! A key is present while its value does not read empty, so only a look at the value can tell. The [`Tracker`] keeps the
//! results, and looks again only at the [changed keys](ChangedKeys). It numbers each key by its *position*: its slot in the
//! base, or else [`FIRST_NEW`] plus its index in the scratch.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::rc::Rc;
use alloc::vec::Vec;
use core::cell::{Cell, OnceCell, RefCell};
use core::hash::Hash;
use core::iter::from_fn;

use super::scratch::KeyScratch;
use super::{OrMap, OrMapEditor};
use crate::growth::MANY;
#[cfg(feature = "derive")]
use crate::sort;
use crate::view::{ChangedKeys, Crdt, FIRST_NEW, Native, Probe, Skips, Tx};

/// A browser client has no loops in its edits, and its module is smaller without the tracker.
pub(super) const IS_TRACKING: bool = !cfg!(crdt_client_only);

/// The first keys of a scratch write through the handle of the map, so that a small edit allocates nothing. The tracker
/// looks at them after each change.
const UNMARKED_KEYS: usize = 8;

/// The present keys of a map, at each version of the edit at which a read has asked.
pub(super) struct Tracker {
    changed: Rc<ChangedKeys>,
    /// Whether a read has scanned the keys. A single scan is cheaper than tracking.
    has_scanned: Cell<bool>,
    /// The version of the edit at the last refresh.
    version: Cell<Option<u64>>,
    len: Cell<usize>,
    /// Each change of a key's presence, by position and version. An iterator reads the entries up to its own version.
    history: RefCell<BTreeMap<(u32, u64), bool>>,
    skips: RefCell<Skips>,
    /// The slots of the leftovers in the base.
    leftovers: OnceCell<Vec<u32>>,
    /// Whether the edit has removed the unreadable keys.
    has_removed_unreadable: Cell<bool>,
    /// Whether the edit has begun a [sweep](OrMapEditor::sweep).
    #[cfg(feature = "derive")]
    has_swept: Cell<bool>,
    /// The positions that may have changed since the last sweep, which can repeat. `None` stands for all.
    unswept: RefCell<Option<Vec<u32>>>,
}

impl Tracker {
    pub(super) fn len(&self) -> usize {
        self.len.get()
    }

    fn was_present<K, V: Crdt>(&self, base: Option<&OrMap<K, V>>, position: u32, version: u64) -> bool {
        let history = self.history.borrow();
        match history.range((position, 0)..=(position, version)).next_back() {
            Some((_, is_present)) => *is_present,
            None => position < FIRST_NEW && base.is_some_and(|base| base.is_slot_visible(position)),
        }
    }
}

/// Returns whether a scan of this many keys is too slow to repeat.
pub(super) fn is_worth_tracking(keys: usize) -> bool {
    keys > MANY
}

impl<'a, K: Hash + Eq, V: Crdt> OrMapEditor<'a, K, V> {
    /// Returns the handle for the editor of a key. `earlier_keys` is the length of the scratch before the key was looked up.
    #[inline]
    pub(super) fn key_tx(
        &self,
        scratch: &KeyScratch<V::Scratch>,
        slot: Option<u32>,
        earlier_keys: usize,
    ) -> &'a Tx<'a> {
        let keys = self.scratches().len();
        if keys <= UNMARKED_KEYS {
            return self.tx;
        }
        let new_position = (keys > earlier_keys).then_some(FIRST_NEW + earlier_keys as u32);
        if scratch.handle.get().is_none()
            && let Some(position) = slot.or(new_position)
        {
            scratch.handle.set(Some(self.tx.add_handle(&self.tracker().changed, position)));
        }
        scratch.handle.get().map_or(self.tx, |id| self.tx.handle(id))
    }

    /// Returns the handle for a visit of the key in `slot`, if this build tracks keys.
    #[inline(always)]
    pub(super) fn visit_tx(&self, slot: u32) -> Option<Tx<'a>> {
        if IS_TRACKING { Some(self.tx.for_key(&self.tracker().changed, slot)) } else { None }
    }

    /// Returns the number of keys in the base, including hidden ones.
    pub(super) fn stored_len(&self) -> usize {
        self.base.map_or(0, |base| base.values.len())
    }

    /// Returns how many keys `len` must look at without the tracker.
    pub(super) fn keys_to_count(&self) -> usize {
        self.scratches().len() + if self.tx.sees_all() { 0 } else { self.stored_len() }
    }

    /// Returns whether one of the first few keys is present. That is usual, and spares `is_empty` the tracker.
    pub(super) fn has_early_key(&self) -> bool {
        let stored =
            self.base.filter(|_| !self.tx.sees_all()).into_iter().flat_map(|base| base.values.heads());
        if stored.take(UNMARKED_KEYS).any(|(_, key, _)| self.contains_key(key)) {
            return true;
        }
        let mut tried = 0;
        let mut is_found = false;
        self.scratches().any(&mut |key| {
            tried += 1;
            is_found = self.contains_key(key);
            is_found || tried == UNMARKED_KEYS
        });
        is_found
    }

    /// Returns the refreshed tracker, or `None` if the caller should scan this many keys instead.
    pub(super) fn tracker_for_repeated_scan(&self, keys: usize) -> Option<&'a Tracker> {
        if !is_worth_tracking(keys) || !self.tracker().has_scanned.replace(true) {
            return None;
        }
        self.refresh(self.tracker());
        Some(self.tracker())
    }

    /// Returns the slots of the leftovers in the base, or `None` if the caller should scan the keys instead.
    pub(super) fn tracked_leftovers(&self) -> Option<&'a [u32]> {
        let base = self.base.filter(|base| IS_TRACKING && is_worth_tracking(base.values.len()))?;
        Some(self.tracker().leftovers.get_or_init(|| base.leftover_slots().collect()))
    }

    /// Records the removal of the unreadable keys, and returns whether it is still due.
    pub(super) fn must_remove_unreadable(&self) -> bool {
        !IS_TRACKING || !self.tracker().has_removed_unreadable.replace(true)
    }

    /// Works like `for_each_stored_key`, but may omit the keys that have not changed since the last call.
    #[cfg(feature = "derive")]
    pub(in crate::map) fn sweep(&self, each: impl FnMut(&'a K)) {
        let is_large = IS_TRACKING && is_worth_tracking(self.stored_len() + self.scratches().len());
        // A single sweep is cheaper than tracking.
        if is_large && self.tracker().has_swept.replace(true) {
            self.refresh(self.tracker());
            if let Some(mut positions) = self.tracker().unswept.replace(Some(Vec::new())) {
                sort::ascending(&mut positions);
                positions.dedup();
                return positions.into_iter().map(|position| self.key_at(position)).for_each(each);
            }
        }
        self.for_each_stored_key(each);
    }

    /// Iterates over the keys that the map has at this call, with their positions, by the cheaper method.
    #[cfg_attr(crdt_client_only, expect(dead_code, reason = "a browser client always scans"))]
    pub(super) fn tracked_or_scanned_keys(&self) -> impl Iterator<Item = (u32, &'a K)> + use<'a, K, V> {
        let tracker = self.tracker_for_repeated_scan(self.stored_len() + self.scratches().len());
        let mut tracked = tracker.map(|tracker| self.tracked_keys(tracker));
        let mut scanned = if tracked.is_some() { None } else { Some(self.scan_keys()) };
        from_fn(move || match &mut tracked {
            Some(tracked) => tracked.next(),
            None => scanned.as_mut()?.next(),
        })
    }

    /// Iterates over the keys that the map has at this call. The tracker must be refreshed.
    fn tracked_keys(&self, tracker: &'a Tracker) -> impl Iterator<Item = (u32, &'a K)> + use<'a, K, V> {
        let base = self.base;
        let scratches = self.scratches();
        let end = FIRST_NEW + scratches.len() as u32;
        let version = self.tx.version();
        let probe = move |position| {
            let mut stored = None;
            if position < FIRST_NEW {
                match base.and_then(|base| base.values.next_head(position)) {
                    Some((slot, key, _)) if slot == position => stored = Some(key),
                    next => return Probe::Next(next.map_or(FIRST_NEW, |(slot, ..)| slot)),
                }
            }
            if position >= end {
                return Probe::End;
            }
            if !tracker.was_present(base, position, version) {
                return Probe::Next(position + 1);
            }
            let key = stored.or_else(|| scratches.key_at((position - FIRST_NEW) as usize));
            Probe::Found((position, key.expect("a position has a key")))
        };
        let mut position = 0;
        from_fn(move || tracker.skips.borrow_mut().next(version, &mut position, probe))
    }

    fn tracker(&self) -> &'a Tracker {
        let new = || {
            Box::new(Tracker {
                changed: ChangedKeys::new(self.tx),
                has_scanned: Cell::new(false),
                version: Cell::new(None),
                len: Cell::new(self.base.map_or(0, OrMap::len)),
                history: RefCell::default(),
                skips: RefCell::default(),
                leftovers: OnceCell::new(),
                has_removed_unreadable: Cell::new(false),
                #[cfg(feature = "derive")]
                has_swept: Cell::new(false),
                unswept: RefCell::new(None),
            })
        };
        self.scratch.tracker.get_or_init(|| Native::new(new))
    }

    /// Looks at each key that may have changed since the last refresh.
    fn refresh(&self, tracker: &Tracker) {
        if tracker.version.replace(Some(self.tx.version())) == Some(self.tx.version()) {
            return;
        }
        let scratches = self.scratches();
        let changed = tracker.changed.take();
        let unmarked = if changed.is_some() { UNMARKED_KEYS } else { usize::MAX };
        for (index, key) in (0..unmarked).map_while(|index| Some((index, scratches.key_at(index)?))) {
            let slot = self.base.and_then(|base| base.values.head(key));
            self.look_at(tracker, slot.unwrap_or(FIRST_NEW + index as u32), key);
        }
        if changed.is_none() && !self.tx.sees_all() {
            // An edit with an older observation can see any key differently.
            for (slot, key, _) in self.base.into_iter().flat_map(|base| base.values.heads()) {
                self.look_at(tracker, slot, key);
            }
        }
        for position in changed.into_iter().flatten() {
            self.look_at(tracker, position, self.key_at(position));
        }
    }

    fn key_at(&self, position: u32) -> &'a K {
        let key = match position.checked_sub(FIRST_NEW) {
            Some(index) => self.scratches().key_at(index as usize),
            None => self.base.map(|base| base.key_at(position)),
        };
        key.expect("a position has a key")
    }

    fn look_at(&self, tracker: &Tracker, position: u32, key: &K) {
        if let Some(unswept) = &mut *tracker.unswept.borrow_mut() {
            unswept.push(position);
        }
        let version = self.tx.version();
        let is_present = self.contains_key(key);
        if is_present == tracker.was_present(self.base, position, version) {
            return;
        }
        tracker.history.borrow_mut().insert((position, version), is_present);
        if is_present {
            tracker.len.set(tracker.len() + 1);
            tracker.skips.borrow_mut().reopen(position, version);
        } else {
            tracker.len.set(tracker.len() - 1);
        }
    }
}
