//! The rows of one index: the sort key and the deadline of each listed key.

use std::hash::Hash;

use crdt_core::view::Keyed;

use super::sorted_slots::SortedSlots;
use super::window::Window;

/// The deadline of a key that does not expire.
pub(super) const NEVER: u64 = u64::MAX;

/// Each key and each sort key is stored once. The two orders have only the slots of the rows.
pub(super) struct Rows<K, I> {
    by_key: Keyed<K, Row<I>>,
    by_sort_key: SortedSlots,
    /// Omits the rows that never expire.
    by_deadline: SortedSlots,
    /// The latest deadline that has hidden a key. A clock that is set back before it shows that key again.
    pub(super) expired_until_ms: u64,
}

pub(super) struct Row<I> {
    pub(super) sort_key: I,
    pub(super) deadline_ms: u64,
}

/// Receives the sort key and the key of each row that appears, disappears, or may have another value.
pub(super) type Touch<'a, K, I> = dyn FnMut(&I, &K) + 'a;

/// The rows of an index together with the values of the same state.
pub(in crate::net) struct Records<'a, K, V, I> {
    pub(super) rows: &'a Rows<K, I>,
    pub(super) value_of: &'a dyn Fn(&K) -> Option<&'a V>,
}

impl<K, I> Default for Rows<K, I> {
    fn default() -> Self {
        Self {
            by_key: Keyed::default(),
            by_sort_key: SortedSlots::default(),
            by_deadline: SortedSlots::default(),
            expired_until_ms: 0,
        }
    }
}

impl<K: Hash + Ord, I: Ord> Rows<K, I> {
    /// Replaces or removes the row of a key.
    pub(super) fn set(&mut self, key: K, row: Option<Row<I>>, now_ms: u64, touch: &mut Touch<'_, K, I>) {
        if let Some(row) = row.as_ref().filter(|row| row.deadline_ms <= now_ms) {
            self.expired_until_ms = self.expired_until_ms.max(row.deadline_ms);
        }
        let row = row.filter(|row| now_ms < row.deadline_ms);
        if let Some((slot, old)) = self.by_key.find(&key) {
            // Most writes change another field, and need no search in the order.
            if let Some(row) = row.as_ref().filter(|row| row.sort_key == old.sort_key) {
                touch(&row.sort_key, &key);
                return self.set_deadline(slot, row.deadline_ms);
            }
            self.remove(slot, touch);
        }
        let Some(Row { sort_key, deadline_ms }) = row else { return };
        touch(&sort_key, &key);
        let slot = self.by_key.add_lacking(key, Row { sort_key, deadline_ms: NEVER });
        let position = position_in(&self.by_key, slot);
        self.by_sort_key.insert(slot, |other| position_in(&self.by_key, other) < position);
        self.set_deadline(slot, deadline_ms);
    }

    /// Removes up to `limit` expired rows.
    pub(super) fn expire(&mut self, now_ms: u64, limit: usize, touch: &mut Touch<'_, K, I>) {
        for _ in 0..limit {
            let Some((slot, deadline_ms)) = self.first_expired(now_ms) else { return };
            self.expired_until_ms = self.expired_until_ms.max(deadline_ms);
            self.remove(slot, touch);
        }
    }

    /// Returns the slot and the deadline of the row that has expired first.
    pub(super) fn first_expired(&self, now_ms: u64) -> Option<(u32, u64)> {
        let slot = self.by_deadline.first()?;
        let deadline_ms = self.by_key.get(slot).1.deadline_ms;
        (deadline_ms <= now_ms).then_some((slot, deadline_ms))
    }

    fn remove(&mut self, slot: u32, touch: &mut Touch<'_, K, I>) {
        self.set_deadline(slot, NEVER);
        self.by_sort_key.remove(slot);
        let (key, row) = self.by_key.take(slot);
        touch(&row.sort_key, &key);
    }

    fn set_deadline(&mut self, slot: u32, deadline_ms: u64) {
        let rank = |slot| (self.by_key.get(slot).1.deadline_ms, slot);
        let (old_ms, _) = rank(slot);
        if old_ms == deadline_ms {
            return;
        }
        if old_ms != NEVER {
            self.by_deadline.remove(slot);
        }
        if deadline_ms != NEVER {
            self.by_deadline.insert(slot, |other| rank(other) < (deadline_ms, slot));
        }
        self.by_key.payload_mut(slot).deadline_ms = deadline_ms;
    }
}

impl<K: Ord + Clone, V, I: Ord + Clone> Records<'_, K, V, I> {
    /// Reads the first `limit` records of a window. Also returns the cursor of the next page, if more records follow.
    pub(in crate::net) fn page<R>(
        &self,
        window: &Window<K, I>,
        limit: usize,
        read: impl FnMut(&K, &V) -> R,
    ) -> (Vec<R>, Option<(I, K)>) {
        let order = &self.rows.by_sort_key;
        let locate = |slot| window.locate(position_in(&self.rows.by_key, slot));
        // One more row tells whether there is a next page.
        let len = limit.saturating_add(1);
        let is_within = |slot: &u32| locate(*slot).is_eq();
        let mut slots = if window.is_reversed {
            leading(order.before(|slot| locate(slot).is_le()).take(len), is_within)
        } else {
            leading(order.after(|slot| locate(slot).is_lt()).flatten().copied().take(len), is_within)
        };
        let mut next = None;
        if slots.len() > limit {
            slots.pop();
            let last = slots.last().map(|slot| position_in(&self.rows.by_key, *slot));
            next =
                last.map(|(sort_key, key)| (sort_key.clone(), key.clone())).or_else(|| window.after.clone());
        }
        (self.read(&slots, read), next)
    }

    /// Returns the number of records in a window.
    pub(in crate::net) fn count(&self, window: &Window<K, I>) -> usize {
        let order = &self.rows.by_sort_key;
        let locate = |slot| window.locate(position_in(&self.rows.by_key, slot));
        let from_start: usize = order.after(|slot| locate(slot).is_lt()).map(<[u32]>::len).sum();
        let from_end: usize = order.after(|slot| locate(slot).is_le()).map(<[u32]>::len).sum();
        from_start - from_end
    }

    fn read<R>(&self, slots: &[u32], mut read: impl FnMut(&K, &V) -> R) -> Vec<R> {
        // All lookups come before the first call of `read`, so that their cache misses overlap.
        let keys = slots.iter().map(|slot| self.rows.by_key.get(*slot).0);
        let records: Vec<_> = keys
            .map(|key| (key, (self.value_of)(key).expect("a current index lists only present keys")))
            .collect();
        records.into_iter().map(|(key, value)| read(key, value)).collect()
    }
}

/// Returns the first slots, as far as they are within a window. Each test can cost a cache miss, so it tests only a few.
fn leading(mut candidates: impl Iterator<Item = u32>, is_within: impl Fn(&u32) -> bool) -> Vec<u32> {
    const BATCH_LEN: usize = 64;
    let mut slots = Vec::with_capacity(BATCH_LEN);
    loop {
        let start = slots.len();
        slots.extend(candidates.by_ref().take(BATCH_LEN));
        if !slots[start..].last().is_some_and(&is_within) {
            slots.truncate(start + slots[start..].partition_point(&is_within));
            return slots;
        }
    }
}

/// Returns the sort key and the key of a row, which together define its position.
fn position_in<K, I>(rows: &Keyed<K, Row<I>>, slot: u32) -> (&I, &K) {
    let (key, row) = rows.get(slot);
    (&row.sort_key, key)
}
