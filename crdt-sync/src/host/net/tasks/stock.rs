//! Drives the periodic review and the reclamation of escrow rights in named documents.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::effects::Driver;
use crate::host::net::error::OpenError;
use crate::host::proto::tasks::stock::{EscrowReview, Reclaim};
use crate::net::env::BoxFuture;
use crate::net::hub::Hub;
use crate::net::tasks::wait::{POLL_INTERVAL, within};

/// How often an idle review checks the connected hosts.
const REVIEW_INTERVAL: Duration = Duration::from_millis(500);

/// The result of [`Host::reclaim`](crate::Host::reclaim).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReclaimReport {
    /// The escrow rights that can be spent again.
    pub units: u64,
    /// The number of documents that contain those rights.
    pub documents: usize,
    /// The number of documents that may still have stranded rights. The call has succeeded if this is 0.
    pub unfinished: usize,
    /// The members that did not complete the stability round in time, sorted.
    pub silent: Vec<String>,
}

/// Polls the [`EscrowReview`] until the host stops.
pub(crate) async fn review(hub: Arc<Hub>) {
    let mut host = Driver(hub);
    let mut review = EscrowReview::default();
    loop {
        sleep(if review.poll(&mut host).await { REVIEW_INTERVAL } else { POLL_INTERVAL }).await;
    }
}

/// Takes over the stranded escrow rights of all documents.
#[inline(never)]
pub(crate) fn reclaim(hub: &Arc<Hub>, limit: Duration) -> BoxFuture<'_, Result<ReclaimReport, OpenError>> {
    hub.boxed(async move {
        hub.check_running()?;
        let host = &mut Driver(hub.clone());
        let mut reclaim = Reclaim::begin(host).await?;
        within(limit, async {
            while !reclaim.poll(host).await {
                sleep(POLL_INTERVAL).await;
            }
        })
        .await;
        let documents = reclaim.units.len();
        let unfinished = reclaim.unfinished();
        let units = reclaim.units.into_iter().fold(0, u64::saturating_add);
        let silent = Vec::from_iter(reclaim.awaited.into_values().flatten().collect::<BTreeSet<_>>());
        tracing::info!(node = %hub.name, units, documents, unfinished, ?silent, "stranded units reclaimed");
        Ok(ReclaimReport { units, documents, unfinished, silent })
    })
}
