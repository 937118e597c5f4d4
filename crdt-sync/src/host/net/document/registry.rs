//! The registry of a host's named documents, each either loaded in memory or evicted to the store.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Bound, RangeInclusive};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::activity::{Activity, Dormant};
use super::summary::{ScanResult, Summaries, Summary};
use crate::host::net::document::factory::{DocumentFactory, Entry, ValueCheck, make_untyped};
use crate::host::proto::digest::Digest;
use crate::host::proto::multidoc::eviction::{FULL_IDLE, Overflow};
use crate::host::proto::multidoc::mux::SubstreamParams;
use crate::net::document::guard::DocumentGuard;
use crate::net::document::loaded::Loaded;
use crate::net::document::typed::AnyDocument;
use crate::net::env;
use crate::net::status::readiness::Reason;
use crate::net::status::totals::{IdleStats, Totals};
use crate::proto::machine::Machine;
use crate::proto::machine::named_documents::unloading::ParkedWriter;
use crate::proto::names::{Key, key_of};
use crate::store::DocumentInfo;

/// The memory budget for the conflict records of evicted documents. Records beyond it are dropped on eviction.
const CONFLICT_BYTES: usize = 16 << 20;

/// The named documents of a host.
#[derive(Default)]
pub(crate) struct Documents {
    table: Mutex<Table>,
    /// Notified when a document needs its conflicts counted, or a summary needs to be stored.
    pub(crate) summary_work: Notify,
    /// Serializes document loads, because there is only one store.
    pub(crate) loading: Arc<tokio::sync::Mutex<()>>,
    /// The estimated memory use of the loaded documents, in bytes.
    bytes: Arc<AtomicUsize>,
    /// Serializes evictions under memory pressure. Other callers wait here, so that loading cannot outpace eviction.
    pub(crate) eviction: tokio::sync::Mutex<EvictionState>,
    /// The documents whose expiry state has changed and is not yet in the change feed. Take this lock before all
    /// others.
    pub(crate) expiry_changes: Mutex<BTreeSet<Key>>,
    /// Whether a document was forgotten since startup. After an error, the store may still contain it.
    pub(crate) has_forgotten: AtomicBool,
    /// Set if the host lists only documents with a value.
    pub(crate) value_check: OnceLock<ValueCheck>,
    /// Set if the host counts the conflicts of evicted documents.
    pub(crate) summaries: OnceLock<Summaries>,
}

/// The state of eviction under memory pressure.
#[derive(Default)]
pub(crate) struct EvictionState {
    pub(crate) overflow: Overflow,
    /// The documents that the program has opened, and that may have grown since.
    pub(crate) unmeasured: VecDeque<Key>,
}

/// All documents by key. Each is in either `loaded` or `evicted`.
#[derive(Default)]
struct Table {
    loaded: BTreeMap<Key, Entry>,
    evicted: BTreeMap<Key, Evicted>,
    /// The keys of both maps by name.
    names: BTreeMap<Arc<str>, Key>,
    activity: Activity,
    /// The loaded documents that are drafts. Neither the store nor the peers know of them.
    drafts: BTreeSet<Key>,
    /// The documents and drafts that are known to have no value.
    valueless: BTreeSet<Key>,
    /// The keys whose expiry time has passed.
    expired: BTreeSet<Key>,
    /// The expired keys that would otherwise be listed.
    hidden: BTreeSet<Key>,
    /// The open conflicts of documents without a type, as of their last count. Most documents have none, and no entry.
    conflict_counts: BTreeMap<Key, usize>,
    /// The documents whose conflicts have yet to be counted.
    uncounted: BTreeSet<Key>,
    counts_conflicts: bool,
    /// The type for documents that only peers open, and whether it is a struct.
    kept_type: Option<(DocumentFactory, bool)>,
    /// The documents whose data did not match `kept_type`.
    type_mismatches: BTreeSet<Key>,
    /// The documents known to contain an incomplete state transfer that version 0.1.4 merged.
    partial: BTreeSet<Key>,
    /// The accumulated metrics of all engines that have left memory.
    past_totals: Totals,
    /// The estimated size of the conflict records of evicted documents.
    conflict_bytes: usize,
}

/// A document that exists only in the store.
struct Evicted {
    name: Arc<str>,
    info: DocumentInfo,
    /// The detached writer, which lets this incarnation keep its replica id after a reload.
    parked: Option<Box<ParkedWriter>>,
    /// `None` until the program has opened the document with its type.
    make: Option<DocumentFactory>,
    is_typed: bool,
    /// `None` if the document has not been loaded since startup.
    stats: Option<Box<EvictedStats>>,
}

/// An evicted document's contribution to [`Table::past_totals`]. It is subtracted on reload, because the new engine
/// counts it again.
struct EvictedStats {
    /// The time of the eviction, if the program has used the document.
    evicted_at: Option<Instant>,
    updates: u64,
    unreadable: usize,
    stranded_rights: u128,
    open_conflicts: usize,
    /// The records of the conflicts, and their size.
    conflicts: Option<(Box<dyn Any + Send>, usize)>,
}

impl Table {
    fn contains(&self, key: &Key) -> bool {
        self.loaded.contains_key(key) && !self.drafts.contains(key) || self.evicted.contains_key(key)
    }

    fn is_listed(&self, key: &Key) -> bool {
        self.contains(key) && !self.valueless.contains(key)
    }

    /// Call it after each change that can list, unlist or expire a document.
    fn update_hidden(&mut self, key: Key) {
        if self.expired.contains(&key) && self.is_listed(&key) {
            self.hidden.insert(key);
        } else {
            self.hidden.remove(&key);
        }
    }

    /// Removes a document from the indexes. Call it before its removal from the maps.
    fn unlist(&mut self, key: &Key) {
        let loaded = self.loaded.get(key).map(|entry| entry.loaded.name.as_str());
        if let Some(name) = loaded.or_else(|| self.evicted.get(key).map(|evicted| &*evicted.name)) {
            self.names.remove(name);
        }
        self.activity.remove(key);
    }

    fn guard(&self, key: &Key) -> Option<DocumentGuard> {
        self.loaded.get(key).map(|entry| DocumentGuard::new(entry.loaded.clone()))
    }

    fn set_has_value(&mut self, key: Key, has_value: bool) {
        if has_value {
            self.valueless.remove(&key);
        } else {
            self.valueless.insert(key);
        }
        self.update_hidden(key);
    }

    /// Adds the metrics of a document that leaves memory to `past_totals`, and returns its contribution.
    fn archive_stats(&mut self, entry: &Entry) -> EvictedStats {
        let (totals, _) = entry.loaded.sample_status(Duration::ZERO, Duration::ZERO);
        let conflicts =
            entry.typed.park_conflicts().filter(|(_, bytes)| self.conflict_bytes + bytes <= CONFLICT_BYTES);
        self.conflict_bytes += conflicts.as_ref().map_or(0, |(_, bytes)| *bytes);
        self.past_totals.add(&totals);
        // Keep only this warning, because the `unreadable` count shows when it ends. Others could never be cleared.
        self.past_totals.warnings.retain(|warning| matches!(warning, Reason::Unreadable { .. }));
        EvictedStats {
            evicted_at: (entry.loaded.open_count() > 0).then(env::instant),
            updates: totals.updates,
            unreadable: totals.unreadable,
            stranded_rights: totals.stranded_rights,
            open_conflicts: totals.conflicts.open,
            conflicts,
        }
    }

    /// Replaces the number of open conflicts of a document without a type.
    fn set_conflict_count(&mut self, key: Key, open: usize) {
        self.uncounted.remove(&key);
        self.past_totals.conflicts.open -= self.conflict_counts.remove(&key).unwrap_or(0);
        if open > 0 {
            self.conflict_counts.insert(key, open);
            self.past_totals.conflicts.open += open;
        }
    }

    /// Subtracts the contribution of a reloaded or forgotten document. Returns its conflict records.
    fn subtract_stats(&mut self, stats: EvictedStats) -> Option<Box<dyn Any + Send>> {
        self.past_totals.updates -= stats.updates;
        self.past_totals.unreadable -= stats.unreadable;
        self.past_totals.stranded_rights -= stats.stranded_rights;
        self.past_totals.conflicts.open -= stats.open_conflicts;
        if self.past_totals.conflicts.open == 0 {
            self.past_totals.conflicts.most_siblings = 0;
        }
        let (records, bytes) = stats.conflicts?;
        self.conflict_bytes -= bytes;
        Some(records)
    }
}

impl Documents {
    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }

    /// Registers the documents found in the store at startup, all as evicted.
    pub(crate) fn register_stored(
        &self,
        cluster: &str,
        documents: BTreeMap<String, DocumentInfo>,
        counts_conflicts: bool,
    ) {
        let evicted = documents.into_iter().map(|(name, mut info)| {
            if info.state == 0 {
                // The hash is unknown. A random one differs from every peer's, which forces a sync.
                info.state = u64::from_le_bytes(env::random());
            }
            let evicted = Evicted {
                name: name.as_str().into(),
                info,
                parked: None,
                make: None,
                is_typed: false,
                stats: None,
            };
            (key_of(cluster, &name), evicted)
        });
        let mut table = self.table();
        table.evicted = evicted.collect();
        table.names = table.evicted.iter().map(|(key, evicted)| (evicted.name.clone(), *key)).collect();
        table.counts_conflicts = counts_conflicts;
        if counts_conflicts {
            table.uncounted = table.evicted.keys().copied().collect();
        }
    }

    /// Returns the next evicted document whose conflicts need a count, with its description.
    pub(crate) fn next_uncounted(&self) -> Option<(Key, String, DocumentInfo)> {
        let mut table = self.table();
        // A loaded document returns to the list when it is evicted.
        while let Some(key) = table.uncounted.pop_first() {
            if let Some(evicted) = table.evicted.get(&key) {
                return Some((key, evicted.name.to_string(), evicted.info));
            }
        }
        None
    }

    /// Records the result of a conflict count, unless the document has changed or acquired a type meanwhile.
    pub(crate) fn record_count(&self, key: Key, info: DocumentInfo, count: ScanResult) {
        let mut table = self.table();
        if table.evicted.get(&key).is_some_and(|evicted| evicted.info == info && !evicted.is_typed) {
            table.set_conflict_count(key, count.open_conflicts);
            table.set_has_value(key, count.has_value);
            if count.is_partial {
                table.partial.insert(key);
            }
        }
    }

    /// Records whether a loaded document contains an incomplete state transfer.
    pub(crate) fn note_partial(&self, key: Key, is_partial: bool) {
        let mut table = self.table();
        if is_partial && table.contains(&key) {
            table.partial.insert(key);
        } else {
            table.partial.remove(&key);
        }
    }

    /// Returns the names of the documents that contain an incomplete state transfer.
    pub(crate) fn partial_names(&self) -> Vec<String> {
        let keys = self.table().partial.clone();
        keys.iter().filter_map(|key| self.name_of(key)).collect()
    }

    /// Applies a persisted summary in place of a recount, if it matches the stored state hash.
    pub(crate) fn restore_summary(&self, key: Key, summary: Summary) {
        let mut table = self.table();
        if table.evicted.get(&key).is_some_and(|evicted| evicted.info.state == summary.state) {
            table.set_conflict_count(key, summary.open_conflicts);
            table.set_has_value(key, summary.has_value);
        }
    }

    /// Queues a loaded document's summary for the store.
    pub(crate) fn summarize(&self, key: &Key) {
        let Some(summaries) = self.summaries.get() else { return };
        let Some((loaded, typed)) = self.find_typed(key) else { return };
        summaries.record(&loaded, &*typed, self.value_check.get());
        self.summary_work.notify_one();
    }

    /// Re-evaluates whether a loaded document has a value, if the host lists only such documents.
    pub(crate) fn check_value(&self, key: impl FnOnce() -> Key) {
        let Some(check) = self.value_check.get() else { return };
        let key = key();
        let Some(typed) = self.table().loaded.get(&key).map(|entry| entry.typed.clone()) else { return };
        check(&*typed, &mut |has_value| {
            let mut table = self.table();
            if table.loaded.get(&key).is_some_and(|entry| Arc::ptr_eq(&entry.typed, &typed)) {
                table.set_has_value(key, has_value);
            }
        });
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns whether a document that the application had opened was evicted within `FULL_IDLE`.
    pub(crate) fn was_just_evicted(&self, key: &Key) -> bool {
        let evicted_at = self.table().evicted.get(key).and_then(|evicted| evicted.stats.as_ref()?.evicted_at);
        evicted_at.is_some_and(|at| at.elapsed() < FULL_IDLE)
    }

    /// Returns the idle time, key and size of each document that may be evicted under memory pressure.
    pub(crate) fn eviction_candidates(&self) -> Vec<(Duration, Key, usize)> {
        let table = self.table();
        let now = env::instant();
        let unopened = table.loaded.iter().filter(|(_, entry)| !entry.loaded.has_handles());
        unopened
            .filter_map(|(key, Entry { loaded, .. })| {
                Some((loaded.named.weight.idle_time(now)?, *key, loaded.named.weight.bytes()))
            })
            .collect()
    }

    /// Returns the bytes of the loaded documents that the program has not used.
    pub(crate) fn bytes_for_peers(&self) -> usize {
        let table = self.table();
        let all = table.loaded.values().map(|entry| &entry.loaded);
        all.filter(|loaded| loaded.access_count() == 0 && !loaded.has_handles())
            .map(|loaded| loaded.named.weight.bytes())
            .sum()
    }

    /// Adds a document that was loaded.
    pub(crate) fn insert(&self, key: Key, entry: Entry) {
        entry.loaded.named.weight.register(self.bytes.clone());
        entry.loaded.measure();
        let mut table = self.table();
        let stats = table.evicted.remove(&key).and_then(|evicted| evicted.stats);
        if let Some(records) = stats.and_then(|share| table.subtract_stats(*share)) {
            entry.typed.resume_conflicts(records);
        }
        if !entry.is_untyped {
            table.set_conflict_count(key, 0);
        }
        if entry.loaded.named.is_draft.load(Ordering::Acquire) {
            table.drafts.insert(key);
        }
        let is_new = !entry.is_untyped && *entry.loaded.named.tracked_updates.lock() == 0;
        if is_new && self.value_check.get().is_some() {
            table.valueless.insert(key);
        }
        table.names.insert(entry.loaded.name.as_str().into(), key);
        table.activity.insert(key, &entry.loaded.named.wake_trigger);
        table.loaded.insert(key, entry);
        table.update_hidden(key);
        drop(table);
        self.check_value(|| key);
    }

    /// Makes a draft an ordinary document. Returns whether it was one.
    pub(crate) fn promote_draft(&self, key: &Key, document: &Loaded) -> bool {
        let mut table = self.table();
        if document.is_deleted() {
            // The key may already belong to a new document with the same name.
            return false;
        }
        table.drafts.remove(key);
        table.update_hidden(*key);
        document.named.is_draft.swap(false, Ordering::AcqRel)
    }

    /// Returns the names of all drafts.
    pub(crate) fn drafts(&self) -> Vec<String> {
        let table = self.table();
        table.drafts.iter().filter_map(|key| Some(table.loaded.get(key)?.loaded.name.clone())).collect()
    }

    /// Returns the names of the drafts in use, and of the documents without a value that have a handle.
    pub(crate) fn unlisted(&self) -> Vec<String> {
        let table = self.table();
        let loaded =
            table.drafts.union(&table.valueless).filter_map(|key| Some((key, table.loaded.get(key)?)));
        // Skip unused drafts, such as one left by a rejected write. The next sweep discards them.
        let open = loaded.filter(|(key, entry)| {
            entry.loaded.has_handles() || table.drafts.contains(*key) && entry.loaded.is_pinned()
        });
        open.map(|(_, entry)| entry.loaded.name.clone()).collect()
    }

    /// Removes a draft if it is unused.
    pub(crate) fn discard_draft(&self, key: &Key) {
        let mut table = self.table();
        let is_unused = table.loaded.get(key).is_some_and(|entry| !entry.loaded.is_pinned());
        if is_unused && table.drafts.remove(key) {
            table.valueless.remove(key);
            table.unlist(key);
            let entry = table.loaded.remove(key);
            drop(table);
            drop(entry);
        }
    }

    /// Takes the detached writer of an evicted document.
    pub(crate) fn take_parked(&self, key: &Key) -> Option<ParkedWriter> {
        self.table().evicted.get_mut(key)?.parked.take().map(|parked| *parked)
    }

    /// Sets the type for documents that only peers open, and the check for values.
    pub(crate) fn set_assumed_type(
        &self,
        kept_type: Option<(DocumentFactory, bool)>,
        value_check: Option<ValueCheck>,
    ) {
        if let Some(check) = value_check {
            self.value_check.get_or_init(|| check);
        }
        self.table().kept_type = kept_type;
    }

    pub(crate) fn assumes_type(&self) -> bool {
        self.table().kept_type.is_some()
    }

    /// Records that a document does not have the assumed type. Returns whether this was newly recorded.
    pub(crate) fn record_type_mismatch(&self, key: Key) -> bool {
        let mut table = self.table();
        table.kept_type.is_some() && table.type_mismatches.insert(key)
    }

    /// Returns the factory for loading a document on a peer's behalf, typed if possible. `is_struct` is used only for a
    /// new document.
    pub(crate) fn factory_for(&self, key: &Key, is_struct: bool) -> DocumentFactory {
        let table = self.table();
        let evicted = table.evicted.get(key);
        let is_struct = evicted.map_or(is_struct, |evicted| evicted.info.is_struct);
        let assumed = table.kept_type.filter(|kept| kept.1 == is_struct).map(|kept| kept.0);
        let typed = evicted.and_then(|evicted| evicted.make).or(assumed);
        match typed {
            Some(make) if !table.type_mismatches.contains(key) => make,
            _ => make_untyped(is_struct),
        }
    }

    /// Returns a loaded document.
    pub(crate) fn find(&self, key: &Key) -> Option<DocumentGuard> {
        self.table().guard(key)
    }

    /// Returns a document that is loaded with its type.
    pub(crate) fn find_typed(&self, key: &Key) -> Option<(DocumentGuard, Arc<dyn AnyDocument>)> {
        let table = self.table();
        let entry = table.loaded.get(key).filter(|entry| !entry.is_untyped)?;
        Some((DocumentGuard::new(entry.loaded.clone()), entry.typed.clone()))
    }

    /// Returns the metadata of an evicted document.
    pub(crate) fn evicted_info(&self, key: &Key) -> Option<DocumentInfo> {
        self.table().evicted.get(key).map(|evicted| evicted.info)
    }

    /// Returns whether a document is loaded without its type.
    pub(crate) fn is_untyped(&self, key: &Key) -> bool {
        self.table().loaded.get(key).is_some_and(|entry| entry.is_untyped)
    }

    /// Returns the sorted keys and state hashes of the visible documents in `keys`. `hash` computes a loaded document's
    /// hash.
    pub(crate) fn digests(
        &self,
        keys: RangeInclusive<Key>,
        is_visible: impl Fn(&str) -> bool,
        hash: fn(&Machine) -> u64,
    ) -> Vec<Digest> {
        let table = self.table();
        let evicted = table.evicted.range(keys.clone()).filter(|(_, evicted)| is_visible(&evicted.name));
        let mut digests: Vec<Digest> = evicted.map(|(key, evicted)| (*key, evicted.info.state)).collect();
        let loaded = table
            .loaded
            .range(keys)
            .filter(|(key, entry)| !table.drafts.contains(*key) && is_visible(&entry.loaded.name));
        let loaded: Vec<_> =
            loaded.map(|(key, entry)| (*key, DocumentGuard::new(entry.loaded.clone()))).collect();
        // Release the table first, because reading an engine can block.
        drop(table);
        digests.extend(loaded.into_iter().map(|(key, loaded)| (key, loaded.read(hash))));
        digests.sort_unstable();
        digests
    }

    pub(crate) fn name_of(&self, key: &Key) -> Option<String> {
        let table = self.table();
        let loaded = table.loaded.get(key).map(|entry| entry.loaded.name.clone());
        loaded.or_else(|| table.evicted.get(key).map(|evicted| evicted.name.to_string()))
    }

    /// Returns the terms on which this host exchanges a document with a peer that may write it.
    pub(crate) fn params(&self, key: &Key) -> Option<SubstreamParams> {
        let table = self.table();
        let (is_used, is_struct) = match table.loaded.get(key) {
            Some(_) if table.drafts.contains(key) => return None,
            Some(entry) => (entry.loaded.has_handles(), entry.loaded.is_struct),
            None => (false, table.evicted.get(key)?.info.is_struct),
        };
        Some(SubstreamParams { is_used, is_struct, ..SubstreamParams::default() })
    }

    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.table().contains(key)
    }

    pub(crate) fn is_listed(&self, key: &Key) -> bool {
        self.table().is_listed(key)
    }

    /// Records whether a document has expired. Returns whether that state changed.
    pub(crate) fn set_expired(&self, key: Key, is_expired: bool) -> bool {
        let mut table = self.table();
        let is_change = if is_expired { table.expired.insert(key) } else { table.expired.remove(&key) };
        table.update_hidden(key);
        is_change
    }

    /// Returns the number of documents with a value that have not expired.
    pub(crate) fn count_listed(&self) -> usize {
        let table = self.table();
        let valueless = table.valueless.len() - table.drafts.intersection(&table.valueless).count();
        table.loaded.len() - table.drafts.len() + table.evicted.len() - valueless - table.hidden.len()
    }

    /// Returns up to `limit` names that start with `prefix` and sort after `after`. Omits drafts, and documents that
    /// have expired or have no value.
    pub(crate) fn listed(&self, (prefix, after): (&str, &str), limit: usize) -> Vec<String> {
        let table = self.table();
        let from = if after < prefix { Bound::Included(prefix) } else { Bound::Excluded(after) };
        let names = table.names.range::<str, _>((from, Bound::Unbounded));
        let names = names.take_while(|(name, _)| name.starts_with(prefix));
        let hidden = [&table.drafts, &table.valueless, &table.hidden];
        let listed = names.filter(|(_, key)| !hidden.iter().any(|keys| keys.contains(*key)));
        listed.take(limit).map(|(name, _)| name.to_string()).collect()
    }

    pub(crate) fn len(&self) -> usize {
        let table = self.table();
        table.loaded.len() - table.drafts.len() + table.evicted.len()
    }

    /// Returns all documents in memory.
    pub(crate) fn loaded(&self) -> Vec<DocumentGuard> {
        self.table().loaded.values().map(|entry| DocumentGuard::new(entry.loaded.clone())).collect()
    }

    /// Returns the active documents, and a consistent snapshot of the metrics of all others.
    pub(crate) fn snapshot(&self) -> (Vec<DocumentGuard>, IdleStats) {
        let mut table = self.table();
        table.activity.wake_due(env::instant());
        let mut others = table.activity.dormant_stats().clone();
        others.totals.add(&table.past_totals);
        (table.activity.active().filter_map(|key| table.guard(key)).collect(), others)
    }

    /// Wakes the documents that are due, or all. Returns the keys of the active ones.
    pub(crate) fn wake(&self, all: bool) -> Vec<Key> {
        let activity = &mut self.table().activity;
        if all {
            activity.wake_all();
        }
        activity.wake_due(env::instant());
        activity.active().copied().collect()
    }

    /// Makes a document dormant, unless its wake trigger has fired.
    pub(crate) fn suspend(&self, key: &Key, dormant: Dormant) {
        let table = &mut *self.table();
        if let Some(entry) = table.loaded.get(key) {
            table.activity.suspend(&entry.loaded.named.wake_trigger, dormant);
        }
    }

    pub(crate) fn loaded_len(&self) -> usize {
        self.table().loaded.len()
    }

    pub(crate) fn evicted_len(&self) -> usize {
        self.table().evicted.len()
    }

    /// Returns the names of all documents.
    pub(crate) fn names(&self) -> Vec<String> {
        let table = self.table();
        table
            .names
            .iter()
            .filter(|(_, key)| !table.drafts.contains(*key))
            .map(|(name, _)| name.to_string())
            .collect()
    }

    /// Removes a document. Returns whether there was one, or `None` if it has handles and is not deleted.
    pub(crate) fn remove(&self, key: &Key) -> Option<bool> {
        let table = self.table();
        if table.loaded.get(key).is_some_and(|entry| entry.loaded.has_handles() && !entry.loaded.is_deleted())
        {
            return None;
        }
        Some(Self::remove_from(table, key))
    }

    /// Atomically removes a loaded document if it is unused and `check` passes.
    pub(crate) fn remove_unused(&self, key: &Key, check: impl FnOnce(&Loaded) -> bool) -> bool {
        let table = self.table();
        let may_remove =
            table.loaded.get(key).is_some_and(|entry| !entry.loaded.is_pinned() && check(&entry.loaded));
        may_remove && Self::remove_from(table, key)
    }

    fn remove_from(mut table: MutexGuard<'_, Table>, key: &Key) -> bool {
        table.unlist(key);
        let loaded = table.loaded.remove(key);
        let evicted = table.evicted.remove(key);
        table.set_conflict_count(*key, 0);
        let existed = !table.drafts.remove(key) && (loaded.is_some() || evicted.is_some());
        table.type_mismatches.remove(key);
        table.partial.remove(key);
        table.update_hidden(*key);
        table.valueless.remove(key);
        let stats = loaded.as_ref().map(|entry| table.archive_stats(entry));
        if let Some(share) = stats.or(evicted.and_then(|evicted| evicted.stats).map(|share| *share)) {
            table.subtract_stats(share);
        }
        drop(table);
        existed
    }

    /// Evicts a document if it is unused and fully stored. Returns whether it was evicted.
    pub(crate) fn evict(&self, key: &Key) -> bool {
        let mut table = self.table();
        let Some(entry) = table.loaded.get(key).filter(|entry| !entry.loaded.is_pinned()) else {
            return false;
        };
        let Some((state, parked)) = entry.loaded.evict() else { return false };
        let info = DocumentInfo::new(state, entry.loaded.is_struct);
        let Some((name, _)) = table.names.get_key_value(entry.loaded.name.as_str()) else { return false };
        let name = name.clone();
        let make = Some(entry.make);
        let is_typed = !entry.is_untyped;
        if !is_typed && table.counts_conflicts {
            table.uncounted.insert(*key);
            self.summary_work.notify_one();
        }
        table.activity.remove(key);
        let entry = table.loaded.remove(key);
        let stats = entry.as_ref().map(|entry| Box::new(table.archive_stats(entry)));
        table
            .evicted
            .insert(*key, Evicted { name, info, parked: parked.map(Box::new), make, is_typed, stats });
        drop(table);
        // Deallocate the document outside the lock.
        drop(entry);
        true
    }
}
