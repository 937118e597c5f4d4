//! Deletes expired documents when their keepers have answered.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::deletions::delete_if_due;
use super::documents::find_or_load;
use super::{keepers, purge};
use crate::net::env::{self, Boxed};
use crate::net::error::OpenError;
use crate::net::hub::Hub;
use crate::proto::expiry::{ANSWERS, ExpiredNameWait, ExpiryTask};
use crate::proto::keepers::barrier::POLL;
use crate::proto::{Key, Terms};

/// Performs the decisions of [`ExpiryTask`] until the host ends.
pub(in crate::net) async fn run(hub: Arc<Hub>) {
    let (mut upkeep, mut shrinking) = (ExpiryTask::default(), purge::Shrinking::default());
    let (mut expired, mut pause) = (BTreeSet::new(), Duration::from_secs(1));
    loop {
        sleep(pause).await;
        if pause > POLL {
            report_expired(&hub, &mut expired).await;
            shrinking.tick(&hub).await;
        }
        let chores = upkeep.poll(&mut &*hub);
        for name in &chores.expired {
            match delete_if_due(&hub, name, chores.time_ms).await {
                Err(_) if hub.is_stopping() => return,
                Err(error) => {
                    tracing::error!(node = %hub.name, document = name, %error, "document not loaded")
                }
                Ok(()) => tokio::task::coop::consume_budget().await,
            }
        }
        if let Some(right) = chores.purge {
            purge::purge(&hub, right).await;
        }
        pause = chores.pause;
    }
}

/// Returns when a name is not expired: its document is deleted, or a keeper has brought a later deadline.
#[inline(never)]
pub(in crate::net) fn clear<'a>(hub: &'a Arc<Hub>, name: &'a str) -> Boxed<'a, Result<(), OpenError>> {
    hub.boxed(async move {
        let (key, begun) = (hub.key_of(name), env::instant());
        while hub.is_expired(&key) && (hub.holds(name) || hub.documents.contains(&key)) {
            hub.check_running()?;
            // The roster of the document names the devices among its keepers.
            let is_held = || hub.documents.contains(&key);
            let document =
                if is_held() { find_or_load(hub, name, Terms::default(), is_held).await.ok() } else { None };
            let mut reuse = ExpiredNameWait::default();
            let heard = keepers::until(hub, ANSWERS.saturating_sub(begun.elapsed()), |site| {
                if hub.is_expired(&key) && !hub.is_stopping() {
                    reuse.poll(site, name).map(Some)
                } else {
                    Ok(None)
                }
            });
            let heard = heard.await.map_err(|silent| OpenError::Expired { name: name.to_owned(), silent })?;
            drop(document);
            if let Some(time_ms) = heard {
                delete_if_due(hub, name, time_ms).await?;
            }
        }
        Ok(())
    })
}

/// Tells the feed of the documents that have expired since the last call, or that a step of a clock has brought back.
async fn report_expired(hub: &Hub, known: &mut BTreeSet<Key>) {
    let before = std::mem::replace(known, hub.expired());
    let changed: Vec<Key> = before.symmetric_difference(known).copied().collect();
    for key in changed {
        // Each change of a tombstone has this lock, so the saved row is the newest one.
        let _loading = hub.documents.loading.lock().await;
        if let Some(name) = hub.documents.name_of(&key) {
            hub.tombstones.save_deadline(key, &name);
            hub.dirty.wake();
        }
    }
}
