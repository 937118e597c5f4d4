//! A rate limit that two gateways share, with one `GCounter` for each minute and client.
//!
//! `cargo run -p crdt-examples --example rate_limit`

use std::error::Error;
use std::time::Duration;

use crdt_core::{GCounter, OrMap};
use crdt_sync::{Identity, Node, NodeError};

/// The requests of each minute and client.
type Requests = OrMap<(u64, String), GCounter>;

const PER_MINUTE: u128 = 10;

/// Counts a request, unless the client has reached its limit. It waits for no other gateway, so a client can exceed the limit by
/// the requests that have not arrived here yet.
fn admit(gateway: &Node<Requests>, minute: u64, client: &str) -> Result<bool, NodeError> {
    let written = gateway.update(|requests| {
        let count = requests.entry(&(minute, client.to_owned()));
        let is_admitted = count.value() < PER_MINUTE;
        if is_admitted {
            count.add(1);
        }
        is_admitted
    })?;
    Ok(written.value)
}

/// Call it once a minute on any gateway. The nodes free the removed counters by themselves.
fn forget_before(gateway: &Node<Requests>, minute: u64) -> Result<(), NodeError> {
    gateway.update(|requests| requests.retain(|(counted, _), _| *counted >= minute)).map(drop)
}

/// Starts a gateway without peers.
async fn start(name: &str, secret: &str) -> Result<Node<Requests>, Box<dyn Error>> {
    let identity = Identity::from_secret("gateways", name, secret)?;
    Ok(Node::builder().listen("127.0.0.1:0".parse()?).identity(identity).start().await?)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let secret = Identity::new_secret();
    let limit = Duration::from_secs(60);
    let tokyo = start("tokyo", &secret).await?;
    let london = start("london", &secret).await?;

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
    Ok(())
}
