//! The replication lag of each member in named documents, persisted across restarts.

use std::collections::BTreeMap;

use super::Roster;
use crate::proto::error::FrameError;
use crate::proto::wire::{Reader, Writer};

/// How many named documents a member lacks, and since when. The lag is stored with the roster, and is not sent to
/// peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredLag {
    pub(crate) documents: u64,
    /// The time of the oldest change that the member lacks, in Unix milliseconds.
    pub(crate) since_ms: u64,
}

impl StoredLag {
    pub(super) fn write(&self, writer: &mut Writer) {
        writer.number(self.documents);
        writer.number(self.since_ms);
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, FrameError> {
        Ok(Self { documents: reader.number()?, since_ms: reader.number()? })
    }
}

impl Roster {
    /// Returns the members that keep all documents, with their lag.
    pub(in crate::proto) fn lags(&self) -> &BTreeMap<String, StoredLag> {
        &self.lags
    }

    /// Records the lag of a member. Only a change in the number of documents causes a write.
    pub(in crate::proto) fn record_lag(&mut self, name: &str, lag: StoredLag) {
        if self.has(name) {
            let old = self.lags.insert(name.to_owned(), lag);
            self.is_unsaved |= old.is_none_or(|old| old.documents != lag.documents);
        }
    }
}
