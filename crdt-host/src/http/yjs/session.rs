//! One admitted document on one socket, and its messages.

use std::iter::repeat_n;
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::ws::close_code;
use crdt_web::server::Refusal;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::admission::{RoomAccess, may_write};
use super::audience::SocketId;
use super::handshake::Handshake;
use super::messages::{self, Incoming};
use super::outbox::{Event, Outbox};
use super::room::{Room, THROTTLE_DELAY, Update};
use super::rooms::close_reason;
use super::update::bytes::Reader;
use super::update::encode::split;
use crate::access::{Right, User};
use crate::http::limits::heavy;
use crate::http::limits::memory::Reservation;
use crate::http::message::problem::Problem;

/// Clients close a socket after 30 seconds without a whole message. These bytes take 21 seconds at 100 kbit/s.
const CHUNK_BYTES: usize = 256 << 10;

/// How a client downloads a large document.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Download {
    Whole,
    /// For slow links. Only the application can choose it, because only it knows whether the condition of [`split`] holds.
    Chunked,
}

pub(super) struct Session {
    pub(super) outbox: Outbox,
    pub(super) may_write: bool,
    room: Arc<Room>,
    socket_id: SocketId,
    download: Download,
    user: Arc<User>,
    handshake: Option<Handshake>,
    /// The task that ends the session when access is revoked. It holds the follower slot and quota guard, and is
    /// aborted on drop.
    access_watcher: JoinSet<()>,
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
        let socket_id = audience.enter(outbox.clone());
        drop(audience);
        room.metrics.clients.increment(1);
        Ok(Self {
            access_watcher: watch_access(access, outbox.clone()),
            outbox,
            may_write,
            room,
            socket_id,
            download,
            user,
            handshake: None,
        })
    }

    /// Continues with a new token. The client keeps its socket id, and thus its awareness state.
    pub(super) fn renew(&mut self, access: RoomAccess) {
        self.user = access.user.clone();
        self.may_write = access.may_write;
        self.access_watcher = watch_access(access, self.outbox.clone());
    }

    /// Handles a message. `queued` contains the updates that follow it, to be written in the same change. The caller
    /// must hold the returned memory reservation until the response is sent.
    pub(super) async fn handle(
        &mut self,
        message: Incoming<'_>,
        queued: &[Bytes],
    ) -> Result<Reservation, Refusal> {
        let Self { room, user, outbox, .. } = &*self;
        let memory = room.app.memory.reservation(&user.name);
        while matches!(message, Incoming::Vector(_) | Incoming::Query) && !room.app.admits_request(user, 1.0)
        {
            sleep(THROTTLE_DELAY).await;
        }
        match message {
            Incoming::Vector(known) => {
                let (difference, vector) = room.difference(&known, &memory).await.map_err(close_reason)?;
                // Send the vector first. The difference makes a client report `synced`, and it may then leave without
                // uploading its edits.
                outbox.send(messages::vector(&vector));
                self.send_difference(difference).map_err(close_reason)?;
                self.send_awareness();
                if self.may_write && self.is_hocuspocus() {
                    self.handshake.get_or_insert_with(|| Handshake::new(&known, &vector));
                }
            }
            Incoming::Update(..) if self.may_write != may_write(&room.app, user, room.node.document()) => {
                return Err(Refusal::new(close_code::RESTART, "the rules have changed"));
            }
            Incoming::Update(bytes, is_difference) => {
                self.write_all(bytes, queued, is_difference, &memory).await.map_err(close_reason)?;
                memory.shrink_to(0);
            }
            Incoming::Awareness(states) => {
                for state in states {
                    room.audience().set(self.socket_id, state, || room.node.presence(&user.name));
                    tokio::task::coop::consume_budget().await;
                }
            }
            Incoming::Query => self.send_awareness(),
            Incoming::Token(_) | Incoming::Leave | Incoming::Unknown => {}
        }
        Ok(memory)
    }

    fn send_difference(&self, mut difference: Vec<u8>) -> Result<(), Problem> {
        if self.download == Download::Chunked && difference.len() > CHUNK_BYTES {
            let (pieces, last) = heavy::run(true, || split(&difference, CHUNK_BYTES))?;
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
        queued: &[Bytes],
        is_difference: bool,
        memory: &Reservation,
    ) -> Result<(), Problem> {
        let mut updates = vec![first];
        let read = append_updates(queued, &mut updates);
        if updates.len() == 1 || self.write(&updates, is_difference, memory).await.is_err() {
            for update in updates {
                self.write(&[update], is_difference, memory).await?;
            }
        }
        read
    }

    /// Writes and acknowledges updates. Updates from read-only clients are dropped without an error, because Yjs cleans
    /// up formatting automatically, so honest readers send some too.
    async fn write(
        &mut self,
        updates: &[&[u8]],
        is_difference: bool,
        memory: &Reservation,
    ) -> Result<(), Problem> {
        let mut first_ids = Vec::new();
        let update = Update::read(updates, memory, |update| {
            first_ids.push(update.first_id());
        })
        .await?;
        let deferred = if is_difference { self.handshake.take().map_or(0, Handshake::finish) } else { 0 };
        if self.may_write {
            self.room.write(&self.user, &update, Some(self.socket_id)).await?;
            if let Some(handshake) = &mut self.handshake {
                handshake.count(&first_ids);
            } else if self.is_hocuspocus() {
                self.room
                    .queue_acks(&self.outbox, repeat_n(messages::status(true), deferred + updates.len()));
            } else {
                // Version 4 of y-websocket treats the echo of its update as the ack.
                self.room.queue_acks(&self.outbox, updates.iter().copied().map(messages::update));
            }
        } else if self.is_hocuspocus() {
            let parts = self.room.parts().await?;
            let has_new_runs = || parts.union().news(&update.ranges).has_runs();
            self.outbox.send(messages::status(
                is_difference && !heavy::run(update.is_large || parts.is_large(), has_new_runs),
            ));
        }
        Ok(())
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.room.audience().leave(self.socket_id);
        self.room.metrics.clients.decrement(1);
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

fn watch_access(RoomAccess { room, user, guards, may_write }: RoomAccess, outbox: Outbox) -> JoinSet<()> {
    let mut task = JoinSet::new();
    task.spawn(async move {
        let _guards = guards;
        let end = tokio::select! {
            reason = room.app.access_ends(&user, room.node.document(), Right::Write) => Refusal::new(close_code::RESTART, reason),
            end = room.app.until_unwritable(&room.node), if may_write => end.into(),
        };
        outbox.post(Event::End(end));
    });
    task
}
