//! The named documents of a host: in memory, or at rest in its store.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::ops::{Bound, Deref, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::sleep;

use super::access::Access;
use super::loaded::Loaded;
use super::store::{StoreHandle, is_volatile};
use super::typed::Document;
use super::untyped::{UntypedBytes, UntypedStruct};
use crate::net::Replicated;
use crate::net::SharedMachine;
use crate::net::env;
use crate::net::error::{NodeError, OpenError};
use crate::net::hub::Hub;
use crate::proto::{
    CloseReason, Config, Digest, Key, MAX_NAME, Machine, ParkedWriter, RecoverError, Terms, Typed, key_of,
};
use crate::store::{DocumentInfo, Store, StoreError, StoreFault, inherit};

/// Bytes of recent updates in memory for each named document.
const LOG_BYTES: usize = 256 << 10;
/// Bytes of records in the store for each named document. A start replays them.
const STORE_LOG_BYTES: usize = 64 << 10;
/// The number of documents from which on peers cannot add more.
const MAX_DOCUMENTS: usize = 1_000_000;

/// The named documents of a host.
#[derive(Default)]
pub(in crate::net) struct Documents {
    table: Mutex<Table>,
    /// One document is loaded at a time, because there is one store.
    loading: tokio::sync::Mutex<()>,
    /// About how much memory the documents take, in bytes.
    bytes: AtomicUsize,
}

/// All documents by their keys. A document is in one of the two maps.
#[derive(Default)]
struct Table {
    loaded: BTreeMap<Key, Entry>,
    evicted: BTreeMap<Key, Evicted>,
}

/// A document in memory.
struct Entry {
    loaded: Arc<Loaded>,
    /// A [`Document`] of its type.
    typed: Arc<dyn Any + Send + Sync>,
    make: Make,
    /// Whether the type is not known.
    is_untyped: bool,
}

/// A document in the store.
struct Evicted {
    name: Box<str>,
    info: DocumentInfo,
    /// The right to write under the last replica id of this start.
    parked: Option<Box<ParkedWriter>>,
    /// `None` until the program has opened the document with its type.
    make: Option<Make>,
}

impl Evicted {
    /// Returns the function that loads the document, with its type if the program has opened it.
    fn make(&self) -> Make {
        self.make.unwrap_or(make_untyped(self.info.is_struct))
    }
}

/// Returns the function that loads a document without its type.
fn make_untyped(is_struct: bool) -> Make {
    if is_struct { make::<UntypedStruct> } else { make::<UntypedBytes> }
}

/// Loads a document of one type.
type Make = fn(&Arc<Hub>, &str, &mut dyn Store, Option<ParkedWriter>) -> Result<Entry, OpenError>;

/// A document in memory with its type, and the use that keeps it there.
pub(in crate::net) type Opened<T> = (DocumentGuard, Arc<Document<T>>);

/// A document that stays in memory as long as this value exists.
pub(in crate::net) struct DocumentGuard(Arc<Loaded>);

impl DocumentGuard {
    pub(in crate::net) fn new(document: Arc<Loaded>) -> Self {
        document.used();
        Self(document)
    }

    /// Returns whether this is the same document in memory.
    pub(in crate::net) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Clone for DocumentGuard {
    fn clone(&self) -> Self {
        Self::new(self.0.clone())
    }
}

impl Drop for DocumentGuard {
    fn drop(&mut self) {
        self.0.unused();
    }
}

impl Deref for DocumentGuard {
    type Target = Arc<Loaded>;

    fn deref(&self) -> &Arc<Loaded> {
        &self.0
    }
}

impl Documents {
    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }

    /// Notes the documents in the store.
    pub(in crate::net) fn found(&self, cluster: &str, documents: BTreeMap<String, DocumentInfo>) {
        let evicted = documents.into_iter().map(|(name, mut info)| {
            if info.state == 0 {
                // Not known, so it must differ from that of every peer.
                info.state = u64::from_le_bytes(env::random());
            }
            let evicted = Evicted { name: name.as_str().into(), info, parked: None, make: None };
            (key_of(cluster, &name), evicted)
        });
        self.table().evicted = evicted.collect();
    }

    pub(in crate::net) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Notes how much memory the documents take.
    pub(in crate::net) fn measured(&self, bytes: usize) {
        self.bytes.store(bytes, Ordering::Relaxed);
    }

    pub(in crate::net) fn contains(&self, key: &Key) -> bool {
        let table = self.table();
        table.loaded.contains_key(key) || table.evicted.contains_key(key)
    }

    pub(in crate::net) fn len(&self) -> usize {
        let table = self.table();
        table.loaded.len() + table.evicted.len()
    }

    /// Returns all documents in memory.
    pub(in crate::net) fn loaded(&self) -> Vec<DocumentGuard> {
        self.table().loaded.values().map(|entry| DocumentGuard::new(entry.loaded.clone())).collect()
    }

    /// Returns the document in memory with the first key from this bound on.
    pub(in crate::net) fn next_loaded(&self, from: Bound<Key>) -> Option<(Key, DocumentGuard)> {
        let table = self.table();
        let (key, entry) = table.loaded.range((from, Bound::Unbounded)).next()?;
        Some((*key, DocumentGuard::new(entry.loaded.clone())))
    }

    pub(in crate::net) fn evicted(&self) -> usize {
        self.table().evicted.len()
    }

    /// Returns the names of all documents.
    pub(in crate::net) fn names(&self) -> Vec<String> {
        let table = self.table();
        let loaded = table.loaded.values().map(|entry| entry.loaded.name.clone());
        let mut names: Vec<String> =
            loaded.chain(table.evicted.values().map(|evict| evict.name.to_string())).collect();
        names.sort_unstable();
        names
    }

    /// Removes a document. Returns whether there was one, or `None` if it has handles.
    fn remove(&self, key: &Key) -> Option<bool> {
        let mut table = self.table();
        if table.loaded.get(key).is_some_and(|entry| entry.loaded.has_handles()) {
            return None;
        }
        let (loaded, evicted) = (table.loaded.remove(key), table.evicted.remove(key));
        drop(table);
        Some(loaded.is_some() || evicted.is_some())
    }

    /// Moves a document out of memory if it is unused and the store has all of it.
    pub(in crate::net) fn evict(&self, key: &Key) -> bool {
        let mut table = self.table();
        let Some(entry) = table.loaded.get(key).filter(|entry| !entry.loaded.is_used()) else { return false };
        let Some((state, parked)) = entry.loaded.evict() else { return false };
        let info = DocumentInfo::new(state, entry.loaded.is_struct);
        let (name, make) = (entry.loaded.name.as_str().into(), Some(entry.make));
        table.evicted.insert(*key, Evicted { name, info, parked: parked.map(Box::new), make });
        let entry = table.loaded.remove(key);
        drop(table);
        // This frees the document without the lock.
        drop(entry);
        true
    }
}

impl Hub {
    pub(in crate::net) fn key_of(&self, name: &str) -> Key {
        key_of(&self.cluster, name)
    }

    /// Returns the store of a document.
    pub(in crate::net) fn store_of(&self, name: &str) -> &Arc<StoreHandle> {
        if is_volatile(name) { &self.memory } else { &self.store_handle }
    }

    /// Opens a document, or returns the open one.
    pub(in crate::net) async fn open<T: Replicated>(
        self: &Arc<Self>,
        name: &str,
    ) -> Result<Opened<T>, OpenError> {
        if name.is_empty() || name.len() > MAX_NAME {
            return Err(OpenError::Name { len: name.len() });
        }
        self.check_running()?;
        if !self.store_of(name).has_names {
            return Err(OpenError::OneDocument { place: self.store_of(name).place.clone() });
        }
        if let Some(document) = self.opened(name)? {
            return Ok(document);
        }
        let loading = self.documents.loading.lock().await;
        if let Some(document) = self.opened(name)? {
            return Ok(document);
        }
        self.unload_untyped(name).await?;
        self.load(name, make::<T>).await?;
        let document = self.opened(name)?.ok_or(OpenError::Host(NodeError::Stopped))?;
        drop(loading);
        Ok(document)
    }

    /// Returns a document in memory with its type.
    fn opened<T: Replicated>(&self, name: &str) -> Result<Option<Opened<T>>, OpenError> {
        let table = self.documents.table();
        let Some(entry) = table.loaded.get(&self.key_of(name)) else { return Ok(None) };
        if entry.is_untyped {
            return Ok(None);
        }
        let document = entry.typed.clone().downcast::<Document<T>>();
        let document = document.map_err(|_| OpenError::OtherType { name: name.to_owned() })?;
        let in_use = DocumentGuard::new(entry.loaded.clone());
        drop(table);
        in_use.reopen(self);
        Ok(Some((in_use, document)))
    }

    /// Moves a document out of memory that is held without its type, so that it can be loaded with the type.
    async fn unload_untyped(&self, name: &str) -> Result<(), OpenError> {
        let is_untyped = |entry: &Entry| entry.is_untyped;
        if !self.documents.table().loaded.get(&self.key_of(name)).is_some_and(is_untyped) {
            return Ok(());
        }
        let (key, begun) = (self.key_of(name), env::instant());
        while let Some(document) = self.find(name) {
            let state = document.read(Machine::state_hash);
            self.each_link(|link| link.substreams.release(self, name, CloseReason::Idle(state)));
            document.input(self, |engine, now| engine.flush_store(&engine.token(), now));
            self.dirty.add(&document, true);
            drop(document);
            if self.documents.evict(&key) {
                break;
            }
            if begun.elapsed() > self.net.drain_timeout {
                let reason = "the document is still in exchange or not stored yet; open it again".to_owned();
                let fault = StoreFault::Disk { kind: ErrorKind::TimedOut, reason };
                return Err(OpenError::Store(StoreError::new(&*self.store_of(name).place, fault)));
            }
            sleep(Duration::from_millis(2)).await;
        }
        Ok(())
    }

    /// Returns a document, and loads it if it rests. A host that keeps all documents adds those that a peer opens.
    ///
    /// # Errors
    /// The answer for the peer, if this host does not have the document or has no memory for it.
    pub(in crate::net) async fn wake(
        self: &Arc<Self>,
        name: &str,
        theirs: Terms,
    ) -> Result<DocumentGuard, CloseReason<'static>> {
        if let Some(document) = self.find(name) {
            return Ok(document);
        }
        let _loading = self.documents.loading.lock().await;
        if let Some(document) = self.find(name) {
            return Ok(document);
        }
        let evicted = self.documents.table().evicted.get(&self.key_of(name)).map(Evicted::make);
        let make = match evicted {
            Some(make) => make,
            None if !self.keeps_all => return Err(CloseReason::Absent),
            None if self.documents.len() >= MAX_DOCUMENTS => return Err(CloseReason::Later),
            None => make_untyped(theirs.is_struct),
        };
        if self.documents.bytes() > self.net.awake_bytes {
            return Err(CloseReason::Later);
        }
        if let Err(error) = self.load(name, make).await {
            tracing::error!(node = %self.name, document = name, %error, "document not loaded");
        }
        self.find(name).ok_or(CloseReason::Absent)
    }

    /// Returns a document in memory.
    pub(in crate::net) fn find(&self, name: &str) -> Option<DocumentGuard> {
        let table = self.documents.table();
        table.loaded.get(&self.key_of(name)).map(|entry| DocumentGuard::new(entry.loaded.clone()))
    }

    /// Loads a document that is not in memory. It is empty if the store does not have it.
    async fn load(self: &Arc<Self>, name: &str, make: Make) -> Result<(), OpenError> {
        let key = self.key_of(name);
        let parked = self.documents.table().evicted.get_mut(&key).and_then(|evicted| evicted.parked.take());
        let (hub, called) = (self.clone(), name.to_owned());
        let load =
            self.store_of(name).with(move |store| make(&hub, &called, store, parked.map(|parked| *parked)));
        let entry = load.await.unwrap_or(Err(OpenError::Host(NodeError::Stopped)))?;
        self.documents.bytes.fetch_add(entry.loaded.measure(), Ordering::Relaxed);
        let mut table = self.documents.table();
        table.evicted.remove(&key);
        table.loaded.insert(key, entry);
        drop(table);
        self.documents_changed.notify_one();
        Ok(())
    }

    /// Removes a document without handles. Returns whether the host had it.
    pub(in crate::net) async fn forget(self: &Arc<Self>, name: &str) -> Result<bool, OpenError> {
        self.check_running()?;
        self.give_up_rights(name).await?;
        let (key, _loading) = (self.key_of(name), self.documents.loading.lock().await);
        let was_held = self.documents.remove(&key).ok_or(OpenError::InUse { name: name.to_owned() })?;
        self.each_link(|link| _ = link.substreams.close(name, CloseReason::Absent));
        let called = name.to_owned();
        match self.store_of(name).with(move |store| store.forget_document(&called)).await {
            Some(Err(error)) => Err(OpenError::Store(error)),
            _ => Ok(was_held),
        }
    }

    /// Gives the rights in a document to a peer before the document is forgotten.
    async fn give_up_rights(self: &Arc<Self>, name: &str) -> Result<(), OpenError> {
        let holds_rights = || OpenError::HoldsRights { name: name.to_owned() };
        let is_untyped = |entry: &Entry| entry.is_untyped;
        if self.state_of(name).is_none() {
            return Ok(());
        }
        let Ok(document) = self.wake(name, Terms::default()).await else { return Ok(()) };
        if document.has_handles() {
            return Err(OpenError::InUse { name: name.to_owned() });
        }
        if self.documents.table().loaded.get(&self.key_of(name)).is_some_and(is_untyped) {
            // Only documents with rights have a list of starts.
            let called = name.to_owned();
            let starts = self.store_of(name).with(move |store| store.begin_start(&called, &[])).await;
            let has_starts = matches!(starts, Some(Ok(Some(starts))) if !starts.is_empty());
            return if has_starts { Err(holds_rights()) } else { Ok(()) };
        }
        self.offer(name);
        if !document.input(self, |engine, now| engine.give_up(now)) {
            return Ok(());
        }
        let is_given = |engine: &Machine| !engine.holds_rights() && engine.is_settled();
        if document.wait(self, self.net.drain_timeout, is_given).await? {
            return Ok(());
        }
        document.input(self, |engine, now| engine.stay(now));
        Err(holds_rights())
    }

    /// Returns the keys and state hashes of the documents among these that this host exchanges with the peer, sorted.
    pub(in crate::net) fn digests(&self, peer: &str, keys: RangeInclusive<Key>) -> Vec<Digest> {
        let table = self.documents.table();
        let evicted =
            table.evicted.range(keys.clone()).filter(|(_, evicted)| self.may_see(peer, &evicted.name));
        let mut digests: Vec<Digest> = evicted.map(|(key, evicted)| (*key, evicted.info.state)).collect();
        let loaded = table.loaded.range(keys).filter(|(_, entry)| self.may_see(peer, &entry.loaded.name));
        let loaded: Vec<(Key, DocumentGuard)> =
            loaded.map(|(key, entry)| (*key, DocumentGuard::new(entry.loaded.clone()))).collect();
        drop(table);
        digests.extend(loaded.into_iter().map(|(key, loaded)| (key, loaded.read(Machine::state_hash))));
        digests.sort_unstable();
        digests
    }

    /// Returns the name of a document.
    pub(in crate::net) fn name_of(&self, key: &Key) -> Option<String> {
        let table = self.documents.table();
        let loaded = table.loaded.get(key).map(|entry| entry.loaded.name.clone());
        loaded.or_else(|| table.evicted.get(key).map(|evicted| evicted.name.to_string()))
    }

    /// Returns the terms of a conversation with a peer. Returns `None` if the peer may not see the document, or if
    /// this host cannot exchange it.
    pub(in crate::net) fn terms(&self, peer: &str, name: &str) -> Option<Terms> {
        let access = self.access(peer, name);
        if access == Access::None {
            return None;
        }
        let (key, table) = (self.key_of(name), self.documents.table());
        let (is_used, is_struct) = match (table.loaded.get(&key), table.evicted.get(&key)) {
            (Some(entry), _) => (entry.loaded.has_handles(), entry.loaded.is_struct),
            (None, Some(evicted)) => (false, evicted.info.is_struct),
            _ => return None,
        };
        Some(Terms { is_used, is_struct, is_read_only: access == Access::Read })
    }

    /// Returns the state hash of a document, if this host has it.
    pub(in crate::net) fn state_of(&self, name: &str) -> Option<u64> {
        let key = self.key_of(name);
        let table = self.documents.table();
        if let Some(evicted) = table.evicted.get(&key) {
            return Some(evicted.info.state);
        }
        let loaded = table.loaded.get(&key).map(|entry| DocumentGuard::new(entry.loaded.clone()))?;
        drop(table);
        Some(loaded.read(Machine::state_hash))
    }
}

fn make<T: Replicated>(
    hub: &Arc<Hub>,
    name: &str,
    store: &mut dyn Store,
    parked: Option<ParkedWriter>,
) -> Result<Entry, OpenError> {
    let (config, refused) = (hub.read(|engine| named(engine.config())), |error| refused(name, error));
    let is_opaque = TypeId::of::<T>() == TypeId::of::<UntypedBytes>();
    let engine = Machine::<Typed<T>>::named(config, env::random(), hub.now(), is_opaque);
    let mut engine = engine.map_err(|error| refused(error.into()))?;
    let is_untyped = is_opaque || TypeId::of::<T>() == TypeId::of::<UntypedStruct>();
    recover(hub, engine.any_mut(), (name, T::IS_STRUCT, is_untyped), store, parked)?;
    let engine = Arc::new(SharedMachine::new(engine));
    let loaded = Arc::new(Loaded::new(name, T::IS_STRUCT, engine.clone()));
    let typed = Document::new(hub, loaded.clone(), engine);
    Ok(Entry { loaded, typed, make: make::<T>, is_untyped })
}

fn refused(name: &str, error: RecoverError) -> OpenError {
    OpenError::Recover { name: name.to_owned(), error }
}

/// Loads the content of a document into its new engine, and gives the engine its right to write.
fn recover(
    hub: &Hub,
    engine: &mut Machine,
    (name, is_struct, is_untyped): (&str, bool, bool),
    store: &mut dyn Store,
    parked: Option<ParkedWriter>,
) -> Result<(), OpenError> {
    let (stored, now) = (store.load_document(name).map_err(OpenError::Store)?, hub.now());
    let members = store.document_members(name).map_err(OpenError::Store)?;
    let recovered = engine.recover_from(now, stored);
    let recovered = recovered.and_then(|()| engine.keep_roster(&hub.name, &members, is_untyped, now));
    recovered.map_err(|error| refused(name, error))?;
    if hub.store_of(name).is_volatile {
        engine.assume_volatile();
    }
    let resumes = parked.is_some_and(|parked| engine.resume(parked));
    if !resumes && let Err(error) = inherit(engine, store, (name, is_struct), now) {
        tracing::warn!(document = name, %error, "replica id not stored, rights of earlier starts not taken over");
    }
    Ok(())
}

/// Returns the configuration of a named document.
fn named(config: &Config) -> Config {
    let config = config.clone();
    // At least one update must fit.
    let log_bytes = config.log_bytes.min(LOG_BYTES.max(config.max_update_bytes));
    Config {
        // The document of the empty name keeps the member list. An engine without a name keeps none.
        name: String::new(),
        // The links belong to the host.
        few_links: false,
        // Conversations lose no frames, and their ends compare the documents too. Thousands of them are open at once.
        exchange_every: config.exchange_every.saturating_mul(4).min(config.exchange_every_idle),
        log_bytes,
        store_log_bytes: config.store_log_bytes.min(STORE_LOG_BYTES),
        ..config
    }
}
