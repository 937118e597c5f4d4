//! The clients of one document, and their awareness. Other hosts get each state as a [`Presence`].

use std::collections::{BTreeMap, HashMap, VecDeque};

use axum::body::Bytes;
use crdt_sync::{Presence, PresenceChange};
use crdt_web::server::Refusal;

use super::messages::{self, State};
use super::outbox::{Event, Outbox};
use super::update::bytes::check_json;

/// The maximum number of awareness states per socket and document.
const MAX_OWNED: usize = 8;
/// The number of clients whose clocks stay known after they have left.
const MAX_LEFT: usize = 1024;

/// Identifies a socket within one document.
pub(super) type Seat = u64;

#[derive(Default)]
pub(super) struct Audience {
    seats: BTreeMap<Seat, Outbox>,
    last_seat: Seat,
    /// The awareness states, by Yjs client id.
    present: HashMap<u64, Present>,
    /// The ids and last clocks of clients that have left, newest first.
    left: VecDeque<(u64, u64)>,
}

struct Present {
    clock: u64,
    json: String,
    owner: Owner,
    presence: Option<Presence>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Owner {
    Seat(Seat),
    /// The id of a presence of another host.
    Remote(u64),
}

impl Audience {
    pub(super) fn enter(&mut self, outbox: Outbox) -> Seat {
        self.last_seat += 1;
        self.seats.insert(self.last_seat, outbox);
        self.last_seat
    }

    pub(super) fn leave(&mut self, seat: Seat) {
        self.seats.remove(&seat);
        self.remove_all_of(Owner::Seat(seat));
    }

    /// Handles a state from a socket. Clients echo the states of others, so only a higher clock counts.
    pub(super) fn set(&mut self, seat: Seat, state: State<'_>, new_presence: impl FnOnce() -> Presence) {
        let State { client, clock, json } = state;
        let owner = Owner::Seat(seat);
        let is_owner = self.present.get(&client).is_some_and(|present| present.owner == owner);
        let Some(json) = json else {
            if is_owner {
                self.remove(client, clock, Some(seat));
            }
            return;
        };
        if let Some(clock) = self.clock_of(client).filter(|known| *known >= clock) {
            // A reconnecting client resends its old clock. Announcing its departure makes it increment the clock.
            if !self.present.contains_key(&client) {
                let outbox = &self.seats[&seat];
                outbox.send(messages::awareness(&[State { client, clock, json: None }]));
                // Hocuspocus 4 sends the new clock only on request.
                if !outbox.address.is_empty() {
                    outbox.send(messages::query());
                }
            }
            return;
        }
        let value = format!("yjs {client} {clock} {json}");
        let owned = || self.present.values().filter(|present| present.owner == owner).count();
        if value.len() > Presence::MAX_BYTES || (!is_owner && owned() >= MAX_OWNED) {
            return;
        }
        let presence = self.present.remove(&client).and_then(|old| old.presence).unwrap_or_else(new_presence);
        // If the host's presence capacity is exhausted, only local clients see the state.
        let _ = presence.set(Some(&value));
        self.present
            .insert(client, Present { clock, json: json.to_owned(), owner, presence: Some(presence) });
        self.tell(&messages::awareness(&[state]), Some(seat));
    }

    /// Applies a presence change from any host. Local states are ignored, because their clocks are already known.
    pub(super) fn follow(&mut self, change: &PresenceChange) {
        let owner = Owner::Remote(change.id());
        let Some((client, clock, json)) = change.value().and_then(parse) else {
            return self.remove_all_of(owner);
        };
        if self.clock_of(client) >= Some(clock) || check_json(json).is_err() {
            return;
        }
        if self.present.get(&client).is_none_or(|present| present.owner != owner) {
            self.remove_all_of(owner);
        }
        self.present.insert(client, Present { clock, json: json.to_owned(), owner, presence: None });
        self.tell(&messages::awareness(&[State { client, clock, json: Some(json) }]), None);
    }

    pub(super) fn len(&self) -> usize {
        self.seats.len()
    }

    /// Returns the message with all states.
    pub(super) fn awareness(&self) -> Bytes {
        let states = self.present.iter().map(|(client, it)| State {
            client: *client,
            clock: it.clock,
            json: Some(&it.json),
        });
        messages::awareness(&states.collect::<Vec<_>>())
    }

    pub(super) fn tell(&self, message: &Bytes, except: Option<Seat>) {
        for (_, outbox) in self.seats.iter().filter(|(seat, _)| Some(**seat) != except) {
            outbox.send(message.clone());
        }
    }

    pub(super) fn dismiss(&self, refusal: &Refusal) {
        for outbox in self.seats.values() {
            outbox.post(Event::End(refusal.clone()));
        }
    }

    fn clock_of(&self, client: u64) -> Option<u64> {
        if let Some(present) = self.present.get(&client) {
            return Some(present.clock);
        }
        self.left.iter().find(|(other, _)| *other == client).map(|(_, clock)| *clock)
    }

    fn remove_all_of(&mut self, owner: Owner) {
        let owned = self.present.iter().filter(|(_, present)| present.owner == owner);
        for client in owned.map(|(client, _)| *client).collect::<Vec<_>>() {
            self.remove(client, 0, None);
        }
    }

    fn remove(&mut self, client: u64, clock: u64, sender: Option<Seat>) {
        let clock = self.present.remove(&client).map_or(clock, |present| present.clock.max(clock));
        self.left.truncate(MAX_LEFT - 1);
        self.left.push_front((client, clock));
        self.tell(&messages::awareness(&[State { client, clock, json: None }]), sender);
    }
}

/// Parses a presence value into client id, clock and JSON. The value is untrusted, and Yjs throws for numbers above 53
/// bits.
fn parse(value: &str) -> Option<(u64, u64, &str)> {
    let mut words = value.strip_prefix("yjs ")?.splitn(3, ' ');
    let mut number = || words.next()?.parse().ok().filter(|number: &u64| *number < 1 << 53);
    Some((number()?, number()?, words.next()?))
}
