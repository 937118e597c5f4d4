//! One admitted document on one socket, and its messages.

use std::sync::Arc;
use std::time::Instant;

use axum::extract::ws::close_code;
use crdt_web::server::Refusal;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::admission::{Admission, may_write};
use super::audience::Seat;
use super::messages::{self, Incoming};
use super::outbox::{Event, Outbox};
use super::room::{PAUSE, Room, Update};
use super::rooms::refusal;
use super::update::encode::split;
use crate::access::{Right, User};
use crate::http::limits::heavy;
use crate::http::limits::memory::Share;
use crate::http::message::problem::Problem;

/// Clients close a socket after 30 seconds without a whole message. These bytes take 21 seconds at 100 kbit/s.
const PIECE: usize = 256 << 10;

pub(super) struct Session {
    pub(super) outbox: Outbox,
    pub(super) may_write: bool,
    room: Arc<Room>,
    seat: Seat,
    user: Arc<User>,
    /// The task that waits for the end of the access. It holds the places, and ends with the session.
    guard: JoinSet<()>,
}

impl Session {
    pub(super) fn new(admission: Admission, outbox: Outbox) -> Result<Self, Refusal> {
        let (room, user, may_write) = (admission.room.clone(), admission.user.clone(), admission.may_write);
        let mut audience = room.audience();
        if audience.len() >= room.app.options.config.max_guests {
            return Err(Refusal::new(close_code::AGAIN, "the document has too many clients (--max-guests)"));
        }
        let seat = audience.enter(outbox.clone());
        drop(audience);
        room.figures.clients.increment(1);
        Ok(Self { guard: guard(admission, outbox.clone()), outbox, may_write, room, seat, user })
    }

    /// Continues with a new token. The client keeps its seat, and so its caret.
    pub(super) fn renew(&mut self, admission: Admission) {
        (self.user, self.may_write) = (admission.user.clone(), admission.may_write);
        self.guard = guard(admission, self.outbox.clone());
    }

    /// Returns the memory of the answer. Keep it until the answer is sent.
    pub(super) async fn handle(&self, message: Incoming<'_>) -> Result<Share, Refusal> {
        let Self { room, user, outbox, .. } = self;
        let share = room.app.memory.share(&user.name);
        while matches!(message, Incoming::Vector(_) | Incoming::Query)
            && !room.app.rates.admits(&user.name, Instant::now())
        {
            sleep(PAUSE).await;
        }
        match message {
            Incoming::Vector(known) => {
                let (difference, vector) = room.difference(&known, &share).await.map_err(refusal)?;
                self.send_difference(difference).map_err(refusal)?;
                outbox.send(messages::vector(&vector));
                self.send_awareness();
            }
            Incoming::Update(..) if self.may_write != may_write(&room.app, user, room.node.document()) => {
                return Err(Refusal::new(close_code::RESTART, "the rules have changed"));
            }
            Incoming::Update(bytes, is_first) => {
                self.write(bytes, is_first, &share).await.map_err(refusal)?;
                share.shrink_to(0);
            }
            Incoming::Awareness(states) => {
                for state in states {
                    room.audience().set(self.seat, state, || room.node.presence(&user.name));
                    tokio::task::coop::consume_budget().await;
                }
            }
            Incoming::Query => self.send_awareness(),
            Incoming::Token(_) | Incoming::Leave | Incoming::Unknown => {}
        }
        Ok(share)
    }

    fn send_difference(&self, mut difference: Vec<u8>) -> Result<(), Problem> {
        if difference.len() > PIECE {
            let (pieces, last) = heavy::run(true, || split(&difference, PIECE))?;
            difference = last;
            for piece in pieces {
                self.outbox.send(messages::update(&piece));
            }
        }
        self.outbox.send(messages::difference(&difference));
        Ok(())
    }

    fn send_awareness(&self) {
        // Under the lock, no newer state can overtake these.
        let audience = self.room.audience();
        self.outbox.send(audience.awareness());
    }

    /// The updates of a reader are dropped. Yjs tidies formats by itself, so an honest reader sends some too.
    async fn write(&self, bytes: &[u8], is_first: bool, share: &Share) -> Result<(), Problem> {
        let update = Update::read(bytes, share).await?;
        let is_hocuspocus = !self.outbox.address.is_empty();
        if self.may_write {
            self.room.write(&self.user, &update, Some(self.seat)).await?;
            // Version 4 of y-websocket takes its own update for the confirmation.
            self.room.confirm(
                &self.outbox,
                if is_hocuspocus { messages::status(true) } else { messages::update(bytes) },
            );
        } else if is_hocuspocus {
            let parts = self.room.parts().await?;
            let has_news = || parts.union().news(&update.ranges).has_runs();
            self.outbox.send(messages::status(
                is_first && !heavy::run(update.is_large || parts.is_large(), has_news),
            ));
        }
        Ok(())
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.room.audience().leave(self.seat);
        self.room.figures.clients.decrement(1);
    }
}

fn guard(Admission { room, user, places, .. }: Admission, outbox: Outbox) -> JoinSet<()> {
    let mut guard = JoinSet::new();
    guard.spawn(async move {
        let _places = places;
        let reason = room.app.access_ends(&user, room.node.document(), Right::Write).await;
        outbox.post(Event::End(Refusal::new(close_code::RESTART, reason)));
    });
    guard
}
