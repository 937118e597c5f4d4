//! Limits the number of followers: event streams and browser clients. Each follower occupies a slot.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// A user can take up to eight ninths of the free slots, so that others can still connect. The next user can take eight
/// ninths of the remainder.
const MAX_TAKEN_PER_FREE: usize = 8;

/// Up to this many documents of one user on one socket share a slot.
const DOCUMENTS_PER_SLOT: usize = 100;

/// The kind of a follower.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Stream,
    Client,
}

/// The reason why a user gets no slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NoSlot {
    /// The host has no free slot, or reserves the remaining ones for other users.
    Host(String),
    /// The user has reached the per-user limit.
    User(String),
}

/// Counts the followers of each user.
#[derive(Debug)]
pub(crate) struct Followers {
    limit: usize,
    /// False on a host without tokens, whose only user can take all slots.
    has_users: bool,
    counts: Mutex<SlotCounts>,
}

#[derive(Debug, Default)]
struct SlotCounts {
    by_user: HashMap<Arc<str>, usize>,
    by_kind: [usize; 2],
}

/// An occupied slot, released on drop.
pub(crate) struct Permit {
    followers: Arc<Followers>,
    user: Arc<str>,
    kind: Kind,
}

impl Followers {
    pub(crate) fn new(limit: usize, has_users: bool) -> Self {
        Self { limit, has_users, counts: Mutex::default() }
    }

    /// Acquires a slot for a user who may hold up to `user_limit` slots.
    pub(crate) fn admit(
        self: &Arc<Self>,
        user: &Arc<str>,
        user_limit: Option<usize>,
        kind: Kind,
    ) -> Result<Permit, NoSlot> {
        let mut counts = self.counts();
        let user_slots = counts.by_user.get(user).copied().unwrap_or(0);
        if let Some(most) = user_limit.filter(|most| user_slots >= *most) {
            let text = format!(
                "you have reached your limit of {most} event streams and browser clients (--max-user-sockets)"
            );
            return Err(NoSlot::User(text));
        }
        let Some(remaining) = self.limit.checked_sub(counts.by_kind.iter().sum::<usize>() + 1) else {
            let text = format!(
                "this host has reached its limit of {} event streams and browser clients (--max-followers)",
                self.limit
            );
            return Err(NoSlot::Host(text));
        };
        if self.has_users && user_slots > 0 && user_slots >= remaining.saturating_mul(MAX_TAKEN_PER_FREE) {
            let text = format!(
                "you have {user_slots} event streams and browser clients; \
                 the remaining slots are reserved for other users"
            );
            return Err(NoSlot::Host(text));
        }
        counts.by_user.insert(user.clone(), user_slots + 1);
        counts.by_kind[kind as usize] += 1;
        Ok(Permit { followers: self.clone(), user: user.clone(), kind })
    }

    pub(crate) fn count(&self, kind: Kind) -> usize {
        self.counts().by_kind[kind as usize]
    }

    fn counts(&self) -> MutexGuard<'_, SlotCounts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The slots of one socket. Each document holds a reference to its slot.
#[derive(Default)]
pub(crate) struct SocketSlots(Mutex<Vec<Weak<Permit>>>);

impl SocketSlots {
    /// Returns the slot for one more document, or the reason for rejecting it.
    pub(crate) fn admit(
        &self,
        followers: &Arc<Followers>,
        user: &Arc<str>,
        user_limit: Option<usize>,
    ) -> Result<Arc<Permit>, NoSlot> {
        let mut slots = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        slots.retain(|slot| slot.strong_count() > 0);
        let not_full = slots.iter().filter(|slot| slot.strong_count() < DOCUMENTS_PER_SLOT);
        if let Some(place) = not_full.filter_map(Weak::upgrade).find(|slot| slot.user == *user) {
            return Ok(place);
        }
        let slot = Arc::new(followers.admit(user, user_limit, Kind::Client)?);
        slots.push(Arc::downgrade(&slot));
        Ok(slot)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut counts = self.followers.counts();
        counts.by_kind[self.kind as usize] -= 1;
        match counts.by_user.get_mut(&self.user) {
            Some(user_slots @ 2..) => *user_slots -= 1,
            _ => drop(counts.by_user.remove(&self.user)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hundred_documents_of_one_user_on_a_socket_share_a_slot() {
        let (followers, socket) = (Arc::new(Followers::new(3, false)), SocketSlots::default());
        let take_all = |user: &str| -> Vec<_> {
            std::iter::from_fn(|| socket.admit(&followers, &user.into(), None).ok()).collect()
        };
        let other = socket.admit(&followers, &"bob".into(), None);
        assert_eq!(take_all("ann").len(), 200);
        assert_eq!(followers.count(Kind::Client), 1);
        drop(other);
        assert_eq!(take_all("ann").len(), 300);
    }

    #[test]
    fn one_user_leaves_slots_to_others() {
        let take_all = |followers: &Arc<Followers>, user: &str| -> Vec<Permit> {
            std::iter::from_fn(|| followers.admit(&user.into(), None, Kind::Client).ok()).collect()
        };
        let followers = Arc::new(Followers::new(1024, true));
        let taken = ["a", "b", "c", "d", "e", "f"].map(|user| take_all(&followers, user));
        assert_eq!(taken.each_ref().map(Vec::len), [910, 101, 11, 1, 1, 0]);
        drop(taken);
        assert!(followers.counts().by_user.is_empty());
        assert_eq!(take_all(&followers, "a").len(), 910);
        assert_eq!(take_all(&Arc::new(Followers::new(2, true)), "a").len(), 1);
        assert_eq!(take_all(&Arc::new(Followers::new(20, false)), "local").len(), 20);
    }
}
