//! The status that each member announces on the second stream of a link. Its peers decide their readiness by it.

use std::collections::BTreeSet;

use siphasher::sip::SipHasher24;

use crate::proto::names::Key;

/// A *want* with this key announces support for tombstones. A second key has the two times of its horizon. A host
/// whose store keeps no tombstones sends none.
pub(crate) const TOMBSTONES_KEY: Key = *b"takes tombstones";
/// The key that marks a *want* as a status note.
pub(crate) const STATUS_KEY: Key = *b"keeps documents ";

/// A host's status message: its clock and the completeness of its data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StatusNote {
    pub(crate) wall_ms: u64,
    /// The times that the receiver adopts. They are 0 in all notes except the one before a *sync*.
    pub(crate) times: Times,
    /// A hash of the names on the sender's roster.
    pub(crate) roster: u64,
    pub(crate) trust: Trust,
}

/// The watermarks of a host's tombstones, which it sends with a sync request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Times {
    pub(crate) agreed_ms: u64,
    /// 0 if the store has had no link, or is from version 0.1.1.
    pub(crate) covered_ms: u64,
    /// A peer that still has a tombstone up to this time must not bury a newer document with it.
    pub(crate) purged_ms: u64,
}

/// How far other hosts can rely on the data of a host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Trust {
    /// Whether the host knows that it has lost no data.
    pub(crate) is_complete: bool,
    /// Whether, as far as the host knows, documents can be on members other than their replica hosts.
    pub(crate) is_in_doubt: bool,
    /// Whether there can be members that are not on its roster.
    pub(crate) roster_in_doubt: bool,
    /// Whether the host dials its configured peers only.
    pub(crate) has_fixed_peers: bool,
    /// Whether the host accepts forwarded creations, and so the frames *request* and *response*.
    pub(crate) decides_creations: bool,
    /// The reason why the host is not ready yet, if any.
    pub(crate) blocker: JoinBlocker,
    /// A hash of the retired hosts, from which it accepts no more data.
    pub(crate) retired: u32,
    /// The [hashes](prefix_hash) of the host's placement rules whose documents it may lack.
    pub(crate) incomplete: BTreeSet<u32>,
}

/// What a member that is not ready waits for, apart from the obstacles of other members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum JoinBlocker {
    #[default]
    None,
    /// The response of one of its listed addresses.
    Address,
    /// Data that another member has announced.
    Data,
}

impl JoinBlocker {
    /// Returns whether a new member must wait for a peer with this blocker. A member that lists itself has a list of all
    /// members, and not only seeds. An address that it lacks is then a former one, which the peer has yet to remove.
    pub(crate) fn holds_back(self, lists_itself: bool) -> bool {
        self == Self::Data || self == Self::Address && !lists_itself
    }
}

/// Returns the hash that identifies a placement rule. It is never 0, because 0 is the padding of a note.
pub(crate) fn prefix_hash(prefix: &str) -> u32 {
    (SipHasher24::new().hash(prefix.as_bytes()) as u32).max(1)
}

/// The encoding is six numbers of eight bytes: the clock, the three times, the roster, and the flags with the retired
/// hosts in their upper half. The prefix hashes follow.
impl StatusNote {
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let Trust {
            is_complete,
            is_in_doubt,
            roster_in_doubt,
            has_fixed_peers,
            decides_creations,
            blocker,
            retired,
            incomplete,
        } = &self.trust;
        let flags = [
            is_complete,
            is_in_doubt,
            roster_in_doubt,
            has_fixed_peers,
            // Release 0.2.0 sends early data and escrow shares only to a peer with these two flags.
            &true,
            &true,
            &(*blocker == JoinBlocker::Address),
            &(*blocker == JoinBlocker::Data),
            decides_creations,
        ];
        let flags = flags.iter().enumerate().map(|(bit, is_set)| u64::from(**is_set) << bit).sum::<u64>();
        let flags = flags | u64::from(*retired) << 32;
        let Times { agreed_ms, covered_ms, purged_ms } = self.times;
        let numbers = [self.wall_ms, agreed_ms, covered_ms, purged_ms, self.roster, flags];
        let hashes = incomplete.iter().flat_map(|hash| hash.to_le_bytes());
        numbers.into_iter().flat_map(u64::to_le_bytes).chain(hashes).collect()
    }

    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        let (numbers, hashes) = bytes.split_at_checked(6 * 8)?;
        let numbers: [[u8; 8]; 6] = numbers.as_chunks().0.try_into().ok()?;
        let [wall_ms, agreed_ms, covered_ms, purged_ms, roster, flags] = numbers.map(u64::from_le_bytes);
        let [is_complete, is_in_doubt, roster_in_doubt, has_fixed_peers, decides_creations] =
            [1, 2, 4, 8, 256].map(|bit| flags & bit != 0);
        let blocker = match flags >> 6 & 3 {
            0 => JoinBlocker::None,
            1 => JoinBlocker::Address,
            _ => JoinBlocker::Data,
        };
        let hashes = hashes.as_chunks().0.iter().map(|hash| u32::from_le_bytes(*hash));
        let incomplete = hashes.filter(|hash| *hash != 0).collect();
        let retired = (flags >> 32) as u32;
        let trust = Trust {
            is_complete,
            is_in_doubt,
            roster_in_doubt,
            has_fixed_peers,
            decides_creations,
            blocker,
            retired,
            incomplete,
        };
        Some(Self { wall_ms, times: Times { agreed_ms, covered_ms, purged_ms }, roster, trust })
    }
}
