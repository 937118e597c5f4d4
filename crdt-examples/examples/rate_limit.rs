//! `GCounter`: concurrent increments add up. Two gateways share a rate limit.
//!
//! `cargo run --example rate_limit`. `docs/start/production.md` has the checklist for production.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use crdt_core::editor::OrMapEditor;
use crdt_core::{GCounter, OrMap};
use crdt_sync::{Identity, Node};

/// One counter for each minute and client.
pub(crate) type Requests = OrMap<Key, GCounter>;
/// Keep client names short, because a removal sends the key once for each gateway.
type Key = (u64, String);

const PER_MINUTE: u128 = 10;
const TIMEOUT: Duration = Duration::from_secs(60);
/// Garbage collection waits this long for a crashed gateway.
pub(crate) const EVICT_AFTER: Duration = Duration::from_secs(600);

/// Counts a request, unless the client has reached its limit. Requests on other gateways count once they have arrived.
pub(crate) fn admit(requests: &OrMapEditor<'_, Key, GCounter>, minute: u64, client: &str) -> bool {
    let count = requests.entry(&(minute, client.to_owned()));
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

    // Both count while they are disconnected. With last-write-wins, the result would be 5.
    for _ in 0..5 {
        tokyo.update(|requests| admit(&requests, 0, "ann"))?;
        london.update(|requests| admit(&requests, 0, "ann"))?;
    }
    london.add_peer(tokyo.local_addr())?;
    london.wait_for(&tokyo.token()?, TIMEOUT).await?;
    assert!(!london.update(|requests| admit(&requests, 0, "ann"))?.value);
    println!("5 requests on each of two gateways reach the limit of {PER_MINUTE}");

    // The next minute has a new counter.
    assert!(london.update(|requests| admit(&requests, 1, "ann"))?.value);
    forget_before(&london, 1)?;
    tokyo.wait_for(&london.token()?, TIMEOUT).await?;
    assert_eq!(tokyo.read(|requests| requests.len())?, 1);
    london.shutdown().await;
    tokyo.shutdown().await;
    Ok(())
}

/// Call it once a minute on any gateway.
pub(crate) fn forget_before(gateway: &Node<Requests>, minute: u64) -> Result<(), Box<dyn Error>> {
    let expired = gateway.read(|requests| keys_before(requests, minute))?;
    gateway.update_each(expired, |requests, key| _ = requests.remove(key))?;
    Ok(())
}

pub(crate) fn keys_before(requests: &Requests, minute: u64) -> Vec<Key> {
    requests.keys().filter(|(counted, _)| *counted < minute).cloned().collect()
}

async fn start(name: &str, secret: &str, peers: &[SocketAddr]) -> Result<Node<Requests>, Box<dyn Error>> {
    let identity = Identity::from_secret("gateways", name, secret)?;
    let builder = Node::builder().listen("127.0.0.1:0".parse()?).identity(identity).peers(peers);
    let gateway = builder.evict_after(EVICT_AFTER).reuse_replica_ids().start().await?;
    gateway.wait_ready(TIMEOUT).await?;
    Ok(gateway)
}
