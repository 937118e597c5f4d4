//! The places for event streams and pages.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// A user gets at most this many places for each place that stays free. So one user leaves a ninth of the places to
/// others, and the next user leaves a ninth of those.
const SHARE: usize = 8;

/// This many documents of one user on one socket take one place.
const DOCUMENTS: usize = 100;

/// The kind of a follower.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Stream,
    Page,
}

/// Counts the followers of each user.
#[derive(Debug)]
pub(super) struct Followers {
    limit: usize,
    /// A host without tokens has one user, who can take all places.
    has_users: bool,
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    by_user: HashMap<Arc<str>, usize>,
    by_kind: [usize; 2],
}

/// One place. It becomes free when this value is dropped.
pub(super) struct Permit {
    followers: Arc<Followers>,
    user: Arc<str>,
    kind: Kind,
}

impl Followers {
    pub(super) fn new(limit: usize, has_users: bool) -> Self {
        Self { limit, has_users, taken: Mutex::default() }
    }

    /// Takes a place, or returns the reason for the refusal.
    pub(super) fn admit(self: &Arc<Self>, user: &Arc<str>, kind: Kind) -> Result<Permit, String> {
        let mut taken = self.taken();
        let Some(stay_free) = self.limit.checked_sub(taken.by_kind.iter().sum::<usize>() + 1) else {
            return Err(format!("this host has {} event streams and pages, which is its limit", self.limit));
        };
        let own = taken.by_user.entry(user.clone()).or_default();
        if self.has_users && *own > 0 && *own >= stay_free.saturating_mul(SHARE) {
            return Err(format!(
                "you have {own} event streams and pages; the remaining places are for other users"
            ));
        }
        *own += 1;
        taken.by_kind[kind as usize] += 1;
        Ok(Permit { followers: self.clone(), user: user.clone(), kind })
    }

    pub(super) fn count(&self, kind: Kind) -> usize {
        self.taken().by_kind[kind as usize]
    }

    fn taken(&self) -> MutexGuard<'_, Taken> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The places of one socket. Each document holds a reference to its place.
#[derive(Default)]
pub(super) struct SocketPlaces(Mutex<Vec<Weak<Permit>>>);

impl SocketPlaces {
    /// Returns the place for a further document, or the reason for the refusal.
    pub(super) fn admit(&self, followers: &Arc<Followers>, user: &Arc<str>) -> Result<Arc<Permit>, String> {
        let mut places = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        places.retain(|place| place.strong_count() > 0);
        let with_room = places.iter().filter(|place| place.strong_count() < DOCUMENTS);
        if let Some(place) = with_room.filter_map(Weak::upgrade).find(|place| place.user == *user) {
            return Ok(place);
        }
        let place = Arc::new(followers.admit(user, Kind::Page)?);
        places.push(Arc::downgrade(&place));
        Ok(place)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut taken = self.followers.taken();
        taken.by_kind[self.kind as usize] -= 1;
        if let Some(own) = taken.by_user.get_mut(&self.user) {
            *own -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hundred_documents_of_one_user_on_a_socket_take_one_place() {
        let (followers, socket) = (Arc::new(Followers::new(3, false)), SocketPlaces::default());
        let take_all = |user: &str| -> Vec<_> {
            std::iter::from_fn(|| socket.admit(&followers, &user.into()).ok()).collect()
        };
        let other = socket.admit(&followers, &"bob".into());
        assert_eq!(take_all("ann").len(), 200);
        assert_eq!(followers.count(Kind::Page), 1);
        drop(other);
        assert_eq!(take_all("ann").len(), 300);
    }

    #[test]
    fn one_user_leaves_places_to_others() {
        let take_all = |followers: &Arc<Followers>, user: &str| -> Vec<Permit> {
            std::iter::from_fn(|| followers.admit(&user.into(), Kind::Page).ok()).collect()
        };
        let followers = Arc::new(Followers::new(1024, true));
        let taken = ["a", "b", "c", "d", "e", "f"].map(|user| take_all(&followers, user));
        assert_eq!(taken.each_ref().map(Vec::len), [910, 101, 11, 1, 1, 0]);
        drop(taken);
        assert_eq!(take_all(&followers, "a").len(), 910);
        assert_eq!(take_all(&Arc::new(Followers::new(2, true)), "a").len(), 1);
        assert_eq!(take_all(&Arc::new(Followers::new(20, false)), "local").len(), 20);
    }
}
