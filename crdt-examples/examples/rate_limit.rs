//! A rate limit that two gateways share, with one `GCounter` for each minute and client.
//!
//! `cargo run -p crdt-examples --example rate_limit`

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use crdt_core::editor::OrMapEditor;
use crdt_core::{GCounter, OrMap};
use crdt_sync::{Identity, Node, NodeError, proto::UpdateError};

/// A minute and a client. Hash client names of unlimited length, because a removal sends the key once for each gateway.
type Key = (u64, String);
pub(crate) type Requests = OrMap<Key, GCounter>;

const PER_MINUTE: u128 = 10;
/// An update locks the node, so each one removes at most this many counters.
const KEYS_PER_UPDATE: usize = 1_000;
/// Garbage collection waits this long for a crashed gateway. After a longer network partition, removed counts can return.
pub(crate) const EVICT_AFTER: Duration = Duration::from_secs(600);

/// Counts a request, unless the client has reached its limit.
pub(crate) fn count(requests: &OrMapEditor<'_, Key, GCounter>, minute: u64, client: &str) -> bool {
    let count = requests.entry(&(minute, client.to_owned()));
    let is_admitted = count.value() < PER_MINUTE;
    if is_admitted {
        count.add(1);
    }
    is_admitted
}

/// Waits for no other gateway, so a client can exceed the limit by the requests that have not arrived here yet.
fn admit(gateway: &Node<Requests>, minute: u64, client: &str) -> Result<bool, NodeError> {
    Ok(gateway.update(|requests| count(&requests, minute, client))?.value)
}

pub(crate) fn keys_before(requests: &Requests, minute: u64) -> Vec<Key> {
    requests.keys().filter(|(counted, _)| *counted < minute).cloned().collect()
}

/// Call it once a minute on any gateway. With many clients, call it in `spawn_blocking`.
pub(crate) fn forget_before(gateway: &Node<Requests>, minute: u64) -> Result<(), NodeError> {
    remove(gateway, &gateway.read(|requests| keys_before(requests, minute))?)
}

/// Halves the keys until they fit into an update. A single `retain` would fail with `TooLarge` after a busy minute.
fn remove(gateway: &Node<Requests>, keys: &[Key]) -> Result<(), NodeError> {
    if keys.len() <= KEYS_PER_UPDATE {
        let written = gateway.update(|requests| {
            for key in keys {
                requests.remove(key);
            }
        });
        if keys.len() <= 1 || !matches!(written, Err(NodeError::Update(UpdateError::TooLarge { .. }))) {
            return written.map(drop);
        }
    }
    let (first, second) = keys.split_at(keys.len() / 2);
    remove(gateway, first).and(remove(gateway, second))
}

/// Returns a gateway when it is ready. It then has the counts of its peers, and can reuse the replica id of a stopped one.
async fn start(name: &str, secret: &str, peers: &[SocketAddr]) -> Result<Node<Requests>, Box<dyn Error>> {
    let identity = Identity::from_secret("gateways", name, secret)?;
    let builder = Node::builder().listen("127.0.0.1:0".parse()?).identity(identity).peers(peers);
    let gateway = builder.evict_after(EVICT_AFTER).reuse_replica_ids().start().await?;
    while !gateway.readiness().is_ready() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(gateway)
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    let secret = Identity::new_secret();
    let limit = Duration::from_secs(60);
    let tokyo = start("tokyo", &secret, &[]).await?;
    let london = start("london", &secret, &[]).await?;

    // Both count while they have no link. With "last writer wins", the sum would be 6 or 3.
    for (gateway, requests) in [(&tokyo, 6), (&london, 3)] {
        for _ in 0..requests {
            assert!(admit(gateway, 0, "ann")?);
        }
    }
    london.add_peer(tokyo.local_addr())?;
    london.wait_for(&tokyo.token()?, limit).await?;
    assert_eq!([admit(&london, 0, "ann")?, admit(&london, 0, "ann")?], [true, false]);
    println!("6 and 3 requests on two gateways leave 1 of {PER_MINUTE}");

    assert!(admit(&london, 1, "ann")?);
    forget_before(&london, 1)?;
    tokyo.wait_for(&london.token()?, limit).await?;
    assert_eq!(tokyo.read(|requests| requests.len())?, 1);
    println!("the next minute has a new counter, and the old one is gone");

    // Do this on SIGTERM. The gateway hands off its replica id, and garbage collection no longer waits for it.
    london.shutdown().await;
    tokyo.shutdown().await;
    Ok(())
}
