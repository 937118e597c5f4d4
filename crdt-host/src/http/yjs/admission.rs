//! Authorizes a socket for a Yjs document.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use crdt_core::Json;
use crdt_sync::host::{Dependence, Lookup};
use crdt_web::server::Refusal;
use tokio::time::{sleep, timeout};

use super::parts::deleted;
use super::room::{Room, THROTTLE_DELAY, is_closed};
use super::rooms::{Rooms, close_reason};
use crate::access::{Right, User};
use crate::documents::check_name;
use crate::http::accounting::UsageGuard;
use crate::http::app::App;
use crate::http::limits::followers::{Permit, SocketSlots};
use crate::http::message::failure::Failure;
use crate::http::message::problem::Problem;
use crate::http::request::placement::not_ready;
use crate::http::request::session::SESSION_TIMEOUT;
use crate::http::request::wait::{Deadline, look_up, until_complete, wait_for_arrival};
use crate::http::routes::replica::{self, EXTRA_DOCUMENT_COST};

/// The time that a client waits for the host to learn from its cluster whether a document exists.
const EXISTENCE_TIMEOUT: Duration = Duration::from_secs(2);

/// A successful admission: the room that the user may join, with the follower slot and quota guard to hold meanwhile.
pub(super) struct RoomAccess {
    pub(super) room: Arc<Room>,
    pub(super) user: Arc<User>,
    pub(super) may_write: bool,
    pub(super) guards: (Arc<Permit>, Option<UsageGuard>),
}

impl RoomAccess {
    /// Admits `user` to a document. An additional document on a socket waits for the rate limit, because a rejection
    /// would close the other documents too.
    pub(super) async fn check(
        rooms: &Arc<Rooms>,
        slots: &SocketSlots,
        name: &str,
        user: Arc<User>,
        is_additional: bool,
    ) -> Result<Self, Refusal> {
        let app = &rooms.app;
        // The state vector that follows is charged as a whole request.
        let cost = if is_additional { 0.0 } else { EXTRA_DOCUMENT_COST };
        let permit = replica::acquire_slot(app, slots, name, &user, cost).await?;
        while is_additional && !app.admits_request(&user, EXTRA_DOCUMENT_COST) {
            sleep(THROTTLE_DELAY).await;
        }
        if user.right(name) < Right::Read || !app.options.yjs.names.has(name) {
            return Err(close_reason(Problem::not_found()));
        }
        check_name(name).map_err(|error| close_reason(error.into()))?;
        wait_for_document(app, name, Deadline::default())
            .await
            .map_err(|failure| close_reason(failure.problem))?;
        wait_for_expiry(app, name).await.map_err(close_reason)?;
        if is_closed(app, name) {
            return Err(close_reason(deleted()));
        }
        let may_write = may_write(app, &user, name);
        let usage_guard = if may_write { replica::admit_writer(app, &user, name)? } else { None };
        let room = rooms.open(name).await.map_err(close_reason)?;
        Ok(Self { room, user, may_write, guards: (permit, usage_guard) })
    }
}

/// Waits for the replica hosts to confirm an expiry. One of them may have extended it, and clients discard a deleted
/// document.
async fn wait_for_expiry(app: &App, name: &str) -> Result<(), Problem> {
    let host = app.documents.host();
    if host.expires_at(name).is_some()
        && !host.contains(name)
        && timeout(EXISTENCE_TIMEOUT, host.open_draft::<Json>(name)).await.is_err()
    {
        let text = "the document has expired, unless an unreachable host has extended its TTL";
        return Err(Problem::new(StatusCode::NOT_FOUND, text));
    }
    Ok(())
}

/// Returns whether the user may write. Rules must grant the whole document, because the host cannot see the path of a
/// Yjs edit.
pub(super) fn may_write(app: &App, user: &User, name: &str) -> bool {
    user.right(name) == Right::Write && app.rules.check_deletion(name, user).is_ok()
}

/// Waits for a document that may still be arriving. Otherwise an editor would fill the empty document with its default
/// content.
pub(super) async fn wait_for_document(app: &App, name: &str, until: Deadline) -> Result<(), Failure> {
    let host = app.documents.host();
    until_complete(host, name, until.limit(EXISTENCE_TIMEOUT))
        .await
        .map_err(|error| error.into_failure(|_| not_ready()))?;
    if !host.is_listed(name) {
        look_up(host, &mut Lookup::new(name, Dependence::Absence), until.limit(SESSION_TIMEOUT))
            .await
            .map_err(|_| not_ready())?;
        let known =
            wait_for_arrival(host, name, until.limit(EXISTENCE_TIMEOUT), || app.documents.knows(name)).await;
        known.map_err(|error| error.into_failure(|_| not_ready()))?;
    }
    Ok(())
}
