//! *Notes*: the placement, handover progress and status that two hosts announce to each other. They are valid while the
//! link lasts.
//!
//! A note is encoded as a *want* that begins with a magic key. A peer that does not know the key takes it for an
//! unknown document, and ignores it.

use std::collections::BTreeSet;
use std::sync::Arc;

use siphasher::sip::SipHasher24;

use super::Mux;
use super::frame::Frame;
use crate::host::proto::deletion::Times;
use crate::host::proto::deletion::clocks::offset;
use crate::host::proto::digest::Key;
use crate::host::proto::placement::{MAX_BYTES, Placement, Progress};
use crate::proto::time::Now;

const PLACEMENT_KEY: Key = *b"places documents";
const PROGRESS_KEY: Key = *b"hands them over ";
const STATUS_KEY: Key = *b"keeps documents ";

/// A host announces its clock again after a jump of this size.
const CLOCK_STEP_MS: u64 = 1_000;

/// An announcement from a peer. A peer sends its placement at most once on a link, before all comparisons.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Note {
    Placement(Placement),
    Progress(Progress),
    Status(StatusNote),
}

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

/// The notes of one link.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    /// The placement that this side has announced. `None` until its first notes.
    pub(crate) ours: Option<Arc<Placement>>,
    pub(crate) theirs: Arc<Placement>,
    /// The progress of the peer's handover.
    pub(crate) progress: Progress,
    sent_progress: Progress,
    /// The peer's last status, and the offset of its clock. `None` until the first one arrives.
    pub(crate) status: Option<(StatusNote, i64)>,
    /// The peer's completeness at the start of the last comparison. The comparison proves nothing about data that the
    /// peer received later.
    pub(crate) compared: Option<Trust>,
    /// The completeness and the clock offset that this side has last announced.
    announced: Option<(Trust, i64)>,
}

/// Returns the hash that identifies a placement rule. It is never 0, because 0 is the padding of a note.
pub(crate) fn prefix_hash(prefix: &str) -> u32 {
    (SipHasher24::new().hash(prefix.as_bytes()) as u32).max(1)
}

impl<P: Clone> Mux<P> {
    /// Announces this side's placement, once for each link.
    pub(crate) fn send_placement(&mut self, ours: &Arc<Placement>) {
        if self.notes.ours.is_none() {
            self.notes.ours = Some(ours.clone());
            if !ours.is_empty() {
                self.send_express(&Frame::Want(Note::Placement(Placement::clone(ours)).to_keys()));
            }
        }
    }

    /// Announces the progress of the handover, if the peer knows this placement.
    pub(crate) fn send_progress(&mut self, placement: &Arc<Placement>, progress: Progress) {
        let is_known = self.notes.ours.as_ref().is_some_and(|ours| Arc::ptr_eq(ours, placement));
        if is_known && self.notes.sent_progress < progress {
            self.notes.sent_progress = progress;
            self.send_note(&Note::Progress(progress));
        }
    }

    pub(crate) fn send_status(&mut self, ours: &StatusNote, now: Now) {
        self.notes.announced = Some((ours.trust.clone(), offset(ours.wall_ms, now)));
        self.send_note(&Note::Status(ours.clone()));
    }

    fn send_note(&mut self, note: &Note) {
        self.send(&Frame::Want(note.to_keys()));
    }
}

impl Notes {
    pub(crate) fn receive(&mut self, note: Note, now: Now) {
        match note {
            Note::Placement(theirs) => self.theirs = Arc::new(theirs),
            Note::Progress(progress) => self.progress = progress,
            Note::Status(theirs) => {
                let compared = self.compared.get_or_insert_with(|| theirs.trust.clone());
                // The peer can get its data after the comparison.
                compared.blocker = compared.blocker.max(theirs.trust.blocker);
                let clock = offset(theirs.wall_ms, now);
                self.status = Some((theirs, clock));
            }
        }
    }

    /// Returns whether the caller must start another comparison: this side is not complete, and since the last one the
    /// peer has become so or has overcome a blocker; or the peer has retired a host.
    pub(crate) fn take_new_trust(&mut self) -> bool {
        let is_incomplete =
            self.announced.as_ref().is_some_and(|(ours, _)| !ours.is_complete || !ours.incomplete.is_empty());
        let Some((theirs, _)) = &self.status else { return false };
        let Some(compared) = &mut self.compared else { return false };
        let is_new = (theirs.trust.is_complete, &theirs.trust.incomplete, theirs.trust.blocker)
            != (compared.is_complete, &compared.incomplete, compared.blocker);
        let is_due = is_incomplete && is_new || theirs.trust.retired != compared.retired;
        if is_due {
            compared.clone_from(&theirs.trust);
        }
        is_due
    }

    /// Returns whether the status must be sent again: the completeness has changed or, with `with_clock`, the clock has
    /// jumped.
    pub(crate) fn needs_status(&self, ours: &StatusNote, with_clock: bool, now: Now) -> bool {
        self.announced.as_ref().is_none_or(|(trust, clock)| {
            *trust != ours.trust || with_clock && clock.abs_diff(offset(ours.wall_ms, now)) >= CLOCK_STEP_MS
        })
    }

    /// Returns whether both sides have announced this placement.
    pub(crate) fn has_same_placement(&self, placement: &Arc<Placement>) -> bool {
        self.ours.as_ref() == Some(placement) && self.theirs == *placement
    }
}

impl Note {
    /// Decodes a note. Returns `None` for an ordinary *want*.
    pub(crate) fn from_keys(keys: &[Key]) -> Option<Self> {
        match keys {
            [PLACEMENT_KEY, text @ ..] if text.as_flattened().len() > MAX_BYTES => {
                Some(Self::Placement(Placement::unassigned()))
            }
            [PLACEMENT_KEY, text @ ..] => Some(Self::Placement(Placement::from_bytes(text.as_flattened()))),
            [PROGRESS_KEY, [1, ..]] => Some(Self::Progress(Progress::Delivered)),
            [PROGRESS_KEY, [2, ..]] => Some(Self::Progress(Progress::Clear)),
            [STATUS_KEY, rest @ ..] => StatusNote::read(rest.as_flattened()).map(Self::Status),
            _ => None,
        }
    }

    fn to_keys(&self) -> Vec<Key> {
        let (first, mut bytes, padding) = match self {
            Self::Placement(placement) => (PLACEMENT_KEY, placement.to_string().into_bytes(), b'\n'),
            Self::Progress(progress) => (PROGRESS_KEY, vec![*progress as u8], *progress as u8),
            Self::Status(status) => (STATUS_KEY, status.to_bytes(), 0),
        };
        bytes.resize(bytes.len().next_multiple_of(size_of::<Key>()), padding);
        [&[first], bytes.as_chunks().0].concat()
    }
}

/// The encoding is six numbers of eight bytes: the clock, the three times, the roster, and the flags with the retired
/// hosts in their upper half. The prefix hashes follow.
impl StatusNote {
    fn to_bytes(&self) -> Vec<u8> {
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

    fn read(bytes: &[u8]) -> Option<Self> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_has_the_two_flags_that_0_2_0_reads() {
        assert_eq!(StatusNote::default().to_bytes()[5 * 8], 16 | 32);
    }

    #[test]
    fn notes_round_trip() {
        let trust = Trust {
            roster_in_doubt: true,
            decides_creations: true,
            blocker: JoinBlocker::Address,
            retired: 7,
            incomplete: [prefix_hash("eu/")].into(),
            ..Trust::default()
        };
        let times = Times { agreed_ms: 2, covered_ms: 3, purged_ms: 4 };
        for note in [
            Note::Placement("eu/ = paris oslo\n* = tokyo".parse().unwrap()),
            Note::Progress(Progress::Delivered),
            Note::Progress(Progress::Clear),
            Note::Status(StatusNote { wall_ms: 1, times, roster: 5, trust }),
        ] {
            assert_eq!(Note::from_keys(&note.to_keys()), Some(note));
        }
        assert_eq!(Note::from_keys(&[STATUS_KEY, [0; 16]]), None);
    }
}
