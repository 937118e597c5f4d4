//! A host's persistent metadata: the members' capabilities, the progress of a join, and the escrow admission.

use std::collections::{BTreeMap, BTreeSet};

use crate::proto::error::FrameError;
use crate::proto::wire::{Reader, Writer};

/// The largest number of members that a host lists.
pub(super) const MAX_MEMBERS: usize = 4_096;

/// The member list also has entries that begin with one of these tags. Only `FLAGS` entries are sent to peers.
pub(super) const FLAGS: &str = "\0m";
pub(super) const AGREED: &str = "\0t";
const ADMITTED: &str = "\0s";
const NEVER_COMPLETE: &str = "\0n";
const JOINING: &str = "\0j";

/// The facts about a host and its cluster that must outlast a restart, and that belong to no document.
///
/// The store keeps them as a list of strings in the header record of the tombstones.
#[derive(Debug, Default)]
pub(crate) struct HostRecord {
    members: BTreeMap<String, MemberFlags>,
    /// Whether `members` has changes that were not sent to the peers yet.
    has_new_members: bool,
    /// Whether the host was ever complete with this store, or with the store that it was copied from.
    was_complete: bool,
    /// Whether the store was never complete, and has only some of the documents of a join.
    is_joining: bool,
    /// The epoch in which the stored data permits the host to take escrow shares.
    admitted: Option<u64>,
    /// Whether the store lacks a change of this record.
    is_changed: bool,
}

impl HostRecord {
    /// Restores the record from its [stored entries](Self::stored_entries). Skips unknown tags.
    pub(super) fn restore(&mut self, entries: Vec<String>) {
        self.was_complete = !entries.iter().any(|entry| entry == NEVER_COMPLETE);
        self.is_joining = entries.iter().any(|entry| entry == JOINING);
        self.admitted = entries.iter().find_map(|entry| entry.strip_prefix(ADMITTED)?.parse().ok());
        self.add_members(entries);
        self.has_new_members = false;
    }

    /// Reads the entries of a peer's [list of members](Self::members).
    pub(crate) fn add_members(&mut self, entries: impl IntoIterator<Item = String>) {
        for entry in entries {
            match entry.strip_prefix(FLAGS).and_then(|rest| rest.split_at_checked(1)) {
                // Such a name would be read as a tag in the next list, so a peer could forge entries.
                Some((_, name)) if name.starts_with('\0') => {}
                Some((flags, name)) => self.add_member(name, MemberFlags(flags.as_bytes()[0] & 63)),
                None if entry.starts_with('\0') => {}
                None => self.add_member(&entry, MemberFlags::DELETES),
            }
        }
    }

    pub(crate) fn add_member(&mut self, name: &str, flags: MemberFlags) {
        let known = self.flags(name);
        if !known.has(flags) && (self.members.len() < MAX_MEMBERS || self.members.contains_key(name)) {
            self.members.insert(name.to_owned(), known.with(flags));
            self.has_new_members = true;
        }
    }

    /// Returns the member list if it has unsent changes, and schedules it for the store.
    pub(crate) fn take_new_members(&mut self) -> Option<Vec<String>> {
        self.is_changed |= self.has_new_members;
        if std::mem::take(&mut self.has_new_members) { Some(self.members()) } else { None }
    }

    /// Records that all data that made the host complete is durable.
    pub(crate) fn mark_complete(&mut self) {
        self.is_changed |= !std::mem::replace(&mut self.was_complete, true);
    }

    pub(crate) fn begin_join(&mut self) {
        if !self.was_complete {
            self.is_changed |= !std::mem::replace(&mut self.is_joining, true);
        }
    }

    pub(crate) fn end_join(&mut self) {
        self.is_changed |= std::mem::take(&mut self.is_joining);
    }

    pub(crate) fn set_admitted(&mut self, epoch: Option<u64>) {
        self.is_changed |= std::mem::replace(&mut self.admitted, epoch) != epoch;
    }

    /// Records that the next batch for the store includes this record.
    pub(super) fn mark_saved(&mut self) {
        self.is_changed = false;
    }

    pub(super) fn is_changed(&self) -> bool {
        self.is_changed
    }

    pub(crate) fn was_complete(&self) -> bool {
        self.was_complete
    }

    pub(crate) fn is_joining(&self) -> bool {
        self.is_joining
    }

    pub(crate) fn admitted(&self) -> Option<u64> {
        self.admitted
    }

    pub(crate) fn member_names(&self) -> impl Iterator<Item = &String> {
        self.members.keys()
    }

    /// Returns the names of the members that can delete, and then an entry for the other flags of each member.
    pub(crate) fn members(&self) -> Vec<String> {
        let names = self
            .members
            .iter()
            .filter(|(_, flags)| flags.has(MemberFlags::DELETES))
            .map(|(name, _)| name.clone());
        let flag_entries = self
            .members
            .iter()
            .filter(|(_, flags)| **flags != MemberFlags::DELETES)
            .map(|(name, flags)| format!("{FLAGS}{}{name}", char::from(flags.0 | 64)))
            .filter(|entry| entry.len() <= usize::from(u8::MAX));
        names.chain(flag_entries).take(MAX_MEMBERS).collect()
    }

    pub(crate) fn flags(&self, name: &str) -> MemberFlags {
        self.members.get(name).copied().unwrap_or_default()
    }

    /// Forgets these former members, unless the cluster has a host. Hosts must agree on the kind of each retired member.
    pub(crate) fn forget_among_devices(&mut self, former: &BTreeSet<String>) {
        if !self.members.values().any(|flags| flags.has(MemberFlags::KEEPS_ALL)) {
            self.members.retain(|name, _| !former.contains(name));
        }
    }

    pub(crate) fn devices(&self) -> impl Iterator<Item = &String> {
        self.members.iter().filter(|(_, flags)| flags.is_device()).map(|(name, _)| name)
    }

    /// Returns the entries for the store. The members come last, because an overlong list is truncated.
    pub(super) fn stored_entries(&self) -> Vec<String> {
        let mut entries = Vec::new();
        if !self.was_complete {
            entries.push(NEVER_COMPLETE.to_owned());
        }
        if self.is_joining {
            entries.push(JOINING.to_owned());
        }
        if let Some(epoch) = self.admitted {
            entries.push(format!("{ADMITTED}{epoch}"));
        }
        entries.extend(self.members());
        entries
    }
}

/// The capabilities of a member, remembered for the time that it is unreachable. Flags are never cleared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberFlags(u8);

impl MemberFlags {
    /// The member keeps tombstones.
    pub(crate) const DELETES: Self = Self(1);
    /// The member keeps tombstones and sends status messages, which retries, expiry and absence checks rely on.
    pub(crate) const GUARANTEES: Self = Self(2);
    /// The member has run as a device, which keeps only the documents that it opens.
    pub(crate) const DEVICE: Self = Self(4);
    /// The member has run as a server, which keeps all documents. This overrides `DEVICE`.
    pub(crate) const KEEPS_ALL: Self = Self(8);
    /// The member has dialled its configured peers only.
    pub(crate) const FIXED_PEERS: Self = Self(16);
    /// The member takes escrow shares.
    pub(crate) const SHARES: Self = Self(32);

    pub(crate) fn is_device(self) -> bool {
        self.has(Self::DEVICE) && !self.has(Self::KEEPS_ALL)
    }

    pub(crate) fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    pub(crate) fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

pub(crate) fn write_members(names: &[String], writer: &mut Writer) {
    for name in names {
        writer.bytes(name.as_bytes());
    }
}

/// Reads names to the end of the input.
pub(crate) fn read_members(reader: &mut Reader<'_>) -> Result<Vec<String>, FrameError> {
    let mut names = Vec::new();
    while !reader.is_empty() {
        let name = reader.str()?;
        if name.len() > usize::from(u8::MAX) || names.len() == MAX_MEMBERS {
            return Err(FrameError::Value);
        }
        names.push(name.to_owned());
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cluster_without_hosts_forgets_former_members() {
        for (other, left) in [(MemberFlags::DEVICE, 1), (MemberFlags::KEEPS_ALL, 2)] {
            let mut record = HostRecord::default();
            record.add_member("former", MemberFlags::DEVICE);
            record.add_member("other", other);
            record.forget_among_devices(&BTreeSet::from(["former".to_owned()]));
            assert_eq!((record.member_names().count(), record.flags("other")), (left, other));
        }
    }
}
