//! The public engine, typed by its document.

mod clients;
mod internals;
mod retire;
mod undo;

use std::fmt;
use std::time::Duration;

use crdt_core::clock::CausalContext;
use crdt_core::codec::{InitialError, Wire};
use crdt_core::editor::NotAResult;
use crdt_core::{Delta, Doc, Dot, Fork, Observed, Offered};

pub use self::retire::GoneForGood;
use super::config::Config;
use super::document::Typed;
use super::error::{ConfigError, PeerError, RecoverError, TryUpdateError, UpdateError};
use super::event::Event;
use super::machine::Machine;
use super::membership::list::Member;
use super::peer_id::PeerId;
use super::persist::{Batch, Stored};
use super::status::Status;
use super::time::Now;
use super::token::{Token, Written};

/// The gossip protocol of one document on one node, without I/O.
///
/// The engine opens no socket, starts no task, reads no clock and draws no random numbers. Frames, the time
/// and one seed are arguments. The same seed and inputs give the same outputs, byte for byte.
///
/// # Kinds of methods
///
/// - *Inputs* report events: [`connected`](Self::connected), [`disconnected`](Self::disconnected),
///   [`handle_frame`](Self::handle_frame), [`handle_datagram`](Self::handle_datagram),
///   [`handle_timeout`](Self::handle_timeout), [`update`](Self::update) and [`try_update`](Self::try_update),
///   [`freeze`](Self::freeze) and [`thaw`](Self::thaw), [`leave`](Self::leave). With a store, there are also
///   [`persisted`](Self::persisted) and [`persist_failed`](Self::persist_failed).
/// - *Outputs* request actions: [`poll_transmit`](Self::poll_transmit) and
///   [`poll_datagram`](Self::poll_datagram) for each peer that [`ready`](Self::ready) returns,
///   [`poll_refused`](Self::poll_refused), [`poll_event`](Self::poll_event),
///   [`poll_timeout`](Self::poll_timeout). With a store, there is also [`poll_persist`](Self::poll_persist).
///   [`pause`](Self::pause) returns how long not to read from a peer.
/// - *Queries* change nothing: [`doc`](Self::doc), [`vector`](Self::vector), [`covers`](Self::covers),
///   [`replicas_covering`](Self::replicas_covering), [`status`](Self::status), ….
///
/// # Order
///
/// After every input, do this in order:
///
/// 1. Poll `poll_refused` and close those connections.
/// 2. Poll `poll_event`.
/// 3. For each connection, or each one in `ready`, poll `poll_transmit` until it returns `None` or the stream
///    is full. Then poll `poll_datagram`.
/// 4. Call `poll_timeout` for the time of the next timer.
///
/// When a full stream becomes writable, poll again. This needs no input in between. The engine has no queue for a slow
/// peer, because it builds each frame only when the stream can take it.
///
/// The stream of a connection must deliver frames whole, in order and once. Otherwise the nodes lose causal
/// consistency, although they still converge, because anti-entropy finds the missing updates. A lost frame also
/// interrupts a state transfer, which then restarts, so a lossy stream can delay convergence by minutes. Datagrams may
/// be lost, duplicated or late.
///
/// If an input returns an error, the driver closes that connection. When a connection ends for any reason, the driver
/// calls `disconnected`. It never uses a [`PeerId`] twice.
///
/// # Time
///
/// [`Now::mono`] must not go back from one call to the next. The driver calls `handle_timeout` for all
/// timers. A late call only causes a delay.
///
/// # Example
///
/// This example connects two engines by hand.
///
/// ```
/// use crdt_core::OrSet;
/// use crdt_sync::proto::{Config, Engine, Now, PeerId};
///
/// let now = Now::default();
/// let mut tokyo = Engine::<OrSet<String>>::new(Config::new("shop"), [1; 32], now)?;
/// let mut london = Engine::<OrSet<String>>::new(Config::new("shop"), [2; 32], now)?;
/// let link = PeerId(0); // each engine has names of its own for its connections
/// tokyo.connected(link, "london", now);
/// london.connected(link, "tokyo", now);
///
/// let written = tokyo.update(now, |set| set.insert("book".to_owned()))?;
/// loop {
///     let to_london = tokyo.poll_transmit(link, 1_200, now);
///     let to_tokyo = london.poll_transmit(link, 1_200, now);
///     if to_london.is_none() && to_tokyo.is_none() {
///         break;
///     }
///     if let Some(frame) = to_london {
///         london.handle_frame(link, &frame, now)?;
///     }
///     if let Some(frame) = to_tokyo {
///         tokyo.handle_frame(link, &frame, now)?;
///     }
/// }
/// assert!(london.doc().contains("book"));
/// assert!(london.covers(&written.token));
/// assert_eq!(tokyo.fingerprint(), london.fingerprint());
///
/// // London reports what it has applied a moment later, when more may have come together.
/// let later = now.after(tokyo.poll_timeout().expect("peers are compared from time to time"));
/// london.handle_timeout(later);
/// let report = london.poll_transmit(link, 1_200, later).expect("what was applied");
/// tokyo.handle_frame(link, &report, later)?;
/// assert_eq!(tokyo.replicas_covering(&written.token), 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Engine<T: Wire> {
    machine: Machine<Typed<T>>,
}

impl<T: Wire> fmt::Debug for Engine<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Config { cluster, name, .. } = self.config();
        f.debug_struct("Engine").field("cluster", cluster).field("name", name).finish_non_exhaustive()
    }
}

impl<T: Wire> Engine<T> {
    /// Returns an engine with an empty document and no store. It loses its data at a restart.
    ///
    /// All randomness comes from `seed`: replica ids, jitter and the choice of partners. Use a new random
    /// seed at every start. A replica id that is used twice loses writes.
    ///
    /// # Errors
    ///
    /// If a field of `config` is invalid. The error names the field.
    pub fn new(config: Config, seed: [u8; 32], now: Now) -> Result<Self, ConfigError> {
        Ok(Self { machine: Machine::new(config, seed, now)? })
    }

    /// Returns an engine that continues from the content of its store and writes to that store.
    ///
    /// The content of the store is applied and durable. Peers send back everything else that this node ever
    /// had, including its own writes. The first write takes a new replica id. It is therefore safe to start
    /// from an old store, or from a copy of another node's store.
    ///
    /// # Errors
    ///
    /// If the configuration is invalid, the store is damaged, or the store does not match. It must have the
    /// same cluster and document type, and a known format version. Nothing was changed.
    ///
    /// ```
    /// use crdt_core::OrSet;
    /// use crdt_sync::proto::{Config, Engine, Now, Stored};
    ///
    /// let (config, now, mut disk) = (Config::new("shop"), Now::default(), Stored::default());
    /// let mut engine = Engine::<OrSet<String>>::recover(config.clone(), [1; 32], now, &disk)?;
    /// let written = engine.update(now, |set| set.insert("book".to_owned()))?;
    /// assert!(!engine.covers_durably(&written.token));
    ///
    /// // A driver writes the batch to disk and then reports it.
    /// let batch = engine.poll_persist().expect("there is something to write");
    /// disk.apply(&batch);
    /// engine.persisted(now);
    /// assert!(engine.covers_durably(&written.token));
    ///
    /// let again = Engine::<OrSet<String>>::recover(config, [2; 32], now, &disk)?;
    /// assert!(again.doc().contains("book"));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn recover(config: Config, seed: [u8; 32], now: Now, stored: &Stored) -> Result<Self, RecoverError> {
        let mut machine = Machine::new(config, seed, now)?;
        machine.erased_mut().recover(now, stored)?;
        Ok(Self { machine })
    }
}

/// Inputs: they report events to the engine.
impl<T: Wire> Engine<T> {
    /// Reports that the link to `peer` is up. The certificates of both sides have authenticated `name`.
    ///
    /// If there are already [`Config::max_peers`](crate::proto::Config::max_peers) connections,
    /// [`poll_refused`](Self::poll_refused) returns this one.
    pub fn connected(&mut self, peer: PeerId, name: &str, now: Now) {
        self.machine.erased_mut().connected(peer, name, now);
    }

    /// Reports that the link to `peer` is gone. Data in transit is lost. The engine forgets its assumptions
    /// about the peer.
    pub fn disconnected(&mut self, peer: PeerId, now: Now) {
        self.machine.erased_mut().disconnected(peer, now);
    }

    /// Sets the addresses at which other members can reach this node, each as `host:port`. The driver calls
    /// this for sockets that listen at one address. For other sockets, the peers report the address.
    /// [`Config::advertise`] has precedence.
    pub fn set_addresses(&mut self, addresses: Vec<String>, now: Now) {
        self.machine.erased_mut().set_addresses(addresses, now);
    }

    /// Processes a whole frame from the ordered stream of `peer`.
    ///
    /// # Errors
    ///
    /// If the frame is rejected. The error describes the cause. The driver closes this connection and no other. Updates
    /// before the rejected one stay applied.
    pub fn handle_frame(&mut self, peer: PeerId, frame: &[u8], now: Now) -> Result<(), PeerError> {
        self.machine.erased_mut().handle_frame(peer, frame, now)
    }

    /// Processes a datagram from `peer`.
    ///
    /// # Errors
    ///
    /// As [`handle_frame`](Self::handle_frame).
    pub fn handle_datagram(&mut self, peer: PeerId, datagram: &[u8], now: Now) -> Result<(), PeerError> {
        self.machine.erased_mut().handle_datagram(peer, datagram, now)
    }

    /// Runs the timers that are due. Call it at the time that [`poll_timeout`](Self::poll_timeout) returned.
    /// An early or late call does no harm.
    pub fn handle_timeout(&mut self, now: Now) {
        self.machine.erased_mut().handle_timeout(now);
    }

    /// Edits the document and creates an update for all nodes.
    ///
    /// It never waits for a peer. All changes of one closure travel together and become visible together. A
    /// closure that changes nothing creates no update. If the closure panics, the document stays unchanged.
    ///
    /// # Errors
    ///
    /// [`UpdateError`] if the update is too large or cannot be encoded, or if the node is
    /// [frozen](Self::freeze). Nothing was written.
    pub fn update<R, M>(
        &mut self,
        now: Now,
        edit: impl FnOnce(T::Editor<'_>) -> R,
    ) -> Result<Written<R>, UpdateError>
    where
        R: NotAResult<M>, // A closure that returns a `Result` needs `try_update`.
    {
        self.machine.update(now, None, edit)
    }

    /// Edits the document if the closure succeeds, like [`update`](Self::update).
    ///
    /// # Errors
    ///
    /// The error of the closure, or an [`UpdateError`]. Nothing was written.
    pub fn try_update<R, E>(
        &mut self,
        now: Now,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<Written<R>, TryUpdateError<E>> {
        self.machine.try_update(now, None, edit)
    }

    /// Writes [initial content](Delta::initial) if the document never had an entry. Otherwise it writes nothing.
    ///
    /// # Errors
    ///
    /// As [`update`](Self::update).
    pub fn initialize(&mut self, now: Now, content: Delta<T>) -> Result<Written<()>, UpdateError> {
        self.machine.initialize(now, content)
    }

    /// Edits the document as of an earlier observation, like
    /// [`Doc::update_observed`](crdt_core::Doc::update_observed). The closure does not see or remove data
    /// that has arrived since.
    ///
    /// # Errors
    ///
    /// As [`update`](Self::update).
    pub fn update_observed<R, M>(
        &mut self,
        now: Now,
        observed: &Observed,
        edit: impl FnOnce(T::Editor<'_>) -> R,
    ) -> Result<Written<R>, UpdateError>
    where
        R: NotAResult<M>, // A closure that returns a `Result` needs `try_update_observed`.
    {
        self.machine.update(now, Some(observed), edit)
    }

    /// Edits the document as of an earlier observation, like [`update_observed`](Self::update_observed), if
    /// the closure succeeds.
    ///
    /// # Errors
    ///
    /// As [`try_update`](Self::try_update).
    pub fn try_update_observed<R, E>(
        &mut self,
        now: Now,
        observed: &Observed,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<Written<R>, TryUpdateError<E>> {
        self.machine.try_update(now, Some(observed), edit)
    }

    /// Stops all changes of the document until [`thaw`](Self::thaw), for a copy, a migration or an
    /// inspection.
    ///
    /// Reads continue. Writes fail with [`UpdateError::Frozen`](crate::proto::UpdateError::Frozen). The node defers
    /// updates from peers: it stores, forwards and acknowledges them, but does not apply them. They therefore count in
    /// [`replicas_covering`](Self::replicas_covering) on their writer. They are neither in the document nor in
    /// [`vector`](Self::vector), so [`covers`](Self::covers) returns false. The node aborts an incoming state transfer
    /// and requests no other. It still serves state transfers from the frozen document.
    ///
    /// Beyond [`Config::held_bytes`](crate::proto::Config::held_bytes), the node drops new updates. All
    /// connections stay up, and peers send these updates again after the thaw.
    ///
    /// A frozen node neither requests nor grants escrow rights.
    ///
    /// A restart ends the freeze. A node that starts from its store has applied its deferred updates.
    ///
    /// ```
    /// use crdt_core::OrSet;
    /// use crdt_sync::proto::{Config, Engine, Now, UpdateError};
    ///
    /// let now = Now::default();
    /// let mut engine = Engine::<OrSet<u8>>::new(Config::new("shop"), [1; 32], now)?;
    /// engine.freeze(now);
    /// assert_eq!(engine.update(now, |set| set.insert(7)), Err(UpdateError::Frozen));
    /// while engine.thaw(now) {}
    /// assert!(engine.update(now, |set| set.insert(7)).is_ok());
    /// # Ok::<(), crdt_sync::proto::ConfigError>(())
    /// ```
    pub fn freeze(&mut self, now: Now) {
        self.machine.erased_mut().freeze(now);
    }

    /// Applies some of the deferred updates in the order of their arrival. One call applies about 64 KiB, so that
    /// readers do not wait for all of them. Returns whether more are left. The node stays frozen until none is left.
    pub fn thaw(&mut self, now: Now) -> bool {
        self.machine.erased_mut().thaw(now)
    }

    /// Prepares the node for a graceful shutdown. Hands over all its escrow rights to a peer that stays, including
    /// rights that arrive later. With [`Config::reuse_replica_ids`], it hands over its replica id.
    ///
    /// Escrow rights belong to the replica id of one incarnation. After the process exits, no other node can use them.
    /// Call this before shutting down, and drive the engine until peers have its updates. The transfer takes one
    /// ordinary update, or a few if there are many counters. If no peer can take the rights, they stay here until one
    /// connects. No rights move for types without bounded counters, or if
    /// [`Config::move_rights`](crate::proto::Config::move_rights) is off.
    ///
    /// ```
    /// use crdt_core::BoundedCounter;
    /// use crdt_sync::sim::{Cluster, SimConfig};
    /// use std::time::Duration;
    ///
    /// let mut cluster = Cluster::<BoundedCounter>::new(SimConfig::quic(2), 7)?;
    /// cluster.write(0, |stock| stock.add(100))?;
    /// cluster.run_for(Duration::from_secs(5));
    ///
    /// // A node without enough rights gets them a moment later.
    /// assert!(cluster.write(1, |stock| stock.sub(60))?.value.is_err());
    /// cluster.run_for(Duration::from_secs(1));
    /// assert!(cluster.write(1, |stock| stock.sub(60))?.value.is_ok());
    ///
    /// cluster.leave(0); // calls this
    /// cluster.run_for(Duration::from_secs(1));
    /// cluster.crash(0);
    /// assert!(cluster.write(1, |stock| stock.sub(40))?.value.is_ok());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "graceful shutdown")]
    pub fn leave(&mut self, now: Now) {
        self.machine.erased_mut().leave(now);
    }

    /// Reports that the batch is durable in the store. Its updates then count for
    /// [`covers_durably`](Self::covers_durably), and the engine acknowledges them to peers.
    pub fn persisted(&mut self, now: Now) {
        self.machine.erased_mut().persisted(now);
    }

    /// Reports that the write of the batch failed. The batch may be in the store or not. It does not count as
    /// durable, and the next one includes its content again. The engine keeps no other data for the store, so
    /// a long failure costs no memory.
    pub fn persist_failed(&mut self, now: Now) {
        self.machine.erased_mut().persist_failed(now);
    }
}

/// Outputs: they request actions from the driver.
impl<T: Wire> Engine<T> {
    /// Returns the next frame for the stream of `peer`, of about `budget` bytes, or `None`.
    ///
    /// Call it only when the stream is writable, because the frame counts as sent. An indivisible frame may exceed the
    /// budget, but never [`Config::max_frame`](crate::proto::Config::max_frame). Control frames come first, then
    /// updates, then state transfers.
    pub fn poll_transmit(&mut self, peer: PeerId, budget: usize, now: Now) -> Option<Vec<u8>> {
        self.machine.erased_mut().poll_transmit(peer, budget, now)
    }

    /// Returns the connections that may have a frame or datagram to send. The driver does not need to poll
    /// the others after this input.
    pub fn ready(&mut self, now: Now) -> Vec<PeerId> {
        self.machine.erased_mut().ready(now)
    }

    /// Returns the next datagram for `peer`, or `None`.
    pub fn poll_datagram(&mut self, peer: PeerId, now: Now) -> Option<Vec<u8>> {
        self.machine.erased_mut().poll_datagram(peer, now)
    }

    /// Returns the next event, or `None`.
    #[must_use]
    pub fn poll_event(&mut self) -> Option<Event> {
        self.machine.erased_mut().poll_event()
    }

    /// Returns a rejected connection that the driver must close. These are the errors that no input could return, such
    /// as a handshake timeout.
    #[must_use]
    pub fn poll_refused(&mut self) -> Option<(PeerId, PeerError)> {
        self.machine.erased_mut().poll_refused()
    }

    /// Returns the time for the next call of [`handle_timeout`](Self::handle_timeout), in the driver's
    /// monotonic time.
    ///
    /// Every input can change it. Returns `None` if no timer is set, for example before the first connection.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Duration> {
        self.machine.erased().poll_timeout()
    }

    /// Returns the next batch for the store, which must be written atomically. Returns `None` while a batch
    /// is being written, or if the store is up to date.
    ///
    /// Poll it after every input. Changes during a write go together into the next batch. The engine starts a
    /// snapshot of the whole document in three cases: a state transfer brought data that was never in the
    /// log, the store fell behind the log, or its records exceed [`Config::store_log_bytes`]. A snapshot has
    /// the state from its start. It is split into pieces over several batches, and the node continues to work
    /// between them.
    #[must_use]
    pub fn poll_persist(&mut self) -> Option<Batch> {
        self.machine.erased_mut().poll_persist()
    }
}

/// Queries: they change nothing.
impl<T: Wire> Engine<T> {
    /// Returns the document. It dereferences to the value.
    #[must_use]
    pub fn doc(&self) -> &Doc<T> {
        self.machine.doc()
    }

    /// Returns the version vector: the ids of all updates applied here.
    #[must_use]
    pub fn vector(&self) -> &CausalContext {
        self.machine.erased().vector()
    }

    /// Returns the entries that an update added and the dots that it removed. Returns `None` if the log has
    /// dropped the update or merged it into a group. See [`Node::delta_of`](crate::Node::delta_of).
    #[must_use]
    pub fn delta_of(&self, update: Dot) -> Option<Delta<T>> {
        self.machine.delta_of(update)
    }

    /// Returns the ids of all updates that this node has: those applied, and those deferred while it is
    /// [frozen](Self::freeze).
    #[must_use]
    pub fn held(&self) -> &CausalContext {
        self.machine.erased().held()
    }

    /// Returns a hash of the state. It is equal for equal states of one cluster.
    #[must_use]
    pub fn fingerprint(&self) -> u128 {
        self.machine.erased().fingerprint()
    }

    /// Returns how long the driver should stop reading from this connection, as backpressure on a peer that exceeded
    /// [`Config::max_chatter`]. The peer's data waits in the streams meanwhile. Ignoring the result is safe, and does
    /// not change when the peer is rejected.
    #[must_use]
    #[doc(alias = "backpressure")]
    pub fn pause(&self, peer: PeerId, now: Now) -> Option<Duration> {
        self.machine.erased().pause(peer, now)
    }

    /// Returns a session token for all updates applied here so far.
    #[must_use]
    pub fn token(&self) -> Token {
        self.machine.erased().token()
    }

    /// Returns whether everything in the token is applied here.
    #[must_use]
    pub fn covers(&self, token: &Token) -> bool {
        self.machine.erased().covers(token)
    }

    /// Returns the ids of all updates in this node's store. Returns `None` without a store, or if the store
    /// does not survive the process.
    #[must_use]
    pub fn durable(&self) -> Option<&CausalContext> {
        self.machine.erased().durable()
    }

    /// Returns whether the store has everything that this node has. Also true without a store.
    #[must_use]
    pub fn is_stored(&self) -> bool {
        self.machine.erased().is_stored()
    }

    /// Returns whether everything in the token is in this node's store. False without a store.
    #[must_use]
    pub fn covers_durably(&self, token: &Token) -> bool {
        self.machine.erased().covers_durably(token)
    }

    /// Returns how many *other* nodes have acknowledged all updates in the token. A node acknowledges the content of
    /// its store, or of its memory if its hello announced no store. Deferred updates of a frozen peer count.
    ///
    /// Only live connections count, and each name counts once. A disconnected node may have lost its data.
    #[must_use]
    pub fn replicas_covering(&self, token: &Token) -> usize {
        self.machine.erased().replicas_covering(token)
    }

    /// Returns the configuration.
    #[must_use]
    pub fn config(&self) -> &Config {
        self.machine.erased().config()
    }

    /// Returns the status of the engine. The cost grows with the number of unacknowledged updates.
    #[must_use]
    pub fn status(&self) -> Status {
        self.machine.erased().status()
    }

    /// Returns the known members of the cluster, except this node. Without a name in its configuration, a
    /// node learns of no members.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.machine.erased().members()
    }

    /// Returns whether the node can stop after [`leave`](Self::leave): it has no rights left, or no connected
    /// peer accepts them.
    #[must_use]
    pub fn has_left(&self) -> bool {
        self.machine.erased().escrow().has_left()
    }
}

impl<T: Wire> Engine<T> {
    /// Edits the document like [`try_update`](Self::try_update), if a rule accepts the change.
    ///
    /// The rule gets the change and the document before it. An edit that fails or changes nothing does not reach the rule.
    ///
    /// # Errors
    ///
    /// The error of the closure or of the rule, or an [`UpdateError`](crate::proto::UpdateError). Nothing was written.
    pub fn try_update_if<R, E>(
        &mut self,
        now: Now,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
        rule: impl FnOnce(&Offered<'_, T>, &Doc<T>) -> Result<(), E>,
    ) -> Result<Written<R>, TryUpdateError<E>> {
        self.machine.try_update_if(now, None, edit, rule)
    }
}

impl<T: Wire> Engine<T> {
    /// Merges a delta that arrived out of band, such as a saved copy of the document. Its new part becomes a local
    /// update, which may exceed `max_update_bytes`.
    ///
    /// # Errors
    ///
    /// As [`update`](Self::update).
    pub fn import(&mut self, now: Now, delta: Delta<T>) -> Result<Written<()>, UpdateError> {
        self.machine.import(now, delta)
    }

    /// Writes the edits of a [`Fork`] of this document as one update.
    ///
    /// # Errors
    ///
    /// As [`import`](Self::import), and [`UpdateError::StockInFork`].
    pub fn commit(&mut self, now: Now, fork: Fork<T>) -> Result<Written<()>, UpdateError> {
        self.machine.commit_fork(now, fork)
    }

    /// Runs a [migration](Delta::migration). If nodes have run the migration `name` on different data, the engine
    /// removes the losing results from now on.
    ///
    /// # Errors
    ///
    /// As [`Delta::migration`] and [`import`](Self::import).
    pub fn migrate<E: From<InitialError>>(
        &mut self,
        now: Now,
        name: &str,
        write: impl Fn(&T, T::Editor<'_>) -> Result<(), E>,
    ) -> Result<Written<()>, TryUpdateError<E>> {
        self.machine.migrate(now, name, write)
    }
}

#[cfg(test)]
pub(super) mod tests;
