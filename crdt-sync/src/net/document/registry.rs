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
use super::loaded::Awake;
use super::store::{Archive, is_volatile};
use super::typed::Document;
use super::untyped::{Blind, Raw};
use crate::net::Replicated;
use crate::net::SharedMachine;
use crate::net::env;
use crate::net::error::{NodeError, OpenError};
use crate::net::hub::Hub;
use crate::proto::{Config, Key, Line, MAX_NAME, Machine, RecoverError, Rested, Shut, Terms, Typed, key_of};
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
    awake: BTreeMap<Key, Held>,
    resting: BTreeMap<Key, Resting>,
}

/// A document in memory.
struct Held {
    awake: Arc<Awake>,
    /// A [`Document`] of its type.
    typed: Arc<dyn Any + Send + Sync>,
    make: Make,
    /// Whether the type is not known.
    is_blind: bool,
}

/// A document in the store.
struct Resting {
    name: Box<str>,
    info: DocumentInfo,
    /// The right to write under the last replica id of this start.
    rested: Option<Box<Rested>>,
    /// `None` until the program has opened the document with its type.
    make: Option<Make>,
}

impl Resting {
    /// Returns the function that loads the document, with its type if the program has opened it.
    fn make(&self) -> Make {
        self.make.unwrap_or(make_blind(self.info.is_struct))
    }
}

/// Returns the function that loads a document without its type.
fn make_blind(is_struct: bool) -> Make {
    if is_struct { make::<Blind> } else { make::<Raw> }
}

/// Loads a document of one type.
type Make = fn(&Arc<Hub>, &str, &mut dyn Store, Option<Rested>) -> Result<Held, OpenError>;

/// A document in memory with its type, and the use that keeps it there.
pub(in crate::net) type Opened<T> = (Use, Arc<Document<T>>);

/// A document that stays in memory as long as this value exists.
pub(in crate::net) struct Use(Arc<Awake>);

impl Use {
    pub(in crate::net) fn new(document: Arc<Awake>) -> Self {
        document.used();
        Self(document)
    }

    /// Returns whether this is the same document in memory.
    pub(in crate::net) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Clone for Use {
    fn clone(&self) -> Self {
        Self::new(self.0.clone())
    }
}

impl Drop for Use {
    fn drop(&mut self) {
        self.0.unused();
    }
}

impl Deref for Use {
    type Target = Arc<Awake>;

    fn deref(&self) -> &Arc<Awake> {
        &self.0
    }
}

impl Documents {
    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }

    /// Notes the documents in the store.
    pub(in crate::net) fn found(&self, cluster: &str, documents: BTreeMap<String, DocumentInfo>) {
        let resting = documents.into_iter().map(|(name, mut info)| {
            if info.state == 0 {
                // Not known, so it must differ from that of every peer.
                info.state = u64::from_le_bytes(env::random());
            }
            let resting = Resting { name: name.as_str().into(), info, rested: None, make: None };
            (key_of(cluster, &name), resting)
        });
        self.table().resting = resting.collect();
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
        table.awake.contains_key(key) || table.resting.contains_key(key)
    }

    pub(in crate::net) fn len(&self) -> usize {
        let table = self.table();
        table.awake.len() + table.resting.len()
    }

    /// Returns all documents in memory.
    pub(in crate::net) fn awake(&self) -> Vec<Use> {
        self.table().awake.values().map(|held| Use::new(held.awake.clone())).collect()
    }

    /// Returns the document in memory with the first key from this bound on.
    pub(in crate::net) fn next_awake(&self, from: Bound<Key>) -> Option<(Key, Use)> {
        let table = self.table();
        let (key, held) = table.awake.range((from, Bound::Unbounded)).next()?;
        Some((*key, Use::new(held.awake.clone())))
    }

    pub(in crate::net) fn resting(&self) -> usize {
        self.table().resting.len()
    }

    /// Returns the names of all documents.
    pub(in crate::net) fn names(&self) -> Vec<String> {
        let table = self.table();
        let awake = table.awake.values().map(|held| held.awake.name.clone());
        let mut names: Vec<String> =
            awake.chain(table.resting.values().map(|rest| rest.name.to_string())).collect();
        names.sort_unstable();
        names
    }

    /// Removes a document. Returns whether there was one, or `None` if it has handles.
    fn remove(&self, key: &Key) -> Option<bool> {
        let mut table = self.table();
        if table.awake.get(key).is_some_and(|held| held.awake.has_handles()) {
            return None;
        }
        let (awake, resting) = (table.awake.remove(key), table.resting.remove(key));
        drop(table);
        Some(awake.is_some() || resting.is_some())
    }

    /// Moves a document out of memory if it is unused and the store has all of it.
    pub(in crate::net) fn rest(&self, key: &Key) -> bool {
        let mut table = self.table();
        let Some(held) = table.awake.get(key).filter(|held| !held.awake.is_used()) else { return false };
        let Some((state, rested)) = held.awake.rest() else { return false };
        let info = DocumentInfo::new(state, held.awake.is_struct);
        let (name, make) = (held.awake.name.as_str().into(), Some(held.make));
        table.resting.insert(*key, Resting { name, info, rested: rested.map(Box::new), make });
        let held = table.awake.remove(key);
        drop(table);
        // This frees the document without the lock.
        drop(held);
        true
    }
}

impl Hub {
    pub(in crate::net) fn key_of(&self, name: &str) -> Key {
        key_of(&self.cluster, name)
    }

    /// Returns the store of a document.
    pub(in crate::net) fn archive_of(&self, name: &str) -> &Arc<Archive> {
        if is_volatile(name) { &self.memory } else { &self.archive }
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
        if !self.archive_of(name).has_names {
            return Err(OpenError::OneDocument { place: self.archive_of(name).place.clone() });
        }
        if let Some(document) = self.opened(name)? {
            return Ok(document);
        }
        let loading = self.documents.loading.lock().await;
        if let Some(document) = self.opened(name)? {
            return Ok(document);
        }
        self.unload_blind(name).await?;
        self.load(name, make::<T>).await?;
        let document = self.opened(name)?.ok_or(OpenError::Host(NodeError::Stopped))?;
        drop(loading);
        Ok(document)
    }

    /// Returns a document in memory with its type.
    fn opened<T: Replicated>(&self, name: &str) -> Result<Option<Opened<T>>, OpenError> {
        let table = self.documents.table();
        let Some(held) = table.awake.get(&self.key_of(name)) else { return Ok(None) };
        if held.is_blind {
            return Ok(None);
        }
        let document = held.typed.clone().downcast::<Document<T>>();
        let document = document.map_err(|_| OpenError::OtherType { name: name.to_owned() })?;
        let in_use = Use::new(held.awake.clone());
        drop(table);
        in_use.reopen(self);
        Ok(Some((in_use, document)))
    }

    /// Moves a document out of memory that is held without its type, so that it can be loaded with the type.
    async fn unload_blind(&self, name: &str) -> Result<(), OpenError> {
        let is_blind = |held: &Held| held.is_blind;
        if !self.documents.table().awake.get(&self.key_of(name)).is_some_and(is_blind) {
            return Ok(());
        }
        let (key, begun) = (self.key_of(name), env::instant());
        while let Some(document) = self.find(name) {
            let state = document.read(Machine::state_hash);
            self.each_link(|link| link.talks.release(self, name, Shut::Rest(state)));
            document.input(self, |engine, now| engine.hurry_store(&engine.token(), now));
            self.unstored.add(&document, true);
            drop(document);
            if self.documents.rest(&key) {
                break;
            }
            if begun.elapsed() > self.net.drain_timeout {
                let reason = "the document is still in exchange or not stored yet; open it again".to_owned();
                let fault = StoreFault::Disk { kind: ErrorKind::TimedOut, reason };
                return Err(OpenError::Store(StoreError::new(&*self.archive_of(name).place, fault)));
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
    ) -> Result<Use, Shut<'static>> {
        if let Some(document) = self.find(name) {
            return Ok(document);
        }
        let _loading = self.documents.loading.lock().await;
        if let Some(document) = self.find(name) {
            return Ok(document);
        }
        let resting = self.documents.table().resting.get(&self.key_of(name)).map(Resting::make);
        let make = match resting {
            Some(make) => make,
            None if !self.keeps_all => return Err(Shut::Absent),
            None if self.documents.len() >= MAX_DOCUMENTS => return Err(Shut::Later),
            None => make_blind(theirs.is_struct),
        };
        if self.documents.bytes() > self.net.awake_bytes {
            return Err(Shut::Later);
        }
        if let Err(error) = self.load(name, make).await {
            tracing::error!(node = %self.name, document = name, %error, "document not loaded");
        }
        self.find(name).ok_or(Shut::Absent)
    }

    /// Returns a document in memory.
    pub(in crate::net) fn find(&self, name: &str) -> Option<Use> {
        let table = self.documents.table();
        table.awake.get(&self.key_of(name)).map(|held| Use::new(held.awake.clone()))
    }

    /// Loads a document that is not in memory. It is empty if the store does not have it.
    async fn load(self: &Arc<Self>, name: &str, make: Make) -> Result<(), OpenError> {
        let key = self.key_of(name);
        let rested = self.documents.table().resting.get_mut(&key).and_then(|resting| resting.rested.take());
        let (hub, called) = (self.clone(), name.to_owned());
        let load =
            self.archive_of(name).with(move |store| make(&hub, &called, store, rested.map(|rested| *rested)));
        let held = load.await.unwrap_or(Err(OpenError::Host(NodeError::Stopped)))?;
        self.documents.bytes.fetch_add(held.awake.measure(), Ordering::Relaxed);
        let mut table = self.documents.table();
        table.resting.remove(&key);
        table.awake.insert(key, held);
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
        self.each_link(|link| _ = link.talks.shut(name, Shut::Absent));
        let called = name.to_owned();
        match self.archive_of(name).with(move |store| store.forget_document(&called)).await {
            Some(Err(error)) => Err(OpenError::Store(error)),
            _ => Ok(was_held),
        }
    }

    /// Gives the rights in a document to a peer before the document is forgotten.
    async fn give_up_rights(self: &Arc<Self>, name: &str) -> Result<(), OpenError> {
        let holds_rights = || OpenError::HoldsRights { name: name.to_owned() };
        let is_blind = |held: &Held| held.is_blind;
        if self.state_of(name).is_none() {
            return Ok(());
        }
        let Ok(document) = self.wake(name, Terms::default()).await else { return Ok(()) };
        if document.has_handles() {
            return Err(OpenError::InUse { name: name.to_owned() });
        }
        if self.documents.table().awake.get(&self.key_of(name)).is_some_and(is_blind) {
            // Only documents with rights have a list of starts.
            let called = name.to_owned();
            let starts = self.archive_of(name).with(move |store| store.begin_start(&called, &[])).await;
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
    pub(in crate::net) fn lines(&self, peer: &str, keys: RangeInclusive<Key>) -> Vec<Line> {
        let table = self.documents.table();
        let resting =
            table.resting.range(keys.clone()).filter(|(_, resting)| self.may_see(peer, &resting.name));
        let mut lines: Vec<Line> = resting.map(|(key, resting)| (*key, resting.info.state)).collect();
        let awake = table.awake.range(keys).filter(|(_, held)| self.may_see(peer, &held.awake.name));
        let awake: Vec<(Key, Use)> = awake.map(|(key, held)| (*key, Use::new(held.awake.clone()))).collect();
        drop(table);
        lines.extend(awake.into_iter().map(|(key, awake)| (key, awake.read(Machine::state_hash))));
        lines.sort_unstable();
        lines
    }

    /// Returns the name of a document.
    pub(in crate::net) fn name_of(&self, key: &Key) -> Option<String> {
        let table = self.documents.table();
        let awake = table.awake.get(key).map(|held| held.awake.name.clone());
        awake.or_else(|| table.resting.get(key).map(|resting| resting.name.to_string()))
    }

    /// Returns the terms of a conversation with a peer. Returns `None` if the peer may not see the document, or if
    /// this host cannot exchange it.
    pub(in crate::net) fn terms(&self, peer: &str, name: &str) -> Option<Terms> {
        let access = self.access(peer, name);
        if access == Access::None {
            return None;
        }
        let (key, table) = (self.key_of(name), self.documents.table());
        let (is_used, is_struct) = match (table.awake.get(&key), table.resting.get(&key)) {
            (Some(held), _) => (held.awake.has_handles(), held.awake.is_struct),
            (None, Some(resting)) => (false, resting.info.is_struct),
            _ => return None,
        };
        Some(Terms { is_used, is_struct, is_read_only: access == Access::Read })
    }

    /// Returns the state hash of a document, if this host has it.
    pub(in crate::net) fn state_of(&self, name: &str) -> Option<u64> {
        let key = self.key_of(name);
        let table = self.documents.table();
        if let Some(resting) = table.resting.get(&key) {
            return Some(resting.info.state);
        }
        let awake = table.awake.get(&key).map(|held| Use::new(held.awake.clone()))?;
        drop(table);
        Some(awake.read(Machine::state_hash))
    }
}

fn make<T: Replicated>(
    hub: &Arc<Hub>,
    name: &str,
    store: &mut dyn Store,
    rested: Option<Rested>,
) -> Result<Held, OpenError> {
    let (config, refused) = (hub.read(|engine| named(engine.config())), |error| refused(name, error));
    let is_opaque = TypeId::of::<T>() == TypeId::of::<Raw>();
    let engine = Machine::<Typed<T>>::named(config, env::random(), hub.now(), is_opaque);
    let mut engine = engine.map_err(|error| refused(error.into()))?;
    let is_blind = is_opaque || TypeId::of::<T>() == TypeId::of::<Blind>();
    recover(hub, engine.any_mut(), (name, T::IS_STRUCT, is_blind), store, rested)?;
    let engine = Arc::new(SharedMachine::new(engine));
    let awake = Arc::new(Awake::new(name, T::IS_STRUCT, engine.clone()));
    let typed = Document::new(hub, awake.clone(), engine);
    Ok(Held { awake, typed, make: make::<T>, is_blind })
}

fn refused(name: &str, error: RecoverError) -> OpenError {
    OpenError::Recover { name: name.to_owned(), error }
}

/// Loads the content of a document into its new engine, and gives the engine its right to write.
fn recover(
    hub: &Hub,
    engine: &mut Machine,
    (name, is_struct, is_blind): (&str, bool, bool),
    store: &mut dyn Store,
    rested: Option<Rested>,
) -> Result<(), OpenError> {
    let (stored, now) = (store.load_document(name).map_err(OpenError::Store)?, hub.now());
    let members = store.document_members(name).map_err(OpenError::Store)?;
    let recovered = engine.recover_from(now, stored);
    let recovered = recovered.and_then(|()| engine.keep_roll(&hub.name, &members, is_blind, now));
    recovered.map_err(|error| refused(name, error))?;
    if hub.archive_of(name).is_volatile {
        engine.assume_volatile();
    }
    let resumes = rested.is_some_and(|rested| engine.resume(rested));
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
        // The document of the empty name keeps the table of members. An engine without a name keeps none.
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
