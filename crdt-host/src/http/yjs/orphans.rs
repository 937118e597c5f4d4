//! Drops the removed content that a crashed host has left behind.
//!
//! The room that stores a removal also purges it. If its host crashes first, nobody may ever open the document again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crdt_core::Json;
use crdt_sync::Host;
use crdt_sync::status::MemberState;
use tokio::time::sleep;

use super::parts::has_removed_content;
use super::rooms::Rooms;
use crate::http::limits::heavy;

const MEMBER_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Checks all documents now, and again whenever a member becomes unreachable. Ends when the host stops.
pub(super) async fn purge(rooms: Arc<Rooms>) {
    let host = rooms.app.documents.host();
    let purge = async {
        let mut missed = missed_members(host);
        loop {
            purge_all(&rooms).await;
            loop {
                sleep(MEMBER_CHECK_INTERVAL).await;
                let before = std::mem::replace(&mut missed, missed_members(host));
                if !missed.is_subset(&before) {
                    break;
                }
            }
        }
    };
    tokio::select! {
        () = rooms.app.stopped() => {}
        () = purge => {}
    }
}

fn missed_members(host: &Host) -> BTreeSet<String> {
    let members = host.members().into_iter();
    members.filter(|member| member.state != MemberState::Here).map(|member| member.name).collect()
}

async fn purge_all(rooms: &Arc<Rooms>) {
    let (host, yjs) = (rooms.app.documents.host(), &rooms.app.options.yjs);
    let mut names = host.documents();
    names.retain(|name| yjs.names.has(name) && !yjs.keep_removed.has(name));
    for name in names {
        let copy = host.resting_copies([&name]).await.pop().flatten();
        let has_garbage = copy.and_then(|copy| {
            let is_large = copy.bytes() > heavy::BYTES;
            heavy::run(is_large, || copy.read::<Json, _>(|doc, _| has_removed_content(doc)))
        });
        // A loaded document has no resting copy. After a failure, the next room tries again.
        if has_garbage != Some(false) {
            let _single_use = host.use_once(&name);
            if let Ok(room) = rooms.open(&name).await {
                drop(room.drop_removed().await);
            }
        }
    }
}
