//! Decides when the keys of an expiring map need a stability round.
//!
//! Each check begins with a *census* of the lifetimes in the document, in pages. A round is needed if one of them has ended
//! on the slowest known clock. The local clock alone would start one useless round after another while a member is behind.
//! These are only estimates: the round itself establishes what may be collected.

use std::time::Duration;

use crdt_core::Census;
use crdt_core::clock::Stamp;

use super::absence::Absences;
use crate::proto::machine::Machine;
use crate::proto::membership::stability::{Failover, MemberClock, Watched, horizon};
use crate::proto::peer::queue::Message;
use crate::proto::status::Blocker;
use crate::proto::time::Now;

/// A search visits about this many dots while it holds the lock.
pub(super) const PAGE_DOTS: usize = 8_192;
/// A reading of a member's clock counts for this long, because an operator may correct that clock.
const READING_LIFETIME: Duration = Duration::from_secs(60);
/// A member that is further behind is reported, if expired keys wait for it.
const TOLERATED_LAG_MS: u64 = 60_000;

/// The knowledge about the expiring keys of one document.
#[derive(Debug, Default)]
pub(super) struct Expiry {
    /// The last complete census.
    census: Census,
    /// When that census was taken, or `None` if it is outdated.
    taken: Option<Taken>,
    /// An incomplete census, with the version of the document at its start.
    running: Option<(Census, (u64, u64))>,
    slowest: Option<MemberClock>,
    /// Whether the last check found that keys wait for that member, and that its clock is far behind.
    is_slowest_late: bool,
    absences: Absences,
}

#[derive(Clone, Copy, Debug)]
struct Taken {
    /// The end of the census. Its start could be so long ago that the next one would be due at once.
    mono: Duration,
    /// The version at its start.
    doc_version: (u64, u64),
}

impl Machine {
    /// Returns the next timeout of a newly loaded document, if time alone can create garbage in it.
    #[cfg(feature = "quic")]
    pub(crate) fn expiry_due(&self) -> Option<Duration> {
        self.stability_due().filter(|_| self.state.doc().has_expiry())
    }

    /// Returns whether a key may have expired after `since`, and up to `now`. Only a census can rule that out.
    #[cfg(feature = "quic")]
    pub(crate) fn may_have_expired(&self, since: Stamp, now: Stamp) -> bool {
        let Some(expiry) = &self.stability.expiry else { return true };
        // A census can skip keys if some entries are unreadable.
        let has_all_keys = expiry.taken.is_some_and(|taken| taken.doc_version == self.doc_version())
            && self.state.doc().unreadable_len() == 0;
        !has_all_keys
            || expiry.census.last_deadline.is_some_and(|last| since < last)
            || expiry.census.next_deadline.is_some_and(|next| next <= now)
    }

    /// Continues the census if one is due. Returns whether it is up to date.
    pub(super) fn count_expired(&mut self, now: Now) -> bool {
        if !self.state.doc().has_expiry() {
            return true;
        }
        let (doc_version, max_age) = (self.doc_version(), self.stability_interval() / 2);
        let wall = Stamp::from_millis(now.wall_ms);
        let expiry = self.stability.expiry.get_or_insert_default();
        let is_current = expiry.taken.is_some_and(|taken| {
            let has_ended = expiry.census.first_end.is_some_and(|end| end <= wall);
            now.mono < taken.mono + max_age || taken.doc_version == doc_version && !has_ended
        });
        if !is_current {
            let (mut census, doc_version) = expiry.running.take().unwrap_or((Census::default(), doc_version));
            let watched = match &self.stability.failover {
                Failover::Watching(watched, _) => Some(&watched.dots),
                Failover::Idle | Failover::Acting => None,
            };
            self.state.doc().continue_census(&mut census, wall, watched, PAGE_DOTS);
            if !census.is_complete() {
                (expiry.running, expiry.taken) = (Some((census, doc_version)), None);
                return false;
            }
            (expiry.census, expiry.taken) = (census, Some(Taken { mono: now.mono, doc_version }));
        }
        self.follow_slowest_clock(now);
        true
    }

    /// Makes the next check count again, because a collection has ended.
    pub(super) fn outdate_census(&mut self) {
        if let Some(expiry) = &mut self.stability.expiry {
            expiry.taken = None;
        }
    }

    /// Keeps the slowest clock of a complete round for later checks. An open round may lack the slowest member.
    pub(super) fn remember_slowest_clock(&mut self, slowest: Option<MemberClock>, now: Now) {
        if let Some(expiry) = &mut self.stability.expiry {
            expiry.slowest = slowest;
        }
        self.follow_slowest_clock(now);
    }

    /// Keeps the reading of the slowest clock fresh while keys wait for it. That costs one request instead of a round.
    fn follow_slowest_clock(&mut self, now: Now) {
        let Some(expiry) = &mut self.stability.expiry else { return };
        expiry.is_slowest_late = false;
        let Some(slowest) = &mut expiry.slowest else { return };
        let link = self.peers.values_mut().find(|peer| peer.is_live() && peer.name == slowest.name);
        if let Some(reading) = link.as_ref().and_then(|peer| peer.updates.clock()) {
            slowest.reading = reading;
        }
        let slowest_ms = slowest.wall_ms_at(now.mono);
        let is_awaited =
            slowest_ms.saturating_add(TOLERATED_LAG_MS) < now.wall_ms && expiry.census.records > 0;
        expiry.is_slowest_late = is_awaited;

        let age = now.mono.saturating_sub(slowest.reading.mono);
        if age > READING_LIFETIME || !self.roster.has(&slowest.name) {
            expiry.slowest = None;
            expiry.is_slowest_late = false;
        } else if is_awaited && age > READING_LIFETIME / 3 {
            match link {
                Some(peer) => peer.queue.add(Message::RequestVector),
                None if self.config.few_links => self.members.request_link(&slowest.name, now.mono),
                None => {}
            }
        }
    }

    /// Estimates the horizon that a round would have now.
    pub(super) fn expected_horizon(&self, now: Now) -> Stamp {
        let slowest = self.stability.expiry.as_ref().and_then(|expiry| expiry.slowest.as_ref());
        horizon(slowest.map_or(now.wall_ms, |slowest| slowest.wall_ms_at(now.mono).min(now.wall_ms)))
    }

    /// Returns whether a round would probably free expired or removed keys.
    pub(super) fn has_expired_keys(&self, now: Now) -> bool {
        let first_end = self.census().and_then(|census| census.first_end);
        !self.waits_for_clients() && first_end.is_some_and(|end| end <= self.expected_horizon(now))
    }

    /// Returns whether the collector has left keys that were garbage when this node began to watch it.
    pub(super) fn has_overdue_keys(&self, watched: &Watched) -> bool {
        self.census().and_then(|census| census.first_watched_end).is_some_and(|end| end <= watched.horizon)
    }

    /// Returns whether time alone can create garbage.
    pub(super) fn may_have_deadlines(&self) -> bool {
        self.stability.expiry.as_ref().is_some_and(|expiry| {
            let is_outdated = expiry.taken.is_none_or(|taken| taken.doc_version != self.doc_version());
            is_outdated || expiry.census.first_end.is_some()
        })
    }

    /// Returns the member whose clock keeps expired keys in the document.
    pub(super) fn slow_clock(&self) -> Option<Blocker> {
        let expiry = self.stability.expiry.as_ref().filter(|expiry| expiry.is_slowest_late)?;
        Some(Blocker::SlowClock { name: expiry.slowest.as_ref()?.name.clone() })
    }

    /// Returns the number of expired and removed keys at the last census.
    pub(in crate::proto::machine) fn expired_keys(&self) -> usize {
        self.census().map_or(0, |census| census.records)
    }

    /// Returns the number of those that have expired.
    pub(super) fn keys_past_deadline(&self) -> usize {
        self.census().map_or(0, |census| census.expired)
    }

    /// Returns the number of the entries of expired and removed keys.
    pub(super) fn expired_entries(&self) -> usize {
        self.census().map_or(0, |census| census.entries)
    }

    pub(super) fn absences(&self) -> Option<&Absences> {
        self.stability.expiry.as_ref().map(|expiry| &expiry.absences)
    }

    pub(super) fn absences_mut(&mut self) -> Option<&mut Absences> {
        self.stability.expiry.as_mut().map(|expiry| &mut expiry.absences)
    }

    fn census(&self) -> Option<&Census> {
        self.stability.expiry.as_ref().map(|expiry| &expiry.census)
    }
}
