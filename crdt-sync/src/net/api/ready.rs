//! Waiting for readiness.

use std::time::Duration;

use tokio::time::sleep;

use super::node::Node;
use crate::net::env;
use crate::net::hub::Hub;
use crate::net::replicated::Replicated;
use crate::net::status::readiness::{Readiness, Reason};
use crate::net::tasks::join;

/// Readiness also changes with time alone, so no event could replace polling.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The reason why [`Node::wait_ready`] failed. The call has changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReadyError {
    /// The time limit has passed. The node keeps running, and can become ready later.
    #[error("timed out after {waited:?}, and the node is still {readiness}")]
    Timeout {
        /// The time limit.
        waited: Duration,
        /// The reasons at that time.
        readiness: Readiness,
    },
    /// The node has shut down or is about to, is retired, or has a store that its peers reject.
    #[error("the node is permanently {readiness}")]
    Never {
        /// The reasons.
        readiness: Readiness,
    },
}

/// # Waiting for readiness
impl<T: Replicated> Node<T> {
    /// Waits until the node is [ready](Node::readiness). Call it after `start`, before you serve requests.
    ///
    /// A node is ready if one of these holds:
    /// 1. Its store has been ready before.
    /// 2. It has the data of a member that is known to have lost nothing.
    /// 3. Every [listed address](crate::Builder::peers) has responded, and it has the data that those members announced or still
    ///    wait for. Its own address counts as a response, and a name without an address is silent.
    ///
    /// So the first start of a cluster needs all listed nodes, or a first node without peers. A node that is not ready still reads
    /// and writes, so a device that must work offline need not call this.
    ///
    /// A store records an unfinished join, so the node waits again after a restart. If a joining peer names further members,
    /// the node also waits for its first dial to each, for at most 20 seconds. With `few_links`, it dials only its neighbours.
    /// If a joining peer waits for a silent address, the node waits too, unless it lists itself, because its own list then
    /// counts as complete.
    ///
    /// If the type has a counter, a node that has just become ready also waits up to two seconds for a
    /// [used replica id](crate::Builder::reuse_replica_ids). Its writes then add no entry to the counters.
    ///
    /// ```
    /// use crdt_core::GCounter;
    /// use crdt_sync::{Node, certs::Ca};
    /// use std::time::Duration;
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let (ca, any) = (Ca::generate("shop")?, "127.0.0.1:0".parse()?);
    /// let builder = || Node::<GCounter>::builder().listen(any);
    /// let tokyo = builder().identity(ca.issue("tokyo")?).start().await?;
    /// tokyo.update(|visits| visits.add(7))?;
    /// let london = builder().identity(ca.issue("london")?).peers([tokyo.local_addr()]).start().await?;
    /// london.wait_ready(Duration::from_secs(60)).await?;
    /// assert_eq!(london.read(|visits| visits.value())?, 7);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ReadyError::Timeout`] after the limit, or [`ReadyError::Never`] at once if waiting cannot help. Both name the reasons.
    pub async fn wait_ready(&self, limit: Duration) -> Result<(), ReadyError> {
        wait(self.hub(), limit, &|| self.readiness()).await
    }
}

pub(crate) async fn wait(
    hub: &Hub,
    limit: Duration,
    check: &(dyn Fn() -> Readiness + Sync),
) -> Result<(), ReadyError> {
    hub.boxed(async {
        let started = env::instant();
        // The handoff of an id follows the first link, which can come long after the start.
        let mut unready_at = hub.started;
        loop {
            let readiness = check();
            let remaining = limit.saturating_sub(started.elapsed());
            if readiness.is_ready() {
                if remaining.is_zero() || !join::awaits_id(hub, unready_at) {
                    return Ok(());
                }
            } else if readiness.reasons.iter().any(is_permanent) {
                return Err(ReadyError::Never { readiness });
            } else if remaining.is_zero() {
                return Err(ReadyError::Timeout { waited: limit, readiness });
            } else {
                unready_at = env::instant();
            }
            sleep(remaining.min(POLL_INTERVAL)).await;
        }
    })
    .await
}

fn is_permanent(reason: &Reason) -> bool {
    matches!(reason, Reason::Stopped | Reason::Stopping | Reason::Retired | Reason::StoreRefused)
}
