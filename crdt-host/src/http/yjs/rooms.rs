//! All rooms of a host.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::extract::ws::close_code;
use crdt_web::server::Refusal;
use tokio::time::{Instant, sleep};

use super::room::Room;
use super::stats::YjsMetrics;
use crate::http::app::App;
use crate::http::limits::quotas::lock;
use crate::http::message::problem::Problem;

/// A room stays open this long after its last use, so that its final merge can run.
const LINGER: Duration = Duration::from_secs(30);
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Rooms {
    pub(super) app: Arc<App>,
    pub(super) metrics: YjsMetrics,
    /// Each room with its last use.
    open: Mutex<HashMap<String, (Arc<Room>, Instant)>>,
    epoch: Instant,
}

impl Rooms {
    pub(super) fn new(app: Arc<App>) -> Self {
        Self { metrics: YjsMetrics::new(&app), app, open: Mutex::default(), epoch: Instant::now() }
    }

    /// Opens the room of a name. The document is not created until its first part is written.
    pub(super) async fn open(self: &Arc<Self>, name: &str) -> Result<Arc<Room>, Problem> {
        let node = self.app.documents.open_draft(name).await?;
        let mut open = lock(&self.open);
        let is_running = |room: &Arc<Room>| !room.node.is_deleted() && !room.has_ended.load(Ordering::SeqCst);
        let room = open.remove(name).map(|(room, _)| room).filter(is_running).unwrap_or_else(|| {
            let room = Arc::new(Room::new(self.app.clone(), node, self.metrics.clone()));
            tokio::spawn(self.clone().run_room(room.clone()));
            room
        });
        open.insert(name.to_owned(), (room.clone(), Instant::now()));
        Ok(room)
    }

    async fn run_room(self: Arc<Self>, room: Arc<Room>) {
        self.metrics.rooms.increment(1);
        let unused = async {
            while !self.remove_if_unused(&room) {
                sleep(IDLE_CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = self.app.stopped() => drop(room.drop_removed().await),
            end = room.run(self.epoch) => {
                room.has_ended.store(true, Ordering::SeqCst);
                room.audience().close_all(&close_reason(end));
            }
            // After a failure, the next room of the document tries again.
            () = unused => drop(room.drop_removed().await),
        }
        let mut open = lock(&self.open);
        if open.get(room.node.document()).is_some_and(|(listed, _)| Arc::ptr_eq(listed, &room)) {
            open.remove(room.node.document());
        }
        self.metrics.rooms.decrement(1);
    }

    /// Removes an idle room, and returns whether it did. A room without a document does not linger, because it counts
    /// toward the document limit. Nor does a room that only an export or an import has used.
    fn remove_if_unused(&self, room: &Arc<Room>) -> bool {
        let name = room.node.document();
        let host = self.app.documents.host();
        let lingers = host.is_listed(name) && host.holds(name) && host.is_in_use(name);
        let mut open = lock(&self.open);
        let Some((_, last_used)) = open.get_mut(name).filter(|(listed, _)| Arc::ptr_eq(listed, room)) else {
            return false;
        };
        // The table and the task have one reference each.
        if Arc::strong_count(room) > 2 {
            *last_used = Instant::now();
            return false;
        }
        (!lingers || last_used.elapsed() >= LINGER) && open.remove(name).is_some()
    }
}

/// Maps an HTTP error to a WebSocket close code. After a code below 4400, the client should reconnect.
pub(super) fn close_reason(Problem { status, text }: Problem) -> Refusal {
    let code = match status.as_u16() {
        403 | 507 => 4429,
        429 | 500.. => close_code::AGAIN,
        status => 4000 + status,
    };
    Refusal::new(code, text)
}
