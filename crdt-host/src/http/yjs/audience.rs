//! The clients of one document, and their awareness. Other hosts get each state as a [`Presence`].

use std::collections::{BTreeMap, HashMap, VecDeque};

use axum::body::Bytes;
use crdt_sync::pipe::{Presence, PresenceChange};
use crdt_web::server::Refusal;

use super::messages::{self, AwarenessState};
use super::outbox::{Event, Outbox};
use super::update::bytes::check_json;

/// The maximum number of awareness states per socket and document.
const MAX_STATES_PER_SOCKET: usize = 8;
/// The number of clients whose clocks stay known after they have left.
const MAX_DEPARTED: usize = 1024;

/// Identifies a socket within one document.
pub(super) type SocketId = u64;

#[derive(Default)]
pub(super) struct Audience {
    sockets: BTreeMap<SocketId, Outbox>,
    last_socket_id: SocketId,
    /// The awareness states, by Yjs client id.
    states: HashMap<u64, AwarenessEntry>,
    /// The ids and last clocks of clients that have left, newest first.
    departed: VecDeque<(u64, u64)>,
}

struct AwarenessEntry {
    clock: u64,
    json: String,
    owner: Owner,
    presence: Option<Presence>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Owner {
    Seat(SocketId),
    /// The id of a presence of another host.
    Remote(u64),
}

impl Audience {
    pub(super) fn enter(&mut self, outbox: Outbox) -> SocketId {
        self.last_socket_id += 1;
        self.sockets.insert(self.last_socket_id, outbox);
        self.last_socket_id
    }

    pub(super) fn leave(&mut self, socket: SocketId) {
        self.sockets.remove(&socket);
        self.remove_all_of(Owner::Seat(socket));
    }

    /// Handles a state from a socket. Clients echo the states of others, so only a higher clock counts.
    pub(super) fn set(
        &mut self,
        socket: SocketId,
        state: AwarenessState<'_>,
        new_presence: impl FnOnce() -> Presence,
    ) {
        let AwarenessState { client, clock, json } = state;
        let owner = Owner::Seat(socket);
        let is_owner = self.states.get(&client).is_some_and(|entry| entry.owner == owner);
        let Some(json) = json else {
            if is_owner {
                self.remove(client, clock, Some(socket));
            }
            return;
        };
        if let Some(clock) = self.clock_of(client).filter(|known| *known >= clock) {
            // A reconnecting client resends its old clock. Announcing its departure makes it increment the clock.
            if !self.states.contains_key(&client) {
                let outbox = &self.sockets[&socket];
                outbox.send(messages::awareness(&[AwarenessState { client, clock, json: None }]));
                // Hocuspocus 4 sends the new clock only on request.
                if !outbox.address.is_empty() {
                    outbox.send(messages::query());
                }
            }
            return;
        }
        let value = format!("yjs {client} {clock} {json}");
        let owned = || self.states.values().filter(|entry| entry.owner == owner).count();
        if value.len() > Presence::MAX_BYTES || (!is_owner && owned() >= MAX_STATES_PER_SOCKET) {
            return;
        }
        let presence = self.states.remove(&client).and_then(|old| old.presence).unwrap_or_else(new_presence);
        // If the host's presence capacity is exhausted, only local clients see the state.
        let _ = presence.set(Some(&value));
        self.states
            .insert(client, AwarenessEntry { clock, json: json.to_owned(), owner, presence: Some(presence) });
        self.broadcast(&messages::awareness(&[state]), Some(socket));
    }

    /// Applies a presence change from any host. Local states are ignored, because their clocks are already known.
    pub(super) fn on_presence_change(&mut self, change: &PresenceChange) {
        let owner = Owner::Remote(change.id());
        let Some((client, clock, json)) = change.value().and_then(parse) else {
            return self.remove_all_of(owner);
        };
        if self.clock_of(client) >= Some(clock) || check_json(json).is_err() {
            return;
        }
        if self.states.get(&client).is_none_or(|entry| entry.owner != owner) {
            self.remove_all_of(owner);
        }
        self.states.insert(client, AwarenessEntry { clock, json: json.to_owned(), owner, presence: None });
        self.broadcast(&messages::awareness(&[AwarenessState { client, clock, json: Some(json) }]), None);
    }

    pub(super) fn len(&self) -> usize {
        self.sockets.len()
    }

    /// Returns the message with all states.
    pub(super) fn awareness(&self) -> Bytes {
        let states = self.states.iter().map(|(client, entry)| AwarenessState {
            client: *client,
            clock: entry.clock,
            json: Some(&entry.json),
        });
        messages::awareness(&states.collect::<Vec<_>>())
    }

    pub(super) fn broadcast(&self, message: &Bytes, except: Option<SocketId>) {
        for (_, outbox) in self.sockets.iter().filter(|(socket, _)| Some(**socket) != except) {
            outbox.send(message.clone());
        }
    }

    pub(super) fn close_all(&self, refusal: &Refusal) {
        for outbox in self.sockets.values() {
            outbox.post(Event::End(refusal.clone()));
        }
    }

    fn clock_of(&self, client: u64) -> Option<u64> {
        if let Some(entry) = self.states.get(&client) {
            return Some(entry.clock);
        }
        self.departed.iter().find(|(other, _)| *other == client).map(|(_, clock)| *clock)
    }

    fn remove_all_of(&mut self, owner: Owner) {
        let owned = self.states.iter().filter(|(_, entry)| entry.owner == owner);
        for client in owned.map(|(client, _)| *client).collect::<Vec<_>>() {
            self.remove(client, 0, None);
        }
    }

    fn remove(&mut self, client: u64, clock: u64, sender: Option<SocketId>) {
        let clock = self.states.remove(&client).map_or(clock, |entry| entry.clock.max(clock));
        self.departed.truncate(MAX_DEPARTED - 1);
        self.departed.push_front((client, clock));
        self.broadcast(&messages::awareness(&[AwarenessState { client, clock, json: None }]), sender);
    }
}

/// Parses a presence value into client id, clock and JSON. The value is untrusted, and Yjs throws for numbers above 53
/// bits.
fn parse(value: &str) -> Option<(u64, u64, &str)> {
    let mut words = value.strip_prefix("yjs ")?.splitn(3, ' ');
    let mut number = || words.next()?.parse().ok().filter(|number: &u64| *number < 1 << 53);
    Some((number()?, number()?, words.next()?))
}
