//! A browser client's replica of one document: its engine, its link to a node, and its local store.

mod chain;
mod checked;
mod clock;
mod conversions;
mod copies;
mod footprint;
mod offers;
mod outbox;
mod rebuild;

use std::fmt;
use std::time::Duration;

use crdt_core::Doc;
use crdt_core::codec::Wire;
use crdt_core::editor::NotAResult;
use crdt_sync::proto::{
    Config, Engine, Event, GuestKey, Now, PeerError, PeerId, PeerState, RecoverError, Token, TryUpdateError,
    UpdateError,
};

use self::checked::merge_item;
use self::clock::Clock;
use self::offers::Offers;
use self::outbox::{ChangeId, Outbox};
use self::rebuild::Rebuilding;
pub use self::rebuild::{Rebuild, Refused};
use crate::key_value::{Change, DamagedStore, Entry, Layout};

/// The preferred size of a message, where the engine can choose it.
const MESSAGE_BYTES: usize = 16 << 10;
/// The limit, in virtual time, for merging another tab's store.
const MERGE_TIMEOUT: Duration = Duration::from_secs(600);

/// A sans-I/O replica of one document in a browser.
///
/// The JavaScript caller provides the WebSocket, the clocks, random numbers and the store. After each call with `now`,
/// it sends all messages of [`next_message`](Client::next_message), writes the changes of
/// [`next_changes`](Client::next_changes), and sets its timer to [`due_in`](Client::due_in). If the node validates
/// changes, the caller also polls [`wants_rebuild`](Client::wants_rebuild) and [`take_rebuilt`](Client::take_rebuilt).
pub struct Client<T: Wire> {
    engine: Engine<T>,
    layout: Layout,
    link: Option<PeerId>,
    /// The number of links opened so far, which gives each link a unique id.
    link_count: u64,
    /// How far the engine's monotonic clock is ahead of the browser's, because [`merge`](Client::merge) advances
    /// virtual time.
    time_offset: Duration,
    now: Duration,
    clock: Clock,
    /// A session token that covers all local writes.
    write_token: Token,
    /// The value of `write_token` at the last [`checkpoint`](Client::checkpoint).
    checkpoint: Token,
    /// The end of the outbox at that time.
    checkpoint_id: ChangeId,
    /// Whether to request an immediate commit from the node. Otherwise the node batches the changes into its next
    /// commit.
    wants_flush: bool,
    outbox: Outbox,
    offers: Offers,
    /// The outbox item that stores the key of this incarnation's updates.
    key_item: Option<(ChangeId, GuestKey)>,
    /// The change that the last write created, if any.
    last_change: Option<ChangeId>,
    /// The newest change that this incarnation has offered on any link.
    last_offered: ChangeId,
    /// The end of the outbox before the current write, if that write converts strings.
    before_conversions: Option<ChangeId>,
    /// Whether the host has sent its `Welcome`, which identifies the user, on this link.
    has_welcome: bool,
    /// Whether the document has data that no host will receive, and so needs a rebuild.
    has_diverged: bool,
    rebuilding: Option<Box<Rebuilding<T>>>,
    /// The rejections from completed rebuilds, until the application takes them.
    rebuilt: Option<Vec<Refused>>,
    /// The end of the outbox at the last rebuild that kept rejected changes for a second validation.
    retried_up_to: ChangeId,
    /// The changes that replace the stored document after a rebuild, until the store has them.
    replacement: Vec<Change>,
    /// The store transaction in flight: whether it has a batch from the engine, and how many changes of `replacement`.
    saving: Option<(bool, usize)>,
}

impl<T: Wire> fmt::Debug for Client<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.engine.fmt(f)
    }
}

/// Returns the engine settings for a browser. The replica does not announce itself, so it never becomes a cluster
/// member.
fn config(cluster: &str) -> Config {
    const MIB: usize = 1 << 20;
    let mut config = Config::new(cluster);
    // Escrow rights would be lost when the tab closes.
    config.move_rights = false;
    // A browser has only one peer, so no duplicate can arrive while a relay waits.
    config.relay_delay = Duration::ZERO;
    config.log_bytes = 8 * MIB;
    config.pinned_bytes = 8 * MIB;
    config.held_bytes = 8 * MIB;
    // Keep the stored log short, because each page load replays it.
    config.store_log_bytes = MIB / 16;
    config.store_batch_bytes = MIB;
    // Acks can be rare: no caller waits for a browser's acks, and its socket loses no messages. Each message costs the
    // node a system call.
    config.ack_delay = Duration::from_secs(1);
    config.exchange_every = Duration::from_secs(10);
    // On a slow socket, a frame can queue behind those of other documents. The JavaScript side detects a dead socket
    // itself.
    config.hello_timeout = Duration::from_secs(300);
    config.walk_timeout = Duration::from_secs(300);
    config
}

impl<T: Wire> Client<T> {
    /// Opens a document with the content of its local store, which is empty at first.
    ///
    /// `seed` must be freshly random for each call. Two replicas with the same seed lose writes.
    ///
    /// # Errors
    /// If the store is damaged, or has a document of another type or cluster. Nothing was changed.
    pub fn open(cluster: &str, seed: [u8; 32], now: Now, mut store: Vec<Entry>) -> Result<Self, OpenError> {
        let tag = GuestKey(seed).id().as_u128() as u64;
        let outbox = Outbox::load::<T>(&mut store, tag)?;
        let mut clock = Clock::new(outbox.session().clock_lead_ms, now);
        let now = Now { wall_ms: clock.read(now), ..now };
        let (layout, stored) = Layout::load(store)?;
        let mut engine = Engine::recover(config(cluster), seed, now, &stored)?;
        engine.use_keys(outbox.session().is_validated);
        for (id, item) in outbox.items() {
            merge_item(&mut engine, (*id, item), now)?;
        }
        let mut offers = Offers::default();
        offers.restart(&outbox);
        Ok(Self {
            write_token: engine.token(),
            checkpoint: engine.token(),
            checkpoint_id: outbox.end(),
            wants_flush: false,
            engine,
            layout,
            link: None,
            link_count: 0,
            time_offset: Duration::ZERO,
            now: now.mono,
            clock,
            outbox,
            offers,
            key_item: None,
            last_change: None,
            last_offered: 0,
            before_conversions: None,
            has_welcome: false,
            has_diverged: false,
            rebuilding: None,
            rebuilt: None,
            retried_up_to: 0,
            replacement: Vec::new(),
            saving: None,
        })
    }

    /// Merges another local store of the same document, which a closed tab left behind.
    ///
    /// The other store can be deleted when [`is_stored`](Client::is_stored) returns true.
    ///
    /// # Errors
    /// As [`open`](Client::open). The merge may then be partial, so the other store must not be deleted.
    pub fn merge(&mut self, seed: [u8; 32], now: Now, mut store: Vec<Entry>) -> Result<(), OpenError> {
        let outbox = Outbox::load::<T>(&mut store, 0)?;
        if self.outbox.session().user.is_empty() && self.doc().is_new() {
            self.outbox.set_session(outbox.session().clone());
            self.engine.use_keys(outbox.session().is_validated);
            self.clock = Clock::new(outbox.session().clock_lead_ms, now);
        }
        let mut now = self.engine_time(now);
        let (_, stored) = Layout::load(store)?;
        let mut other = Engine::<T>::recover(self.engine.config().clone(), seed, now, &stored)?;
        if !outbox.session().is_validated && !self.engine.covers(&other.token()) {
            self.set_validated(false);
        }
        let link = self.new_link();
        self.engine.set_ahead(true);
        self.engine.connected(link, "store", now);
        // Connect read-only, so that this replica sends no data to the temporary engine.
        other.connected_guest(link, "document", false, now);
        let merged = exchange(&mut self.engine, &mut other, link, &mut now);
        self.engine.disconnected(link, now);
        self.time_offset += now.mono.saturating_sub(self.now);
        self.now = now.mono;
        self.write_token = self.engine.token();
        self.merge_outbox(&outbox, now).and(merged)
    }

    /// Returns the document. It dereferences to the value.
    #[must_use]
    pub fn doc(&self) -> &Doc<T> {
        self.engine.doc()
    }

    /// Edits the document. It works offline.
    ///
    /// # Errors
    /// If the update is too large or cannot be encoded. Nothing was written.
    pub fn update<R, M>(&mut self, now: Now, edit: impl FnOnce(T::Editor<'_>) -> R) -> Result<R, UpdateError>
    where
        R: NotAResult<M>, // A closure that returns a `Result` needs `try_update`.
    {
        let now = self.engine_time(now);
        let written = self.engine.update(now, edit)?;
        self.write_token = self.engine.token();
        self.record_edit();
        Ok(written.value)
    }

    /// Edits the document if the closure succeeds.
    ///
    /// # Errors
    /// The error of the closure, or that of [`update`](Client::update). Nothing was written.
    pub fn try_update<R, E>(
        &mut self,
        now: Now,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<R, TryUpdateError<E>> {
        let now = self.engine_time(now);
        let written = self.engine.try_update(now, edit)?;
        self.write_token = self.engine.token();
        self.record_edit();
        Ok(written.value)
    }

    /// Writes [initial content](crdt_core::Delta::initial) if the document never had an entry.
    ///
    /// # Errors
    /// As [`update`](Client::update).
    pub fn initialize(&mut self, now: Now, content: crdt_core::Delta<T>) -> Result<(), UpdateError> {
        let now = self.engine_time(now);
        let bytes = if self.doc().is_new() && !content.is_empty() { Some(content.encode()) } else { None };
        self.engine.initialize(now, content)?;
        self.write_token = self.engine.token();
        if let Some(Ok(bytes)) = bytes {
            self.record_initial(bytes);
        }
        Ok(())
    }

    /// Reports that a link to the node with this name is open. An earlier link ends.
    pub fn connected(&mut self, node: &str, now: Now) {
        self.disconnected(now);
        let link = self.new_link();
        let now = self.engine_time(now);
        self.link = Some(link);
        self.expire_rebuild(now);
        self.engine.set_ahead(self.offers.len() > 0);
        self.wants_flush = true;
        self.link_engine_mut().will_ask_to_save();
        self.link_engine_mut().connected(link, node, now);
    }

    /// Reports that the link is closed.
    pub fn disconnected(&mut self, now: Now) {
        let now = self.engine_time(now);
        if let Some(link) = self.link.take() {
            self.link_engine_mut().disconnected(link, now);
            self.rebuilding = None;
            self.has_welcome = false;
            self.clock.disconnect();
            self.offers.restart(&self.outbox);
        }
    }

    /// Applies a message of the node. Returns whether the document may have changed.
    ///
    /// # Errors
    /// If the message is rejected. The caller must then close the link.
    pub fn receive(&mut self, message: &[u8], now: Now) -> Result<bool, PeerError> {
        let now = self.engine_time(now);
        let Some(link) = self.link else { return Ok(false) };
        self.link_engine_mut().handle_message(link, message, now)?;
        let is_changed = self.drain_events() && self.rebuilding.is_none();
        self.process_responses(link, now)?;
        Ok(is_changed || self.rebuilt.is_some())
    }

    /// Returns the next message for the node.
    pub fn next_message(&mut self, now: Now) -> Option<Vec<u8>> {
        let now = self.engine_time(now);
        let link = self.link?;
        self.offer(link, now);
        if self.wants_flush && self.engine.may_write_at(link) == Some(true) {
            self.wants_flush = false;
            self.engine.ask_to_save(&self.write_token, now);
        }
        self.link_engine_mut().poll_message(link, MESSAGE_BYTES, now)
    }

    /// Runs the timers that are due. Returns an error if the link must be closed.
    ///
    /// # Errors
    /// If the node does not respond in time.
    pub fn timeout(&mut self, now: Now) -> Result<(), PeerError> {
        let now = self.engine_time(now);
        self.link_engine_mut().handle_timeout(now);
        if let Some(link) = self.link {
            self.offer(link, now);
        }
        match self.link_engine_mut().poll_refused() {
            Some((link, error)) if Some(link) == self.link => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns the time until the next call of [`timeout`](Client::timeout).
    #[must_use]
    pub fn due_in(&self, now: Now) -> Option<Duration> {
        let due = self.link_engine().poll_timeout().into_iter().chain(self.offers.due()).min();
        Some(due?.saturating_sub(now.mono + self.time_offset))
    }

    /// Returns the next changes for the local store. Write them in one transaction, and report the result with
    /// [`stored`](Client::stored).
    pub fn next_changes(&mut self) -> Option<Vec<Change>> {
        if self.saving.is_some() {
            return None;
        }
        let batch = self.engine.poll_persist();
        let mut changes = self.replacement.clone();
        let has_batch = batch.is_some();
        let replacement_len = changes.len();
        changes.extend(batch.into_iter().flat_map(|batch| self.layout.changes(batch)));
        self.outbox.begin_save(&mut changes);
        if !has_batch && changes.is_empty() {
            return None;
        }
        self.saving = Some((has_batch, replacement_len));
        Some(changes)
    }

    /// Reports whether the last transaction committed. The changes of a failed transaction are retried.
    pub fn stored(&mut self, is_stored: bool, now: Now) {
        let now = self.engine_time(now);
        let Some((has_batch, replaced)) = self.saving.take() else { return };
        self.outbox.finish_save(is_stored);
        self.replacement.drain(..if is_stored { replaced } else { 0 });
        match (has_batch, is_stored) {
            (true, true) => self.engine.persisted(now),
            (true, false) => self.engine.persist_failed(now),
            (false, _) => {}
        }
    }

    /// Makes the next transaction replace the stored document with that of the rebuilt engine.
    fn replace_store(&mut self, now: Now) {
        // A transaction in flight belongs to the old engine, so its result must not reach the new one.
        self.saving = self.saving.map(|_| (false, 0));
        self.replacement = self.layout.clear();
        while let Some(batch) = self.engine.poll_persist() {
            self.replacement.extend(self.layout.changes(batch));
            self.engine.persisted(now);
        }
    }

    /// Returns whether the local store has the whole document.
    #[must_use]
    pub fn is_stored(&self) -> bool {
        self.engine.is_stored() && self.outbox.is_stored() && self.replacement.is_empty()
    }

    /// Returns whether the node accepts changes from this replica. Returns `None` while there is no link.
    #[must_use]
    pub fn may_write(&self) -> Option<bool> {
        let engine = self.link_engine();
        let link = self.link?;
        Some(engine.may_write_at(link)? || engine.is_checked_at(link))
    }

    /// Returns the number of updates or changes that the node lacks. It becomes 0 when the node has *stored* all changes of this
    /// replica, so that they survive a crash of the node. Returns `None` while there is no link.
    #[must_use]
    pub fn unsent(&self) -> Option<u64> {
        let lag = self.lag(self.link?)?;
        let changes = self.offers.len() as u64;
        Some(changes + if self.are_updates_saved(&self.write_token) { 0 } else { lag.max(1) })
    }

    /// Returns whether the node has received all changes of this replica. The acknowledgement that they are durable can
    /// come much later.
    #[must_use]
    pub fn has_arrived(&self) -> bool {
        self.offers.len() == 0 && self.link.and_then(|link| self.lag(link)) == Some(0)
    }

    /// Returns the number of updates that the node lacks.
    fn lag(&self, link: PeerId) -> Option<u64> {
        self.link_engine().status().peers.iter().find(|peer| peer.peer == link)?.lag_updates
    }

    fn are_updates_saved(&self, written: &Token) -> bool {
        self.outbox.session().is_validated || self.engine.replicas_covering(written) > 0
    }

    /// Returns the engine that uses the link: the new one during a rebuild, and otherwise the main one.
    fn link_engine(&self) -> &Engine<T> {
        self.rebuilding.as_ref().map_or(&self.engine, |rebuilding| &rebuilding.engine)
    }

    fn link_engine_mut(&mut self) -> &mut Engine<T> {
        self.rebuilding.as_mut().map_or(&mut self.engine, |rebuilding| &mut rebuilding.engine)
    }

    /// Marks the changes so far, for [`is_checkpoint_saved`](Client::is_checkpoint_saved). The next message requests
    /// that the node store them immediately. Without this call, they wait for its next commit.
    pub fn checkpoint(&mut self) {
        self.wants_flush = true;
        self.checkpoint = self.write_token.clone();
        self.checkpoint_id = self.outbox.end();
    }

    /// Returns whether the node has stored all changes before the last [`checkpoint`](Client::checkpoint). Unlike
    /// [`unsent`](Client::unsent), it does not wait for later ones.
    #[must_use]
    pub fn is_checkpoint_saved(&self) -> bool {
        let has_changes = self.offers.has_pending_before(self.checkpoint_id);
        self.link.is_some() && !has_changes && self.are_updates_saved(&self.checkpoint)
    }

    /// Returns whether this replica has all data that the node had at the start of the link.
    #[must_use]
    pub fn is_current(&self) -> bool {
        let status = self.link_engine().status();
        let node = status.peers.iter().find(|peer| Some(peer.peer) == self.link);
        !status.partial
            && node.is_some_and(|node| node.state != PeerState::Greeting && node.missing_updates == Some(0))
    }

    fn new_link(&mut self) -> PeerId {
        self.link_count += 1;
        PeerId(self.link_count)
    }

    /// Converts browser time to engine time. The monotonic part never decreases, even if the browser's clock does.
    fn engine_time(&mut self, now: Now) -> Now {
        self.now = self.now.max(now.mono + self.time_offset);
        Now { mono: self.now, wall_ms: self.clock.read(now) }
    }

    /// Drains the engine's events, and records any divergence. Returns whether the document has changed.
    fn drain_events(&mut self) -> bool {
        let mut changed = false;
        while let Some(event) = self.link_engine_mut().poll_event() {
            self.has_diverged |=
                matches!(event, Event::Diverged { .. }) && self.outbox.session().is_validated;
            changed |= matches!(event, Event::Applied { .. } | Event::WalkMerged { .. } | Event::Lost { .. });
        }
        changed
    }
}

/// Runs the protocol between two engines in virtual time, until `local` has all data of `other`.
fn exchange<T: Wire>(
    local: &mut Engine<T>,
    other: &mut Engine<T>,
    link: PeerId,
    now: &mut Now,
) -> Result<(), OpenError> {
    let deadline = now.mono + MERGE_TIMEOUT;
    while now.mono < deadline {
        let mut is_quiet = true;
        while let Some(message) = local.poll_message(link, MESSAGE_BYTES, *now) {
            is_quiet = false;
            other.handle_message(link, &message, *now).map_err(OpenError::Merge)?;
        }
        while let Some(message) = other.poll_message(link, MESSAGE_BYTES, *now) {
            is_quiet = false;
            local.handle_message(link, &message, *now).map_err(OpenError::Merge)?;
        }
        if !is_quiet {
            continue;
        }
        if local.covers(&other.token()) {
            return Ok(());
        }
        // Both engines are idle, so skip ahead to the next timer.
        let due = local.poll_timeout().into_iter().chain(other.poll_timeout()).min();
        let wait = due.unwrap_or(deadline).saturating_sub(now.mono).max(Duration::from_millis(1));
        *now = Now { mono: now.mono + wait, ..*now };
        local.handle_timeout(*now);
        other.handle_timeout(*now);
    }
    Err(OpenError::Standstill)
}

/// The reason why a local store cannot be used. It was not changed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OpenError {
    /// An entry is invalid.
    Damaged(DamagedStore),
    /// The engine cannot start from the content.
    Recover(RecoverError),
    /// The content of another store cannot be added.
    Merge(PeerError),
    /// The merge of another store timed out.
    Standstill,
}

impl From<DamagedStore> for OpenError {
    fn from(error: DamagedStore) -> Self {
        Self::Damaged(error)
    }
}

impl From<RecoverError> for OpenError {
    fn from(error: RecoverError) -> Self {
        Self::Recover(error)
    }
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Damaged(error) => error.fmt(f),
            Self::Recover(error) => write!(f, "the local store cannot be read: {error}"),
            Self::Merge(error) => write!(f, "cannot merge the data of another tab: {error}"),
            Self::Standstill => f.write_str("cannot merge the data of another tab: the transfer stalled"),
        }
    }
}

impl std::error::Error for OpenError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Damaged(error) => Some(error),
            Self::Recover(error) => Some(error),
            Self::Merge(error) => Some(error),
            Self::Standstill => None,
        }
    }
}
