//! Persistence of the roster.
//!
//! A stored row has the same format as in a frame, followed by the member's addresses and its lag, if known. A row
//! of version 0.1.1 has neither.
//!
//! During a join, one more row has an empty name, and ends with the awaited updates. Another row marks a long
//! roster as not truncated. Stores of version 0.1.6 and earlier ones have neither. The [`ReadinessMark`] is the version of a
//! third row without a name.

use crdt_core::clock::CausalContext;

use super::clones::Clones;
use super::lags::StoredLag;
use super::sets::{read_ids, read_names, write_ids, write_names};
use super::{HAS_LEGACY_STORE, Roster, Row};
use crate::proto::config::Config;
use crate::proto::error::{FrameError, RecoverError};
use crate::proto::wire::{Reader, Writer, vector};

/// The format of the stored roster. Version 1 has no shape.
const VERSION: u8 = 2;
/// A roster with more rows is stored with the [marker](untruncated_marker).
const LONG_ROSTER_ROWS: usize = 256;

/// Records whether the member has been ready with this store. A member that is not ready also stores data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadinessMark {
    Waiting = 2,
    Ready = 3,
    /// The store is ready, and is confirmed as complete. So an unconfirmed one with this mark is a copy.
    Complete = 4,
}

impl ReadinessMark {
    const ALL: [Self; 3] = [Self::Waiting, Self::Ready, Self::Complete];

    fn row(self) -> Vec<u8> {
        Row { version: self as u64, ..Row::default() }.encode("")
    }
}

/// Returns a stored roster without its owner, for the store of a new host. Keeps only the rows that map replica ids to
/// members, because no member could take over their rights otherwise. Empty bytes are a roster without rows.
///
/// The roster of the unnamed document gets the mark `Waiting`. A store with data and without a mark would count as ready,
/// although it lacks all that its new peers have.
#[cfg(any(all(feature = "quic", feature = "redb"), feature = "sim"))]
pub(crate) fn disown_roster(bytes: &[u8], document: &str) -> Result<Vec<u8>, RecoverError> {
    let config = Config { max_members: usize::MAX, ..Config::new("") };
    let mut old = Roster::default();
    if !bytes.is_empty() {
        old.load(bytes, &config)?;
    }
    old.rows.retain(|_, row| !row.ids.is_empty());
    if !old.rows.is_empty() {
        old.rows.insert(super::RESTORED.to_owned(), Row::default());
    }
    let mut new = Roster {
        rows: old.rows,
        flags: old.flags,
        shape: old.shape,
        is_shape_unsaved: true,
        readiness_mark: document.is_empty().then_some(ReadinessMark::Waiting),
        ..Roster::default()
    };
    Ok(new.save().unwrap_or_default())
}

/// Returns the document type that a stored roster records. It is empty if there is none.
#[cfg(feature = "redb")]
pub(in crate::proto) fn recorded_shape(bytes: &[u8]) -> &[u8] {
    let mut reader = Reader::new(bytes);
    if reader.u8() == Ok(VERSION) { reader.bytes().unwrap_or_default() } else { &[] }
}

/// Returns a stored roster of a backup, for the restored store. It has no addresses of members. The roster of the unnamed
/// document gets the mark `Waiting`, because the backup lacks all later updates. All other bytes stay, whatever the settings of
/// its owner were.
#[cfg(feature = "redb")]
pub(crate) fn restored_roster(bytes: &[u8], document: &str) -> Result<Vec<u8>, FrameError> {
    let mut reader = Reader::new(bytes);
    let mut writer = Writer::default();
    let version = reader.u8()?;
    writer.u8(version);
    match version {
        1 => {}
        VERSION => writer.bytes(reader.bytes()?),
        _ => return Err(FrameError::Version(version)),
    }
    // The owner's name, the flags and the former names.
    writer.bytes(reader.bytes()?);
    writer.u8(reader.u8()?);
    write_names(read_names(&mut reader)?.iter(), &mut writer);
    let marks = ReadinessMark::ALL.map(ReadinessMark::row);
    let mut rows = Vec::from_iter(document.is_empty().then(|| ReadinessMark::Waiting.row()));
    for _ in 0..reader.number()? {
        let bytes = reader.bytes()?;
        let mut record = Reader::new(bytes);
        match Row::decode(&mut record)? {
            Some((name, row)) if !record.is_empty() => {
                read_names(&mut record)?;
                // No addresses are a count of zero. The lag follows.
                rows.push([&row.encode(&name), &[0][..], record.rest()].concat());
            }
            _ if marks.iter().any(|mark| mark == bytes) => {}
            _ => rows.push(bytes.to_vec()),
        }
    }
    writer.count(rows.len());
    for row in &rows {
        writer.bytes(row);
    }
    writer.raw(reader.rest());
    Ok(writer.finish())
}

impl Roster {
    /// Returns whether the store lacks a change.
    pub(in crate::proto) fn is_unsaved(&self) -> bool {
        self.is_unsaved && self.is_enabled()
    }

    /// Returns whether the store has everything.
    pub(in crate::proto) fn is_saved(&self) -> bool {
        !self.is_unsaved() && !self.is_saving
    }

    /// Returns the roster for the store, if the store lacks a change.
    pub(in crate::proto) fn save(&mut self) -> Option<Vec<u8>> {
        if !self.is_unsaved() && !self.is_shape_unsaved {
            return None;
        }
        self.is_unsaved = false;
        self.is_shape_unsaved = false;
        self.is_saving = true;
        self.addresses.is_changed = false;
        Some(self.encode())
    }

    /// Returns the bytes for the store.
    pub(in crate::proto) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        writer.bytes(&self.shape);
        writer.bytes(self.local_name.as_bytes());
        writer.u8(self.flags);
        write_names(self.former_names.iter(), &mut writer);
        let is_long = self.rows.len() > LONG_ROSTER_ROWS;
        let unnamed = [is_long, self.readiness_mark.is_some(), self.unfinished_join.is_some()];
        writer.count(self.rows.len() + unnamed.into_iter().map(usize::from).sum::<usize>());
        if is_long {
            writer.bytes(&untruncated_marker());
        }
        if let Some(mark) = self.readiness_mark {
            writer.bytes(&mark.row());
        }
        if let Some(awaited) = &self.unfinished_join {
            let mut record = Writer::default();
            record.raw(&join_prefix());
            vector::encode(awaited, &mut record);
            writer.bytes(&record.finish());
        }
        for (name, row) in &self.rows {
            let mut record = Writer::default();
            record.raw(&row.encode(name));
            let addresses = self.addresses.by_name.get(name);
            let lag = self.lags.get(name);
            if addresses.is_some() || lag.is_some() {
                write_names(addresses.map_or(&[][..], Vec::as_slice).iter(), &mut record);
            }
            if let Some(lag) = lag {
                lag.write(&mut record);
            }
            writer.bytes(&record.finish());
        }
        if !self.clones.is_empty() {
            write_ids(&self.clones.running, &mut writer);
            write_ids(&self.clones.ended, &mut writer);
        }
        writer.finish()
    }

    /// Handles the completion of a write. After a failure, the roster counts as unsaved again.
    pub(in crate::proto) fn finish_save(&mut self, is_written: bool) {
        self.is_unsaved |= self.is_saving && !is_written;
        self.is_saving = false;
    }

    /// Returns the stored shape of the document's type. It is empty if none was recorded.
    pub(in crate::proto) fn shape(&self) -> &[u8] {
        &self.shape
    }

    /// Stores the shape of the document's type with the next batch.
    pub(in crate::proto) fn set_shape(&mut self, shape: &[u8]) {
        if *self.shape != *shape {
            self.shape = shape.into();
            self.is_shape_unsaved = true;
        }
    }

    pub(in crate::proto) fn unfinished_join(&self) -> Option<&CausalContext> {
        self.unfinished_join.as_deref()
    }

    pub(in crate::proto) fn set_unfinished_join(&mut self, awaited: Option<CausalContext>) {
        self.is_unsaved |= self.unfinished_join() != awaited.as_ref();
        self.unfinished_join = awaited.map(Box::new);
    }

    pub(in crate::proto) fn readiness_mark(&self) -> Option<ReadinessMark> {
        self.readiness_mark
    }

    pub(in crate::proto) fn set_readiness_mark(&mut self, mark: ReadinessMark) {
        self.is_unsaved |= self.readiness_mark.replace(mark) != Some(mark);
    }

    /// Records that the store has data from before its roster, so members of that time may be missing.
    pub(in crate::proto) fn mark_legacy_store(&mut self) {
        self.merge_flags(HAS_LEGACY_STORE);
    }

    /// Loads a stored roster.
    pub(in crate::proto) fn load(&mut self, bytes: &[u8], config: &Config) -> Result<(), RecoverError> {
        let read = self.read(bytes, config);
        read.map_err(|error| RecoverError::Corrupt { reason: format!("the list of members: {error}") })
    }

    fn read(&mut self, bytes: &[u8], config: &Config) -> Result<(), FrameError> {
        let mut reader = Reader::new(bytes);
        let version = reader.u8()?;
        match version {
            1 => {}
            VERSION => self.shape = reader.bytes()?.into(),
            _ => return Err(FrameError::Version(version)),
        }
        let name = reader.str()?.to_owned();
        self.flags = reader.u8()?;
        self.former_names = read_names(&mut reader)?.into_iter().collect();
        let mut rows = 0;
        let join_prefix = join_prefix();
        let marker = untruncated_marker();
        let marks = ReadinessMark::ALL.map(|mark| (mark, mark.row()));
        let mut has_marker = false;
        for _ in 0..reader.number()? {
            let bytes = reader.bytes()?;
            if let Some(awaited) = bytes.strip_prefix(join_prefix.as_slice()) {
                self.unfinished_join = Some(Box::new(vector::read(&mut Reader::new(awaited))?));
                continue;
            }
            if bytes == marker {
                has_marker = true;
                continue;
            }
            if let Some((mark, _)) = marks.iter().find(|(_, row)| row == bytes) {
                self.readiness_mark = Some(*mark);
                continue;
            }
            rows += 1;
            let mut record = Reader::new(bytes);
            let Some((name, row)) = Row::decode(&mut record)? else { continue };
            self.merge_row(&name, row, None, config);
            let addresses = if record.is_empty() { Vec::new() } else { read_names(&mut record)? };
            if !record.is_empty() {
                self.lags.insert(name.clone(), StoredLag::read(&mut record)?);
            }
            if !addresses.is_empty() {
                self.addresses.by_name.insert(name, addresses);
            }
        }
        if !reader.is_empty() {
            self.clones = Clones { running: read_ids(&mut reader)?, ended: read_ids(&mut reader)? };
        }
        reader.finish()?;
        self.is_unsaved = name != self.local_name;
        if !has_marker && rows > LONG_ROSTER_ROWS && rows == config.max_members {
            self.mark_legacy_store();
        }
        if name != self.local_name && !name.is_empty() {
            self.former_names.insert(name);
            if rows == 1 + self.retired().len() {
                self.drop_former_rows();
            }
        }
        // Stored retirements are not new events. The engine queries them when it needs them.
        self.retired.clear();
        Ok(())
    }
}

/// Returns the first bytes of the row for an unfinished join.
fn join_prefix() -> Vec<u8> {
    Row::default().encode("")
}

/// Returns the marker row that shows that no name was dropped at `max_members`. Version 0.1.6 and earlier ones dropped
/// such names, so their full roster can lack an unreachable member that has older writes.
fn untruncated_marker() -> Vec<u8> {
    Row { version: 1, ..Row::default() }.encode("")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reader_of_earlier_releases_skips_the_line_of_a_join() {
        assert_eq!(Row::decode(&mut Reader::new(&join_prefix())), Ok(None));
    }

    #[test]
    fn only_a_full_roster_of_an_earlier_release_may_lack_members() {
        let config = Config { max_members: 300, ..Config::new("c") };
        let mut full = Roster::named("pod-0", &config);
        (0..300).for_each(|pod| full.merge_row(&format!("pod-{pod}"), Row::default(), None, &config));
        let new = full.save().expect("a change");
        // The row count takes two bytes, and the marker follows it.
        let old = [&new[..10], &[new[10] - 1, new[11]], &new[13 + untruncated_marker().len()..]].concat();
        for (bytes, is_open) in [(new, false), (old, true)] {
            let mut roster = Roster::named("pod-0", &config);
            roster.load(&bytes, &config).expect("a sound roster");
            assert_eq!((roster.rows.len(), roster.may_lack_members(&config)), (300, is_open));
        }
        assert_eq!(Row::decode(&mut Reader::new(&untruncated_marker())), Ok(None));
    }
}
