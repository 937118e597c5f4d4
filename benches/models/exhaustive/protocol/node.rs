//! One node: a real engine with its store, and a driver that follows the documentation of `Engine`.

use std::error::Error;
use std::time::Duration;

use crdt_core::clock::CausalContext;
use crdt_core::{Crdt, Dot, GCounter, MvRegister, OrMap};
use crdt_sync::proto::{Batch, Config, Engine, Event, Now, PeerId, Stored, Token};

use super::bounds::{Bounds, Edit, Store};
use super::oracle::{self, Observed, View, Write, Writes};
use crate::NAMES;
use crate::table::Table;

#[derive(Crdt)]
struct Maps {
    /// The first letter of a value names its write.
    #[crdt(tag = 1)]
    values: OrMap<char, MvRegister<String>>,
    /// Each bit of a sum names its write.
    #[crdt(tag = 2)]
    sums: OrMap<char, GCounter>,
}

/// A late timer fires after the ack and relay delays, and after the first anti-entropy exchange.
const LATE: Duration = Duration::from_secs(2);
/// The smallest log that a configuration allows, and the length of a value that fits into it only once.
const SHORT_LOG: usize = 1024;
const LONG_VALUE: usize = 900;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Input {
    /// The first start of the node with this index.
    Start(u8),
    Restart,
    Leave,
    /// The connection to this node ends, if there is one, and a new one begins.
    Connect(u8),
    /// The write with this index in the bounds.
    Write(u8),
    /// The packet with this number arrives from this node.
    Receive(u8, u32),
    Timers {
        is_late: bool,
    },
    /// The store ends its write.
    Batch {
        is_stored: bool,
        is_reported: bool,
    },
}

/// A frame or a datagram.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct Packet {
    pub(super) is_datagram: bool,
    pub(super) bytes: Vec<u8>,
}

impl Packet {
    pub(super) fn is_hello(&self) -> bool {
        matches!(self.bytes[..], [..0x80, 1, ..])
    }

    /// Returns whether this is a hello, a part of the member list or the roster, or the offer or ack of a handoff.
    pub(super) fn is_greeting(&self) -> bool {
        matches!(self.bytes[..], [..0x80, 1 | 24 | 25, ..] | [..0x80, 40, 0 | 3, ..])
    }

    /// Returns the name of the kind, from the table in `crdt-sync/src/proto/frame/mod.rs`.
    pub(super) fn kind(&self) -> &'static str {
        const KINDS: &str = "- hello - applied ask vector offer request begin chunk end abort durable prune compare \
            compared digest writer want group part news all limits members roster save buckets rest stem \
            changes answers shape mesh confirm after rewind rewound pull pulled handoff";
        match self.bytes[..] {
            [..0x80, kind, ..] => KINDS.split(' ').nth(kind.into()).unwrap_or("unknown"),
            _ => "updates",
        }
    }
}

pub(super) struct Node {
    index: u8,
    bounds: Bounds,
    engine: Engine<Maps>,
    incarnation: u8,
    /// Each node has its own clock. Only its timers advance the clock.
    now: Now,
    links: [Option<PeerId>; 3],
    connections: u64,
    stored: Stored,
    members: Vec<u8>,
    batch: Option<Batch>,
    /// The token of each write in `observed`.
    tokens: Vec<Token>,
    /// All values that this incarnation has shown.
    ever_shown: Writes,
    observed: Observed,
    /// Whether the store has changed since the last read of it.
    has_store_changed: bool,
}

impl Node {
    pub(super) fn new(index: u8, bounds: Bounds) -> Self {
        let now = Now { mono: Duration::ZERO, wall_ms: 1_700_000_000_000 };
        let engine = start(index, &bounds, 0, now, (&Stored::default(), &[]));
        Self {
            index,
            bounds,
            engine: engine.expect("an empty store and this configuration are valid"),
            incarnation: 0,
            now,
            links: [None; 3],
            connections: 0,
            stored: Stored::default(),
            members: Vec::new(),
            batch: None,
            tokens: Vec::new(),
            ever_shown: 0,
            observed: Observed::default(),
            has_store_changed: bounds.stores[usize::from(index)] != Store::None,
        }
    }

    /// Gives the input to the engine. Returns the packets that the engine then sends, each with its receiver.
    pub(super) fn handle(&mut self, input: Input, packets: &mut Table<Packet>) -> Vec<(u8, u32)> {
        if let Err(error) =
            self.apply(input, packets).and_then(|()| self.poll()).and_then(|()| self.observe())
        {
            self.observed.violation.get_or_insert(error.to_string());
        }
        let mut sent = Vec::new();
        for (to, peer) in (0..).zip(self.links) {
            let Some(peer) = peer else { continue };
            while let Some(bytes) = self.engine.poll_transmit(peer, 64 << 10, self.now) {
                sent.push((to, packets.insert(Packet { is_datagram: false, bytes }).0));
            }
            while let Some(bytes) = self.engine.poll_datagram(peer, self.now) {
                sent.push((to, packets.insert(Packet { is_datagram: true, bytes }).0));
            }
        }
        sent
    }

    /// Returns the results so far. They include the read of an engine that starts from the store.
    pub(super) fn observed(&mut self) -> Observed {
        if std::mem::take(&mut self.has_store_changed) {
            match self.next_incarnation() {
                Ok(engine) => self.observed.store = Some(view(&engine)),
                Err(error) => self.observed.violation = Some(format!("the store does not start: {error}")),
            }
        }
        self.observed.clone()
    }

    pub(super) fn is_writing(&self) -> bool {
        self.batch.is_some()
    }

    fn apply(&mut self, input: Input, packets: &Table<Packet>) -> Result<(), Box<dyn Error>> {
        match input {
            Input::Start(_) => {}
            Input::Restart => {
                self.engine = self.next_incarnation()?;
                self.incarnation += 1;
                self.links = [None; 3];
                self.batch = None;
                self.ever_shown = 0;
                self.observed.memory = View::default();
            }
            Input::Leave => self.engine.leave(self.now),
            Input::Connect(other) => {
                self.connections += 1;
                let peer = PeerId(self.connections);
                if let Some(old) = self.links[usize::from(other)].replace(peer) {
                    self.engine.disconnected(old, self.now);
                }
                self.engine.connected(peer, NAMES[usize::from(other)], self.now);
            }
            Input::Write(index) => self.write(index)?,
            Input::Receive(from, packet) => {
                let peer = self.links[usize::from(from)].expect("a packet needs a link");
                let Packet { is_datagram, bytes } = &packets[packet];
                let handle = if *is_datagram { Engine::handle_datagram } else { Engine::handle_frame };
                handle(&mut self.engine, peer, bytes, self.now)
                    .map_err(|error| format!("refused: {error}"))?;
            }
            Input::Timers { is_late } => {
                let wait = self.engine.poll_timeout().ok_or("no timer is set")?.saturating_sub(self.now.mono);
                self.now = self.now.after(if is_late { wait.max(LATE) } else { wait });
                self.engine.handle_timeout(self.now);
            }
            Input::Batch { is_stored, is_reported } => self.end_batch(is_stored, is_reported),
        }
        Ok(())
    }

    fn write(&mut self, index: u8) -> Result<(), Box<dyn Error>> {
        let (_, edit) = self.bounds.writes[usize::from(index)];
        let (Edit::Put(key) | Edit::Add(key) | Edit::Remove(key)) = edit;
        let doc = self.engine.doc();
        let values = doc.values.get(&key).map_or(0, register_writes);
        let replaces = match edit {
            Edit::Put(_) => values,
            Edit::Add(_) => 0,
            Edit::Remove(_) => values | doc.sums.get(&key).map_or(0, counter_writes),
        };
        let len = if self.bounds.has_short_log { LONG_VALUE } else { 1 };
        let value = char::from(b'0' + index).to_string().repeat(len);
        let written = self.engine.update(self.now, |maps| match edit {
            Edit::Put(_) => maps.values.entry(&key).set(value),
            Edit::Add(_) => maps.sums.entry(&key).add(1 << index),
            Edit::Remove(_) => {
                maps.values.remove(&key);
                maps.sums.remove(&key);
            }
        })?;
        let is_put = edit != Edit::Remove(key);
        if written.update.is_none_or(|update| !self.engine.vector().contains(update))
            && (is_put || replaces != 0)
        {
            return Err("a write is not applied".into());
        }
        self.observed.writes.push(Write {
            index,
            is_put,
            update: written.update,
            replaces,
            token: dots(self.engine.vector()),
            was_durable: false,
            was_replicated: false,
            copies: 0,
        });
        // The token of a write implies the write's causal past only if updates arrive in causal order.
        self.tokens.push(if self.bounds.has_reliable_streams() {
            written.token
        } else {
            self.engine.token()
        });
        Ok(())
    }

    fn end_batch(&mut self, is_stored: bool, is_reported: bool) {
        let batch = self.batch.take().expect("the store is writing");
        if is_stored {
            self.stored.apply(&batch);
            if let Some(members) = batch.members {
                self.members = members;
            }
            self.has_store_changed = true;
        }
        if is_reported { self.engine.persisted(self.now) } else { self.engine.persist_failed(self.now) }
    }

    fn poll(&mut self) -> Result<(), Box<dyn Error>> {
        if let Some((_, error)) = self.engine.poll_refused() {
            return Err(format!("refused: {error}").into());
        }
        while let Some(event) = self.engine.poll_event() {
            if matches!(event, Event::Diverged { .. }) {
                return Err("convergence: the engine reports equal updates with different states".into());
            }
        }
        while self.batch.is_none()
            && let Some(batch) = self.engine.poll_persist()
        {
            self.batch = Some(batch);
            if self.bounds.stores[usize::from(self.index)] == Store::Instant {
                self.end_batch(true, true);
            }
        }
        Ok(())
    }

    fn observe(&mut self) -> Result<(), Box<dyn Error>> {
        let now = view(&self.engine);
        oracle::check_progress(&self.observed.memory, &now, self.ever_shown)?;
        self.ever_shown |= now.shown;
        self.observed.memory = now;
        if self.bounds.reuses_ids() {
            self.observed.replica = self.engine.status().replica;
        }
        for (write, token) in self.observed.writes.iter_mut().zip(&self.tokens) {
            write.copies = self.engine.replicas_covering(token);
            write.was_replicated |= write.copies > 0;
            write.was_durable |= self.engine.covers_durably(token);
        }
        Ok(())
    }

    fn next_incarnation(&self) -> Result<Engine<Maps>, Box<dyn Error>> {
        start(self.index, &self.bounds, self.incarnation + 1, self.now, (&self.stored, &self.members))
    }
}

fn start(
    index: u8,
    bounds: &Bounds,
    incarnation: u8,
    now: Now,
    (stored, members): (&Stored, &[u8]),
) -> Result<Engine<Maps>, Box<dyn Error>> {
    let mut config = Config::new("check");
    config.reuse_replica_ids = bounds.reuses_ids();
    if bounds.has_names {
        config.name = NAMES[usize::from(index)].to_owned();
    }
    if bounds.has_short_log {
        config.max_update_bytes = SHORT_LOG;
        config.log_bytes = SHORT_LOG;
        config.store_log_bytes = 0;
    }
    let seed = [index + 3 * incarnation; 32];
    if bounds.stores[usize::from(index)] == Store::None {
        return Ok(Engine::new(config, seed, now)?);
    }
    let mut engine = Engine::recover(config, seed, now, stored)?;
    engine.recall(members)?;
    Ok(engine)
}

fn view(engine: &Engine<Maps>) -> View {
    let doc = engine.doc();
    View {
        shown: doc
            .values
            .values()
            .map(register_writes)
            .chain(doc.sums.values().map(counter_writes))
            .fold(0, Writes::saturating_add),
        applied: dots(engine.vector()),
        is_partial: engine.is_partial(),
        fingerprint: engine.fingerprint(),
    }
}

fn register_writes(register: &MvRegister<String>) -> Writes {
    register.siblings().map(|value| 1 << (value.as_bytes()[0] - b'0')).sum()
}

fn counter_writes(counter: &GCounter) -> Writes {
    counter.value().try_into().unwrap_or(Writes::MAX)
}

fn dots(updates: &CausalContext) -> Vec<Dot> {
    let mut dots = Vec::new();
    for (replica, runs) in updates.iter() {
        dots.extend(runs.iter().flat_map(|(first, last)| first..=last).map(|seq| Dot::new(replica, seq)));
    }
    dots
}
