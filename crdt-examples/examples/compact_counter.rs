//! Compacts a counter that has one entry for each of 3,000 former incarnations, while other nodes keep counting.
//!
//! One update resets the counter and adds its value again. Concurrent increments stay, because a reset removes only the
//! increments that it has seen. The new entry is an ordinary increment, so the sum is exact only under two conditions:
//!
//! - **Only one node compacts.** Two concurrent runs double the sum, so never compact at each start. The same process may repeat
//!   the run. Any other must first have the earlier run, also if its node has crashed and can still return with a store.
//! - **No replica removes or resets the counter concurrently,** including forks and offline devices. The removed sum would return.
//!
//! `Node::migrate` cannot lift the first condition. It keeps one of two different sums, but both resets would apply.
//!
//! `cargo run -p crdt-examples --example compact_counter`

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use crdt_core::editor::GCounterEditor;
use crdt_core::{Doc, Dot, Fork, GCounter, OrMap, clock::CausalContext, entry::RunEntry};
use crdt_sync::{Identity, Node, NodeError, proto::UpdateError};
use tokio::time::{sleep, timeout};

pub(crate) type Views = OrMap<String, GCounter>;

/// Replaces the visible entries by one. For a `PnCounter`, call `sub` if the value is negative.
fn fold(counter: GCounterEditor<'_>) {
    let mut rest = counter.value();
    counter.reset();
    while rest > 0 {
        let part = u64::try_from(rest).unwrap_or(u64::MAX);
        counter.add(part);
        rest -= u128::from(part);
    }
}

/// Compacts one counter. Each update keeps the sum, so an interrupted run does no harm.
pub(crate) fn compact(node: &Node<Views>, page: &str) -> Result<(), NodeError> {
    match node.update(|views| fold(views.entry(page))) {
        Err(NodeError::Update(UpdateError::TooLarge { .. })) => {}
        written => return written.map(drop),
    }
    // Only a counter with hundreds of thousands of entries needs this copy of the document.
    let copy = node.read(Doc::to_delta)?;
    let mut increments = Vec::new();
    let mut resets = Vec::new();
    for (dot, (_, entry)) in copy.entries().iter().filter(|(_, (key, _))| key == page) {
        match entry {
            RunEntry::Run { .. } => increments.push(*dot),
            RunEntry::Taken { .. } => resets.push(*dot),
        }
    }
    compact_halves(node, page, &increments, &resets)
}

/// Each update sees a part of the increments. It must see all earlier resets, or it would add removed amounts again.
fn compact_halves(
    node: &Node<Views>,
    page: &str,
    increments: &[Dot],
    resets: &[Dot],
) -> Result<(), NodeError> {
    let (first, second) = increments.split_at(increments.len() / 2);
    for half in [first, second] {
        let visible: CausalContext = half.iter().chain(resets).copied().collect();
        match node.update_observed(&visible.into(), |views| fold(views.entry(page))) {
            Err(NodeError::Update(UpdateError::TooLarge { .. })) if half.len() > 1 => {
                compact_halves(node, page, half, resets)?;
            }
            written => drop(written?),
        }
    }
    Ok(())
}

/// With `reuse_replica_ids`, later deployments do not enlarge the counter again.
async fn start(name: &str, secret: &str, peers: &[SocketAddr]) -> Result<Node<Views>, Box<dyn Error>> {
    let identity = Identity::from_secret("views", name, secret)?;
    let builder = Node::builder().listen("127.0.0.1:0".parse()?).identity(identity).peers(peers);
    Ok(builder.reuse_replica_ids().start().await?)
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    let secret = Identity::new_secret();
    let limit = Duration::from_secs(120);
    let tokyo = start("tokyo", &secret, &[]).await?;

    // Each open fork has its own replica id, so it stands for a former incarnation.
    for mut fork in tokyo.read(|views| Vec::from_iter((0..3_000).map(|_| Fork::of(views))))? {
        fork.update(|views| views.entry("home").add(10));
        tokyo.commit(fork)?;
    }
    assert_eq!(tokyo.read(Doc::live_len)?, 3_000);
    let london = start("london", &secret, &[tokyo.local_addr()]).await?;
    let lima = start("lima", &secret, &[tokyo.local_addr()]).await?;
    for node in [&london, &lima] {
        node.wait_for(&tokyo.token()?, limit).await?;
        tokyo.wait_for(&node.update(|views| views.entry("home").add(1))?.token, limit).await?;
    }

    // The partition only makes sure that the two increments are concurrent with the compaction.
    tokyo.cut(None);
    london.update(|views| views.entry("home").add(20))?;
    lima.update(|views| views.entry("home").add(300))?;
    for page in tokyo.read(|views| Vec::from_iter(views.keys().cloned()))? {
        compact(&tokyo, &page)?;
    }
    let tokens = [tokyo.token()?, london.token()?, lima.token()?];
    tokyo.heal();

    // The old entries are tombstones now. Garbage collection needs all members, so retire those that have crashed.
    for node in [&tokyo, &london, &lima] {
        for token in &tokens {
            node.wait_for(token, limit).await?;
        }
        timeout(limit, async {
            while node.read(Doc::live_len).is_ok_and(|entries| entries > 5) {
                sleep(Duration::from_millis(100)).await;
            }
        })
        .await?;
        assert_eq!(node.read(|views| views["home"].value())?, 30_322);
    }
    println!("3000 entries have become {}, and the sum is exact", tokyo.read(Doc::live_len)?);
    Ok(())
}
