//! One document on one socket: its admission, and its messages.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::ws::close_code;
use crdt_sync::Reason;
use crdt_web::server::Refusal;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::audience::Seat;
use super::messages::{self, Incoming};
use super::outbox::{Event, Outbox};
use super::parts::deleted;
use super::room::{PAUSE, Room, Update, is_closed};
use super::rooms::{Rooms, refusal};
use crate::access::{Right, User};
use crate::documents::check_name;
use crate::http::app::App;
use crate::http::limits::followers::SocketPlaces;
use crate::http::limits::heavy;
use crate::http::limits::memory::Share;
use crate::http::message::problem::Problem;
use crate::http::request::overview::hear_links;
use crate::http::request::placement::later;
use crate::http::routes::replica;

/// The time that a client waits for a new or restored host to get the data of its cluster.
const CERTAINTY: Duration = Duration::from_secs(2);

pub(super) struct Session {
    pub(super) outbox: Outbox,
    pub(super) may_write: bool,
    room: Arc<Room>,
    seat: Seat,
    user: Arc<User>,
    /// The task that waits for the end of the access. It holds the places, and ends with the session.
    _guard: JoinSet<()>,
}

impl Session {
    pub(super) async fn admit(
        rooms: &Arc<Rooms>,
        places: &SocketPlaces,
        (name, token): (&str, &str),
        outbox: Outbox,
    ) -> Result<Self, Refusal> {
        let app = rooms.app.clone();
        // The vector that follows counts as a whole request.
        let (user, permit) =
            replica::take_place(&app, places, name, token, replica::FURTHER_DOCUMENT).await?;
        if user.right(name) < Right::Read || !app.options.yjs.names.has(name) {
            return Err(refusal(Problem::absent()));
        }
        check_name(name).map_err(|error| refusal(error.into()))?;
        wait_for_document(&app, name).await.map_err(refusal)?;
        if is_closed(&app, name) {
            return Err(refusal(deleted()));
        }
        let may_write = may_write(&app, &user, name);
        let hold = if may_write { replica::hold(&app, &user, name)? } else { None };
        let room = rooms.open(name).await.map_err(refusal)?;
        let mut audience = room.audience();
        if audience.len() >= app.options.config.max_guests {
            return Err(Refusal::new(close_code::AGAIN, "the document has too many clients (--max-guests)"));
        }
        let seat = audience.enter(outbox.clone());
        drop(audience);
        room.figures.clients.increment(1);
        let mut guard = JoinSet::new();
        let (watched, name, ending) = (user.clone(), name.to_owned(), outbox.clone());
        guard.spawn(async move {
            let _places = (permit, hold);
            let reason = app.access_ends(&watched, &name, Right::Write).await;
            ending.post(Event::End(Refusal::new(close_code::RESTART, reason)));
        });
        Ok(Self { outbox, may_write, room, seat, user, _guard: guard })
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
                outbox.send(messages::difference(&difference));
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

/// With a rule, a writer needs the whole document, because the host cannot see the place of an edit.
fn may_write(app: &App, user: &User, name: &str) -> bool {
    user.right(name) == Right::Write && app.rules.check_deletion(name, user).is_ok()
}

/// Waits for a document that may be on its way. An editor would put its default content into an empty one.
pub(super) async fn wait_for_document(app: &App, name: &str) -> Result<(), Problem> {
    let host = app.documents.host();
    let joining = || later("this host still gets the documents of its peers");
    host.wait_until_sure(name, CERTAINTY).await.map_err(|_| joining())?;
    if !host.is_listed(name) {
        hear_links(app, name).await;
        if host.readiness().reasons.iter().any(|reason| matches!(reason, Reason::Joining)) {
            return Err(joining());
        }
    }
    Ok(())
}
