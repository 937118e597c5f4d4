//! The outbox: the changes that a browser client retains for a validating host, and their storage format.
//!
//! | key | value |
//! |---|---|
//! | `outbox/terms` | 1 if the last host validated changes, the lead of its clock in milliseconds (8 bytes), the user |
//! | `outbox/ID` | flags (1 also in an update, 2 accepted, 4 end of a group in flight); keys, user, note and delta, each prefixed with its length (4 bytes); then the ids of its dependencies (16 bytes each) |
//!
//! An id has 32 hexadecimal digits. Numbers in values are little-endian.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use crdt_core::codec::Wire;
use crdt_sync::proto::GuestKey;

use super::footprint::Footprint;
use crate::key_value::{Change, DamagedStore, Entry};

const PREFIX: &str = "outbox/";
/// The reserved id of the session record. No change has this id.
const SESSION_ID: ChangeId = 0;
/// The note on the two changes that convert a plain string to a text. They contain no application operations.
pub(super) const CONVERSION: &str = "text conversion";

/// The id of an outbox item. The upper half is a Lamport counter, so that a change sorts after all that its writer
/// knew. The lower half is random for each incarnation.
pub(super) type ChangeId = u128;

/// The settings learned from the last host, which persist while the client is offline.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Session {
    /// Whether writes are offered for validation. Otherwise they become ordinary updates, and the outbox has only their
    /// keys.
    pub(super) is_validated: bool,
    pub(super) clock_lead_ms: i64,
    /// The authenticated user. Empty before the first link to a validating host.
    pub(super) user: String,
}

/// An outbox entry: a change, or only the writer key of some updates.
#[derive(Clone, Debug, Default)]
pub(super) struct Item {
    pub(super) keys: Vec<GuestKey>,
    pub(super) delta: Vec<u8>,
    /// The author of the change, or empty if unknown.
    pub(super) user: String,
    /// The application's description.
    pub(super) note: String,
    /// Whether a local update has the same content, so that the item is not offered for validation.
    pub(super) is_update: bool,
    /// Whether a host has accepted and stored the change.
    pub(super) is_accepted: bool,
    /// Whether this is the last change of a large group that awaits its verdict. The flag is persisted, because the tab
    /// can close along with the link.
    pub(super) is_in_flight: bool,
    /// Explicit dependencies, which the footprint does not show. For example, this change undoes their removals. A
    /// conversion and its edit [list each other](Outbox::bind).
    pub(super) bases: Vec<ChangeId>,
    /// See [`Outbox::footprint`].
    pub(super) footprint: OnceLock<Footprint>,
}

impl Item {
    pub(super) fn is_conversion(&self) -> bool {
        self.note == CONVERSION
    }
}

#[derive(Debug)]
pub(super) struct Outbox {
    read_footprint: fn(&[u8]) -> Footprint,
    session: Session,
    items: BTreeMap<ChangeId, Item>,
    /// The highest counter of any id so far.
    count: u64,
    /// The random lower half of new ids.
    tag: u64,
    /// The ids whose stored records are out of date, ascending.
    dirty: Vec<ChangeId>,
    /// The ids in the store transaction in flight, ascending.
    saving: Vec<ChangeId>,
}

impl Outbox {
    /// Loads the outbox, and removes its entries from `store`.
    pub(super) fn load<T: Wire>(store: &mut Vec<Entry>, tag: u64) -> Result<Self, DamagedStore> {
        let (session, items, dirty, saving) = Default::default();
        let mut outbox =
            Self { read_footprint: Footprint::decode::<T>, session, items, count: 0, tag, dirty, saving };
        for (key, value) in store.iter().filter(|(key, _)| key.starts_with(PREFIX)) {
            outbox
                .load_record(&key[PREFIX.len()..], value)
                .ok_or_else(|| DamagedStore { key: key.clone() })?;
        }
        store.retain(|(key, _)| !key.starts_with(PREFIX));
        Ok(outbox)
    }

    /// Decodes one stored record into the outbox. Returns `None` if it is malformed.
    fn load_record(&mut self, id: &str, value: &[u8]) -> Option<()> {
        let (flag, mut rest) = value.split_first()?;
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
        if id == "terms" {
            let (lead, user) = rest.split_first_chunk()?;
            self.session = Session {
                is_validated: *flag == 1,
                clock_lead_ms: i64::from_le_bytes(*lead),
                user: text(user)?,
            };
            return Some(());
        }
        let keys = take_field(&mut rest)?.as_chunks().0.iter().copied().map(GuestKey).collect();
        let user = text(take_field(&mut rest)?)?;
        let note = text(take_field(&mut rest)?)?;
        let delta = take_field(&mut rest)?.to_vec();
        let id = ChangeId::from_str_radix(id, 16).ok().filter(|name| *name != SESSION_ID)?;
        let bases = rest.as_chunks().0.iter().copied().map(ChangeId::from_le_bytes).collect();
        let is_update = flag & 1 != 0;
        let is_accepted = flag & 2 != 0;
        let is_in_flight = flag & 4 != 0;
        let footprint = OnceLock::new();
        self.insert_clean(
            id,
            Item { keys, delta, user, note, is_update, is_accepted, is_in_flight, bases, footprint },
        );
        Some(())
    }

    fn insert_clean(&mut self, id: ChangeId, item: Item) {
        self.count = self.count.max((id >> 64) as u64);
        self.items.insert(id, item);
    }

    fn mark_dirty(&mut self, id: ChangeId) {
        if let Err(at) = self.dirty.binary_search(&id) {
            self.dirty.insert(at, id);
        }
    }

    /// Returns the ids of the items that satisfy `is_wanted`.
    pub(super) fn select(&self, is_wanted: &dyn Fn(&Item) -> bool) -> Vec<ChangeId> {
        self.items.iter().filter(|(_, item)| is_wanted(item)).map(|(id, _)| *id).collect()
    }

    pub(super) fn session(&self) -> &Session {
        &self.session
    }

    pub(super) fn set_session(&mut self, session: Session) {
        if session != self.session {
            self.session = session;
            self.mark_dirty(SESSION_ID);
        }
    }

    pub(super) fn items(&self) -> &BTreeMap<ChangeId, Item> {
        &self.items
    }

    /// Returns the footprint of a change. Only the first call decodes it.
    pub(super) fn footprint<'a>(&self, item: &'a Item) -> &'a Footprint {
        item.footprint.get_or_init(|| (self.read_footprint)(&item.delta))
    }

    /// Returns the total size of some changes.
    pub(super) fn bytes_of(&self, ids: &[ChangeId]) -> usize {
        ids.iter().filter_map(|id| self.items.get(id)).map(|item| item.delta.len()).sum()
    }

    /// Returns an upper bound on the ids of all items so far. Items pushed later have larger ids.
    pub(super) fn end(&self) -> ChangeId {
        ChangeId::from(self.count) << 64 | ChangeId::from(u64::MAX)
    }

    pub(super) fn push(&mut self, item: Item) -> ChangeId {
        let id = ChangeId::from(self.count.saturating_add(1)) << 64 | ChangeId::from(self.tag);
        self.insert(id, item);
        id
    }

    pub(super) fn insert(&mut self, id: ChangeId, item: Item) {
        self.insert_clean(id, item);
        self.mark_dirty(id);
    }

    pub(super) fn modify(&mut self, id: ChangeId, change: &mut dyn FnMut(&mut Item)) {
        if let Some(item) = self.items.get_mut(&id) {
            change(item);
            self.mark_dirty(id);
        }
    }

    /// Ties conversions to the edit that needs them. Alone, a conversion would win against a concurrent removal of its string.
    pub(super) fn bind(&mut self, conversions: &[ChangeId], edit: ChangeId) {
        for id in conversions {
            self.modify(*id, &mut |item| item.bases.push(edit));
            self.modify(edit, &mut |item| item.bases.push(*id));
        }
    }

    /// Returns the edit to which a conversion is bound. That edit is the only dependency that can have a larger id than
    /// its item.
    pub(super) fn edit_of(&self, id: ChangeId) -> Option<(ChangeId, &Item)> {
        let edit = *self.items.get(&id)?.bases.last().filter(|edit| **edit > id)?;
        Some((edit, self.items.get(&edit)?))
    }

    pub(super) fn mark_accepted(&mut self, id: ChangeId) {
        if self.items.get(&id).is_some_and(|item| !item.is_accepted) {
            self.modify(id, &mut |item| item.is_accepted = true);
        }
    }

    /// Removes other users' accepted changes, because the current user cannot resend them.
    pub(super) fn prune_other_users(&mut self) {
        let is_theirs =
            |item: &Item| item.is_accepted && !item.user.is_empty() && item.user != self.session.user;
        for id in self.select(&is_theirs) {
            self.remove(id);
        }
    }

    pub(super) fn remove(&mut self, id: ChangeId) -> Option<Item> {
        self.mark_dirty(id);
        self.items.remove(&id)
    }

    pub(super) fn is_stored(&self) -> bool {
        self.dirty.is_empty() && self.saving.is_empty()
    }

    /// Appends the writes for the next store transaction to `out`.
    pub(super) fn begin_save(&mut self, out: &mut Vec<Change>) {
        self.saving = std::mem::take(&mut self.dirty);
        for id in &self.saving {
            let key = format!("{PREFIX}{id:032x}");
            out.push(match self.items.get(id) {
                _ if *id == SESSION_ID => {
                    let Session { is_validated: is_checked, clock_lead_ms, user } = &self.session;
                    let value = [&[u8::from(*is_checked)][..], &clock_lead_ms.to_le_bytes(), user.as_bytes()]
                        .concat();
                    Change::Put(format!("{PREFIX}terms"), value)
                }
                Some(item) => Change::Put(key, item.encode()),
                None => Change::Remove(key.clone(), key + "0"),
            });
        }
    }

    /// Completes the transaction. After a failure, its records become dirty again.
    pub(super) fn finish_save(&mut self, is_stored: bool) {
        let ids = std::mem::take(&mut self.saving);
        if is_stored {
            return;
        }
        for id in ids {
            self.mark_dirty(id);
        }
    }
}

impl Item {
    fn encode(&self) -> Vec<u8> {
        let keys: Vec<u8> = self.keys.iter().flat_map(|key| key.0).collect();
        let mut bytes = vec![
            u8::from(self.is_update) | u8::from(self.is_accepted) << 1 | u8::from(self.is_in_flight) << 2,
        ];
        for field in [&keys, self.user.as_bytes(), self.note.as_bytes(), &self.delta] {
            bytes.extend_from_slice(&(field.len() as u32).to_le_bytes());
            bytes.extend_from_slice(field);
        }
        bytes.extend(self.bases.iter().flat_map(|id| id.to_le_bytes()));
        bytes
    }
}

/// Returns whether `ids` contains `id`. Tries a binary search first, because long lists hold the conversions of one
/// edit and are usually sorted.
pub(super) fn contains_id(ids: &[ChangeId], id: ChangeId) -> bool {
    ids.binary_search(&id).is_ok() || ids.contains(&id)
}

/// Splits a field with a four-byte length prefix off the front of `bytes`.
fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (len, after) = bytes.split_first_chunk()?;
    let (field, rest) = after.split_at_checked(u32::from_le_bytes(*len) as usize)?;
    *bytes = rest;
    Some(field)
}
