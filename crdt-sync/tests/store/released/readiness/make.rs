//! Wrote the stores in this folder, with the libraries of release 0.2.0 (commit 4c513ebd). `gzip -9n` has compressed them.
//! Never replace the files with those of a later commit.
//!
//! Each store belongs to `oslo`, and has the readiness mark that its name says. Without a mark, a store counts as ready if it has
//! data. So the waiting stores have data and the others have none, and only the mark explains their readiness.
//!
//! - `waiting-node.redb`, `waiting-host.redb`: they have counted to 7 beside a silent peer
//! - `ready-node.redb`, `complete-host.redb`: they have been ready without a peer

use std::net::UdpSocket;
use std::time::Duration;

use crdt_core::GCounter;
use crdt_sync::certs::Ca;
use crdt_sync::store::RedbStore;
use crdt_sync::{Host, Node};

/// The time in which a member stores its mark.
const PAUSE: Duration = Duration::from_secs(10);

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let ca = Ca::generate("released")?;
    let silent_peer = UdpSocket::bind("127.0.0.1:0")?;
    let any_port = ([127, 0, 0, 1], 0).into();
    for (node_file, host_file, peer) in [
        ("waiting-node.redb", "waiting-host.redb", Some(silent_peer.local_addr()?)),
        ("ready-node.redb", "complete-host.redb", None),
    ] {
        let node = Node::<GCounter>::builder().listen(any_port).identity(ca.issue("oslo")?).peers(peer);
        let node = node.store(RedbStore::open(node_file)?).start().await?;
        let host = Host::builder().listen(any_port).identity(ca.issue("oslo")?).peers(peer);
        let host = host.store(RedbStore::open(host_file)?).keep_all().start().await?;
        if peer.is_some() {
            node.update(|count| count.add(7))?;
            host.open_draft::<GCounter>("count").await?.update(|count| count.add(7))?;
        }
        tokio::time::sleep(PAUSE).await;
        assert_eq!([node.readiness().is_ready(), host.readiness().is_ready()], [peer.is_none(); 2]);
        node.shutdown().await;
        host.shutdown().await;
    }
    Ok(())
}
