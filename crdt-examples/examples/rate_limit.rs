//! `GCounter` in an `ExpiringMap`: two gateways share a rate limit. Concurrent increments add up, and old counters expire.
//!
//! `cargo run --example rate_limit`. `docs/start/production.md` has the checklist for production.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use crdt_core::editor::ExpiringMapEditor;
use crdt_core::{ExpiringMap, GCounter};
use crdt_sync::{Identity, Node};

/// One counter for each minute and client.
pub(crate) type Requests = ExpiringMap<Key, GCounter>;
/// The minute is in the key, so that requests from before a partition do not count in a later minute.
type Key = (u64, String);

const PER_MINUTE: u128 = 10;
/// A counter outlives its minute, for the gateways whose clocks are behind.
const TTL: Duration = Duration::from_secs(120);
const TIMEOUT: Duration = Duration::from_secs(60);
/// Garbage collection waits this long for a crashed gateway.
pub(crate) const EVICT_AFTER: Duration = Duration::from_secs(600);

/// Counts a request, unless the client has reached its limit. Requests on other gateways count once they have arrived.
pub(crate) fn admit(requests: &ExpiringMapEditor<'_, Key, GCounter>, minute: u64, client: &str) -> bool {
    let count = requests.entry((minute, client.to_owned()), TTL);
    let is_admitted = count.value() < PER_MINUTE;
    if is_admitted {
        count.add(1);
    }
    is_admitted
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    let secret = Identity::new_secret();
    let tokyo = start("tokyo", &secret, &[]).await?;
    let london = start("london", &secret, &[]).await?;
    let minute = tokyo.now().millis() / 60_000;

    // Both count while they are disconnected. With last-write-wins, the result would be 5.
    for _ in 0..5 {
        tokyo.update(|requests| admit(&requests, minute, "ann"))?;
        london.update(|requests| admit(&requests, minute, "ann"))?;
    }
    london.add_peer(tokyo.local_addr())?;
    london.wait_for(&tokyo.token()?, TIMEOUT).await?;
    assert!(!london.update(|requests| admit(&requests, minute, "ann"))?.value);
    println!("5 requests on each of two gateways reach the limit of {PER_MINUTE}");

    // The next minute has a new counter. Both counters expire, and the gateways then free them.
    assert!(london.update(|requests| admit(&requests, minute + 1, "ann"))?.value);
    tokyo.wait_for(&london.token()?, TIMEOUT).await?;
    assert_eq!(tokyo.read(|requests| requests.at(tokyo.now()).len())?, 2);
    assert!(tokyo.read(|requests| requests.at(tokyo.now().after(TTL)).is_empty())?);
    london.shutdown().await;
    tokyo.shutdown().await;
    Ok(())
}

async fn start(name: &str, secret: &str, peers: &[SocketAddr]) -> Result<Node<Requests>, Box<dyn Error>> {
    let identity = Identity::from_secret("gateways", name, secret)?;
    let builder = Node::builder().listen("127.0.0.1:0".parse()?).identity(identity).peers(peers);
    let gateway = builder.evict_after(EVICT_AFTER).reuse_replica_ids().start().await?;
    gateway.wait_ready(TIMEOUT).await?;
    Ok(gateway)
}
