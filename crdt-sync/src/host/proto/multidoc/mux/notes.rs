//! *Notes*: the placement, handover progress and status that two hosts announce to each other. They are valid while the
//! link lasts.
//!
//! A note is encoded as a *want* that begins with a magic key. A peer that does not know the key takes it for an
//! unknown document, and ignores it.

use std::sync::Arc;

use super::Mux;
use super::frame::Frame;
use crate::proto::readiness::status_note::{STATUS_KEY, StatusNote, Trust};

use crate::host::proto::deletion::clocks::offset;
use crate::host::proto::placement::{MAX_BYTES, Placement, Progress};
use crate::proto::names::Key;
use crate::proto::time::Now;

const PLACEMENT_KEY: Key = *b"places documents";
const PROGRESS_KEY: Key = *b"hands them over ";

/// A host announces its clock again after a jump of this size.
const CLOCK_STEP_MS: u64 = 1_000;

/// An announcement from a peer. A peer sends its placement at most once on a link, before all comparisons.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Note {
    Placement(Placement),
    Progress(Progress),
    Status(StatusNote),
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::readiness::status_note::{JoinBlocker, Times, prefix_hash};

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
