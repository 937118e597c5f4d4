//! One admitted document on one socket, and its messages.

use std::iter::repeat_n;
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::ws::close_code;
use crdt_web::server::Refusal;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::admission::{RoomAccess, may_write};
use super::audience::Seat;
use super::handshake::Handshake;
use super::messages::{self, Incoming};
use super::outbox::{Event, Outbox};
use super::room::{PAUSE, Room, Update};
use super::rooms::refusal;
use super::update::bytes::Reader;
use super::update::encode::split;
use crate::access::{Right, User};
use crate::http::limits::heavy;
use crate::http::limits::memory::Share;
use crate::http::message::problem::Problem;

/// Clients close a socket after 30 seconds without a whole message. These bytes take 21 seconds at 100 kbit/s.
const PIECE: usize = 256 << 10;

/// How a client downloads a large document.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Download {
    Whole,
    /// For slow links. Only the application can choose it, because only it knows whether the condition of [`split`] holds.
    Pieces,
}

pub(super) struct Session {
    pub(super) outbox: Outbox,
    pub(super) may_write: bool,
    room: Arc<Room>,
    seat: Seat,
    download: Download,
    user: Arc<User>,
    handshake: Option<Handshake>,
    /// The task that ends the session when access is revoked. It holds the follower slot and quota guard, and is
    /// aborted on drop.
    guard: JoinSet<()>,
}

impl Session {
    pub(super) fn new(access: RoomAccess, outbox: Outbox, download: Download) -> Result<Self, Refusal> {
        let room = access.room.clone();
        let user = access.user.clone();
        let may_write = access.may_write;
        let mut audience = room.audience();
        if audience.len() >= room.app.options.config.max_guests {
            return Err(Refusal::new(close_code::AGAIN, "the document has too many clients (--max-guests)"));
        }
        let seat = audience.enter(outbox.clone());
        drop(audience);
        room.figures.clients.increment(1);
        Ok(Self {
            guard: guard(access, outbox.clone()),
            outbox,
            may_write,
            room,
            seat,
            download,
            user,
            handshake: None,
        })
    }

    /// Continues with a new token. The client keeps its socket id, and thus its awareness state.
    pub(super) fn renew(&mut self, access: RoomAccess) {
        self.user = access.user.clone();
        self.may_write = access.may_write;
        self.guard = guard(access, self.outbox.clone());
    }

    /// Handles a message. `queued` contains the updates that follow it, to be written in the same change. The caller
    /// must hold the returned memory reservation until the response is sent.
    pub(super) async fn handle(
        &mut self,
        message: Incoming<'_>,
        further: &[Bytes],
    ) -> Result<Share, Refusal> {
        let Self { room, user, outbox, .. } = &*self;
        let share = room.app.memory.share(&user.name);
        while matches!(message, Incoming::Vector(_) | Incoming::Query) && !room.app.admits_request(user, 1.0)
        {
            sleep(PAUSE).await;
        }
        match message {
            Incoming::Vector(known) => {
                let (difference, vector) = room.difference(&known, &share).await.map_err(refusal)?;
                // Send the vector first. The difference makes a client report `synced`, and it may then leave without
                // uploading its edits.
                outbox.send(messages::vector(&vector));
                self.send_difference(difference).map_err(refusal)?;
                self.send_awareness();
                if self.may_write && self.is_hocuspocus() {
                    self.handshake.get_or_insert_with(|| Handshake::new(&known, &vector));
                }
            }
            Incoming::Update(..) if self.may_write != may_write(&room.app, user, room.node.document()) => {
                return Err(Refusal::new(close_code::RESTART, "the rules have changed"));
            }
            Incoming::Update(bytes, is_first) => {
                self.write_all(bytes, further, is_first, &share).await.map_err(refusal)?;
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
        if self.download == Download::Pieces && difference.len() > PIECE {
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

    fn is_hocuspocus(&self) -> bool {
        !self.outbox.address.is_empty()
    }

    /// Writes updates as one change. If that fails, writes them one by one, so that those before the rejected one are
    /// kept.
    async fn write_all(
        &mut self,
        first: &[u8],
        further: &[Bytes],
        is_first: bool,
        share: &Share,
    ) -> Result<(), Problem> {
        let mut updates = vec![first];
        let read = append_updates(further, &mut updates);
        if updates.len() == 1 || self.write(&updates, is_first, share).await.is_err() {
            for update in updates {
                self.write(&[update], is_first, share).await?;
            }
        }
        read
    }

    /// Writes and acknowledges updates. Updates from read-only clients are dropped without an error, because Yjs cleans
    /// up formatting automatically, so honest readers send some too.
    async fn write(&mut self, updates: &[&[u8]], is_first: bool, share: &Share) -> Result<(), Problem> {
        let mut first_ids = Vec::new();
        let update = Update::read(updates, share, |update| {
            first_ids.push(update.first_id());
        })
        .await?;
        let held = if is_first { self.handshake.take().map_or(0, Handshake::finish) } else { 0 };
        if self.may_write {
            self.room.write(&self.user, &update, Some(self.seat)).await?;
            if let Some(handshake) = &mut self.handshake {
                handshake.count(&first_ids);
            } else if self.is_hocuspocus() {
                self.room.confirm(&self.outbox, repeat_n(messages::status(true), held + updates.len()));
            } else {
                // Version 4 of y-websocket treats the echo of its update as the ack.
                self.room.confirm(&self.outbox, updates.iter().copied().map(messages::update));
            }
        } else if self.is_hocuspocus() {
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

/// Appends the updates in these messages, up to the first invalid message.
fn append_updates<'a>(messages: &'a [Bytes], updates: &mut Vec<&'a [u8]>) -> Result<(), Problem> {
    for message in messages {
        if let Incoming::Update(update, _) = Incoming::read(Reader(message))? {
            updates.push(update);
        }
    }
    Ok(())
}

fn guard(RoomAccess { room, user, places, may_write }: RoomAccess, outbox: Outbox) -> JoinSet<()> {
    let mut guard = JoinSet::new();
    guard.spawn(async move {
        let _places = places;
        let end = tokio::select! {
            reason = room.app.access_ends(&user, room.node.document(), Right::Write) => Refusal::new(close_code::RESTART, reason),
            end = room.app.writing_ends(&room.node), if may_write => end.into(),
        };
        outbox.post(Event::End(end));
    });
    guard
}
