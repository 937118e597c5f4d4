//! The collection of expired keys while some replicas are absent (I61).
//!
//! An absent replica can hold any concurrent write. So only the entries that hide nothing may go:
//!
//! | record | result | because the absent replica can have |
//! |---|---|---|
//! | an expired key of an `ExpiringMap` | freed | an extension, which is the accepted loss |
//! | the same with a tombstone in its value | stays | an extension, and the write that the tombstone hides |
//! | a removed key | stays | an extension with an edit |
//! | an edit without its key | stays | the key |
//! | an expired key of an `ExpiringLwwMap` | becomes a tombstone | an earlier write with a later deadline |

use alloc::vec::Vec;
use core::convert::Infallible;

use super::{Delta, Doc, Garbage, ROOT};
use crate::dot::Dot;
use crate::replica::Replica;
use crate::sort;
use crate::view::{At, Crdt, Lifetime, LocalDot, UnknownFields};

/// A batch with tombstones has this many times fewer dots, because a tombstone has its key.
const DOTS_PER_TOMBSTONE: usize = 16;

impl<T: Crdt> Doc<T> {
    /// Stages the next batch of a collection whose stable dots and horizon cover only the present replicas. Call
    /// [`search_expired`](Doc::search_expired) first.
    #[doc(hidden)]
    pub fn collect_partially(&self, me: &mut Replica, garbage: &mut Garbage, most: usize) -> Delta<T> {
        let Garbage { stable, horizon, ended, .. } = garbage;
        let most = if T::HAS_LWW_MAP { most.div_ceil(DOTS_PER_TOMBSTONE) } else { most };
        let mut dots = Vec::new();
        self.take_ended(ended, (stable, *horizon), most, &mut dots);

        let is_whole_write = |dot: &mut Dot| {
            let lifetime = self.slot(*dot).and_then(|slot| self.ended_lifetime(slot, *horizon));
            lifetime.is_some_and(Lifetime::is_whole_write)
        };
        let Ok(((), tombstones)) = self.stage(me, |editor| {
            for dot in dots.extract_if(.., is_whole_write) {
                if let Some(entry) = self.entry(dot) {
                    T::drop_expired_value(&editor, &entry, dot);
                }
            }
            Ok::<(), Infallible>(())
        });
        sort::ascending(&mut dots);
        [tombstones, Delta::new(Vec::new(), dots.into_iter().collect())].into_iter().collect()
    }

    /// Returns whether an entry keeps its ended record until the absent replicas return.
    pub(super) fn waits_for_absent(&self, dot: Dot, lifetime: &Lifetime) -> bool {
        lifetime.deadline().is_none() || !lifetime.is_whole_write() && self.may_be_tombstone(dot)
    }

    fn may_be_tombstone(&self, dot: Dot) -> bool {
        let Some((entry, position)) = self.entry(dot).zip(self.ids.position(dot.replica)) else {
            return true;
        };
        let standing = T::standing(None, &entry, dot);
        if standing.is_unknown || standing.is_bare_tombstone {
            return true;
        }
        // The document's view omits a tombstone that has lost, or that hides only a part of a counter's run.
        let (mut view, mut unknown) = (T::default(), UnknownFields::default());
        let slot = view.take_in(
            &mut At::new(&self.ids, &mut unknown, ROOT),
            LocalDot::new(position, dot.seq),
            entry,
        );
        let mut is_tombstone = false;
        view.tombstones(&mut |_| is_tombstone = true);
        view.lifetimes(slot, &mut |lifetime| is_tombstone |= lifetime.is_removed());
        is_tombstone
    }
}
